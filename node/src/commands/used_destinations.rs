//! The destinations from which a cluster was recovered. Until it has uploaded something, only this list tells the node
//! that a directory which looks empty is not mounted.

use std::io;

use seawall_destination::NamedDestination;
use seawall_host::disk;

use crate::config::NodeConfig;

/// In the data directory: the URL of a directory on each line.
const FILE: &str = "recovered-from";
const MAX_FILE_BYTES: usize = 1 << 20;

/// Records that the lost cluster used the destinations of `config`.
pub(super) async fn record(config: &NodeConfig) -> io::Result<()> {
    let directories = config.destinations.iter().filter(|destination| destination.url.starts_with("file://"));
    let lines: String = directories.map(|destination| format!("{}\n", destination.url)).collect();
    disk::replace_file(&config.data_dir.join(FILE), lines.into()).await
}

/// Marks the recorded destinations as used. `opened` are those of `config`, in its order.
pub(super) async fn mark(config: &NodeConfig, opened: &[NamedDestination]) -> io::Result<()> {
    let path = config.data_dir.join(FILE);
    if !disk::exists(&path).await? {
        return Ok(());
    }
    let content = disk::read_file(&path, MAX_FILE_BYTES).await?;
    let urls = String::from_utf8_lossy(&content);
    for (configured, named) in config.destinations.iter().zip(opened) {
        if urls.lines().any(|url| url == configured.url) {
            named.destination.mark_used();
        }
    }
    Ok(())
}
