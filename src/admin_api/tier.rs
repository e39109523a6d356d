//! The cold tier, and what its bucket has lost.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Tier {
    pub url: String,
    /// Groups that the figures cover.
    pub groups: u64,
    pub recalling_groups: u64,
    /// Disk space of one replica of each group.
    pub local_bytes: u64,
    /// Payload in the bucket.
    pub tiered_bytes: u64,
    pub objects: u64,
    pub object_bytes: u64,
    pub requests: BTreeMap<String, u64>,
    pub failures: u64,
    pub uploaded_bytes: u64,
    pub downloaded_bytes: u64,
    pub requests_per_gib: Option<u64>,
    /// By node.
    #[cfg_attr(test, schemars(with = "BTreeMap<String, String>"))]
    pub problems: BTreeMap<u64, String>,
    /// Data that streams need, and the bucket has lost.
    pub lost_bytes: u64,
    pub lost_streams: u64,
    /// A few per group.
    pub lost: Vec<LostStream>,
    /// Objects of another cluster with this id.
    pub unknown_objects: u64,
    /// Another cluster uses the folder, or has used it. No object is deleted.
    pub is_contested: bool,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TierMode {
    pub recalls: bool,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TierLocation {
    pub url: String,
}

#[derive(Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TierCheck {
    pub lost_bytes: u64,
    pub lost_streams: u64,
    pub unknown_objects: u64,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TierPruned {
    pub deleted_objects: u64,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub struct AfterStream {
    pub after: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LostPage {
    pub streams: Vec<LostStream>,
    pub next: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LostStream {
    pub group: u64,
    pub stream: String,
    pub ranges: Vec<LostRange>,
    /// Whether it is only kept for its forks.
    pub deleted: bool,
    /// Up to eight.
    pub forks: Vec<String>,
}

impl LostStream {
    /// A sentence without the stream's name.
    pub fn describe(&self) -> String {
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

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LostRange {
    pub from: String,
    pub until: String,
}

#[derive(Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub struct AfterBlock {
    pub stream_id: u64,
    pub end: u64,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LostBlocks {
    #[cfg_attr(test, schemars(with = "Vec<crate::Object>"))]
    pub blocks: Vec<LostBlock>,
}

/// Identifies the content of a lost block of the cold tier.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostBlock {
    /// The stream's id within its group.
    pub stream_id: u64,
    /// The block's first position in the stream.
    pub start: u64,
    /// The position after its last byte.
    pub end: u64,
    /// The block's checksum.
    pub checksum: u32,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BlocksRestored {
    pub restored_bytes: u64,
}
