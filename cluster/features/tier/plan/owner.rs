//! What the marker in a bucket says about that bucket, and whether this cluster may put its own there.

use bytes::{BufMut as _, Bytes};
use weir_mutant::Mutant;
use weir_proto::meta::{Claim, Marker, Markers};

/// The size of the marker object: its number, its token, its flag and a checksum.
pub(crate) const MARKER_BYTES: u64 = 21;

/// What a marker's writer says about the folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flag {
    Owned = 0,
    /// It has found the marker of another cluster.
    Contested = 1,
    /// It was a copy, and has left for a folder of its own.
    Released = 2,
}

/// The content of the marker object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stored {
    pub(crate) marker: Marker,
    pub(crate) flag: Flag,
}

impl Stored {
    pub(crate) fn encode(self) -> Bytes {
        let mut bytes = Vec::new();
        bytes.put_u64(self.marker.number);
        bytes.put_u64(self.marker.token);
        bytes.put_u8(self.flag as u8);
        bytes.put_u32(crc32c::crc32c(&bytes));
        bytes.into()
    }

    /// `None` if it is damaged, which must not look like another cluster's marker.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (bytes, checksum) = bytes.split_last_chunk()?;
        if u32::from_be_bytes(*checksum) != crc32c::crc32c(bytes) {
            return None;
        }
        let (number, rest) = bytes.split_first_chunk()?;
        let (token, rest) = rest.split_first_chunk()?;
        let flag = match rest {
            [0] => Flag::Owned,
            [1] => Flag::Contested,
            [2] => Flag::Released,
            _ => return None,
        };
        let marker = Marker {
            number: u64::from_be_bytes(*number),
            token: u64::from_be_bytes(*token),
        };
        Some(Self { marker, flag })
    }
}

/// What a bucket is to this cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Finding {
    /// It has the confirmed marker, or a later one of this cluster.
    Current(Marker),
    /// It has none, and the cluster has never confirmed one.
    Unmarked,
    /// It has none, or an earlier one: it is another bucket, a stale copy, or has lost objects.
    Outdated,
    /// It has the marker of another cluster with this id.
    Foreign,
    /// One of the two clusters has noticed the other.
    Contested,
    /// The other cluster has left.
    Released,
}

impl Finding {
    pub(crate) fn is_shared(self) -> bool {
        matches!(self, Self::Foreign | Self::Contested)
    }
}

/// Judges what was read. A marker may be written during the read, so `confirmed` is from before it, and `known` from after it.
pub(crate) fn finding(stored: Option<Stored>, confirmed: Option<Marker>, known: &Markers) -> Finding {
    let Some(Stored { marker, flag }) = stored else {
        return confirmed.map_or(Finding::Unmarked, |_| Finding::Outdated);
    };
    let is_own = known.reserved.contains(&marker) || [confirmed, known.confirmed].contains(&Some(marker));
    let is_earlier = confirmed.is_some_and(|confirmed| marker.number < confirmed.number);
    let is_forgotten = known
        .reserved
        .first()
        .is_some_and(|oldest| marker.number < oldest.number);
    let finding = match flag {
        Flag::Released => Finding::Released,
        Flag::Contested => Finding::Contested,
        Flag::Owned if is_own && !is_earlier => Finding::Current(marker),
        Flag::Owned if is_own || is_forgotten => Finding::Outdated,
        Flag::Owned => Finding::Foreign,
    };
    if finding.is_shared() && weir_mutant::is(Mutant::IgnoreMarker) {
        return Finding::Released;
    }
    finding
}

/// The highest number that the cluster has given to a marker.
pub(crate) fn last_number(markers: &Markers) -> u64 {
    let all = markers.reserved.iter().chain(&markers.confirmed);
    all.map(|marker| marker.number).max().unwrap_or_default()
}

/// What listings show of the objects that a node's replicas need.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Evidence {
    /// Whether any group of the cluster has payload in the tier.
    pub(crate) needs_any: bool,
    pub(crate) has_some: bool,
    /// Recorded losses do not count.
    pub(crate) lacks_some: bool,
}

/// Whether this cluster may put its marker into a bucket.
pub(crate) fn may_mark(finding: Finding, claim: Claim, evidence: Evidence) -> bool {
    let has_objects = evidence.has_some || !evidence.needs_any;
    match finding {
        Finding::Current(_) | Finding::Released => true,
        Finding::Foreign | Finding::Contested => claim != Claim::NoClaim,
        _ if claim == Claim::Any => true,
        // The objects are from before there were markers, and some may have been lost since.
        Finding::Unmarked => has_objects,
        Finding::Outdated => has_objects && !evidence.lacks_some,
    }
}

#[cfg(test)]
mod tests {
    use super::Finding::{Contested, Current, Foreign, Outdated, Released, Unmarked};
    use super::*;

    const fn own(number: u64) -> Marker {
        Marker { number, token: 1 }
    }

    const fn other(number: u64) -> Marker {
        Marker { number, token: 2 }
    }

    #[test]
    fn finding_of_each_marker() {
        let known = Markers {
            confirmed: Some(own(6)),
            reserved: (4..=7).map(own).collect(),
            ..Markers::default()
        };
        for (case, marker, flag, expected) in [
            ("confirmed", own(5), Flag::Owned, Current(own(5))),
            ("confirmed during the read", own(6), Flag::Owned, Current(own(6))),
            ("being written", own(7), Flag::Owned, Current(own(7))),
            ("stale copy of the bucket", own(4), Flag::Owned, Outdated),
            ("older than all that are known", other(3), Flag::Owned, Outdated),
            ("a copy was slower", other(4), Flag::Owned, Foreign),
            ("a copy has gone on", other(9), Flag::Owned, Foreign),
            ("own contest", own(7), Flag::Contested, Contested),
            ("contest of an old copy", other(2), Flag::Contested, Contested),
            ("the copy has left", other(9), Flag::Released, Released),
        ] {
            let stored = Stored::decode(&Stored { marker, flag }.encode());
            assert_eq!(finding(stored, Some(own(5)), &known), expected, "{case}");
        }
        assert_eq!(finding(None, Some(own(5)), &known), Outdated);
        assert_eq!(finding(None, None, &known), Unmarked);
        let stored = Stored {
            marker: other(1),
            flag: Flag::Owned,
        };
        assert_eq!(finding(Some(stored), None, &Markers::default()), Foreign);
        assert_eq!(stored.encode().len() as u64, MARKER_BYTES);
        for at in 0..MARKER_BYTES as usize {
            let mut damaged = stored.encode().to_vec();
            damaged[at] ^= 1;
            assert_eq!(Stored::decode(&damaged), None, "{at}");
        }
    }

    #[test]
    fn bucket_without_the_marker_needs_objects_or_a_claim() {
        let evidence = |needs_any, has_some, lacks_some| Evidence {
            needs_any,
            has_some,
            lacks_some,
        };
        let unused = evidence(false, false, false);
        let empty = evidence(true, false, true);
        let partial = evidence(true, true, true);
        let whole = evidence(true, true, false);
        for (finding, claim, evidence, expected) in [
            (Unmarked, Claim::NoClaim, unused, true),
            (Unmarked, Claim::NoClaim, partial, true),
            (Unmarked, Claim::Marked, empty, false),
            (Outdated, Claim::NoClaim, unused, true),
            (Outdated, Claim::NoClaim, whole, true),
            (Outdated, Claim::Marked, partial, false),
            (Outdated, Claim::Any, empty, true),
            (Foreign, Claim::NoClaim, whole, false),
            (Contested, Claim::NoClaim, whole, false),
            (Contested, Claim::Marked, partial, true),
            (Released, Claim::NoClaim, partial, true),
        ] {
            assert_eq!(
                may_mark(finding, claim, evidence),
                expected,
                "{finding:?} {claim:?} {evidence:?}"
            );
        }
    }
}
