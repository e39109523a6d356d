//! Assigns slots to groups, by a hash ring with bounded load.

use std::collections::BTreeMap;

use hashring::HashRing;

use crate::hashing::{self, RingPoint, RingSlot};
use crate::ids::GroupId;
use crate::limits::{MAX_GROUPS, SLOTS};
use crate::slots::{Slot, SlotTable};

/// Points of each group on the ring. The quotas make the result fair. More points only reduce how often a slot has to go on
/// to the next group.
const POINTS_PER_GROUP: u32 = 64;

/// Assigns all slots to the groups 1 to `count`. Each slot goes to the next group on the ring that has not reached its
/// quota. The groups differ by at most one slot. Returns `None` unless `count` is from 1 to [`MAX_GROUPS`].
pub fn assign_slots(count: u64) -> Option<SlotTable> {
    if count == 0 || count > MAX_GROUPS {
        return None;
    }
    let slots = u64::from(SLOTS);
    let share = slots / count;
    let mut extras = slots % count;
    let mut ring: HashRing<RingPoint, _> = HashRing::with_hasher(hashing::ring());
    ring.batch_add((1..=count).flat_map(|group| points(GroupId(group))).collect());

    let mut held: BTreeMap<GroupId, u64> = BTreeMap::new();
    let mut table = Vec::with_capacity(usize::from(SLOTS));
    for slot in Slot::all() {
        let group = ring.get(&RingSlot(slot))?.group;
        table.push(group);
        let assigned = held.entry(group).or_default();
        *assigned += 1;
        if *assigned == share && extras == 0 {
            remove_from_ring(&mut ring, group);
        } else if *assigned > share {
            remove_from_ring(&mut ring, group);
            extras -= 1;
            if extras == 0 {
                for (full, _) in held.iter().filter(|(_, holds)| **holds == share) {
                    remove_from_ring(&mut ring, *full);
                }
            }
        }
    }
    SlotTable::new(table)
}

fn points(group: GroupId) -> impl Iterator<Item = RingPoint> {
    (0..POINTS_PER_GROUP).map(move |number| RingPoint { group, number })
}

fn remove_from_ring(ring: &mut HashRing<RingPoint, xxhash_rust::xxh3::Xxh3Builder>, group: GroupId) {
    for point in points(group) {
        ring.remove(&point);
    }
}
