//! Keys for encrypted destinations, and destinations with both a writer and a reader.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use seawall_node::destination::{
    ByteStream, Creation, Destination, DestinationError, EncryptedDestination, Identities, ListedObject, NameKey,
    Recipients,
};

/// The keys from the tests of the `age` project.
pub const RECIPIENT: &str = "age1t7rxyev2z3rw82stdlrrepyc39nvn86l5078zqkf5uasdy86jp6svpy7pa";
pub const IDENTITY: &str = "AGE-SECRET-KEY-1GQ9778VQXMMJVE8SK7J6VT8UJ4HDQAJUVSFCWCM02D8GEWQ72PVQ2Y5J33";

/// The destination at `store` as a node writes to it.
pub fn writer(store: Arc<dyn Destination>) -> EncryptedDestination {
    EncryptedDestination::to_write(store, Some(Recipients::parse([RECIPIENT]).unwrap()))
}

/// The destination at `store` as the owner of the identity reads it.
pub fn reader(store: Arc<dyn Destination>) -> EncryptedDestination {
    EncryptedDestination::to_read(store, Some(Identities::parse(IDENTITY).unwrap()))
}

/// A destination that is written as by a node, and read as by the owner of the identity.
pub struct BothEnds {
    writer: EncryptedDestination,
    reader: EncryptedDestination,
}

impl BothEnds {
    pub fn new(store: Arc<dyn Destination>) -> Self {
        let writer = writer(Arc::clone(&store));
        writer.agree(Box::new(|_| Some(NameKey([7; 16]))));
        Self { writer, reader: reader(store) }
    }
}

#[async_trait]
impl Destination for BothEnds {
    fn url(&self) -> &str {
        self.writer.url()
    }

    async fn probe(&self) -> Result<(), DestinationError> {
        self.writer.probe().await
    }

    fn creates_conditionally(&self) -> bool {
        self.writer.creates_conditionally()
    }

    async fn create(&self, name: &str, parts: Vec<Bytes>) -> Result<Creation, DestinationError> {
        self.writer.create(name, parts).await
    }

    async fn create_streaming(
        &self,
        name: &str,
        size_hint: Option<u64>,
        content: ByteStream,
    ) -> Result<Creation, DestinationError> {
        self.writer.create_streaming(name, size_hint, content).await
    }

    async fn read(&self, name: &str, offset: u64, length: u64) -> Result<Bytes, DestinationError> {
        self.reader.read(name, offset, length).await
    }

    async fn list(&self, prefix: &str) -> Result<Vec<ListedObject>, DestinationError> {
        // Both lists must agree: a node needs no identity to know which objects exist.
        let listed = self.reader.list(prefix).await?;
        assert_eq!(self.writer.list(prefix).await?, listed);
        let mut visited = Vec::new();
        self.reader.visit(prefix, &mut |object| visited.push(object)).await?;
        visited.sort();
        assert_eq!(visited, listed);
        Ok(listed)
    }

    async fn delete(&self, name: &str) -> Result<(), DestinationError> {
        self.writer.delete(name).await
    }
}
