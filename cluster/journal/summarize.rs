//! Writes summaries of old segments, which recovery reads in their place.
//!
//! A journal that keeps entries for an absent replica can have gigabytes. With summaries, a start reads no more segments than
//! it does otherwise. A summary is only a cache: recovery reads the segment if the summary is missing or damaged.

use std::{
    collections::BTreeSet,
    io,
    sync::{Arc, atomic::Ordering},
};

use crate::{
    format::summary::Encoder,
    journal::Journal,
    recover::Scanner,
    segment::{Segment, summary_path_of},
};

impl Journal {
    /// Summarizes the oldest segment that lacks a summary, unless it is among the newest: one and a half times
    /// [`max_segments`](crate::Options::max_segments), which a journal within its budget does not exceed. Also deletes the summaries of freed segments. Returns whether there was
    /// such a segment. The owner calls this periodically. Blocks.
    ///
    /// # Errors
    /// When the segment cannot be read or the summary cannot be written. That only makes the next start slower, so the
    /// segment is not tried again.
    pub fn summarize(&self) -> io::Result<bool> {
        let mut summarized = self.summarized.lock();
        self.remove_freed_summaries(&mut summarized);
        let Some(segment) = self.next_to_summarize(&summarized) else {
            return Ok(false);
        };
        summarized.insert(segment.number);
        let summary = summary_of(&segment)?;
        let path = summary_path_of(&self.context.dir, segment.number);
        let file = self.context.disk.create(&path)?;
        file.write_at(&summary, 0)?;
        file.sync()?;
        Ok(true)
    }

    /// Whether [`Self::summarize`] has work. Never blocks.
    pub fn needs_summarizing(&self) -> bool {
        self.summarized.try_lock().is_some_and(|summarized| {
            let has_freed = summarized.first().is_some_and(|first| !self.context.is_needed(*first));
            has_freed || self.next_to_summarize(&summarized).is_some()
        })
    }

    fn next_to_summarize(&self, summarized: &BTreeSet<u32>) -> Option<Arc<Segment>> {
        let segments = self.context.segments.read();
        let old_count = segments.len().saturating_sub(self.context.options.max_segments * 3 / 2);
        let mut old = segments.values().take(old_count);
        old.find(|segment| !summarized.contains(&segment.number)).cloned()
    }

    fn remove_freed_summaries(&self, summarized: &mut BTreeSet<u32>) {
        while let Some(&number) = summarized.first()
            && !self.context.is_needed(number)
        {
            // The next start deletes what is left.
            let _ = self.context.disk.remove(&summary_path_of(&self.context.dir, number));
            summarized.pop_first();
        }
    }
}

fn summary_of(segment: &Segment) -> io::Result<Vec<u8>> {
    // A read during a direct write may have left an old page in the page cache.
    segment.file.forget_cached();
    let mut encoder = Encoder::new();
    let walk = Scanner::default().walk(segment, None, |_, records| {
        for record in records {
            encoder.add(record.into());
        }
        Ok(())
    });
    let walk = walk.map_err(io::Error::other)?;
    let is_whole = walk.offset >= segment.synced_bytes.load(Ordering::Acquire);
    if walk.last.is_none() || !is_whole {
        return Err(io::Error::other(format!("{} lacks frames", segment.path.display())));
    }
    Ok(encoder.finish(walk.found(), segment.seed))
}
