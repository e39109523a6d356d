//! Erases purged entries. They stay in a segment until it is overwritten, and a recycled one keeps its old content.
//!
//! The writer leaves all segments that exist, live entries move to new ones, and the old files are deleted.

use std::io;

use crate::{journal::Journal, segment::parse_name};

/// An erasure in progress. Valid only while the journal stays open.
#[derive(Debug, Clone, Copy)]
pub struct Erasing {
    last_segment: u32,
}

impl Journal {
    /// Begins to erase the entries that are purged, truncated or removed now. That needs space for a few new segments.
    pub fn erase(&self) -> Erasing {
        let last_segment = self.context.queue().erase();
        self.context.wake_all();
        Erasing { last_segment }
    }

    /// Deletes erased segments that the journal does not track, such as those of a restored copy of its directory. Call this only
    /// if the erasure does not finish by itself: it may disturb a recycling that was in progress when the erasure began. Blocks.
    pub fn remove_orphans(&self, erasing: Erasing) {
        let names = self.context.disk.list(&self.context.dir).unwrap_or_default();
        for name in names {
            if let Some(number) = parse_name(&name)
                && number <= erasing.last_segment
                && !self.context.is_needed(number)
            {
                // If this fails, the erasure does not end.
                let _ = self.context.disk.remove(&self.context.dir.join(name));
            }
        }
    }

    /// Whether no file contains the erased entries any more. Blocks.
    ///
    /// # Errors
    /// If the directory cannot be read or synced.
    pub fn is_erased(&self, erasing: Erasing) -> io::Result<bool> {
        let disk = &self.context.disk;
        let dir = &self.context.dir;
        let mut numbers = disk.list(dir)?.into_iter().filter_map(|name| parse_name(&name));
        if numbers.any(|number| number <= erasing.last_segment) {
            return Ok(false);
        }
        disk.sync_dir(dir)?;
        Ok(true)
    }
}
