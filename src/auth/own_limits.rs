//! A token's own limits.
//!
//! They are stored among the token's grants, as `max_requests=100`. So they go wherever the token goes, backups included, and a
//! release that does not know them skips them.

use serde::{Deserialize, Serialize};

use crate::limits::Limits;

/// Limits that replace a node's for one token. 0 means no limit, and `None` leaves the node's.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct OwnLimits {
    /// See [`Limits::requests`].
    pub max_requests: Option<u32>,
    /// See [`Limits::bytes`].
    pub max_bytes: Option<u64>,
    /// See [`Limits::live_reads`].
    pub max_live_reads: Option<u32>,
    /// See [`Limits::creates`].
    pub max_creates: Option<u32>,
}

impl OwnLimits {
    /// The limits among a token's stored grants.
    pub fn of_stored<'a>(texts: impl IntoIterator<Item = &'a str>) -> Self {
        let mut limits = Self::default();
        for (name, value) in texts.into_iter().filter_map(|text| text.split_once('=')) {
            match name {
                "max_requests" => limits.max_requests = value.parse().ok(),
                "max_bytes" => limits.max_bytes = value.parse().ok(),
                "max_live_reads" => limits.max_live_reads = value.parse().ok(),
                "max_creates" => limits.max_creates = value.parse().ok(),
                _ => {}
            }
        }
        limits
    }

    /// Whether a stored text is a limit, and not a grant.
    #[must_use]
    pub fn is_stored_as(text: &str) -> bool {
        Self::of_stored([text]) != Self::default()
    }

    /// The texts to store.
    #[must_use]
    pub fn to_texts(self) -> Vec<String> {
        let limits = [
            ("max_requests", self.max_requests.map(u64::from)),
            ("max_bytes", self.max_bytes),
            ("max_live_reads", self.max_live_reads.map(u64::from)),
            ("max_creates", self.max_creates.map(u64::from)),
        ];
        let text = |(name, value): (&str, Option<u64>)| Some(format!("{name}={}", value?));
        limits.into_iter().filter_map(text).collect()
    }

    pub(crate) fn over(self, node: Limits) -> Limits {
        Limits {
            requests: self.max_requests.unwrap_or(node.requests),
            bytes: self.max_bytes.unwrap_or(node.bytes),
            live_reads: self.max_live_reads.unwrap_or(node.live_reads),
            creates: self.max_creates.unwrap_or(node.creates),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Grants;

    #[test]
    fn limits_and_grants_share_one_list() {
        let limits = OwnLimits {
            max_requests: Some(0),
            max_bytes: Some(1 << 40),
            ..OwnLimits::default()
        };
        let grant = "read:max_creates=5";
        let mut texts = limits.to_texts();
        texts.push(grant.to_owned());
        let texts = || texts.iter().map(String::as_str);
        assert_eq!(OwnLimits::of_stored(texts()), limits);
        assert_eq!(Grants::of_stored(texts()).to_texts(), [grant]);
        assert_eq!(
            Vec::from_iter(texts().map(OwnLimits::is_stored_as)),
            [true, true, false]
        );
    }
}
