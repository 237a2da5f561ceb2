//! What `seawall run` does if its own data on a single machine is damaged.

use std::path::{Path, PathBuf};

use seawall_host::disk;

use super::error::CommandError;
use crate::run::followed;

/// What is appended to the name of the directory. No database has an `@` in its name, and without a configuration file,
/// directories are named after databases.
const SUFFIX: &str = "@damaged";

/// Renames the data directory, because of the `damage` in it, and creates an empty one. Does so only once: another
/// damaged directory would take as much disk space again, and only people can tell whether they still need the first.
pub(super) async fn set_aside(data_dir: &Path, damage: &str) -> Result<(), CommandError> {
    let data_dir = followed(data_dir).await;
    let mut aside = data_dir.clone().into_os_string();
    aside.push(SUFFIX);
    let aside = PathBuf::from(aside);
    let failure = |what_to_do: String| {
        CommandError::failure(format!("Seawall's own data is damaged: {damage}. Check the disk. Then {what_to_do}"))
    };
    let (here, there) = (data_dir.display(), aside.display());
    if disk::exists(&aside).await.unwrap_or(false) {
        return Err(failure(format!(
            "delete {there}, which was damaged earlier, and start again: the backups continue without it"
        )));
    }
    let renamed = async {
        disk::rename(&data_dir, &aside).await?;
        disk::create_directories(&data_dir).await
    };
    renamed.await.map_err(|error| {
        failure(format!("move what is in {here} away, and start again: the backups continue without it ({error})"))
    })?;
    tracing::error!(
        cause = damage,
        "Seawall's own data was damaged, and is now in {there}. The backups continue from the database files. Check the \
         disk, and delete that directory once you are sure that nothing is missing"
    );
    Ok(())
}
