//! The keys of entries. Values are the protobuf messages of `weir_subscription`.
//!
//! A key is the letter of its [`Kind`], then its fields, separated by a control character that no name or id contains.

use super::index::Class;
use crate::types::entry::KeyRange;
use crate::types::error::StorageError;

const SEPARATOR: char = '\u{1}';
const AFTER_SEPARATOR: char = '\u{2}';

/// Follows the id in the key of [`EntryKey::NamedStreams`]. It is the letter of no [`Class`].
const NAMED: &str = "n";

/// Follows the id in the key of [`EntryKey::Ready`]. It is the letter of no [`Class`] either.
const READY: &str = "r";

/// Times have a fixed width in hexadecimal, so that they sort as text.
const TIME_DIGITS: usize = 16;

/// A queue of subscriptions, ordered by time: see [`weir_subscription::Due`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Queue {
    /// Watches to set, events to append, leases to end.
    Upkeep,
    /// Webhooks to post.
    Webhooks,
}

/// The first byte of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Kind {
    Count = b'c',
    Webhooks = b'h',
    Index = b'i',
    Secrets = b'k',
    Matching = b'm',
    Notification = b'n',
    Pattern = b'p',
    QuietLink = b'q',
    /// A subscription, followed by its active links.
    Subscription = b's',
    Upkeep = b't',
    Watch = b'w',
}

impl Kind {
    const ALL: [Self; 11] = [
        Self::Count,
        Self::Webhooks,
        Self::Index,
        Self::Secrets,
        Self::Matching,
        Self::Notification,
        Self::Pattern,
        Self::QuietLink,
        Self::Subscription,
        Self::Upkeep,
        Self::Watch,
    ];

    /// Entries of these kinds are work for the group's leader.
    pub(crate) const WORK: [Self; 3] = [Self::Notification, Self::Upkeep, Self::Webhooks];

    pub(crate) fn of(key: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| key.first() == Some(&(*kind as u8)))
    }

    fn letter(self) -> char {
        char::from(self as u8)
    }

    /// All keys of this kind.
    pub(crate) fn range(self) -> KeyRange {
        (self.letter().into(), char::from(self as u8 + 1).into())
    }

    /// The keys of this kind whose first field is `first`.
    pub(crate) fn range_of(self, first: &str) -> KeyRange {
        let letter = self.letter();
        (
            format!("{letter}{first}{SEPARATOR}"),
            format!("{letter}{first}{AFTER_SEPARATOR}"),
        )
    }
}

impl Class {
    /// The keys of a subscription's links of this class.
    pub(super) fn range_of(self, id: &str) -> KeyRange {
        let (start, _) = Kind::Index.range_of(id);
        let key = |letter: u8| format!("{start}{}", char::from(letter));
        (key(self as u8), key(self as u8 + 1))
    }
}

impl From<Queue> for Kind {
    fn from(queue: Queue) -> Self {
        match queue {
            Queue::Upkeep => Self::Upkeep,
            Queue::Webhooks => Self::Webhooks,
        }
    }
}

/// A decoded key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EntryKey<'a> {
    /// The number of subscriptions, from version 4 on.
    Count,
    /// The cluster's secrets.
    Secrets,
    /// A subscription without its links.
    Subscription { id: &'a str },
    /// A link that every command of the subscription reads, up to version 6.
    ActiveLink { id: &'a str, stream: &'a str },
    /// A link that only commands about its stream read, from version 4 on. From version 7 on, any link.
    QuietLink { id: &'a str, stream: &'a str },
    /// A link in the index of its class, without a value. This and the next two are from version 7 on.
    Indexed { id: &'a str, class: Class, stream: &'a str },
    /// Some of the streams that a subscription's create has named. One large value would slow down every read of its neighbours.
    NamedStreams { id: &'a str, page: u16 },
    /// When a worker may take a stream, without a value. From version 11 on.
    Ready { id: &'a str, at: u64, stream: &'a str },
    /// The key of the next pattern that a new stream's name is compared with.
    Matching { stream: &'a str },
    /// When a subscription is due. The empty id stands for the rotation of the secrets.
    Queued { queue: Queue, at: u64, id: &'a str },
    /// A subscription to notify of the stream's next change. From version 5 on the key has its number, so that a
    /// deleted subscription cannot overwrite the watch of a new one with the same id.
    Watch {
        stream: &'a str,
        id: &'a str,
        number: Option<u64>,
    },
    /// The position of a changed stream, until all its watchers are notified.
    Notification { stream: &'a str },
    /// A pattern, by its literal prefix. It has a number as a watch does.
    Pattern {
        prefix: &'a str,
        id: &'a str,
        number: Option<u64>,
    },
}

impl<'a> EntryKey<'a> {
    pub(crate) fn encode(self) -> String {
        let pair = |kind: Kind, first: &str, second: &str| format!("{}{first}{SEPARATOR}{second}", kind.letter());
        let suffix = |number: Option<u64>| {
            number
                .map(|number| format!("{SEPARATOR}{number:x}"))
                .unwrap_or_default()
        };
        match self {
            Self::Count => Kind::Count.letter().into(),
            Self::Secrets => Kind::Secrets.letter().into(),
            Self::Subscription { id } => pair(Kind::Subscription, id, ""),
            Self::ActiveLink { id, stream } => pair(Kind::Subscription, id, stream),
            Self::QuietLink { id, stream } => pair(Kind::QuietLink, id, stream),
            Self::Indexed { id, class, stream } => class.range_of(id).0 + stream,
            Self::NamedStreams { id, page } => pair(Kind::Index, id, &format!("{NAMED}{page:04x}")),
            Self::Ready { id, at, stream } => pair(Kind::Index, id, &format!("{READY}{at:0TIME_DIGITS$x}{stream}")),
            Self::Matching { stream } => format!("{}{stream}", Kind::Matching.letter()),
            Self::Queued { queue, at, id } => format!("{}{at:0TIME_DIGITS$x}{id}", Kind::from(queue).letter()),
            Self::Watch { stream, id, number } => pair(Kind::Watch, stream, id) + &suffix(number),
            Self::Notification { stream } => format!("{}{stream}", Kind::Notification.letter()),
            Self::Pattern { prefix, id, number } => pair(Kind::Pattern, prefix, id) + &suffix(number),
        }
    }

    /// # Errors
    /// [`StorageError::Damaged`] if no key is encoded like this.
    pub(crate) fn decode(key: &'a str) -> Result<Self, StorageError> {
        Self::parse(key).ok_or_else(|| StorageError::Damaged("the key of an entry of a subscription".to_owned()))
    }

    fn parse(key: &'a str) -> Option<Self> {
        let fields = key.get(1..)?;
        let pair = fields.split_once(SEPARATOR);
        let numbered = || {
            let (first, rest) = pair?;
            Some(match rest.split_once(SEPARATOR) {
                Some((id, number)) => (first, id, Some(u64::from_str_radix(number, 16).ok()?)),
                None => (first, rest, None),
            })
        };
        let queued = |queue| {
            let (at, id) = fields.split_at_checked(TIME_DIGITS)?;
            let at = u64::from_str_radix(at, 16).ok()?;
            Some(Self::Queued { queue, at, id })
        };
        match Kind::of(key.as_bytes())? {
            Kind::Count => Some(Self::Count),
            Kind::Secrets => Some(Self::Secrets),
            Kind::Subscription => Some(match pair? {
                (id, "") => Self::Subscription { id },
                (id, stream) => Self::ActiveLink { id, stream },
            }),
            Kind::QuietLink => pair.map(|(id, stream)| Self::QuietLink { id, stream }),
            Kind::Index => match pair? {
                (id, rest) if let Some(page) = rest.strip_prefix(NAMED) => {
                    let page = u16::from_str_radix(page, 16).ok()?;
                    Some(Self::NamedStreams { id, page })
                }
                (id, rest) if let Some(rest) = rest.strip_prefix(READY) => {
                    let (at, stream) = rest.split_at_checked(TIME_DIGITS)?;
                    let at = u64::from_str_radix(at, 16).ok()?;
                    Some(Self::Ready { id, at, stream })
                }
                (id, rest) => {
                    let has_letter = |class: &Class| rest.starts_with(char::from(*class as u8));
                    let class = Class::ALL.into_iter().find(has_letter)?;
                    let stream = rest.get(1..)?;
                    Some(Self::Indexed { id, class, stream })
                }
            },
            Kind::Matching => Some(Self::Matching { stream: fields }),
            Kind::Upkeep => queued(Queue::Upkeep),
            Kind::Webhooks => queued(Queue::Webhooks),
            Kind::Watch => numbered().map(|(stream, id, number)| Self::Watch { stream, id, number }),
            Kind::Notification => Some(Self::Notification { stream: fields }),
            Kind::Pattern => numbered().map(|(prefix, id, number)| Self::Pattern { prefix, id, number }),
        }
    }

    /// The stream, if this is the key of a link or of its entry in the index.
    pub(crate) fn linked_stream(self) -> Option<&'a str> {
        match self {
            Self::ActiveLink { stream, .. }
            | Self::QuietLink { stream, .. }
            | Self::Indexed { stream, .. }
            | Self::Ready { stream, .. } => Some(stream),
            _ => None,
        }
    }

    /// The keys of the streams that are ready at some time from `first` to `last`.
    pub(crate) fn ready_between(id: &'a str, first: u64, last: u64) -> KeyRange {
        let key = |at| Self::Ready { id, at, stream: "" }.encode();
        (key(first), key(last.saturating_add(1)))
    }

    /// This key, and those that continue it with further fields.
    pub(crate) fn range(self) -> KeyRange {
        let key = self.encode();
        let until = format!("{key}{AFTER_SEPARATOR}");
        (key, until)
    }
}

/// Whether an entry that was written is work for the group's leader.
pub(crate) fn is_work(key: &str) -> bool {
    Kind::of(key.as_bytes()).is_some_and(|kind| Kind::WORK.contains(&kind))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_keep_released_encoding_and_round_trip() {
        let id = "é/1";
        let stream = "a/b";
        let prefix = "";
        let at = 255;
        let queued = |queue| EntryKey::Queued { queue, at, id };
        let watch = |number| EntryKey::Watch { stream, id, number };
        let pattern = |number| EntryKey::Pattern { prefix, id, number };
        for (key, text) in [
            (EntryKey::Count, "c"),
            (EntryKey::Secrets, "k"),
            (EntryKey::Subscription { id }, "sé/1\u{1}"),
            (EntryKey::ActiveLink { id, stream }, "sé/1\u{1}a/b"),
            (EntryKey::QuietLink { id, stream }, "qé/1\u{1}a/b"),
            (
                EntryKey::Indexed {
                    id,
                    class: Class::Pending,
                    stream,
                },
                "ié/1\u{1}pa/b",
            ),
            (EntryKey::NamedStreams { id, page: 26 }, "ié/1\u{1}n001a"),
            (EntryKey::Ready { id, at, stream }, "ié/1\u{1}r00000000000000ffa/b"),
            (EntryKey::Matching { stream }, "ma/b"),
            (queued(Queue::Upkeep), "t00000000000000ffé/1"),
            (queued(Queue::Webhooks), "h00000000000000ffé/1"),
            (watch(Some(26)), "wa/b\u{1}é/1\u{1}1a"),
            (watch(None), "wa/b\u{1}é/1"),
            (EntryKey::Notification { stream }, "na/b"),
            (pattern(Some(26)), "p\u{1}é/1\u{1}1a"),
            (pattern(None), "p\u{1}é/1"),
        ] {
            assert_eq!((key.encode().as_str(), EntryKey::decode(text)), (text, Ok(key)));
            let (from, until) = Kind::of(text.as_bytes()).unwrap().range();
            assert!((from..until).contains(&key.encode()), "{key:?}");
        }
        for damaged in ["", "x", "é", "sa", "t12", "hxxxxxxxxxxxxxxxxa"] {
            assert!(EntryKey::decode(damaged).is_err(), "{damaged}");
        }
    }
}
