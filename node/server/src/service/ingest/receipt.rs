//! Waits until destinations have a transaction.

use std::pin::pin;
use std::time::Duration;

use futures::future::{Either, select};
use seawall_host::probe::mutant;
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, Txid};
use seawall_proto::v1;
use seawall_replica::state::DatabaseView;
use tonic::Status;
use v1::await_receipt_response::{Outcome, Receipt};

use super::Shared;

/// Why there is no receipt of destinations if there are none.
const NO_DESTINATION: &str = "add one under `destinations`, or ask for `--receipt quorum`";

/// How far the `wanted` destinations are. Pure.
pub(crate) fn receipt(
    view: Option<&DatabaseView>,
    incarnation: Incarnation,
    txid: Txid,
    wanted: &[String],
    errors: impl Fn(&str) -> Option<String>,
) -> Receipt {
    let view = view.filter(|view| view.head.incarnation == incarnation.0);
    let mut receipt = Receipt { reached: true, ..Receipt::default() };
    for name in wanted {
        let watermark = view.and_then(|view| view.destinations.get(name)).map_or(0, |progress| progress.watermark);
        receipt.destinations.insert(name.clone(), watermark);
        if watermark < txid.0 {
            receipt.reached = false;
            if let Some(error) = errors(name) {
                receipt.errors.insert(name.clone(), error);
            }
        }
    }
    receipt
}

impl Shared {
    pub(super) async fn await_receipt(&self, request: v1::AwaitReceiptRequest) -> Result<Outcome, Status> {
        let database: DatabaseName = request.database.parse().map_err(|error| invalid(&error))?;
        let (incarnation, txid) = (Incarnation(request.incarnation), Txid(request.txid));
        let configured = self.fanout.destinations().names();
        let mut wanted = if request.destinations.is_empty() { configured.clone() } else { request.destinations };
        let voters = self.replica.cluster().members.iter().filter(|member| member.is_voter).count() as u32;
        if request.until_safe && voters > 1 {
            wanted.clear();
        } else if wanted.is_empty() && !mutant("no-destination-is-fine") {
            let errors = [("no destination".to_owned(), NO_DESTINATION.to_owned())].into();
            return Ok(Outcome::Receipt(Receipt { errors, ..Receipt::default() }));
        }
        let unknown = wanted.iter().filter(|name| !configured.contains(name));
        let unknown =
            unknown.map(|name| (name.clone(), format!("no such destination; there are: {}", configured.join(", "))));
        let unknown = Receipt { errors: unknown.collect(), ..Receipt::default() };
        if !unknown.errors.is_empty() {
            return Ok(Outcome::Receipt(unknown));
        }
        let began = Instant::now();
        let deadline = began + Duration::from_millis(request.timeout_ms.into());
        let mut seen = 0;
        let (mut is_asked_for, mut is_over) = (false, false);
        loop {
            let leadership = self.replica.leadership();
            if !leadership.is_leader {
                return Ok(Outcome::NotLeader(not_leader(leadership.leader_address)));
            }
            let fenced_off = self.fanout.fence_changed();
            let view = self.replica.database(&database);
            let view = view.ok_or_else(|| Status::not_found(format!("there is no database `{database}`")))?;
            if incarnation.0 < view.head.incarnation {
                return Err(Status::failed_precondition(format!("`{database}` was removed, and has come again")));
            }
            let errors = |name: &str| self.fanout.last_error(&database, name);
            let mut receipt = Receipt { voters, ..receipt(Some(&view), incarnation, txid, &wanted, errors) };
            // Whoever took over at one destination may not have read the others.
            let fenced = if wanted.is_empty() { Vec::new() } else { self.fanout.fenced_at(&database) };
            let is_anywhere = receipt.destinations.values().any(|has| *has >= txid.0);
            receipt.reached = (receipt.reached || request.until_safe && is_anywhere) && fenced.is_empty();
            // The other machine may have given the database back since the uploader last looked.
            let is_refused = fenced.iter().any(|(_, fenced)| fenced.seen >= began);
            if receipt.reached || is_refused || is_over {
                receipt.errors.extend(fenced.into_iter().map(|(name, fenced)| (name, fenced.message)));
                return Ok(Outcome::Receipt(receipt));
            }
            if !is_asked_for && view.head.incarnation == incarnation.0 && view.head.txid >= txid.0 {
                is_asked_for = true;
                let fenced = fenced.into_iter().map(|(name, _)| name);
                self.fanout.close_window(&database, txid, &fenced.chain(wanted.iter().cloned()).collect::<Vec<_>>());
            }
            match time::timeout_at(deadline, select(pin!(self.replica.changed(seen)), pin!(fenced_off))).await {
                Ok(Either::Left((counter, _))) => seen = counter,
                Ok(Either::Right(_)) => {}
                // An upload may have failed meanwhile, and the answer should say why.
                Err(time::Elapsed) => is_over = true,
            }
        }
    }
}

pub(super) fn not_leader(leader_address: Option<String>) -> v1::NotLeader {
    v1::NotLeader { leader_address: leader_address.unwrap_or_default(), reason: String::new() }
}

pub(super) fn invalid(error: &dyn std::error::Error) -> Status {
    Status::invalid_argument(error.to_string())
}

#[cfg(test)]
mod tests {
    use seawall_proto::position::Epoch;

    use super::*;

    fn view(watermarks: &[(&str, u64)]) -> DatabaseView {
        let progress = |&(name, watermark): &(&str, u64)| {
            (name.to_owned(), v1::DestinationProgress { watermark, ..Default::default() })
        };
        DatabaseView {
            head: v1::Head { incarnation: 1, ..v1::Head::default() },
            is_arriving: false,
            epoch: Epoch(1),
            agent_id: 1,
            agent_label: String::new(),
            claimed_at: 0,
            file: None,
            destinations: watermarks.iter().map(progress).collect(),
            verifications: Default::default(),
            generation: Default::default(),
            removal: None,
            name_key: None,
        }
    }

    #[test]
    fn is_reached_when_every_destination_asked_for_has_the_txid() {
        let view = view(&[("a", 7), ("b", 6)]);
        let get = |names: &[&str]| {
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            receipt(Some(&view), Incarnation(1), Txid(7), &names, |name| (name == "b").then(|| "away".to_owned()))
        };
        assert!(get(&["a"]).reached && get(&["a"]).errors.is_empty());
        let both = get(&["a", "b"]);
        assert!(!both.reached);
        assert_eq!((both.destinations["a"], both.destinations["b"]), (7, 6));
        assert_eq!(both.errors.get("b").map(String::as_str), Some("away"));
        assert!(!get(&["a", "never"]).reached);
        // It says nothing of another database with the same name.
        assert!(!receipt(Some(&view), Incarnation(2), Txid(7), &["a".to_owned()], |_| None).reached);
    }
}
