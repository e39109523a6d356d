//! Adds `subscribe` to any backend.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::broadcast;
use weir_protocol::{Fault, StreamName, TailEvent};

use super::Backend;
use super::wrapper::wrap_backend;
use crate::contract::Storage as _;
use crate::types::command::{Applied, Batch};
use crate::types::error::StorageError;
use crate::types::moment::Moment;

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

    /// See [`Storage::subscribe`](crate::contract::Storage::subscribe).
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

wrap_backend!(Notifying {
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

    fn subscribe_to(&self, name: &StreamName, now: Moment) -> Result<Option<broadcast::Receiver<()>>, Fault> {
        self.subscribe(name, now)
    }
});
