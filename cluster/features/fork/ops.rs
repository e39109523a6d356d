//! Reads in one group for forks whose source is in another.

use bytes::Bytes;
use prost::Message as _;
use weir_budget::{Client, Held};
use weir_consensus::peer::{MemoryPermit, Method, Status};
use weir_proto::entry as pb;
use weir_protocol::{Consistency, Fault, Offset, ReadError};
use weir_storage::contract::Storage;
use weir_storage::features::tier::Blocks;
use weir_storage::{Fetched, RemoteRange};

use crate::base::codec::{Malformed, fetch_from_pb, fetch_to_pb, fetched_from_pb, fetched_to_pb};
use crate::base::limits::READ_TIMEOUT;
use crate::replication::group::{Group, NOT_SERVING, ONE_GROUP, UNREACHABLE, held_reply};

const MISSING: &str = "the source of a fork is missing";

/// Reads data of this group that a fork in another group inherited. That data never changes, so any replica that
/// has it can serve it without asking the leader.
pub(super) async fn fetch(
    client: &Client,
    group: &Group,
    range: &RemoteRange,
    from: Offset,
    max_bytes: u64,
    permit: &mut MemoryPermit,
) -> Result<Held<Fetched>, ReadError> {
    let result = fetch_local(client, group, range, from, max_bytes, permit).await;
    let remote = |_| async {
        let request = fetch_to_pb(range, from, max_bytes);
        // Inherited bytes never change.
        let reply: pb::FetchReply = group
            .remote
            .ask_with(client, Consistency::Eventual, Method::Fetch, &request, READ_TIMEOUT)
            .await?;
        let fetched = fetched_from_pb(reply).map_err(|_| UNREACHABLE)??;
        group.reader.admit_received(client, fetched, max_bytes)
    };
    group.reader.with_failover(result, Consistency::Eventual, remote).await
}

async fn fetch_local(
    client: &Client,
    group: &Group,
    range: &RemoteRange,
    from: Offset,
    max_bytes: u64,
    permit: &mut MemoryPermit,
) -> Result<Held<Fetched>, ReadError> {
    group.host.serving().ok_or(NOT_SERVING)?;
    permit.acquire(max_bytes).await?;
    let fetched = fetch_from_store(client, group, range, from, max_bytes, permit).await?;
    if *fetched != Fetched::Behind {
        return Ok(fetched);
    }
    permit.release();
    group.reader.barrier.pass().await?;
    permit.acquire(max_bytes).await?;
    match fetch_from_store(client, group, range, from, max_bytes, permit).await? {
        fetched if *fetched == Fetched::Behind => Err(Fault::Storage(MISSING.to_owned()).into()),
        fetched => Ok(fetched),
    }
}

async fn fetch_from_store(
    client: &Client,
    group: &Group,
    range: &RemoteRange,
    from: Offset,
    max_bytes: u64,
    permit: &mut MemoryPermit,
) -> Result<Held<Fetched>, ReadError> {
    let local = group.host.local().ok_or(NOT_SERVING)?;
    if let Some(fetched) = local
        .machine
        .with_replica_store(|store| store.try_fetch(range, from, max_bytes))
    {
        return fetched.map(Held::from);
    }
    let range = range.clone();
    let fetch = move |storage: &dyn Storage, blocks: &Blocks| {
        storage
            .replica()
            .ok_or(ONE_GROUP)?
            .fetch(&range, from, max_bytes, blocks)
    };
    group.reader.read_tiered(client, &local, max_bytes, permit, fetch).await
}

pub(crate) async fn serve_fetch(
    group: &Group,
    body: Bytes,
    permit: &mut MemoryPermit,
) -> Result<(Status, Bytes), Malformed> {
    let (range, from, max_bytes) = fetch_from_pb(&pb::FetchRequest::decode(body)?)?;
    let fetched = fetch_local(Client::node(), group, &range, from, max_bytes, permit).await;
    Ok(held_reply(fetched, fetched_to_pb))
}
