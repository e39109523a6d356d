//! Piggybacks a commit index on the entries that are about to follow it.
//!
//! openraft sends each new commit index at once, in a request without entries if it has none. That doubles the messages of
//! a busy group. While commands wait for the next round, openraft is therefore not asked for such a request.

use std::sync::Arc;
use std::task::{Poll, Waker};

use futures_util::{Stream, StreamExt as _, stream};
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;

use super::types::TypeConfig;

/// What a leader has yet to replicate.
#[derive(Default)]
pub(super) struct Backlog(Mutex<State>);

#[derive(Default)]
struct State {
    /// Whether commands have been queued since the last append.
    expects_entries: bool,
    /// Index of the last entry appended.
    appended: Option<u64>,
    deferred: Vec<Waker>,
}

impl Backlog {
    pub(super) fn expect_entries(&self) {
        self.0.lock().expects_entries = true;
    }

    pub(super) fn note_appended(&self, index: Option<u64>) {
        self.0.lock().appended = index;
        self.resume();
    }

    /// Stops waiting for entries.
    pub(super) fn resume(&self) {
        let mut state = self.0.lock();
        state.expects_entries = false;
        for waker in state.deferred.drain(..) {
            waker.wake();
        }
    }

    /// Pauses `requests` while all entries are sent and more are expected. Heartbeats have streams of their own, which never
    /// send entries and so never pause.
    pub(super) fn defer_commits<S>(self: &Arc<Self>, mut requests: S) -> impl Stream<Item = S::Item> + Unpin + use<S>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
    {
        let backlog = Arc::clone(self);
        let mut sent: Option<u64> = None;
        stream::poll_fn(move |cx| {
            let mut state = backlog.0.lock();
            if state.expects_entries && sent.is_some() && sent == state.appended {
                if !state.deferred.iter().any(|waker| waker.will_wake(cx.waker())) {
                    state.deferred.push(cx.waker().clone());
                }
                return Poll::Pending;
            }
            drop(state);
            let polled = requests.poll_next_unpin(cx);
            if let Poll::Ready(Some(request)) = &polled
                && let Some(last) = request.entries.last()
            {
                sent = Some(last.log_id.index);
            }
            polled
        })
    }
}
