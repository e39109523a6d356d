//! A worker subscription gives each stream to one worker at a time, from where the last one has got to. When it says that
//! nothing is left to do, every message, close and delete was handled, or was reported as missed.

use std::collections::{BTreeMap, HashSet};

use super::verdict::{Check, Findings};
use super::view::{Fate, Stream, View};
use super::wakes::{CLOCK_LAG_NS, NS_PER_MS, told};
use crate::history::{Handled, Leased, Op, Operation, Outcome, QueueRequest};

/// What the workers have done with one stream, in the order of their requests.
#[derive(Default)]
struct Work<'h> {
    takes: Vec<(&'h Operation, &'h Leased)>,
    reports: Vec<(&'h Operation, &'h Handled)>,
}

/// Whether Weir has certainly recorded a report.
fn was_heard((operation, handled): &(&Operation, &Handled)) -> bool {
    told(operation).is_some_and(|told| !told.lost.contains(&handled.stream))
}

pub(crate) fn check(view: &View<'_>) -> Check {
    let mut findings = Findings::new("workers");
    let mut streams: BTreeMap<&str, Work<'_>> = BTreeMap::new();
    let mut idle_takes = Vec::new();
    let mut subscribed = None;
    for operation in &view.history.operations {
        let Op::Queue { request, .. } = &operation.op else {
            continue;
        };
        match (request, told(operation)) {
            (QueueRequest::Create { pattern, lease_ms }, Some(_)) => {
                let first_ns = subscribed.map_or(u64::MAX, |(_, _, at_ns)| at_ns);
                subscribed = Some((
                    pattern.trim_end_matches('*'),
                    lease_ms * NS_PER_MS,
                    operation.return_ns.min(first_ns),
                ));
            }
            (QueueRequest::Take { wait_ms, .. }, Some(told)) => {
                idle_takes.extend((told.idle && *wait_ms == 0).then_some(operation));
                for leased in &told.leased {
                    streams
                        .entry(&leased.stream)
                        .or_default()
                        .takes
                        .push((operation, leased));
                }
            }
            (QueueRequest::Report(reports), _) => {
                for handled in reports {
                    streams
                        .entry(&handled.stream)
                        .or_default()
                        .reports
                        .push((operation, handled));
                }
            }
            _ => {}
        }
    }
    let Some((folder, lease_ns, subscribed_ns)) = subscribed else {
        return findings.finish();
    };
    let mut last_write_ns = 0;
    for stream in view.streams.values().filter(|stream| stream.name.starts_with(folder)) {
        let work = streams.entry(stream.name).or_default();
        work.check_leases(stream.name, lease_ns, &mut findings);
        work.check_cursor(view, stream, &mut findings);
        work.check_all_handled(view, stream, subscribed_ns, &idle_takes, &mut findings);
        let writes = stream.writes.iter().map(|write| &view.writes[*write]);
        last_write_ns = writes
            .filter(|write| write.fate == Fate::Done)
            .map(|write| write.from_ns)
            .fold(last_write_ns, u64::max);
    }
    if !idle_takes.iter().any(|take| take.invoke_ns > last_write_ns) {
        findings.error("never-idle", &[], || {
            "the workers have not got through their work after the load".to_owned()
        });
    }
    findings.finish()
}

impl Work<'_> {
    /// A stream is taken over only after its lease has ended, and the earlier worker is not heard any more.
    fn check_leases(&self, name: &str, lease_ns: u64, findings: &mut Findings) {
        let mut takes = self.takes.clone();
        takes.sort_by_key(|(_, leased)| leased.epoch);
        for ((take, leased), (next_take, next)) in takes.iter().zip(takes.iter().skip(1)) {
            findings.checked("leases", 1);
            let reports = || self.reports.iter().filter(|(_, handled)| handled.epoch == leased.epoch);
            let earlier = || reports().filter(|(report, _)| report.invoke_ns < next_take.return_ns);
            let was_ended = earlier().any(|(_, handled)| handled.done || handled.failed);
            let renewals = earlier()
                .filter(|report| was_heard(report))
                .map(|(report, _)| report.invoke_ns);
            let ends_ns = renewals.fold(take.invoke_ns, u64::max) + lease_ns;
            let is_early = !was_ended && next_take.return_ns + CLOCK_LAG_NS < ends_ns;
            if is_early || next.epoch == leased.epoch || next_take.return_ns < take.invoke_ns {
                findings.error("two-workers", &[take.index, next_take.index], || {
                    format!("{name} was with two workers at once")
                });
            }
            for (report, _) in reports().filter(|report| report.0.invoke_ns > next_take.return_ns && was_heard(report))
            {
                findings.error("not-fenced", &[next_take.index, report.index], || {
                    format!("a worker was heard on {name} after another one had taken it over")
                });
            }
        }
    }

    /// A worker begins where an earlier one has got to, and gets the messages that follow there.
    fn check_cursor(&self, view: &View<'_>, stream: &Stream<'_>, findings: &mut Findings) {
        let name = stream.name;
        let is_deleted = stream
            .operations
            .iter()
            .any(|operation| matches!(operation.op, Op::Delete { .. }));
        let final_reads = view.final_reads(stream);
        let Some(stored) = final_reads
            .values()
            .next()
            .filter(|_| !is_deleted)
            .map(|read| &read.answer.messages)
        else {
            return;
        };
        for (take, leased) in &self.takes {
            let reported = self
                .reports
                .iter()
                .filter(|(report, _)| report.invoke_ns < take.return_ns);
            let mut heard = self
                .reports
                .iter()
                .filter(|report| report.0.return_ns < take.invoke_ns && was_heard(report));
            let is_reached = leased.position == 0
                || reported
                    .map(|(_, handled)| handled.position)
                    .any(|at| at == leased.position);
            if !is_reached || leased.missed || leased.deleted {
                findings.error("skipped", &[take.index], || {
                    format!("a worker was to go on in {name} where none had got to")
                });
            }
            if let Some((report, _)) = heard.find(|(_, handled)| handled.position > leased.position) {
                findings.error("went-back", &[report.index, take.index], || {
                    format!("the cursor of {name} has moved back")
                });
            }
            let first = leased
                .messages
                .first()
                .and_then(|first| stored.iter().position(|message| message == first));
            if !stored[first.unwrap_or(stored.len())..].starts_with(&leased.messages) {
                findings.error("out-of-order", &[take.index], || {
                    format!("a worker got messages that {name} does not have in that order")
                });
            }
        }
    }

    /// What was acknowledged before an idle take was handled by then. `idle_takes` are in the order in which they began.
    fn check_all_handled(
        &self,
        view: &View<'_>,
        stream: &Stream<'_>,
        subscribed_ns: u64,
        idle_takes: &[&Operation],
        findings: &mut Findings,
    ) {
        let name = stream.name;
        // The scan of the pattern may not have seen a short life.
        let is_deleted = stream
            .operations
            .iter()
            .any(|operation| matches!(operation.op, Op::Delete { .. }));
        if is_deleted
            && stream
                .operations
                .iter()
                .any(|operation| operation.invoke_ns < subscribed_ns)
        {
            return;
        }
        for operation in stream
            .operations
            .iter()
            .filter(|operation| matches!(operation.outcome, Outcome::Ok(_)))
        {
            let later = idle_takes.partition_point(|take| take.invoke_ns <= operation.return_ns);
            let Some(idle) = idle_takes.get(later) else { continue };
            let reports = self
                .reports
                .iter()
                .filter(|(report, _)| report.invoke_ns < idle.return_ns);
            let mut reports = reports.map(|(_, handled)| handled);
            let is_handled = match &operation.op {
                Op::Append { messages, .. } | Op::Create { messages, .. } => {
                    // A create that has only confirmed its stream has written nothing.
                    let is_stored = |message| view.write_of(message).is_some_and(|write| write.fate == Fate::Done);
                    let handled: HashSet<_> = reports.flat_map(|handled| &handled.messages).collect();
                    let was_told = is_deleted && self.takes.iter().any(|(_, leased)| leased.missed);
                    was_told
                        || messages
                            .iter()
                            .all(|message| handled.contains(message) || !is_stored(*message))
                }
                Op::Close { .. } => reports.any(|handled| handled.closed),
                Op::Delete { .. } => reports.any(|handled| handled.deleted),
                _ => continue,
            };
            findings.checked("writes", 1);
            if !is_handled {
                findings.error("unhandled", &[operation.index, idle.index], || {
                    format!(
                        "nothing was left to do, though no worker had handled this {} of {name}",
                        operation.op.f()
                    )
                });
            }
        }
    }
}
