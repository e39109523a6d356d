//! Reads of a stream's messages and metadata.

use weir_budget::Client;
use weir_consensus::limits::RESPONSE_OVERHEAD_BYTES;
use weir_consensus::peer::{MemoryPermit, Method};
use weir_proto::entry as pb;
use weir_protocol::api::HeldRead;
use weir_protocol::{Consistency, Described, HeadError, Read, ReadError, ReadResult, StreamMetadata, StreamName};
use weir_storage::Inherited;
use weir_storage::contract::Storage;
use weir_storage::features::tier::Blocks;

use super::Reader;
use super::renew::renew;
use crate::base::codec::{head_response_from_pb, read_response_from_pb, read_to_pb};
use crate::base::limits::READ_TIMEOUT;
use crate::replication::group::faults::{NOT_SERVING, ONE_GROUP, UNREACHABLE};

impl Reader {
    async fn read_remote(&self, client: &Client, name: &StreamName, read: Read) -> Result<HeldRead, ReadError> {
        let request = read_to_pb(name, &read);
        let reply: pb::ReadReply = self
            .remote
            .ask_with(client, read.consistency, Method::Read, &request, READ_TIMEOUT)
            .await?;
        let result = read_response_from_pb(reply).map_err(|_| UNREACHABLE)??;
        self.admit_received(client, result, read.max_bytes)
    }

    async fn head_remote(
        &self,
        client: &Client,
        name: &StreamName,
        consistency: Consistency,
    ) -> Result<Described<StreamMetadata>, HeadError> {
        let request = pb::HeadRequest {
            name: name.to_string(),
            eventual: consistency == Consistency::Eventual,
        };
        let reply: pb::HeadReply = self
            .remote
            .ask_with(client, consistency, Method::Head, &request, READ_TIMEOUT)
            .await?;
        head_response_from_pb(reply).map_err(|_| UNREACHABLE)?
    }

    /// Reads from the local replica, or from a node that has one. Takes memory from `permit` only after the read
    /// barrier.
    pub(crate) async fn read(
        &self,
        client: &Client,
        name: &StreamName,
        read: Read,
        permit: &mut MemoryPermit,
    ) -> Result<HeldRead, ReadError> {
        let remote = |consistency| self.read_remote(client, name, Read { consistency, ..read });
        let mut forwarded_at = None;
        loop {
            let result = self.read_local(client, name, read, permit).await;
            let failover = self.with_failover_until_caught_up(result, read.consistency, remote, &mut forwarded_at);
            if let Some(result) = failover.await {
                return result;
            }
        }
    }

    pub(crate) async fn read_local(
        &self,
        client: &Client,
        name: &StreamName,
        read: Read,
        permit: &mut MemoryPermit,
    ) -> Result<HeldRead, ReadError> {
        let local = self.readable(read.consistency).await?.ok_or(NOT_SERVING)?;
        permit.acquire(read.max_bytes).await?;
        let at = local.read_time(&self.host.context.time);
        let now = at.now;
        let cached = local
            .machine
            .with_replica_store(|store| store.try_read(name, read.from, read.max_bytes, now));
        let result = if let Some(result) = cached {
            result?.into()
        } else {
            let name = name.clone();
            let Read { from, max_bytes, .. } = read;
            let read =
                move |storage: &dyn Storage, blocks: &Blocks| storage.read_tiered(&name, from, max_bytes, now, blocks);
            self.read_tiered(client, &local, max_bytes, permit, read).await?
        };
        // Renewing may take a while, so excess memory is returned first.
        permit.resize(response_bytes(&result));
        renew(client, self, name, read, at, result.ttl_deadline).await?;
        Ok(result)
    }

    /// Looks up a fork whose data begins in another group. Returns where that data is, and the fork's metadata. Renews
    /// the fork's TTL if `read` does.
    pub(crate) async fn inherited(
        &self,
        client: &Client,
        name: &StreamName,
        read: Read,
    ) -> Result<Described<Inherited>, ReadError> {
        let local = self.host.local().ok_or(NOT_SERVING)?;
        let at = local.read_time(&self.host.context.time);
        let owned_name = name.clone();
        let lookup = self.host.with_storage(&local, move |storage| {
            storage.replica().ok_or(ONE_GROUP)?.inherited(&owned_name, at.now)
        });
        let inherited = lookup.await??;
        renew(client, self, name, read, at, inherited.ttl_deadline).await?;
        Ok(inherited)
    }

    pub(crate) async fn head(
        &self,
        client: &Client,
        name: &StreamName,
        consistency: Consistency,
    ) -> Result<Described<StreamMetadata>, HeadError> {
        let remote = |consistency| self.head_remote(client, name, consistency);
        let mut forwarded_at = None;
        loop {
            let result = self.head_local(name, consistency).await;
            let failover = self.with_failover_until_caught_up(result, consistency, remote, &mut forwarded_at);
            if let Some(result) = failover.await {
                return result;
            }
        }
    }

    pub(super) async fn head_local(
        &self,
        name: &StreamName,
        consistency: Consistency,
    ) -> Result<Described<StreamMetadata>, HeadError> {
        let local = self.readable(consistency).await?.ok_or(NOT_SERVING)?;
        let now = local.now(&self.host.context.time);
        if let Some(result) = local.machine.with_replica_store(|store| store.try_head(name, now)) {
            return result;
        }
        let name = name.clone();
        self.host
            .with_storage(&local, move |storage| storage.head(&name, now))
            .await?
    }
}

/// Upper bound on the encoded size of a result that goes to another node. Each length takes up to five bytes.
fn response_bytes(result: &ReadResult) -> u64 {
    let runs = result.runs.iter();
    let bytes: usize = runs.map(|run| run.payload.len() + 5 * run.lengths.len()).sum();
    bytes as u64 + RESPONSE_OVERHEAD_BYTES
}
