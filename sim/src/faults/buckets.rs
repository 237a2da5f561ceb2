//! Faults of destinations.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use seawall_proto::object_name::GENERATIONS;

use super::{disks, draw, snapshots, strike, wait};
use crate::destination::BucketFaults;
use crate::random::Random;
use crate::stage::Stage;

/// Gives one destination at a time some of the faults of real stores for a while.
pub(super) async fn troubles(stage: Arc<Stage>) {
    loop {
        wait(500..6_000).await;
        let buckets = stage.cluster.buckets();
        let (bucket, trouble) = draw(|random| (random.index(buckets.len()), random.below(9)));
        let bucket = &buckets[bucket];
        let full_at = bucket.bytes();
        strike(&stage, "destination-trouble", || format!("{}, kind {trouble}", bucket.name()));
        bucket.change_faults(|faults| draw(|random| worsen(faults, trouble, full_at, random)));
        let range = draw(|random| if random.chance(0.2) { 10_000..40_000 } else { 500..8_000 });
        wait(range).await;
        bucket.change_faults(|faults| {
            let lying = faults.lying;
            *faults = BucketFaults { lying, ..faults.healed() };
        });
    }
}

fn worsen(faults: &mut BucketFaults, trouble: u64, full_at: u64, random: &mut Random) {
    let share = *random.pick(&[0.05, 0.3, 0.8]).unwrap_or(&0.3);
    // Listings are rare, so stale ones accompany several of the other faults.
    if trouble > 4 {
        faults.stale_listings = share;
    }
    match trouble {
        0 => faults.gone = true,
        1 => faults.refuses = true,
        2 => faults.throttling = share / 4.0,
        3 => {
            faults.time_out_after = share;
            // With short time-outs, callers retry while their first attempt is still in progress.
            faults.time_out = Duration::from_millis(random.range(300..5_000));
            faults.late_creations = share / 2.0;
            // A retry then meets the creation that is still in progress.
            faults.conflicts = share;
        }
        4 => faults.time_out_before = share,
        5 => faults.broken_uploads = share,
        6 => faults.conflicts = share / 4.0,
        7 => {
            // Creations arrive after their caller has given up, so a retry meets them in progress.
            faults.late_creations = 0.5;
            faults.conflicts = 1.0;
            faults.time_out = Duration::from_millis(random.range(200..1_500));
            faults.latest_creation = Duration::from_secs(random.range(2..20));
        }
        _ => {
            faults.capacity = Some(full_at + random.below(64 << 10));
            faults.bytes_per_second = Some(random.range(4 << 10..256 << 10));
            faults.delay = Duration::from_millis(5)..Duration::from_millis(random.range(10..2_000));
        }
    }
}

/// Makes destinations unreachable, or slower than the databases grow, until they exceed their share of the disk. Now
/// and then, disks run short of space, or an agent dies in the middle of a transaction and stays away.
pub(super) async fn strain_budgets(stage: Arc<Stage>) {
    if stage.configuration.is_about_destinations() {
        let index = draw(|random| random.index(stage.cluster.buckets().len()));
        // Every upload takes the longest possible time.
        strain(&stage, index, Some(draw(|random| random.range(10..120))), 40_000..55_000).await;
    }
    loop {
        wait(500..4_000).await;
        match draw(|random| random.below(10)) {
            0..3 => {
                disks::starve(&stage).await;
                continue;
            }
            3..6 => {
                // This is longer than the parts of its transaction are kept.
                if let Some(host) = snapshots::leave_open(&stage).await {
                    wait(11_000..13_000).await;
                    host.start_agent(true);
                }
                continue;
            }
            _ => {}
        }
        let index = draw(|random| random.index(stage.cluster.buckets().len()));
        // At the lowest rates, even a small window takes a minute.
        let speed = draw(|random| if random.chance(0.5) { random.range(40..400) } else { random.range(500..16 << 10) });
        let is_gone = draw(|random| random.chance(0.4));
        strain(&stage, index, (!is_gone).then_some(speed), 8_000..50_000).await;
    }
}

/// Limits a destination to `speed` bytes a second, or makes it unreachable if there is none, for `duration`
/// milliseconds.
async fn strain(stage: &Stage, index: usize, speed: Option<u64>, duration: Range<u64>) {
    let bucket = &stage.cluster.buckets()[index];
    strike(stage, "destination-absent", || {
        let how = speed.map_or_else(|| "gone".to_owned(), |speed| format!("{speed} bytes a second"));
        format!("{}, {how}", bucket.name())
    });
    bucket.change_faults(|faults| {
        faults.gone = speed.is_none();
        faults.bytes_per_second = speed;
    });
    wait(duration).await;
    bucket.change_faults(|faults| {
        faults.gone = false;
        faults.bytes_per_second = None;
    });
}

/// The last destination acknowledges objects and then loses or damages some of them. It is never the only destination
/// that counts.
pub(super) async fn lies(stage: Arc<Stage>) {
    wait(0..20_000).await;
    let buckets = stage.cluster.buckets();
    if buckets.len() < 2 {
        return;
    }
    let bucket = &buckets[buckets.len() - 1];
    strike(&stage, "lying-destination", || bucket.name().to_owned());
    stage.set_liar(buckets.len() - 1);
    bucket.change_faults(|faults| faults.lying = 0.2);
    loop {
        wait(1_000..10_000).await;
        if let Some(name) = bucket.corrupt_one() {
            strike(&stage, "object-damaged", || format!("{name} at {}", bucket.name()));
        }
    }
}

/// Now and then, destinations lose or damage objects, sometimes the same one at several destinations.
pub(super) async fn rot(stage: Arc<Stage>) {
    loop {
        wait(1_500..12_000).await;
        let buckets = stage.cluster.buckets();
        let (index, loses, everywhere) =
            draw(|random| (random.index(buckets.len()), random.chance(0.4), random.chance(0.3)));
        let bucket = &buckets[index];
        let name = if loses { bucket.lose_one() } else { bucket.corrupt_one() };
        let Some(name) = name else { continue };
        let what = if loses { "lost" } else { "damaged" };
        strike(&stage, "object-rotten", || format!("{name} at {}, {what}", bucket.name()));
        if everywhere && !name.contains(GENERATIONS) {
            // The replacement must not be copied from these.
            for other in buckets.iter().filter(|other| other.name() != bucket.name()) {
                other.corrupt(&name);
            }
        }
    }
}
