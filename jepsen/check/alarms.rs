//! No alarm without a fault, and no damage without an alarm.

use super::verdict::{Check, Findings};
use super::view::View;
use crate::history::{Alarm, History, Observation, Stage};

/// The faults that change or remove stored bytes, by the beginning of their names. A recovered cluster misses objects that
/// were deleted in the history that it has lost.
const DAMAGING: [&str; 10] = [
    "damage",
    "bit-rot",
    "old-copy",
    "old-entry",
    "rejoin",
    "journals",
    "object",
    "force",
    "recover",
    "restore",
];

/// The faults that hit a frame which recovery needs. Other damage to files may hit unused bytes.
const NOTICEABLE: [&str; 2] = ["rejoin-journal", "rejoin-running"];

/// The faults after which a node may find itself in another history. A truncated journal looks like an older one.
const REWINDING: [&str; 5] = ["damage", "old-copy", "recover-thaw", "restore", "copy"];

/// Words of the errors which say that a replica has diverged, that a node went back in time or was left behind, and that
/// another cluster uses the bucket's folder.
const OTHER_HISTORY: [&str; 3] = [
    "has diverged",
    "takes no part in the cluster",
    "another cluster with this id",
];

/// Whether an alarm says that a node waits for the outcome of a recovery.
#[must_use]
pub fn reports_interruption(line: &str) -> bool {
    line.contains("a recovery that was interrupted")
}

/// Whether an alarm in a node's log says that the cluster has more than one history. No crash, full disk or repair explains that.
#[must_use]
pub fn reports_other_history(line: &str) -> bool {
    OTHER_HISTORY.iter().any(|words| line.contains(words))
}

pub(crate) fn check(view: &View<'_>) -> Check {
    let mut findings = Findings::new("alarms");
    let history = view.history;
    for (index, node, observation) in &history.observations {
        match observation {
            Observation::LogRead { lines } => findings.checked("log-lines", *lines),
            Observation::Logged { alarm, line } => {
                findings.checked("alarms", 1);
                let mut earlier = history.faults.iter().filter(|(at, ..)| at < index);
                let is_of_history = reports_other_history(line);
                let explains = |fault: &str| match is_of_history {
                    true if reports_interruption(line) => fault.starts_with("recover") || fault.starts_with("force"),
                    true => REWINDING.iter().any(|kind| fault.starts_with(kind)),
                    false => explains(fault, *alarm),
                };
                if !earlier.any(|(_, _, fault)| explains(&fault.name)) {
                    let kind = match alarm {
                        _ if is_of_history => "false-history",
                        Alarm::Error => "false-error",
                        Alarm::Repair => "false-repair",
                        Alarm::Damage => "false-damage",
                        Alarm::Violation => "violated-invariant",
                    };
                    findings.error(kind, &[*index], || format!("no fault explains n{node}'s {line}"));
                }
            }
            Observation::ScrubOfLoss { stream, passed, said } => {
                findings.checked("scrubs-of-loss", 1);
                if *passed {
                    findings.error("unreported-damage", &[*index], || {
                        format!("a scrub passed although bytes of {stream} were lost: {said}")
                    });
                } else if !said.contains(stream.as_str()) {
                    findings.error("unnamed-stream", &[*index], || {
                        format!("a scrub does not name {stream}, whose bytes were lost: {said}")
                    });
                }
            }
            Observation::OtherHistory { what, is_noticed } => {
                findings.checked("other-histories", 1);
                if !is_noticed {
                    findings.error("unreported-history", &[*index], || {
                        format!("n{node} has not noticed {what}")
                    });
                }
            }
            Observation::Background {
                scrubbed_bytes,
                tiered_bytes,
                rewritten_bytes,
            } => {
                findings.figure("scrubbed-bytes", *scrubbed_bytes);
                findings.figure("tiered-bytes", *tiered_bytes);
                findings.figure("erasure-rewritten-bytes", *rewritten_bytes);
                if *scrubbed_bytes == 0 || *tiered_bytes == 0 {
                    findings.undecided("nothing was scrubbed, or nothing was tiered");
                }
            }
            _ => {}
        }
    }
    damaged_journals(history, &mut findings);
    findings.finish()
}

fn explains(fault: &str, alarm: Alarm) -> bool {
    let is_damaging = DAMAGING.iter().any(|kind| fault.starts_with(kind));
    match alarm {
        Alarm::Error => true,
        // A replica that has no room for a snapshot is rebuilt.
        Alarm::Repair => is_damaging || fault == "disk-full",
        Alarm::Damage => is_damaging,
        Alarm::Violation => false,
    }
}

/// A node reports its damaged journal before the fault ends.
fn damaged_journals(history: &History, findings: &mut Findings) {
    for (end, _, fault) in &history.faults {
        if fault.stage != Stage::End || fault.effect != Some(true) || !NOTICEABLE.contains(&fault.name.as_str()) {
            continue;
        }
        findings.checked("damaged-journals", 1);
        let begin = history.faults.iter().find(|(_, _, other)| other.id == fault.id);
        let begin = begin.map_or(0, |(index, ..)| *index);
        let is_reported = history.observations.iter().any(|(index, node, observation)| {
            let is_damage = matches!(observation, Observation::Logged { alarm, .. } if *alarm == Alarm::Damage);
            is_damage && (begin..*end).contains(index) && fault.targets.contains(&format!("n{node}"))
        });
        if !is_reported {
            findings.error("unreported-damage", &[begin, *end], || {
                format!("{} did not report its damaged journal", fault.targets.join(" "))
            });
        }
    }
}
