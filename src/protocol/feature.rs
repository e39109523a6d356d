//! The cluster version that each feature needs. No other code writes a cluster version as a number.
//!
//! A feature is used only once the cluster has switched to its version, as an older node could not decode its messages, or would
//! apply the log by other rules. The version of a released feature never changes. Of the versions up to [`OLDEST_SERVED_VERSION`], the
//! table has only the features by which stored entries and data differ.

/// The newest cluster version that this program supports.
pub const NEWEST_VERSION: u32 = 11;

/// The oldest cluster version in which this program serves: that of the last release. Older entries are still applied by their
/// rules, but older data switches to this version before a request or a leader's duty touches it.
pub const OLDEST_SERVED_VERSION: u32 = 10;

/// Defines [`Feature`] from a table. A row may give the beginning of its refusal.
macro_rules! features {
    ($($version:literal => { $($(#[doc = $doc:literal])+ $name:ident $(= $subject:literal)?,)+ })+) => {
        /// Something that only nodes of a certain cluster version understand.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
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
    }
    5 => {
        /// Conditional writes.
        Preconditions = "Stream-Incarnation and Stream-Expected-Offset on writes need",
        /// Trims, limits and policies.
        Retention = "trims, retention, quotas and usage need",
        /// Payload in object storage.
        ColdTier = "the cold tier needs",
        /// The meta group records the cluster's epoch, and the time of its last backup.
        Epochs,
        /// Fenced watches, wake tokens that are bound to credentials, delivery options, and updates of subscriptions.
        SubscriptionOptions,
    }
    6 => {
        /// Each group has its own steady clock, so a fork's reference is dated by the clock of the fork's group.
        ClockPerGroup,
        /// An append can be marked as a snapshot.
        Snapshots = "Weir-Snapshot needs",
        /// A policy can apply to each child of a prefix, and delete empty streams.
        PolicyOptions = "a policy for each child, and delete_when_empty, need",
        /// A group records its bucket's location, its lineage, lost extents and the progress of scrubs. Objects have an index and
        /// compressed blocks, and a block can be cut to what a trim has left.
        BucketState,
        /// Splits of groups.
        Splits,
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
    11 => {
        /// With authentication, nodes prove their membership to each other.
        PeerProofs,
        /// An offset names the history of the bytes before it.
        Histories,
        /// A create with messages does not confirm a stream that began with others, and no fork has only a part of a snapshot.
        WholeBeginnings,
        /// A deleted stream keeps only the bytes that its forks have inherited.
        TrimmedTombstones,
        /// A stream's own limits and lifetime do not override a policy.
        BindingPolicies,
        /// Worker subscriptions. Any subscription can begin at the start, ends with its owner's credentials, and counts missed streams.
        WorkerSubscriptions,
        /// A copy of a cluster sends no webhooks until it is promoted.
        Promotion,
        /// The cluster remembers which tokens were revoked.
        RevokedTokens,
        /// A store compresses its rows.
        CompressedRows,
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
