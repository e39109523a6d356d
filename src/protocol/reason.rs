//! Why a request cannot be served now, and in what a stream differs.
//!
//! All code branches on these types. Their texts are for clients, and for the codec between nodes, which carries
//! nothing else. A text that replicas store must never change.

macro_rules! with_texts {
    ($(#[$doc:meta])+ $name:ident { $($(#[$variant_doc:meta])+ $variant:ident = $text:literal,)+ }) => {
        $(#[$doc])+
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum $name {
            $($(#[$variant_doc])+ $variant,)+
            }

        impl $name {
            /// Every variant.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// What a client is told.
            #[must_use]
            pub const fn text(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)+
                }
            }

            /// The variant with this text.
            #[must_use]
            pub fn from_text(text: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|known| known.text() == text)
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str(self.text())
            }
        }
    };
}

with_texts! {
    /// Why nothing was done.
    FaultReason {
        /// The group does not own the slot, or has paused such commands for a split.
        WrongGroup = "a group is being split",
        /// The group owns a new fork's slot, but no longer its source's.
        SourceMoved = "the group of the fork's source is being split",
        /// A fork is created after the time for which its source was retained.
        LateFork = "the fork's source was kept for it for too long",
        /// A create would replace a stream that may not have expired.
        UnsettledEnd = "whether the stream of this name has expired is not certain yet: the clock may be wrong",
        /// A write would come between the parts of an import.
        BeingImported = "the stream is being restored or copied; if that was interrupted, repeating it lets writes continue",
        /// Another replica must serve the read.
        NotServing = "this node has no current replica of the stream",
        /// The other nodes may still have a leader.
        CutOff = "this node cannot reach the stream's leader; try another node",
        /// Two steps of a request have met different incarnations.
        Recreated = "the stream was recreated during the request",
        /// The check of the bucket's owner must begin again.
        MarkerChanged = "another node is replacing the bucket's ownership marker",
        /// It is too early to know that this cluster alone owns the bucket.
        Unannounced = "deletes are delayed until any copy of this cluster that uses the same bucket has had time to announce itself",
        /// The group takes no new streams, so that its running ones can go on.
        DiskLimit = "a disk is at its limit of operations per second, so no new stream was created; retry in a moment",
        /// The node does not know the stream's group.
        NoGroup = "this node has not received the cluster's state yet",
        /// A write has found no leader in time.
        NoLeader = "no leader is available for this write",
        /// A read has found no leader in time.
        NoReadIndex = "no leader is available to confirm that the read is up to date",
        /// A change of the cluster's state has found no leader in time.
        NoMetaLeader = "the meta group has no leader",
        /// No leader can be elected.
        NoMajority = "a majority of this stream's replicas is unreachable, so writes and up-to-date reads fail",
        /// A request that was passed on has got no response.
        Unreachable = "no node with a replica of this stream responds",
        /// Another node has failed, for a reason that messages between nodes do not carry.
        Remote = "the node that serves this stream cannot take requests now",
        /// The disk has not completed a write for a long time.
        Stalled = "this node's disk has stalled; try another node",
        /// The node takes no further writes.
        ShuttingDown = "the server is shutting down",
        /// The write needs a version that its group does not have yet.
        Switching = "the stream's group is switching to a new cluster version",
        /// The write itself needs no space.
        BatchLacksRoom = "this write was batched with other writes for which the disk has no space; try again",
        /// Only the redb backend is a replica.
        OneGroup = "this backend has no streams of several groups",
        /// The node serves no client until the recovery has ended.
        Recovering = "the cluster is being recovered",
        /// The node would let anybody in.
        LacksAuth = "this node has no authentication, but its cluster requires it: give this node the other nodes' auth settings",
        /// The node has forgotten what it had promised.
        RolledBack = "this node went back in time (its data was rolled back), and is waiting to rejoin; `weir cluster status` shows the details",
        /// The node's history is not that of the others.
        Diverged = "this node's state differs from the cluster's; `weir cluster status` shows the details",
        /// The others have begun a later history.
        Superseded = "the cluster was recovered without this node; see this node's log",
        /// The later history is that of another cluster.
        Replaced = "another cluster has replaced this node's cluster; `weir cluster status` shows the details",
        /// The node has taken part in a recovery that did not end.
        RecoveryInterrupted = "a recovery was interrupted; repeat `weir cluster recover`",
        /// A login has failed that would succeed now.
        TokenIsNew = "this node learned of the token only during the request; send the request again",
        /// The node may have missed a revocation.
        TokensAreStale = "this node cannot tell whether the token is valid, because it is not in sync with a majority of the cluster; retry, or use another node",
        /// The search for a fork's boundary has taken too long.
        BoundaryTimedOut = "finding the fork's offset in its source timed out",
        /// Two steps of that search have met different incarnations.
        SourceRecreated = "the fork's source was recreated during the request",
        /// The source is no longer what an earlier step has found.
        SourceChanged = "the fork's source changed during the request",
        /// The source's group has not served a step of the request.
        SourceUnavailable = "the fork's source is temporarily unavailable",
        /// The router has not resolved what a fork has inherited.
        Unrouted = "the fork's inherited data could not be fetched from another group; retry in a moment",
        /// A source is retained for a fork whose create is undecided.
        ForkPending = "a fork of a deleted stream may still be created",
        /// A trim cannot check its offset.
        TrimUnreadable = "the message at the offset cannot be read now",
        /// Each attempt has found its snapshot trimmed.
        SnapshotTrimmed = "the stream is trimmed faster than its snapshot can be read",
        /// Each attempt has found its last messages trimmed.
        TailTrimmed = "the stream is trimmed faster than its last messages can be counted",
        /// Nobody seems to wait for the count.
        TailAbandoned = "the client closed its side of the connection while the server counted messages for 'tail'",
        /// Not all groups have installed the policies.
        PoliciesPending = "the change is stored, but an unavailable group keeps the old policies until that group is available again",
        /// A move holds the group's lease.
        ReplicasMoving = "replicas are moving",
        /// A backup holds the group's lease.
        BackupRunning = "a running backup keeps objects from being deleted",
        /// The node no longer drives the split.
        SplitEnded = "the split or this node's leadership has ended",
        /// The erasure must begin again.
        StoreReplaced = "the store was replaced during the erasure",
        /// An erasure cannot learn how far a group's log goes.
        ErasureLacksLeader = "it has no leader",
        /// The read needs blocks from the cold tier.
        Tiered = "this part of the stream is in object storage, which cannot be read now",
        /// A delete from the bucket is put off.
        LastCopy = "an object is kept, because it may hold the last copy of another object that cannot be read",
        /// An erasure, a backup or a sweep has begun during the upload.
        UploadFenced = "the upload was fenced",
        /// The upload has taken too long.
        UploadSwept = "the uploaded object was deleted as an orphan before the upload was recorded",
        /// The upload is no longer wanted.
        UploadsStopped = "the group has stopped uploading",
        /// What was read from the bucket no longer fits its streams.
        RecallOutdated = "the streams have changed",
        /// The node cannot tell whether it has its cluster's bucket.
        OwnerUndecided = "too few other nodes can compare their bucket with this node's bucket",
    }
}

with_texts! {
    /// In what an existing stream differs from the one that a create or an import describes. Replicas store these texts.
    Mismatch {
        /// Its media type.
        ContentType = "content type",
        /// Its TTL or its instant of expiry.
        Lifetime = "lifetime",
        /// One is closed, and the other is open.
        ClosedState = "closed state",
        /// Its source, or where it leaves that.
        ForkOrigin = "fork origin",
        /// Its own limits.
        Retention = "retention",
        /// The time after which it closes itself.
        WriterTimeout = "writer timeout",
        /// It has parts of an import that cannot be discarded.
        UnfinishedImport = "unfinished import",
        /// It has producers or a `Stream-Seq`, which an import cannot continue.
        SequenceNumbers = "sequence numbers",
        /// The messages with which it was created.
        Body = "first messages",
        /// Something that a later release has named.
        Unknown = "configuration",
    }
}
