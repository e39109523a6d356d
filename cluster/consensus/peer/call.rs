//! Waits for the response to a call.
//!
//! On a [link for transfers](super::TrafficClass::is_for_transfers), the timeout limits only the other node's work. A request
//! and its response may travel for as long as the [connection](super::connection) lasts. To tell travel from work, a call that
//! is late sends [probes](Link::probe). A call that is on time pays nothing for that.

use std::sync::Weak;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::sleep;

use super::link::{Link, PendingResponse};
use super::method::CallError;

/// A request that was queued.
pub(super) struct Call {
    pub(super) response: PendingResponse,
    /// The request's link, if that is for transfers.
    pub(super) transfer_link: Option<Weak<Link>>,
}

impl Call {
    pub(super) async fn finish(mut self, timeout: Duration) -> Result<Bytes, CallError> {
        tokio::select! {
            biased;
            response = &mut self.response => response.unwrap_or(Err(CallError::Broken)),
            // The response may have come in the same message as that of the last probe.
            () = expire(self.transfer_link, timeout) => self.response.try_recv().unwrap_or(Err(CallError::Timeout)),
        }
    }
}

async fn expire(transfer_link: Option<Weak<Link>>, timeout: Duration) {
    let Some(link) = transfer_link else {
        return sleep(timeout).await;
    };
    let late_after = timeout / 4;
    sleep(late_after).await;
    // After this probe, the request has arrived. It is boxed so that it does not enlarge the future of every call.
    Box::pin(probe(&link)).await;
    sleep(timeout - late_after).await;
    // After this one, so has any response that was ready in time.
    Box::pin(probe(&link)).await;
}

async fn probe(link: &Weak<Link>) {
    // The link is not held meanwhile, as it must end with its owner.
    let probe = link.upgrade().map(|link| link.probe());
    if let Some(probe) = probe {
        probe.await;
    }
}
