//! What a group does for forks whose source is in another group.

use bytes::Bytes;
use prost::Message as _;
use weir_consensus::peer::{MemoryPermit, Method, Status};
use weir_proto::entry as pb;
use weir_protocol::{Consistency, Fault, Offset, Read, ReadError, StreamName, Windowed};
use weir_storage::tier::Blocks;
use weir_storage::{Fetched, Inherited, Reference, ReferenceCursor, ReferencePage, RemoteRange, Storage};

use super::failover::{NOT_SERVING, read_reply};
use super::remote::NOBODY;
use super::{Group, renew};
use crate::codec::{Malformed, fetch_from_pb, fetch_to_pb, fetched_from_pb, fetched_to_pb};
use crate::limits::READ_TIMEOUT;

const MISSING: &str = "the source of a fork is missing";
const ONE_GROUP: Fault = Fault::Unavailable("this backend has no streams of several groups");

impl Group {
    /// Whether the local replica leads.
    pub(crate) fn leads(&self) -> bool {
        self.local().is_some_and(|local| local.replica.is_leader())
    }

    /// Looks up a fork whose data begins in another group. Returns where that data is, and the fork's metadata. Renews
    /// the fork's TTL if `read` does.
    pub(crate) async fn inherited(&self, name: &StreamName, read: Read) -> Result<Windowed<Inherited>, ReadError> {
        let local = self.local().ok_or(NOT_SERVING)?;
        let at = local.read_time(&self.context.time);
        let wanted = name.clone();
        let inherited = self.with_storage(&local, move |storage| {
            storage.replica().ok_or(ONE_GROUP)?.inherited(&wanted, at.now)
        });
        let inherited = inherited.await??;
        renew::renew(self, name, read, (at, inherited.ttl_deadline)).await?;
        Ok(inherited)
    }

    /// Reads data of this group that a fork in another group inherited. That data never changes, so any replica that
    /// has it can serve it without asking the leader.
    pub(crate) async fn fetch(
        &self,
        place: &RemoteRange,
        from: Offset,
        max_bytes: u64,
        permit: &mut MemoryPermit,
    ) -> Result<Fetched, ReadError> {
        let result = self.fetch_local(place, from, max_bytes, permit).await;
        let remote = |_| async {
            let request = fetch_to_pb(place, from, max_bytes);
            let reply: pb::FetchReply = self.ask(Method::Fetch, &request, READ_TIMEOUT).await?;
            fetched_from_pb(reply).map_err(|_| NOBODY)?
        };
        self.with_failover(result, Consistency::Eventual, remote).await
    }

    async fn fetch_local(
        &self,
        place: &RemoteRange,
        from: Offset,
        max_bytes: u64,
        permit: &mut MemoryPermit,
    ) -> Result<Fetched, ReadError> {
        self.serving().ok_or(NOT_SERVING)?;
        permit.acquire(max_bytes).await?;
        let fetched = self.fetch_here(place, from, max_bytes, permit).await?;
        if fetched != Fetched::Behind {
            return Ok(fetched);
        }
        permit.release();
        self.barrier().await?;
        permit.acquire(max_bytes).await?;
        match self.fetch_here(place, from, max_bytes, permit).await? {
            Fetched::Behind => Err(Fault::Storage(MISSING.to_owned()).into()),
            fetched => Ok(fetched),
        }
    }

    async fn fetch_here(
        &self,
        place: &RemoteRange,
        from: Offset,
        max_bytes: u64,
        permit: &mut MemoryPermit,
    ) -> Result<Fetched, ReadError> {
        let local = self.local().ok_or(NOT_SERVING)?;
        let place = place.clone();
        let fetch = move |storage: &dyn Storage, blocks: &Blocks| {
            storage
                .replica()
                .ok_or(ONE_GROUP)?
                .fetch(&place, from, max_bytes, blocks)
        };
        self.read_tiered(&local, max_bytes, permit, fetch).await
    }

    pub(super) async fn serve_fetch(
        &self,
        body: Bytes,
        permit: &mut MemoryPermit,
    ) -> Result<(Status, Bytes), Malformed> {
        let (place, from, max_bytes) = fetch_from_pb(&pb::FetchRequest::decode(body)?)?;
        Ok(read_reply(
            self.fetch_local(&place, from, max_bytes, permit).await,
            fetched_to_pb,
        ))
    }

    /// Pending releases in the local replica's outbox.
    pub(crate) async fn outbox(&self, limit: usize) -> Result<Vec<Reference>, Fault> {
        self.read_replica_store(move |storage| storage.outbox(limit)).await
    }

    /// References to streams of the local replica.
    pub(crate) async fn references(
        &self,
        after: Option<ReferenceCursor>,
        limit: usize,
    ) -> Result<ReferencePage, Fault> {
        self.read_replica_store(move |storage| storage.references(after.as_ref(), limit))
            .await
    }
}
