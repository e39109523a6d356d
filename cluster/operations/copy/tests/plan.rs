//! The tables of cases. Sizes are in MiB.

use std::time::Duration;

use crate::base::disk::DiskRoom;
use crate::operations::copy::plan::Cause::{Behind, Damaged, Full};
use crate::operations::copy::plan::{
    Candidate, Cause, Place, SpaceFacts, Wanted, choose_source, is_dispensable, next_copies, patience, place,
};

#[test]
fn most_endangered_groups_come_first_and_few_at_once() {
    let wanted = |group, voters, healthy_voters, store_bytes| Wanted {
        group,
        voters,
        healthy_voters,
        store_bytes,
    };
    let only_moving = wanted(1, 3, 3, 10);
    let large = wanted(2, 3, 2, 900);
    let small = wanted(3, 3, 2, 100);
    let without_majority = wanted(4, 3, 1, 5000);
    let of_five = wanted(5, 5, 3, 50);
    let all = [only_moving, large, small, without_majority, of_five];
    assert_eq!(next_copies(&all, 0), [4, 5]);
    assert_eq!(next_copies(&all, 1), [4]);
    assert_eq!(next_copies(&all, 2), [0; 0]);
    assert_eq!(next_copies(&all[..3], 0), [3, 2]);
}

/// Node 2 leads, and node 3 follows.
fn pair(change: impl FnOnce(&mut Candidate, &mut Candidate)) -> [Candidate; 2] {
    let candidate = |node| Candidate {
        node,
        log_begin: 50,
        applied: 100,
        is_leader: node == 2,
        is_healthy: true,
        ..Candidate::default()
    };
    let mut leader = candidate(2);
    let mut follower = candidate(3);
    change(&mut leader, &mut follower);
    [leader, follower]
}

#[test]
fn source_is_a_healthy_follower_whose_state_all_logs_continue() {
    let both_sick = pair(|leader, follower| (leader.is_healthy, follower.is_healthy) = (false, false));
    for (case, cause, candidates, own_log_begin, expected) in [
        ("a follower", Behind, pair(|_, _| {}), 0, Some(3)),
        ("busy", Behind, pair(|_, it| it.is_busy = true), 0, Some(2)),
        ("sick", Behind, pair(|_, it| it.is_healthy = false), 0, Some(2)),
        ("failed", Behind, pair(|_, it| it.has_failed = true), 0, Some(2)),
        ("behind", Behind, pair(|_, it| it.applied = 49), 0, Some(2)),
        (
            "leader's log",
            Behind,
            pair(|it, _| (it.log_begin, it.applied) = (101, 120)),
            0,
            Some(2),
        ),
        ("own log", Damaged, pair(|_, _| {}), 101, None),
        ("all sick", Behind, both_sick, 0, Some(3)),
        ("all sick, for a repair", Damaged, both_sick, 0, None),
    ] {
        let chosen = choose_source(cause, &candidates, own_log_begin);
        assert_eq!(chosen.map(|source| source.node), expected, "{case}");
    }
}

#[test]
fn store_is_dispensable_only_beside_a_healthy_majority() {
    assert!(is_dispensable(&pair(|_, _| {}), 0, 2));
    assert!(!is_dispensable(&pair(|_, it| it.is_healthy = false), 0, 2));
    assert!(!is_dispensable(&pair(|_, it| it.applied = 49), 0, 2));
    assert!(!is_dispensable(&pair(|_, _| {})[..1], 0, 1));
    assert!(!is_dispensable(&pair(|_, _| {}), 0, 4));
}

/// The node counts as full with less than 448 MiB. The copy of a store of 800 needs 900.
fn space(cause: Cause, source: u64, own: u64, free: u64) -> SpaceFacts {
    SpaceFacts {
        cause,
        source_bytes: source << 20,
        own_bytes: own << 20,
        own_file_bytes: own << 20,
        is_voter: true,
        is_dispensable: true,
        room: Some(DiskRoom {
            total_bytes: u64::MAX,
            free_bytes: free << 20,
            reserved_bytes: 256 << 20,
        }),
        claimed_bytes: 0,
    }
}

const fn beside(min_free: u64) -> Place {
    Place::Beside {
        min_free_bytes: min_free << 20,
    }
}

const fn instead(min_free: u64) -> Place {
    Place::Instead {
        min_free_bytes: min_free << 20,
    }
}

const fn no_room(missing: u64) -> Place {
    Place::NoRoom {
        missing_bytes: missing << 20,
    }
}

fn new_replica(source: u64, free: u64) -> SpaceFacts {
    SpaceFacts {
        is_voter: false,
        ..space(Behind, source, 0, free)
    }
}

#[test]
fn new_replica_begins_only_where_it_fits_beside_the_reserve_and_other_copies() {
    assert_eq!(place(new_replica(800, 1348)), beside(320));
    assert_eq!(place(new_replica(800, 1347)), no_room(1));
    assert_eq!(place(new_replica(120, 340)), no_room(243));
    let beside_another = |free| SpaceFacts {
        claimed_bytes: 500 << 20,
        ..new_replica(800, free)
    };
    assert_eq!(place(beside_another(1848)), beside(320));
    assert_eq!(place(beside_another(1348)), no_room(500));
    let unknown = SpaceFacts {
        room: None,
        ..new_replica(800, 0)
    };
    assert_eq!(place(unknown), beside(0));
}

#[test]
fn old_store_makes_way_unless_it_is_damaged_or_needed() {
    assert_eq!(place(space(Behind, 800, 700, 1348)), beside(320));
    assert_eq!(place(space(Behind, 800, 700, 648)), instead(320));
    assert_eq!(place(space(Damaged, 800, 700, 648)), no_room(260));
    assert_eq!(place(space(Damaged, 800, 700, 1348)), beside(320));
    let needed = SpaceFacts {
        is_dispensable: false,
        ..space(Behind, 800, 700, 648)
    };
    assert_eq!(place(needed), no_room(260));
}

#[test]
fn voter_uses_the_reserve_if_its_copy_fits_in_no_other_way() {
    assert_eq!(place(space(Behind, 48, 1000, 460)), instead(320));
    assert_eq!(place(space(Behind, 48, 40, 100)), beside(8));
    assert_eq!(place(space(Damaged, 48, 48, 100)), beside(8));
    assert_eq!(place(space(Behind, 800, 700, 208)), instead(8));
    assert_eq!(place(space(Behind, 800, 700, 207)), no_room(1));
    // The same node, after the copy was interrupted.
    assert_eq!(place(space(Behind, 800, 0, 908)), beside(8));
}

#[test]
fn full_follower_gets_only_a_copy_that_makes_its_disk_emptier() {
    assert_eq!(place(space(Full, 48, 1000, 100)), instead(320));
    assert_eq!(place(space(Full, 800, 1000, 100)), instead(8));
    assert_eq!(place(space(Full, 48, 200, 100)), beside(8));
    assert_eq!(place(space(Full, 2000, 1000, 100)), Place::NoGain);
    // It would fit, but take more of the reserve.
    assert_eq!(place(space(Full, 48, 40, 100)), Place::NoGain);
    // The disk has been enlarged, so the log will do.
    assert_eq!(place(space(Full, 2000, 1000, 9000)), Place::NoGain);
}

#[test]
fn copy_waits_for_its_source_as_long_as_starting_over_would_take() {
    let seconds = |copied_for, has_other| patience(Duration::from_secs(copied_for), has_other).as_secs();
    assert_eq!([1, 90, 9000].map(|copied_for| seconds(copied_for, true)), [10, 90, 300]);
    assert_eq!(seconds(1, false), 300);
}
