//! Waits until a worker subscription has streams that are ready.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use weir_budget::Client;
use weir_consensus::peer::Method;
use weir_proto::entry as pb;
use weir_protocol::{Fault, StreamName, TailWatch as _};
use weir_storage::features::subscriptions::{self, Selection};
use weir_subscription::Subscription;

use super::Reader;
use crate::base::limits::{LEADER_PAUSE, WAIT_TIMEOUT};

impl Reader {
    /// Waits for a limited time. Returns whether a take is worth proposing, which it also is if the subscription is gone.
    pub(crate) async fn wait_for_queue(&self, head: &Subscription) -> Result<bool, Fault> {
        let Some(signal) = subscriptions::signal_of(head) else {
            return Ok(true);
        };
        if self.host.serving().is_some() {
            return self.wait_for_local_queue(&head.id, &signal).await;
        }
        let request = pb::WaitRequest {
            name: signal.to_string(),
            subscription: Some(head.id.clone()),
            ..pb::WaitRequest::default()
        };
        let call = self
            .remote
            .ask(Client::node(), Method::Wait, &request, WAIT_TIMEOUT * 2);
        let reply: Result<pb::WaitReply, Fault> = call.await;
        if reply.is_err() {
            sleep(LEADER_PAUSE).await;
        }
        Ok(reply.is_ok_and(|reply| reply.changed))
    }

    pub(super) async fn wait_for_local_queue(&self, id: &str, signal: &StreamName) -> Result<bool, Fault> {
        let mut watch = self.host.watchers().watch(signal);
        let id = id.to_owned();
        let read = self
            .host
            .read_store(move |store| subscriptions::load(store, &id, &Selection::Head));
        let is_same = |head: &Subscription| subscriptions::signal_of(head).as_ref() == Some(signal);
        let Some(head) = read.await?.filter(is_same) else {
            return Ok(true);
        };
        let ready_at = head.queue.and_then(|queue| queue.ready_at).unwrap_or(u64::MAX);
        let left = Duration::from_millis(ready_at.saturating_sub(self.host.now().steady.as_millis()));
        if !left.is_zero() {
            let _ = timeout(left.min(WAIT_TIMEOUT), watch.changed()).await;
        }
        Ok(left.is_zero())
    }
}
