//! The spans of a request inside a group: forwarding, commit, apply, and the read barrier.
//!
//! A batch serves many requests, so each traced one gets its own copy of the batch's spans. Trace context travels in front of a
//! forwarded batch and never enters the log. Untraced work only carries a null pointer.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use bytes::{Buf as _, Bytes};
use futures_util::future::BoxFuture;
use opentelemetry::trace::{SpanBuilder, SpanContext, SpanKind, Status, TraceContextExt as _, TraceState};
use opentelemetry::{Context, KeyValue, SpanId, TraceFlags, TraceId, global};
use parking_lot::Mutex;
use prost::Message as _;
use weir_consensus::peer::{Address, CallError};
use weir_proto::entry as pb;

use crate::base::codec::Malformed;

/// The first byte of an encoded [`pb::TraceParents`]: field 15, length-delimited.
const PARENTS_KEY: u8 = (15 << 3) | 2;

/// One span for each traced request that some work serves. A span ends with its last clone.
#[derive(Clone, Default)]
pub(crate) struct Spans(Option<Arc<Vec<Context>>>);

impl Spans {
    /// The span of the request that this thread is polling, if it is sampled.
    pub(super) fn current() -> Self {
        Context::map_current(|current| {
            let is_sampled = current.has_active_span() && current.span().is_recording();
            Self(is_sampled.then(|| Arc::new(vec![current.clone()])))
        })
    }

    fn iter(&self) -> impl Iterator<Item = &Context> {
        self.0.iter().flat_map(|spans| spans.iter())
    }

    pub(super) fn add(&mut self, other: Self) {
        if let Some(other) = other.0 {
            let spans = Arc::make_mut(self.0.get_or_insert_default());
            for context in other.iter() {
                // The items of a bulk request share its span.
                let is_repeated = spans
                    .last()
                    .is_some_and(|last| last.span().span_context() == context.span().span_context());
                if !is_repeated {
                    spans.push(context.clone());
                }
            }
        }
    }

    fn children(&self, name: &'static str, kind: SpanKind, numbers: &[(&'static str, u64)]) -> Self {
        let child = |parent: &Context| {
            let attributes = numbers
                .iter()
                .map(|(key, number)| KeyValue::new(*key, number.cast_signed()));
            let span = SpanBuilder::from_name(name)
                .with_kind(kind.clone())
                .with_attributes(attributes);
            parent.with_span(span.start_with_context(&global::tracer("weir"), parent))
        };
        Self(
            self.0
                .as_ref()
                .map(|parents| Arc::new(parents.iter().map(child).collect())),
        )
    }

    /// Begins a step on this node.
    pub(super) fn step(&self, name: &'static str, group: u64) -> Self {
        self.children(name, SpanKind::Internal, &[("weir.group", group)])
    }

    /// Begins a call to another node.
    pub(super) fn forward(&self, to: &Address) -> Self {
        self.children(
            "forward",
            SpanKind::Client,
            &[("weir.group", to.group), ("weir.to_node", to.node)],
        )
    }

    /// Marks the spans as failed, unless they have ended.
    pub(super) fn fail(&self, cause: &impl ToString) {
        for context in self.iter() {
            context.span().set_status(Status::error(cause.to_string()));
        }
    }

    /// Ends the spans with `call`.
    pub(super) fn during(
        self,
        call: BoxFuture<'static, Result<Bytes, CallError>>,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        if self.0.is_none() {
            return call;
        }
        Box::pin(async move { call.await.inspect_err(|error| self.fail(error)) })
    }

    /// Puts the spans' ids in front of an encoded batch.
    pub(super) fn inject(&self, batch: Bytes) -> Bytes {
        let Some(spans) = &self.0 else { return batch };
        let parents = spans.iter().map(|context| pb::TraceParent {
            trace_id: Bytes::copy_from_slice(&context.span().span_context().trace_id().to_bytes()),
            span_id: u64::from_be_bytes(context.span().span_context().span_id().to_bytes()),
        });
        let mut body = pb::TraceParents {
            parents: parents.collect(),
        }
        .encode_to_vec();
        body.extend_from_slice(&batch);
        body.into()
    }

    /// Removes what [`Spans::inject`] has added, and begins the receiver's spans.
    pub(super) fn extract(body: &mut Bytes, group: u64) -> Result<Self, Malformed> {
        let mut parents = Vec::new();
        while body.first() == Some(&PARENTS_KEY) {
            body.advance(1);
            let pb::TraceParent { trace_id, span_id } = pb::TraceParent::decode_length_delimited(&mut *body)?;
            let trace_id = TraceId::from_bytes(trace_id[..].try_into().map_err(|_| Malformed)?);
            let parent = SpanContext::new(
                trace_id,
                SpanId::from(span_id),
                TraceFlags::SAMPLED,
                true,
                TraceState::NONE,
            );
            parents.push(Context::new().with_remote_span_context(parent));
        }
        let parents = Self((!parents.is_empty()).then(|| Arc::new(parents)));
        Ok(parents.children("propose", SpanKind::Server, &[("weir.group", group)]))
    }
}

/// A traced batch in the leader's log. Its proposer holds it while it waits.
pub(super) struct Commit {
    batch: BatchId,
    group: u64,
    parents: Spans,
    spans: Spans,
}

impl Drop for Commit {
    fn drop(&mut self) {
        self.spans
            .fail(&"the proposer stopped waiting before the entry was committed");
    }
}

/// A batch's client session and first request id.
type BatchId = (u64, Option<u64>);

fn id_of(batch: &pb::Batch) -> BatchId {
    (batch.client, batch.proposals.first().map(|proposal| proposal.id))
}

/// Lets the state machine find the traces of a log entry.
#[derive(Default)]
pub(crate) struct Commits {
    /// Whether `waiting` has entries. Untraced log entries check this instead of taking the lock.
    has_any: AtomicBool,
    waiting: Mutex<Vec<Weak<Commit>>>,
}

impl Commits {
    /// Begins the `commit` spans of a batch that is about to be proposed. `None` if the batch is not traced.
    pub(super) fn begin(&self, group: u64, batch: &pb::Batch, parents: &Spans) -> Option<Arc<Commit>> {
        parents.0.as_ref()?;
        let numbers = [
            ("weir.group", group),
            ("weir.batch.writes", batch.proposals.len() as u64),
        ];
        let commit = Arc::new(Commit {
            batch: id_of(batch),
            group,
            parents: parents.clone(),
            spans: parents.children("commit", SpanKind::Internal, &numbers),
        });
        let mut waiting = self.waiting.lock();
        waiting.retain(|commit| commit.strong_count() > 0);
        waiting.push(Arc::downgrade(&commit));
        self.has_any.store(true, Ordering::Relaxed);
        Some(commit)
    }

    /// Ends the `commit` spans of a batch, and begins its `apply` spans.
    pub(super) fn apply(&self, batch: &pb::Batch) -> Spans {
        let mut spans = Spans::default();
        if self.has_any.load(Ordering::Relaxed) {
            let mut waiting = self.waiting.lock();
            waiting.retain(|commit| match commit.upgrade() {
                Some(commit) if commit.batch == id_of(batch) => {
                    for context in commit.spans.iter() {
                        context.span().end();
                    }
                    spans.add(commit.parents.step("apply", commit.group));
                    false
                }
                other => other.is_some(),
            });
            self.has_any.store(!waiting.is_empty(), Ordering::Relaxed);
        }
        spans
    }
}
