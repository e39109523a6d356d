//! The result of a read or a head, with what Weir's extensions know about the stream at the same moment.

use std::ops::{Deref, DerefMut};

use crate::{History, Offset, Retention, Window};

/// A result with the stream's window and snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Described<T> {
    /// The operation's result.
    pub value: T,
    /// The stream's window.
    pub window: Window,
    /// The limits that it was created with. The window has those that are in effect.
    pub own_retention: Retention,
    /// Where the last append that was marked as a snapshot begins, unless it is trimmed.
    pub snapshot: Option<Offset>,
    /// See [`crate::WriteOptions::writer_timeout`].
    pub writer_timeout: Option<u64>,
    /// Whether the writer timeout has closed the stream.
    pub is_abandoned: bool,
}

impl<T> Described<T> {
    /// A result with its description.
    pub fn new(value: T, window: Window, snapshot: Option<Offset>) -> Self {
        Self {
            value,
            window,
            snapshot,
            own_retention: Retention::default(),
            writer_timeout: None,
            is_abandoned: false,
        }
    }

    /// Gives its offsets their tags.
    #[must_use]
    pub fn labelled(mut self, history: &History) -> Self {
        self.window.earliest = history.label(self.window.earliest);
        self.snapshot = self.snapshot.map(|snapshot| history.label(snapshot));
        self
    }

    /// Another result about the same stream and moment.
    pub fn with<U>(&self, value: U) -> Described<U> {
        Described {
            own_retention: self.own_retention,
            writer_timeout: self.writer_timeout,
            is_abandoned: self.is_abandoned,
            ..Described::new(value, self.window, self.snapshot)
        }
    }
}

impl<T> Deref for Described<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> DerefMut for Described<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.value
    }
}
