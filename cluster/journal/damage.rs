//! Handles a damaged segment in an open journal, whether a scrub, a read or the writer has found it.
//!
//! The index and the replicas' states are in memory, so the journal does not need the segment to continue. It leaves the
//! segment, asks the replicas to purge their entries in it ([`Journal::over_budget`]), and deletes it.

use std::sync::Arc;

use crate::{
    context::Context,
    error::{Damage, ReadError},
    journal::Journal,
    segment::Segment,
};

impl Journal {
    /// Whether recovery still needs a segment that was found damaged. If so, the journal would not open again.
    pub fn is_damaged(&self) -> bool {
        let retired = self.context.queue().retired();
        self.context.is_needed(retired)
    }

    /// The damage that was last found, unless an earlier call has returned it.
    pub fn take_damage(&self) -> Option<Damage> {
        self.context.damage.lock().take()
    }

    /// Checks for segments whose files were deleted, replaced or truncated. That is much cheaper than a scrub. Blocks.
    pub fn verify_names(&self) {
        for segment in self.context.needed_segments() {
            if let Err(error) = segment.verify_name() {
                self.context.report(&segment, &error);
            }
        }
    }
}

impl Segment {
    pub(crate) fn verify_name(&self) -> Result<(), ReadError> {
        if !self.file.is_at(&self.path) {
            return Err(self.damage(0, "the open segment", "another file, or none").into());
        }
        match self.file.size() {
            Ok(size) if size != self.bytes => {
                let expected = format!("{} bytes", self.bytes);
                Err(self.damage(0, &expected, &format!("a file of {size} bytes")).into())
            }
            // A scrub's reads report a failure.
            _ => Ok(()),
        }
    }

    pub(crate) fn damage(&self, offset: u64, expected: &str, found: &str) -> Damage {
        Damage {
            path: self.path.clone(),
            offset,
            expected: expected.to_owned(),
            found: found.to_owned(),
        }
    }
}

impl Context {
    /// Retires a segment that cannot be read. Returns the damage, unless the segment was freed meanwhile.
    pub(crate) fn report(&self, segment: &Segment, error: &ReadError) -> Option<Damage> {
        if !self.is_needed(segment.number) {
            return None;
        }
        let damage = match error {
            ReadError::Failed(_) => return None,
            ReadError::Damaged(damage) => damage.clone(),
            ReadError::Io { source, .. } => segment.damage(0, "a file that can be read", &source.to_string()),
        };
        self.queue().retire(segment.number);
        *self.damage.lock() = Some(damage.clone());
        self.wake_all();
        Some(damage)
    }

    pub(crate) fn is_needed(&self, number: u32) -> bool {
        let segments = self.segments.read();
        segments.keys().next().is_some_and(|oldest| *oldest <= number)
    }

    /// The segments in use, and the prepared ones: recovery refuses those too if their headers are damaged.
    pub(crate) fn needed_segments(&self) -> Vec<Arc<Segment>> {
        let mut segments = self.queue().ready_segments();
        segments.extend(self.segments.read().values().cloned());
        segments
    }
}
