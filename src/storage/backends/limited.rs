//! Adds limits on size to any backend.

use std::ops::ControlFlow;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::broadcast;
use weir_protocol::{Fault, StreamName};

use super::Backend;
use super::wrapper::wrap_backend;
use crate::types::command::{Applied, Batch};
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::size_limits::{Allowance, Limits};

/// A store that keeps to [`Limits`]. They are not stored, so each start may choose others. It is no replica.
#[derive(Debug)]
pub struct Limited<B> {
    backend: B,
    /// Locked during a commit.
    room: Mutex<Allowance>,
}

impl<B: Backend> Limited<B> {
    /// Wraps a backend, and reads the size of each stream. A store that is beyond the limits keeps its messages.
    pub fn new(backend: B, limits: Limits) -> Result<Self, StorageError> {
        let mut stored_bytes = 0;
        backend.view(|view| {
            view.streams("", None, &mut |_, record| {
                stored_bytes += record.stored_bytes();
                ControlFlow::Continue(())
            })
        })?;
        let room = Mutex::new(Allowance { limits, stored_bytes });
        Ok(Self { backend, room })
    }

    /// The bytes that count against [`Limits::total_bytes`].
    pub fn total_bytes(&self) -> u64 {
        self.room().stored_bytes
    }

    fn room(&self) -> MutexGuard<'_, Allowance> {
        self.room.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

wrap_backend!(Limited {
    fn commit(&self, mut batch: Batch) -> Result<Applied, StorageError> {
        let mut room = self.room();
        batch.room = Some(*room);
        let applied = self.backend.commit(batch)?;
        *room = applied.room.unwrap_or(*room);
        Ok(applied)
    }

    fn subscribe_to(&self, name: &StreamName, now: Moment) -> Result<Option<broadcast::Receiver<()>>, Fault> {
        self.backend.subscribe_to(name, now)
    }
});
