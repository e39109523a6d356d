//! The versions of the rules by which commands are applied.

/// The subscription rules of a cluster version. Neither the rules of a released version nor what they store ever
/// change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rules {
    /// Cluster version 3.
    V3,
    /// Cluster version 4: the number of links is limited, and quiet ones are stored separately. A subscription records
    /// its owner and its webhook's last response. An expired stream can be watched until it is removed.
    V4,
    /// Cluster version 5: see the methods that test for it.
    V5,
    /// Cluster version 11: see the methods that test for it.
    V11,
}

impl Rules {
    /// Whether a subscription records who created it.
    pub(crate) fn records_owners(self) -> bool {
        self >= Self::V4
    }

    /// Whether a subscription records its webhook's last response.
    pub(crate) fn records_responses(self) -> bool {
        self >= Self::V4
    }

    /// Whether a link keeps the spelling in which the client named its stream.
    pub(crate) fn keeps_spellings(self) -> bool {
        self >= Self::V4
    }

    /// Whether subscriptions per group, links per subscription and streams per wake are limited.
    #[must_use]
    pub fn limits_growth(self) -> bool {
        self >= Self::V4
    }

    /// Whether a subscription may not link its own wake stream.
    pub(crate) fn refuses_own_wake_stream(self) -> bool {
        self >= Self::V4
    }

    /// Whether results of a pattern scan are ignored once another scan has finished.
    pub(crate) fn ignores_late_matches(self) -> bool {
        self >= Self::V4
    }

    /// Whether deleted streams are removed from undelivered wakes.
    pub(crate) fn drops_deleted_streams(self) -> bool {
        self >= Self::V4
    }

    /// Whether backoff depends on a wake's announcements and progress, not only on its attempts.
    pub(crate) fn tracks_progress(self) -> bool {
        self >= Self::V4
    }

    /// Whether quiet links have their own key range.
    #[must_use]
    pub fn stores_quiet_links_apart(self) -> bool {
        self >= Self::V4
    }

    /// Whether an expired stream can be watched until it is removed.
    #[must_use]
    pub fn watches_expired_streams(self) -> bool {
        self >= Self::V4
    }

    /// Whether the key that signs webhooks can be replaced.
    #[must_use]
    pub fn rotates_keys(self) -> bool {
        self >= Self::V4
    }

    /// Whether a delayed command cannot remove, overwrite or confirm a watch of a later incarnation or subscription.
    #[must_use]
    pub fn fences_watches(self) -> bool {
        self >= Self::V5
    }

    /// Whether linking and unlinking consult the pattern, whose notification may still be in flight.
    pub(crate) fn derives_glob_links(self) -> bool {
        self >= Self::V5
    }

    /// Whether links without pending data are watched and become quiet, also during a wake.
    #[must_use]
    pub fn parks_idle_links(self) -> bool {
        self >= Self::V5
    }

    /// Whether a re-created stream invalidates only its own acks, instead of the wake.
    pub(crate) fn fences_per_stream(self) -> bool {
        self >= Self::V5
    }

    /// Whether a wake that ends without progress delays the next one, however it ends.
    pub(crate) fn backs_off_without_progress(self) -> bool {
        self >= Self::V5
    }

    /// Whether a cursor moves with a trim that overtakes it.
    pub(crate) fn follows_trims(self) -> bool {
        self >= Self::V5
    }

    /// Whether deliveries can be updated, follow the latest address of the cluster, and shrink after a 413.
    #[must_use]
    pub fn adapts_deliveries(self) -> bool {
        self >= Self::V5
    }

    /// Whether a subscription records when its owner's JWT expires.
    pub(crate) fn records_expiry(self) -> bool {
        self >= Self::V11
    }

    /// Whether new data ends the delay of a wake that no worker holds.
    pub(crate) fn hastens_wakes(self) -> bool {
        self >= Self::V11
    }

    /// Whether there are worker subscriptions, with the watches that they need, and whether a subscription can begin at the start.
    #[must_use]
    pub fn has_workers(self) -> bool {
        self >= Self::V11
    }

    /// Whether a subscription counts the streams that were gone before it had acknowledged them.
    pub(crate) fn counts_missed_streams(self) -> bool {
        self >= Self::V11
    }
}
