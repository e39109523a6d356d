//! What the probe records while a node is sick.

use serde::{Deserialize, Serialize};

use crate::sick::Sickness;

/// One sample. The event says when it was complete, and on which node. The probe numbers its streams from 0.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "sample", rename_all = "kebab-case")]
pub enum Sample {
    /// A sickness begins.
    Begin {
        /// The fault.
        case: Case,
        /// The number of the probe's streams.
        streams: usize,
    },
    /// The node was asked whether it is ready.
    Readiness {
        /// Whether it said so in time.
        is_ready: bool,
    },
    /// A request has ended.
    Request {
        /// What it asked for. That of a live reader ends with the head of the response.
        service: Service,
        /// Its stream.
        stream: usize,
        /// How long it was open.
        took_ms: u64,
        /// The offset in the response, if there is one; or why the request failed.
        outcome: Result<Option<u64>, String>,
    },
    /// A live reader got new messages.
    Delivery {
        /// Its stream.
        stream: usize,
        /// The offset after them.
        next: u64,
    },
    /// A live reader got a heartbeat.
    Heartbeat {
        /// Its stream.
        stream: usize,
        /// The offset up to which it had the messages.
        next: u64,
    },
    /// The sickness is about to end.
    End {
        /// The leaders, if the case has [`Case::fixed_leaders`].
        leaders: Vec<Leader>,
    },
}

/// What a node does for clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Service {
    /// Appends.
    Append,
    /// Linearizable reads.
    Read,
    /// Live reads by SSE.
    Live,
}

/// A sickness, and where it strikes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Case {
    /// The kind.
    pub sickness: Sickness,
    /// The group whose leader is the victim.
    pub group: u64,
    /// The victim.
    pub victim: u32,
    /// A follower in that group, which is the other end of a broken link.
    pub follower: u32,
    /// Whether a link that is broken one way drops what the victim sends, or what it would receive.
    pub is_outbound: bool,
    /// The leaders, if nothing gives the cluster a reason to react. Then none may move, and no node may turn unready.
    pub fixed_leaders: Option<Vec<Leader>>,
}

impl Case {
    /// Whether a node is no worse off than any other.
    #[must_use]
    pub const fn is_healthy(&self, node: u32) -> bool {
        match self.sickness {
            Sickness::AllSlow => true,
            Sickness::BrokenLink | Sickness::OneWayLink => node != self.victim && node != self.follower,
            _ => node != self.victim,
        }
    }

    /// The affected nodes, as faults name them.
    #[must_use]
    pub fn targets(&self, nodes: u32) -> Vec<String> {
        let is_target = |node: &u32| self.sickness == Sickness::AllSlow || !self.is_healthy(*node);
        (1..=nodes).filter(is_target).map(|node| format!("n{node}")).collect()
    }

    /// The sender and the receiver of what a link that is broken one way drops.
    #[must_use]
    pub const fn direction(&self) -> (u32, u32) {
        match self.is_outbound {
            true => (self.victim, self.follower),
            false => (self.follower, self.victim),
        }
    }
}

/// The leader of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Leader {
    /// The group.
    pub group: u64,
    /// The node.
    pub node: u32,
    /// Its term, if known. It shows a leadership that has left and returned.
    pub term: Option<u64>,
}
