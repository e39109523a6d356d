//! The version of the rules by which commands are applied, and of a store's layout.
//!
//! Replicas that apply the same log by different rules diverge. So the version is part of the replicated state: a store
//! begins at [`RulesVersion::FIRST`], and [`crate::command::Upgrade`] raises the version at the same log position on every
//! replica. The rules of a released version never change; `tests/model` checks that.
//!
//! [`Feature`] lists what each version has changed.

use std::fmt;

use weir_protocol::feature::{Feature, NEWEST_VERSION};
use weir_subscription::Rules;

use crate::types::error::StorageError;

/// One version of the rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RulesVersion(u32);

impl RulesVersion {
    /// The version of a new store.
    pub const FIRST: Self = Self(1);
    /// The newest version that this program knows.
    pub const NEWEST: Self = Self(NEWEST_VERSION);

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

    /// Whether these rules have a feature.
    #[must_use]
    pub const fn has(self, feature: Feature) -> bool {
        feature.is_in(self.0)
    }

    /// The rules of subscriptions, if there are any.
    pub(crate) fn of_subscriptions(self) -> Option<Rules> {
        if self.has(Feature::WorkerSubscriptions) {
            Some(Rules::V11)
        } else if self.has(Feature::SubscriptionOptions) {
            Some(Rules::V5)
        } else if self.has(Feature::SubscriptionLimits) {
            Some(Rules::V4)
        } else if self.has(Feature::Subscriptions) {
            Some(Rules::V3)
        } else {
            None
        }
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
