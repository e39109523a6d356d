//! Lost data, as operators see it.

use weir_admin_api::tier::{LostRange, LostStream};
use weir_proto::control as pb;
use weir_protocol::{Fault, History, Offset, StreamName};
use weir_storage::StorageError;
use weir_storage::contract::Storage;
use weir_storage::features::tier::{self, LostPage};

use crate::replication::group::Group;

/// How many lost streams a report names per group, and how many ranges of each. Every ping carries the report.
const MAX_LISTED_STREAMS: usize = 5;
const MAX_LISTED_RANGES: usize = 4;

pub(crate) const LOSS_ADVICE: &str =
    "run `weir cluster tier repair --from BACKUP`, or delete or trim the data that is lost";

/// A stream whose own tiered data is partly lost. The offsets may lie within messages.
pub(crate) fn lost_from_pb(group: u64, lost: pb::LostStream) -> LostStream {
    let history = History::decode(&lost.history).unwrap_or_default();
    let offset = |position| history.label(Offset::new(position).unwrap_or(Offset::MAX)).to_string();
    let range = |pair: &[u64]| LostRange {
        from: offset(pair[0]),
        until: offset(pair[1]),
    };
    LostStream {
        group,
        stream: lost.name,
        ranges: lost.ranges.chunks_exact(2).map(range).collect(),
        deleted: lost.is_deleted,
        forks: lost.forks,
    }
}

/// A page of the streams whose tiered data is recorded as lost. Without any loss, it reads no stream.
pub(crate) fn scan_lost(store: &dyn Storage, after: Option<&StreamName>) -> Result<LostPage, StorageError> {
    if tier::bucket_state(store)?.lost_bytes == 0 {
        return Ok(LostPage::default());
    }
    store.require_replica()?.scan(|view| tier::scan_lost(view, after))
}

/// What the bucket has lost of a group's streams, by the local replica.
pub(crate) async fn losses(group: &Group) -> Result<pb::Losses, Fault> {
    let mut losses = pb::Losses::default();
    let mut after = None;
    loop {
        let page = group
            .host
            .read_store(move |store| scan_lost(store, after.as_ref()))
            .await?;
        for stream in page.streams {
            losses.streams += 1;
            losses.bytes += stream.ranges.iter().map(|range| range.end - range.start).sum::<u64>();
            if losses.named.len() < MAX_LISTED_STREAMS {
                losses.named.push(lost_to_pb(stream, MAX_LISTED_RANGES));
            }
        }
        after = page.next;
        if after.is_none() {
            return Ok(losses);
        }
    }
}

/// Keeps at most `max_ranges` ranges. The last one is extended to span those that are left out.
pub(crate) fn lost_to_pb(stream: tier::LostStream, max_ranges: usize) -> pb::LostStream {
    let mut ranges = Vec::from_iter(stream.ranges.iter().flat_map(|range| [range.start, range.end]));
    if stream.ranges.len() > max_ranges {
        ranges.drain(2 * max_ranges - 1..ranges.len() - 1);
    }
    pb::LostStream {
        name: stream.name.to_string(),
        ranges,
        history: stream.history.encode(),
        is_deleted: stream.is_deleted,
        forks: stream.forks.iter().map(ToString::to_string).collect(),
    }
}
