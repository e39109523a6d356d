//! Lets a node decide, message by message, whether it works with another one.

use std::sync::Arc;

use prost::Message as _;
use tonic::metadata::{BinaryMetadataValue, MetadataMap};
use weir_proto::peer::Sender;

/// The header with which a server introduces itself, so that the client has judged it before the first request.
const SENDER_HEADER: &str = "weir-sender-bin";

/// Describes this node to others, and judges what they say.
pub trait PeerFilter: Send + Sync + 'static {
    /// What this node sends with a message to `node`, which is 0 if it is unknown.
    fn describe(&self, node: u64) -> Option<Sender>;

    /// Takes note of what another node has sent with a message. Returns whether the two may work together. If not, only the
    /// methods that [pass any filter](super::Method::passes_filters) succeed.
    fn admits(&self, sender: Option<&Sender>) -> bool;

    /// Whether this node works with no other one.
    fn is_isolated(&self) -> bool;
}

/// Admits every node.
struct NoFilter;

impl PeerFilter for NoFilter {
    fn describe(&self, _node: u64) -> Option<Sender> {
        None
    }

    fn admits(&self, _sender: Option<&Sender>) -> bool {
        true
    }

    fn is_isolated(&self) -> bool {
        false
    }
}

pub(super) fn no_filter() -> Arc<dyn PeerFilter> {
    Arc::new(NoFilter)
}

pub(super) fn write_header(headers: &mut MetadataMap, sender: &Sender) {
    let value = BinaryMetadataValue::from_bytes(&sender.encode_to_vec());
    headers.insert_bin(SENDER_HEADER, value);
}

pub(super) fn read_header(headers: &MetadataMap) -> Option<Sender> {
    Sender::decode(headers.get_bin(SENDER_HEADER)?.to_bytes().ok()?).ok()
}
