//! After healing, the excess of every stream goes, and the running totals of every quota come to equal a recount.

use std::time::Duration;

use super::answer;
use super::stream::Streams;
use crate::check::verdict::Findings;
use crate::client::payload::Format;
use crate::history::{Answer, History, Mark, Op, Operation};

/// How long a healed cluster may leave work undone that is due within seconds.
pub(crate) const SETTLE_LIMIT: Duration = Duration::from_secs(20);

/// Whether HEAD shows messages that must go within seconds: any under the workload's short age limits, or an excess as
/// large as the size limit. Smaller ones may stay for longer than a run waits; the storage model checks those.
pub(crate) fn has_excess(stream: &str, head: &Answer) -> bool {
    let kept = head.next.unwrap_or(0).saturating_sub(head.earliest.unwrap_or(0));
    let is_too_large = |limit| kept >= 2 * limit + Format::of(stream).max_message_bytes();
    (kept > 0 && head.retain.seconds.is_some()) || head.retain.bytes.is_some_and(is_too_large)
}

pub(super) fn check(history: &History, streams: &Streams<'_>, findings: &mut Findings) {
    let healed_ns = history.marked(Mark::Healed).unwrap_or(u64::MAX);
    for (name, stream) in streams {
        let heads = stream.operations.iter().copied();
        let heads = heads.filter(|head| matches!(head.op, Op::Head { .. }) && head.invoke_ns >= healed_ns);
        let excess = |head: &Answer| has_excess(name, head).then_some((head.earliest, head.retain));
        if let Some((events, (earliest, retain))) = lasting(heads, excess) {
            findings.error("excess-kept", &events, || {
                format!("{name} still begins at {} despite {retain:?}", earliest.unwrap_or(0))
            });
        }
    }
    let counts = history.operations.iter();
    let counts = counts.filter(|count| matches!(count.op, Op::Usage {}) && count.invoke_ns >= healed_ns);
    match counts.clone().filter_map(answer).next_back() {
        Some(last) => findings.figure("quotas-recounted", last.usage.len() as u64),
        None if streams.is_empty() => {}
        None => findings.undecided("the usage was not read after healing"),
    }
    let wrong = |count: &Answer| {
        count
            .usage
            .iter()
            .find(|usage| !usage.agrees())
            .map(|usage| usage.prefix.clone())
    };
    if let Some((events, prefix)) = lasting(counts, wrong) {
        findings.error("totals-differ", &events, || {
            format!("the running totals of {prefix} stay pending, or differ from a recount")
        });
    }
}

/// The defect that the last responses have shown for [`SETTLE_LIMIT`] or longer, and the first and last of their events.
fn lasting<'h, T: PartialEq>(
    operations: impl DoubleEndedIterator<Item = &'h Operation>,
    defect: impl Fn(&Answer) -> Option<T>,
) -> Option<([u64; 2], T)> {
    let mut seen = operations
        .rev()
        .filter_map(|operation| Some((operation, defect(answer(operation)?))));
    let (last, found) = seen.next()?;
    let (first, _) = seen.take_while(|(_, earlier)| *earlier == found).last()?;
    let lasted = Duration::from_nanos(last.invoke_ns.saturating_sub(first.return_ns));
    (lasted >= SETTLE_LIMIT).then_some(([first.index, last.index], found?))
}
