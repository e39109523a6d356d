//! No alarm without a fault, and no damage without an alarm.

use super::verdict::{Check, Findings};
use super::view::View;
use crate::history::{Alarm, History, Observation, Stage};

/// The faults that change or remove stored bytes, by the beginning of their names. The survivor of a forced new cluster
/// misses objects that the lost nodes have deleted.
const DAMAGING: [&str; 8] = [
    "damage",
    "bit-rot",
    "old-copy",
    "old-entry",
    "rejoin",
    "journals",
    "object",
    "force",
];

/// The faults that hit a frame which recovery needs. Other damage to files may hit unused bytes.
const NOTICEABLE: [&str; 2] = ["rejoin-journal", "rejoin-running"];

pub(crate) fn check(view: &View<'_>) -> Check {
    let mut findings = Findings::new("alarms");
    let history = view.history;
    for (index, node, observation) in &history.observations {
        match observation {
            Observation::LogRead { lines } => findings.checked("log-lines", *lines),
            Observation::Logged { alarm, line } => {
                findings.checked("alarms", 1);
                let mut earlier = history.faults.iter().filter(|(at, ..)| at < index);
                if !earlier.any(|(_, _, fault)| explains(&fault.name, *alarm)) {
                    let kind = match alarm {
                        Alarm::Error => "false-error",
                        Alarm::Repair => "false-repair",
                        Alarm::Damage => "false-damage",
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
