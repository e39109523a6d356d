//! Lists by name: all streams, one level of the hierarchy, and a stream's forks.

use bytes::Bytes;
use prost::Message as _;
use weir_budget::Client;
use weir_consensus::peer::{MemoryPermit, Method, Status};
use weir_proto::entry as pb;
use weir_protocol::{Consistency, Fault, ListFilter, ListPage, ListRequest, StreamName};
use weir_storage::Moment;
use weir_storage::contract::Storage;

use super::Reader;
use crate::base::codec::{Malformed, list_from_pb, list_response_from_pb, list_response_to_pb, list_to_pb};
use crate::base::limits::{LISTED_BYTES, READ_TIMEOUT};
use crate::replication::group::faults::{NOT_SERVING, UNREACHABLE, plain_reply, read_reply};
use crate::replication::group::scope::Scope;

impl Reader {
    async fn list_remote(
        &self,
        client: &Client,
        request: &ListRequest,
        consistency: Consistency,
    ) -> Result<ListPage, Fault> {
        let request = list_to_pb(request, consistency);
        let reply: pb::ListReply = self
            .remote
            .ask_with(client, consistency, Method::List, &request, READ_TIMEOUT)
            .await?;
        list_response_from_pb(reply).map_err(|_| UNREACHABLE)?
    }

    /// One page of the group's streams.
    pub(crate) async fn list(
        &self,
        client: &Client,
        request: ListRequest,
        consistency: Consistency,
        permit: &mut MemoryPermit,
    ) -> Result<ListPage, Fault> {
        let result = self.list_local(request.clone(), consistency, permit).await;
        let remote = |consistency| self.list_remote(client, &request, consistency);
        self.with_failover(result, consistency, remote).await
    }

    async fn list_local(
        &self,
        request: ListRequest,
        consistency: Consistency,
        permit: &mut MemoryPermit,
    ) -> Result<ListPage, Fault> {
        let local = self.readable(consistency).await?.ok_or(NOT_SERVING)?;
        permit
            .acquire(LISTED_BYTES.saturating_mul(request.limit as u64))
            .await?;
        let now = local.now(&self.host.context.time);
        self.host
            .with_storage(&local, move |storage| {
                Scope::Whole.guard(storage, || storage.list_streams(&request, now))
            })
            .await?
    }

    /// One page with [`ListFilter::Level`].
    pub(crate) async fn list_level(
        &self,
        client: &Client,
        request: &ListRequest,
        bytes: usize,
        consistency: Consistency,
    ) -> Result<ListPage, Fault> {
        let result = self
            .list_level_local(request.clone(), bytes, consistency, &mut MemoryPermit::default())
            .await;
        let remote = |consistency| async move {
            let request = pb::ListLevelRequest {
                list: Some(list_to_pb(request, consistency)),
                bytes: bytes as u64,
            };
            list_response_from_pb(
                self.remote
                    .ask_with(client, consistency, Method::ListLevel, &request, READ_TIMEOUT)
                    .await?,
            )
            .map_err(|_| UNREACHABLE)?
        };
        self.with_failover(result, consistency, remote).await
    }

    async fn list_level_local(
        &self,
        request: ListRequest,
        bytes: usize,
        consistency: Consistency,
        permit: &mut MemoryPermit,
    ) -> Result<ListPage, Fault> {
        let local = self.readable(consistency).await?.ok_or(NOT_SERVING)?;
        permit
            .acquire(LISTED_BYTES.saturating_mul(request.limit as u64))
            .await?;
        let now = local.now(&self.host.context.time);
        self.host
            .with_storage(&local, move |storage| {
                Scope::Whole.guard(storage, || scan_level(storage, request, bytes, now))
            })
            .await?
    }

    pub(crate) async fn serve_list_level(
        &self,
        body: Bytes,
        permit: &mut MemoryPermit,
    ) -> Result<(Status, Bytes), Malformed> {
        let pb::ListLevelRequest { list, bytes } = pb::ListLevelRequest::decode(body)?;
        let (request, consistency) = list_from_pb(list.ok_or(Malformed)?)?;
        let bytes = usize::try_from(bytes).map_err(|_| Malformed)?;
        let page = self.list_level_local(request, bytes, consistency, permit).await;
        Ok(read_reply(page, list_response_to_pb))
    }

    /// See [`Storage::fork_names`].
    pub(crate) async fn fork_names(
        &self,
        client: &Client,
        source: &StreamName,
        request: &ListRequest,
        consistency: Consistency,
    ) -> Result<Vec<StreamName>, Fault> {
        let result = self
            .fork_names_local(
                source.clone(),
                request.clone(),
                consistency,
                &mut MemoryPermit::default(),
            )
            .await;
        let remote = |consistency| async move {
            let request = pb::ForkNamesRequest {
                list: Some(list_to_pb(request, consistency)),
                source: source.to_string(),
            };
            let pb::ForkNamesReply { names } = self
                .remote
                .ask_with(client, consistency, Method::ForkNames, &request, READ_TIMEOUT)
                .await?;
            names
                .iter()
                .map(|name| StreamName::new(name).map_err(|_| UNREACHABLE))
                .collect()
        };
        self.with_failover(result, consistency, remote).await
    }

    async fn fork_names_local(
        &self,
        source: StreamName,
        request: ListRequest,
        consistency: Consistency,
        permit: &mut MemoryPermit,
    ) -> Result<Vec<StreamName>, Fault> {
        let local = self.readable(consistency).await?.ok_or(NOT_SERVING)?;
        permit
            .acquire(LISTED_BYTES.saturating_mul(request.limit as u64))
            .await?;
        let scope = Scope::Slot(weir_protocol::slot::of_name(source.as_str()));
        let names = move |storage: &dyn Storage| scope.guard(storage, || Ok(storage.fork_names(&source, &request)?));
        self.host.with_storage(&local, names).await?
    }

    pub(crate) async fn serve_fork_names(
        &self,
        body: Bytes,
        permit: &mut MemoryPermit,
    ) -> Result<(Status, Bytes), Malformed> {
        let pb::ForkNamesRequest { list, source } = pb::ForkNamesRequest::decode(body)?;
        let (request, consistency) = list_from_pb(list.ok_or(Malformed)?)?;
        let source = StreamName::new(&source).map_err(|_| Malformed)?;
        let names = self.fork_names_local(source, request, consistency, permit).await;
        Ok(plain_reply(names.map(|names| pb::ForkNamesReply {
            names: names.iter().map(ToString::to_string).collect(),
        })))
    }

    pub(crate) async fn serve_list(
        &self,
        body: Bytes,
        permit: &mut MemoryPermit,
    ) -> Result<(Status, Bytes), Malformed> {
        let (request, consistency) = list_from_pb(pb::ListRequest::decode(body)?)?;
        let page = self.list_local(request, consistency, permit).await;
        Ok(read_reply(page, list_response_to_pb))
    }
}

/// Lists one level of the hierarchy. Seeks past each folder, so that its size does not matter.
fn scan_level(storage: &dyn Storage, request: ListRequest, bytes: usize, now: Moment) -> Result<ListPage, Fault> {
    let mut page = ListPage::default();
    let limit = request.limit;
    let mut next = ListRequest { limit: 1, ..request };
    while let Some(stream) = storage.list_streams(&next, now)?.streams.pop() {
        if page.streams.len() == limit {
            page.more = true;
            break;
        }
        next.after = Some(ListFilter::Level(bytes).skip(stream.name.as_str()));
        page.streams.push(stream);
    }
    Ok(page)
}
