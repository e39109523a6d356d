//! The most recently updated streams of one group. No index has that order, as every append would change it.

use bytes::Bytes;
use prost::Message as _;
use weir_budget::Client;
use weir_consensus::peer::{MemoryPermit, Method, Status};
use weir_proto::entry as pb;
use weir_protocol::list_filter::{by_update, merge_by_update};
use weir_protocol::{Consistency, Fault, ListPage, ListRequest, Timestamp};
use weir_storage::Moment;
use weir_storage::contract::Storage;

use super::Reader;
use crate::base::codec::{Malformed, list_from_pb, list_response_from_pb, list_response_to_pb, list_to_pb};
use crate::base::limits::{LISTED_BYTES, LISTED_PER_STEP, READ_TIMEOUT};
use crate::replication::group::faults::{NOT_SERVING, UNREACHABLE, plain_reply};
use crate::replication::group::scope::Scope;

/// A page, and how many streams were read for it.
type Scanned = (ListPage, u64);

fn scan(
    storage: &dyn Storage,
    request: &ListRequest,
    updated_at: Option<Timestamp>,
    budget: u64,
    now: Moment,
) -> Result<Scanned, Fault> {
    let last = updated_at.map(std::cmp::Reverse).zip(request.after.as_deref());
    let mut next = ListRequest {
        after: None,
        limit: LISTED_PER_STEP,
        ..request.clone()
    };
    let mut page = ListPage::default();
    let mut scanned = 0;
    loop {
        let mut part = storage.list_streams(&next, now)?;
        scanned += part.streams.len() as u64;
        next.after = if part.more {
            part.streams.last().map(|stream| stream.name.to_string())
        } else {
            None
        };
        part.more = false;
        part.streams.retain(|stream| Some(by_update(stream)) > last);
        merge_by_update(&mut page, part, request.limit);
        if next.after.is_none() || scanned > budget {
            return Ok((page, scanned));
        }
    }
}

impl Reader {
    /// One page with [`weir_protocol::ListFilter::Updated`]. The page is incomplete if more than `budget` streams were read.
    pub(crate) async fn list_updated(
        &self,
        client: &Client,
        request: &ListRequest,
        updated_at: Option<Timestamp>,
        budget: u64,
        consistency: Consistency,
    ) -> Result<Scanned, Fault> {
        let permit = &mut MemoryPermit::default();
        let result = self
            .list_updated_local(request.clone(), updated_at, budget, consistency, permit)
            .await;
        let remote = |consistency| async move {
            let request = pb::ListUpdatedRequest {
                list: Some(list_to_pb(request, consistency)),
                updated_at: updated_at.map(Timestamp::as_millis),
                budget,
            };
            let reply: pb::ListUpdatedReply = self
                .remote
                .ask_with(client, consistency, Method::ListUpdated, &request, READ_TIMEOUT)
                .await?;
            let page = list_response_from_pb(reply.list.unwrap_or_default()).map_err(|_| UNREACHABLE)?;
            Ok((page?, reply.scanned))
        };
        self.with_failover(result, consistency, remote).await
    }

    async fn list_updated_local(
        &self,
        request: ListRequest,
        updated_at: Option<Timestamp>,
        budget: u64,
        consistency: Consistency,
        permit: &mut MemoryPermit,
    ) -> Result<Scanned, Fault> {
        let local = self.readable(consistency).await?.ok_or(NOT_SERVING)?;
        let max_streams = request.limit.saturating_add(LISTED_PER_STEP) as u64;
        permit.acquire(LISTED_BYTES.saturating_mul(max_streams)).await?;
        let now = local.now(&self.host.context.time);
        let read = move |storage: &dyn Storage| {
            Scope::Whole.guard(storage, || scan(storage, &request, updated_at, budget, now))
        };
        self.host.with_storage(&local, read).await?
    }

    pub(crate) async fn serve_list_updated(
        &self,
        body: Bytes,
        permit: &mut MemoryPermit,
    ) -> Result<(Status, Bytes), Malformed> {
        let message = pb::ListUpdatedRequest::decode(body)?;
        let (request, consistency) = list_from_pb(message.list.ok_or(Malformed)?)?;
        let updated_at = message.updated_at.map(Timestamp::from_millis);
        let result = self
            .list_updated_local(request, updated_at, message.budget, consistency, permit)
            .await;
        Ok(plain_reply(result.map(|(page, scanned)| pb::ListUpdatedReply {
            list: Some(list_response_to_pb(Ok(page))),
            scanned,
        })))
    }
}
