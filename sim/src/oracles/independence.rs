//! A failing destination delays neither acknowledgements nor other destinations.
//!
//! Source: Seawall's design, promise 4: "one that is slow, full, down or lying never delays an acknowledgement, another
//! destination, or a restore that another source can serve; not even when it stays away for weeks".

use std::collections::BTreeMap;
use std::time::Duration;

use seawall_proto::database_name::DatabaseName;

/// How long a healthy destination may lack what was the head. This covers the window, the upload, the agreement on its
/// watermark, and an attempt that started during earlier faults, has to time out and is repeated.
const UPLOADING: Duration = Duration::from_secs(30);
/// How long an agent may wait for an acknowledgement while only destinations are failing.
const ACKNOWLEDGING: Duration = Duration::from_secs(10);

/// The progress of one database at one destination, as the leader knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Upload {
    /// The index of the leading node, and its term.
    pub leader: (usize, u64),
    /// The txid of the database's head.
    pub head: u64,
    /// The txid of the destination's watermark.
    pub watermark: u64,
}

/// The state that a destination has to reach.
#[derive(Clone, Copy, Debug)]
struct Goal {
    leader: (usize, u64),
    since: Duration,
    head: u64,
}

/// See the module documentation.
#[derive(Clone, Debug, Default)]
pub struct Independence {
    calm_since: Option<Duration>,
    goals: BTreeMap<(DatabaseName, String), Goal>,
}

impl Independence {
    /// Records whether only destinations are failing at `now`, in true time since the run began.
    pub fn is_calm(&mut self, calm: bool, now: Duration) {
        self.calm_since = self.calm_since.filter(|_| calm).or(calm.then_some(now));
        if !calm {
            self.goals.clear();
        }
    }

    /// Checks a lane; `None` if its own destination is failing.
    ///
    /// # Errors
    /// If it makes no progress.
    pub fn observe(
        &mut self,
        key: (DatabaseName, String),
        upload: Option<Upload>,
        now: Duration,
    ) -> Result<(), String> {
        let Some(upload) = upload.filter(|_| self.calm_since.is_some()) else {
            self.goals.remove(&key);
            return Ok(());
        };
        let new = Goal { leader: upload.leader, since: now, head: upload.head };
        let goal = self.goals.entry(key.clone()).or_insert(new);
        if goal.leader != upload.leader || goal.head <= upload.watermark {
            *goal = new;
        }
        let Goal { since, head, .. } = *goal;
        if now.saturating_sub(since) <= UPLOADING {
            return Ok(());
        }
        let (name, place) = key;
        let reached = upload.watermark;
        Err(format!(
            "`{name}` was at txid {head} at {since:?}, but `{place}`, which has no fault, is still at {reached}"
        ))
    }

    /// Checks an acknowledgement that was requested at `asked` and arrived at `now`.
    ///
    /// # Errors
    /// If it took too long without a reason.
    pub fn acknowledged(&self, asked: Duration, now: Duration) -> Result<(), String> {
        let waited = now.saturating_sub(asked);
        if waited <= ACKNOWLEDGING || self.calm_since.is_none_or(|since| since > asked) {
            return Ok(());
        }
        Err(format!("an acknowledgement took {waited:?}, although only destinations were failing"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key() -> (DatabaseName, String) {
        ("app".parse().unwrap(), "s3".to_owned())
    }

    fn upload(head: u64, watermark: u64) -> Option<Upload> {
        Some(Upload { leader: (0, 1), head, watermark })
    }

    fn calm() -> Independence {
        let mut independence = Independence::default();
        independence.is_calm(true, Duration::ZERO);
        independence
    }

    #[test]
    fn a_healthy_destination_makes_progress() {
        let mut independence = calm();
        for second in 0..100 {
            let now = Duration::from_secs(second);
            assert_eq!(independence.observe(key(), upload(second + 29, second), now), Ok(()));
        }
        let mut independence = calm();
        let observed = (0..100).map(|at| independence.observe(key(), upload(at + 50, 3), Duration::from_secs(at)));
        let observed: Vec<bool> = observed.map(|it| it.is_ok()).collect();
        assert!(observed[..31].iter().all(|ok| *ok) && !observed[31]);
    }

    #[test]
    fn its_own_trouble_another_leader_and_a_storm_are_reasons() {
        let mut independence = calm();
        for at in 0..200 {
            let now = Duration::from_secs(at);
            let well = upload(9, 3).filter(|_| at % 20 > 0);
            assert_eq!(independence.observe(key(), well, now), Ok(()));
            let moving = upload(9, 3).map(|upload| Upload { leader: (0, at / 20), ..upload });
            assert_eq!(independence.observe(("other".parse().unwrap(), "s3".to_owned()), moving, now), Ok(()));
        }
        let mut independence = calm();
        for at in 0..200 {
            independence.is_calm(at % 20 > 0, Duration::from_secs(at));
            assert_eq!(independence.observe(key(), upload(9, 3), Duration::from_secs(at)), Ok(()));
        }
    }

    #[test]
    fn acknowledgements_come_soon_unless_something_else_is_in_trouble() {
        let mut independence = calm();
        let seconds = Duration::from_secs;
        assert_eq!(independence.acknowledged(seconds(5), seconds(15)), Ok(()));
        assert!(independence.acknowledged(seconds(5), seconds(16)).is_err());
        independence.is_calm(false, seconds(20));
        assert_eq!(independence.acknowledged(seconds(5), seconds(35)), Ok(()));
        independence.is_calm(true, seconds(21));
        assert_eq!(independence.acknowledged(seconds(20), seconds(35)), Ok(()));
        assert!(independence.acknowledged(seconds(21), seconds(35)).is_err());
    }
}
