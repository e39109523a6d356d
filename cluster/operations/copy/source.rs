//! Requests to another replica of a group. `group/host/serve_copy` serves them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use thiserror::Error;
use weir_consensus::peer::{Address, CallError, Method, Peers, Status, TrafficClass};
use weir_proto::control::{self as pb, copy_request::Request};

use crate::replication::group::Group;

/// Timeout of a request for data. It is long because the first chunk waits for a checkpoint.
pub(super) const DATA_TIMEOUT: Duration = Duration::from_secs(30);

/// Why a request has no reply.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(crate) enum SourceError {
    /// The same request may succeed later.
    #[error("{0}")]
    Interrupted(String),
    #[error("{0}")]
    Refused(String),
}

/// A replica on another node.
#[derive(Clone)]
pub(crate) struct Source {
    peers: Arc<Peers>,
    address: Address,
}

impl Source {
    /// The group's other replicas whose nodes respond.
    pub(crate) fn all(peers: &Arc<Peers>, group: &Group) -> Vec<Self> {
        let others = group.host.other_replicas().into_iter();
        let source = |(to, node)| Self {
            peers: Arc::clone(peers),
            address: Address {
                node,
                group: group.id(),
                from: 0,
                to,
            },
        };
        others
            .filter(|(_, node)| !peers.reachability().is_silent(*node))
            .map(source)
            .collect()
    }

    pub(super) fn node(&self) -> u64 {
        self.address.node
    }

    /// Sends a request for data at once. The returned future waits for the reply.
    pub(crate) fn fetch(&self, request: Request) -> impl Future<Output = Result<pb::CopyReply, SourceError>> + use<> {
        let request = pb::CopyRequest {
            request: Some(request),
            hold: None,
        };
        self.start(&request, TrafficClass::Snapshot, DATA_TIMEOUT)
    }

    /// As [`Self::fetch`], for a small request, which must not wait behind the data.
    pub(super) fn ask(
        &self,
        request: &pb::CopyRequest,
        timeout: Duration,
    ) -> impl Future<Output = Result<pb::CopyReply, SourceError>> + use<> {
        self.start(request, TrafficClass::Control, timeout)
    }

    fn start(
        &self,
        request: &pb::CopyRequest,
        class: TrafficClass,
        timeout: Duration,
    ) -> impl Future<Output = Result<pb::CopyReply, SourceError>> + use<> {
        let body = request.encode_to_vec().into();
        let call = self.peers.start(self.address, class, Method::Copy, body, timeout);
        async move { decode(call.await) }
    }
}

pub(super) fn decode(response: Result<Bytes, CallError>) -> Result<pb::CopyReply, SourceError> {
    let body = response.map_err(|error| match &error {
        CallError::Refused {
            status: Status::Unavailable,
            ..
        } => SourceError::Interrupted(error.to_string()),
        CallError::Refused { body, .. } if !body.is_empty() => {
            SourceError::Refused(String::from_utf8_lossy(body).into_owned())
        }
        CallError::Refused { .. } => SourceError::Refused("its replica is not open".to_owned()),
        _ => SourceError::Interrupted(error.to_string()),
    })?;
    match pb::CopyReply::decode(body) {
        Ok(reply) if crc32c::crc32c(&reply.data) == reply.crc32c => Ok(reply),
        _ => Err(SourceError::Interrupted("a chunk was damaged in transit".to_owned())),
    }
}
