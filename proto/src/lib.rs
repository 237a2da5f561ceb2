//! What two Seawall machines must agree on: the gRPC services, the segment format, positions, checksums and the
//! names of objects. Pure: no I/O, no clock, no randomness.

pub mod checksum;
pub mod cluster_uuid;
mod database_key;
pub mod database_name;
pub mod hash_list;
pub mod node_name;
pub mod object_name;
pub mod position;
pub mod segment;
pub mod state;
pub mod version;

/// The gRPC messages and services, generated from `proto/seawall/v1/*.proto`.
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod v1 {
    tonic::include_proto!("seawall.v1");
}

/// The descriptors of these definitions: an encoded `google.protobuf.FileDescriptorSet`.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// The extended attribute of a database's file that holds an encoded [`v1::FileNote`].
pub const FILE_NOTE: &str = "user.seawall";

/// The maximum payload of a log entry and of an append message, in bytes. Larger segments are sent in parts.
pub const MAX_PART_BYTES: usize = 512 << 10;

/// The maximum size of a gRPC message that servers and clients accept, in bytes.
pub const MAX_MESSAGE_BYTES: usize = 4 << 20;

/// How many bytes of [`v1::UnshippedFile`]s an agent may report at once.
pub const MAX_REPORT_BYTES: usize = 64 << 10;

/// The size of a frame's header in SQLite's WAL, in bytes. A WAL position contains the header of its last frame.
pub const FRAME_HEADER_BYTES: usize = 24;
