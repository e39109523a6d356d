//! Judges the runs of `restore-streams`, and whether they have reached the hard cases.

use crate::check::verdict::Findings;
use crate::history::{History, Mark, Observation, RestoreStep, Stage};

pub(super) fn check(history: &History, findings: &mut Findings) {
    let healed_ns = history.marked(Mark::Healed).unwrap_or(u64::MAX);
    let begun = history.faults.iter().filter(|(.., fault)| fault.stage == Stage::Begin);
    let before_healing = begun.filter(|(_, time_ns, _)| *time_ns < healed_ns);
    let faults = Vec::from_iter(before_healing.map(|(index, ..)| *index));
    let mut running = 0_u64;
    let mut concurrent = 0;
    let mut interruptions = Vec::new();
    let mut interrupted_at = None;
    for (index, _, observation) in &history.observations {
        let Observation::RestoreStreams { arguments, step } = observation else {
            continue;
        };
        match step {
            RestoreStep::Begins => {
                if let Some(start) = interrupted_at.take() {
                    interruptions.push(start..*index);
                }
                concurrent += u64::from(running > 0);
                running += 1;
                continue;
            }
            RestoreStep::KilledBetweenParts => interrupted_at = Some(*index),
            RestoreStep::Killed => findings.figure("commands-killed-at-random", 1),
            RestoreStep::Succeeded => findings.figure("commands-succeeded", 1),
            RestoreStep::Failed(_) if faults.iter().any(|fault| fault < index) => findings.figure("commands-failed", 1),
            RestoreStep::Failed(said) => findings.error("needless-failure", &[*index], || {
                format!("`restore-streams {arguments}` failed before any fault: {said}")
            }),
        }
        running = running.saturating_sub(1);
    }
    require(findings, "commands-killed-between-parts", interruptions.len() as u64);
    require(findings, "commands-beside-another", concurrent);
    if !faults.is_empty() {
        let is_between_parts = |fault: &&u64| interruptions.iter().any(|interruption| interruption.contains(*fault));
        let count = faults.iter().filter(is_between_parts).count();
        require(findings, "faults-between-parts", count as u64);
    }
}

/// Counts a case without which the run proves too little.
fn require(findings: &mut Findings, case: &'static str, count: u64) {
    findings.figure(case, count);
    if count == 0 {
        findings.undecided(format!("there were no {case}"));
    }
}
