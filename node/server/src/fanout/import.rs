//! The records of an import. It is a generation like any other, but belongs to no cluster.

use seawall_destination::{Destination, DestinationError};
use seawall_history::{
    Ancestry, Contender, Generation, GenerationId, Mandate, Record, RecordKind, Right, Span, Starter, Takeover,
    who_may_write,
};
use seawall_proto::cluster_uuid::Uuid;
use seawall_proto::database_name::DatabaseName;

use super::taking::{ATTEMPTS, record};
use crate::backup::{Backup, Records};

/// Makes sure that the highest record of `database` is a start of the import `id`, and returns its number. `holder`
/// tells people where the import comes from. Whoever takes over after this call finds all that was uploaded before it.
///
/// `None` if a cluster has the database there, or if the newest state is another generation's.
///
/// # Errors
/// The destination's.
pub async fn start_import(
    destination: &dyn Destination,
    database: &DatabaseName,
    id: GenerationId,
    holder: &str,
) -> Result<Option<u64>, DestinationError> {
    let records = Records { destination, database };
    let generation = Generation { id, cluster: Uuid::default(), index: 0, takeover: Takeover::Auto };
    for _ in 0..ATTEMPTS {
        let backup = Backup::read(destination, database).await?;
        // It never fences a cluster: only another import, which has not uploaded anything.
        let is_import = backup.record().is_some_and(|it| it.generation.cluster == generation.cluster);
        let mandate = if is_import { Mandate::Ordinary } else { Mandate::None };
        let contender = Contender { generation, ancestry: Ancestry::default(), mandate, last_held: None };
        let right = who_may_write(backup.highest.as_ref(), &contender);
        if right == Right::Refused || backup.newest().is_some_and(|newest| newest.generation() != id) {
            return Ok(None);
        }
        let (number, timeline) = (records.number_after(backup.last_number())?, backup.timeline.clone());
        let next = match backup.record().filter(|_| right == Right::Holds).map(|held| held.kind) {
            Some(RecordKind::Start) => return Ok(backup.highest.map(|highest| highest.number)),
            Some(_) => {
                let span = Span { start: number, generation: id, last: None, holder: holder.to_owned() };
                record(RecordKind::Start, generation, timeline.started(span, Starter::default(), &backup.names()))
            }
            None => record(RecordKind::Take, generation, timeline),
        };
        records.create(number, &Record { holder: holder.to_owned(), ..next }).await?;
    }
    Err(records.unavailable("others keep taking over"))
}
