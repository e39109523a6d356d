//! A stream with a TTL never expires early, and does expire.
//!
//! The TTL is sliding: writes and reads renew it, HEAD does not. A read's renewal may take up to `renew_lag_ms` to count
//! everywhere, and clocks may be wrong by `clock_error_ms`. A TTL stands still while all replicas are down.

use std::ops::Range;

use super::verdict::{Check, Findings};
use super::view::{Stream, View};
use crate::history::{History, Limits, Op, Operation, Outcome, Stage};

const NS_PER_MS: u64 = 1_000_000;

/// Weir counts whole milliseconds. Less than one is cut off a renewal's stamp, and off a follower's reading of its own clock.
const ROUNDING_NS: u64 = 2 * NS_PER_MS;

/// The faults that end all nodes at once, by the beginning of their names.
const OUTAGES: [&str; 2] = ["kill-all", "power-all"];

pub(crate) fn check(view: &View<'_>) -> Check {
    let mut findings = Findings::new("ttl");
    let limits = &view.history.run.limits;
    let outages = outages(view.history);
    for stream in view.streams.values() {
        if let Some(ttl_ms) = ttl_ms(stream) {
            findings.figure("streams", 1);
            expiry(stream, ttl_ms * NS_PER_MS, limits, &outages, &mut findings);
        }
    }
    findings.finish()
}

/// When all nodes were down, in nanoseconds.
fn outages(history: &History) -> Vec<Range<u64>> {
    let mut outages = Vec::new();
    let mut begin_ns = None;
    for (_, time_ns, fault) in &history.faults {
        if !OUTAGES.iter().any(|kind| fault.name.starts_with(kind)) {
            continue;
        }
        if fault.stage == Stage::Begin {
            begin_ns = Some(*time_ns);
        } else if let Some(begin_ns) = begin_ns.take() {
            outages.push(begin_ns..*time_ns);
        }
    }
    outages
}

/// How much of `span` lies within the outages.
fn downtime_ns(outages: &[Range<u64>], span: Range<u64>) -> u64 {
    let overlap = |outage: &Range<u64>| outage.end.min(span.end).saturating_sub(outage.start.max(span.start));
    outages.iter().map(overlap).sum()
}

/// The stream's TTL, if all its lives have the same one and nobody deletes it.
fn ttl_ms(stream: &Stream<'_>) -> Option<u64> {
    let mut found = None;
    let done = stream
        .operations
        .iter()
        .filter(|operation| !matches!(operation.outcome, Outcome::Fail(_)));
    for operation in done {
        let ttl_ms = match &operation.op {
            Op::Create { ttl_ms, .. } | Op::Fork { ttl_ms, .. } => (*ttl_ms)?,
            Op::Delete { .. } => return None,
            _ => continue,
        };
        if *found.get_or_insert(ttl_ms) != ttl_ms {
            return None;
        }
    }
    found
}

/// What an operation says about expiry.
enum Sign {
    /// It renewed the TTL at some moment between invoke and return.
    Touch { is_read: bool },
    /// It may have renewed the TTL.
    MayTouch,
    /// It found the stream, and did not renew the TTL.
    Seen,
    /// It found no stream.
    Gone,
    /// It created the stream.
    Made,
}

fn sign(operation: &Operation) -> Option<Sign> {
    let reads = matches!(operation.op, Op::Read { .. } | Op::Live { .. });
    Some(match (&operation.op, &operation.outcome) {
        // A single replica's copy may lag, so it proves nothing, but a final read does renew the TTL.
        (Op::FinalRead { .. }, Outcome::Ok(_)) => Sign::MayTouch,
        (Op::FinalRead { .. }, _) => return None,
        // A failed fork did not find its source, which is another stream.
        (Op::Fork { .. }, Outcome::Fail(_)) => return None,
        (Op::Head { .. }, Outcome::Ok(_)) => Sign::Seen,
        (Op::Head { .. }, Outcome::Info(_)) => return None,
        (Op::Create { .. } | Op::Fork { .. }, Outcome::Ok(answer)) if answer.status == 201 => Sign::Made,
        (_, Outcome::Ok(_)) => Sign::Touch { is_read: reads },
        (_, Outcome::Info(_)) => Sign::MayTouch,
        (_, Outcome::Fail(failure)) if matches!(failure.status, Some(404 | 410)) => Sign::Gone,
        (_, Outcome::Fail(_)) => return None,
    })
}

fn expiry(stream: &Stream<'_>, ttl_ns: u64, limits: &Limits, outages: &[Range<u64>], findings: &mut Findings) {
    let clock_ns = limits.clock_error_ms * NS_PER_MS;
    let read_ns = limits.renew_lag_ms * NS_PER_MS;
    let signs: Vec<(&Operation, Sign)> = stream
        .operations
        .iter()
        .filter_map(|operation| sign(operation).map(|sign| (*operation, sign)))
        .collect();
    for (now, sign) in &signs {
        match sign {
            Sign::Gone | Sign::Made => {
                early(stream, now, &signs, ttl_ns, (clock_ns, read_ns), findings);
            }
            Sign::Seen => {
                let lag_ns = clock_ns + limits.expiry_lag_ms * NS_PER_MS;
                late(stream, now, &signs, ttl_ns, lag_ns, outages, findings);
            }
            Sign::Touch { .. } | Sign::MayTouch => {}
        }
    }
}

/// Reports a stream that was gone before its TTL had passed since the last certain renewal.
fn early(
    stream: &Stream<'_>,
    gone: &Operation,
    signs: &[(&Operation, Sign)],
    ttl_ns: u64,
    (clock_ns, read_ns): (u64, u64),
    findings: &mut Findings,
) {
    let due = signs
        .iter()
        .filter(|(touch, _)| touch.return_ns < gone.invoke_ns)
        .filter_map(|(touch, sign)| match sign {
            Sign::Touch { is_read: true } => Some((touch.invoke_ns.saturating_sub(read_ns), touch.index)),
            Sign::Touch { is_read: false } | Sign::Made => Some((touch.invoke_ns, touch.index)),
            _ => None,
        });
    let Some((touched_ns, index)) = due.max() else {
        return;
    };
    findings.checked("expiries", 1);
    let until_ns = (touched_ns + ttl_ns).saturating_sub(clock_ns);
    if gone.return_ns <= until_ns.saturating_sub(ROUNDING_NS) {
        findings.error("early", &[index, gone.index], || {
            format!(
                "{}: gone {} ms before the {} ms after its last use were over",
                stream.name,
                (until_ns - gone.return_ns) / NS_PER_MS,
                ttl_ns / NS_PER_MS
            )
        });
    }
}

/// Reports a stream that still existed long after every possible renewal had run out.
fn late(
    stream: &Stream<'_>,
    seen: &Operation,
    signs: &[(&Operation, Sign)],
    ttl_ns: u64,
    lag_ns: u64,
    outages: &[Range<u64>],
    findings: &mut Findings,
) {
    let touches = signs
        .iter()
        .filter(|(touch, _)| touch.invoke_ns < seen.return_ns)
        .filter_map(|(touch, sign)| match sign {
            Sign::Touch { .. } | Sign::Made | Sign::MayTouch => Some((touch.return_ns, touch.index)),
            Sign::Seen | Sign::Gone => None,
        });
    let Some((touched_ns, index)) = touches.max() else {
        return;
    };
    let down_ns = downtime_ns(outages, touched_ns..seen.invoke_ns);
    // A renewal of unknown outcome may have taken effect at any time.
    let Some(until_ns) = touched_ns.checked_add(ttl_ns + down_ns + lag_ns) else {
        findings.figure("unknown-uses", 1);
        return;
    };
    findings.checked("sightings", 1);
    findings.largest(
        "largest-lateness-ms",
        seen.invoke_ns.saturating_sub(until_ns - lag_ns) / NS_PER_MS,
    );
    if seen.invoke_ns > until_ns {
        findings.error("late", &[index, seen.index], || {
            format!(
                "{}: still there {} ms after it should have expired",
                stream.name,
                (seen.invoke_ns - (until_ns - lag_ns)) / NS_PER_MS
            )
        });
    }
}
