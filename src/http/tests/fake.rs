//! A small in-memory `StreamApi` that behaves like a real one towards the front end, with counters and injected errors.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use weir_budget::{Client, Held, Pool, hold};
use weir_protocol::api::{Appending, HeldRead, StreamApi};
use weir_protocol::import::{Imported, Part};
use weir_protocol::producer::{ProducerCheck, ProducerState, check};
use weir_protocol::reason::{FaultReason, Mismatch};
use weir_protocol::usage::PrefixUsage;
use weir_protocol::{
    Append, AppendError, Appended, Clock, Consistency, ContentType, Create, CreateError, CreateStreamResult, Created,
    DeleteError, Described, Fault, HeadError, Incarnation, Lifetime, ListFilter, ListPage, ListRequest, Offset,
    Payload, Precondition, ProducerAck, Read, ReadError, ReadFrom, ReadResult, Run, StreamMetadata, StreamName,
    StreamSeq, StreamSummary, TailEvent, TailWatch, Timestamp, TrimError, Unmet, Window, WriteError, WriteOptions,
    WriteResult, Written,
};

/// The time in every test: one second after the protocol's cursor epoch plus 1000 intervals.
pub(crate) const NOW: Timestamp = Timestamp::from_millis(1_728_432_000_000 + 20_000_000 + 1000);

/// A clock that stands still.
pub(crate) struct StoppedClock;

impl Clock for StoppedClock {
    fn now(&self) -> Timestamp {
        NOW
    }
}

struct Entry {
    incarnation: Incarnation,
    content_type: ContentType,
    lifetime: Lifetime,
    messages: Vec<Bytes>,
    closed: bool,
    closed_by: Option<(String, u64, u64)>,
    producers: HashMap<String, ProducerState>,
    stream_seq: Option<StreamSeq>,
    fork: Option<(StreamName, Offset)>,
    forks: usize,
    is_gone: bool,
    tail: watch::Sender<TailEvent>,
}

impl Entry {
    fn next_offset(&self) -> Offset {
        Offset::new(self.messages.iter().map(|message| message.len() as u64).sum()).unwrap()
    }

    fn push(&mut self, payload: &Payload) {
        let lengths = payload.lengths().to_vec();
        let run = Run {
            // Copies the bytes, as a store has its own.
            payload: Bytes::copy_from_slice(payload.bytes()),
            lengths,
        };
        self.messages.extend(run.messages());
    }

    fn announce(&self) {
        self.tail.send_replace(TailEvent::Tail {
            next_offset: self.next_offset(),
            closed: self.closed,
        });
    }
}

/// A fake `StreamApi`. It has no preconditions, trims, imports or filters of lists.
#[derive(Default)]
pub(crate) struct Fake {
    entries: Mutex<BTreeMap<String, Entry>>,
    incarnations: AtomicU64,
    /// The number of reads.
    pub(crate) reads: AtomicU64,
    /// The stored bytes that all reads returned.
    pub(crate) bytes_read: AtomicU64,
    /// Reads that begin here find damage.
    pub(crate) damaged_at: Mutex<Option<Offset>>,
    /// The number of reads that renewed a TTL.
    pub(crate) renewals: AtomicU64,
    /// The consistency of the last read, head or list.
    pub(crate) last_consistency: Mutex<Option<Consistency>>,
    /// The number of writes.
    pub(crate) writes: AtomicU64,
    /// The last create, whether it succeeded or not.
    pub(crate) last_create: Mutex<Option<Create>>,
    /// If present, holds all appends, as a server may do after their clients are gone.
    pub(crate) kept_appends: Mutex<Option<Vec<Append>>>,
    /// The error of the next append, create and so on, which then does nothing.
    pub(crate) next_append: Mutex<Option<AppendError>>,
    pub(crate) next_create: Mutex<Option<CreateError>>,
    pub(crate) next_delete: Mutex<Option<DeleteError>>,
    pub(crate) next_head: Mutex<Option<HeadError>>,
    pub(crate) next_read: Mutex<Option<ReadError>>,
    pub(crate) next_list: Mutex<Option<Fault>>,
    /// A message that another writer appends just before the next head.
    pub(crate) before_head: Mutex<Option<&'static str>>,
    /// If present, each watch takes a permit, or waits for one.
    pub(crate) watches: Mutex<Option<Arc<Semaphore>>>,
    /// Appends to this stream wait until the semaphore has a permit.
    pub(crate) stalled: Mutex<Option<(&'static str, Arc<Semaphore>)>>,
    /// If present, a message beyond a read's limit waits for this memory, as in a node.
    pub(crate) working_memory: Mutex<Option<Arc<Pool>>>,
    /// The bytes of such messages that are in memory.
    loaded: Arc<AtomicU64>,
    /// The most of them at a time.
    pub(crate) most_loaded: AtomicU64,
}

/// Counts bytes until it is dropped.
struct Loaded(Arc<AtomicU64>, u64);

impl Drop for Loaded {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}

impl Fake {
    /// Reserves the memory of a large message, as a cluster does.
    async fn load(&self, client: &Client, mut result: HeldRead, max_bytes: u64) -> HeldRead {
        let bytes = result.stored_bytes();
        let working_memory = self.working_memory.lock().clone();
        if let Some(budget) = working_memory
            && bytes > max_bytes.max(1024)
        {
            result = Held::new(result.value, budget.reserve(client, bytes).await, bytes);
            let payload = &mut result.runs[0].payload;
            *payload = hold(payload.clone(), Loaded(Arc::clone(&self.loaded), bytes));
            let loaded = self.loaded.fetch_add(bytes, Ordering::Relaxed) + bytes;
            self.most_loaded.fetch_max(loaded, Ordering::Relaxed);
            tokio::task::yield_now().await;
        }
        result
    }

    /// Ends all watches of a stream, as if it moved to another node. `meanwhile` is appended without an event.
    pub(crate) fn move_away(&self, name: &str, meanwhile: &'static str) {
        let mut entries = self.entries.lock();
        let entry = entries.get_mut(name).unwrap();
        let old = entry.tail.clone();
        entry.tail = watch::Sender::new(TailEvent::Gone);
        entry.push(&Payload::single(meanwhile.into()).unwrap());
        entry.announce();
        old.send_replace(TailEvent::Gone);
    }

    /// Whether a live read watches the stream.
    pub(crate) fn is_watched(&self, name: &str) -> bool {
        self.entries.lock()[name].tail.receiver_count() > 0
    }

    /// Ends a stream without notifying its watches.
    pub(crate) fn end_silently(&self, name: &str) {
        self.entries.lock().get_mut(name).unwrap().is_gone = true;
    }

    /// The stored messages of a stream, as shared bytes.
    pub(crate) fn messages(&self, name: &str) -> Vec<Bytes> {
        self.entries.lock()[name].messages.clone()
    }

    /// The number of messages in all streams.
    pub(crate) fn message_count(&self) -> usize {
        let entries = self.entries.lock();
        entries.values().map(|entry| entry.messages.len()).sum()
    }

    fn metadata(entry: &Entry) -> StreamMetadata {
        StreamMetadata {
            history: weir_protocol::History::default(),
            incarnation: entry.incarnation,
            content_type: entry.content_type.clone(),
            lifetime: entry.lifetime,
            next_offset: entry.next_offset(),
            closed: entry.closed,
            total_bytes: entry.next_offset().position(),
            message_count: entry.messages.len() as u64,
            updated_at: NOW,
            expires_at: entry.lifetime.deadline(NOW),
            fork: entry.fork.clone(),
        }
    }
}

fn injected<E>(slot: &Mutex<Option<E>>) -> Result<(), E> {
    slot.lock().take().map_or(Ok(()), Err)
}

impl Fake {
    pub(crate) fn create_stream(&self, name: &StreamName, create: Create) -> Result<Created, CreateError> {
        *self.last_create.lock() = Some(create.clone());
        injected(&self.next_create)?;
        let mut entries = self.entries.lock();
        if let Some(entry) = entries.get(name.as_str()) {
            return confirm(entry, &create);
        }
        let mut messages = Vec::new();
        let mut content_type = create.content_type.clone();
        let mut lifetime = create.lifetime;
        let mut fork = None;
        if let Some(request) = &create.fork {
            let source = entries
                .get_mut(request.source.as_str())
                .ok_or(CreateError::SourceNotFound)?;
            if source.is_gone {
                return Err(CreateError::SourceGone);
            }
            if content_type
                .as_ref()
                .is_some_and(|own| !own.same_media_type(&source.content_type))
            {
                return Err(CreateError::SourceTypeMismatch(source.content_type.clone()));
            }
            let at = request.offset.unwrap_or(source.next_offset());
            if at > source.next_offset() {
                return Err(CreateError::ForkOffsetBeyondTail);
            }
            let mut position = 0;
            for message in &source.messages {
                if position >= at.position() {
                    break;
                }
                position += message.len() as u64;
                messages.push(message.clone());
            }
            source.forks += 1;
            lifetime = source.lifetime.inherited_by_fork(lifetime);
            content_type = Some(source.content_type.clone());
            fork = Some((request.source.clone(), at));
        }
        let mut entry = Entry {
            incarnation: Incarnation {
                id: self.incarnations.fetch_add(1, Ordering::Relaxed),
                created_at: NOW,
            },
            content_type: content_type.unwrap_or_else(ContentType::octet_stream),
            lifetime,
            messages,
            closed: create.closed,
            closed_by: None,
            producers: HashMap::new(),
            stream_seq: None,
            fork,
            forks: 0,
            is_gone: false,
            tail: watch::Sender::new(TailEvent::Gone),
        };
        entry.push(&create.payload);
        entry.announce();
        let created = Created {
            status: CreateStreamResult::Created,
            content_type: entry.content_type.clone(),
            next_offset: entry.next_offset(),
            closed: entry.closed,
        };
        entries.insert(name.to_string(), entry);
        self.writes.fetch_add(1, Ordering::Relaxed);
        Ok(created)
    }

    async fn append_to(&self, name: &StreamName, append: Append) -> Result<Appended, AppendError> {
        if let Some(kept) = &mut *self.kept_appends.lock() {
            kept.push(append.clone());
        }
        injected(&self.next_append)?;
        let stalled = self.stalled.lock().clone();
        if let Some((stream, gate)) = stalled
            && stream == name.as_str()
        {
            drop(gate.acquire().await);
        }
        let mut entries = self.entries.lock();
        let entry = entries.get_mut(name.as_str()).ok_or(AppendError::NotFound)?;
        if entry.is_gone {
            return Err(AppendError::Gone);
        }
        let next_offset = entry.next_offset();
        let tuple = append
            .producer
            .as_ref()
            .map(|producer| (producer.id.to_string(), producer.epoch, producer.seq));
        if entry.closed {
            let repeats = if tuple.is_some() {
                entry.closed_by == tuple
            } else {
                append.payload.is_empty()
            };
            if !repeats {
                return Err(AppendError::Closed { next_offset });
            }
            return Ok(Appended {
                next_offset,
                closed: true,
                producer: append.producer.map(|producer| ProducerAck {
                    epoch: producer.epoch,
                    highest_seq: producer.seq,
                    duplicate: true,
                }),
            });
        }
        if !append.payload.is_empty()
            && let Some(content_type) = append.content_type
            && !content_type.same_media_type(&entry.content_type)
        {
            return Err(AppendError::ContentTypeMismatch(entry.content_type.clone()));
        }
        let mut ack = None;
        if let Some(producer) = &append.producer {
            let state = entry.producers.get(&*producer.id).copied();
            let (state, duplicate) = match check(state, producer.epoch, producer.seq) {
                ProducerCheck::Accept(state) => (state, false),
                ProducerCheck::Duplicate(state) => (state, true),
                ProducerCheck::Fenced { current_epoch } => return Err(AppendError::EpochFenced { current_epoch }),
                ProducerCheck::Gap { expected, received } => {
                    return Err(AppendError::SequenceGap { expected, received });
                }
                ProducerCheck::EpochMustStartAtZero => return Err(AppendError::EpochMustStartAtZero),
            };
            ack = Some(ProducerAck {
                epoch: state.epoch,
                highest_seq: state.last_seq,
                duplicate,
            });
            if duplicate {
                return Ok(Appended {
                    next_offset,
                    closed: entry.closed,
                    producer: ack,
                });
            }
            entry.producers.insert(producer.id.to_string(), state);
        }
        if append.stream_seq.is_some() {
            if entry.stream_seq >= append.stream_seq {
                return Err(AppendError::StreamSeqRegression);
            }
            entry.stream_seq = append.stream_seq;
        }
        entry.push(&append.payload);
        if append.close {
            entry.closed = true;
            entry.closed_by = tuple;
        }
        entry.announce();
        self.writes.fetch_add(1, Ordering::Relaxed);
        Ok(Appended {
            next_offset: entry.next_offset(),
            closed: entry.closed,
            producer: ack,
        })
    }

    fn delete_stream(&self, name: &StreamName) -> Result<(), DeleteError> {
        injected(&self.next_delete)?;
        let mut entries = self.entries.lock();
        let entry = entries.get_mut(name.as_str()).ok_or(DeleteError::NotFound)?;
        if entry.is_gone {
            return Err(DeleteError::Gone);
        }
        entry.tail.send_replace(TailEvent::Gone);
        if entry.forks > 0 {
            entry.is_gone = true;
        } else {
            entries.remove(name.as_str());
        }
        self.writes.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}

fn refuse_precondition<E>(precondition: Precondition) -> Result<(), WriteError<E>> {
    if precondition != Precondition::default() {
        return Err(WriteError::Unmet(Unmet::Unsupported));
    }
    Ok(())
}

fn written<T>(result: T) -> Written<T> {
    Written {
        result,
        incarnation: None,
    }
}

fn described<T>(value: T) -> Described<T> {
    Described::new(value, Window::default(), None)
}

#[async_trait]
impl StreamApi for Fake {
    async fn create(
        &self,
        _: &Client,
        name: &StreamName,
        create: Create,
        options: WriteOptions,
    ) -> WriteResult<Created, CreateError> {
        refuse_precondition(options.precondition)?;
        Ok(written(self.create_stream(name, create)?))
    }

    fn append<'a>(
        &'a self,
        _: &'a Client,
        name: &'a StreamName,
        append: Append,
        options: WriteOptions,
    ) -> Appending<'a> {
        Box::pin(async move {
            refuse_precondition(options.precondition)?;
            Ok(written(self.append_to(name, append).await?))
        })
    }

    async fn delete(&self, _: &Client, name: &StreamName, precondition: Precondition) -> WriteResult<(), DeleteError> {
        refuse_precondition(precondition)?;
        Ok(self.delete_stream(name).map(written)?)
    }

    async fn trim(&self, _: &Client, _: &StreamName, _: ReadFrom, _: Precondition) -> WriteResult<Offset, TrimError> {
        Err(WriteError::Unmet(Unmet::Unsupported))
    }

    async fn import(&self, _: &Client, _: &StreamName, _: Part) -> WriteResult<Imported, CreateError> {
        Err(WriteError::Unmet(Unmet::Unsupported))
    }

    async fn cancel_import(&self, _: &Client, _: &StreamName, _: &str) -> Result<(), CreateError> {
        Ok(())
    }

    async fn local_boundary(&self, _: &Client, _: &StreamName, _: Incarnation, _: Range<Offset>) -> Option<Offset> {
        None
    }

    async fn usage(&self, _: &Client, _: &str) -> Result<Held<PrefixUsage>, Fault> {
        Ok(Held::default())
    }

    fn is_cut_off(&self, _: &StreamName) -> bool {
        false
    }

    async fn head(
        &self,
        _: &Client,
        name: &StreamName,
        consistency: Consistency,
    ) -> Result<Described<StreamMetadata>, HeadError> {
        if let Some(message) = self.before_head.lock().take() {
            let payload = Payload::single(message.into()).unwrap();
            self.entries.lock().get_mut(name.as_str()).unwrap().push(&payload);
        }
        injected(&self.next_head)?;
        *self.last_consistency.lock() = Some(consistency);
        let entries = self.entries.lock();
        match entries.get(name.as_str()) {
            None => Err(HeadError::NotFound),
            Some(entry) if entry.is_gone => Err(HeadError::Gone),
            Some(entry) => Ok(described(Self::metadata(entry))),
        }
    }

    async fn read(&self, client: &Client, name: &StreamName, read: Read) -> Result<HeldRead, ReadError> {
        // A real read takes a moment, in which other reads may start.
        tokio::task::yield_now().await;
        injected(&self.next_read)?;
        let from = *self.damaged_at.lock();
        if from.map(ReadFrom::At) == Some(read.from) {
            return Err(Fault::Damaged {
                cause: "a row".to_owned(),
                from,
                resume: None,
            }
            .into());
        }
        self.reads.fetch_add(1, Ordering::Relaxed);
        self.renewals.fetch_add(u64::from(read.renews), Ordering::Relaxed);
        *self.last_consistency.lock() = Some(read.consistency);
        let result = match self.entries.lock().get(name.as_str()) {
            None => Err(ReadError::NotFound),
            Some(entry) if entry.is_gone => Err(ReadError::Gone),
            Some(entry) => read_entry(entry, read),
        }?;
        let bytes = result.stored_bytes();
        self.bytes_read.fetch_add(bytes, Ordering::Relaxed);
        Ok(self.load(client, described(result).into(), read.max_bytes).await)
    }

    async fn watch(&self, name: &StreamName) -> Result<Box<dyn TailWatch>, ReadError> {
        let watches = self.watches.lock().clone();
        if let Some(watches) = watches {
            watches.acquire().await.unwrap().forget();
        }
        let entries = self.entries.lock();
        match entries.get(name.as_str()) {
            None => Err(ReadError::NotFound),
            Some(entry) if entry.is_gone => Err(ReadError::Gone),
            Some(entry) => Ok(Box::new(Watch(entry.tail.subscribe()))),
        }
    }

    async fn list(
        &self,
        _: &Client,
        request: ListRequest,
        filter: &ListFilter,
        consistency: Consistency,
    ) -> Result<Held<ListPage>, Fault> {
        assert!(matches!(filter, ListFilter::All));
        *self.last_consistency.lock() = Some(consistency);
        injected(&self.next_list)?;
        let entries = self.entries.lock();
        let after = request.after.unwrap_or_default();
        let mut matching = entries
            .iter()
            .filter(|(name, entry)| name.starts_with(&request.prefix) && **name > after && !entry.is_gone);
        let streams = matching
            .by_ref()
            .take(request.limit)
            .map(|(name, entry)| StreamSummary {
                name: StreamName::new(name).unwrap(),
                metadata: Self::metadata(entry),
            })
            .collect();
        let more = matching.next().is_some();
        Ok(ListPage { streams, more }.into())
    }
}

fn confirm(entry: &Entry, create: &Create) -> Result<Created, CreateError> {
    if entry.is_gone {
        return Err(CreateError::NameHeld);
    }
    let content_type = create.content_type.clone().unwrap_or_else(|| match create.fork {
        Some(_) => entry.content_type.clone(),
        None => ContentType::octet_stream(),
    });
    if !content_type.same_media_type(&entry.content_type) {
        return Err(CreateError::ConfigMismatch(Mismatch::ContentType));
    }
    if create.closed != entry.closed {
        return Err(CreateError::ConfigMismatch(Mismatch::ClosedState));
    }
    Ok(Created {
        status: CreateStreamResult::AlreadyExists,
        content_type: entry.content_type.clone(),
        next_offset: entry.next_offset(),
        closed: entry.closed,
    })
}

fn read_entry(entry: &Entry, read: Read) -> Result<ReadResult, ReadError> {
    let tail = entry.next_offset();
    let start = match read.from {
        ReadFrom::Start => Offset::ZERO,
        ReadFrom::Now => tail,
        ReadFrom::At(offset) => offset,
    };
    if start > tail {
        return Err(ReadError::OffsetBeyondTail);
    }
    let (mut position, mut taken) = (0_u64, 0_u64);
    let mut runs = Vec::new();
    for message in &entry.messages {
        let begin = position;
        position += message.len() as u64;
        if position <= start.position() {
            continue;
        }
        let skip = usize::try_from(start.position().saturating_sub(begin)).unwrap();
        if skip > 0 && entry.content_type.is_json() && read.max_bytes != Read::TO_BOUNDARY {
            return Err(ReadError::OffsetInvalid);
        }
        let message = message.slice(skip..);
        if taken > 0 && taken + message.len() as u64 > read.max_bytes {
            break;
        }
        taken += message.len() as u64;
        runs.push(Run {
            lengths: vec![u32::try_from(message.len()).unwrap()],
            payload: message,
        });
    }
    let next_offset = start.checked_add(taken).unwrap();
    Ok(ReadResult {
        history: weir_protocol::History::default(),
        ttl_deadline: match entry.lifetime {
            Lifetime::Ttl(_) => entry.lifetime.deadline(NOW),
            Lifetime::Forever | Lifetime::ExpiresAt(_) => None,
        },
        incarnation: entry.incarnation,
        content_type: entry.content_type.clone(),
        start,
        runs,
        next_offset,
        at_tail: next_offset == tail,
        closed: entry.closed,
    })
}

struct Watch(watch::Receiver<TailEvent>);

#[async_trait]
impl TailWatch for Watch {
    async fn changed(&mut self) -> TailEvent {
        if *self.0.borrow() == TailEvent::Gone || self.0.changed().await.is_err() {
            return TailEvent::Gone;
        }
        *self.0.borrow_and_update()
    }
}

/// An error that every operation can return.
pub(crate) fn fault() -> Fault {
    FaultReason::NoLeader.fault()
}
