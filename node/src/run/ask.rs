//! Asks the cluster and the destinations what they have, before an application starts.

use std::time::Duration;

use futures::future::try_join_all;
use seawall_destination::missing_above;
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_server::restore::SearchScope;

use super::StartError;
use super::waiting::{NOT_YET, REMINDER_INTERVAL, explained};
use crate::location::{BackupLocation, Unanswered};

/// How long to wait for all places to say whether they have a database.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Asks all places, again and again while one of them does not answer: that does not mean that it has nothing, and if
/// the application started with an empty database, its backup would continue from that. When `patience` is over, it is
/// enough that one place has something. Nothing is left of it then: later calls do not wait for the same place again.
///
/// A directory that has nothing may not be mounted. If another place has something, the directory was used, too. If
/// none has, this may be the first start, which creates the directory, but not the one above it.
///
/// Fails at once if a place has backups whose private key is missing.
pub(super) async fn ask<T>(
    locations: &[BackupLocation],
    what: &str,
    patience: &mut Duration,
    question: impl AsyncFn(&BackupLocation) -> Result<Vec<T>, Unanswered>,
) -> Result<Vec<T>, StartError> {
    let question = async |location: &BackupLocation| match question(location).await {
        Ok(answer) => Ok(Ok(answer)),
        Err(Unanswered::Away(cause)) => Ok(Err(cause)),
        Err(Unanswered::Locked(cause)) => Err(StartError(format!(
            "the application was not started, because a private key is missing: {cause}. If the key is lost for good, \
             give the destination another URL"
        ))),
    };
    let begun = Instant::now();
    let mut next_warning = begun;
    let reason = format!("it waits for every destination and machine to say whether it has a backup of {what}");
    loop {
        let (mut found, mut silent, mut empty) = (Vec::new(), Vec::new(), Vec::new());
        let answers = explained(&reason, try_join_all(locations.iter().map(&question))).await?;
        for (location, answer) in locations.iter().zip(answers) {
            match answer {
                Ok(answer) if answer.is_empty() => empty.push(location),
                Ok(answer) => found.extend(answer),
                Err(cause) => silent.push(cause),
            }
        }
        for location in empty {
            let BackupLocation::Destination(destination) = location else { continue };
            if found.is_empty() {
                let url = destination.url();
                silent.extend(missing_above(url).await.map(|cause| format!("{url}: {cause}")));
            } else if destination.is_listing_free() {
                destination.mark_used();
                silent.extend(question(location).await?.err());
            }
        }
        if silent.is_empty() {
            return Ok(found);
        }
        let silent = silent.join("; ");
        if !found.is_empty() && begun.elapsed() >= *patience {
            if !patience.is_zero() {
                tracing::error!(
                    cause = silent,
                    "no longer waiting for a place that may have newer backups, or the only ones of some databases"
                );
            }
            *patience = Duration::ZERO;
            return Ok(found);
        }
        if found.is_empty() && begun.elapsed() >= RESPONSE_TIMEOUT {
            return Err(StartError(format!(
                "cannot tell whether there is a backup of {what}, so the application was not started: {silent}. If a \
                 destination is gone for good, remove it from the configuration"
            )));
        }
        if Instant::now() >= next_warning {
            tracing::warn!(
                cause = silent,
                "{NOT_YET}: waiting for an answer from every destination that may have a backup of {what}. If one is \
                 gone for good, remove it from the configuration"
            );
            next_warning = Instant::now() + REMINDER_INTERVAL;
        }
        time::sleep(POLL_INTERVAL).await;
    }
}

/// The host and the path that a database was last shipped from, according to each of `locations` that has a history of it.
/// They are empty where that is not known.
pub(super) async fn writers_of(
    locations: &[BackupLocation],
    name: &DatabaseName,
    patience: &mut Duration,
) -> Result<Vec<String>, StartError> {
    let writer = async |location: &BackupLocation| {
        let listing = location.source(name).list(SearchScope::Narrow).await?;
        Ok(Vec::from_iter(listing.newest.map(|_| listing.writer)))
    };
    ask(locations, name.as_str(), patience, writer).await
}

#[cfg(test)]
mod tests {
    use seawall_host::net::ChannelOptions;

    use super::*;

    #[tokio::test]
    async fn a_place_that_does_not_answer_is_waited_for_only_once() {
        seawall_host::real::install();
        let location = |allow_stale| BackupLocation::Cluster {
            nodes: Vec::new(),
            options: ChannelOptions::default(),
            allow_stale,
        };
        let locations = [location(false), location(true)];
        let mut patience = Duration::from_nanos(1);
        let all_answer = async |_: &BackupLocation| Ok(vec!["app"]);
        assert_eq!(ask(&locations, "databases", &mut patience, all_answer).await.unwrap(), ["app", "app"]);
        assert_eq!(patience, Duration::from_nanos(1));
        let one_answers = async |location: &BackupLocation| match location {
            BackupLocation::Cluster { allow_stale: true, .. } => Ok(vec!["app"]),
            _ => Err(Unanswered::Away("no answer".to_owned())),
        };
        assert_eq!(ask(&locations, "databases", &mut patience, one_answers).await.unwrap(), ["app"]);
        assert_eq!(patience, Duration::ZERO);
    }
}
