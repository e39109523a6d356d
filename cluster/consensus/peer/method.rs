//! Methods, traffic classes, status codes and errors of calls between nodes.

use thiserror::Error;

use crate::limits::{MAX_FRAMES_IN_FLIGHT, MAX_READS_IN_FLIGHT, MAX_WATCHES_IN_FLIGHT};

/// The method of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    /// Raft: append entries, or a heartbeat.
    Append = 1,
    /// Raft: request a vote.
    Vote = 2,
    /// Raft: ask whether a vote would be granted.
    PreVote = 3,
    /// Raft: ask a replica to take over leadership.
    TransferLeader = 4,
    /// Raft: a chunk of a snapshot.
    Snapshot = 5,
    /// Get a read index from the leader.
    ReadIndex = 6,
    /// Propose a batch of writes to the leader.
    Propose = 7,
    /// Read a stream.
    Read = 8,
    /// Get a stream's metadata.
    Head = 9,
    /// Long-poll a stream for its next change.
    Wait = 10,
    /// List a group's streams.
    List = 11,
    /// Propose a command to the meta group.
    Meta = 12,
    /// Get a node's identity and cluster.
    Hello = 13,
    /// Join the cluster.
    Join = 14,
    /// Get the status of a group's replica.
    GroupStatus = 15,
    /// Change the membership of a group that the node leads.
    ChangeMembers = 16,
    /// Start a leadership transfer in a group that the node leads.
    StartTransfer = 17,
    /// Read what a fork in another group inherited from a stream of this group.
    Fetch = 18,
    /// Read a subscription. Sent only to nodes that support cluster version 3.
    Subscription = 19,
    /// Read a replica's store, to copy it.
    Copy = 20,
    /// Start a scrub, or get its progress.
    Scrub = 21,
    /// Read a group's policies.
    Policies = 22,
    /// Add up a page of a group's streams.
    Usage = 23,
    /// Get a replica's vote, to confirm a read index.
    CurrentVote = 24,
    /// Find a message boundary without the cold tier.
    LocalBoundary = 35,
    /// Ask what a node's bucket has.
    CompareBucket = 36,
    /// Start an erasure, or get its progress.
    Erase = 37,
    /// Get the slots that a group owns.
    Ownership = 38,
    /// Get a node's progress in a split.
    Split = 39,
    /// List a group's streams by last update.
    ListUpdated = 40,
    /// Get a group's totals of some children of policies' prefixes.
    ChildTotals = 41,
    /// Get a short history from a node's memory.
    Recent = 42,
    /// Ask whether the bucket has all objects of a group.
    ConfirmIntact = 43,
    /// Get a group's pending cleanup of streams that are gone.
    PendingDrops = 44,
    /// Raft: compare the replicas' states.
    Compare = 45,
    /// A step of a recovery.
    Recover = 46,
    /// The bounds of the terms that a replica knows to be committed.
    CommittedBounds = 47,
    /// Raft: tell a follower that it needs a copy.
    CopyNotice = 48,
    /// List one level of a group's streams.
    ListLevel = 26,
    /// Get the names of a stream's forks.
    ForkNames = 27,
    /// Return as a new node after damage.
    Rejoin = 30,
}

impl Method {
    pub(crate) fn from_number(number: u32) -> Option<Self> {
        Some(match number {
            1 => Self::Append,
            2 => Self::Vote,
            3 => Self::PreVote,
            4 => Self::TransferLeader,
            5 => Self::Snapshot,
            6 => Self::ReadIndex,
            7 => Self::Propose,
            8 => Self::Read,
            9 => Self::Head,
            10 => Self::Wait,
            11 => Self::List,
            12 => Self::Meta,
            13 => Self::Hello,
            14 => Self::Join,
            15 => Self::GroupStatus,
            16 => Self::ChangeMembers,
            17 => Self::StartTransfer,
            18 => Self::Fetch,
            19 => Self::Subscription,
            20 => Self::Copy,
            21 => Self::Scrub,
            22 => Self::Policies,
            23 => Self::Usage,
            24 => Self::CurrentVote,
            35 => Self::LocalBoundary,
            36 => Self::CompareBucket,
            37 => Self::Erase,
            38 => Self::Ownership,
            39 => Self::Split,
            40 => Self::ListUpdated,
            41 => Self::ChildTotals,
            42 => Self::Recent,
            43 => Self::ConfirmIntact,
            44 => Self::PendingDrops,
            45 => Self::Compare,
            46 => Self::Recover,
            47 => Self::CommittedBounds,
            48 => Self::CopyNotice,
            26 => Self::ListLevel,
            27 => Self::ForkNames,
            30 => Self::Rejoin,
            _ => return None,
        })
    }

    /// Whether this is a client's read, or a part of one.
    pub fn is_read(self) -> bool {
        matches!(
            self,
            Self::Read
                | Self::Head
                | Self::List
                | Self::ListLevel
                | Self::ListUpdated
                | Self::ChildTotals
                | Self::ForkNames
                | Self::Fetch
                | Self::LocalBoundary
                | Self::Subscription
                | Self::Policies
                | Self::Usage
                | Self::Ownership
                | Self::PendingDrops
        )
    }

    /// Whether this works between nodes that do not [work together](super::PeerFilter).
    pub fn passes_filters(self) -> bool {
        matches!(self, Self::Hello | Self::Recover | Self::Rejoin)
    }

    /// Whether a node may call this before it belongs to a cluster.
    pub(crate) fn is_for_non_members(self) -> bool {
        matches!(self, Self::Hello | Self::Join)
    }
}

/// Traffic class of a request. Each class has a stream of its own, so that its requests do not wait behind those of
/// other classes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TrafficClass {
    /// Small and urgent: heartbeats, votes, read indexes.
    Control,
    /// Log entries.
    Bulk,
    /// Clients' writes.
    Client,
    /// The [large](super::is_large) ones among those. The receiver takes each only when it has the memory.
    LargeWrite,
    /// Clients' reads. Their responses may be many and large, and must not delay those of writes.
    Read,
    /// Long polls, which get their response when a stream changes.
    Watch,
    /// Snapshots.
    Snapshot,
}

impl TrafficClass {
    const ALL: [Self; 7] = [
        Self::Control,
        Self::Bulk,
        Self::Client,
        Self::LargeWrite,
        Self::Read,
        Self::Watch,
        Self::Snapshot,
    ];

    pub(crate) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|class| class.name() == name)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Control => "control",
            Self::Bulk => "bulk",
            Self::Client => "client",
            Self::LargeWrite => "large-write",
            Self::Read => "read",
            Self::Watch => "watch",
            Self::Snapshot => "snapshot",
        }
    }

    /// Whether the time that requests and responses travel is exempt from their timeouts. The other classes have small
    /// messages, or the deadline of a client's write.
    pub(super) fn is_for_transfers(self) -> bool {
        matches!(self, Self::Bulk | Self::Read | Self::Snapshot)
    }

    /// Most requests of one stream that may be queued by the sender, and most that may be in flight on the receiver.
    pub(super) fn slots(self) -> usize {
        match self {
            Self::Read => MAX_READS_IN_FLIGHT,
            Self::Watch => MAX_WATCHES_IN_FLIGHT,
            Self::Control | Self::Bulk | Self::Client | Self::LargeWrite | Self::Snapshot => MAX_FRAMES_IN_FLIGHT,
        }
    }
}

/// Status of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// Success. The body is the response.
    Done = 0,
    /// The node does not host the addressed replica.
    WrongReplica = 1,
    /// Nothing was done: another replica leads. The body names it, if it is known.
    NotLeader = 2,
    /// The request could not be decoded.
    Malformed = 3,
    /// Nothing was done, and another attempt may succeed.
    Unavailable = 4,
    /// The request failed. The body is an error message.
    Failed = 5,
    /// The request may or may not have been carried out.
    Unknown = 6,
    /// Nothing was done: the disk is full.
    StorageFull = 7,
    /// The replica's copy of the data is damaged. The body is the encoded fault.
    Damaged = 8,
    /// Nothing was done: a split has moved the request's target to another group.
    WrongGroup = 9,
}

impl Status {
    pub(crate) fn from_number(number: u32) -> Self {
        match number {
            0 => Self::Done,
            1 => Self::WrongReplica,
            2 => Self::NotLeader,
            3 => Self::Malformed,
            4 => Self::Unavailable,
            6 => Self::Unknown,
            7 => Self::StorageFull,
            8 => Self::Damaged,
            9 => Self::WrongGroup,
            _ => Self::Failed,
        }
    }
}

/// Why a call has no successful response.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CallError {
    /// The request was not sent: the node's address is not known, or nothing responds there.
    #[error("the node cannot be reached: {0}")]
    Unreachable(String),
    /// The request was not sent: no process listens at the node's address.
    #[error("no process listens at the node's address: {0}")]
    Absent(String),
    /// The request was not sent: the send queue is full.
    #[error("the send queue for the node is full")]
    Overloaded,
    /// The request may have been sent, and then the stream broke.
    #[error("the connection to the node ended")]
    Broken,
    /// The request may have been sent, but no response arrived in time.
    #[error("the node did not respond in time")]
    Timeout,
    /// The other node refused the request, or failed.
    #[error("the node responded with {status:?}")]
    Refused {
        /// The status.
        status: Status,
        /// The body, with details.
        body: bytes::Bytes,
    },
}

impl CallError {
    /// Whether the replica or its node is not there.
    pub fn is_away(&self) -> bool {
        match self {
            Self::Unreachable(_) | Self::Absent(_) | Self::Broken => true,
            Self::Overloaded | Self::Timeout => false,
            Self::Refused { status, .. } => *status == Status::WrongReplica,
        }
    }

    /// Whether it is certain that nothing was done.
    pub fn is_certain(&self) -> bool {
        match self {
            Self::Unreachable(_) | Self::Absent(_) | Self::Overloaded => true,
            Self::Broken | Self::Timeout => false,
            Self::Refused { status, .. } => !matches!(status, Status::Failed | Status::Unknown),
        }
    }
}
