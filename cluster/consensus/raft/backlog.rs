//! Decides when a follower gets the commit index.
//!
//! openraft sends each new commit index at once, in a request without entries if it has none. That doubles the messages to a
//! follower, which needs them only if someone there waits. So each follower names the [`Topics`] that are watched there, and
//! the leader notes which ones its entries change. If the two have none in common, the index travels with the next entry. So it
//! does while commands wait for the next round.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::{FutureExt as _, Stream, StreamExt as _, stream};
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::topics::{SharedTopics, Topics};
use super::types::TypeConfig;

/// How long a commit index waits for the next entry. Eventual reads at the follower lag by this much.
const MAX_DELAY: Duration = Duration::from_millis(100);

/// What a leader has yet to replicate.
pub(super) struct Backlog(Mutex<State>);

struct State {
    /// Whether commands have been queued since the last append.
    expects_entries: bool,
    /// Index of the last entry appended.
    appended: u64,
    /// Every follower needs the commit of the entries up to this one, whatever it watches.
    awaited: u64,
    /// Counts the reads at followers, each of which may have outdated its follower's topics.
    reads: u64,
    /// For each topic, the last entry that has changed it.
    changed: [u64; Topics::COUNT],
    /// The paused followers, with the topics that they watch.
    paused: Vec<(Waker, Topics)>,
}

/// What one follower has been sent.
#[derive(Clone, Copy)]
struct Sent {
    entry: u64,
    committed: u64,
}

impl Default for Backlog {
    fn default() -> Self {
        Self(Mutex::new(State {
            expects_entries: false,
            appended: 0,
            awaited: 0,
            reads: 0,
            changed: [0; Topics::COUNT],
            paused: Vec::new(),
        }))
    }
}

impl State {
    fn may_pause(&self, sent: Sent, watched: Topics) -> bool {
        let is_awaited = || {
            let has_changed = |topic: usize| self.changed[topic] > sent.committed;
            watched == Topics::ALL || self.awaited > sent.committed || watched.iter().any(has_changed)
        };
        sent.entry == self.appended && (self.expects_entries || !is_awaited())
    }

    fn wake_all(&mut self) {
        for (waker, _) in self.paused.drain(..) {
            waker.wake();
        }
    }
}

impl Backlog {
    pub(super) fn expect_entries(&self) {
        self.0.lock().expects_entries = true;
    }

    pub(super) fn note_appended(&self, index: Option<u64>) {
        self.0.lock().appended = index.unwrap_or_default();
        self.resume();
    }

    /// Stops waiting for entries.
    pub(super) fn resume(&self) {
        let mut state = self.0.lock();
        state.expects_entries = false;
        state.wake_all();
    }

    /// Notes a read at a follower. It may go on to watch a topic that the follower has not named for the entries so far.
    pub(super) fn note_read(&self) {
        let mut state = self.0.lock();
        state.awaited = state.appended;
        state.reads += 1;
        state.wake_all();
    }

    /// Notes that the entries up to `index` have changed these topics.
    pub(super) fn note_applied(&self, index: u64, changed: Topics) {
        let mut state = self.0.lock();
        if changed == Topics::ALL {
            state.awaited = state.awaited.max(index);
            state.wake_all();
            return;
        }
        for topic in changed.iter() {
            state.changed[topic] = index;
        }
        for (waker, _) in state.paused.extract_if(.., |(_, watched)| watched.overlaps(changed)) {
            waker.wake();
        }
    }

    /// Returns whether the follower needs no request. It is then woken when that may have changed.
    fn pause(&self, cx: &Context<'_>, sent: Sent, watched: Topics) -> bool {
        let mut state = self.0.lock();
        let may_pause = state.may_pause(sent, watched);
        if may_pause {
            state.paused.retain(|(waker, _)| !waker.will_wake(cx.waker()));
            state.paused.push((cx.waker().clone(), watched));
        }
        may_pause
    }

    /// Pauses the `requests` to a follower while it has all entries, and needs no commit index. Heartbeats have streams of their
    /// own, which never send entries and so never pause.
    pub(super) fn defer_commits<S>(
        self: &Arc<Self>,
        mut requests: S,
        watched: Arc<SharedTopics>,
    ) -> impl Stream<Item = S::Item> + Unpin + use<S>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
    {
        let backlog = Arc::clone(self);
        let mut sent = None;
        let mut seen_reads = 0;
        let mut deadline = Box::pin(sleep(MAX_DELAY));
        stream::poll_fn(move |cx| {
            let reads = backlog.0.lock().reads;
            if reads != seen_reads {
                // Its topics may be outdated until its next response, which waits for its disk.
                watched.set(Topics::ALL);
                seen_reads = reads;
            }
            if let Some(sent) = sent {
                let is_overdue = deadline.poll_unpin(cx).is_ready();
                let topics = if is_overdue { Topics::ALL } else { watched.get() };
                if backlog.pause(cx, sent, topics) {
                    return Poll::Pending;
                }
            }
            let polled = requests.poll_next_unpin(cx);
            if let Poll::Ready(Some(request)) = &polled {
                let committed = request.leader_commit.map_or(0, |id| id.index);
                if let Some(last) = request.entries.last() {
                    let entry = last.log_id.index;
                    sent = Some(Sent { entry, committed });
                    deadline.as_mut().reset(Instant::now() + MAX_DELAY);
                } else if let Some(sent) = &mut sent {
                    sent.committed = committed;
                }
            }
            polled
        })
    }
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;

    use super::super::types::{Entry, LeaderId, LogId, Vote};
    use super::*;

    fn request(entry: Option<u64>, committed: u64) -> AppendEntriesRequest<TypeConfig> {
        let leader_id = LeaderId::decode(1, 1);
        let entry = entry.map(|index| Entry {
            log_id: LogId::new(leader_id, index),
            payload: EntryPayload::Blank,
        });
        AppendEntriesRequest {
            vote: Vote {
                leader_id,
                committed: true,
            },
            prev_log_id: None,
            leader_commit: Some(LogId::new(leader_id, committed)),
            entries: Vec::from_iter(entry),
        }
    }

    /// How long the commit index of entry 5 waits, if `event` follows that entry.
    async fn delay(topics: Topics, event: fn(&Backlog)) -> Duration {
        let backlog = Arc::new(Backlog::default());
        let watched = Arc::new(SharedTopics::default());
        watched.set(topics);
        backlog.note_applied(4, Topics::one(7));
        backlog.note_appended(Some(5));
        let began = Instant::now();
        let requests = stream::iter([request(Some(5), 4), request(None, 5)]);
        let sent = tokio::spawn(backlog.defer_commits(requests, watched).take(2).count());
        tokio::task::yield_now().await;
        event(&backlog);
        assert_eq!(sent.await.unwrap(), 2);
        began.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn read_counts_for_later_entries_until_the_follower_responds() {
        let backlog = Arc::new(Backlog::default());
        let watched = Arc::new(SharedTopics::default());
        let requests = stream::iter([request(Some(5), 3), request(None, 4), request(None, 5)]);
        let mut requests = backlog.defer_commits(requests, Arc::clone(&watched));
        backlog.note_read();
        backlog.note_appended(Some(5));
        assert_eq!(requests.by_ref().take(2).count().now_or_never(), Some(2));
        watched.set(Topics(0));
        assert!(requests.next().now_or_never().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn commit_index_waits_unless_the_follower_needs_it() {
        let seven = Topics::one(7);
        let none = Topics(0);
        assert_eq!(
            delay(seven, |log| log.note_applied(5, Topics::one(63))).await,
            MAX_DELAY
        );
        assert!(delay(seven, |log| log.note_applied(5, Topics::one(7))).await.is_zero());
        assert!(delay(none, |log| log.note_applied(5, Topics::ALL)).await.is_zero());
        assert!(delay(none, Backlog::note_read).await.is_zero());
        assert!(delay(none, |log| log.note_appended(Some(6))).await.is_zero());
        assert!(delay(Topics::ALL, |_| {}).await.is_zero(), "it watches everything");
    }
}
