//! Whether a group has all that a replica has committed. Its files are deleted only then.
//!
//! A replica that was away may have entries that its group has lost, if others went back in time meanwhile. It would notice with
//! its leader's next request, but none comes once it is no longer a member.

use std::sync::Arc;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use weir_consensus::peer::Peers;
use weir_meta::{GroupId, MetaState, Replica};
use weir_proto::raft::LogId;

use super::calls::{committed_bounds, leads};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Inclusion {
    Included,
    Lacking,
    /// No replica responds that is far enough to tell.
    Unknown,
}

/// Asks the replicas of `group` for an entry that another one knows to be committed.
pub(crate) async fn inclusion(peers: &Arc<Peers>, state: &MetaState, group: u64, committed: LogId) -> Inclusion {
    let (term, _) = committed.leader_rank();
    let Some(info) = state.group(GroupId(group)) else {
        return Inclusion::Included;
    };
    // Term 0 has only what a group begins with.
    if term == 0 {
        return Inclusion::Included;
    }
    let calls = info
        .replicas
        .iter()
        .map(|replica| ask(peers, group, *replica, committed));
    let mut calls = FuturesUnordered::from_iter(calls);
    while let Some(response) = calls.next().await {
        if let Some(found) = response {
            return found;
        }
    }
    Inclusion::Unknown
}

/// `None` if this replica cannot tell.
async fn ask(peers: &Arc<Peers>, group: u64, replica: Replica, committed: LogId) -> Option<Inclusion> {
    let id = replica.id.0;
    let node = replica.node.0;
    let found = judge(&committed, &committed_bounds(peers, group, id, node).await?);
    if found != Inclusion::Unknown {
        return Some(found);
    }
    if !leads(peers, group, id, node).await {
        return None;
    }
    // A confirmed leader knows of every entry that its group has committed.
    match judge(&committed, &committed_bounds(peers, group, id, node).await?) {
        Inclusion::Unknown => Some(Inclusion::Lacking),
        found => Some(found),
    }
}

fn judge(committed: &LogId, bounds: &[LogId]) -> Inclusion {
    if bounds.iter().any(|bound| bound.conflicts_with(committed)) {
        Inclusion::Lacking
    } else if bounds.last().is_some_and(|last| last.index >= committed.index) {
        Inclusion::Included
    } else {
        Inclusion::Unknown
    }
}

#[cfg(test)]
mod tests {
    use weir_proto::raft::LeaderId;

    use super::*;

    #[test]
    fn entry_is_included_if_a_replica_has_gone_beyond_it_without_a_conflict() {
        let id = |(term, index)| LogId {
            leader: Some(LeaderId { term, replica: 1 }),
            index,
        };
        for (bounds, expected) in [
            (vec![], Inclusion::Unknown),
            (vec![(2, 3), (2, 8)], Inclusion::Unknown),
            (vec![(2, 3), (2, 9)], Inclusion::Included),
            (vec![(2, 3), (2, 9), (3, 10), (3, 50)], Inclusion::Included),
            (vec![(2, 3), (2, 8), (3, 9), (3, 50)], Inclusion::Lacking),
            (vec![(2, 3), (3, 4)], Inclusion::Lacking),
        ] {
            let ids = Vec::from_iter(bounds.iter().copied().map(id));
            assert_eq!(judge(&id((2, 9)), &ids), expected, "{bounds:?}");
        }
    }
}
