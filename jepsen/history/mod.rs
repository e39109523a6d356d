//! The record of a run, which is all that a checker sees.
//!
//! A history is a file of JSON lines. The first line is the [`Run`] (`{"run":{...}}`); every other line is an [`Event`]:
//!
//! ```json
//! {"index":7,"time_ns":1500000,"process":3,"node":1,"phase":"invoke","f":"append","value":{"stream":"q0","messages":[[3,0],[3,1]]}}
//! {"index":9,"time_ns":1900000,"process":3,"node":1,"phase":"ok","f":"append","of":7,"value":{"status":200,"next":84}}
//! {"index":12,"time_ns":2000000,"process":"nemesis","phase":"info","f":"fault","value":{"id":1,"name":"kill","stage":"begin","targets":["n2"]}}
//! ```
//!
//! - `index` counts up by one from 0, and `time_ns` never decreases. Both are assigned under one lock: an invoke before its
//!   first byte is sent, a completion after its last byte arrived. So `completion of a < invoke of b` means that a was
//!   really over when b began.
//! - `process` is one client thread, with at most one open operation. After an unknown outcome a process never invokes
//!   again, and its thread continues as a new process. [`Client`] does this automatically.
//! - `node` is the number (from 1) of the node that got the request; absent if it does not matter.
//! - `f` is the operation ([`Op`]), or `fault` ([`Fault`]), `mark` ([`Mark`]), `state-hash` ([`StateHash`]) or
//!   `observation` ([`Observation`]).
//! - `of` links a completion to its invoke. `ok` carries an [`Answer`], `fail` and `info` a [`Failure`].
//! - `ok`: the operation took effect, exactly as the response says.
//! - `fail`: it certainly has no effect, now or later (a 4xx; a refused connection).
//! - `info`: the outcome is unknown. It may have taken effect at any time since its invoke, may do so later, or never.
//! - An invoke without a completion has an unknown outcome, too.
//!
//! # Conventions that checkers rely on
//! - **Offsets** are positions: the number in `Stream-Next-Offset`. Any other text counts as [`Answer::garbage`] and is
//!   never repaired.
//! - **Messages are unique** in a run. [`Client::message`] creates their ids ([`MessageId`]: client, counter), and the
//!   payload contains them. A retry of a producer's append sends the same ids under a new invoke. Bytes in a response that
//!   are no complete payload of ours count as [`Answer::garbage`].
//! - **A life** of a stream lasts from create to delete. The part of the ETag before its first `:` names it. A stream that
//!   nobody tries to delete has one life.
//! - **Reads**: `start` is where the messages begin, `next` where they end. `marks` are the offsets between pages if the
//!   operation merges several responses.
//! - **Live**: one operation is one connection (SSE) or one poll. Whatever arrived is `ok`, even if the connection was cut:
//!   `messages` are those covered by a control event, `next` is that event's offset, and `unconfirmed` are messages after
//!   the last control event. All operations of one reader share a `session`. Each continues `from` the previous one's
//!   `next` (or from its `from`, if it got nothing).
//! - **Final reads** follow the mark `healed`, for every stream on every node: page after page until `Stream-Up-To-Date`,
//!   with `consistency` eventual, so that they show the replica's own copy. The harness repeats them until they reach the
//!   strong tail or the liveness limit has passed. The last one of each node counts.
//! - **Duplicates**: `duplicate` is set for a 204 to a write with producer headers and a body. The server always responds
//!   204 to a close without a body, so there it stays unset.
//! - **Subscriptions**: an ack names the messages that its worker has read up to the acknowledged offset. A webhook is an
//!   operation of its receiver: it begins when the request arrives, and its answer is what the receiver said.
//! - **Trims**, limits and policies concern only streams below [`TRIMMABLE`]. Each of these names is created once.
//! - **Faults** come in pairs with the same `id`: `begin` and `end`. The `end` (or the `begin` of an instantaneous fault)
//!   says in `effect` whether the fault had an effect, and in `evidence` how that is known.

mod edn;
mod event;
mod fault;
mod observation;
mod op;
mod outcome;
mod queue;
mod reader;
mod recorder;
mod retention;
mod run;
mod sample;
mod subscription;
#[cfg(test)]
mod tests;
mod undelete;

pub use edn::write_edn;
pub use event::{Body, Event, Phase, Process};
pub use fault::{CRASH, Fault, Mark, Stage, StateHash};
pub use observation::{BulkRequest, Observation, Reading};
pub use op::{Consistency, From, LiveMode, MessageId, Op, Producer};
pub use outcome::{Answer, Ended, Failure, Outcome};
pub use queue::{Handled, Leased, QueueRequest};
pub use reader::{History, HistoryError, Operation};
pub use recorder::{Client, Clock, Pending, Recorder};
pub(crate) use retention::WITH_SNAPSHOTS;
pub(crate) use retention::covers;
pub use retention::{Policy, Retain, TRIMMABLE, Usage};
pub use run::{Limits, LogFile, Run};
pub use sample::{Case, Leader, Sample, Service};
pub use subscription::{Ack, Link, Told};
pub use undelete::{Page, ReadMode, RestoreStep, UndeleteStep};
pub use weir_test_kit::alarms::Alarm;
