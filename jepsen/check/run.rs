//! Whether the run deserves a verdict: enough operations succeeded, and every nemesis had an effect.

use std::collections::BTreeMap;

use super::verdict::{Check, Findings};
use super::view::View;
use crate::history::{Mark, Observation, Op, Outcome};

/// An operation that was tried this often must have succeeded at least once.
const OFTEN: u64 = 20;

pub(crate) fn check(view: &View<'_>) -> Check {
    let mut findings = Findings::new("run");
    let history = view.history;
    let mut by_f: BTreeMap<&'static str, (u64, u64)> = BTreeMap::new();
    for operation in &history.operations {
        let (tried, succeeded) = by_f.entry(operation.op.f()).or_default();
        // A final read may find its stream gone: all streams may have expired by then.
        let is_gone = matches!(
            (&operation.op, &operation.outcome),
            (Op::FinalRead { .. }, Outcome::Fail(_))
        );
        *tried += u64::from(!is_gone);
        match operation.outcome {
            Outcome::Ok(_) => {
                *succeeded += 1;
                findings.checked("ok", 1);
            }
            Outcome::Fail(_) => findings.checked("fail", 1),
            Outcome::Info(_) => findings.checked("info", 1),
        }
    }
    let succeeded: u64 = by_f.values().map(|(_, succeeded)| succeeded).sum();
    if succeeded < history.run.limits.min_ok {
        findings.undecided(format!(
            "only {succeeded} operations succeeded, {} are needed",
            history.run.limits.min_ok
        ));
    }
    for (f, (tried, _)) in by_f
        .iter()
        .filter(|(_, (tried, succeeded))| *tried >= OFTEN && *succeeded == 0)
    {
        findings.undecided(format!("none of {tried} operations {f} succeeded"));
    }
    if history.torn || history.marked(Mark::Ended).is_none() {
        findings.undecided("the history ends before the run did");
    }
    faults(view, &mut findings);
    bulk_requests(view, &mut findings);
    findings.finish()
}

/// Counts the bulk requests. The other checkers judge their items, like any operation.
fn bulk_requests(view: &View<'_>, findings: &mut Findings) {
    for (_, node, observation) in &view.history.observations {
        let Observation::Bulk(request) = observation else {
            continue;
        };
        findings.figure("bulk-requests", 1);
        findings.figure("bulk-requests-of-several-streams", u64::from(request.streams > 1));
        findings.figure("bulk-items", request.items);
        findings.figure("bulk-items-ok", request.succeeded);
        findings.figure("bulk-items-without-result", request.without_result);
        findings.figure("bulk-closes", request.closes);
        findings.figure("bulk-keep-alives", request.keep_alives);
        if request.is_malformed {
            findings.undecided(format!("n{node} sent a malformed response to a bulk request"));
        }
    }
}

/// Each nemesis of the run must have had an effect.
fn faults(view: &View<'_>, findings: &mut Findings) {
    let faults = &view.history.faults;
    for nemesis in &view.history.run.nemeses {
        let of_it = |name: &str| {
            name.strip_prefix(nemesis.as_str())
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
        };
        let effective = faults
            .iter()
            .filter(|(_, _, fault)| of_it(&fault.name) && fault.effect == Some(true))
            .count();
        findings.figure("effective-faults", effective as u64);
        if effective == 0 {
            findings.undecided(format!("the nemesis {nemesis} did nothing"));
        }
    }
}
