//! The faults of each link, and counters of their effects. Pure logic, without sockets or a clock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
/// One end of a link: the clients, or a node by its number.
pub type End = usize;

/// The end that all clients share. Nodes count from 1.
pub const CLIENTS: End = 0;

/// The faults in one direction of a link. The other direction has its own rule.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Rule {
    /// Nothing arrives.
    pub cut: bool,
    /// Delay of every frame.
    pub delay: Duration,
    /// Maximum random additional delay. The order is kept.
    pub jitter: Duration,
    /// Share of lost frames, from 0 to 1.
    pub loss: f64,
    /// Share of frames that later ones overtake, from 0 to 1.
    pub reorder: f64,
}

impl Rule {
    /// Drops everything.
    pub const CUT: Self = Self {
        cut: true,
        delay: Duration::ZERO,
        jitter: Duration::ZERO,
        loss: 0.0,
        reorder: 0.0,
    };
}

/// Maximum additional delay of an overtaken frame.
const REORDER_DELAY: Duration = Duration::from_millis(30);

/// Counters of the frames so far. They show whether a fault had an effect.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize)]
pub struct Counts {
    /// Frames that passed, delayed or not.
    pub passed: u64,
    /// Frames dropped by a cut link.
    pub cut: u64,
    /// Frames lost at random.
    pub lost: u64,
    /// Frames delayed by a delay, jitter or a narrow link.
    pub delayed: u64,
    /// Frames delivered after later ones.
    pub reordered: u64,
}

impl Counts {
    /// Number of frames that a fault affected.
    #[must_use]
    pub fn touched(&self) -> u64 {
        self.cut + self.lost + self.delayed + self.reordered
    }

    /// The difference from `earlier`.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        Self {
            passed: self.passed - earlier.passed,
            cut: self.cut - earlier.cut,
            lost: self.lost - earlier.lost,
            delayed: self.delayed - earlier.delayed,
            reordered: self.reordered - earlier.reordered,
        }
    }
}

/// What happens to one frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    /// It is dropped.
    Gone,
    /// It arrives after this delay, but not before its predecessor.
    Late(Duration),
    /// It arrives after this delay, and later frames may overtake it.
    Overtaken(Duration),
}

struct State {
    links: BTreeMap<(End, End), Rule>,
    /// The ends whose links to nodes are narrow, with the bytes per second of each link and direction.
    rates: BTreeMap<End, u32>,
    counts: Counts,
    rng: fastrand::Rng,
}

/// The rules of all links. The nemesis sets them, and the switch or the proxies apply them.
#[derive(Clone)]
pub struct Rules(Arc<Mutex<State>>);

impl Rules {
    /// Rules without faults. All randomness follows from `seed` and the order of the frames.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(State {
            links: BTreeMap::new(),
            rates: BTreeMap::new(),
            counts: Counts::default(),
            rng: fastrand::Rng::with_seed(seed),
        })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Sets the rule for frames from `from` to `to`.
    pub fn set(&self, from: End, to: End, rule: Rule) {
        self.state().links.insert((from, to), rule);
    }

    /// Sets the rule for both directions.
    pub fn set_both(&self, one: End, other: End, rule: Rule) {
        self.set(one, other, rule);
        self.set(other, one, rule);
    }

    /// Limits the rate of the links between a node and the other nodes. Only the switch applies it.
    pub(crate) fn narrow(&self, node: End, bytes_per_s: u32) {
        self.state().rates.insert(node, bytes_per_s);
    }

    /// How long a frame occupies its link, if that is narrow.
    pub(crate) fn transmission(&self, from: End, to: End, bytes: usize) -> Option<Duration> {
        if from == CLIENTS || to == CLIENTS {
            return None;
        }
        let mut state = self.state();
        let bytes_per_s = *state.rates.get(&from).or(state.rates.get(&to))?;
        state.counts.delayed += 1;
        Some(Duration::from_secs(bytes as u64) / bytes_per_s)
    }

    /// Removes the faults from all links.
    pub fn heal(&self) {
        self.state().links.clear();
        self.state().rates.clear();
    }

    /// Removes the faults from all links of one end.
    pub fn heal_end(&self, end: End) {
        self.state().links.retain(|(from, to), _| *from != end && *to != end);
        self.state().rates.remove(&end);
    }

    /// The counters so far.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.state().counts
    }

    /// The rule from one end to another.
    #[must_use]
    pub fn rule(&self, from: End, to: End) -> Rule {
        self.state().links.get(&(from, to)).copied().unwrap_or_default()
    }

    /// Decides what happens to the next frame from `from` to `to`.
    pub(crate) fn next(&self, from: End, to: End) -> Fate {
        let mut state = self.state();
        let State { links, counts, rng, .. } = &mut *state;
        let rule = links.get(&(from, to)).copied().unwrap_or_default();
        if rule.cut {
            counts.cut += 1;
            return Fate::Gone;
        }
        if rule.loss > 0.0 && rng.f64() < rule.loss {
            counts.lost += 1;
            return Fate::Gone;
        }
        counts.passed += 1;
        let late = rule.delay + rule.jitter.mul_f64(rng.f64());
        if late > Duration::ZERO {
            counts.delayed += 1;
        }
        if rule.reorder > 0.0 && rng.f64() < rule.reorder {
            counts.reordered += 1;
            return Fate::Overtaken(late + REORDER_DELAY.mul_f64(rng.f64()));
        }
        Fate::Late(late)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_links_between_nodes_are_narrow() {
        let rules = Rules::new(1);
        rules.narrow(2, 1000);
        let times = [(1, 2), (2, 3), (1, 3), (CLIENTS, 2)].map(|(from, to)| rules.transmission(from, to, 500));
        let half = Some(Duration::from_millis(500));
        assert_eq!(times, [half, half, None, None]);
        rules.heal();
        assert_eq!(rules.transmission(1, 2, 500), None);
    }

    #[test]
    fn cut_is_one_way_and_counted() {
        let rules = Rules::new(1);
        rules.set(1, 2, Rule::CUT);
        assert_eq!(rules.next(1, 2), Fate::Gone);
        assert_eq!(rules.next(2, 1), Fate::Late(Duration::ZERO));
        let counts = rules.counts();
        assert_eq!((counts.cut, counts.passed, counts.touched()), (1, 1, 1));
        rules.heal();
        assert_eq!(rules.next(1, 2), Fate::Late(Duration::ZERO));
        assert_eq!(rules.counts().since(&counts).touched(), 0);
    }

    #[test]
    fn loss_and_reordering_match_configured_rates() {
        let rules = Rules::new(7);
        let rule = Rule {
            loss: 0.2,
            reorder: 0.1,
            delay: Duration::from_millis(5),
            ..Rule::default()
        };
        rules.set_both(1, 2, rule);
        for _ in 0..10_000 {
            rules.next(1, 2);
        }
        let counts = rules.counts();
        assert!((1800..2200).contains(&counts.lost), "{counts:?}");
        assert!((650..950).contains(&counts.reordered), "{counts:?}");
        assert_eq!(counts.delayed, counts.passed);
    }

    #[test]
    fn same_seed_gives_same_packet_faults() {
        let fates = |seed| {
            let rules = Rules::new(seed);
            let rule = Rule {
                loss: 0.5,
                jitter: Duration::from_millis(9),
                ..Rule::default()
            };
            rules.set(0, 1, rule);
            (0..100).map(|_| rules.next(0, 1)).collect::<Vec<_>>()
        };
        assert_eq!(fates(3), fates(3));
        assert_ne!(fates(3), fates(4));
    }
}
