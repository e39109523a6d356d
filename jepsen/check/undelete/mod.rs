//! A deleted stream comes back whole or not at all, with its offsets, and later writes follow it.
//!
//! | file | what it holds |
//! |---|---|
//! | `stream` | Compares what came back of one stream with what was deleted |
//! | `commands` | Judges the runs of `restore-streams`, and whether they have reached the hard cases |

mod commands;
mod stream;

use std::collections::BTreeMap;

use super::verdict::{Check, Findings};
use super::view::View;
use crate::history::Observation;

pub(crate) fn check(view: &View<'_>) -> Check {
    let mut findings = Findings::new("undelete");
    let mut streams: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for (index, _, observation) in &view.history.observations {
        if let Observation::Undelete { stream, step } = observation {
            streams.entry(stream).or_default().push((*index, step));
        }
    }
    for (name, steps) in &streams {
        stream::check(name, steps, &mut findings);
    }
    if !streams.is_empty() {
        commands::check(view.history, &mut findings);
    }
    findings.finish()
}
