//! Planted histories: bad ones that a named checker must reject, and good ones that all checkers must accept.

mod availability;
mod bad_live;
mod bad_order;
mod bad_state;
mod bad_writes;
mod build;
mod damage;
mod good;
mod mutate;
mod random;
mod retention;
mod subscriptions;
mod undelete;
mod unknown;
mod workers;

use crate::check::{Judgement, Verdict, check, names};
use crate::history::History;
use build::Build;

/// A history with a planted error: its description, the checker that must find it, and the kind of error.
type Planted = (&'static str, &'static str, &'static str, fn(&mut Build));

fn judge(plan: fn(&mut Build)) -> (History, Judgement) {
    let mut build = Build::new();
    plan(&mut build);
    let history = build.history();
    let judgement = check(&history);
    (history, judgement)
}

/// The checkers' findings, in short.
fn said(judgement: &Judgement) -> String {
    let of_note = judgement
        .checks
        .iter()
        .filter(|check| check.verdict >= Verdict::Unknown);
    let lines = of_note.map(|check| {
        let text = check
            .examples
            .first()
            .map_or(check.why.as_str(), |example| example.text.as_str());
        format!("  {} {}: {:?} {text}\n", check.name, check.verdict, check.errors)
    });
    format!("{}\n{}", judgement.verdict, lines.collect::<String>())
}

/// Each planted error is found by its checker, as the expected kind, with events that exist.
fn all_are_found(planted: &[Planted]) {
    let mut missed = String::new();
    for (what, checker, kind, plan) in planted {
        let (history, judgement) = judge(*plan);
        let found = judgement.checks.iter().find(|check| check.name == *checker).unwrap();
        let named = found.errors.contains_key(kind) && judgement.verdict == Verdict::Invalid;
        let shown = found.examples.iter().all(|example| {
            !example.text.is_empty() && example.events.iter().all(|index| *index < history.events.len() as u64)
        });
        if !named || !shown {
            missed.push_str(&format!("{what} ({checker}, {kind}): {}", said(&judgement)));
        }
    }
    assert!(missed.is_empty(), "{missed}");
}

/// Every checker has planted errors, except for `run`, which never says invalid.
#[test]
fn every_checker_has_planted_histories() {
    let tables = [
        availability::PLANTED,
        bad_order::PLANTED,
        bad_writes::PLANTED,
        bad_live::PLANTED,
        bad_state::PLANTED,
        damage::PLANTED,
        retention::PLANTED,
        subscriptions::PLANTED,
        undelete::PLANTED,
        workers::PLANTED,
    ];
    for name in names().filter(|name| *name != "run") {
        let planted = tables
            .iter()
            .copied()
            .flatten()
            .filter(|(_, checker, ..)| *checker == name)
            .count();
        assert!(planted >= 2, "{name}: {planted}");
    }
}
