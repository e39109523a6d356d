//! Reports of damage, and the scrub that looks for it.

use std::fmt;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use weir_protocol::StreamName;

use crate::types::error::StorageError;
use crate::types::record::StreamRecord;
use crate::types::view::View;

/// How many streams one step of a scrub verifies at most.
const STREAMS_PER_STEP: usize = 256;

/// Stored bytes that differ from what was written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    /// What is damaged, for operators.
    pub cause: String,
    /// The stream that it affects, if that is known.
    pub stream: Option<StreamName>,
    /// The payload that is lost, if a scrub found it.
    pub rows: Option<RowRange>,
}

impl Damage {
    /// Damage outside of any known stream.
    #[must_use]
    pub fn new(cause: String) -> Self {
        Self {
            cause,
            stream: None,
            rows: None,
        }
    }

    pub(crate) fn of(self, stream: Option<StreamName>) -> Self {
        Self { stream, ..self }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.stream {
            Some(stream) => write!(f, "{} (stream {:?})", self.cause, stream.as_str()),
            None => f.write_str(&self.cause),
        }
    }
}

/// A part of a stream's own payload. It is the same on all replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowRange {
    /// The stream's id within its group.
    pub stream_id: u64,
    /// Positions in the stream.
    pub positions: Range<u64>,
}

/// The position of a scrub. The default is its start.
#[derive(Debug, Clone, Default)]
pub struct ScrubCursor(pub(crate) Phase);

impl ScrubCursor {
    /// Whether the whole store was verified.
    #[must_use]
    pub fn is_done(&self) -> bool {
        matches!(self.0, Phase::Done)
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) enum Phase {
    #[default]
    Start,
    Streams(StreamCursor),
    /// The tables after `rows`, by the cursor of an export.
    Tables(Bytes),
    Pages(PageCursor),
    Done,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct StreamCursor {
    /// The last stream that was verified completely.
    after: Option<StreamName>,
    /// The id of the stream that is being verified.
    stream_id: u64,
    /// The position in that stream up to which it is verified.
    position: u64,
}

/// The position of a scrub among the pages.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PageCursor {
    pub(crate) offset: u64,
    /// Children can lie before their parent, so the scrub passes over the file until it finds nothing to read.
    pub(crate) has_read: bool,
}

/// The result of one step of a scrub.
#[derive(Debug, Clone, Default)]
pub struct Scrubbed {
    /// How much was read.
    pub bytes: u64,
    /// The damage that was found.
    pub damage: Vec<Damage>,
}

impl StreamCursor {
    /// Verifies that the next streams have all their bytes, until it has read `max_bytes` or `is_costly` says that it has read
    /// enough. Returns `None` after the last stream.
    pub(crate) fn scrub(
        mut self,
        view: &dyn View,
        max_bytes: u64,
        is_costly: impl Fn() -> bool,
        step: &mut Scrubbed,
    ) -> Result<Option<Self>, StorageError> {
        let after = self.after.clone();
        let mut streams = 0;
        let mut has_more = Ok(false);
        view.streams("", after.as_ref().map(StreamName::as_str), &mut |name, record| {
            streams += 1;
            let is_whole = self.scrub_stream(view, name, &record, max_bytes, step);
            has_more = is_whole.map(|is_whole| !is_whole || streams == STREAMS_PER_STEP || is_costly());
            continue_if(has_more == Ok(false))
        })?;
        Ok(has_more?.then_some(self))
    }

    /// Returns whether it has reached the stream's end.
    fn scrub_stream(
        &mut self,
        view: &dyn View,
        name: StreamName,
        record: &StreamRecord,
        max_bytes: u64,
        step: &mut Scrubbed,
    ) -> Result<bool, StorageError> {
        if self.stream_id != record.id {
            self.stream_id = record.id;
            self.position = 0;
        }
        for stored in record.local() {
            self.position = self.position.max(stored.start);
            while self.position < stored.end {
                if step.bytes >= max_bytes {
                    return Ok(false);
                }
                let damage = self.scrub_rows(view, stored.end, max_bytes, &mut step.bytes)?;
                step.damage.extend(damage.map(|damage| damage.of(Some(name.clone()))));
            }
        }
        self.after = Some(name);
        Ok(true)
    }

    /// Advances within a stored range that ends at `tail`, up to the limit or past the next damage.
    fn scrub_rows(
        &mut self,
        view: &dyn View,
        tail: u64,
        max_bytes: u64,
        bytes: &mut u64,
    ) -> Result<Option<Damage>, StorageError> {
        let id = self.stream_id;
        let at = &mut self.position;
        let mut next_intact = tail;
        let visited = view.rows(id, *at, &mut |row| {
            if row.start > *at {
                next_intact = row.start;
                return ControlFlow::Break(());
            }
            *bytes += row.payload.stored_bytes() as u64;
            *at = row.end();
            continue_if(*at < tail && *bytes < max_bytes)
        });
        match visited {
            Ok(()) if *at >= tail || *bytes >= max_bytes => return Ok(None),
            Ok(()) | Err(StorageError::Damaged(_)) => {}
            Err(StorageError::DamagedRows { until, .. }) => {
                next_intact = until.filter(|until| until > at).unwrap_or(tail);
            }
            Err(error) => return Err(error),
        }
        let next_intact = next_intact.min(tail);
        let positions = *at..next_intact;
        *at = next_intact;
        Ok(Some(Damage {
            cause: format!("the payload from byte {} to byte {}", positions.start, positions.end),
            stream: None,
            rows: Some(RowRange {
                stream_id: id,
                positions,
            }),
        }))
    }
}

pub(crate) fn continue_if(condition: bool) -> ControlFlow<()> {
    if condition {
        ControlFlow::Continue(())
    } else {
        ControlFlow::Break(())
    }
}
