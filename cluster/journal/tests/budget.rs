//! The journal's size follows its load, and all replicas share one budget.

use weir_journal::{Journal, LogId, Options, SpaceStatus, Stepper, SubmitError};

use crate::support::{SEGMENT, all, entry, ignore, key, open, power_loss, put, settle, sim_disk, small};

const FULL: u64 = 8 * SEGMENT;

fn options() -> Options {
    Options {
        segment_bytes: FULL,
        ..small()
    }
}

fn rest(journal: &Journal, stepper: &mut Stepper) {
    // The first call ends the busy period.
    journal.rest_if_quiet();
    journal.rest_if_quiet();
    stepper.tidy();
    settle(stepper);
}

fn purge(journal: &Journal, stepper: &mut Stepper, group: u64, replicated: Option<u64>) {
    if let Some(index) = journal.over_budget(key(group), 0, replicated) {
        journal.purge(key(group), LogId::new(1, 1, index), ignore()).unwrap();
    }
    settle(stepper);
}

#[test]
fn journal_grows_under_load_and_shrinks_at_rest() {
    let disk = sim_disk(5);
    let (journal, _, mut stepper) = open(&disk, options());
    settle(&mut stepper);
    assert_eq!(disk.used(), 3 * SEGMENT);
    for index in 0..200 {
        put(&journal, &mut stepper, 1, index, vec![1; 1000]);
    }
    journal.rest_if_quiet();
    assert_eq!(journal.over_budget(key(1), 0, Some(199)), None, "it is busy");
    assert!(disk.used() >= 4 * FULL);
    assert_eq!(journal.stats().disk_bytes, disk.used());

    rest(&journal, &mut stepper);
    assert_eq!(journal.over_budget(key(1), 0, None), None, "a member is away");
    assert_eq!(journal.over_budget(key(1), 0, Some(50)), Some(50), "a member lags");
    assert!(journal.stats().moved_entries < 20);
    purge(&journal, &mut stepper, 1, Some(199));
    assert_eq!((disk.used(), journal.stats().disk_bytes), (3 * SEGMENT, 3 * SEGMENT));

    let (kept, operations) = (all(&journal, 1), disk.counters().syncs);
    rest(&journal, &mut stepper);
    assert_eq!(disk.counters().syncs, operations);
    drop((journal, stepper));
    power_loss(&disk);
    assert_eq!((all(&open(&disk, options()).0, 1), kept.len()), (kept, 5));
}

#[test]
fn busy_groups_share_budget_and_quiet_group_keeps_log() {
    let disk = sim_disk(5);
    let (journal, _, mut stepper) = open(&disk, options());
    put(&journal, &mut stepper, 0, 0, "quiet");
    for index in 0..300 {
        for group in 1..=8 {
            put(&journal, &mut stepper, group, index, vec![1; 1000]);
            purge(&journal, &mut stepper, group, Some(index));
        }
        purge(&journal, &mut stepper, 0, Some(0));
        assert!(disk.used() <= 8 * FULL, "{:?}", journal.stats());
    }
    assert_eq!(all(&journal, 0), [entry(0, "quiet")]);
    for group in 1..=8 {
        // Two or three segments, of which the group has an eighth.
        assert!((29..=46).contains(&all(&journal, group).len()));
    }
}

/// It is not moved into a small segment either, when the journal comes to rest.
#[test]
fn largest_entry_waits_for_full_size_segment() {
    let disk = sim_disk(5);
    let (journal, _, mut stepper) = open(&disk, options());
    settle(&mut stepper);
    let payload = vec![1; (journal.max_append_bytes() - weir_journal::append_bytes([0])) as usize];
    let refused = journal.append(key(1), vec![entry(0, payload.clone())], ignore());
    assert!(matches!(refused, Err(SubmitError::Busy)));
    put(&journal, &mut stepper, 1, 0, payload.clone());
    rest(&journal, &mut stepper);
    assert_eq!(journal.stats().moved_entries, 0);
    drop((journal, stepper));
    power_loss(&disk);
    assert_eq!(all(&open(&disk, options()).0, 1), [entry(0, payload)]);
}

#[test]
fn small_segments_are_recycled_without_space_for_full_ones() {
    let disk = sim_disk(5);
    disk.set_capacity(3 * SEGMENT);
    let (journal, _, mut stepper) = open(&disk, options());
    for index in 0..200 {
        put(&journal, &mut stepper, 1, index, vec![1; 1000]);
        journal.purge(key(1), LogId::new(1, 1, index), ignore()).unwrap();
    }
    settle(&mut stepper);
    assert_eq!(journal.space(), SpaceStatus::Low);
    rest(&journal, &mut stepper);
    assert_eq!(journal.space(), SpaceStatus::Ok);
}

#[test]
fn full_segments_can_be_kept_at_rest() {
    let disk = sim_disk(5);
    let (journal, _, mut stepper) = open(&disk, options());
    journal.keep_full_segments(true);
    rest(&journal, &mut stepper);
    assert_eq!(disk.used(), 3 * FULL);
}

#[test]
fn segments_stay_large_under_recurring_load() {
    let disk = sim_disk(5);
    let (journal, _, mut stepper) = open(&disk, options());
    let sizes = [0, 1, 2].map(|index| {
        put(&journal, &mut stepper, 1, index, vec![1; 10_000]);
        rest(&journal, &mut stepper);
        purge(&journal, &mut stepper, 1, Some(index));
        disk.used()
    });
    assert_eq!(sizes, [3 * SEGMENT, 3 * FULL, 3 * FULL]);
}
