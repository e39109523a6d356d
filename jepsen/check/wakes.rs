//! A subscription has one wake at a time. Each wake has a generation of its own with one holder, and nobody is heard any more
//! once the next one has begun.

use std::collections::BTreeMap;

use super::verdict::{Check, Findings};
use super::view::View;
use crate::history::{Op, Operation, Outcome, Told};

pub(super) const NS_PER_MS: u64 = 1_000_000;

/// A lease may seem to end so much earlier: nodes take the time for it from their own clocks, which agree within the delay of
/// a message.
pub(super) const CLOCK_LAG_NS: u64 = 500 * NS_PER_MS;

/// One deletion of a stream may end so many wakes: that of the old data, and that of the new one.
const WAKES_PER_DELETE: usize = 2;

pub(crate) fn check(view: &View<'_>) -> Check {
    let mut findings = Findings::new("wakes");
    for (name, operations) in &view.subscriptions {
        let wakes = Wakes::new(name, operations);
        wakes.holders(&mut findings);
        wakes.fences(&mut findings);
        let faults: Vec<u64> = view.history.faults.iter().map(|(_, time_ns, _)| *time_ns).collect();
        wakes.replaced(deletes(view, operations), &faults, &mut findings);
    }
    findings.finish()
}

/// What a response says of the subscription.
pub(super) fn told(operation: &Operation) -> Option<&Told> {
    match &operation.outcome {
        Outcome::Ok(answer) => answer.told.as_ref(),
        _ => None,
    }
}

/// When streams of the subscription may have been deleted.
fn deletes(view: &View<'_>, operations: &[&Operation]) -> Vec<u64> {
    let mut linked: Vec<&str> = operations
        .iter()
        .filter_map(|operation| told(operation))
        .flat_map(|told| told.links.iter().map(|link| link.stream.as_str()))
        .collect();
    linked.sort_unstable();
    linked.dedup();
    let streams = linked.iter().filter_map(|stream| view.streams.get(stream));
    let deletes = streams.flat_map(|stream| &stream.operations).filter(|operation| {
        matches!(operation.op, Op::Delete { .. }) && !matches!(operation.outcome, Outcome::Fail(_))
    });
    deletes.map(|delete| delete.invoke_ns).collect()
}

/// The operations on one subscription, and what they show of its generations.
struct Wakes<'v, 'h> {
    name: &'v str,
    operations: &'v [&'h Operation],
    /// For each generation, when it had certainly begun, and the operation that shows it.
    begun: BTreeMap<u64, (u64, u64)>,
    lease_ns: u64,
}

impl<'v, 'h> Wakes<'v, 'h> {
    fn new(name: &'v str, operations: &'v [&'h Operation]) -> Self {
        let mut begun: BTreeMap<u64, (u64, u64)> = BTreeMap::new();
        let mut show = |generation: u64, by: (u64, u64)| {
            let first = begun.entry(generation).or_insert(by);
            *first = by.min(*first);
        };
        let mut lease_ns = 0;
        for operation in operations {
            match (&operation.op, told(operation)) {
                (Op::Subscribe { lease_ms, .. }, _) => lease_ns = lease_ms * NS_PER_MS,
                (Op::Webhook { generation, .. }, _) => show(*generation, (operation.invoke_ns, operation.index)),
                (Op::Claim { .. }, Some(told)) => show(told.generation, (operation.return_ns, operation.index)),
                (Op::Events { .. }, Some(told)) => {
                    for generation in &told.events {
                        show(*generation, (operation.return_ns, operation.index));
                    }
                }
                _ => {}
            }
        }
        Self {
            name,
            operations,
            begun,
            lease_ns,
        }
    }

    /// A later generation that had begun before `ns`: its number, and the operation that shows it.
    fn later(&self, generation: u64, ns: u64) -> Option<(u64, u64)> {
        let mut later = self.begun.range(generation + 1..);
        later
            .find(|(_, (begun_ns, _))| *begun_ns < ns)
            .map(|(later, (_, by))| (*later, *by))
    }

    /// A generation is one wake, and one worker gets it.
    fn holders(&self, findings: &mut Findings) {
        let mut claims: BTreeMap<u64, u64> = BTreeMap::new();
        let mut known: BTreeMap<u64, (&str, u64)> = BTreeMap::new();
        for operation in self.operations {
            let (generation, wake) = match (&operation.op, told(operation)) {
                (Op::Claim { .. }, Some(told)) => (told.generation, told.wake.as_str()),
                (Op::Webhook { generation, wake, .. }, _) => (*generation, wake.as_str()),
                _ => continue,
            };
            findings.checked("wakes", 1);
            let (first_wake, first) = *known.entry(generation).or_insert((wake, operation.index));
            if first_wake != wake {
                findings.error("two-wakes", &[first, operation.index], || {
                    format!("{}: generation {generation} is two wakes", self.name)
                });
            }
            if matches!(operation.op, Op::Claim { .. })
                && let Some(first) = claims.insert(generation, operation.index)
            {
                findings.error("two-holders", &[first, operation.index], || {
                    format!("{}: two workers got generation {generation}", self.name)
                });
            }
        }
    }

    /// Once a later generation has begun, no worker gets or keeps an earlier one.
    fn fences(&self, findings: &mut Findings) {
        for operation in self.operations {
            let (kind, generation) = match (&operation.op, &operation.outcome, told(operation)) {
                (Op::Claim { .. }, _, Some(told)) => ("generation-back", told.generation),
                (Op::Acknowledge { generation, .. } | Op::Release { generation, .. }, Outcome::Ok(_), _) => {
                    findings.checked("words", 1);
                    ("late-word-heard", *generation)
                }
                _ => continue,
            };
            if let Some((later, by)) = self.later(generation, operation.invoke_ns) {
                findings.error(kind, &[by, operation.index], || {
                    let f = operation.op.f();
                    format!("{}: {f} of generation {generation} after {later} had begun", self.name)
                });
            }
        }
    }

    /// A wake is replaced only after its end: its worker's word, the end of the lease, or a stream that went. After a fault, the
    /// clock of the next leader may be ahead by the time between two pings.
    fn replaced(&self, mut deletes: Vec<u64>, faults: &[u64], findings: &mut Findings) {
        deletes.sort_unstable();
        let mut without_reason = 0;
        for generation in self.begun.keys() {
            let mut later = self.begun.range(generation + 1..).map(|(_, shown)| *shown);
            let Some((next_ns, by)) = later.by_ref().min() else {
                continue;
            };
            findings.figure("replaced", 1);
            let is_after_fault = |fault_ns: &u64| (*fault_ns..fault_ns + self.lease_ns).contains(&next_ns);
            if self.has_ended(*generation, next_ns)
                || self.may_await_retry(*generation)
                || faults.iter().any(is_after_fault)
            {
                continue;
            }
            without_reason += 1;
            let deleted = deletes.partition_point(|delete_ns| *delete_ns < next_ns);
            if without_reason > deleted * WAKES_PER_DELETE {
                findings.error("replaced-early", &[self.begun[generation].1, by], || {
                    format!(
                        "{}: another wake began while generation {generation} was under way",
                        self.name
                    )
                });
            }
        }
    }

    /// An append replaces a webhook that waits for its retry. Only a callback shows that Weir has heard the receiver.
    fn may_await_retry(&self, generation: u64) -> bool {
        let is_posted =
            |operation: &&Operation| matches!(operation.op, Op::Webhook { generation: of, .. } if of == generation);
        let is_heard = |operation: &&Operation| {
            matches!(operation.op, Op::Acknowledge { generation: of, .. } if of == generation)
                && told(operation).is_some()
        };
        self.operations.iter().any(is_posted) && !self.operations.iter().any(is_heard)
    }

    /// Whether the worker of a wake may have ended it before `ns`, or have lost its lease.
    fn has_ended(&self, generation: u64, ns: u64) -> bool {
        let mut held_ns = None;
        for operation in self.operations.iter().filter(|operation| operation.invoke_ns < ns) {
            let is_refused = matches!(operation.outcome, Outcome::Fail(_));
            let (is_ended, is_held) = match &operation.op {
                Op::Acknowledge {
                    generation: of, done, ..
                } if *of == generation => (*done, told(operation).is_some()),
                Op::Release { generation: of, .. } if *of == generation => (true, false),
                Op::Webhook { generation: of, .. } if *of == generation => {
                    (told(operation).is_some(), held_ns.is_none())
                }
                // A claim without a response may have got any generation.
                Op::Claim { .. } => match &operation.outcome {
                    Outcome::Ok(_) => (false, told(operation).is_some_and(|told| told.generation == generation)),
                    _ => (false, held_ns.is_none()),
                },
                _ => continue,
            };
            if is_ended && !is_refused {
                return true;
            }
            if is_held && !is_refused {
                held_ns = held_ns.max(Some(operation.invoke_ns));
            }
        }
        held_ns.is_some_and(|held_ns| held_ns + self.lease_ns <= ns + CLOCK_LAG_NS)
    }
}
