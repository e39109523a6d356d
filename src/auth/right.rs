//! Rights, and sets of them.

use std::fmt;

/// What a request may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u8)]
pub enum Right {
    /// Read messages, wait for new ones, list streams, fork from them.
    Read,
    /// Append, and close.
    Append,
    /// Create streams and forks.
    Create,
    /// Delete.
    Delete,
    /// Manage subscriptions.
    Subscribe,
    /// Administer the cluster and manage tokens, through the admin port. It applies to the whole server.
    Administer,
}

impl Right {
    /// All rights.
    pub const ALL: [Self; 6] = [
        Self::Read,
        Self::Append,
        Self::Create,
        Self::Delete,
        Self::Subscribe,
        Self::Administer,
    ];

    /// The right's name in grants and messages.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Append => "append",
            Self::Create => "create",
            Self::Delete => "delete",
            Self::Subscribe => "subscribe",
            Self::Administer => "administer",
        }
    }
}

/// A set of rights.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Rights(u8);

impl Rights {
    /// All rights on streams: every one but [`Right::Administer`].
    pub const STREAMS: Self = Self((1 << Right::Administer as u8) - 1);
    /// All rights.
    pub const ALL: Self = Self(Self::STREAMS.0 | 1 << Right::Administer as u8);

    /// Whether the set contains `right`.
    #[must_use]
    pub const fn has(self, right: Right) -> bool {
        self.0 & 1 << right as u8 != 0
    }

    /// The set with `right`.
    #[must_use]
    pub const fn with(self, right: Right) -> Self {
        Self(self.0 | 1 << right as u8)
    }

    /// The rights in both sets.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// Whether the set has no rights.
    #[must_use]
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The rights, in the order of [`Right::ALL`].
    pub fn iter(self) -> impl Iterator<Item = Right> {
        Right::ALL.into_iter().filter(move |right| self.has(*right))
    }
}

impl FromIterator<Right> for Rights {
    fn from_iter<T: IntoIterator<Item = Right>>(rights: T) -> Self {
        rights.into_iter().fold(Self::default(), Self::with)
    }
}

impl fmt::Display for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::STREAMS {
            return f.write_str("all");
        }
        let words: Vec<&str> = self.iter().map(Right::word).collect();
        f.write_str(&words.join("+"))
    }
}

impl fmt::Debug for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
