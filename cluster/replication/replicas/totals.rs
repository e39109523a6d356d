//! Reads the totals of quotas from all groups, whether the quota is for a prefix or for each of its children.
//!
//! A group without a leader counts with what a replica has, or else with its last totals. A group counts only with the slots that
//! the routing table gives it, so that a split neither hides streams nor counts them twice.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use tokio::time::{Instant, timeout};
use weir_protocol::Fault;
use weir_protocol::reason::FaultReason;
use weir_protocol::slot::SLOTS;
use weir_storage::contract::Storage;
use weir_storage::{Moment, StorageError};

use super::Router;
use crate::base::limits::{QUOTA_BARRIER_TIMEOUT, QUOTA_READ_TIMEOUT, REROUTE_TIMEOUT};
use crate::replication::group::{Group, Scope};

/// By group: how many slots it has.
type Slots = BTreeMap<u64, usize>;

fn covered(slots: &Slots) -> usize {
    slots.values().sum()
}

/// One read of several groups.
pub(crate) struct Round<T> {
    pub(crate) responses: Vec<(u64, T)>,
    /// The slots of the groups that have responded.
    slots: Arc<Slots>,
    /// Whether a split is known to be moving slots.
    is_moving: bool,
}

impl<T> Round<T> {
    /// Calls `read` with each group and the version of the routing table.
    pub(crate) async fn read<F: Future<Output = Result<T, Fault>>>(
        router: &Router,
        groups: &[Arc<Group>],
        read: impl Fn(Arc<Group>, u64) -> F,
    ) -> Self {
        let table = router.context().routing.now();
        let reads = groups.iter().map(|group| read(Arc::clone(group), table.version));
        let results = join_all(reads.map(|read| timeout(QUOTA_READ_TIMEOUT, read))).await;
        // A split may have added a group since the caller has listed them.
        let mut is_moving = groups.len() < table.groups.len();
        let mut responses = Vec::new();
        let mut slots = Slots::new();
        for (group, result) in groups.iter().zip(results) {
            match result {
                Ok(Ok(value)) => {
                    let owned = table.slots.iter().filter(|owner| **owner == group.id());
                    slots.insert(group.id(), owned.count());
                    responses.push((group.id(), value));
                }
                Ok(Err(fault)) => is_moving |= FaultReason::WrongGroup.caused(&fault),
                Err(_) => {}
            }
        }
        slots.retain(|_, count| *count > 0);
        Self {
            responses,
            slots: Arc::new(slots),
            is_moving,
        }
    }

    /// A round in which these groups have responded, each with its number of slots and its value.
    #[cfg(test)]
    pub(crate) fn of(groups: impl IntoIterator<Item = (u64, usize, T)>) -> Self {
        let parts = groups
            .into_iter()
            .map(|(group, slots, value)| ((group, slots), (group, value)));
        let (slots, responses) = parts.unzip();
        Self {
            responses,
            slots: Arc::new(slots),
            is_moving: false,
        }
    }
}

/// The last value that was read from each group. It is small, as a node has one for each child that its clients write to.
#[derive(Default)]
pub(crate) struct ByGroup<T> {
    slots: Arc<Slots>,
    /// Those that are not the default.
    values: Vec<(u64, T)>,
}

impl<T: Default + PartialEq> ByGroup<T> {
    /// Replaces the values of the groups that have responded. The two halves of a split group replace its value only together.
    /// Returns `false` if one is missing.
    pub(crate) fn update<N>(&mut self, round: &Round<N>, value: impl Fn(&N) -> T) -> bool {
        let has_both_halves = self.merge_slots(&round.slots);
        self.values
            .retain(|(group, _)| self.slots.get(group) != round.slots.get(group));
        for (group, response) in &round.responses {
            let is_counted = self
                .slots
                .get(group)
                .is_some_and(|slots| round.slots.get(group) == Some(slots));
            let value = value(response);
            if is_counted && value != T::default() {
                self.values.push((*group, value));
            }
        }
        has_both_halves
    }

    /// Takes over the slots of a round, unless that would hide some or count some twice.
    fn merge_slots(&mut self, newer: &Arc<Slots>) -> bool {
        let all = usize::from(SLOTS);
        if newer.iter().all(|(group, slots)| self.slots.get(group) == Some(slots)) {
            return true;
        }
        let mut merged = Arc::clone(newer);
        if covered(newer) < all {
            for (group, slots) in self.slots.iter().filter(|(group, _)| !newer.contains_key(group)) {
                Arc::make_mut(&mut merged).insert(*group, *slots);
            }
        }
        if !(covered(&self.slots)..=all).contains(&covered(&merged)) {
            return false;
        }
        self.slots = merged;
        true
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &T> + Clone {
        self.values.iter().map(|(_, value)| value)
    }

    /// Whether it has a value of a group that has not responded in `round`.
    pub(crate) fn knows_more_than<N>(&self, round: &Round<N>) -> bool {
        self.values.iter().any(|(group, _)| !round.slots.contains_key(group))
    }
}

/// Tells rounds that a split has left incomplete from those that an outage has. Only a split is worth waiting for.
#[derive(Default)]
pub(crate) struct SplitWatch {
    seen: ByGroup<()>,
    /// The slots of the last round.
    last: Arc<Slots>,
    /// Since when the same groups have been missing because of a split.
    since: Option<Instant>,
}

impl SplitWatch {
    /// Whether to discard this round, and read again. A split that is stuck counts as an outage.
    pub(crate) fn must_repeat<T>(&mut self, round: &mut Round<T>, now: Instant) -> bool {
        if round.slots == self.last {
            // So that the totals of all children share one copy.
            round.slots = Arc::clone(&self.last);
        } else {
            self.last = Arc::clone(&round.slots);
            self.since = None;
        }
        let has_both_halves = self.seen.update(round, |_| ());
        if has_both_halves && !round.is_moving {
            self.since = None;
            return false;
        }
        now < *self.since.get_or_insert(now) + REROUTE_TIMEOUT
    }
}

/// Reads totals from the local replica: linearizably, unless the group has no leader. Fails unless the group has the slots that
/// this version of the routing table gives it.
pub(crate) async fn read_local<T: Send + 'static>(
    group: &Group,
    table_version: u64,
    read: impl Fn(&dyn Storage, Moment) -> Result<T, StorageError> + Clone + Send + 'static,
) -> Result<T, Fault> {
    let checked = move |storage: &dyn Storage, now| {
        let value = read(storage, now)?;
        Ok(storage.ownership().check_all(table_version).map(|()| value))
    };
    match timeout(
        QUOTA_BARRIER_TIMEOUT,
        group.reader.read_in(Scope::Whole, checked.clone()),
    )
    .await
    {
        Ok(Ok(result)) => result,
        Ok(Err(fault))
            if matches!(
                FaultReason::of(&fault),
                Some(FaultReason::NotServing | FaultReason::WrongGroup)
            ) =>
        {
            Err(fault)
        }
        Ok(Err(_)) | Err(_) => {
            let now = group.host.now();
            group.host.read_store(move |storage| checked(storage, now)).await?
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HALF: usize = SLOTS as usize / 2;
    const QUARTER: usize = HALF / 2;

    /// The sum after each of the rounds.
    fn sums(rounds: &[&[(u64, usize, u64)]]) -> Vec<u64> {
        let mut by_group = ByGroup::default();
        let sum_after = |round: &&[_]| {
            by_group.update(&Round::of(round.to_vec()), |value| *value);
            by_group.values().sum()
        };
        rounds.iter().map(sum_after).collect()
    }

    #[test]
    fn silent_group_counts_with_its_last_total() {
        let both = [(1, HALF, 900), (2, HALF, 10)];
        let back = [(1, HALF, 0), (2, HALF, 5)];
        assert_eq!(
            sums(&[&both, &[(2, HALF, 80)], &[], &[(2, HALF, 0)], &back]),
            [910, 980, 980, 900, 5]
        );
        assert_eq!(sums(&[&[(2, HALF, 80)], &[(1, HALF, 900)]]), [80, 980]);
    }

    #[test]
    fn split_neither_hides_nor_doubles_a_total() {
        let before = [(1, HALF, 900), (2, HALF, 10)];
        let without_child = [(1, QUARTER, 400), (2, HALF, 20)];
        let without_parent = [(2, HALF, 30), (3, QUARTER, 500)];
        let halves = [(1, QUARTER, 401), (3, QUARTER, 501)];
        assert_eq!(
            sums(&[&before, &without_child, &without_parent, &halves]),
            [910, 920, 930, 932]
        );
    }

    #[test]
    fn round_is_repeated_during_a_split_but_not_for_ever() {
        let mut watch = SplitWatch::default();
        let now = Instant::now();
        let mut must_repeat = |groups: &[(u64, usize)], is_moving, at| {
            let mut round = Round::of(groups.iter().map(|(group, slots)| (*group, *slots, ())));
            round.is_moving = is_moving;
            watch.must_repeat(&mut round, at)
        };
        let later = now + REROUTE_TIMEOUT;
        assert!(!must_repeat(&[(1, HALF), (2, HALF)], false, now));
        assert!(!must_repeat(&[(2, HALF)], false, now), "an outage");
        assert!(must_repeat(&[(2, HALF)], true, now), "a fence");
        assert!(!must_repeat(&[(2, HALF)], true, later), "a fence that stays");
        assert!(
            must_repeat(&[(1, QUARTER), (2, HALF)], false, later),
            "the child is not up yet"
        );
        assert!(!must_repeat(&[(1, QUARTER), (2, HALF), (3, QUARTER)], false, later));
    }
}
