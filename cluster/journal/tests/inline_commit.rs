//! Inline commit: uncontended submissions are written on a thread other than the writer's.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
        mpsc,
    },
    time::Duration,
};

use weir_journal::{Journal, Options, RealDisk};

use crate::support::{all, channel, entry, key, open_threads, small};

const WAIT: Duration = Duration::from_secs(60);

fn open() -> (tempfile::TempDir, Arc<Journal>) {
    let dir = tempfile::tempdir().unwrap();
    let options = Options {
        segment_bytes: 1 << 20,
        queue_bytes: 1 << 20,
        ..small()
    };
    let (journal, _) = open_threads(dir.path(), options, RealDisk);
    (dir, Arc::new(journal))
}

/// Counts the calls of the inline waker.
fn counted(journal: &Journal) -> Arc<AtomicU64> {
    let count = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&count);
    journal.on_uncontended(move || {
        counter.fetch_add(1, Ordering::SeqCst);
    });
    count
}

#[test]
fn single_caller_commits_inline() {
    let (_dir, journal) = open();
    let alone = counted(&journal);
    let (mut here, mut index) = (0, 0);
    // On a busy machine, the writer's thread may be awake at each call of the waker. Then the test runs longer.
    while index < 400 || (here == 0 && alone.load(Ordering::SeqCst) > 0 && index < 20_000) {
        let (done, response) = channel();
        let (before, frames) = (alone.load(Ordering::SeqCst), journal.stats().frames);
        journal.append(key(1), vec![entry(index, "x")], done).unwrap();
        if alone.load(Ordering::SeqCst) == before {
            response.recv_timeout(WAIT).unwrap().unwrap();
        } else if let Ok(early) = response.try_recv() {
            // The writer's thread was just awake, and quicker than this one.
            early.unwrap();
            assert!(journal.stats().frames > frames, "called back before anybody wrote");
        } else {
            journal.commit_inline();
            match response.try_recv() {
                Ok(result) => {
                    result.unwrap();
                    here += 1;
                }
                // The writer's thread was just awake, as it is once a second, and writes the entry. It may need this
                // processor to finish, so a caller that did not wait for the callback would always find it awake.
                Err(_) => {
                    response.recv_timeout(WAIT).unwrap().unwrap();
                    std::thread::sleep(Duration::from_millis(1));
                }
            }
        }
        index += 1;
    }
    // Callers do not commit inline to a slow disk, and this one may be busy. Then there are too few calls to find the
    // writer's thread asleep.
    let told = alone.load(Ordering::SeqCst);
    assert!(here > 0 || told < 100, "none of {told} wrote");
    assert_eq!(all(&journal, 1).len() as u64, index);
}

#[test]
fn batches_go_to_writer_thread() {
    let (_dir, journal) = open();
    let alone = counted(&journal);
    // Submissions of this size count as batches of several callers, so the waker is never called, and nothing waits for
    // it.
    for round in 0..50 {
        let responses: Vec<_> = (1..4)
            .map(|group| {
                let (done, response) = channel();
                let entries = vec![entry(2 * round, vec![0; 3000]), entry(2 * round + 1, vec![0; 3000])];
                journal.append(key(group), entries, done).unwrap();
                response
            })
            .collect();
        for response in responses {
            response.recv_timeout(WAIT).unwrap().unwrap();
        }
    }
    assert_eq!(alone.load(Ordering::SeqCst), 0);
}

#[test]
fn missed_and_concurrent_wakeups_lose_nothing() {
    const EACH: u64 = 300;
    let (dir, journal) = open();
    let (wake, woken) = mpsc::sync_channel(1);
    let calls = AtomicU64::new(0);
    journal.on_uncontended(move || {
        // One wake-up in twenty is ignored. The writer's thread does that work within a second.
        if !calls.fetch_add(1, Ordering::SeqCst).is_multiple_of(20) {
            let _ = wake.try_send(());
        }
    });
    let writer = Arc::downgrade(&journal);
    let writing = std::thread::spawn(move || {
        while woken.recv().is_ok() {
            let Some(journal) = writer.upgrade() else { return };
            journal.commit_inline();
        }
    });
    std::thread::scope(|scope| {
        for group in 0..3 {
            let journal = &journal;
            scope.spawn(move || {
                for index in 0..EACH {
                    let (done, response) = channel();
                    journal.append(key(group), vec![entry(index, "x")], done).unwrap();
                    response.recv_timeout(WAIT).unwrap().unwrap();
                    // Sometimes one caller submits alone, and sometimes two or three at once.
                    std::thread::sleep(Duration::from_micros(index * (group + 1) * 7 % 900));
                }
            });
        }
    });
    journal.close();
    drop(journal);
    writing.join().unwrap();
    let (journal, recovered) = open_threads(dir.path(), small(), RealDisk);
    assert_eq!(recovered.cut, None);
    for group in 0..3 {
        let indexes: Vec<u64> = all(&journal, group).iter().map(|entry| entry.id.index).collect();
        assert_eq!(indexes, (0..EACH).collect::<Vec<_>>());
    }
}
