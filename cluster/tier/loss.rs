//! Lost data, as operators see it.

use serde::Serialize;
use weir_proto::control as pb;
use weir_protocol::Offset;

pub(crate) const LOSS_ADVICE: &str = "run `weir cluster tier repair --from BACKUP`, or delete or trim what is lost";

/// A stream whose own tiered data is partly lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct LostStream {
    /// Its group.
    pub group: u64,
    /// Its name.
    pub stream: String,
    /// What is lost.
    pub ranges: Vec<LostRange>,
    /// Whether it is deleted, and only kept for its forks.
    pub deleted: bool,
    /// Up to eight of the forks that have inherited lost data.
    pub forks: Vec<String>,
}

/// Lost bytes of a stream. The offsets may lie within messages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct LostRange {
    /// The offset of the first.
    pub from: String,
    /// The offset after the last.
    pub until: String,
}

impl LostStream {
    pub(crate) fn of(group: u64, lost: pb::LostStream) -> Self {
        let offset = |position| Offset::new(position).unwrap_or(Offset::MAX).to_string();
        let range = |pair: &[u64]| LostRange {
            from: offset(pair[0]),
            until: offset(pair[1]),
        };
        Self {
            group,
            stream: lost.name,
            ranges: lost.ranges.chunks_exact(2).map(range).collect(),
            deleted: lost.is_deleted,
            forks: lost.forks,
        }
    }

    /// A sentence without the stream's name.
    pub(crate) fn describe(&self) -> String {
        let ranges = self
            .ranges
            .iter()
            .map(|range| format!("from offset {} to {}", range.from, range.until));
        let forks = match (self.forks.as_slice(), self.deleted) {
            ([], _) => String::new(),
            (forks, true) => format!(", which is kept for the forks {forks:?}"),
            (forks, false) => format!(", which the forks {forks:?} have inherited"),
        };
        format!(
            "the bucket has lost the data {}{forks}",
            Vec::from_iter(ranges).join(" and ")
        )
    }
}
