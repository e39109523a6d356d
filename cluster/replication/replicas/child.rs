//! The files of a replica whose group comes from a split.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use weir_proto::raft as pb;
use weir_storage::StoreFiles;

use super::store_file;
use crate::base::disk::SnapshotMark;

/// The path of the store while it is being built.
pub(crate) fn building_file(replica: &Path) -> PathBuf {
    replica.join("child.building")
}

/// The path of the complete store until the replica is opened for the first time.
pub(crate) fn built_file(replica: &Path) -> PathBuf {
    replica.join("child.built")
}

/// Moves a built store into place, unless the replica has been opened before. Without a built store, the replica starts empty
/// and without members, and so waits for a snapshot.
pub(super) fn adopt(replica: &Path, files: &Arc<dyn StoreFiles>) -> io::Result<()> {
    let built = built_file(replica);
    let store = store_file(replica);
    if files.exists(&built)? && !files.exists(&store)? {
        SnapshotMark::of_store(Arc::clone(files), &store)?.set()?;
        files.replace(&built, &store)?;
    }
    for leftover in [built, building_file(replica)] {
        if files.exists(&leftover)? {
            files.remove(&leftover)?;
        }
    }
    Ok(())
}

/// The position of a store with which a group begins. It is one entry beyond the first, which names the `members` with their
/// nodes. So the store is ahead of every log, as if it had come as a snapshot, and replicas without it get one.
pub(crate) fn first_position(members: &BTreeMap<u64, u64>, last_at: u64) -> pb::Applied {
    let replica = members.keys().copied().next().unwrap_or_default();
    let log_id = |index| pb::LogId {
        leader: Some(pb::LeaderId { term: 0, replica }),
        index,
    };
    let member = |(replica, node): (&u64, &u64)| pb::Member {
        replica: *replica,
        node: *node,
    };
    let membership = pb::Membership {
        configs: vec![pb::Voters {
            replicas: members.keys().copied().collect(),
        }],
        members: members.iter().map(member).collect(),
    };
    pb::Applied {
        log_id: Some(log_id(1)),
        membership: Some(pb::StoredMembership {
            log_id: Some(log_id(0)),
            membership: Some(membership),
        }),
        last_at,
        sessions: Vec::new(),
    }
}
