//! Searches for a linearization where there is no closed form: create, delete and recreate, refusals, producers.
//!
//! Each stream is searched separately, as linearizability is local. For streams with one life there are also the closed
//! forms of `tail`, `append_order`, `close` and `exactly_once`; small ones are searched as a cross-check.

mod model;
mod search;
#[cfg(test)]
mod tests;

use super::verdict::{Check, Findings};
use super::view::{Stream, View};
use crate::history::{Op, Outcome};

use model::Call;
use search::{Finding, search};

/// Streams with more operations are left to the closed forms.
const MAX_CALLS: usize = 400;

/// Search steps per stream before the search gives up.
const MAX_STEPS: u64 = 300_000;

/// The same for streams with one life. The closed forms decide about them, and a longer search takes minutes.
const MAX_STEPS_OF_CROSS_CHECK: u64 = 30_000;

pub(crate) fn check(view: &View<'_>) -> Check {
    let mut findings = Findings::new("linearizable");
    for stream in view.streams.values() {
        if !is_modelled(view, stream) {
            findings.figure("streams-not-modelled", 1);
            continue;
        }
        let calls = Call::of(stream, view.history.run.is_upgrade);
        if calls.len() > MAX_CALLS {
            findings.figure("streams-too-long", 1);
            if !stream.one_life {
                findings.undecided(format!(
                    "{}: {} operations are too many for the search",
                    stream.name,
                    calls.len()
                ));
            }
            continue;
        }
        let max_steps = match stream.one_life {
            true => MAX_STEPS_OF_CROSS_CHECK,
            false => MAX_STEPS,
        };
        match search(&calls, max_steps) {
            Finding::Linearizable => findings.checked("streams", 1),
            Finding::TooLong => {
                findings.figure("searches-given-up", 1);
                if !stream.one_life {
                    findings.undecided(format!("{}: the search took too long", stream.name));
                }
            }
            Finding::Impossible { done, stuck } => {
                let events: Vec<u64> = stuck.iter().map(|call| calls[*call].index).collect();
                findings.error("not-linearizable", &events, || {
                    let next: Vec<String> = stuck.iter().take(4).map(|call| calls[*call].to_string()).collect();
                    format!(
                        "{}: after {done} of {} operations none of these fits: {}",
                        stream.name,
                        calls.len(),
                        next.join("; ")
                    )
                });
            }
        }
    }
    findings.finish()
}

/// The model has neither TTLs, which end lives without an operation, nor forks, which keep a deleted source alive.
fn is_modelled(view: &View<'_>, stream: &Stream<'_>) -> bool {
    let has_ttl = stream.operations.iter().any(|operation| operation.op.makes_mortal());
    let refused = |operation: &&crate::history::Operation| matches!(operation.outcome, Outcome::Fail(_));
    let mut forks = view
        .streams
        .values()
        .flat_map(|stream| &stream.forks)
        .filter(|fork| !refused(fork));
    let is_source = forks.any(|fork| matches!(&fork.op, Op::Fork { source, .. } if source == stream.name));
    !has_ttl && !is_source && stream.forks.is_empty()
}
