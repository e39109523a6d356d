//! Keeps the intact part of a damaged stream readable.
//!
//! A response that hits damage after its headers is aborted, and every retry would be too. So responses from a stream that is
//! known to be damaged are verified first, and end before the damage. The next response begins there, and reports it.

use std::time::Duration;

use moka::future::Cache;
use weir_protocol::{Incarnation, StreamName};

const MAX_STREAMS: u64 = 4096;
/// How long a stream stays marked. The damage may be repaired by then.
const RETENTION: Duration = Duration::from_secs(300);

/// The streams in which this node has recently found a range without an intact copy.
pub(crate) struct DamagedStreams(Cache<(StreamName, Incarnation), ()>);

impl DamagedStreams {
    pub(crate) fn new() -> Self {
        Self(
            Cache::builder()
                .max_capacity(MAX_STREAMS)
                .time_to_live(RETENTION)
                .build(),
        )
    }

    pub(crate) async fn insert(&self, name: &StreamName, incarnation: Incarnation) {
        self.0.insert((name.clone(), incarnation), ()).await;
    }

    pub(crate) fn contains(&self, name: &StreamName, incarnation: Incarnation) -> bool {
        self.0.contains_key(&(name.clone(), incarnation))
    }
}
