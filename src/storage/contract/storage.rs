//! The Storage contract.

use tokio::sync::broadcast;

use weir_protocol::{
    Append, AppendError, Appended, CreateError, Created, DeleteError, Described, Fault, ForkRequest, HeadError,
    ListPage, ListRequest, Offset, Payload, ProducerHeaders, ReadError, ReadFrom, ReadResult, StreamMetadata,
    StreamName,
};

use super::{Maintenance, Messages, Queries, StreamConfig, writes};
use crate::types::command::{Applied, Batch};
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::tier::Blocks;

/// Persistent streams. [`Location::open`](crate::backends::Location::open) returns one, and every
/// [`Backend`](crate::backends::Backend) is one.
///
/// Every backend guarantees:
/// - A stream's offsets only grow, and the bytes before an offset never change.
/// - Writes are atomic. A write to one stream is durable when it returns.
/// - A producer's repeated append stores nothing. It succeeds with the current tail, unless a later write has closed the stream.
/// - A read is a coherent snapshot, and reports correctly whether it reached the tail.
/// - From its deadline on, an expired stream behaves as if it did not exist.
/// - A deleted stream with forks is kept as a tombstone until its last fork is removed.
///
/// A write that the server would refuse as malformed fails with [`Fault::Unsupported`], whose text says why, and changes nothing.
///
/// Methods are synchronous and may block on the disk. Threads can share a store. Time is always an argument, usually [`Moment::now`].
/// Each write but
/// `apply` raises the store to the newest version of the rules, which earlier releases then refuse to open.
pub trait Storage: Queries + Maintenance + Send + Sync {
    /// Commits a batch of Weir's internal commands. One that is refused does not undo the others. Raft groups call this, and so
    /// does every write below.
    fn apply(&self, batch: Batch) -> Result<Applied, StorageError>;

    /// Creates a stream, or confirms that it exists with this configuration.
    fn create_stream(&self, name: &StreamName, config: StreamConfig, at: Moment) -> Result<Created, CreateError> {
        self.create_stream_with_data(name, config, Payload::empty(), at)
    }

    /// Creates a stream with its first messages. If it exists with this configuration, they are ignored.
    fn create_stream_with_data(
        &self,
        name: &StreamName,
        config: StreamConfig,
        data: Payload,
        at: Moment,
    ) -> Result<Created, CreateError> {
        writes::create(self, name, config.into_create(data, None), at)
    }

    /// Creates a stream that inherits another one's messages, up to an offset or its tail. Unless `config` has a TTL or a
    /// deadline, it also inherits that stream's lifetime, as the protocol requires.
    fn create_fork(
        &self,
        name: &StreamName,
        source: ForkRequest,
        config: StreamConfig,
        at: Moment,
    ) -> Result<Created, CreateError> {
        writes::create(self, name, config.into_create(Payload::empty(), Some(source)), at)
    }

    /// Appends a message. Returns the offset at which it begins.
    fn append(&self, name: &StreamName, message: Messages, at: Moment) -> Result<Offset, AppendError> {
        let (appended, bytes) = writes::append(self, name, message.into_append(None), at)?;
        let end = appended.next_offset;
        Ok(Offset::new(end.position().saturating_sub(bytes)).unwrap_or(end))
    }

    /// Appends all messages or none. Returns the offset after them.
    fn batch_append(&self, name: &StreamName, messages: Messages, at: Moment) -> Result<Offset, AppendError> {
        let (appended, _) = writes::append(self, name, messages.into_append(None), at)?;
        Ok(appended.next_offset)
    }

    /// Appends messages unless their producer has sent them before, is fenced, or has skipped a sequence number.
    fn append_with_producer(
        &self,
        name: &StreamName,
        messages: Messages,
        producer: ProducerHeaders,
        at: Moment,
    ) -> Result<Appended, AppendError> {
        Ok(writes::append(self, name, messages.into_append(Some(producer)), at)?.0)
    }

    /// Closes a stream. Closing a closed stream changes nothing.
    fn close_stream(&self, name: &StreamName, at: Moment) -> Result<(), AppendError> {
        writes::append(self, name, Append::close(), at).map(drop)
    }

    /// Deletes a stream, and frees its space for later writes. With forks, that happens when the last of them is removed.
    fn delete(&self, name: &StreamName, at: Moment) -> Result<(), DeleteError> {
        writes::delete(self, name, at)
    }

    /// Removes every stream whose deadline has passed, and frees their space. Returns how many. A write also does that if it lacks
    /// room, or if expired forks hold its name.
    fn cleanup_expired_streams(&self, at: Moment) -> Result<usize, StorageError> {
        writes::expire(self, at, at)
    }

    /// Reads whole messages: at most `max_bytes`, but at least one if there is one. It renews a TTL, and a crash or a reopening
    /// undoes at most a sixteenth of that.
    fn read(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
        now: Moment,
    ) -> Result<Described<ReadResult>, ReadError> {
        // To the rules, 0 means a read that may begin inside a message.
        let mut read = self.read_tiered(name, from, max_bytes.max(1), now, &Blocks::default())?;
        if read.ttl_deadline.is_some() {
            read.ttl_deadline = writes::renew(self, name, now).or(read.ttl_deadline);
        }
        Ok(read)
    }

    /// Returns a stream's metadata.
    fn head(&self, name: &StreamName, now: Moment) -> Result<Described<StreamMetadata>, HeadError>;

    /// Whether a stream exists.
    fn exists(&self, name: &StreamName, now: Moment) -> Result<bool, Fault> {
        match self.head(name, now) {
            Err(HeadError::Fault(fault)) => Err(fault),
            head => Ok(head.is_ok()),
        }
    }

    /// Returns a receiver that fires after each append or close, and ends when the stream is removed. `None` if the stream
    /// does not exist. Subscribe before you read, so that you miss nothing. A slow receiver gets
    /// [`RecvError::Lagged`](broadcast::error::RecvError), which also means that there is something to read. It fails on a backend that is not wrapped in
    /// [`Notifying`](crate::backends::Notifying).
    fn subscribe(&self, name: &StreamName, now: Moment) -> Result<Option<broadcast::Receiver<()>>, Fault>;

    /// One page of the streams, ordered by name.
    fn list_streams(&self, request: &ListRequest, now: Moment) -> Result<ListPage, Fault>;
}
