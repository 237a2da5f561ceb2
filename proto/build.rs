//! Compiles the service definitions with protox, so that no `protoc` is needed.

use std::path::PathBuf;

use prost::Message;

// Build scripts run on the real machine.
#[allow(clippy::disallowed_methods)]
fn main() -> Result<(), Box<dyn std::error::Error>> {
    const FILES: [&str; 6] = [
        "seawall/v1/types.proto",
        "seawall/v1/ingest.proto",
        "seawall/v1/restore.proto",
        "seawall/v1/cluster.proto",
        "seawall/v1/agent.proto",
        "seawall/v1/peer.proto",
    ];
    for file in FILES {
        println!("cargo:rerun-if-changed={file}");
    }
    let descriptors = protox::compile(FILES, ["."])?;
    let directory = PathBuf::from(std::env::var_os("OUT_DIR").ok_or("cargo sets OUT_DIR")?);
    std::fs::write(directory.join("descriptors.bin"), descriptors.encode_to_vec())?;
    let secret = [".seawall.v1.DatabaseKey"];
    tonic_prost_build::configure().bytes(".").btree_map(".").skip_debug(secret).compile_fds(descriptors)?;
    Ok(())
}
