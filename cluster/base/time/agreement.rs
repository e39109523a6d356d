//! What the nodes' clocks agree on. All times are differences to this machine's own clock, in milliseconds.

/// A wall clock that differs from the agreed time by more than this is wrong.
pub(crate) const MAX_CLOCK_ERROR_MS: u64 = 5_000;

/// Another node's clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OtherClocks {
    /// Its machine's own clock.
    pub(crate) own_ms: i64,
    /// The time of day that it has agreed on with others, if it has.
    pub(crate) agreed_ms: Option<i64>,
}

/// The time of day, and how it was determined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Agreement {
    /// Most of the nodes' clocks show it.
    Most(i64),
    /// It was agreed on before. Too few nodes reported their clocks to change it, or only two whose clocks differ.
    Kept(i64),
    /// The reported clocks differ, and nothing was agreed on before.
    Guess(i64),
    /// There are other nodes, but none responded, and nothing was agreed on before.
    Alone,
}

/// Compares this machine's clock with those of `others`, out of `nodes` nodes in all. `kept_ms` is what this node has agreed
/// on before.
pub(crate) fn agree(nodes: usize, others: &[OtherClocks], kept_ms: Option<i64>) -> Agreement {
    let mut clocks_ms: Vec<i64> = others.iter().map(|other| other.own_ms).chain([0]).collect();
    let nodes = nodes.max(clocks_ms.len());
    let median_ms = median(&mut clocks_ms).unwrap_or_default();
    let is_one_of_two_wrong = matches!(clocks_ms[..], [one, other] if one.abs_diff(other) > MAX_CLOCK_ERROR_MS);
    if clocks_ms.len() * 2 > nodes && !is_one_of_two_wrong {
        return Agreement::Most(median_ms);
    }
    let mut agreed_by_others_ms: Vec<i64> = others.iter().filter_map(|other| other.agreed_ms).collect();
    if let Some(agreed) = kept_ms.or_else(|| median(&mut agreed_by_others_ms)) {
        // A correct wall clock keeps the time better than this machine's monotonic clock.
        let closest = clocks_ms.into_iter().min_by_key(|clock| clock.abs_diff(agreed));
        let closest = closest.filter(|clock| clock.abs_diff(agreed) <= MAX_CLOCK_ERROR_MS);
        return Agreement::Kept(closest.unwrap_or(agreed));
    }
    match clocks_ms.len() {
        1 => Agreement::Alone,
        // No other clock will decide between these two.
        reported if reported == nodes => Agreement::Kept(median_ms),
        _ => Agreement::Guess(median_ms),
    }
}

/// The median. For an even number, the earlier of the two in the middle: all nodes then agree, and no stream expires early.
fn median(times_ms: &mut [i64]) -> Option<i64> {
    times_ms.sort_unstable();
    times_ms.get(times_ms.len().saturating_sub(1) / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;

    fn own(own_ms: i64) -> OtherClocks {
        OtherClocks {
            own_ms,
            agreed_ms: None,
        }
    }

    fn agreed(own_ms: i64, agreed_ms: i64) -> OtherClocks {
        OtherClocks {
            own_ms,
            agreed_ms: Some(agreed_ms),
        }
    }

    #[test]
    fn one_wrong_clock_of_three_is_ignored() {
        for wrong in [DAY, -DAY] {
            assert_eq!(
                agree(3, &[own(wrong), own(10)], None),
                Agreement::Most(0.max(10.min(wrong)))
            );
            // This machine's clock is the wrong one.
            assert_eq!(agree(3, &[own(-wrong), own(-wrong)], Some(0)), Agreement::Most(-wrong));
            // The third node does not respond.
            assert_eq!(agree(3, &[own(wrong)], Some(20)), Agreement::Kept(0));
            assert_eq!(agree(3, &[own(wrong)], None), Agreement::Guess(wrong.min(0)));
            assert_eq!(agree(3, &[own(30)], None), Agreement::Most(0));
        }
    }

    #[test]
    fn joining_node_adopts_agreed_time() {
        for wrong in [DAY, -DAY] {
            // The newcomer's view, and that of the node that was there.
            assert_eq!(agree(2, &[agreed(-wrong, -wrong)], None), Agreement::Kept(-wrong));
            assert_eq!(agree(2, &[own(wrong)], Some(0)), Agreement::Kept(0));
            // Both clocks of two are wrong.
            assert_eq!(agree(2, &[own(wrong)], Some(2 * DAY)), Agreement::Kept(2 * DAY));
        }
        // Both agree on another time than before.
        assert_eq!(agree(2, &[own(40)], Some(DAY)), Agreement::Most(0));
    }

    #[test]
    fn isolated_node_keeps_agreed_time() {
        assert_eq!(agree(3, &[], Some(-DAY)), Agreement::Kept(-DAY));
        assert_eq!(agree(3, &[], None), Agreement::Alone);
        assert_eq!(agree(1, &[], None), Agreement::Most(0));
        // Two of five are too few, whatever they say.
        assert_eq!(agree(5, &[own(0)], Some(DAY)), Agreement::Kept(DAY));
    }

    #[test]
    fn two_clocks_without_agreement_use_earlier_one() {
        assert_eq!(agree(2, &[own(DAY)], None), Agreement::Kept(0));
        assert_eq!(agree(2, &[own(-DAY)], None), Agreement::Kept(-DAY));
    }
}
