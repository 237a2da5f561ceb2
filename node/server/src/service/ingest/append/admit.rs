//! Admits the parts of a stream, if there is space.

use seawall_host::probe::sometimes;
use seawall_host::time::Instant;
use seawall_proto::v1::{self, append_response as answer};

use super::{AppendStream, Refusal};
use crate::service::admission::{Admitted, Growth, NoSpace};
use crate::service::ingest::too_large::TooLarge;

impl AppendStream {
    /// Admits a part. Once a transaction has failed for lack of space, it is refused at its first part, until there is
    /// space for as much of it as is known.
    pub(super) async fn admit(&mut self, part: &v1::SegmentPart) -> Result<Admitted, Refusal> {
        let bytes = part.payload.len();
        if part.part == 0 {
            self.arrived = 0;
        }
        let is_first = part.part == 0 && !part.is_last;
        let known = self.shared.too_large.lock().get(&self.database).copied().filter(|_| is_first);
        if let Some((known, pause)) = known.and_then(|known| Some((known, known.pause(Instant::now())?))) {
            let message = format!(
                "a transaction of at least {} MiB is too large at present: it can try again in {} s",
                known.bytes >> 20,
                pause.as_secs() + 1
            );
            return Err(self.refused(answer::Reason::NoSpace, message));
        }
        let growth = self.growth(part);
        self.admit_by_quotas(part, growth).await?;
        let admitted = match part.part {
            0 => self.shared.admission.admit(bytes, growth, known.map(|known| known.bytes)).await,
            _ => self.shared.admission.admit_later_part(bytes, growth, self.arrived).await,
        };
        if admitted.is_ok() {
            self.size = growth.to;
            // A transaction that is too large gets its first parts through at each attempt.
            if part.is_last && !std::mem::replace(&mut self.has_admitted, true) {
                self.registration.refused(String::new());
            }
        }
        self.arrived += bytes as u64;
        match &admitted {
            Ok(_) if part.is_last => _ = self.shared.too_large.lock().remove(&self.database),
            Ok(_) => {}
            Err(_) => {
                sometimes("append refused for lack of space");
                if part.part > 0 {
                    self.cut_off(self.arrived.max(growth.to.saturating_sub(growth.from)));
                }
            }
        }
        admitted.map_err(|error| self.refuse_for_now(error))
    }

    /// Refuses the rest of a transaction, as if its next part had arrived.
    pub(super) fn give_up(&self, shortage: NoSpace) -> Refusal {
        self.cut_off(self.arrived);
        self.refuse_for_now(shortage)
    }

    /// Remembers that there was no space for a transaction, of which at least this many bytes are known.
    fn cut_off(&self, bytes: u64) {
        let mut too_large = self.shared.too_large.lock();
        let before = too_large.get(&self.database).copied();
        too_large.insert(self.database.clone(), TooLarge::cut_off(before, bytes, Instant::now()));
    }

    /// Only the last part of a transaction says how large it makes the database. Before that, the database has at least
    /// as many bytes as have arrived.
    async fn admit_by_quotas(&self, part: &v1::SegmentPart, growth: Growth) -> Result<(), Refusal> {
        let bytes = part.payload.len() as u64;
        let to = if part.is_last { growth.to } else { growth.to.max(self.arrived + bytes) };
        let admitted = self.shared.quotas.admit(&self.database, bytes, Growth { to, ..growth }).await;
        admitted.map_err(|error| self.refuse_for_now(error))
    }

    /// Refuses a part for now. The agent tries again later, and the cluster's status shows the reason.
    fn refuse_for_now(&self, error: impl ToString) -> Refusal {
        let cause = error.to_string();
        self.registration.refused(cause.clone());
        self.refused(answer::Reason::NoSpace, cause)
    }

    /// How the part changes the size of the database. Only the last one says that.
    fn growth(&self, part: &v1::SegmentPart) -> Growth {
        let size = u64::from(part.page_count) * u64::from(part.page_size);
        Growth { from: self.size, to: if part.is_last { size } else { self.size } }
    }

    pub(super) fn is_an_upload_failing(&self) -> bool {
        let fanout = &self.shared.fanout;
        fanout.destinations().names().iter().any(|name| fanout.last_error(&self.database, name).is_some())
    }
}
