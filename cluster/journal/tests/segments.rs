//! Segments are freed and recycled, and idle replicas do not prevent that.

use std::sync::Arc;

use bytes::Bytes;
use weir_journal::{Journal, LogId, Options, RealDisk};

use crate::support::{SEGMENT, all, entry, identity, ignore, key, open, power_loss, put, settle, sim_disk, small};

#[test]
fn purged_segments_are_recycled() {
    let disk = sim_disk(5);
    let (journal, _, mut stepper) = open(&disk, small());
    for index in 0..2000 {
        put(&journal, &mut stepper, 1, index, vec![1; 300]);
        if index % 20 == 0 {
            journal.purge(key(1), LogId::new(1, 1, index), ignore()).unwrap();
        }
    }
    let stats = journal.stats();
    assert!(stats.recycled_segments > 40, "{stats:?}");
    assert_eq!(stats.moved_entries, 0, "{stats:?}");
    // The current one, those not purged yet, two ready ones and two to recycle.
    assert!(disk.used() <= 7 * SEGMENT, "{} bytes on disk", disk.used());
}

#[test]
fn idle_groups_do_not_hold_old_segments() {
    let disk = sim_disk(5);
    let (journal, _, mut stepper) = open(&disk, small());
    // One replica with only a vote, one purged to the end, and one with unpurged entries of several terms.
    journal
        .save_vote(key(2), Bytes::from_static(b"vote"), ignore())
        .unwrap();
    put(&journal, &mut stepper, 3, 0, "purged");
    journal.purge(key(3), LogId::new(1, 1, 0), ignore()).unwrap();
    let tail: Vec<_> = (0..5).map(|index| entry(index, format!("tail {index}"))).collect();
    journal.append(key(4), tail.clone(), ignore()).unwrap();
    for index in 0..3000 {
        put(&journal, &mut stepper, 1, index, vec![1; 300]);
        journal.purge(key(1), LogId::new(1, 1, index), ignore()).unwrap();
    }
    settle(&mut stepper);
    let stats = journal.stats();
    assert!(stats.segments <= 5, "{stats:?}");
    assert!(stats.moved_entries >= 5, "{stats:?}");
    drop((journal, stepper));
    power_loss(&disk);
    let (journal, recovered, _stepper) = open(&disk, small());
    assert_eq!(recovered.replicas.len(), 4);
    assert_eq!(journal.state(key(2)).vote, Some(Bytes::from_static(b"vote")));
    assert_eq!(journal.state(key(3)).last, Some(LogId::new(1, 1, 0)));
    assert_eq!(all(&journal, 4), tail);
}

#[test]
fn live_entries_are_not_moved_without_gain() {
    let disk = sim_disk(5);
    let (journal, _, mut stepper) = open(&disk, small());
    for index in 0..500 {
        put(&journal, &mut stepper, 1, index, vec![1; 300]);
    }
    let stats = journal.stats();
    assert!(stats.segments > 10, "{stats:?}");
    assert_eq!(stats.moved_entries, 0, "{stats:?}");
}

#[test]
fn removed_replica_holds_no_segments() {
    let disk = sim_disk(5);
    let (journal, _, mut stepper) = open(&disk, small());
    for index in 0..500 {
        put(&journal, &mut stepper, 1, index, vec![1; 300]);
    }
    journal.remove_replica(key(1), ignore()).unwrap();
    settle(&mut stepper);
    assert_eq!(journal.stats().segments, 1);
    assert!(all(&journal, 1).is_empty());
    drop((journal, stepper));
    let (_journal, recovered, _stepper) = open(&disk, small());
    assert_eq!(recovered.replicas, vec![]);
}

#[test]
fn segment_size_may_change_between_runs() {
    let disk = sim_disk(5);
    let mut next = 0;
    for factor in [1, 3, 1, 2] {
        let options = Options {
            segment_bytes: factor * SEGMENT,
            ..small()
        };
        let (journal, _, mut stepper) = open(&disk, options);
        assert_eq!(all(&journal, 1).len() as u64, next);
        for index in next..next + 100 {
            put(&journal, &mut stepper, 1, index, vec![1; 400]);
        }
        next += 100;
        drop((journal, stepper));
        power_loss(&disk);
    }
}

#[test]
fn entry_size_is_limited_to_one_segment() {
    let disk = sim_disk(5);
    let (journal, _, mut stepper) = open(
        &disk,
        Options {
            queue_bytes: 1 << 20,
            ..small()
        },
    );
    settle(&mut stepper);
    let most = journal.max_append_bytes() - weir_journal::append_bytes([0]);
    put(&journal, &mut stepper, 1, 0, "small");
    put(&journal, &mut stepper, 1, 1, vec![1; most as usize]);
    put(&journal, &mut stepper, 1, 2, "small");
    let refused = journal.append(key(1), vec![entry(3, vec![1; most as usize + 1])], ignore());
    assert!(matches!(refused, Err(weir_journal::SubmitError::TooLarge { .. })));
    drop((journal, stepper));
    let (journal, _, _stepper) = open(&disk, small());
    assert_eq!(all(&journal, 1)[1].payload.len() as u64, most);
}

#[test]
fn allocated_segments_keep_size_and_entries() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options {
        segment_bytes: 2 << 20,
        ..Options::new(identity())
    };
    let open = || Journal::open_stepped(dir.path(), options.clone(), Arc::new(RealDisk)).unwrap();
    let (journal, _, mut stepper) = open();
    // Large frames, and then small ones in the segments that were prepared for large ones.
    let payload = |index: u64| vec![index as u8; if index < 60 { 200_000 } else { 100 }];
    for index in 0..70 {
        put(&journal, &mut stepper, 1, index, payload(index));
    }
    drop((journal, stepper));
    for file in std::fs::read_dir(dir.path()).unwrap() {
        let size = file.unwrap().metadata().unwrap().len();
        assert!([2 << 20, 256 << 10].contains(&size), "{size}");
    }
    let (journal, _, _stepper) = open();
    assert!(
        all(&journal, 1)
            .into_iter()
            .eq((0..70).map(|index| entry(index, payload(index))))
    );
}
