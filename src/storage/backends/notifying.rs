//! Adds `subscribe` to any backend.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use tokio::sync::broadcast;
use weir_protocol::{Fault, HasFault, StreamName, TailEvent};

use super::Backend;
use crate::contract::{Maintenance, Storage as _};
use crate::types::command::{Applied, Batch};
use crate::types::damage::{Damage, ScrubCursor, Scrubbed};
use crate::types::erasure::Erasure;
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::split::Ownership;
use crate::types::version::RulesVersion;
use crate::types::view::View;

/// How many notifications a subscriber may be behind before it gets `Lagged`, which also means that there is more to read.
const BACKLOG: usize = 16;

/// A store that wakes the readers of its streams. It is no replica, as writes through that trait would wake nobody.
#[derive(Debug)]
pub struct Notifying<B> {
    backend: B,
    /// Locked during a commit, so that no subscriber gets the events of an earlier stream with the same name.
    senders: Mutex<HashMap<StreamName, broadcast::Sender<()>>>,
}

impl<B: Backend> Notifying<B> {
    /// Wraps a backend.
    pub fn new(backend: B) -> Self {
        Self {
            backend,
            senders: Mutex::default(),
        }
    }

    /// Returns a receiver that fires after each append or close, and ends when the stream is removed. `None` if the stream
    /// does not exist. Subscribe before you read, so that you miss nothing.
    pub fn subscribe(&self, name: &StreamName, now: Moment) -> Result<Option<broadcast::Receiver<()>>, Fault> {
        let mut senders = self.senders();
        if !self.exists(name, now)? {
            return Ok(None);
        }
        if senders.len() == senders.capacity() {
            senders.retain(|_, sender| sender.receiver_count() > 0);
        }
        let sender = senders
            .entry(name.clone())
            .or_insert_with(|| broadcast::Sender::new(BACKLOG));
        Ok(Some(sender.subscribe()))
    }

    fn senders(&self) -> MutexGuard<'_, HashMap<StreamName, broadcast::Sender<()>>> {
        self.senders.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<B: Backend> Backend for Notifying<B> {
    fn view<T>(&self, read: impl FnOnce(&dyn View) -> Result<T, StorageError>) -> Result<T, StorageError> {
        self.backend.view(read)
    }

    fn commit(&self, batch: Batch) -> Result<Applied, StorageError> {
        let mut senders = self.senders();
        let applied = self.backend.commit(batch)?;
        for change in &applied.changes {
            if let Some(sender) = senders.get(&change.name)
                && (change.event == TailEvent::Gone || sender.send(()).is_err())
            {
                senders.remove(&change.name);
            }
        }
        Ok(applied)
    }

    fn committed_position(&self) -> Result<Option<Bytes>, StorageError> {
        self.backend.committed_position()
    }

    fn committed_rules(&self) -> Result<RulesVersion, StorageError> {
        self.backend.committed_rules()
    }

    fn committed_ownership(&self) -> Arc<Ownership> {
        self.backend.committed_ownership()
    }

    fn serve<T, E: HasFault>(
        &self,
        stream: Option<&StreamName>,
        read: impl FnOnce(&dyn View) -> Result<T, E>,
    ) -> Result<T, E> {
        self.backend.serve(stream, read)
    }
}

impl<B: Backend> Maintenance for Notifying<B> {
    fn checkpoint(&self) -> Result<(), StorageError> {
        self.backend.checkpoint()
    }

    fn maintain(&self) -> Result<bool, StorageError> {
        self.backend.maintain()
    }

    fn erase(&self, erasure: &mut Erasure) -> Result<(), StorageError> {
        self.backend.erase(erasure)
    }

    fn scrub(&self, cursor: &mut ScrubCursor, max_bytes: u64) -> Result<Scrubbed, StorageError> {
        self.backend.scrub(cursor, max_bytes)
    }

    fn damage(&self) -> Option<Damage> {
        self.backend.damage()
    }

    fn may_block(&self) -> bool {
        self.backend.may_block()
    }
}
