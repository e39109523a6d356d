//! One write-ahead log per node, shared by all its replicas.
//!
//! | file | contents |
//! |---|---|
//! | `journal` | `Journal`, the public handle: opening, closing, the two background threads |
//! | `submit` | every change: append, vote, truncate, purge, committed position, removal |
//! | `read` | reading entries and replica states |
//! | `writer/` | group commit: fill a frame, write it, sync it, run the callbacks |
//! | `inline_commit` | running the writer on a thread that is already awake, for a single caller |
//! | `segment_gc` | freeing old segments, moving their live records forward |
//! | `scrub` | verifying the segments of an open journal |
//! | `damage` | retiring damaged segments |
//! | `erase` | deleting the files that have purged entries |
//! | `budget` | the size of new segments; which entries are over the budget |
//! | `summarize` | summaries of old segments, so that a long journal opens quickly |
//! | `prepare` | creating and recycling segments ahead of need |
//! | `recover/` | opening existing files: scan, checks, replay |
//! | `watermark` | the number of the last synced frame, by which recovery detects lost frames at the end |
//! | `replica_log` | one replica in memory: as submitted, and as synced |
//! | `index`, `cache` | the locations of entries on disk; the budget of cached entries |
//! | `queue`, `context` | the writer's queue; state that all threads share |
//! | `format/`, `segment` | bytes on disk, file names |
//! | `disk`, `metadata`, `pages` | the file system behind a trait; frames as whole pages, for direct I/O |
//! | `limits`, `types`, `error` | settings, values, errors |
//! | `tests/` | crash tests on a simulated disk that loses power, and tests on a real one |
//!
//! Invariants (`README.md` has the reasons):
//! - The writer writes a frame only after it synced the previous one. It runs a callback only after it synced the
//!   callback's frame.
//! - Frames keep the order of submission. Recovery after a crash finds a prefix of the submissions, with every one that
//!   was called back.
//! - A failed sync is never retried: the journal stops permanently.
//! - Segments are freed oldest first, after a synced frame has recorded that recovery does not need them.
//! - Recovery needs no disk space, and refuses damage that a crash cannot cause.
//!
//! Deliberately absent: compression, encryption, retries, and a lock on the directory, which is the caller's job.

mod budget;
mod cache;
mod context;
mod damage;
mod disk;
mod erase;
mod error;
mod format;
mod index;
mod inline_commit;
mod journal;
mod limits;
mod metadata;
mod pages;
mod prepare;
mod queue;
mod read;
mod recover;
mod replica_log;
mod scrub;
mod segment;
mod segment_gc;
mod submit;
mod summarize;
mod types;
mod watermark;
mod writer;

pub use budget::Extent;
pub use disk::{Disk, DiskFile, RealDisk};
pub use erase::Erasing;
pub use error::{Damage, Failure, OpenError, ReadError, SubmitError, is_lost_name};
pub use journal::{Journal, Recovered, Stepper};
pub use limits::{Identity, MAX_SEGMENT_BYTES, MAX_VOTE_BYTES, MIN_SEGMENT_BYTES, Options, WRITE_TIME_BOUNDS_US};
pub use metadata::{Capacity, Metadata};
pub use prepare::Prepared;
pub use recover::{Cut, owner};
pub use scrub::{ScrubCursor, Scrubbed};
pub use submit::append_bytes;
pub use types::{Callback, Entry, Leader, LogId, ReplicaKey, ReplicaState, SpaceStatus, Stats};
pub use writer::Step;
