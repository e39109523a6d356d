//! Responds to the requests of nodes that copy the local store, or parts of it.

use std::io;

use bytes::Bytes;
use prost::Message as _;
use weir_consensus::blocking::blocking;
use weir_consensus::peer::Status;
use weir_proto::control::copy_request::Request;
use weir_proto::control::{self as pb};
use weir_storage::RowRange;

use super::Host;
use super::replica::LocalReplica;
use crate::base::codec::Malformed;
use crate::replication::group::state::snapshot::io_error;

/// The most payload that one request for rows may cover.
pub(crate) const MAX_COPIED_ROWS_BYTES: u64 = 4 << 20;

impl Host {
    pub(crate) async fn serve_copy(&self, local: &LocalReplica, body: Bytes) -> Result<(Status, Bytes), Malformed> {
        let request = pb::CopyRequest::decode(body)?;
        let done = |reply: pb::CopyReply| (Status::Done, reply.encode_to_vec().into());
        let response = match request.request.ok_or(Malformed)? {
            Request::Estimate(_) => Ok(done(pb::CopyReply {
                log: request.hold.map(|hold| hold_log(local, hold)),
                estimated_bytes: self.store_bytes(),
                ..pb::CopyReply::default()
            })),
            Request::Chunk(chunk) => {
                let snapshot = async {
                    // A snapshot needs a checkpoint, and holds up the replica for whatever this one leaves to do.
                    self.checkpoint().await;
                    local.replica.checkpointer.snapshot().await
                };
                local.copies.chunk(chunk, snapshot).await
            }
            Request::Rows(rows) => export_rows(local, rows).await.map(done),
            Request::Release(session) => {
                local.copies.end(session);
                Ok(done(pb::CopyReply::default()))
            }
        };
        Ok(response.unwrap_or_else(|error| (Status::Failed, error.to_string().into())))
    }
}

fn hold_log(local: &LocalReplica, request: pb::CopyHold) -> pb::HeldLog {
    let checkpointer = &local.replica.checkpointer;
    local.copies.hold(request, || checkpointer.hold_log());
    pb::HeldLog {
        begin: checkpointer.log_begin(),
        applied: local.replica.observer.progress().applied,
        bytes_after: checkpointer.log_bytes_after(request.after),
        is_leader: local.replica.observer.is_leader(),
    }
}

async fn export_rows(local: &LocalReplica, request: pb::CopyRows) -> io::Result<pb::CopyReply> {
    let pb::CopyRows { stream_id, from, until } = request;
    let positions = from..until.min(from.saturating_add(MAX_COPIED_ROWS_BYTES));
    let store = local.machine.store();
    let rows = blocking(move || store.require_replica()?.export_rows(&RowRange { stream_id, positions })).await?;
    let data = rows
        .map_err(io_error)?
        .ok_or_else(|| io::Error::other("the replica does not have the requested data"))?;
    Ok(pb::CopyReply {
        crc32c: crc32c::crc32c(&data),
        data,
        ..pb::CopyReply::default()
    })
}
