//! A planted bug: entries are called back before they are synced.

use std::time::Instant;

use super::{Writer, fill::BuiltFrame, output::WriteError};
use crate::queue::{Change, Submission};

impl Writer {
    /// Like [`Writer::write`], but leaves a frame of entries in the page cache.
    pub(super) fn write_without_sync(&mut self, built: &BuiltFrame) -> Result<(), WriteError> {
        if !self.has_only_entries(built) {
            self.sync()?;
            return self.write(built);
        }
        self.seal(built);
        let began = Instant::now();
        let written = self.write_to_page_cache();
        written.map_err(|error| self.write_error(&error))?;
        self.advance(began);
        Ok(())
    }

    /// Whether no caller waits for anything but entries in this frame.
    fn has_only_entries(&self, built: &BuiltFrame) -> bool {
        let needs_sync = |submission: &Submission| match &submission.change {
            Change::Append(entries) => entries.is_empty(),
            Change::Committed => false,
            _ => true,
        };
        let has_internal_records = !built.states.is_empty() || !built.moves.is_empty() || self.plan.forces_frame;
        !has_internal_records && !self.backlog.iter().take(built.placed.len()).any(needs_sync)
    }
}
