//! Why a read or an attempt to write fails, and how another node is told.

use bytes::Bytes;
use prost::Message as _;
use weir_budget::Held;
use weir_consensus::peer::Status;
use weir_consensus::raft::{LeaderHint, WriteError};
use weir_protocol::reason::FaultReason;
use weir_protocol::{AsFault, Fault};

use crate::base::codec::fault_to_pb;

pub(crate) const UNREACHABLE: Fault = FaultReason::Unreachable.fault();

pub(crate) const ONE_GROUP: Fault = FaultReason::OneGroup.fault();

/// The local replica is missing or behind. The reader turns this into a request to another node.
pub(crate) const NOT_SERVING: Fault = FaultReason::NotServing.fault();

/// Why an attempt failed.
pub(crate) enum AttemptError {
    /// Not applied. Has the current leader, if it is known.
    NotLeader(LeaderHint),
    /// Not applied.
    NotDone,
    /// May have been applied, or may still be.
    Unknown,
    /// Not applied: the disk is full.
    StorageFull,
}

pub(super) fn attempt_error(error: &WriteError) -> AttemptError {
    match error {
        WriteError::NotLeader(hint) => AttemptError::NotLeader(*hint),
        WriteError::Refused(_) => AttemptError::NotDone,
        WriteError::Unknown(_) | WriteError::Stopped(_) => AttemptError::Unknown,
    }
}

/// The error of a batch that was not proposed because a previous step failed with `error`.
pub(super) fn not_proposed(error: &WriteError) -> AttemptError {
    match attempt_error(error) {
        AttemptError::Unknown => AttemptError::NotDone,
        other => other,
    }
}

pub(super) fn fault_of<T, E: AsFault>(result: &Result<T, E>) -> Option<&Fault> {
    result.as_ref().err()?.as_fault()
}

/// The response to another node's read. It is never forwarded again, as the two nodes might ask each other forever: the caller
/// tries the next replica itself.
pub(crate) fn read_reply<T, E: AsFault, M: prost::Message>(
    result: Result<T, E>,
    encode: impl FnOnce(Result<T, E>) -> M,
) -> (Status, Bytes) {
    match fault_of(&result) {
        Some(fault) if FaultReason::NotServing.caused(fault) => (Status::WrongReplica, Bytes::new()),
        Some(fault) if FaultReason::WrongGroup.caused(fault) => (Status::WrongGroup, Bytes::new()),
        Some(fault @ Fault::Damaged { .. }) => (Status::Damaged, fault_to_pb(fault).encode_to_vec().into()),
        _ => (Status::Done, encode(result).encode_to_vec().into()),
    }
}

/// As [`read_reply`], for a result whose memory stays reserved until it is encoded.
pub(crate) fn held_reply<T, E: AsFault, M: prost::Message>(
    result: Result<Held<T>, E>,
    encode: impl FnOnce(Result<T, E>) -> M,
) -> (Status, Bytes) {
    match result {
        Ok(Held { value, memory: _memory }) => read_reply(Ok(value), encode),
        Err(error) => read_reply(Err(error), encode),
    }
}

/// The response to another node's read, for a message that has no field for a fault. See [`read_reply`].
pub(crate) fn plain_reply<M: prost::Message + Default>(result: Result<M, Fault>) -> (Status, Bytes) {
    match result {
        Err(fault)
            if !matches!(fault, Fault::Damaged { .. })
                && !matches!(
                    FaultReason::of(&fault),
                    Some(FaultReason::NotServing | FaultReason::WrongGroup)
                ) =>
        {
            (Status::Unavailable, Bytes::new())
        }
        result => read_reply(result, Result::unwrap_or_default),
    }
}
