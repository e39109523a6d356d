//! Compares what a node serves with the ledger.

use super::ledger::{Kind, Ledger, Write, message, name};
use crate::invariant::{Checked, Violation, violated};

const NO_LOSS: &str = "only reported losses";
const RIGHT_BYTES: &str = "no wrong bytes";

/// What a node serves under a stream's name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Served {
    Absent,
    /// It reports that bytes are lost, and where the next intact ones are.
    Damaged(Option<u64>),
    /// The bytes from the position `earliest` to the tail.
    Bytes {
        earliest: u64,
        bytes: Vec<u8>,
    },
}

/// The streams whose bytes a stream serves, itself first, each with the position at which its own begin.
fn lineage(ledger: &Ledger, stream: usize) -> Vec<(usize, u64)> {
    match ledger.writes[stream].kind {
        Kind::Fork { source, boundary } => [vec![(stream, boundary)], lineage(ledger, source)].concat(),
        _ => vec![(stream, 0)],
    }
}

/// Checks one stream. Returns how many of its acknowledged appends are lost, as was reported.
pub(crate) fn check(ledger: &Ledger, stream: usize, served: &Served) -> Result<u64, Violation> {
    let lineage = lineage(ledger, stream);
    let is_related = |write: &&Write| lineage.iter().any(|(ancestor, _)| *ancestor == write.stream);
    let related = Vec::from_iter(ledger.writes.iter().filter(is_related));
    let own = || related.iter().filter(|write| write.stream == stream);
    // A write with an unknown outcome may have taken effect in a history that was given up.
    let may_have_gone_back = related.iter().any(|write| !ledger.is_owed(write));
    let fail = |invariant, what: String| Err(violated(invariant, format!("{}: {what}", name(stream))));
    match served {
        Served::Absent if own().any(|write| write.kind == Kind::Delete) => Ok(0),
        Served::Absent => match own().find(|write| ledger.is_owed(write)) {
            Some(write) => fail(NO_LOSS, format!("it is gone, despite {write:?}")),
            None => Ok(own().filter(|write| write.ack.is_some()).count() as u64),
        },
        Served::Damaged(resume) => {
            let is_ancestor_detached = lineage[1..].iter().any(|(_, begin)| Some(*begin) == *resume);
            let was_deleted = related.iter().any(|write| write.kind == Kind::Delete);
            match ledger.has_lost_objects || ((was_deleted || is_ancestor_detached) && may_have_gone_back) {
                true => Ok(0),
                false => fail(NO_LOSS, "its objects are lost".to_owned()),
            }
        }
        Served::Bytes { earliest, bytes } => {
            if let Some(write) = own().find(|write| write.kind == Kind::Delete && ledger.is_owed(write)) {
                return fail(NO_LOSS, format!("it exists, despite {write:?}"));
            }
            // A fork that has lost its source begins with its own messages.
            let is_detached = may_have_gone_back && lineage.iter().any(|(_, begin)| begin == earliest);
            if *earliest > 0 && !is_detached {
                return fail(NO_LOSS, format!("it begins at {earliest}"));
            }
            let found = check_lines(ledger, &lineage, *earliest, bytes)?;
            check_complete(ledger, &lineage, *earliest, &found)?;
            let appends = ledger.writes.iter().enumerate();
            let is_lost = |(id, write): &(usize, &Write)| {
                write.stream == stream && write.kind == Kind::Append && write.ack.is_some() && !found.contains(id)
            };
            Ok(appends.filter(is_lost).count() as u64)
        }
    }
}

/// The stream that owns the bytes before `end`, and the fork that has inherited them from it.
fn owner_at(lineage: &[(usize, u64)], end: u64) -> (usize, Option<usize>) {
    let at = lineage.iter().position(|(_, begin)| *begin < end).unwrap_or_default();
    (lineage[at].0, at.checked_sub(1).map(|heir| lineage[heir].0))
}

/// Every line must be a whole message, in its place. Returns their ids.
fn check_lines(
    ledger: &Ledger,
    lineage: &[(usize, u64)],
    earliest: u64,
    bytes: &[u8],
) -> Result<Vec<usize>, Violation> {
    let mut found = Vec::new();
    let mut end = earliest;
    for line in bytes.split_inclusive(|byte| *byte == b'\n') {
        end += line.len() as u64;
        let text = String::from_utf8_lossy(line);
        let fail = |what: &str| {
            let stream = name(lineage[0].0);
            violated(RIGHT_BYTES, format!("{stream}: {text:.12} before {end} {what}"))
        };
        let id = text.split(' ').next().and_then(|id| id.parse().ok());
        let id = id.filter(|id| *id < ledger.writes.len() && message(*id) == line);
        let id: usize = id.ok_or_else(|| fail("is no message"))?;
        let write = &ledger.writes[id];
        let (owner, heir) = owner_at(lineage, end);
        if write.stream != owner || found.contains(&id) {
            return Err(fail("belongs to another stream, or is repeated"));
        }
        if heir.is_some_and(|heir| heir < id) {
            return Err(fail("was written after the fork that has inherited it"));
        }
        if write.ack.is_some_and(|ack| ack.tail != end) {
            return Err(fail("was acknowledged at another position"));
        }
        found.push(id);
    }
    Ok(found)
}

/// Every append that is owed must have been found.
fn check_complete(ledger: &Ledger, lineage: &[(usize, u64)], earliest: u64, found: &[usize]) -> Checked {
    for (id, write) in ledger.writes.iter().enumerate() {
        let Some(ack) = write
            .ack
            .filter(|ack| write.kind == Kind::Append && ack.tail > earliest)
        else {
            continue;
        };
        let (owner, heir) = owner_at(lineage, ack.tail);
        let is_part = write.stream == owner && heir.is_none_or(|heir| id < heir);
        if is_part && ledger.is_owed(write) && !found.contains(&id) {
            let stream = name(lineage[0].0);
            return Err(violated(NO_LOSS, format!("{stream} lacks message {id}: {write:?}")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stream 0 gets message 1, and after a rollback message 2 at the same position. Stream 3 is a fork after that one, and
    /// message 4 goes to its source.
    fn ledger() -> Ledger {
        let mut ledger = Ledger::default();
        let boundary = message(2).len() as u64;
        for (stream, kind, tail) in [
            (None, Kind::Create, 0),
            (Some(0), Kind::Append, message(1).len() as u64),
            (Some(0), Kind::Append, boundary),
            (None, Kind::Fork { source: 0, boundary }, boundary),
        ] {
            let now_ms = ledger.writes.len() as u64;
            let id = ledger.send(stream, kind, 1, now_ms);
            ledger.acknowledge(id, tail, now_ms);
        }
        ledger.send(Some(0), Kind::Append, 1, 4);
        ledger
    }

    fn served(ids: &[usize]) -> Served {
        let bytes = ids.iter().flat_map(|id| message(*id)).collect();
        Served::Bytes { earliest: 0, bytes }
    }

    fn broken(ledger: &Ledger, stream: usize, served: &Served) -> Option<&'static str> {
        check(ledger, stream, served).err().map(|violation| violation.invariant)
    }

    #[test]
    fn loss_needs_a_report() {
        let mut ledger = ledger();
        assert_eq!(broken(&ledger, 0, &served(&[2])), Some(NO_LOSS));
        ledger.rolled_back_ms = Some(1..2);
        assert_eq!(check(&ledger, 0, &served(&[2, 4])), Ok(1));
        for lacking in [served(&[]), Served::Absent, Served::Damaged(None)] {
            assert_eq!(broken(&ledger, 0, &lacking), Some(NO_LOSS));
            assert_eq!(broken(&ledger, 3, &lacking), Some(NO_LOSS));
        }
    }

    #[test]
    fn report_allows_no_wrong_bytes() {
        let mut ledger = ledger();
        ledger.rolled_back_ms = Some(0..10);
        assert_eq!(broken(&ledger, 3, &served(&[2])), None);
        assert_eq!(broken(&ledger, 3, &served(&[4])), Some(RIGHT_BYTES));
        assert_eq!(broken(&ledger, 0, &served(&[1, 2])), Some(RIGHT_BYTES));
        assert_eq!(broken(&ledger, 0, &served(&[4, 4])), Some(RIGHT_BYTES));
    }
}
