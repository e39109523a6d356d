//! Commands and reads of the cold tier in one group.

use bytes::Bytes;
use prost::Message as _;
use weir_budget::Client;
use weir_consensus::peer::{Method, Status};
use weir_protocol::Fault;
use weir_protocol::reason::FaultReason;
use weir_storage::features::tier::{self, BoundaryQuery, LocalBoundary};

use crate::base::codec::Malformed;
use crate::base::limits::READ_TIMEOUT;
use crate::replication::group::{Group, NOT_SERVING, plain_reply};

/// Finds a boundary in the local replica, or on a node that has one. A boundary never moves, so any replica will do.
pub(crate) async fn local_boundary(
    client: &Client,
    group: &Group,
    query: &BoundaryQuery,
) -> Result<LocalBoundary, Fault> {
    match local_boundary_here(group, query.clone()).await {
        Err(fault) if FaultReason::NotServing.caused(&fault) => {
            group
                .remote
                .ask(client, Method::LocalBoundary, query, READ_TIMEOUT)
                .await
        }
        result => result,
    }
}

async fn local_boundary_here(group: &Group, query: BoundaryQuery) -> Result<LocalBoundary, Fault> {
    let local = group.host.serving().ok_or(NOT_SERVING)?;
    if let Some(boundary) = local
        .machine
        .with_replica_store(|store| store.try_local_boundary(&query))
    {
        return Ok(boundary);
    }
    drop(local);
    group
        .host
        .read_replica_store(move |storage| storage.scan(|view| tier::local_boundary(view, &query)))
        .await
}

pub(crate) async fn serve_local_boundary(group: &Group, body: Bytes) -> Result<(Status, Bytes), Malformed> {
    let query = BoundaryQuery::decode(body)?;
    Ok(plain_reply(local_boundary_here(group, query).await))
}
