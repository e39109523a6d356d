//! The operations on streams. Each goes to the stream's group, and forks between groups go to [`Forks`].
//!
//! | file | contents |
//! |---|---|
//! | `list` | lists of streams across groups |
//! | `trim`, `boundary` | a client's trim; the message boundary for a trim |
//! | `usage` | adds up the streams below a path |
//! | `child_totals` | the totals of the children that this node writes to, for a policy such as `users/*` |
//! | `quota` | refuses writes below a prefix whose quota is used up, if they would store something |
//! | `epoch` | the trait `StreamApi` on top of these, with new incarnations for all streams after a restore or a recovery |

mod boundary;
mod child_totals;
mod epoch;
mod list;
mod quota;
mod trim;
mod usage;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::Either;
use prost::Message as _;
use weir_budget::{Client, Held};
use weir_consensus::peer::{MemoryPermit, Status};
use weir_proto::entry as pb;
use weir_protocol::api::HeldRead;
use weir_protocol::import::{Imported, Part};
use weir_protocol::reason::FaultReason;
use weir_protocol::usage::PrefixUsage;
use weir_protocol::{
    Append, AppendError, Appended, Consistency, Create, CreateError, Created, DeleteError, Described, Fault, HeadError,
    Incarnation, ListFilter, ListPage, ListRequest, Offset, Precondition, Read, ReadError, ReadFrom, StreamMetadata,
    StreamName, TailWatch, TrimError, WriteOptions, WriteResult,
};
use weir_storage::command;
use weir_storage::features::tier::{BoundaryQuery, LocalBoundary};

use self::quota::Adds;
use self::quota::Quotas;
pub(crate) use self::usage::{add_up, serve_usage};
use crate::base::codec::{Malformed, read_from_pb, read_response_to_pb};
use crate::features::fork::Forks;
use crate::features::tier;
use crate::replication::group::{Group, held_reply};
use crate::replication::replicas::Router;

pub(crate) use boundary::round_down;
pub(crate) use epoch::{EpochStreams, new_epoch, random_epoch};

/// The streams of all groups.
pub(crate) struct ClusterStreams {
    pub(crate) router: Arc<Router>,
    pub(crate) forks: Arc<Forks>,
    pub(crate) quotas: Quotas,
}

impl ClusterStreams {
    pub(crate) fn new(router: Router) -> Self {
        let router = Arc::new(router);
        Self {
            forks: Arc::new(Forks::new(Arc::clone(&router))),
            quotas: Quotas::new(),
            router,
        }
    }

    /// Reads a stream of `group`, including what it inherited from other groups.
    async fn read_from(
        &self,
        client: &Client,
        group: &Group,
        name: &StreamName,
        mut read: Read,
        permit: &mut MemoryPermit,
    ) -> Result<HeldRead, ReadError> {
        loop {
            let result = match group.reader.read(client, name, read, permit).await {
                // Only a local replica returns this. Other nodes resolve it themselves.
                Err(ReadError::Elsewhere) => self.forks.read_inherited(client, group, name, read, permit).await,
                result => result,
            };
            if !matches!(result, Err(ReadError::Fault(Fault::Damaged { .. }))) || read.max_bytes <= 1 {
                return result;
            }
            // No replica has all of the range, but one may have its beginning.
            read.max_bytes = read.max_bytes.div_ceil(8);
        }
    }

    /// An append that a quota may refuse.
    async fn append_checked(
        &self,
        client: &Client,
        name: &StreamName,
        append: Append,
        options: WriteOptions,
    ) -> WriteResult<Appended, AppendError> {
        if let Err(refusal) = self.quotas.admit(name, Adds::Bytes).await {
            return self
                .deduplicate_only(client, name, append, options.precondition, refusal)
                .await;
        }
        self.router.append(client, name, append, options).await
    }

    /// Sends a boundary query to the group of its stream.
    async fn find_boundary(&self, client: &Client, query: BoundaryQuery) -> Option<LocalBoundary> {
        let group = self.router.group(&StreamName::new(&query.stream).ok()?).ok()?;
        tier::local_boundary(client, &group, &query).await.ok()
    }

    /// Serves a read for another node. A fork may have inherited data from groups that the other node does not know.
    pub(crate) async fn serve_read(
        &self,
        group: &Group,
        body: Bytes,
        permit: &mut MemoryPermit,
    ) -> Result<(Status, Bytes), Malformed> {
        let (name, read) = read_from_pb(&pb::ReadRequest::decode(body)?)?;
        let result = match group.reader.read_local(Client::node(), &name, read, permit).await {
            Err(ReadError::Elsewhere) => {
                self.forks
                    .read_inherited(Client::node(), group, &name, read, permit)
                    .await
            }
            result => result,
        };
        Ok(held_reply(result, read_response_to_pb))
    }
}

/// The operations of `StreamApi`, with the stored incarnations.
impl ClusterStreams {
    pub(crate) async fn create(
        &self,
        client: &Client,
        name: &StreamName,
        create: Create,
        options: WriteOptions,
    ) -> WriteResult<Created, CreateError> {
        if options.precondition.incarnation.is_none()
            && let Err(refusal) = self.admit_stream(name).await
        {
            return Box::pin(self.confirm_only(client, name, create, options, refusal)).await;
        }
        // With a precondition, a create can only confirm an existing fork, which does not involve the source.
        if let Some(request) = create.fork.clone()
            && options.precondition == Precondition::default()
        {
            return Ok(self.forks.create(client, name, create, options, &request).await?);
        }
        let create = command::Create::new(name.clone(), create);
        self.router.create(client, name, create, options).await
    }

    /// Whether the disks and the quotas allow another stream.
    async fn admit_stream(&self, name: &StreamName) -> Result<(), Fault> {
        if self.router.group(name).is_ok_and(|group| !group.leader.admit_stream()) {
            return Err(FaultReason::DiskLimit.fault());
        }
        self.quotas.admit(name, Adds::Stream).await
    }

    pub(crate) fn append(
        &self,
        client: &Client,
        name: &StreamName,
        append: Append,
        options: WriteOptions,
    ) -> impl Future<Output = WriteResult<Appended, AppendError>> + Send {
        if !append.payload.is_empty() && !self.quotas.admits(name, Adds::Bytes) {
            return Either::Left(Box::pin(self.append_checked(client, name, append, options)));
        }
        Either::Right(self.router.append(client, name, append, options))
    }

    pub(crate) async fn delete(
        &self,
        client: &Client,
        name: &StreamName,
        precondition: Precondition,
    ) -> WriteResult<(), DeleteError> {
        let delete = command::Delete::new(name.clone());
        self.router.write(client, name, delete, precondition).await
    }

    pub(crate) async fn trim(
        &self,
        client: &Client,
        name: &StreamName,
        before: ReadFrom,
        precondition: Precondition,
    ) -> WriteResult<Offset, TrimError> {
        trim::trim(client, self, name, before, precondition).await
    }

    pub(crate) async fn import(
        &self,
        client: &Client,
        name: &StreamName,
        part: Part,
    ) -> WriteResult<Imported, CreateError> {
        let may_create = part.incarnation.is_none() && part.offset == part.start;
        if may_create || !part.payload.is_empty() {
            let adds = if may_create { Adds::Stream } else { Adds::Bytes };
            self.quotas.admit(name, adds).await.map_err(CreateError::from)?;
        }
        let import = command::Import::new(name.clone(), part);
        self.router.propose(client, name, import).await
    }

    pub(crate) async fn cancel_import(&self, client: &Client, name: &StreamName, id: &str) -> Result<(), CreateError> {
        let cancel = command::CancelImport::new(name.clone(), id.to_owned());
        self.router.propose(client, name, cancel).await?
    }

    pub(crate) async fn head(
        &self,
        client: &Client,
        name: &StreamName,
        consistency: Consistency,
    ) -> Result<Described<StreamMetadata>, HeadError> {
        self.router
            .on(name, |group| async move {
                group.reader.head(client, name, consistency).await
            })
            .await
    }

    pub(crate) async fn read(&self, client: &Client, name: &StreamName, read: Read) -> Result<HeldRead, ReadError> {
        let routed = |read| {
            self.router.on(name, move |group| async move {
                self.read_from(client, &group, name, read, &mut MemoryPermit::default())
                    .await
            })
        };
        match routed(read).await {
            // A replica that lags may not know an offset that another replica returned, or may still have an earlier stream
            // of that name. Only an up-to-date one can refuse the offset.
            Err(error)
                if read.consistency == Consistency::Eventual
                    && matches!(read.from, ReadFrom::At(_))
                    && !matches!(error, ReadError::Fault(_)) =>
            {
                let consistency = Consistency::Linearizable;
                Box::pin(routed(Read { consistency, ..read })).await
            }
            response => response,
        }
    }

    pub(crate) async fn local_boundary(
        &self,
        client: &Client,
        name: &StreamName,
        incarnation: Incarnation,
        range: Range<Offset>,
    ) -> Option<Offset> {
        let query = BoundaryQuery::new(name, incarnation.id, range.start.position()..range.end.position());
        let mut next = Some(query);
        let mut position = None;
        while let Some(query) = next {
            let reply = self.find_boundary(client, query).await.unwrap_or_default();
            next = reply.elsewhere;
            position = reply.position.or(position);
        }
        position.and_then(Offset::new)
    }

    pub(crate) async fn usage(&self, client: &Client, path: &str) -> Result<Held<PrefixUsage>, Fault> {
        usage::of_path(client, self, path).await
    }

    pub(crate) fn is_cut_off(&self, name: &StreamName) -> bool {
        self.router
            .group(name)
            .is_ok_and(|group| group.leader.may_miss_changes())
    }

    pub(crate) async fn watch(&self, name: &StreamName) -> Result<Box<dyn TailWatch>, ReadError> {
        let slot = weir_protocol::slot::of_name(name.as_str());
        let watch = |group: Arc<Group>| {
            // A fence ends only the watches that already exist, so check for one after subscribing.
            let watch = group.reader.watch(name);
            if group.reader.has_lost(slot) {
                return std::future::ready(Err(weir_storage::features::split::WRONG_GROUP));
            }
            std::future::ready(Ok(watch))
        };
        Ok(self.router.on_slot(slot, watch).await?)
    }

    pub(crate) async fn list(
        &self,
        client: &Client,
        request: ListRequest,
        filter: &ListFilter,
        consistency: Consistency,
    ) -> Result<Held<ListPage>, Fault> {
        list::page(client, &self.router, request, filter, consistency).await
    }
}
