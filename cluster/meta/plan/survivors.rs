//! Chooses the replica with which a group continues after a recovery.

use weir_proto::control::{SurvivingReplica, Survivor};
use weir_proto::raft::{LogId, LogReport};

use crate::ids::{NodeId, ReplicaId};
use crate::state::Replica;

/// A surviving replica with a log.
#[derive(Debug, Clone, Copy)]
pub(super) struct Candidate<'a> {
    pub(super) survivor: &'a Survivor,
    pub(super) report: &'a SurvivingReplica,
    pub(super) log: &'a LogReport,
    pub(super) last: LogId,
}

impl<'a> Candidate<'a> {
    /// `None` if the replica is not open, or its log is empty.
    pub(super) fn of(survivor: &'a Survivor, report: &'a SurvivingReplica) -> Option<Self> {
        let log = report.log.as_ref()?;
        Some(Self {
            survivor,
            report,
            log,
            last: log.last?,
        })
    }

    pub(super) fn replica(&self) -> Replica {
        Replica {
            id: ReplicaId(self.report.replica),
            node: NodeId(self.survivor.node),
        }
    }

    pub(super) fn has_diverged(&self) -> bool {
        !self.log.divergence.is_empty()
    }

    /// Whether this log has all entries that `other` knows to be committed, as far as the bounds of its terms show.
    fn covers(&self, other: &Self) -> bool {
        let Some(committed) = other.log.committed else {
            return true;
        };
        let mut known = self.log.term_bounds.iter().chain([&self.last]);
        committed.index <= self.last.index && !known.any(|entry| entry.conflicts_with(&committed))
    }

    /// Whether the two logs have different commands under one id. Raft would take them for the same.
    fn contradicts(&self, other: &Self) -> bool {
        self.log.checksums.iter().any(|own| {
            let mut theirs = other.log.checksums.iter();
            theirs.any(|entry| entry.log_id == own.log_id && entry.checksum != own.checksum)
        })
    }

    /// Whether `other` can follow this replica with the state that it has. A diverged replica may differ from others with the
    /// same log.
    pub(super) fn can_lead(&self, other: &Self) -> bool {
        let is_same = self.report.replica == other.report.replica;
        let has_diverged = self.has_diverged() || other.has_diverged();
        is_same || (!has_diverged && self.covers(other) && !self.contradicts(other))
    }

    /// Whether it is its group's only voter by its own log, and so would elect itself.
    pub(super) fn is_alone(&self) -> bool {
        self.voter_sets().all(|voters| voters == [self.report.replica])
    }

    fn voter_sets(&self) -> impl Iterator<Item = &'a [u64]> + use<'a> {
        let configs = self.log.membership.iter().flat_map(|membership| &membership.configs);
        configs.map(|voters| voters.replicas.as_slice())
    }

    /// Whether this log has every acknowledged entry: a majority of its voters has survived, and has forgotten nothing.
    pub(super) fn has_majority(&self, candidates: &[Self]) -> bool {
        let counts = |id: &&u64| {
            let voter = candidates.iter().find(|candidate| candidate.report.replica == **id);
            voter.is_some_and(|voter| {
                let is_reliable = !voter.survivor.is_rolled_back && !voter.has_diverged();
                is_reliable && self.can_lead(voter) && voter.recency() <= self.recency()
            })
        };
        let is_majority = |voters: &[u64]| voters.iter().filter(counts).count() * 2 > voters.len();
        self.voter_sets().next().is_some() && self.voter_sets().all(is_majority)
    }

    /// The order in which Raft compares logs.
    fn recency(&self) -> ((u64, u64), u64) {
        (self.last.leader_rank(), self.last.index)
    }
}

/// The most recent log among those that have all that is known to be committed. A later term alone does not show that.
///
/// Where replicas conflict, the history of the node `prefer` counts, and otherwise that of the replicas which have not diverged.
pub(super) fn choose<'a>(candidates: &[Candidate<'a>], prefer: Option<NodeId>) -> Option<Candidate<'a>> {
    let preferred = candidates
        .iter()
        .find(|candidate| Some(candidate.replica().node) == prefer);
    let mut pool = Vec::from_iter(candidates);
    if let Some(preferred) = preferred {
        pool.retain(|candidate| candidate.can_lead(preferred));
    } else if !pool.iter().all(|candidate| candidate.has_diverged()) {
        pool.retain(|candidate| !candidate.has_diverged());
    }
    let committed = |candidate: &&Candidate<'_>| candidate.log.committed.map(|id| id.index);
    let furthest = pool.iter().copied().max_by_key(committed)?;
    pool.retain(|candidate| candidate.can_lead(furthest));
    let best = pool.into_iter().max_by_key(|candidate| {
        let is_reliable = !candidate.survivor.is_rolled_back;
        // Among equals, the groups are spread over the nodes.
        let spread = (candidate.survivor.node + candidate.report.group) % candidates.len() as u64;
        (candidate.recency(), candidate.report.is_healthy, is_reliable, spread)
    });
    best.copied()
}
