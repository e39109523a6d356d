//! The result of a read or a head, with what Weir's extensions know about the stream at the same moment.

use std::ops::{Deref, DerefMut};

use crate::{Offset, Window};

/// A result with the stream's window and snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Described<T> {
    /// The operation's result.
    pub value: T,
    /// The stream's window.
    pub window: Window,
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
            writer_timeout: None,
            is_abandoned: false,
        }
    }

    /// Another result about the same stream and moment.
    pub fn with<U>(&self, value: U) -> Described<U> {
        Described {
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
