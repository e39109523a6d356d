//! A group's steady clock never gains on the simulated time, so no duration ends early.

use std::collections::BTreeMap;

use weir_journal::Leader;

use super::{Checked, Replica, violated};

/// By group and leader: that leader's steady clock minus the simulated time, in milliseconds.
#[derive(Default)]
pub(super) struct Clocks(BTreeMap<(u64, Leader), i128>);

impl Clocks {
    pub(super) fn check(&mut self, replica: &Replica<'_>) -> Checked {
        let view = replica.view;
        let Some((stamped_by, steady)) = replica.probe.steady_clock(view.group) else {
            return Ok(());
        };
        let offset_ms = i128::from(steady.as_millis()) - i128::from(crate::trace::now_ms());
        let is_stamper = view.leads && view.vote.0 == stamped_by;
        match self.gain_ms(view.group, stamped_by, is_stamper, offset_ms) {
            0 => Ok(()),
            gain_ms => Err(violated(
                "the steady clock never gains",
                format!("{} is {gain_ms} ms ahead of a stamp in its log", replica.name()),
            )),
        }
    }

    /// How far a replica's clock is ahead of the slowest leader up to `stamped_by`, which has stamped its last command.
    fn gain_ms(&mut self, group: u64, stamped_by: Leader, is_stamper: bool, offset_ms: i128) -> i128 {
        if is_stamper {
            self.0.entry((group, stamped_by)).or_insert(offset_ms);
        }
        let first = Leader { term: 0, node: 0 };
        let leaders = self.0.range((group, first)..=(group, stamped_by));
        leaders.map(|(_, stamped)| offset_ms - stamped).fold(0, i128::max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_ahead_of_log_timestamps_is_found() {
        let (mut clocks, leader) = (Clocks::default(), |term| Leader { term, node: 1 });
        assert_eq!(clocks.gain_ms(1, leader(1), true, 1000), 0);
        assert_eq!(clocks.gain_ms(1, leader(2), true, 600), 0);
        // A follower that lacks the second leader's entries, and another group.
        assert_eq!(clocks.gain_ms(1, leader(1), false, 1000), 0);
        assert_eq!(clocks.gain_ms(2, leader(2), true, 1000), 0);
        assert_eq!(clocks.gain_ms(1, leader(2), false, 1000), 400);
        assert_eq!(clocks.gain_ms(1, leader(3), true, 700), 100);
    }
}
