//! A node's side of a point. It sends a group's catalog, and then the payload that the job asks for, both from one view.

use std::collections::HashSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use futures_util::future::{self, FutureExt as _};
use futures_util::stream::Stream;
use prost::Message as _;
use weir_admin_api::backup::LogHistory;
use weir_proto::raft as pb;
use weir_storage::contract::{Export, ProducerTable};
use weir_storage::features::tier::{Extent, Object, ObjectId};
use weir_storage::{ForkOf, StorageError};

use super::super::objects::Hold;
use super::super::stream::{Origin, stream};
use super::pack::StreamRanges;
use crate::features::tier::Tier;
use crate::replication::group::Group;

/// Points follow each other closely, and erasures must get a turn between their holds. Most points need none.
const HOLD: Hold = Hold {
    delay: Duration::from_secs(2),
    longest: Duration::from_secs(10),
};

/// More than any store has, and little enough that sums of estimates cannot overflow.
const MAX_EXPORT_BYTES: u64 = 1 << 50;

fn history_at(epoch: u64, entry: pb::LogId) -> LogHistory {
    let leader = entry.leader.unwrap_or_default();
    LogHistory {
        epoch,
        term: leader.term,
        replica: leader.replica,
        index: entry.index,
    }
}

/// Whether a log has the entry `earlier`. `bounds` are the first and the last entry of each of its recent leaders.
fn has_entry(earlier: LogHistory, epoch: u64, bounds: &[pb::LogId]) -> bool {
    let bounds = Vec::from_iter(bounds.iter().map(|bound| history_at(epoch, *bound)));
    let leader = |entry: &LogHistory| (entry.term, entry.replica);
    let is_later = |entry: &LogHistory| entry.index > earlier.index && leader(entry) > leader(&earlier);
    // The replica may have forgotten the leader, and then knows only later ones.
    let known = bounds.iter().rposition(|bound| leader(bound) == leader(&earlier));
    let later = &bounds[known.map_or(0, |last| last + 1)..];
    epoch == earlier.epoch && later.iter().all(is_later)
}

/// What a chain lacks of a group.
#[derive(prost::Message)]
pub(super) struct Request {
    #[prost(message, required, tag = "1")]
    pub(super) rows: StreamRanges,
    #[prost(message, repeated, tag = "2")]
    pub(super) objects: Vec<ObjectId>,
    /// The parts of those objects that suffice. Without any, they are sent whole.
    #[prost(message, repeated, tag = "3")]
    pub(super) extents: Vec<Extent>,
}

/// A view of a group's store.
pub struct PointView {
    cluster: String,
    group: Arc<Group>,
    tier: Arc<Tier>,
    export: Arc<dyn Export>,
    epoch: u64,
    bounds: Vec<pb::LogId>,
}

impl PointView {
    /// `None` if the node no longer has the replica.
    pub(crate) fn new(
        cluster: String,
        epoch: u64,
        group: Arc<Group>,
        tier: Arc<Tier>,
        export: Box<dyn Export>,
    ) -> Option<Self> {
        let bounds = group.host.serving()?.replica.committed_bounds().entries;
        Some(Self {
            cluster,
            group,
            tier,
            export: export.into(),
            epoch,
            bounds,
        })
    }

    /// Where the group's log stands.
    #[must_use]
    pub fn history(&self) -> LogHistory {
        history_at(self.epoch, self.bounds.last().copied().unwrap_or_default())
    }

    /// Whether the group has come here from an earlier point, and was neither recovered nor rolled back.
    #[must_use]
    pub fn continues(&self, earlier: LogHistory) -> bool {
        has_entry(earlier, self.epoch, &self.bounds)
    }

    /// A group's file without rows and objects.
    pub fn catalog(&self) -> impl Stream<Item = io::Result<Bytes>> + Send + use<> {
        self.stream(None)
    }

    /// A group's file with only the requested rows and objects. `None` if the request is invalid.
    pub fn payload(self, request: Bytes) -> Option<impl Stream<Item = io::Result<Bytes>> + Send + use<>> {
        Some(self.stream(Some(Request::decode(request).ok()?)))
    }

    fn stream(&self, mut request: Option<Request>) -> impl Stream<Item = io::Result<Bytes>> + Send + use<> {
        let id = self.group.id();
        let mut extents = Vec::from_iter(
            request
                .iter_mut()
                .flat_map(|request| std::mem::take(&mut request.extents)),
        );
        extents.sort_by_key(|extent| (extent.object, extent.offset));
        let rows = request.iter().flat_map(|request| request.rows.iter());
        let export_bytes = rows.fold(0, |sum: u64, (_, positions)| {
            sum.saturating_add(positions.end - positions.start)
        });
        let origin = Origin {
            folder: id,
            group: Some((Arc::clone(&self.group), HOLD)),
            extents,
            disk: Arc::clone(&self.group.context().disk),
            work: Arc::clone(&self.group.context().work),
            // A client chooses the ranges, which may reach beyond the streams.
            export_bytes: export_bytes.min(MAX_EXPORT_BYTES),
        };
        let export = Arc::clone(&self.export);
        let part: Box<dyn Export> = Box::new(Part { export, request });
        stream(
            &self.cluster,
            id,
            origin,
            future::ok(part).boxed(),
            Arc::clone(&self.tier),
        )
    }
}

/// The catalog of an export, or what a request names.
struct Part {
    export: Arc<dyn Export>,
    request: Option<Request>,
}

impl Export for Part {
    /// A cursor into a request is the index of a range, and how many bytes of it were sent.
    fn piece(&self, cursor: &Bytes, max_bytes: usize) -> Result<(Bytes, Option<Bytes>), StorageError> {
        let Some(request) = &self.request else {
            return self.export.piece_without_rows(cursor, max_bytes);
        };
        let mut cursor = &cursor[..];
        let mut index = cursor.try_get_u64().unwrap_or(0);
        let mut sent = cursor.try_get_u64().unwrap_or(0);
        let mut chunk = BytesMut::new();
        while let Some((stream_id, positions)) = request.rows.get(index as usize) {
            if chunk.len() >= max_bytes {
                let mut next = Vec::new();
                next.put_u64(index);
                next.put_u64(sent);
                return Ok((chunk.freeze(), Some(next.into())));
            }
            let start = positions.start + sent;
            let end = positions.end.min(start.saturating_add(max_bytes as u64));
            self.export.rows(stream_id, start..end, &mut chunk)?;
            sent = end - positions.start;
            if end == positions.end {
                index += 1;
                sent = 0;
            }
        }
        Ok((chunk.freeze(), None))
    }

    fn is_stale(&self) -> bool {
        self.export.is_stale()
    }

    fn objects(&self) -> Result<Vec<Object>, StorageError> {
        let requested: HashSet<&ObjectId> = self.request.iter().flat_map(|request| &request.objects).collect();
        if requested.is_empty() {
            return Ok(Vec::new());
        }
        let mut objects = self.export.objects()?;
        objects.retain(|object| requested.contains(&object.id));
        Ok(objects)
    }

    fn digest(&self) -> Result<u128, StorageError> {
        self.export.digest()
    }

    fn producers(&self) -> Result<ProducerTable, StorageError> {
        self.export.producers()
    }

    fn forks(&self) -> Result<Vec<ForkOf>, StorageError> {
        self.export.forks()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry((term, replica, index): (u64, u64, u64)) -> pb::LogId {
        let leader = Some(pb::LeaderId { term, replica });
        pb::LogId { leader, index }
    }

    #[test]
    fn history_continues_unless_log_went_back() {
        let earlier = history_at(0, entry((3, 7, 50)));
        for (case, bounds, continues) in [
            ("same leader", &[(2, 1, 1), (3, 7, 10), (3, 7, 60)][..], true),
            ("next leader", &[(3, 7, 10), (3, 7, 50), (4, 8, 51), (4, 8, 90)], true),
            ("leader is forgotten", &[(9, 8, 70), (9, 8, 90)], true),
            (
                "rolled back within the term",
                &[(3, 7, 10), (3, 7, 40), (4, 8, 41), (4, 8, 90)],
                false,
            ),
            ("rolled back to an earlier term", &[(1, 1, 1), (2, 8, 5)], false),
            ("term is won again", &[(2, 1, 1), (3, 8, 10), (3, 8, 90)], false),
        ] {
            let bounds = Vec::from_iter(bounds.iter().copied().map(entry));
            assert_eq!(has_entry(earlier, 0, &bounds), continues, "{case}");
            assert!(!has_entry(earlier, 1, &bounds), "{case}");
        }
    }
}
