//! The replicated state besides the streams, and its stored form.

use std::io;

use bytes::Bytes;
use prost::Message as _;
use weir_consensus::raft::Position;
use weir_journal::Leader;
use weir_proto::raft;
use weir_storage::RulesVersion;
use weir_storage::contract::Storage;

use crate::base::codec::Malformed;
use crate::replication::group::state::cascades::Cascades;
use crate::replication::group::state::dedup_table::DedupTable;
use crate::replication::group::state::snapshot::io_error;

/// Replicated state besides the streams.
#[derive(Debug, Clone, Default)]
pub(super) struct Replicated {
    pub(super) position: Position,
    pub(super) dedup_table: DedupTable,
    pub(super) rules: RulesVersion,
    /// See `Stamp::leader` and `Stamp::is_stored`. Replicas differ in these, and do not store them.
    pub(super) stamped_by: Option<Leader>,
    pub(super) is_stamp_stored: bool,
    pub(super) cascades: Cascades,
}

pub(super) fn malformed(_: Malformed) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "a log entry cannot be decoded")
}

/// Encodes the state that the store keeps for Raft. The deduplication table is large, so redb gets it only with
/// checkpoints. Between them, nothing in redb is durable, so a crash never leaves the store without the matching table.
pub(super) fn encode(position: &Position, last_at: u64, sessions: Vec<raft::ClientSession>) -> Bytes {
    let applied = raft::Applied {
        log_id: position.log_id,
        membership: Some(position.membership.clone()),
        last_at,
        sessions,
    };
    applied.encode_to_vec().into()
}

/// Encodes all of the state, with the deduplication table. No command may be pending.
pub(super) fn encode_with_sessions(replicated: &Replicated) -> Bytes {
    let dedup_table = &replicated.dedup_table;
    encode(
        &replicated.position,
        dedup_table.last_at(),
        dedup_table.sessions_to_pb([], replicated.rules),
    )
}

pub(super) fn load(store: &dyn Storage) -> io::Result<Replicated> {
    let rules = store.rules().map_err(io_error)?;
    let Some(bytes) = store.applied().map_err(io_error)? else {
        return Ok(Replicated {
            rules,
            ..Replicated::default()
        });
    };
    let applied = raft::Applied::decode(bytes).map_err(|error| malformed(error.into()))?;
    let leader = applied.log_id.and_then(|id| id.leader).unwrap_or_default();
    Ok(Replicated {
        position: Position {
            log_id: applied.log_id,
            membership: applied.membership.unwrap_or_default(),
        },
        dedup_table: DedupTable::from_pb(applied.last_at, applied.sessions).map_err(malformed)?,
        rules,
        stamped_by: Some(Leader {
            term: leader.term,
            node: leader.replica,
        }),
        is_stamp_stored: true,
        cascades: Cascades::unknown_until(applied.log_id.map_or(0, |id| id.index)),
    })
}
