//! The kinds of sickness, and their timing.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// What a narrow link carries in each direction: 2 Mbit/s.
pub const NARROW_BYTES_PER_S: u32 = 250_000;

/// The delay of each link in each direction, if all nodes are slow.
pub const SLOW_LINK_DELAY: Duration = Duration::from_millis(175);

/// A fault that leaves every group a healthy and connected majority, and every process running.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Sickness {
    /// No write to the victim's disk ends.
    HungDisk,
    /// The victim's syncs take most of a second.
    SlowDisk,
    /// The victim runs for 20 ms in every 500.
    StarvedCpu,
    /// Nothing passes between the victim and one of its followers.
    BrokenLink,
    /// Nothing passes there in one direction.
    OneWayLink,
    /// Only clients reach the victim.
    CutOff,
    /// The victim's links are narrow, and it gets a large append.
    NarrowLink,
    /// The victim is cut off three times.
    Flapping,
    /// All nodes are equally slow.
    AllSlow,
}

impl Sickness {
    /// All kinds.
    pub const ALL: [Self; 9] = [
        Self::HungDisk,
        Self::SlowDisk,
        Self::StarvedCpu,
        Self::BrokenLink,
        Self::OneWayLink,
        Self::CutOff,
        Self::NarrowLink,
        Self::Flapping,
        Self::AllSlow,
    ];

    /// The name on the simulation's command line. Nemeses and faults have `sick-` before it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::HungDisk => "hung-disk",
            Self::SlowDisk => "slow-disk",
            Self::StarvedCpu => "starved-cpu",
            Self::BrokenLink => "broken-link",
            Self::OneWayLink => "one-way-link",
            Self::CutOff => "cut-off",
            Self::NarrowLink => "narrow-link",
            Self::Flapping => "flapping",
            Self::AllSlow => "all-slow",
        }
    }

    /// The periods of the fault: whether it acts, and for how long. It acts in the first and in the last. Together they last
    /// about 16 s, which is well beyond the longest pause that clients may see.
    #[must_use]
    pub fn periods(self) -> Vec<(bool, Duration)> {
        let (count, active_ms, inactive_ms) = match self {
            Self::StarvedCpu => (32, 480, 20),
            Self::Flapping => (3, 4_000, 2_000),
            _ => (1, 16_000, 0),
        };
        let active = (true, Duration::from_millis(active_ms));
        let inactive = (false, Duration::from_millis(inactive_ms));
        let mut periods = [active, inactive].repeat(count);
        periods.pop();
        periods
    }
}
