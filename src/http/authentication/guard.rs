//! Checks the permissions of every operation. With authentication, handlers reach the streams only through [`Guard`].

use std::ops;
use std::pin::Pin;
use std::sync::Arc;

use async_trait::async_trait;
use weir_auth::{LiveRead, Range, Right, Use};
use weir_budget::{Client, Held};
use weir_protocol::api::{Appending, HeldRead, StreamApi};
use weir_protocol::import::{Imported, Part};
use weir_protocol::list_filter::{by_update, merge_by_update};
use weir_protocol::usage::PrefixUsage;
use weir_protocol::{
    Append, AppendError, Consistency, Create, CreateError, Created, DeleteError, Described, Fault, HeadError,
    Incarnation, ListFilter, ListPage, ListRequest, Offset, Precondition, Read, ReadError, ReadFrom, StreamMetadata,
    StreamName, TailEvent, TailWatch, Timestamp, TrimError, WriteOptions, WriteResult,
};

use super::session::Session;

/// Any one of these permissions shows a stream's metadata. Writers learn it from the responses to their writes as well.
const METADATA: [Right; 3] = [Right::Read, Right::Append, Right::Create];

/// The streams, restricted to what a session's permissions allow.
#[derive(Clone)]
pub(crate) struct Guard {
    pub(crate) streams: Arc<dyn StreamApi>,
    pub(crate) session: Arc<Session>,
}

/// Whether a session may create this stream. A fork contains its source's messages, so it needs permission to read them.
pub(crate) fn check_create(session: &Session, name: &StreamName, create: &Create) -> Result<(), Fault> {
    session.require(Right::Create, name.as_str())?;
    match &create.fork {
        Some(fork) => session.require(Right::Read, fork.source.as_str()),
        None => Ok(()),
    }
}

/// Whether a session may append to this stream. A close ends it for all writers, so a guest who may only append cannot do that.
pub(crate) fn check_append(session: &Session, name: &StreamName, append: &Append) -> Result<(), Fault> {
    session.require(Right::Append, name.as_str())?;
    if append.close {
        session.require_any(&[Right::Create, Right::Delete], name.as_str())?;
    }
    Ok(())
}

/// Whether a session may import into this stream.
pub(crate) fn check_import(session: &Session, name: &StreamName) -> Result<(), Fault> {
    session.require(Right::Create, name.as_str())?;
    session.require(Right::Append, name.as_str())
}

/// Whether a session may delete or trim this stream.
pub(crate) fn check_delete(session: &Session, name: &StreamName) -> Result<(), Fault> {
    session.require(Right::Delete, name.as_str())
}

#[async_trait]
impl StreamApi for Guard {
    async fn create(
        &self,
        client: &Client,
        name: &StreamName,
        create: Create,
        options: WriteOptions,
    ) -> WriteResult<Created, CreateError> {
        check_create(&self.session, name, &create).map_err(CreateError::from)?;
        self.session.spend(Use::Create).map_err(CreateError::from)?;
        self.streams.create(client, name, create, options).await
    }

    fn append<'a>(
        &'a self,
        client: &'a Client,
        name: &'a StreamName,
        append: Append,
        options: WriteOptions,
    ) -> Appending<'a> {
        match check_append(&self.session, name, &append) {
            Ok(()) => self.streams.append(client, name, append, options),
            Err(fault) => Box::pin(std::future::ready(Err(AppendError::from(fault).into()))),
        }
    }

    async fn delete(
        &self,
        client: &Client,
        name: &StreamName,
        precondition: Precondition,
    ) -> WriteResult<(), DeleteError> {
        check_delete(&self.session, name).map_err(DeleteError::from)?;
        self.streams.delete(client, name, precondition).await
    }

    async fn trim(
        &self,
        client: &Client,
        name: &StreamName,
        before: ReadFrom,
        precondition: Precondition,
    ) -> WriteResult<Offset, TrimError> {
        check_delete(&self.session, name).map_err(TrimError::from)?;
        self.streams.trim(client, name, before, precondition).await
    }

    async fn import(&self, client: &Client, name: &StreamName, part: Part) -> WriteResult<Imported, CreateError> {
        check_import(&self.session, name).map_err(CreateError::from)?;
        if part.offset == part.start {
            self.session.spend(Use::Create).map_err(CreateError::from)?;
        }
        self.streams.import(client, name, part).await
    }

    async fn cancel_import(&self, client: &Client, name: &StreamName, id: &str) -> Result<(), CreateError> {
        check_import(&self.session, name)?;
        self.streams.cancel_import(client, name, id).await
    }

    async fn head(
        &self,
        client: &Client,
        name: &StreamName,
        consistency: Consistency,
    ) -> Result<Described<StreamMetadata>, HeadError> {
        self.session.require_any(&METADATA, name.as_str())?;
        self.streams.head(client, name, consistency).await
    }

    async fn read(&self, client: &Client, name: &StreamName, read: Read) -> Result<HeldRead, ReadError> {
        self.session.require(Right::Read, name.as_str())?;
        // Handlers count what they send: one response may take several reads.
        self.streams.read(client, name, read).await
    }

    async fn local_boundary(
        &self,
        client: &Client,
        name: &StreamName,
        incarnation: Incarnation,
        range: ops::Range<Offset>,
    ) -> Option<Offset> {
        self.session.require(Right::Read, name.as_str()).ok()?;
        self.streams.local_boundary(client, name, incarnation, range).await
    }

    async fn usage(&self, client: &Client, path: &str) -> Result<Held<PrefixUsage>, Fault> {
        self.session.require_below(Right::Read, path)?;
        self.streams.usage(client, path).await
    }

    fn is_cut_off(&self, name: &StreamName) -> bool {
        self.streams.is_cut_off(name)
    }

    async fn watch(&self, name: &StreamName) -> Result<Box<dyn TailWatch>, ReadError> {
        self.session.require(Right::Read, name.as_str())?;
        let session = Arc::clone(&self.session);
        let live_read = session.begin_live_read()?;
        Ok(Box::new(GuardedWatch {
            watch: self.streams.watch(name).await?,
            end: Some(Box::pin(async move { session.ended().await })),
            _live_read: live_read,
        }))
    }

    /// Lists only what the session may read, range by range, so that a page costs the same however many other streams there
    /// are.
    async fn list(
        &self,
        client: &Client,
        mut request: ListRequest,
        filter: &ListFilter,
        consistency: Consistency,
    ) -> Result<Held<ListPage>, Fault> {
        if let ListFilter::ForksOf(source) = filter {
            self.session.require(Right::Read, source.as_str())?;
        }
        let ranges = self.session.ranges(Right::Read)?;
        let grants = &self.session.login().grants;
        let mut page = Held::from(ListPage::default());
        for range in ranges {
            if let ListFilter::Updated(updated_at) = filter {
                self.merge_updated(client, &mut page, &request, &range, *updated_at, consistency)
                    .await?;
                continue;
            }
            let left = request.limit - page.streams.len();
            let Some(part) = within(&request, &range, left.max(1)) else {
                continue;
            };
            let mut listed = page
                .followed_by(self.streams.list(client, part, filter, consistency))
                .await?;
            if let Range::Name(name) = &range {
                listed.streams.retain(|stream| stream.name.as_str() == name);
                listed.more = false;
            }
            page.more = listed.more || (left == 0 && !listed.streams.is_empty());
            if left > 0 {
                page.streams.extend(listed.streams);
            }
            if page.more {
                break;
            }
            // The next range may lie in the same folder.
            if let Some(last) = page.streams.last() {
                request.after = Some(filter.skip(last.name.as_str()));
            }
        }
        for stream in &mut page.streams {
            let fork = &mut stream.metadata.fork;
            if fork
                .as_ref()
                .is_some_and(|(source, _)| !grants.allow(Right::Read, source.as_str()))
            {
                *fork = None;
            }
        }
        Ok(page)
    }
}

impl Guard {
    /// Adds the streams in `range` to a page by last update.
    async fn merge_updated(
        &self,
        client: &Client,
        page: &mut Held<ListPage>,
        request: &ListRequest,
        range: &Range,
        updated_at: Option<Timestamp>,
        consistency: Consistency,
    ) -> Result<(), Fault> {
        let from_start = ListRequest {
            after: None,
            ..request.clone()
        };
        let Some(mut part) = within(&from_start, range, request.limit) else {
            return Ok(());
        };
        let listed = if let Range::Name(name) = range {
            let last = updated_at.map(std::cmp::Reverse).zip(request.after.as_deref());
            let list = self.streams.list(client, part, &ListFilter::All, consistency);
            let mut streams = page.followed_by(list).await?.streams;
            streams.retain(|stream| stream.name.as_str() == name && Some(by_update(stream)) > last);
            ListPage { streams, more: false }
        } else {
            part.after.clone_from(&request.after);
            let filter = ListFilter::Updated(updated_at);
            page.followed_by(self.streams.list(client, part, &filter, consistency))
                .await?
        };
        merge_by_update(page, listed, request.limit);
        Ok(())
    }
}

/// The part of a list that lies in `range`. `None` if there is none.
pub(crate) fn within(request: &ListRequest, range: &Range, limit: usize) -> Option<ListRequest> {
    let start = range.start();
    let prefix = request.prefix.as_str();
    let after = request.after.as_deref();
    match range {
        Range::Name(name) if !name.starts_with(prefix) || after.is_some_and(|after| after >= name.as_str()) => None,
        // A list has no exact match. The name itself is the first of those that begin with it.
        Range::Name(name) => Some(ListRequest {
            prefix: name.clone(),
            after: None,
            limit: 1,
            with_expired: request.with_expired,
        }),
        Range::Prefix(_) if !start.starts_with(prefix) && !prefix.starts_with(start) => None,
        Range::Prefix(_) => {
            let longer_prefix = if prefix.len() > start.len() { prefix } else { start };
            Some(ListRequest {
                prefix: longer_prefix.to_owned(),
                after: request.after.clone(),
                limit,
                with_expired: request.with_expired,
            })
        }
    }
}

/// A watch that ends with its session.
struct GuardedWatch {
    watch: Box<dyn TailWatch>,
    /// `None` after the session has ended.
    end: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    _live_read: Option<LiveRead>,
}

#[async_trait]
impl TailWatch for GuardedWatch {
    async fn changed(&mut self) -> TailEvent {
        let Some(end) = &mut self.end else {
            return TailEvent::Gone;
        };
        tokio::select! {
            biased;
            () = end => self.end = None,
            event = self.watch.changed() => return event,
        }
        TailEvent::Gone
    }
}
