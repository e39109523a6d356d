//! A node's identity: one small file in its data directory.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use thiserror::Error;
use weir_journal::Disk;
use weir_meta::{ClusterId, Command, NodeId, NodeUuid, ReplicaId};
use weir_proto::control::JoinReply;
use weir_proto::meta::Auth;

use crate::base::disk::{JOURNAL_DIR, damage, has_segments, is_damage, read, seal, unseal, write_atomically};
use crate::replication::replicas::{GROUPS_DIR, store_file};

pub(crate) const IDENTITY_FILE: &str = "identity.json";

/// The identity file cannot be read or written.
#[derive(Debug, Error)]
#[error("the node's identity in {path} cannot be used: {source}")]
pub struct IdentityError {
    path: PathBuf,
    source: io::Error,
}

impl IdentityError {
    pub(crate) fn is_damage(&self) -> bool {
        is_damage(&self.source)
    }
}

/// A node's identity. A node with an empty disk is a new node, whatever its host name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    /// Generated at random when the data directory is created.
    pub(crate) uuid: NodeUuid,
    /// Set when the node joins a cluster. Only a copy that becomes a cluster of its own changes it.
    pub(crate) member: Option<Member>,
    /// Encoded commands that complete the state of a restored cluster. Its first node runs them right after the
    /// bootstrap.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) restored: Vec<Vec<u8>>,
}

/// A node's membership in its cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Member {
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
    pub(crate) meta_replica: ReplicaId,
    /// The encoded command that bootstraps the cluster. Only on the first node, which runs it after every start until it
    /// succeeds.
    #[serde(rename = "founding", default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) bootstrap: Vec<u8>,
    /// Whether the node has ever had a journal. If so, a missing journal means data loss.
    #[serde(default)]
    pub(crate) started: bool,
    /// Peer addresses of other nodes, for when the meta group's state is not known yet, or is damaged.
    #[serde(default)]
    pub(crate) peers: BTreeMap<u64, String>,
    /// The cluster that the journal's files name, if this node's was a copy of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) journal_cluster: Option<ClusterId>,
}

impl Member {
    /// The membership of a node that the cluster has just registered.
    pub(crate) fn joined(cluster: ClusterId, reply: JoinReply) -> Self {
        Self {
            cluster,
            node: NodeId(reply.node),
            meta_replica: ReplicaId(reply.meta_replica),
            bootstrap: Vec::new(),
            started: false,
            journal_cluster: None,
            peers: reply.peers.into_iter().collect(),
        }
    }
}

impl Identity {
    /// Generates a new identity.
    pub(crate) fn generate() -> Self {
        Self {
            uuid: NodeUuid(uuid::Uuid::new_v4().as_u128()),
            member: None,
            restored: Vec::new(),
        }
    }

    /// The command by which a cluster requires authentication from its beginning.
    pub(crate) fn auth_command() -> Command {
        Command::SetAuth {
            from: Auth::Optional,
            to: Auth::Required,
        }
    }

    /// Whether the node was restored from a backup with authentication, and has yet to start with it.
    pub(crate) fn needs_auth(&self) -> bool {
        self.restored.contains(&Self::auth_command().encode())
    }

    /// Reads the identity from `dir`.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> io::Result<Self> {
        unseal(&read(disk, &dir.join(IDENTITY_FILE))?)
    }

    /// Reads the identity from `dir`, or creates one.
    pub(crate) fn load(disk: &dyn Disk, dir: &Path) -> Result<Self, IdentityError> {
        let path = dir.join(IDENTITY_FILE);
        let failed = |source| IdentityError {
            path: path.clone(),
            source,
        };
        match Self::read(disk, dir) {
            Ok(identity) => Ok(identity),
            Err(error) if error.kind() == io::ErrorKind::NotFound && has_data(disk, dir) => {
                let missing = "it is missing, although there is a journal or a store: restore it, or empty the data \
                     directory and let this node join as a new node";
                Err(failed(damage(missing)))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let identity = Self::generate();
                identity.save(disk, dir)?;
                Ok(identity)
            }
            Err(error) => Err(failed(error)),
        }
    }

    /// Writes the file atomically.
    pub(crate) fn save(&self, disk: &dyn Disk, dir: &Path) -> Result<(), IdentityError> {
        let failed = |source| IdentityError {
            path: dir.join(IDENTITY_FILE),
            source,
        };
        let bytes = seal(self).map_err(failed)?;
        write_atomically(disk, dir, IDENTITY_FILE, &bytes).map_err(failed)
    }
}

/// Whether the directory has files that only their own node can use. A new node could not open the journal, and a new cluster
/// would take some of the stores for its own, and ignore the others.
fn has_data(disk: &dyn Disk, dir: &Path) -> bool {
    let groups = dir.join(GROUPS_DIR);
    let replicas = disk.list(&groups).unwrap_or_default();
    let has_store = |replica: &String| disk.metadata(&store_file(&groups.join(replica))).is_ok();
    has_segments(disk, &dir.join(JOURNAL_DIR)) || replicas.iter().any(has_store)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newer_format_is_not_reported_as_damage() {
        let newer = unseal::<Identity>(br#"{"format":2,"crc32c":1,"something":"new"}"#).unwrap_err();
        assert!(newer.to_string().contains("a newer Weir wrote it"), "{newer}");
        assert!(!is_damage(&newer));
    }

    #[test]
    fn only_a_journal_with_segments_needs_its_identity() {
        let dir = tempfile::tempdir().unwrap();
        let journal = dir.path().join(JOURNAL_DIR);
        std::fs::create_dir_all(journal.join("lost+found")).unwrap();
        Identity::load(&weir_journal::RealDisk, dir.path()).unwrap();

        std::fs::remove_file(dir.path().join(IDENTITY_FILE)).unwrap();
        std::fs::write(journal.join("1.seg"), "").unwrap();
        let refused = Identity::load(&weir_journal::RealDisk, dir.path()).unwrap_err();
        assert!(is_damage(&refused.source), "{refused}");
    }

    #[test]
    fn every_flipped_bit_is_detected() {
        let mut identity = Identity::generate();
        identity.member = Some(Member {
            cluster: ClusterId(uuid::Uuid::new_v4().as_u128()),
            node: NodeId(1),
            meta_replica: ReplicaId(1),
            bootstrap: Vec::new(),
            started: true,
            journal_cluster: None,
            peers: BTreeMap::from([(2, "127.0.0.1:4436".to_owned())]),
        });
        let bytes = seal(&identity).unwrap();
        assert_eq!(unseal::<Identity>(&bytes).unwrap(), identity);
        for bit in 0..bytes.len() * 8 {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(is_damage(&unseal::<Identity>(&damaged).unwrap_err()), "bit {bit}");
        }
    }
}
