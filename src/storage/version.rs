//! The version of the rules by which commands are applied, and of a store's layout.
//!
//! Replicas that apply the same log by different rules diverge. So the version is part of the replicated state: a store
//! begins at [`RulesVersion::FIRST`], and [`crate::Op::Upgrade`] raises the version at the same log position on every
//! replica. The rules of a released version never change; `tests/model` checks that.
//!
//! | version | changes |
//! |---|---|
//! | 1 | |
//! | 2 | a TTL counts on the steady clock and an instant on the wall clock ([`crate::Moment`]); a create that confirms an existing stream renews its TTL; deleting the last fork of a long chain takes several commands |
//! | 3 | none here: subscriptions, and tokens in the meta group |
//! | 4 | a create does not replace a stream whose instant may not have passed (`rules/create`); limits on the length of a fork chain and on the producers that a stream remembers; limits on subscriptions and their links, their owners, the last response of a webhook, and replacing the key that signs it; subscriptions can watch an expired stream until it is removed |
//! | 5 | conditional writes; trims, retention and quotas; the cold tier; the changes to subscriptions that [`Rules::V5`] lists |
//! | 6 | the cold tier records its location, lost extents and the progress of scrubs; objects have an index, and compressed blocks; a block can be cut to what a trim has left; each group has its own steady clock, so a fork's reference is dated by the clock of the fork's group; groups can be split |
//! | 7 | a stream whose life has passed on the steady clock is removed without waiting for the wall clock to be confirmed; a subscription without a wake forgets where the next one resumes; the owner stores no outcome that has users' text |

use std::fmt;

use weir_subscription::Rules;

use crate::error::StorageError;

/// One version of the rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RulesVersion(u32);

impl RulesVersion {
    /// The version of a new store.
    pub const FIRST: Self = Self(1);
    /// The newest version that this program knows.
    pub const NEWEST: Self = Self(7);

    /// # Errors
    /// [`StorageError::Newer`] when this program does not know it.
    pub fn new(number: u32) -> Result<Self, StorageError> {
        match number {
            0 => Err(StorageError::Damaged("there is no version 0 of the rules".to_owned())),
            known if known <= Self::NEWEST.0 => Ok(Self(known)),
            newer => Err(StorageError::Newer(newer)),
        }
    }

    /// The number that is stored and sent.
    #[must_use]
    pub const fn number(self) -> u32 {
        self.0
    }

    /// Whether durations use the steady clock. Version 1 has one clock for both.
    #[must_use]
    pub fn has_steady_clock(self) -> bool {
        self.0 >= 2
    }

    /// Whether each group has a steady clock of its own, so that times of different groups cannot be compared.
    #[must_use]
    pub fn has_clock_per_group(self) -> bool {
        self.0 >= 6
    }

    /// Whether writes can have preconditions ([`crate::Op::If`]).
    #[must_use]
    pub fn has_preconditions(self) -> bool {
        self.0 >= 5
    }

    /// Whether streams can be trimmed, have limits and policies, and keep payload in the cold tier.
    #[must_use]
    pub fn has_retention(self) -> bool {
        self.0 >= 5
    }

    /// Whether a store has a [`crate::tier::BucketState`], and objects may have an index.
    #[must_use]
    pub fn has_bucket_state(self) -> bool {
        self.0 >= 6
    }

    /// Whether a log entry may have a write's precondition beside the write, instead of around it.
    #[must_use]
    pub fn has_flat_preconditions(self) -> bool {
        self.0 >= 6
    }

    /// Whether an append can be marked as a snapshot.
    #[must_use]
    pub fn has_snapshots(self) -> bool {
        self.0 >= 6
    }

    /// Whether a policy can apply to each child of a prefix, and delete empty streams.
    #[must_use]
    pub fn has_policy_options(self) -> bool {
        self.0 >= 6
    }

    /// Whether a group can be split.
    #[must_use]
    pub fn has_splits(self) -> bool {
        self.0 >= 6
    }

    /// Whether nothing of a deleted stream or subscription has to stay in a store.
    #[must_use]
    pub fn erases_names(self) -> bool {
        self.0 >= 7
    }

    /// Whether [`crate::Op::Expire`] also removes the streams past their instant whose life has passed on the steady clock.
    #[must_use]
    pub fn expires_by_life(self) -> bool {
        self.0 >= 7
    }

    /// Whether fork chains and a stream's producers have a limit.
    pub(crate) fn limits_growth(self) -> bool {
        self.0 >= 4
    }

    /// Whether the expiry index tells a TTL that never ends from one that is due.
    pub(crate) fn has_endless_ttls(self) -> bool {
        self.0 >= 4
    }

    /// Whether a create keeps a stream whose instant may not have passed, as the wall clock may be wrong.
    pub(crate) fn doubts_the_wall_clock(self) -> bool {
        self.0 >= 4
    }

    /// The rules of subscriptions, if there are any.
    pub(crate) fn of_subscriptions(self) -> Option<Rules> {
        match self.0 {
            ..=2 => None,
            3 => Some(Rules::V3),
            4 => Some(Rules::V4),
            5.. => Some(Rules::V5),
        }
    }

    /// Whether one command removes a bounded number of hidden sources, and leaves the rest to the sweep.
    pub(crate) fn bounds_cascades(self) -> bool {
        self.0 >= 2
    }

    /// Whether a create that confirms an existing stream renews its TTL, as its response shows the lifetime.
    pub(crate) fn renews_on_confirming_create(self) -> bool {
        self.0 >= 2
    }
}

impl Default for RulesVersion {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for RulesVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
