//! The model: streams in the simplest possible form. A stream is a vector of messages, and a fork copies those that it
//! inherits. There are no indexes, only linear searches.

use std::collections::BTreeMap;

use weir_protocol::reason::{FaultReason, Mismatch};
use weir_protocol::{
    Append, AppendError, Appended, ContentType, Create, CreateError, CreateStreamResult, Created, DeleteError, Fault,
    Feature, ForkRequest, HeadError, Incarnation, Lifetime, ListPage, ListRequest, Offset, ProducerAck, ReadError,
    ReadFrom, Retention, StreamMetadata, StreamName, StreamSummary, TailEvent, Timestamp,
};
use weir_storage::command::{Change, Command, Expired, Reply, Target};
use weir_storage::{Moment, RulesVersion, Storage};

use super::retention::{Kept, Policies};
use crate::support;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Life {
    Live,
    Deleted,
    Expired,
}

#[derive(Debug, Clone)]
pub(crate) struct Stream {
    pub(super) id: u64,
    pub(super) life: Life,
    pub(crate) content_type: ContentType,
    pub(super) lifetime: Lifetime,
    created: Timestamp,
    updated: Timestamp,
    touched: Timestamp,
    /// All messages as they are stored, inherited ones first.
    pub(crate) messages: Vec<Vec<u8>>,
    inherited: usize,
    pub(crate) closed: bool,
    closed_by: Option<(String, u64, u64)>,
    /// Epoch and last sequence number by producer.
    pub(crate) producers: BTreeMap<String, (u64, u64)>,
    last_seq: Option<String>,
    /// The request, the source's id, and whether the lifetime was inherited.
    fork: Option<(ForkRequest, u64, bool)>,
    pub(super) kept: Kept,
    /// The body of its create, if the rules record that.
    created_with: Option<Vec<u8>>,
}

impl Stream {
    pub(crate) fn tail(&self) -> u64 {
        bytes(&self.messages)
    }

    pub(super) fn source_id(&self) -> Option<u64> {
        self.fork.as_ref().map(|(_, source, _)| *source)
    }

    pub(super) fn base(&self) -> u64 {
        bytes(&self.messages[..self.inherited])
    }

    /// Milliseconds until it expires, unless it is renewed.
    fn left(&self, now: Moment) -> Option<i128> {
        let (end, now) = match self.lifetime {
            _ if self.kept.is_held => return None,
            Lifetime::Forever => return None,
            Lifetime::Ttl(seconds) => (self.touched.as_millis() + seconds * 1000, now.steady),
            Lifetime::ExpiresAt(at) => (at.as_millis(), now.wall),
        };
        Some(i128::from(end) - i128::from(now.as_millis()))
    }

    /// When it expires, on the wall clock.
    fn deadline(&self, now: Moment) -> Option<Timestamp> {
        let at = i128::from(now.wall.as_millis()) + self.left(now)?;
        Some(Timestamp::from_millis(u64::try_from(at).unwrap()))
    }

    pub(super) fn is_over(&self, now: Moment) -> bool {
        match self.life {
            Life::Live => self.left(now).is_some_and(|left| left <= 0),
            Life::Deleted => false,
            Life::Expired => true,
        }
    }

    /// Whether its instant has passed for certain, or as much time as it was given.
    fn has_surely_ended(&self, now: Moment) -> bool {
        let Lifetime::ExpiresAt(end) = self.lifetime else {
            return true;
        };
        let lived =
            self.touched.as_millis() + end.as_millis() <= now.steady.as_millis() + self.created.as_millis() + 1000;
        now.settled >= end || end > self.created && lived
    }

    fn lifetime_at(&self, now: Moment) -> Lifetime {
        match self.lifetime {
            Lifetime::ExpiresAt(end) if self.kept.is_held && end <= now.wall => Lifetime::Forever,
            lifetime => lifetime,
        }
    }

    pub(super) fn renew(&mut self, at: Moment) {
        if matches!(self.lifetime, Lifetime::Ttl(_)) {
            self.touched = self.touched.max(at.steady);
        }
    }

    /// The messages from `position` on, and whether the first one was cut.
    fn from(&self, position: u64) -> (Vec<Vec<u8>>, bool) {
        let mut left = usize::try_from(position).unwrap();
        let mut rest = self.messages.iter();
        while left > 0 {
            let message = rest.next().unwrap();
            if message.len() > left {
                let mut messages = vec![message[left..].to_vec()];
                messages.extend(rest.cloned());
                return (messages, true);
            }
            left -= message.len();
        }
        (rest.cloned().collect(), false)
    }

    fn metadata(&self, now: Moment) -> StreamMetadata {
        StreamMetadata {
            history: weir_protocol::History::default(),
            incarnation: self.incarnation(),
            content_type: self.content_type.clone(),
            lifetime: self.lifetime_at(now),
            next_offset: offset(self.tail()),
            closed: self.closed,
            total_bytes: self.tail() - self.base().max(self.kept.earliest),
            message_count: (self.messages.len() - self.inherited) as u64,
            updated_at: self.updated,
            expires_at: self.deadline(now),
            fork: self
                .fork
                .as_ref()
                .map(|(request, ..)| (request.source.clone(), offset(self.base()))),
        }
    }

    fn incarnation(&self) -> Incarnation {
        Incarnation {
            id: self.id,
            created_at: self.created,
        }
    }
}

fn bytes(messages: &[Vec<u8>]) -> u64 {
    messages.iter().map(|message| message.len() as u64).sum()
}

fn offset(position: u64) -> Offset {
    Offset::new(position).unwrap()
}

fn messages(payload: &weir_protocol::Payload) -> Vec<Vec<u8>> {
    let mut rest = &payload.bytes()[..];
    let mut messages = Vec::new();
    for length in payload.lengths().iter() {
        let (message, after) = rest.split_at(length as usize);
        messages.push(message.to_vec());
        rest = after;
    }
    messages
}

/// The result of a read.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Seen {
    pub(crate) incarnation: Incarnation,
    pub(crate) content_type: ContentType,
    pub(crate) start: Offset,
    pub(crate) messages: Vec<Vec<u8>>,
    pub(crate) next_offset: Offset,
    pub(crate) at_tail: bool,
    pub(crate) closed: bool,
    pub(crate) ttl_deadline: Option<Timestamp>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct World {
    pub(crate) streams: BTreeMap<StreamName, Stream>,
    ids: u64,
    changes: Vec<Change>,
    pub(super) rules: RulesVersion,
    pub(super) policies: Policies,
}

impl World {
    pub(crate) fn apply(&mut self, at: Moment, command: &Command) -> Reply {
        let target = Target::Unchecked;
        match command {
            Command::Create(create) => {
                Reply::Create(target.reply(self.create(&create.name, &create.request, create.window.retention, at)))
            }
            Command::Trim(trim) => Reply::Trim(target.reply(self.trim(&trim.name, trim.before, at))),
            Command::Retention(command) => Reply::Retention(self.policies.apply(command, at)),
            Command::Append(append) => Reply::Append(target.reply(self.append(&append.name, &append.request, at))),
            Command::Delete(delete) => Reply::Delete(target.reply(self.delete(&delete.name, at))),
            Command::Touch(touch) => {
                if let Some(stream) = self
                    .streams
                    .get_mut(&touch.name)
                    .filter(|stream| stream.life == Life::Live)
                    && !stream.is_over(at)
                {
                    stream.renew(at);
                }
                Reply::Touch(())
            }
            Command::Expire(expire) => Reply::Expire(self.expire(expire.cutoff, at)),
            Command::Upgrade(upgrade) => {
                self.rules = upgrade.rules;
                Reply::Upgrade(())
            }
            other => unreachable!("the model has no {other:?}"),
        }
    }

    /// The events since the last call.
    pub(crate) fn take_changes(&mut self) -> Vec<Change> {
        std::mem::take(&mut self.changes)
    }

    fn notify(&mut self, name: &StreamName, event: TailEvent) {
        self.changes.push(Change {
            name: name.clone(),
            event,
        });
    }

    fn notify_tail(&mut self, name: &StreamName) {
        let stream = &self.streams[name];
        let event = TailEvent::Tail {
            next_offset: offset(stream.tail()),
            closed: stream.closed,
        };
        self.notify(name, event);
    }

    fn has_forks(&self, id: u64) -> bool {
        self.streams.values().any(|stream| stream.source_id() == Some(id))
    }

    /// Deletes or expires a stream, and removes all tombstones without forks.
    fn end(&mut self, name: &StreamName, life: Life) {
        self.notify(name, TailEvent::Gone);
        self.streams.get_mut(name).unwrap().life = life;
        while let Some(idle) = self.idle() {
            self.streams.remove(&idle);
        }
    }

    fn idle(&self) -> Option<StreamName> {
        let mut ended = self.streams.iter().filter(|(_, stream)| stream.life != Life::Live);
        ended
            .find(|(_, stream)| !self.has_forks(stream.id))
            .map(|(name, _)| name.clone())
    }

    fn create(
        &mut self,
        name: &StreamName,
        create: &Create,
        limits: Retention,
        at: Moment,
    ) -> Result<Created, CreateError> {
        if let Some(stream) = self.streams.get_mut(name) {
            if !stream.is_over(at) {
                let confirmed = confirm(stream, create, limits)?;
                if self.rules.number() > 1 {
                    stream.renew(at);
                }
                return Ok(confirmed);
            }
            let stream = &self.streams[name];
            if self.rules.number() > 3 && stream.life == Life::Live {
                if matches!(create.lifetime, Lifetime::ExpiresAt(_)) && create.lifetime == stream.lifetime {
                    return confirm(stream, create, limits);
                }
                if !stream.has_surely_ended(at) {
                    return Err(CreateError::Fault(Fault::Unavailable(FaultReason::UnsettledEnd)));
                }
            }
            if self.has_forks(stream.id) {
                return Err(CreateError::NameHeld);
            }
            self.end(name, Life::Expired);
        }
        let mut stream = Stream {
            id: 0,
            life: Life::Live,
            content_type: create.content_type.clone().unwrap_or_else(ContentType::octet_stream),
            lifetime: create.lifetime,
            created: at.wall,
            updated: at.wall,
            touched: at.steady,
            messages: Vec::new(),
            inherited: 0,
            closed: create.closed,
            closed_by: None,
            producers: BTreeMap::new(),
            last_seq: None,
            fork: None,
            created_with: self
                .rules
                .has(Feature::WholeBeginnings)
                .then(|| create.payload.bytes().to_vec()),
            kept: Kept {
                own_limits: limits,
                is_held: self.retains_all(name),
                ..Kept::default()
            },
        };
        if let Some(request) = &create.fork {
            self.inherit(&mut stream, create, request, at)?;
            self.streams.get_mut(&request.source).unwrap().kept.had_early_forks |= self.rules.number() < 5;
        }
        stream.messages.extend(messages(&create.payload));
        stream.kept.writes.push((at.steady.as_millis(), stream.tail()));
        self.ids += 1;
        stream.id = self.ids;
        let response = created(&stream, CreateStreamResult::Created);
        self.streams.insert(name.clone(), stream);
        self.notify_tail(name);
        Ok(response)
    }

    fn inherit(
        &self,
        stream: &mut Stream,
        create: &Create,
        request: &ForkRequest,
        at: Moment,
    ) -> Result<(), CreateError> {
        let source = self.streams.get(&request.source).filter(|source| !source.is_over(at));
        let source = source.ok_or(CreateError::SourceNotFound)?;
        if source.life == Life::Deleted {
            return Err(CreateError::SourceGone);
        }
        if let Some(given) = &create.content_type
            && given.essence() != source.content_type.essence()
        {
            return Err(CreateError::SourceTypeMismatch(source.content_type.clone()));
        }
        let anchor = request.offset.map_or(source.tail(), Offset::position);
        if anchor > source.tail() {
            return Err(CreateError::ForkOffsetBeyondTail);
        }
        let earliest = source.kept.earliest;
        if anchor < earliest {
            return Err(CreateError::ForkOffsetTrimmed(offset(earliest)));
        }
        (stream.kept.earliest, stream.kept.inherited_from) = (earliest, earliest);
        let (rest, is_cut) = source.from(anchor);
        let after_anchor = if source.content_type.is_json() {
            if is_cut {
                return Err(CreateError::ForkOffsetInvalid);
            }
            let count = usize::try_from(request.sub_offset).unwrap();
            bytes(rest.get(..count).ok_or(CreateError::ForkSubOffsetOvershoot)?)
        } else {
            let next = rest.first().map_or(0, |message| message.len() as u64);
            if request.sub_offset > next {
                return Err(CreateError::ForkSubOffsetOvershoot);
            }
            request.sub_offset
        };
        let mut left = usize::try_from(anchor + after_anchor).unwrap();
        for message in &source.messages {
            if left == 0 {
                break;
            }
            stream.messages.push(message[..message.len().min(left)].to_vec());
            left -= message.len().min(left);
        }
        stream.inherited = stream.messages.len();
        stream.content_type = source.content_type.clone();
        let inherits = create.lifetime == Lifetime::Forever;
        if inherits {
            stream.lifetime = source.lifetime_at(at);
        }
        stream.fork = Some((request.clone(), source.id, inherits));
        Ok(())
    }

    fn append(&mut self, name: &StreamName, append: &Append, at: Moment) -> Result<Appended, AppendError> {
        let stream = self.streams.get_mut(name).filter(|stream| !stream.is_over(at));
        let stream = stream.ok_or(AppendError::NotFound)?;
        if stream.life == Life::Deleted {
            return Err(AppendError::Gone);
        }
        let tail = offset(stream.tail());
        let appended = |stream: &Stream, producer: Option<(u64, u64, bool)>| Appended {
            next_offset: offset(stream.tail()),
            closed: stream.closed,
            producer: producer.map(|(epoch, highest_seq, duplicate)| ProducerAck {
                epoch,
                highest_seq,
                duplicate,
            }),
        };
        let tuple = append.producer.as_ref().map(|by| (by.id.to_string(), by.epoch, by.seq));
        if stream.closed {
            let is_plain_close = append.close && tuple.is_none() && append.payload.is_empty();
            let is_same_close = tuple.is_some() && tuple == stream.closed_by;
            if !(is_plain_close || is_same_close) {
                return Err(AppendError::Closed { next_offset: tail });
            }
            stream.renew(at);
            return Ok(appended(stream, tuple.map(|(_, epoch, seq)| (epoch, seq, true))));
        }
        if !append.payload.is_empty()
            && append.content_type.as_ref().map(ContentType::essence) != Some(stream.content_type.essence())
        {
            return Err(AppendError::ContentTypeMismatch(stream.content_type.clone()));
        }
        if let Some((id, epoch, seq)) = &tuple {
            match stream.producers.get(id) {
                Some((current_epoch, _)) if epoch < current_epoch => {
                    return Err(AppendError::EpochFenced {
                        current_epoch: *current_epoch,
                    });
                }
                Some((current_epoch, last)) if epoch == current_epoch && seq <= last => {
                    let last = *last;
                    stream.renew(at);
                    return Ok(appended(stream, Some((*epoch, last, true))));
                }
                Some((current_epoch, last)) if epoch == current_epoch && *seq > last + 1 => {
                    return Err(AppendError::SequenceGap {
                        expected: last + 1,
                        received: *seq,
                    });
                }
                Some((current_epoch, _)) if epoch > current_epoch && *seq > 0 => {
                    return Err(AppendError::EpochMustStartAtZero);
                }
                None if *seq > 0 => {
                    return Err(AppendError::SequenceGap {
                        expected: 0,
                        received: *seq,
                    });
                }
                _ => {}
            }
        }
        if let Some(seq) = &append.stream_seq {
            if stream
                .last_seq
                .as_ref()
                .is_some_and(|last| last.as_bytes() >= seq.as_str().as_bytes())
            {
                return Err(AppendError::StreamSeqRegression);
            }
            stream.last_seq = Some(seq.as_str().to_owned());
        }
        if let Some((id, epoch, seq)) = tuple.clone() {
            stream.producers.insert(id, (epoch, seq));
        }
        stream.messages.extend(messages(&append.payload));
        stream.kept.writes.push((at.steady.as_millis(), stream.tail()));
        if append.close {
            stream.closed = true;
            stream.closed_by.clone_from(&tuple);
        }
        stream.updated = match self.rules.number() {
            1 => stream.updated.max(at.wall),
            _ => at.wall,
        };
        stream.renew(at);
        let response = appended(stream, tuple.map(|(_, epoch, seq)| (epoch, seq, false)));
        self.notify_tail(name);
        Ok(response)
    }

    fn delete(&mut self, name: &StreamName, at: Moment) -> Result<(), DeleteError> {
        match self.streams.get(name).filter(|stream| !stream.is_over(at)) {
            None => Err(DeleteError::NotFound),
            Some(stream) if stream.life == Life::Deleted => Err(DeleteError::Gone),
            Some(_) => {
                self.end(name, Life::Deleted);
                Ok(())
            }
        }
    }

    fn expire(&mut self, cutoff: Moment, at: Moment) -> Expired {
        let unconfirmed = Moment {
            settled: cutoff.wall,
            ..at
        };
        let has_lived = |stream: &Stream| {
            let has_instant = matches!(stream.lifetime, Lifetime::ExpiresAt(_));
            self.rules.has(Feature::ExpiryByLife)
                && has_instant
                && stream.is_over(at)
                && stream.has_surely_ended(unconfirmed)
        };
        let is_due = |stream: &Stream| stream.life == Life::Live && (stream.is_over(cutoff) || has_lived(stream));
        let due: Vec<_> = self
            .streams
            .iter()
            .filter(|(_, stream)| is_due(stream))
            .map(|(name, _)| name.clone())
            .collect();
        for name in &due {
            self.end(name, Life::Expired);
        }
        Expired {
            removed: due.len(),
            more: false,
        }
    }

    pub(crate) fn read(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
        now: Moment,
    ) -> Result<Seen, ReadError> {
        let stream = self.streams.get(name).filter(|stream| !stream.is_over(now));
        let stream = stream.ok_or(ReadError::NotFound)?;
        if stream.life == Life::Deleted {
            return Err(ReadError::Gone);
        }
        let start = match from {
            ReadFrom::Start => stream.kept.earliest,
            ReadFrom::Now => stream.tail(),
            ReadFrom::At(offset) => offset.position(),
        };
        if start > stream.tail() {
            return Err(ReadError::OffsetBeyondTail);
        }
        if start < stream.kept.earliest {
            return Err(ReadError::OffsetTrimmed(offset(stream.kept.earliest)));
        }
        let (rest, is_cut) = stream.from(start);
        if is_cut && stream.content_type.is_json() && max_bytes != weir_protocol::Read::TO_BOUNDARY {
            return Err(ReadError::OffsetInvalid);
        }
        let mut messages: Vec<Vec<u8>> = Vec::new();
        for message in rest {
            if !messages.is_empty() && bytes(&messages) + message.len() as u64 > max_bytes {
                break;
            }
            messages.push(message);
        }
        let end = start + bytes(&messages);
        Ok(Seen {
            incarnation: stream.incarnation(),
            content_type: stream.content_type.clone(),
            start: offset(start),
            messages,
            next_offset: offset(end),
            at_tail: end == stream.tail(),
            closed: stream.closed,
            ttl_deadline: match stream.lifetime {
                Lifetime::Ttl(_) => stream.deadline(now),
                Lifetime::Forever | Lifetime::ExpiresAt(_) => None,
            },
        })
    }

    /// Checks a store's list and metadata. The model has no tags, so it checks only that they tell a fork from its source.
    pub(crate) fn compare_streams(&self, storage: &dyn Storage, request: &ListRequest, now: Moment) {
        let mut page = storage.list_streams(request, now).unwrap();
        for StreamSummary { name, metadata } in &mut page.streams {
            assert_eq!(support::head(storage, name, now).as_ref(), Ok(&*metadata));
            let history = std::mem::take(&mut metadata.history);
            if let Some((source, base)) = &metadata.fork
                && let Ok(source) = support::head(storage, source, now)
            {
                assert!(source.history.admits(history.label(*base)), "{name}");
                let own = history.label(offset(base.position() + 1));
                assert_eq!(
                    source.history.admits(own),
                    self.streams[name].created_with.is_none(),
                    "{name}"
                );
            }
        }
        assert_eq!(page, self.list(request, now));
    }

    pub(crate) fn head(&self, name: &StreamName, now: Moment) -> Result<StreamMetadata, HeadError> {
        match self.streams.get(name).filter(|stream| !stream.is_over(now)) {
            None => Err(HeadError::NotFound),
            Some(stream) if stream.life == Life::Deleted => Err(HeadError::Gone),
            Some(stream) => Ok(stream.metadata(now)),
        }
    }

    pub(crate) fn list(&self, request: &ListRequest, now: Moment) -> ListPage {
        let mut streams: Vec<_> = self
            .streams
            .iter()
            .filter(|(_, stream)| stream.life == Life::Live && !stream.is_over(now))
            .filter(|(name, _)| name.as_str().starts_with(&request.prefix))
            .filter(|(name, _)| request.after.as_deref().is_none_or(|after| name.as_str() > after))
            .map(|(name, stream)| StreamSummary {
                name: name.clone(),
                metadata: stream.metadata(now),
            })
            .collect();
        let more = streams.len() > request.limit;
        streams.truncate(request.limit);
        ListPage { streams, more }
    }
}

fn created(stream: &Stream, status: CreateStreamResult) -> Created {
    Created {
        status,
        content_type: stream.content_type.clone(),
        next_offset: offset(stream.tail()),
        closed: stream.closed,
    }
}

fn confirm(stream: &Stream, create: &Create, limits: Retention) -> Result<Created, CreateError> {
    if stream.life == Life::Deleted {
        return Err(CreateError::NameHeld);
    }
    let asked_type = create.content_type.as_ref().map(ContentType::essence);
    let same_type = match asked_type {
        Some(asked) => asked == stream.content_type.essence(),
        None => {
            stream.fork.is_some()
                || create.fork.is_some()
                || stream.content_type.essence() == "application/octet-stream"
        }
    };
    if !same_type {
        return Err(CreateError::ConfigMismatch(Mismatch::ContentType));
    }
    let inherits = create.fork.is_some() && create.lifetime == Lifetime::Forever;
    let same_lifetime = match &stream.fork {
        Some((_, _, inherited)) if inherits => *inherited,
        _ => create.lifetime == stream.lifetime,
    };
    if !same_lifetime {
        return Err(CreateError::ConfigMismatch(Mismatch::Lifetime));
    }
    if create.closed != stream.closed {
        return Err(CreateError::ConfigMismatch(Mismatch::ClosedState));
    }
    let same_origin = match (&create.fork, &stream.fork) {
        (None, None) => true,
        (Some(asked), Some((told, ..))) => {
            let boundary = ForkRequest {
                source: told.source.clone(),
                offset: Some(offset(stream.base())),
                sub_offset: 0,
            };
            // An omitted offset matches any.
            let unnamed = ForkRequest {
                offset: None,
                ..told.clone()
            };
            asked == told || *asked == boundary || *asked == unnamed
        }
        _ => false,
    };
    if !same_origin {
        return Err(CreateError::ConfigMismatch(Mismatch::ForkOrigin));
    }
    if limits.is_limited() && limits != stream.kept.own_limits {
        return Err(CreateError::ConfigMismatch(Mismatch::Retention));
    }
    let body = &create.payload.bytes()[..];
    if !body.is_empty() && stream.created_with.as_ref().is_some_and(|first| first != body) {
        return Err(CreateError::ConfigMismatch(Mismatch::Body));
    }
    Ok(created(stream, CreateStreamResult::AlreadyExists))
}
