//! Watches on streams.

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use weir_consensus::raft::{SharedTopics, Topics};
use weir_protocol::{StreamName, TailEvent, TailWatch};
use weir_storage::command::Change;
use xxhash_rust::xxh3::xxh3_64;

type Senders = HashMap<StreamName, watch::Sender<Option<TailEvent>>>;

/// Watches by stream. A stream without watches has no entry.
pub(crate) struct Watchers {
    /// By topic.
    shards: [Shard; Topics::COUNT],
    /// The topics that have watches.
    pub(super) watched: SharedTopics,
    /// The topics that have changed since Raft last took them.
    pub(super) changed: SharedTopics,
}

#[derive(Default)]
struct Shard(Mutex<Senders>);

impl Default for Watchers {
    fn default() -> Self {
        Self {
            shards: std::array::from_fn(|_| Shard::default()),
            watched: SharedTopics::default(),
            changed: SharedTopics::default(),
        }
    }
}

/// Nodes of different releases must agree on this, or their readers get messages late.
fn topic_of(name: &StreamName) -> usize {
    let hash = xxh3_64(name.as_str().as_bytes());
    usize::try_from(hash % Topics::COUNT as u64).unwrap_or_default()
}

impl Watchers {
    fn shard(&self, topic: usize) -> MutexGuard<'_, Senders> {
        self.shards[topic].0.lock()
    }

    /// Watches `name`.
    pub(crate) fn watch(self: &Arc<Self>, name: &StreamName) -> Watch {
        let topic = topic_of(name);
        let mut senders = self.shard(topic);
        self.watched.insert(Topics::one(topic));
        let sender = senders.entry(name.clone()).or_insert_with(|| watch::Sender::new(None));
        Watch {
            receiver: Some(sender.subscribe()),
            name: name.clone(),
            watchers: Arc::clone(self),
            gone: false,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.shards.iter().all(|shard| shard.0.lock().is_empty())
    }

    /// Ends all watches, so that their readers read the streams again.
    pub(crate) fn end_all(&self) {
        self.end_unless(&|_| false);
    }

    /// Ends the watches on all streams for which `stays` returns false.
    pub(crate) fn end_unless(&self, stays: &dyn Fn(&StreamName) -> bool) {
        for shard in &self.shards {
            for (_, sender) in shard.0.lock().extract_if(|name, _| !stays(name)) {
                sender.send_replace(Some(TailEvent::Gone));
            }
        }
    }

    /// Notifies the watches of the changed streams, in order.
    pub(crate) fn notify(&self, changes: Vec<Change>) {
        for Change { name, event } in changes {
            let topic = topic_of(&name);
            self.changed.insert(Topics::one(topic));
            let mut senders = self.shard(topic);
            if event == TailEvent::Gone {
                if let Some(sender) = senders.remove(&name) {
                    sender.send_replace(Some(event));
                }
            } else if let Some(sender) = senders.get(&name) {
                sender.send_replace(Some(event));
            }
        }
    }
}

/// A watch on one stream.
pub(crate) struct Watch {
    /// `None` only while this is being dropped.
    receiver: Option<watch::Receiver<Option<TailEvent>>>,
    name: StreamName,
    watchers: Arc<Watchers>,
    gone: bool,
}

#[async_trait]
impl TailWatch for Watch {
    async fn changed(&mut self) -> TailEvent {
        if self.gone {
            return TailEvent::Gone;
        }
        let Some(receiver) = self.receiver.as_mut() else {
            return TailEvent::Gone;
        };
        let event = match receiver.changed().await {
            Ok(()) => *receiver.borrow_and_update(),
            // The sender was dropped with its stream, after its last event was received.
            Err(_) => None,
        };
        let event = event.unwrap_or(TailEvent::Gone);
        self.gone = event == TailEvent::Gone;
        event
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let topic = topic_of(&self.name);
        let mut senders = self.watchers.shard(topic);
        self.receiver.take();
        let is_last = senders
            .get(&self.name)
            .is_some_and(|sender| sender.receiver_count() == 0);
        if is_last {
            senders.remove(&self.name);
        }
        if senders.is_empty() {
            self.watchers.watched.remove(Topics::one(topic));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_is_watched_until_its_last_watch_ends() {
        let watchers = Arc::new(Watchers::default());
        let none = watchers.watched.get();
        let name = StreamName::new("a").unwrap();
        let [first, second] = [watchers.watch(&name), watchers.watch(&name)];
        drop(first);
        assert_eq!(watchers.watched.get(), Topics::one(31));
        let event = TailEvent::Gone;
        watchers.notify(vec![Change { name, event }]);
        assert_eq!(watchers.changed.take(), Topics::one(31));
        drop(second);
        assert_eq!([watchers.watched.get(), watchers.changed.get()], [none; 2]);
    }
}
