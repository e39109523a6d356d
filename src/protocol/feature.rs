//! The cluster version that each feature needs. No other code compares a cluster version with a number.
//!
//! A feature is used only once the cluster has switched to its version, as an older node could not decode its messages, or would
//! apply the log by other rules. The version of a released feature never changes.

/// The newest cluster version that this program supports.
pub const NEWEST_VERSION: u32 = 10;

/// The oldest cluster version in which this program serves: that of the last release. Older entries are still applied by their
/// rules, but older data switches to this version before a request or a leader's duty touches it.
pub const OLDEST_SERVED_VERSION: u32 = 10;

/// Defines [`Feature`] from a table. A row may give the beginning of its refusal.
macro_rules! features {
    ($($version:literal => { $($(#[doc = $doc:literal])+ $name:ident $(= $subject:literal)?,)+ })+) => {
        /// Something that only nodes of a certain cluster version understand.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Feature {
            $($($(#[doc = $doc])+ $name,)+)+
        }

        impl Feature {
            /// The first cluster version that has it.
            #[must_use]
            pub const fn version(self) -> u32 {
                match self {
                    $($(Self::$name)|+ => $version,)+
                }
            }

            /// What a user is told who asks for it before the cluster has switched.
            #[must_use]
            pub const fn refusal(self) -> &'static str {
                match self {
                    $($(Self::$name => refusal!($version $(, $subject)?),)+)+
                }
            }
        }
    };
}

macro_rules! refusal {
    ($version:literal) => {
        refusal!($version, "this feature needs")
    };
    ($version:literal, $subject:literal) => {
        concat!($subject, " cluster version ", $version, ": finish the upgrade")
    };
}

features! {
    2 => {
        /// A TTL counts on the steady clock, and an instant on the wall clock. Version 1 has one clock for both.
        SteadyClock,
        /// A create that confirms an existing stream renews its TTL, as its response shows the lifetime.
        RenewalByCreate,
        /// One command removes a bounded number of hidden sources, and leaves the rest to the sweep.
        BoundedCascades,
    }
    3 => {
        /// Tokens in the meta group.
        Tokens,
        /// Subscriptions.
        Subscriptions,
    }
    4 => {
        /// A create keeps a stream whose instant may not have passed, as the wall clock may be wrong.
        ConfirmedExpiry,
        /// The expiry index tells a TTL that never ends from one that is due.
        EndlessTtls,
        /// Limits on the length of a fork chain, and on the producers that a stream remembers.
        GrowthLimits,
        /// Limits on subscriptions and their links. A subscription records its owner and its webhook's last response, and can
        /// watch an expired stream until it is removed.
        SubscriptionLimits,
        /// Rotation of the key that signs webhooks.
        KeyRotation,
    }
    5 => {
        /// Conditional writes.
        Preconditions = "Stream-Incarnation and Stream-Expected-Offset on writes need",
        /// Trims, limits and policies.
        Retention = "trims, retention, quotas and usage need",
        /// Payload in object storage.
        ColdTier = "the cold tier needs",
        /// Lists of one folder, or of a stream's forks.
        ListFilters = "delimiter and forked_from need",
        /// The meta group records the cluster's epoch, and the time of its last backup.
        Epochs,
        /// Fenced watches, wake tokens that are bound to credentials, delivery options, and updates of subscriptions.
        SubscriptionOptions,
    }
    6 => {
        /// Each group has its own steady clock, so a fork's reference is dated by the clock of the fork's group.
        ClockPerGroup,
        /// A log entry has a write's precondition beside the write, instead of around it.
        FlatPreconditions,
        /// An append can be marked as a snapshot.
        Snapshots = "Weir-Snapshot needs",
        /// A policy can apply to each child of a prefix, and delete empty streams.
        PolicyOptions = "a policy for each child, and delete_when_empty, need",
        /// Lists in the order of the last update.
        OrderByUpdate = "order=updated needs",
        /// Subscriptions below `stream_roots`.
        SubscriptionRoots,
        /// A group records its bucket's location, its lineage, lost extents and the progress of scrubs. Objects have an index and
        /// compressed blocks, and a block can be cut to what a trim has left.
        BucketState,
        /// A scrub also verifies the bucket.
        BucketScrubs,
        /// A node without a replica asks another one for a message boundary.
        RemoteBoundaries,
        /// A backup has compressed frames, and fillers while it is being prepared.
        CompressedBackups,
        /// Erasure of deleted data.
        Erasure,
        /// Splits of groups.
        Splits,
        /// Damaged nodes return, and lost nodes are removed, without an operator.
        Rejoin,
        /// Nodes ask each other for their recent samples and warnings.
        RecentHistory,
    }
    7 => {
        /// A stream past its instant is removed once its life has passed on the steady clock, without waiting for the wall clock
        /// to be confirmed.
        ExpiryByLife,
        /// A store keeps nothing of a deleted stream or subscription, and any node can ask a group what it has yet to drop.
        NameErasure,
        /// `weir cluster recover`. The forks of a split are converted alike whenever it is repeated, and can be joined to their
        /// sources again.
        Recovery = "a recovery needs",
        /// Replicas compare their states at an entry of their log.
        Comparisons,
        /// A marker shows which cluster owns a bucket's folder, and a group records each upload before it begins.
        BucketOwner = "claiming the bucket needs",
        /// The meta group records that all nodes have authentication.
        RequiredAuth = "recording the authentication setting needs",
        /// A subscription's links are indexed, so that a command reads a bounded number of them. A create examines a bounded
        /// number of patterns.
        IndexedLinks,
        /// A token's own limits, and a policy's limit on subscriptions.
        TenantLimits = "limits of a token, and max_subscriptions, need",
        /// A stream can close itself when its writer is gone.
        WriterTimeouts = "Weir-Writer-Timeout and Weir-Keep-Alive need",
        /// Backups that store only what has changed, and the meta group's record of them.
        BackupPoints = "backup points and restore-streams need",
        /// One write to a byte stream can have several messages.
        MessageLengths = "Weir-Message-Lengths needs",
    }
    8 => {
        /// The meta group records the nodes that an operator keeps from leading.
        Cordons = "cordon and uncordon need",
        /// The meta group records an operator's transfers of leadership, so that the balancer does not revert them.
        PinnedLeaders,
        /// Writes that arrive in parts, and become visible all at once.
        Imports = "imports need",
    }
    9 => {
        /// A stream can wait longer for its writer's first append than for the later ones.
        StartTimeouts = "Weir-Start-Timeout needs",
        /// An import into an existing stream holds off writers only while it goes on, and never bypasses their sequence numbers.
        SafeCompletions,
    }
    10 => {
        /// A replica that lacks the log fetches a copy from any other one, instead of getting a snapshot from its leader.
        PulledCopies,
    }
}

impl Feature {
    /// Whether this cluster version has it.
    #[must_use]
    pub const fn is_in(self, version: u32) -> bool {
        version >= self.version()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_names_the_version() {
        assert_eq!(
            Feature::Snapshots.refusal(),
            "Weir-Snapshot needs cluster version 6: finish the upgrade"
        );
        assert_eq!(
            Feature::Tokens.refusal(),
            "this feature needs cluster version 3: finish the upgrade"
        );
    }
}
