//! What operations would lead to, before anyone requests them.

use super::goal::Goal;
use super::plan::{Decision, Step, decide};
use super::view::{MembershipView, majority};

/// Describes what it would mean to lose, remove or add a node now. `bytes` is the size of all databases.
pub fn outlook(view: &MembershipView, bytes: u64) -> Vec<String> {
    let (voters, answer) = (view.voters.len(), view.reachable(&view.voters));
    let spare = answer.saturating_sub(majority(voters));
    let mut lines = vec![match spare {
        0 if answer == 1 => "the only voter that answers must not fail".to_owned(),
        0 => format!("none of the {answer} voters that answer may fail: {} are needed", majority(voters)),
        _ => format!("{spare} of the {answer} voters that answer may fail: {} are needed", majority(voters)),
    }];
    // Machines join and leave by their list, not by commands.
    if view.members.iter().any(|one| one.member.name().is_machine()) {
        return lines;
    }
    lines.push(format!("add-node copies about {} of images and the log after them", size(bytes)));
    for member in &view.members {
        let id = member.member.id;
        if view.is_voter(member) {
            lines.push(match decide(&Goal::Remove { id }, view, false) {
                Decision::Do(step) => {
                    let left = voters.saturating_sub(1);
                    let answering = answer.saturating_sub(usize::from(member.reachable));
                    let spare = answering.saturating_sub(majority(left));
                    let first = if matches!(step, Step::TransferLeader { .. }) {
                        "transfers leadership first, and "
                    } else {
                        ""
                    };
                    match left {
                        1 => format!("remove-node {id}: {first}leaves 1 voter, which must not fail"),
                        _ => format!("remove-node {id}: {first}leaves {left} voters, of which {spare} may fail then"),
                    }
                }
                Decision::Refuse { reason, .. } => format!("remove-node {id}: refused: {reason}"),
                Decision::Wait(reason) | Decision::Done(reason) => format!("remove-node {id}: {reason}"),
            });
        } else {
            lines.push(match decide(&Goal::Promote { id }, view, false) {
                Decision::Do(_) => {
                    format!("promote {id}: possible, {} of {} voters are needed then", majority(voters + 1), voters + 1)
                }
                Decision::Refuse { reason, .. } => format!("promote {id}: refused: {reason}"),
                Decision::Wait(reason) | Decision::Done(reason) => format!("promote {id}: {reason}"),
            });
        }
    }
    lines
}

fn size(bytes: u64) -> String {
    const UNITS: [&str; 4] = ["KiB", "MiB", "GiB", "TiB"];
    let mut value = bytes as f64 / 1024.0;
    let mut unit = 0;
    while value >= 1024.0 && unit + 1 < UNITS.len() {
        value /= 1024.0;
        unit += 1;
    }
    format!("{value:.1} {}", UNITS[unit])
}
