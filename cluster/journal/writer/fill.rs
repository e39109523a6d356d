//! Filling a frame: the journal's own records first, then submissions in order, as many as fit.

use std::sync::Arc;

use bytes::Bytes;

use crate::{
    format::{
        frame::FRAME_HEADER_BYTES,
        record::{self, Kind, Meta, RecordHeader},
    },
    index::RecordLocation,
    queue::{Change, Submission},
    replica_log::{ReplicaLog, record_bytes},
    types::{Leader, LogId},
    writer::Writer,
};

const NO_LOG_ID: LogId = LogId {
    leader: Leader { term: 0, node: 0 },
    index: 0,
};

/// Contents of the frame under construction.
#[derive(Default)]
pub(super) struct BuiltFrame {
    pub(super) records: u32,
    pub(super) states: Vec<(Arc<ReplicaLog>, Meta)>,
    pub(super) moves: Vec<(Arc<ReplicaLog>, LogId, RecordLocation)>,
    /// One for each submission, from the front of the backlog.
    pub(super) placed: Vec<PlacedSubmission>,
}

/// The part of a submission that is in the frame.
pub(super) struct PlacedSubmission {
    /// Number of the submission's entries that are synced once this frame is.
    pub(super) upto: usize,
    /// Offset in the segment of the submission's first record in this frame.
    pub(super) offset: u64,
    pub(super) complete: bool,
    pub(super) committed: Option<LogId>,
}

impl Writer {
    /// Fills `self.frame` with as much as fits.
    pub(super) fn build(&mut self, starving: bool) -> BuiltFrame {
        self.frame.clear();
        self.tail = Bytes::new();
        self.frame.resize(FRAME_HEADER_BYTES, 0);
        let mut built = BuiltFrame::default();
        let room = self.current.bytes - self.offset;
        // Without a next segment, the last bytes are reserved for records that may free one.
        let reserved = if starving { self.reserve() } else { 0 };
        self.build_states(&mut built, room.saturating_sub(2 * FRAME_HEADER_BYTES as u64));
        self.build_moves(&mut built, room.saturating_sub(reserved));
        self.build_submissions(&mut built, room.saturating_sub(reserved));
        built
    }

    fn build_states(&mut self, built: &mut BuiltFrame, room: u64) {
        let mut later = Vec::new();
        for log in std::mem::take(&mut self.plan.states) {
            let meta = {
                let inner = log.lock();
                if inner.disk.meta_segment.is_none() {
                    continue;
                }
                inner.disk.meta.clone()
            };
            if self.frame_bytes() + record_bytes(meta.encoded_bytes()) > room {
                later.push(log);
                continue;
            }
            let header = RecordHeader {
                kind: Kind::State,
                key: log.key,
                id: NO_LOG_ID,
            };
            self.encode(built, &header, &meta.encode());
            built.states.push((log, meta));
        }
        self.plan.states = later;
    }

    fn build_moves(&mut self, built: &mut BuiltFrame, room: u64) {
        let mut later = Vec::new();
        for moving in std::mem::take(&mut self.plan.moves) {
            // A truncation or purge may have removed the entry since the plan was made. It must not come back.
            let live = moving.log.lock().disk.index.get(moving.id.index);
            if live != Some((moving.from, moving.id.leader)) {
                continue;
            }
            if self.frame_bytes() + record_bytes(moving.payload.len()) > room {
                later.push(moving);
                continue;
            }
            let header = RecordHeader {
                kind: Kind::Moved,
                key: moving.log.key,
                id: moving.id,
            };
            let offset = self.encode(built, &header, &moving.payload);
            built
                .moves
                .push((moving.log, moving.id, self.location(offset, moving.payload.len())));
        }
        self.plan.moves = later;
    }

    fn build_submissions(&mut self, built: &mut BuiltFrame, room: u64) {
        let backlog = std::mem::take(&mut self.backlog);
        let mut from = self.synced_entries;
        for submission in &backlog {
            let offset = self.offset + self.frame_bytes();
            let mut placed = PlacedSubmission {
                upto: 0,
                offset,
                complete: true,
                committed: None,
            };
            match &submission.change {
                Change::Append(entries) => {
                    placed.upto = from;
                    for entry in &entries[from..] {
                        if !self.fits(built, record_bytes(entry.payload.len()), room) {
                            break;
                        }
                        let header = RecordHeader {
                            kind: Kind::Entry,
                            key: submission.log.key,
                            id: entry.id,
                        };
                        self.encode_entry(built, &header, &entry.payload);
                        placed.upto += 1;
                    }
                    placed.complete = placed.upto == entries.len();
                    if placed.upto == from && !placed.complete {
                        break;
                    }
                }
                change => {
                    let (header, payload, committed) = control_record(submission, change);
                    if !self.fits(built, record_bytes(payload.len()), room) {
                        break;
                    }
                    self.encode(built, &header, &payload);
                    placed.committed = committed;
                }
            }
            let complete = placed.complete;
            built.placed.push(placed);
            if !complete {
                break;
            }
            from = 0;
        }
        self.backlog = backlog;
    }

    fn fits(&self, built: &BuiltFrame, bytes: u64, room: u64) -> bool {
        let length = self.frame_bytes() + bytes;
        length <= room && (length <= self.context.options.frame_bytes || built.records == 0)
    }

    /// Appends a record to the frame. Returns its offset in the segment.
    fn encode(&mut self, built: &mut BuiltFrame, header: &RecordHeader, payload: &[u8]) -> u64 {
        let offset = self.offset + self.frame_bytes();
        record::encode(&mut self.frame, self.offset, self.current.seed, header, payload);
        built.records += 1;
        offset
    }

    /// An entry that exceeds the size of a frame is alone in its frame, and is not copied.
    fn encode_entry(&mut self, built: &mut BuiltFrame, header: &RecordHeader, payload: &Bytes) {
        if self.frame_bytes() + record_bytes(payload.len()) <= self.context.options.frame_bytes {
            self.encode(built, header, payload);
            return;
        }
        record::encode_header(&mut self.frame, self.offset, self.current.seed, header, payload);
        self.tail = payload.clone();
        built.records += 1;
    }

    pub(super) fn frame_bytes(&self) -> u64 {
        (self.frame.len() + self.tail.len()) as u64
    }

    pub(super) fn location(&self, offset: u64, payload: usize) -> RecordLocation {
        // The casts are safe: segments are at most 1 GiB.
        RecordLocation {
            segment: self.current.number,
            offset: offset as u32,
            length: payload as u32,
        }
    }
}

/// The record of a submission other than entries.
fn control_record(submission: &Submission, change: &Change) -> (RecordHeader, Vec<u8>, Option<LogId>) {
    let header = |kind, id| RecordHeader {
        kind,
        key: submission.log.key,
        id,
    };
    match change {
        Change::Truncate(Some(index)) => (
            header(
                Kind::TruncateAfter,
                LogId {
                    index: *index,
                    ..NO_LOG_ID
                },
            ),
            Vec::new(),
            None,
        ),
        Change::Truncate(None) => (header(Kind::TruncateAll, NO_LOG_ID), Vec::new(), None),
        Change::State(meta) => (header(Kind::State, NO_LOG_ID), meta.encode(), None),
        Change::Committed => {
            let mut inner = submission.log.lock();
            inner.submitted.committed_queued = false;
            let committed = inner.submitted.meta.committed;
            let meta = Meta {
                committed,
                ..Meta::default()
            };
            (header(Kind::Committed, NO_LOG_ID), meta.encode(), committed)
        }
        Change::Remove | Change::Append(_) => (header(Kind::Removed, NO_LOG_ID), Vec::new(), None),
    }
}
