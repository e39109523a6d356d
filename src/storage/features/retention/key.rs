//! The keys of retention's entries. They begin with an uppercase letter, the keys of subscriptions with a lowercase one.
//! Numbers have 16 hexadecimal digits, so that they sort as text.

use super::pins::ForkId;
use crate::types::entry::KeyRange;

#[derive(Debug, Clone, Copy)]
pub(super) enum Key<'a> {
    /// The revision of the policies.
    Revision,
    /// A prefix's [`super::PolicyState`].
    Policy(&'a str),
    /// The [`super::Totals`] of a child of a policy's prefix, while it has streams.
    Child(&'a str),
    /// The progress of applying a prefix's changed policy to existing streams.
    Scan(&'a str),
    /// A stream that is due for a sweep. The value is its name.
    Due { at: u64, stream: &'a str },
    /// The range that a fork needs of its source.
    Pin { source: u64, from: u64, fork: ForkId },
    /// The `from` of a fork's pin, unless it is 0.
    PinStart { source: u64, fork: ForkId },
}

impl Key<'_> {
    pub(super) fn encode(self) -> String {
        let fork_text = |fork| match fork {
            ForkId::Local(id) => format!("l{id:016x}"),
            ForkId::Remote(id) => format!("r{id:016x}"),
        };
        match self {
            Self::Revision => "R".to_owned(),
            Self::Policy(prefix) => format!("P{prefix}"),
            Self::Child(prefix) => format!("U{prefix}"),
            Self::Scan(prefix) => format!("S{prefix}"),
            Self::Due { at, stream } => format!("D{at:016x}{stream}"),
            Self::Pin { source, from, fork } => format!("F{source:016x}{from:016x}{}", fork_text(fork)),
            Self::PinStart { source, fork } => format!("G{source:016x}{}", fork_text(fork)),
        }
    }

    pub(super) fn policies() -> KeyRange {
        starting_with(Key::Policy("").encode())
    }

    pub(super) fn scans() -> KeyRange {
        starting_with(Key::Scan("").encode())
    }

    /// The streams that are due before `now`.
    pub(super) fn due(now: u64) -> KeyRange {
        let key = |at| Key::Due { at, stream: "" }.encode();
        (key(0), key(now))
    }

    /// A source's pins, by their start.
    pub(super) fn pins(source: u64) -> KeyRange {
        starting_with(format!("F{source:016x}"))
    }

    pub(super) fn pin_starts(source: u64) -> KeyRange {
        starting_with(format!("G{source:016x}"))
    }
}

/// Whether it is a [`Key::Policy`].
pub(crate) fn is_of_policy(key: &[u8]) -> bool {
    key.starts_with(Key::Policy("").encode().as_bytes())
}

/// The source's id in a [`Key::Pin`] or a [`Key::PinStart`].
pub(crate) fn source_of_pin(key: &str) -> Option<u64> {
    u64::from_str_radix(key.strip_prefix(['F', 'G'])?.get(..16)?, 16).ok()
}

/// All keys with a prefix that ends in a letter or digit.
fn starting_with(prefix: String) -> KeyRange {
    let mut until = prefix.clone();
    let next = until.pop().and_then(|last| char::from_u32(u32::from(last) + 1));
    until.extend(next);
    (prefix, until)
}
