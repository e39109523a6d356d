//! Heads and watches for other nodes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use weir_consensus::peer::Status;
use weir_proto::entry as pb;
use weir_protocol::reason::FaultReason;
use weir_protocol::{HeadError, StreamName, TailEvent, TailWatch as _};

use super::Reader;
use crate::base::codec::{Malformed, consistency, head_response_to_pb};
use crate::base::limits::WAIT_TIMEOUT;
use crate::replication::group::faults::read_reply;
use crate::replication::group::leader::contact::Contact;

impl Reader {
    pub(crate) async fn serve_head(&self, body: Bytes) -> Result<(Status, Bytes), Malformed> {
        let request = pb::HeadRequest::decode(body)?;
        let name = StreamName::new(&request.name).map_err(|_| Malformed)?;
        let response = self.head_local(&name, consistency(request.eventual)).await;
        Ok(read_reply(response, |response| head_response_to_pb(&response)))
    }

    /// Long-polls a stream: responds when its state differs from what the caller knows, or after a timeout.
    pub(crate) async fn serve_wait(&self, body: Bytes) -> Result<(Status, Bytes), Malformed> {
        let request = pb::WaitRequest::decode(body)?;
        let name = StreamName::new(&request.name).map_err(|_| Malformed)?;
        let mut reply = pb::WaitReply::default();
        if let Some(id) = &request.subscription {
            let Ok(is_ready) = self.wait_for_local_queue(id, &name).await else {
                return Ok((Status::Unavailable, Bytes::new()));
            };
            reply.changed = is_ready;
            return Ok((Status::Done, reply.encode_to_vec().into()));
        }
        let mut watch = Arc::clone(&self.host.watchers).watch(&name);
        match self.head_local(&name, weir_protocol::Consistency::Eventual).await {
            Ok(metadata) => {
                reply.next_offset = metadata.next_offset.position();
                reply.closed = metadata.closed;
            }
            Err(HeadError::NotFound | HeadError::Gone) => reply.gone = true,
            // After a split, the subscriber reads the stream again, and finds its new group.
            Err(error) if FaultReason::WrongGroup.caused(&error) => reply.gone = true,
            Err(HeadError::Fault(_)) => return Ok((Status::Unavailable, Bytes::new())),
        }
        reply.changed = reply.next_offset > request.after || reply.closed != request.was_closed;
        if !reply.changed && !reply.gone {
            let timeout = Duration::from_millis(request.timeout_ms).min(WAIT_TIMEOUT);
            let mut contact = self.leader.confirmations.subscribe();
            let event = tokio::select! {
                biased;
                // The caller tries another replica.
                () = contact.until(Contact::Stale) => return Ok((Status::Unavailable, Bytes::new())),
                event = tokio::time::timeout(timeout, watch.changed()) => event,
            };
            match event {
                Ok(TailEvent::Gone) => reply.gone = true,
                Ok(TailEvent::Tail { next_offset, closed }) => {
                    reply.changed = true;
                    reply.next_offset = next_offset.position();
                    reply.closed = closed;
                }
                Err(_) => {}
            }
        }
        Ok((Status::Done, reply.encode_to_vec().into()))
    }
}
