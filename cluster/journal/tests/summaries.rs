//! Recovery reads summaries in place of old segments, and finds the same logs.

use std::path::Path;

use bytes::Bytes;
use weir_journal::{Disk as _, Entry, Journal, LogId, ReadError, ReplicaState, Stepper};
use weir_sim_disk::SimDisk;

use crate::support::{all, ignore, key, open, power_loss, put, settle, sim_disk, small};

const ENTRIES: u64 = 150;

fn files(disk: &SimDisk, suffix: &str) -> Vec<String> {
    let mut names = disk.list(Path::new("/j")).unwrap();
    names.retain(|name| name.ends_with(suffix));
    names.sort();
    names
}

/// Writes records of all kinds, and summarizes the old segments.
fn long_journal(disk: &SimDisk) -> (Journal, Stepper) {
    let (journal, _, mut stepper) = open(disk, small());
    put(&journal, &mut stepper, 3, 0, "removed");
    for index in 0..ENTRIES {
        put(&journal, &mut stepper, 1, index, vec![index as u8; 1000]);
        if index < 20 {
            put(&journal, &mut stepper, 2, index, "old");
            journal
                .save_committed(key(2), Some(LogId::new(1, 1, index / 2)))
                .unwrap();
        }
        match index {
            10 => journal.save_vote(key(2), Bytes::from("vote"), ignore()).unwrap(),
            21 => journal.truncate_after(key(2), Some(15), ignore()).unwrap(),
            22 => journal.remove_replica(key(3), ignore()).unwrap(),
            23 => journal.purge(key(1), LogId::new(1, 1, 1), ignore()).unwrap(),
            _ => {}
        }
    }
    while journal.summarize().unwrap() {}
    assert!(!journal.needs_summarizing());
    disk.sync_dir(Path::new("/j")).unwrap();
    (journal, stepper)
}

fn logs(journal: &Journal) -> [(ReplicaState, Vec<Entry>); 3] {
    [1, 2, 3].map(|group| (journal.state(key(group)), all(journal, group)))
}

fn flip_a_byte(disk: &SimDisk, name: &str, offset: u64) {
    let file = disk.open(&Path::new("/j").join(name)).unwrap();
    let mut byte = [0];
    file.read_at(&mut byte, offset).unwrap();
    file.write_at(&[!byte[0]], offset).unwrap();
    file.sync().unwrap();
}

#[test]
fn summaries_give_the_same_logs() {
    let disk = sim_disk(5);
    let (journal, stepper) = long_journal(&disk);
    let unsummarized = journal.stats().segments - files(&disk, ".summary").len() as u64;
    assert_eq!(unsummarized, small().max_segments as u64 * 3 / 2);
    let before = logs(&journal);
    drop((journal, stepper));
    power_loss(&disk);
    let (journal, _, _stepper) = open(&disk, small());
    assert_eq!(logs(&journal), before);
    assert!(!journal.needs_summarizing(), "a summary was not used");
}

#[test]
fn summarized_segment_is_read_only_on_demand() {
    let disk = sim_disk(5);
    drop(long_journal(&disk));
    power_loss(&disk);
    flip_a_byte(&disk, &files(&disk, ".seg")[4], 8000);
    let (journal, _, _stepper) = open(&disk, small());
    let read = journal.read(key(1), 0..ENTRIES, u64::MAX);
    assert!(matches!(read, Err(ReadError::Damaged(_))) && journal.is_damaged());
}

#[test]
fn damaged_summary_is_ignored_and_written_again() {
    let disk = sim_disk(5);
    let (journal, stepper) = long_journal(&disk);
    let before = logs(&journal);
    drop((journal, stepper));
    power_loss(&disk);
    let summaries = files(&disk, ".summary");
    flip_a_byte(&disk, &summaries[2], 50);
    let (journal, _, _stepper) = open(&disk, small());
    assert_eq!(logs(&journal), before);
    assert!(journal.summarize().unwrap());
    assert_eq!(files(&disk, ".summary"), summaries);
}

#[test]
fn summaries_go_with_their_segments() {
    let disk = sim_disk(5);
    let (journal, mut stepper) = long_journal(&disk);
    assert!(journal.log_bytes(key(1)) > 1000 * (ENTRIES - 2));
    journal.purge(key(1), LogId::new(1, 1, ENTRIES - 1), ignore()).unwrap();
    settle(&mut stepper);
    assert!(journal.needs_summarizing());
    assert!(!journal.summarize().unwrap());
    assert_eq!(files(&disk, ".summary"), [""; 0]);
    assert_eq!(journal.log_bytes(key(1)), 0);
}
