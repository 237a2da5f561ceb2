//! The moves in which single machines run at the same time, or stand still between two requests.

use std::time::Duration;

use anyhow::{anyhow, bail};
use seawall_agent::ClaimOptions;
use seawall_host::time;
use seawall_proto::object_name::GENERATIONS;

use super::Operator;
use super::gate::Held;
use super::server::Server;
use crate::destination::Change;
use crate::disk::Crash;
use crate::world;

/// How long it may take from a check of the records to the last deletion.
const UNDER_WAY: Duration = Duration::from_secs(2);
/// By then, the last commit is in a merged object, if there are any.
const MERGED: Duration = Duration::from_secs(10);

impl Operator {
    pub(super) async fn overlap(&mut self) -> anyhow::Result<()> {
        self.write(1).await?;
        let lingers = self.random.chance(0.2);
        if lingers {
            time::sleep(MERGED).await;
        }
        let mut old = self.replace_main()?;
        self.launch_until(Held::RecordsAfter(0)).await;
        // The new machine has read the backup, but has not taken over yet.
        if self.random.chance(0.5) {
            old.file.write(self.model.write())?;
            old.get_receipt().await?;
            self.model.promise();
        }
        self.finish_start().await?;
        let taken = world::current().time();
        if lingers {
            time::sleep(self.site.retention.age + 2 * MERGED).await;
        } else if self.random.chance(0.5) {
            // That deletes the old machine's record, and the next one.
            self.write(1).await?;
            self.get_receipt().await?;
        }
        self.write_in_vain(&old).await?;
        deletes_nothing(&old, taken + UNDER_WAY)?;
        self.outlive(&mut old).await
    }

    pub(super) async fn clone_disk(&mut self) -> anyhow::Result<()> {
        let mut original = self.replace_main()?;
        self.main.copy_disk(&original).await?;
        self.main.start().await?;
        self.write(1).await?;
        self.get_receipt().await?;
        self.write_in_vain(&original).await?;
        self.outlive(&mut original).await
    }

    /// Both machines want to create the record with the same number.
    pub(super) async fn overtake_start(&mut self) -> anyhow::Result<()> {
        let mut old = self.hold_start().await?;
        self.launch_until(Held::RecordsAfter(1)).await;
        old.gate.open();
        if old.gets_receipt().await? {
            self.model.promise();
        }
        self.finish_start().await?;
        self.outlive(&mut old).await
    }

    /// The number of the record that hangs is free again, and so is the next one.
    pub(super) async fn hang_before_start(&mut self) -> anyhow::Result<()> {
        let mut old = self.hold_start().await?;
        self.main.start().await?;
        self.go_on_from_backup()?;
        self.write(1).await?;
        self.deploy().await?;
        self.write(1).await?;
        self.get_receipt().await?;
        old.gate.open();
        self.write_in_vain(&old).await?;
        self.outlive(&mut old).await
    }

    /// The start says that the machine has gone on from commits which no destination has.
    pub(super) async fn stall_uploads(&mut self) -> anyhow::Result<()> {
        self.main.gate.close(Held::Uploads);
        self.write(2).await?;
        self.main.kill(Crash::Process)?;
        self.main.gate.close(Held::Uploads);
        self.main.start().await?;
        self.main.gate.reached().await;
        self.site.check(&self.main.backups, None, &self.model.newest()).await?;
        let is_lost = self.random.chance(0.5);
        if is_lost {
            self.main.kill(Crash::Power)?;
        }
        self.main.gate.open();
        if is_lost { self.start_on_empty_disk().await } else { Ok(()) }
    }

    /// Deploys a machine, and lets it write, but holds its start back. Returns it: the next one is the main machine.
    async fn hold_start(&mut self) -> anyhow::Result<Server> {
        self.deploy().await?;
        self.get_receipt().await?;
        self.main.gate.close(Held::RecordsAfter(0));
        self.write(1).await?;
        self.main.gate.reached().await;
        self.replace_main()
    }

    /// Starts the main machine, on its empty disk, until this is `held` back.
    async fn launch_until(&mut self, held: Held) {
        self.main.gate.close(held);
        self.main.launch(Some(ClaimOptions::default()));
        self.main.gate.reached().await;
    }

    /// Lets that start go on.
    async fn finish_start(&mut self) -> anyhow::Result<()> {
        self.main.gate.open();
        self.main.started().await?.map_err(|refusal| anyhow!("the new machine is refused: {refusal}"))?;
        self.go_on_from_backup()
    }

    /// Ends an `old` machine. Only a commit of the new one leaves its last rows behind.
    async fn outlive(&mut self, old: &mut Server) -> anyhow::Result<()> {
        if self.random.chance(0.5) {
            old.stop().await?;
        }
        old.kill(Crash::Process)?;
        self.write(1).await
    }
}

/// Checks that a machine has deleted no object `since` another one has taken over. That may build on any of them.
fn deletes_nothing(old: &Server, since: Duration) -> anyhow::Result<()> {
    for entry in old.backups.iter().flat_map(|bucket| bucket.journal()) {
        let is_deletion = matches!(entry.change, Change::Deleted { .. }) && !entry.name.contains(GENERATIONS);
        if is_deletion && entry.by == old.machine && entry.at > since {
            bail!("{} has deleted {} at {:?}, after another machine had taken over", entry.by, entry.name, entry.at);
        }
    }
    Ok(())
}
