//! Cluster versions. The version in force decides which rules apply to log entries, which formats are stored, and which
//! messages nodes send.
//!
//! A program supports a range of versions. The meta group's state has the one in force. It rises once all nodes support a
//! newer one. Each group then switches at an entry in its own log. Two nodes talk to each other if both support
//! the cluster's version, as far as either of them knows it.
//!
//! Data below [`OLDEST_SERVED_VERSION`] is about to switch to that, so a node tells others that its cluster has it already. Programs
//! that lack it then refuse this node, as it refuses them.

use std::fmt;
use std::sync::atomic::{AtomicU32, Ordering};

use parking_lot::Mutex;
use serde::Serialize;
use weir_protocol::feature::OLDEST_SERVED_VERSION;

/// A range of supported versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Versions {
    /// The oldest one.
    pub oldest: u32,
    /// The newest one.
    pub newest: u32,
}

impl Versions {
    /// The versions that this program supports.
    pub const KNOWN: Self = Self {
        oldest: 1,
        newest: weir_meta::NEWEST_VERSION,
    };

    /// Whether a node with this range can take part in a cluster of this version.
    #[must_use]
    pub fn contains(self, version: u32) -> bool {
        (self.oldest..=self.newest).contains(&version)
    }

    /// Parses the format of `Display`: `1-2`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (oldest, newest) = text.split_once('-')?;
        let versions = Self {
            oldest: oldest.parse().ok()?,
            newest: newest.parse().ok()?,
        };
        (versions.oldest <= versions.newest).then_some(versions)
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.oldest, self.newest)
    }
}

/// The versions that a node reports when it connects to another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PeerVersions {
    pub(crate) known: Versions,
    /// The cluster's version, as far as the node knows. 0 if it belongs to no cluster yet.
    pub(crate) running: u32,
}

impl PeerVersions {
    /// Parses the headers of a link.
    pub(crate) fn parse(running: &str, known: &str, is_member: bool) -> Option<Self> {
        let running: u32 = running.parse().ok()?;
        Some(Self {
            known: Versions::parse(known)?,
            running: if is_member { running } else { 0 },
        })
    }
}

/// The versions that this node supports, and the cluster's version.
#[derive(Debug)]
pub struct Compatibility {
    known: Versions,
    /// 0 until it is known.
    running: AtomicU32,
    /// The reason that another node gave for refusing this one.
    refusal: Mutex<Option<String>>,
}

impl Compatibility {
    /// For a node that does not know the cluster's version yet.
    pub fn new(known: Versions) -> Self {
        Self {
            known,
            running: AtomicU32::new(0),
            refusal: Mutex::default(),
        }
    }

    /// The versions that this node supports.
    pub fn known(&self) -> Versions {
        self.known
    }

    /// The cluster's version. 0 until it is known.
    pub fn running(&self) -> u32 {
        self.running.load(Ordering::Relaxed)
    }

    /// Records the cluster's version, which never decreases.
    pub fn note_running(&self, version: u32) {
        self.running.fetch_max(version, Ordering::Relaxed);
    }

    pub(crate) fn introduce(&self) -> PeerVersions {
        PeerVersions {
            known: self.known,
            running: self.running().max(OLDEST_SERVED_VERSION),
        }
    }

    /// Checks whether this node may talk to `node`.
    ///
    /// # Errors
    /// What is wrong, and how to fix it.
    pub(crate) fn admit(&self, node: u64, theirs: PeerVersions) -> Result<(), String> {
        let ours = self.introduce();
        let cluster = ours.running.max(theirs.running);
        for (whose, known) in [
            (format!("node {node}"), theirs.known),
            ("the other node".to_owned(), ours.known),
        ] {
            if known.newest < cluster {
                return Err(format!(
                    "{whose} runs a release of Weir that is too old: it supports cluster versions {known}, and the \
                     cluster needs {cluster}. Start it with the same version of Weir as the other nodes"
                ));
            }
            if known.oldest > cluster {
                return Err(format!(
                    "{whose} runs a release of Weir that is too new: it supports cluster versions {known}, and the \
                     cluster has {cluster}. Start it with the same version of Weir as the other nodes, and upgrade \
                     through a release that supports both"
                ));
            }
        }
        Ok(())
    }

    /// Records that another node refused this one. Returns whether the reason is new.
    pub(crate) fn note_refusal(&self, reason: &str) -> bool {
        let mut refusal = self.refusal.lock();
        let is_new = refusal.as_deref() != Some(reason);
        *refusal = Some(reason.to_owned());
        is_new
    }

    /// Records that another node accepted this one.
    pub(crate) fn note_admission(&self) {
        *self.refusal.lock() = None;
    }

    /// Whether the last node that this one called refused it for its version.
    pub fn is_refused(&self) -> bool {
        self.refusal.lock().is_some()
    }
}

impl Default for Compatibility {
    fn default() -> Self {
        Self::new(Versions::KNOWN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(oldest: u32, newest: u32, running: u32) -> Compatibility {
        let node = Compatibility::new(Versions { oldest, newest });
        node.note_running(running);
        node
    }

    const LAST: u32 = OLDEST_SERVED_VERSION;

    #[test]
    fn adjacent_releases_connect_until_version_rises() {
        let talk = |one: &Compatibility, other: &Compatibility| {
            let there = one.admit(2, other.introduce());
            let back = other.admit(1, one.introduce());
            assert_eq!(there.is_ok(), back.is_ok());
            there
        };
        let old = node(1, LAST, LAST);
        assert_eq!(talk(&old, &node(1, LAST + 1, LAST)), Ok(()));
        // The new version is in force, but one of the nodes does not know that yet.
        assert_eq!(talk(&node(1, LAST + 1, LAST), &node(1, LAST + 1, LAST + 1)), Ok(()));
        let refused = talk(&node(1, LAST + 1, LAST + 1), &old).unwrap_err();
        assert!(
            refused.contains("node 2 runs a release of Weir that is too old"),
            "{refused}"
        );
        let refused = talk(&old, &node(LAST + 1, LAST + 2, 0)).unwrap_err();
        assert!(refused.contains("too new"), "{refused}");
        // Neither node belongs to a cluster yet.
        assert_eq!(talk(&node(1, LAST, 0), &node(LAST, LAST + 1, 0)), Ok(()));
        assert!(talk(&node(1, LAST, 0), &node(LAST + 1, LAST + 1, 0)).is_err());
    }

    #[test]
    fn older_data_needs_peers_that_can_switch() {
        let own = node(1, LAST, LAST - 1);
        let peer = |newest| PeerVersions {
            known: Versions { oldest: 1, newest },
            running: LAST - 1,
        };
        assert_eq!(own.admit(2, peer(LAST)), Ok(()));
        assert!(own.admit(2, peer(LAST - 1)).unwrap_err().contains("too old"));
        // An older program refuses a caller whose cluster has a version that it lacks.
        assert_eq!(own.introduce().running, LAST);
    }

    #[test]
    fn headers_are_parsed() {
        let member = PeerVersions::parse("10", "1-11", true).unwrap();
        assert_eq!((member.known.to_string().as_str(), member.running), ("1-11", 10));
        let stranger = PeerVersions::parse("1", "1-2", false).unwrap();
        assert_eq!((stranger.known.to_string().as_str(), stranger.running), ("1-2", 0));
        assert_eq!(PeerVersions::parse("1", "", true), None);
        assert_eq!(PeerVersions::parse("", "1-2", true), None);
        assert_eq!(PeerVersions::parse("1", "2-1", true), None);
    }
}
