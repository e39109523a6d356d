//! When a leader compares the bucket with the index, and when it verifies checksums.

use std::time::Duration;

use weir_storage::features::tier::{BucketState, State};

/// The time since this leader's last comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LastComparison {
    /// It has only begun to lead, and the bucket may have changed while nobody led.
    Never,
    Recent,
    /// Long enough ago to look for lost objects again.
    Old,
}

/// What one round does, in this order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Round {
    /// Compare a listing with the index.
    pub(crate) compares: bool,
    /// Also search the objects of other lineages for lost blocks.
    pub(crate) searches: bool,
    /// Record the start of a periodic scrub.
    pub(crate) begins: bool,
    /// Verify the next objects, if a periodic scrub is in progress.
    pub(crate) verifies: bool,
}

/// `interval` is zero without periodic scrubs. `now_ms` is the group's steady clock.
pub(crate) fn next_round(
    state: &State,
    bucket: &BucketState,
    interval: Duration,
    now_ms: u64,
    last: LastComparison,
) -> Round {
    let verifies = !interval.is_zero() && state.objects > 0;
    let since_last_scrub = Duration::from_millis(now_ms.saturating_sub(bucket.scrubbed_at));
    let begins = verifies && since_last_scrub >= interval;
    let has_other_lineages = bucket.is_shared || bucket.unknown_objects > 0;
    let has_losses = bucket.lost_bytes > 0;
    let has_suspects = !bucket.suspects.is_empty();
    let is_in_doubt = match last {
        LastComparison::Never => state.objects > 0 || has_other_lineages,
        LastComparison::Recent => has_suspects,
        LastComparison::Old => has_suspects || has_losses,
    };
    let compares = begins || is_in_doubt;
    Round {
        compares,
        searches: compares && has_losses && has_other_lineages,
        begins,
        verifies,
    }
}

#[cfg(test)]
mod tests {
    use weir_storage::features::tier::ObjectId;

    use super::LastComparison::{Never, Old, Recent};
    use super::*;

    #[test]
    fn round_by_state() {
        type Change = fn(&mut BucketState);
        let healthy: Change = |_| {};
        let suspect: Change = |bucket| bucket.suspects.push(ObjectId::default());
        let lost: Change = |bucket| bucket.lost_bytes = 1;
        let shared: Change = |bucket| bucket.is_shared = true;
        let lost_and_shared: Change = |bucket| {
            bucket.lost_bytes = 1;
            bucket.is_shared = true;
        };
        // The last periodic scrub began 10 s ago.
        for (case, objects, change, interval_s, last, expected) in [
            ("no objects", 0, healthy, 10, Never, ""),
            ("only an old cluster's objects", 0, shared, 10, Never, "compare"),
            ("new leader", 1, healthy, 0, Never, "compare"),
            ("only on request", 1, healthy, 0, Old, ""),
            ("before the interval", 1, healthy, 11, Old, "verify"),
            ("after the interval", 1, healthy, 10, Recent, "compare begin verify"),
            ("suspect", 1, suspect, 0, Recent, "compare"),
            ("loss, just compared", 1, lost, 0, Recent, ""),
            ("loss, compared long ago", 1, lost, 0, Old, "compare"),
            (
                "loss beside an old cluster",
                1,
                lost_and_shared,
                0,
                Old,
                "compare search",
            ),
        ] {
            let state = State {
                objects,
                ..State::default()
            };
            let mut bucket = BucketState::default();
            change(&mut bucket);
            let round = next_round(&state, &bucket, Duration::from_secs(interval_s), 10_000, last);
            let expected = Round {
                compares: expected.contains("compare"),
                searches: expected.contains("search"),
                begins: expected.contains("begin"),
                verifies: expected.contains("verify"),
            };
            assert_eq!(round, expected, "{case}");
        }
    }
}
