//! A watch on another node's replica.

use std::sync::Arc;

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use weir_budget::Client;
use weir_consensus::peer::Method;
use weir_proto::entry as pb;
use weir_protocol::{Fault, Offset, StreamName, TailEvent, TailWatch};

use super::Remote;
use crate::base::limits::{LEADER_PAUSE, WAIT_TIMEOUT};
use crate::replication::group::leader::contact::{Contact, ContactWatch};
use crate::replication::group::wait::until_changed;

/// A watch on a stream without a local replica. It long-polls a node that has one.
///
/// The first event arrives at once, with the stream's current tail. The watch ends once a replica on this node serves reads: the
/// others may be gone by then, and the subscriber's next watch is a local one.
pub(crate) struct RemoteWatch {
    remote: Arc<Remote>,
    name: StreamName,
    seen: Option<(Offset, bool)>,
    gone: bool,
    contact: ContactWatch,
    /// Outlives a cancelled wait, as for a heartbeat. The other node would keep each abandoned call until its timeout.
    call: Option<BoxFuture<'static, Result<pb::WaitReply, Fault>>>,
}

impl RemoteWatch {
    pub(crate) fn new(remote: Arc<Remote>, name: StreamName) -> Self {
        Self {
            contact: remote.leader.confirmations.subscribe(),
            remote,
            name,
            seen: None,
            gone: false,
            call: None,
        }
    }
}

#[async_trait]
impl TailWatch for RemoteWatch {
    async fn changed(&mut self) -> TailEvent {
        while !self.gone && self.remote.host.serving().is_none() {
            let (after, was_closed) = self.seen.unwrap_or_default();
            let request = pb::WaitRequest {
                name: self.name.to_string(),
                after: after.position(),
                was_closed,
                timeout_ms: u64::try_from(WAIT_TIMEOUT.as_millis()).unwrap_or(u64::MAX),
                subscription: None,
            };
            let call = self.call.get_or_insert_with(|| {
                let remote = Arc::clone(&self.remote);
                Box::pin(async move {
                    remote
                        .ask(Client::node(), Method::Wait, &request, WAIT_TIMEOUT * 2)
                        .await
                })
            });
            let response = tokio::select! {
                biased;
                () = self.contact.until(Contact::Lost) => break,
                response = until_changed(call, || self.remote.host.serving().is_some()) => response,
            };
            let Some(response) = response else {
                break;
            };
            self.call = None;
            match response {
                Ok(reply) if reply.gone => self.gone = true,
                Ok(reply) => {
                    let Some(next_offset) = Offset::new(reply.next_offset) else {
                        continue;
                    };
                    if reply.changed || self.seen.is_none() {
                        self.seen = Some((next_offset, reply.closed));
                        return TailEvent::Tail {
                            next_offset,
                            closed: reply.closed,
                        };
                    }
                }
                Err(_) => tokio::time::sleep(LEADER_PAUSE).await,
            }
        }
        TailEvent::Gone
    }
}
