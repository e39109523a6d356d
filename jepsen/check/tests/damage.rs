//! Planted histories for the checkers `alarms` and `recovery`.

use super::build::Build;
use super::{Planted, all_are_found, judge, said};
use crate::check::Verdict;
use crate::history::{Alarm, Body, Observation, Reading, Stage};

fn see(b: &mut Build, time: u64, node: u32, observation: Observation) {
    b.other(time, Some(node), "observation", Body::Observation(observation));
}

fn log(b: &mut Build, time: u64, node: u32, alarm: Alarm) {
    let line = "a line".to_owned();
    see(b, time, node, Observation::Logged { alarm, line });
}

/// A fault on n1 from 30 to 40.
fn fault(b: &mut Build, name: &str) {
    b.fault(30, name, Stage::Begin, "n1", None);
    b.fault(40, name, Stage::End, "n1", Some(true));
}

fn scrub(b: &mut Build, passed: bool, said: &str) {
    let (stream, said) = ("canary/1".to_owned(), said.to_owned());
    see(b, 35, 1, Observation::ScrubOfLoss { stream, passed, said });
}

fn read(b: &mut Build, is_stored: bool, reading: Reading) {
    let stream = "canary/1".to_owned();
    let read = Observation::Read {
        stream,
        is_stored,
        reading,
    };
    see(b, 35, 1, read);
}

fn command(b: &mut Build, passed: bool) {
    let (command, said) = ("scrub".to_owned(), String::new());
    see(b, 35, 1, Observation::Command { command, passed, said });
}

fn unknown_objects(b: &mut Build, count: u64, deleted: &[&str]) {
    let deleted = deleted.iter().map(ToString::to_string).collect();
    see(b, 35, 1, Observation::UnknownObjects { count, deleted });
}

fn log_divergence(b: &mut Build) {
    let line = "a replica has diverged, and no longer serves its group".to_owned();
    let alarm = Alarm::Error;
    see(b, 35, 1, Observation::Logged { alarm, line });
}

fn other_history(b: &mut Build, is_noticed: bool) {
    let what = "that it went back in time".to_owned();
    see(b, 35, 1, Observation::OtherHistory { what, is_noticed });
}

pub(super) const PLANTED: &[Planted] = &[
    ("a divergence after a power loss", "alarms", "false-history", |b| {
        fault(b, "power-all");
        log_divergence(b);
    }),
    ("a divergence after a repair", "alarms", "false-history", |b| {
        fault(b, "bit-rot");
        log_divergence(b);
    }),
    ("a rollback that nobody notices", "alarms", "unreported-history", |b| {
        other_history(b, false);
    }),
    ("a copy that deletes", "recovery", "deleted-in-contest", |b| {
        let deleted = vec!["1/7".to_owned()];
        see(b, 35, 1, Observation::ContestedFolder { deleted });
    }),
    ("an error without a fault", "alarms", "false-error", |b| {
        log(b, 35, 1, Alarm::Error);
    }),
    ("an error before the first fault", "alarms", "false-error", |b| {
        log(b, 20, 1, Alarm::Error);
        fault(b, "kill");
    }),
    ("a repair after a crash", "alarms", "false-repair", |b| {
        fault(b, "kill");
        log(b, 35, 1, Alarm::Repair);
    }),
    ("a violation after any fault", "alarms", "violated-invariant", |b| {
        fault(b, "bit-rot");
        log(b, 35, 1, Alarm::Violation);
    }),
    ("damage on a full disk", "alarms", "false-damage", |b| {
        fault(b, "disk-full");
        log(b, 35, 1, Alarm::Damage);
    }),
    (
        "a scrub that misses a lost object",
        "alarms",
        "unreported-damage",
        |b| {
            scrub(b, true, "0 damaged");
        },
    ),
    ("a scrub that names only the object", "alarms", "unnamed-stream", |b| {
        scrub(b, false, "1/7 is missing");
    }),
    ("reports of other damage only", "alarms", "unreported-damage", |b| {
        fault(b, "rejoin-running");
        log(b, 35, 2, Alarm::Damage);
        log(b, 45, 1, Alarm::Damage);
    }),
    ("a repair that fails", "recovery", "command-failed", |b| {
        command(b, false)
    }),
    ("damaged bytes that are served", "recovery", "wrong-bytes", |b| {
        read(b, false, Reading::Wrong);
    }),
    ("damage that outlasts its repair", "recovery", "unreadable", |b| {
        read(b, true, Reading::Damaged);
    }),
    (
        "a reader that must retry for ever",
        "recovery",
        "no-intact-offset",
        |b| {
            read(b, false, Reading::Failed("503".to_owned()));
        },
    ),
    ("a node that stays away", "recovery", "no-rejoin", |b| {
        let missing = Some("it is not ready".to_owned());
        see(b, 35, 1, Observation::Rejoin { missing });
    }),
    ("a rejoin without a majority", "recovery", "last-copy-discarded", |b| {
        let changed = vec!["identity.json".to_owned()];
        see(b, 35, 1, Observation::Minority { changed });
    }),
    ("a forced cluster that sweeps", "recovery", "swept", |b| {
        unknown_objects(b, 2, &["1/7"]);
    }),
];

#[test]
fn false_alarms_and_failed_recoveries_are_found() {
    all_are_found(PLANTED);
}

fn verdicts(plan: fn(&mut Build)) -> ([Verdict; 2], String) {
    let (_, judgement) = judge(plan);
    let of = |name| judgement.checks.iter().find(|check| check.name == name).unwrap();
    (["alarms", "recovery"].map(|name| of(name).verdict), said(&judgement))
}

#[test]
fn true_alarms_and_recoveries_are_valid() {
    let (verdicts, said) = verdicts(|b| {
        b.fault(10, "disk-full", Stage::Begin, "n2", Some(true));
        log(b, 11, 3, Alarm::Error);
        log(b, 12, 2, Alarm::Repair);
        fault(b, "rejoin-running");
        log(b, 35, 1, Alarm::Damage);
        scrub(b, false, "canary/1 lacks the bytes from 0 to 9");
        read(b, false, Reading::Damaged);
        read(b, true, Reading::Whole);
        command(b, true);
        see(b, 35, 1, Observation::Rejoin { missing: None });
        see(b, 35, 1, Observation::Minority { changed: Vec::new() });
        unknown_objects(b, 2, &[]);
        b.fault(33, "old-copy-directory", Stage::Begin, "n1", Some(true));
        log_divergence(b);
        other_history(b, true);
        see(b, 35, 1, Observation::ContestedFolder { deleted: Vec::new() });
    });
    assert_eq!(verdicts, [Verdict::Valid; 2], "{said}");
}

#[test]
fn run_without_scrubs_or_unknown_objects_proves_nothing() {
    let (verdicts, said) = verdicts(|b| {
        let background = Observation::Background {
            scrubbed_bytes: 0,
            tiered_bytes: 1,
            rewritten_bytes: 0,
        };
        see(b, 35, 1, background);
        unknown_objects(b, 0, &[]);
    });
    assert_eq!(verdicts, [Verdict::Unknown; 2], "{said}");
}
