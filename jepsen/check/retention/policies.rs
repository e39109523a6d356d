//! Which limits may have been in force for a stream, and when.

use std::ops::Range;

use super::stream::Stream;
use super::{answer, is_refused};
use crate::history::{History, Op, Operation, Retain, covers};

/// The policies that set limits, or an exception from them.
pub(super) struct Policies<'h> {
    tenures: Vec<Tenure<'h>>,
    /// By the rules of the last release, a stream's own limits override all policies.
    may_be_overridden: bool,
}

struct Tenure<'h> {
    prefix: &'h str,
    retain: Retain,
    /// From the request until a later change was acknowledged.
    possible_ns: Range<u64>,
    /// From the acknowledgement until another change may have taken effect.
    certain_ns: Range<u64>,
}

impl<'h> Policies<'h> {
    pub(super) fn new(history: &'h History) -> Self {
        let is_change = |operation: &&Operation| {
            matches!(operation.op, Op::SetPolicy(_) | Op::DeletePolicy { .. }) && !is_refused(operation)
        };
        let changes: Vec<&Operation> = history.operations.iter().filter(is_change).collect();
        Self {
            tenures: changes.iter().filter_map(|set| Tenure::of(set, &changes)).collect(),
            may_be_overridden: history.run.is_upgrade,
        }
    }

    /// The limits that may have been in force up to `time_ns`, each with the last time at which it may have been.
    pub(super) fn limits(&self, stream: &Stream<'_>, time_ns: u64) -> Vec<(Retain, u64)> {
        let own = stream.own_limits().unwrap_or_default();
        let lower = |own: Option<u64>, policy: Option<u64>| own.into_iter().chain(policy).min();
        let under = |policy: Retain| match policy.is_unlimited() {
            true => policy,
            false => Retain {
                bytes: lower(own.bytes, policy.bytes),
                seconds: lower(own.seconds, policy.seconds),
            },
        };
        let covering = || self.tenures.iter().filter(|tenure| covers(tenure.prefix, stream.name));
        // A longer prefix overrides a shorter one for as long as it is certainly in force.
        let last_ns = |prefix: &str, end_ns: u64| {
            let longer = covering().filter(|other| other.prefix.len() > prefix.len());
            let overriding = longer.filter(|other| other.certain_ns.contains(&end_ns));
            overriding.map(|other| other.certain_ns.start).fold(end_ns, u64::min)
        };
        let mut limits = vec![(own, last_ns("", time_ns))];
        if self.may_be_overridden && !own.is_unlimited() {
            limits.push((own, time_ns));
        }
        for tenure in covering() {
            let last_ns = last_ns(tenure.prefix, tenure.possible_ns.end.min(time_ns));
            if last_ns >= tenure.possible_ns.start {
                limits.push((under(tenure.retain), last_ns));
            }
        }
        limits
    }
}

impl<'h> Tenure<'h> {
    fn of(set: &'h Operation, changes: &[&Operation]) -> Option<Self> {
        let policy = match &set.op {
            Op::SetPolicy(policy) if policy.retain_all || !policy.retain.is_unlimited() => policy,
            _ => return None,
        };
        let others = changes
            .iter()
            .filter(|other| other.index != set.index && other.op.stream() == policy.prefix);
        let (mut replaced_ns, mut contested_ns) = (u64::MAX, u64::MAX);
        for other in others {
            if other.invoke_ns > set.return_ns && answer(other).is_some() {
                replaced_ns = replaced_ns.min(other.return_ns);
            }
            if other.return_ns > set.invoke_ns {
                contested_ns = contested_ns.min(other.invoke_ns);
            }
        }
        Some(Self {
            prefix: &policy.prefix,
            retain: policy.retain,
            possible_ns: set.invoke_ns..replaced_ns,
            certain_ns: set.return_ns..contested_ns,
        })
    }
}
