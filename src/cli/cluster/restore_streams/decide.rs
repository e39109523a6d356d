//! What happens to a stream, as pure functions of what the backup and the cluster have.

use std::ops::Range;

use weir_protocol::Timestamp;
use weir_server::exit::Exit;

use crate::format::size;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    /// It was missing.
    Created,
    /// It had only a beginning, or nothing.
    Completed,
    Unchanged,
    /// It went on from what the backup has.
    Grown(String),
    /// Its lifetime has run out.
    Expired(String),
    /// It is the backup's stream without its first messages.
    Trimmed(String),
    /// Something else has its name, or a beginning that cannot be completed safely.
    Diverged(String),
    Failed(String, Exit),
}

impl Outcome {
    pub(super) const KINDS: [&str; 6] = ["created", "unchanged", "grown", "expired", "different", "failed"];

    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Created | Self::Completed => "created",
            Self::Unchanged => "unchanged",
            Self::Grown(_) => "grown",
            Self::Expired(_) => "expired",
            Self::Trimmed(_) | Self::Diverged(_) => "different",
            Self::Failed(..) => "failed",
        }
    }

    pub(super) fn reason(&self) -> Option<&str> {
        match self {
            Self::Created | Self::Completed | Self::Unchanged => None,
            Self::Grown(reason)
            | Self::Expired(reason)
            | Self::Trimmed(reason)
            | Self::Diverged(reason)
            | Self::Failed(reason, _) => Some(reason),
        }
    }

    pub(super) fn is_written(&self) -> bool {
        matches!(self, Self::Created | Self::Completed)
    }

    /// The code with which the command fails because of it.
    pub(super) fn exit(&self) -> Option<Exit> {
        match self {
            Self::Trimmed(_) | Self::Diverged(_) => Some(Exit::Conflict),
            Self::Failed(_, exit) => Some(*exit),
            _ => None,
        }
    }
}

/// Whether a stream was deleted after `since`. `current` is the creation of the stream that has its name in the cluster, and
/// `successor` that of the next one under its name in the backups.
pub(super) fn is_deleted_since(
    since: Timestamp,
    created_at: Timestamp,
    successor: Option<Timestamp>,
    current: Option<Timestamp>,
) -> bool {
    let was_replaced_before = successor
        .or(current)
        .is_some_and(|next| created_at < next && next < since);
    current != Some(created_at) && !was_replaced_before
}

#[derive(Debug, Clone, Default)]
pub(super) struct Shape {
    pub(super) readable: Range<u64>,
    pub(super) is_closed: bool,
}

/// A stream of the backup, and the one that has its name in the cluster.
#[derive(Debug, Clone, Default)]
pub(super) struct Facts {
    pub(super) wanted: Shape,
    pub(super) existing: Shape,
    /// Trims up to this position are no loss.
    pub(super) routine_start: u64,
    pub(super) has_other_type: bool,
    /// Whether it is the very stream that the backup has, by the time of its creation.
    pub(super) is_original: bool,
    /// Whether equal positions are known to have equal bytes.
    pub(super) has_same_bytes: bool,
    /// Whether an earlier release has begun to bring it back.
    pub(super) is_marked: bool,
    /// Whether the writers of this name number their appends, and so may rely on the server to drop a resend.
    pub(super) has_sequence_numbers: bool,
    /// For each [`Step::Compare`] so far, the position in the cluster of the first difference.
    pub(super) differences: Vec<Option<u64>>,
}

/// Positions are the backup's. Those in the cluster are lower by `shift`, as earlier releases moved a trimmed stream to 0.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    Compare { positions: Range<u64>, shift: u64 },
    Complete { from: u64, shift: u64 },
    Done { outcome: Outcome, shift: u64 },
}

fn diverged(reason: impl Into<String>) -> Step {
    let outcome = Outcome::Diverged(reason.into());
    Step::Done { outcome, shift: 0 }
}

/// The added messages have no sequence numbers. The server refuses them once the existing stream has some, but only the backup
/// tells of a writer that has yet to resend its first message.
fn complete(facts: &Facts, from: u64, shift: u64) -> Step {
    let adds_messages = from < facts.wanted.readable.end;
    let closes_before_any_write = facts.wanted.is_closed && facts.existing.readable.is_empty();
    if facts.has_sequence_numbers && adds_messages && !closes_before_any_write && !facts.is_marked {
        return diverged("it lacks messages that its writers may resend, and completing it would store those twice");
    }
    Step::Complete { from, shift }
}

pub(super) fn decide(facts: &Facts) -> Step {
    let wanted = &facts.wanted.readable;
    let existing = &facts.existing.readable;
    if facts.has_other_type {
        return diverged("it has another content type");
    }
    if facts.has_same_bytes {
        return compare_ends(facts, 0);
    }
    if existing.end == 0 && !wanted.is_empty() && !facts.existing.is_closed {
        let shift = if facts.is_marked { wanted.start } else { 0 };
        return complete(facts, wanted.start, shift);
    }
    // Messages may repeat, so that both shifts match. The likelier one comes first.
    let shifts: &[u64] = if facts.is_original || wanted.start == 0 {
        &[0]
    } else if existing.start < wanted.start {
        &[wanted.start, 0]
    } else {
        &[0, wanted.start]
    };
    let mut differences = facts.differences.iter();
    for &shift in shifts {
        let positions = wanted.start.max(existing.start + shift)..wanted.end.min(existing.end + shift);
        if positions.is_empty() {
            continue;
        }
        match differences.next() {
            None => return Step::Compare { positions, shift },
            Some(None) => return compare_ends(facts, shift),
            Some(Some(_)) => {}
        }
    }
    // No byte is in both. So nothing but its time of creation can show that this is the backup's stream.
    let is_explained = facts.is_original || wanted.is_empty();
    match facts.differences.first() {
        Some(Some(position)) => diverged(format!("it has other messages from byte {position} on")),
        _ if is_explained || existing.end == 0 || existing.end == wanted.start => compare_ends(facts, shifts[0]),
        _ => diverged("it is trimmed, and has none of the backup's messages"),
    }
}

/// Decides, given that the bytes which both have are equal.
fn compare_ends(facts: &Facts, shift: u64) -> Step {
    let wanted = &facts.wanted.readable;
    let start = facts.existing.readable.start + shift;
    let end = facts.existing.readable.end + shift;
    let trimmed_bytes = start.min(wanted.end).saturating_sub(wanted.start);
    let lacks_close = facts.wanted.is_closed && !facts.existing.is_closed;
    let outcome = if end < wanted.start {
        Outcome::Diverged("it ends before the backup's messages begin".to_owned())
    } else if end < wanted.end && facts.existing.is_closed {
        Outcome::Diverged(format!("it is closed, and lacks the last {}", size(wanted.end - end)))
    } else if end > wanted.end && facts.wanted.is_closed {
        Outcome::Diverged("it continues past the offset at which the backup's stream is closed".to_owned())
    } else if trimmed_bytes > facts.routine_start.saturating_sub(wanted.start) {
        Outcome::Trimmed(format!("it is trimmed, and lacks the first {}", size(trimmed_bytes)))
    } else if end < wanted.end && shift > 0 && !facts.is_marked {
        // An application's new stream may begin alike. Completing it would give readers' saved offsets other messages.
        Outcome::Diverged("it has the backup's first messages, but at other offsets".to_owned())
    } else if end < wanted.end || lacks_close {
        return complete(facts, end, shift);
    } else if end > wanted.end {
        Outcome::Grown(format!("it has {} more", size(end - wanted.end)))
    } else if facts.existing.is_closed != facts.wanted.is_closed {
        Outcome::Grown("it has been closed".to_owned())
    } else {
        Outcome::Unchanged
    };
    Step::Done { outcome, shift }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A dot is a trimmed byte, and `$` closes the stream.
    fn shape(text: &str) -> Shape {
        Shape {
            readable: text.matches('.').count() as u64..text.trim_end_matches('$').len() as u64,
            is_closed: text.ends_with('$'),
        }
    }

    fn decision(wanted: &str, existing: &str, flags: &str) -> String {
        let mut facts = Facts {
            wanted: shape(wanted),
            existing: shape(existing),
            routine_start: 0,
            has_other_type: flags.contains("type"),
            is_original: flags.contains("original"),
            has_same_bytes: flags.contains("same"),
            is_marked: flags.contains("marked"),
            has_sequence_numbers: flags.contains("numbered"),
            differences: Vec::new(),
        };
        loop {
            match decide(&facts) {
                Step::Compare { mut positions, shift } => {
                    assert!(!facts.has_same_bytes);
                    let differs =
                        |at: &u64| wanted.as_bytes()[*at as usize] != existing.as_bytes()[(at - shift) as usize];
                    facts.differences.push(positions.find(differs));
                }
                Step::Complete { from, shift } => return format!("From{from} {shift}"),
                Step::Done { outcome, shift } => {
                    return format!("{} {shift}", format!("{outcome:?}").split('(').next().unwrap());
                }
            }
        }
    }

    #[test]
    fn decide_completes_only_beginnings() {
        for (wanted, existing, flags, expected) in [
            ("abc", "abc", "", "Unchanged 0"),
            ("", "", "", "Unchanged 0"),
            ("abc", "abcd", "original same", "Grown 0"),
            ("abc", "abc$", "", "Grown 0"),
            ("", "x", "", "Grown 0"),
            ("abc", "", "", "From0 0"),
            ("abc", "ab", "", "From2 0"),
            ("abc$", "abc", "", "From3 0"),
            ("abc", "", "type", "Diverged 0"),
            ("abc", "ax", "", "Diverged 0"),
            ("abc", "abx", "original", "Diverged 0"),
            ("abc", "$", "", "Diverged 0"),
            ("abc", "ab$", "", "Diverged 0"),
            ("abc$", "abcd", "", "Diverged 0"),
            // Its writers may resend.
            ("abc", "", "numbered", "Diverged 0"),
            ("abc", "ab", "numbered", "Diverged 0"),
            ("abc$", "ab", "numbered", "Diverged 0"),
            ("abc$", "", "numbered", "From0 0"),
            ("abc$", "abc", "numbered", "From3 0"),
            ("abc", "abc", "numbered", "Unchanged 0"),
            ("abc", "ab", "numbered marked", "From2 0"),
            // The backup's stream is trimmed.
            ("..cde", "", "", "From2 0"),
            ("..cde", "..", "", "From2 0"),
            ("..cde", "..cde", "", "Unchanged 0"),
            ("..", "..", "", "Unchanged 0"),
            ("..cde", "abc", "", "From3 0"),
            ("..cde", "xy", "", "Diverged 0"),
            ("..cde", "a", "original", "Diverged 0"),
            // An earlier release has brought it back, or begun to.
            ("..cde", "cde", "", "Unchanged 2"),
            ("..aaa", "aaa", "", "Unchanged 2"),
            ("..cde", "..ef", "", "Trimmed 2"),
            ("..cde", "cd", "marked", "From4 2"),
            ("..cde", "cd", "", "Diverged 2"),
            ("..cde", "", "marked", "From2 2"),
            ("..cde", "cx", "marked", "Diverged 0"),
            // The cluster's stream is trimmed.
            ("abc", "....e", "original same", "Trimmed 0"),
            ("abc", ".bcd", "", "Trimmed 0"),
            ("abc", ".b", "", "Trimmed 0"),
            ("abc", "....e", "", "Diverged 0"),
            ("abc", "..", "", "Diverged 0"),
        ] {
            assert_eq!(
                decision(wanted, existing, flags),
                expected,
                "{wanted} {existing} {flags}"
            );
        }
    }

    #[test]
    fn stream_counts_as_deleted_unless_it_lives_or_was_replaced_earlier() {
        let at = Timestamp::from_millis;
        for (case, created_at, successor, current, expected) in [
            ("missing", 1, None, None, true),
            ("created later", 6, None, None, true),
            ("never deleted", 1, None, Some(1), false),
            ("created again", 1, Some(6), Some(6), true),
            ("created again after the last point", 1, None, Some(6), true),
            ("replaced earlier", 1, Some(4), None, false),
            ("replaced earlier, after the last point", 1, None, Some(4), false),
            ("a restore went back to it", 1, Some(6), Some(1), false),
            ("a restore went back before it", 6, None, Some(1), true),
        ] {
            assert_eq!(
                is_deleted_since(at(5), at(created_at), successor.map(at), current.map(at)),
                expected,
                "{case}"
            );
        }
    }
}
