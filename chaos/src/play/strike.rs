//! Starts faults, and returns how to end them.

use std::thread;
use std::time::Duration;

use anyhow::{Context, bail};
use rand::RngExt;
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::victims::Victim;
use super::{Player, source_power};
use crate::destination::ProxyMode;
use crate::history::Event;
use crate::net::{Effect, HostIndex};
use crate::scenario::{Action, FaultPlan};
use crate::stage::{Agent, FAULTY_DISK_BYTES, Node, NodeStorage};

/// Ends a fault, or part of it.
pub(super) type Undo<'a> = Box<dyn FnOnce() -> anyhow::Result<()> + 'a>;

/// Longer than any run.
const FOR_EVER: Duration = Duration::from_secs(1 << 30);

/// How long a node may take to end after a failed sync.
const HALT_TIMEOUT: Duration = Duration::from_secs(10);

/// How much space a full disk has left. It is not enough for anything.
const LEFT_FREE: u64 = 16 << 10;

impl<'a> Player<'a> {
    /// Applies the plan's action to the victims.
    ///
    /// # Errors
    /// If it does not apply to one of them.
    pub(super) fn strike(
        &mut self,
        fault: u32,
        plan: &FaultPlan,
        victims: &[Victim<'a>],
    ) -> anyhow::Result<Vec<Undo<'a>>> {
        if plan.action.is_of_network() {
            return self.strike_links(plan, victims);
        }
        if plan.action.is_of_security() {
            return self.strike_rights(fault, &plan.action, victims);
        }
        match plan.action {
            Action::Rotate | Action::PutBack => return self.replace_file(fault, &plan.action, victims),
            Action::ExchangeMachine => return self.exchange_machine(fault, victims),
            Action::CloneDisk => return self.clone_disk(fault, victims),
            Action::DoubleCluster => return self.begin_double(fault, victims),
            Action::LoseCluster => return self.lose_cluster(fault, victims),
            Action::MoveAndLoseCluster { during_a_loss } => {
                return self.move_and_lose_cluster(fault, victims, during_a_loss);
            }
            Action::CutPower => self.cut_power(fault, victims),
            _ => {}
        }
        let mut undo = Vec::new();
        for victim in victims {
            undo.push(match victim {
                Victim::Destination(_) => self.strike_destination(&plan.action, victim)?,
                _ => self.strike_program(fault, &plan.action, victim)?,
            });
        }
        Ok(undo)
    }

    fn strike_program(&mut self, fault: u32, action: &Action, victim: &Victim<'a>) -> anyhow::Result<Undo<'a>> {
        let service = victim.service().context("it is not a program")?;
        let release: Undo<'a> = Box::new(move || Ok(service.release(fault)?));
        match action {
            Action::Kill => service.kill(fault),
            Action::Pause => service.pause(fault),
            Action::Restart => service.terminate(fault),
            Action::SecondAgent { .. } => {
                let &Victim::Agent(first, second) = victim else { bail!("only an agent can have a second agent") };
                second.service.start()?;
                return Ok(Box::new(move || {
                    second.service.stop();
                    // A fenced agent stays fenced until it is restarted.
                    first.service.terminate(fault);
                    Ok(first.service.release(fault)?)
                }));
            }
            // All victims are already down, so the database that they share is cut only once.
            Action::CutPower => match *victim {
                Victim::Agent(agent, _) => self.cut_source(agent)?,
                Victim::Node(node) => return self.strike_node(fault, action, node, release),
                _ => {}
            },
            _ => {
                let &Victim::Node(node) = victim else { bail!("it is not a node") };
                return self.strike_node(fault, action, node, release);
            }
        }
        Ok(release)
    }

    /// First stops all syncs, so that nothing more becomes durable. A moment later, kills all victims at once, and
    /// discards unsynced data.
    fn cut_power(&mut self, fault: u32, victims: &[Victim<'a>]) {
        let disks = victims.iter().filter_map(|victim| match victim {
            Victim::Node(Node { service, storage: NodeStorage::Faulty(disk), .. }) => Some((service.name(), disk)),
            _ => None,
        });
        disks.clone().for_each(|(_, disk)| disk.stall_syncs(Some(FOR_EVER)));
        if disks.clone().next().is_some() {
            // Gives a program that relies on unsynced writes time to reveal this.
            thread::sleep(Duration::from_millis(self.rng.random_range(20..800)));
        }
        victims.iter().filter_map(Victim::service).for_each(|service| service.shoot(fault));
        for (name, disk) in disks {
            let lost = disk.cut_power(self.rng.random());
            if lost.is_something() {
                self.stage.recorder().record(Event::Noted { what: format!("{name} lost {lost}") });
            }
            // Processes that wait for a sync can now end.
            disk.stall_syncs(None);
        }
        victims.iter().filter_map(Victim::service).for_each(|service| service.kill(fault));
    }

    /// Removes the last commits from the database of a host that has lost power.
    fn cut_source(&mut self, agent: &Agent) -> anyhow::Result<()> {
        let mut rng = StdRng::seed_from_u64(self.rng.random());
        let (frames, lost) = source_power::cut(&agent.path, &mut rng)?;
        let recorder = self.stage.recorder();
        recorder.record(Event::Noted { what: format!("{} lost {lost} of {frames} frames of its WAL", agent.database) });
        recorder.record(Event::SourceMayFallBack { database: agent.database.clone() });
        Ok(())
    }

    fn strike_node(
        &mut self,
        fault: u32,
        action: &Action,
        node: &'a Node,
        release: Undo<'a>,
    ) -> anyhow::Result<Undo<'a>> {
        match (action, &node.storage) {
            (Action::Wipe, _) => {
                node.service.kill(fault);
                node.set_data_away(true)?;
                // With an empty directory, it must refuse to act as its former self.
                node.service.doom(fault)?;
                Ok(Box::new(move || {
                    node.service.kill(fault);
                    node.set_data_away(false)?;
                    release()
                }))
            }
            (Action::CutPower, NodeStorage::Faulty(_)) => Ok(release),
            (Action::StallSyncs { by }, NodeStorage::Faulty(disk)) => {
                disk.stall_syncs(Some(*by));
                Ok(Box::new(move || {
                    disk.stall_syncs(None);
                    Ok(())
                }))
            }
            (Action::FailSyncs, NodeStorage::Faulty(disk)) => {
                node.service.doom(fault)?;
                let before = disk.failed_syncs();
                disk.fail_syncs(true);
                let recorder = self.stage.recorder();
                Ok(Box::new(move || {
                    disk.fail_syncs(false);
                    if disk.failed_syncs() > before && !node.service.has_ended_within(HALT_TIMEOUT) {
                        let (process, line) =
                            (node.service.name().to_owned(), "a sync failed, but it keeps running".to_owned());
                        recorder.record(Event::Complained { process, line });
                    }
                    release()
                }))
            }
            (Action::Fill, NodeStorage::Small(disk)) => {
                disk.fill(LEFT_FREE)?;
                Ok(Box::new(move || Ok(disk.make_room()?)))
            }
            (Action::Fill, NodeStorage::Faulty(disk)) => {
                disk.set_capacity(disk.used_bytes());
                Ok(Box::new(move || {
                    disk.set_capacity(FAULTY_DISK_BYTES);
                    Ok(())
                }))
            }
            (Action::StepClock { by }, _) => {
                let clock =
                    node.clock.as_ref().context("its clock cannot be stepped: set `stepped-clocks` in the scenario")?;
                clock.step(*by)?;
                Ok(Box::new(move || Ok(clock.step(0)?)))
            }
            _ => bail!("this fault does not apply to a node on this kind of disk"),
        }
    }

    fn strike_destination(&mut self, action: &Action, victim: &Victim<'a>) -> anyhow::Result<Undo<'a>> {
        let &Victim::Destination(destination) = victim else { bail!("it is not a destination") };
        let proxy = |mode| -> anyhow::Result<Undo<'a>> {
            destination.set_proxy(mode)?;
            Ok(Box::new(move || Ok(destination.set_proxy(ProxyMode::Pass)?)))
        };
        match action {
            Action::Kill => {
                destination.kill()?;
                Ok(Box::new(move || Ok(destination.start_again()?)))
            }
            Action::Pause => {
                destination.pause()?;
                Ok(Box::new(move || Ok(destination.resume()?)))
            }
            Action::Fill => {
                let disk = destination.disk().context("it does not have a separate file system: set its `size`")?;
                disk.fill(LEFT_FREE)?;
                Ok(Box::new(move || Ok(disk.make_room()?)))
            }
            Action::Refuse => proxy(ProxyMode::Unavailable),
            Action::CutAnswers => proxy(ProxyMode::CutAnswers),
            Action::Hang => proxy(ProxyMode::Hang),
            Action::Slow { kib_per_second } => proxy(ProxyMode::Slow(*kib_per_second)),
            _ => bail!("this fault does not apply to a destination"),
        }
    }

    fn strike_links(&mut self, plan: &FaultPlan, victims: &[Victim<'a>]) -> anyhow::Result<Vec<Undo<'a>>> {
        let network = self.stage.network();
        let router = network.router().context("the hosts do not have separate networks")?;
        let struck: Vec<_> = victims.iter().map(Victim::host).collect();
        let from: Vec<_> = match &plan.from {
            None => network.hosts().iter().map(|host| host.name()).collect(),
            Some(target) => self.choose(target).iter().map(Victim::host).collect(),
        };
        let victims: Vec<HostIndex> = network.indices(|host| struck.contains(&host));
        let others: Vec<HostIndex> = network.indices(|host| from.contains(&host) && !struck.contains(&host));
        // Isolated victims can still reach each other. Degraded links also affect the victims among themselves.
        let reached: Vec<HostIndex> = match plan.action {
            Action::Degrade { .. } => network.indices(|host| from.contains(&host)),
            _ => others.clone(),
        };
        let effect = match plan.action {
            Action::Degrade { delay, jitter, loss, kib_per_second } => Effect {
                delay,
                jitter,
                loss,
                bytes_per_second: kib_per_second.map(|rate| rate * 1024),
                ..Effect::default()
            },
            _ => Effect::cut(),
        };
        let mut undo: Vec<Undo<'a>> = Vec::new();
        let mut begin = |from: &[HostIndex], to: &[HostIndex]| {
            let number = router.begin(from, to, effect);
            undo.push(Box::new(move || {
                router.end(number);
                Ok(())
            }));
        };
        if plan.action != Action::Deafen {
            begin(&victims, &reached);
        }
        if plan.action != Action::Mute {
            begin(&others, &victims);
        }
        Ok(undo)
    }
}
