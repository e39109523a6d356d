//! A scrub finds what recovery would refuse and nothing else, and the journal then deletes the damaged segment.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use weir_journal::{Damage, Disk as _, Journal, LogId, RealDisk, ScrubCursor, owner};

use crate::support::{all, channel, entry, identity, ignore, key, open, open_threads, put, settle, sim_disk, small};

fn scrub(journal: &Journal) -> (u64, Vec<Damage>) {
    let (mut cursor, mut bytes, mut damage) = (ScrubCursor::default(), 0, Vec::new());
    while let Some(step) = journal.scrub(&mut cursor, 2000).unwrap() {
        bytes += step.bytes;
        damage.extend(step.damage);
    }
    (bytes, damage)
}

fn segment(number: u32) -> PathBuf {
    Path::new("/j").join(format!("{number:010}.seg"))
}

#[test]
fn scrub_finds_and_retires_damaged_segment() {
    // An old segment, the current one and a prepared one. Without an offset, the file is deleted.
    let cases = [1, 2, 3]
        .into_iter()
        .flat_map(|number| [(number, Some(8)), (number, None)]);
    for (number, offset) in cases.chain([(1, Some(4096)), (1, Some(9000)), (2, Some(4300))]) {
        let (disk, case) = (sim_disk(u64::from(number)), format!("{number} {offset:?}"));
        let (journal, _, mut stepper) = open(&disk, small());
        journal.save_vote(key(2), "vote".into(), ignore()).unwrap();
        (0..25).for_each(|index| put(&journal, &mut stepper, 1, index, vec![7; 500]));
        let (bytes, damage) = scrub(&journal);
        assert!(bytes > 25 * 500 && damage.is_empty() && !journal.is_damaged());

        match offset {
            Some(offset) => disk.open(&segment(number)).unwrap().write_at(&[0xa5], offset).unwrap(),
            None => disk.remove(&segment(number)).unwrap(),
        }
        let files: Vec<_> = scrub(&journal).1.into_iter().map(|damage| damage.path).collect();
        assert_eq!(files, [segment(number)], "{case}");
        settle(&mut stepper);
        put(&journal, &mut stepper, 1, 25, "later");
        assert!(journal.is_damaged(), "{case}");

        let upto = journal.over_budget(key(1), u64::MAX, None).unwrap();
        assert!(upto < 25, "{case}");
        journal.purge(key(1), LogId::new(1, 1, upto), ignore()).unwrap();
        settle(&mut stepper);
        assert!(!journal.is_damaged() && disk.open(&segment(number)).is_err(), "{case}");
        assert_eq!(scrub(&journal).1, [], "{case}");
        drop((journal, stepper));
        let (journal, _, _stepper) = open(&disk, small());
        assert_eq!(all(&journal, 1).len() as u64, 25 - upto, "{case}");
        assert_eq!(journal.state(key(2)).vote, Some("vote".into()), "{case}");
    }
}

#[test]
fn read_and_writer_retire_damaged_segment() {
    for is_moved in [false, true] {
        let disk = sim_disk(1);
        let mut options = small();
        options.cache_bytes = 0;
        let (journal, _, mut stepper) = open(&disk, options);
        (0..25).for_each(|index| put(&journal, &mut stepper, 1, index, vec![7; 500]));
        let file = disk.open(&segment(1)).unwrap();
        file.write_at(&[0xa5; 2000], 5000).unwrap();
        if is_moved {
            // An erasure has the writer move all live entries.
            journal.erase();
        } else {
            journal.read(key(1), 0..25, u64::MAX).unwrap_err();
        }
        settle(&mut stepper);
        assert_eq!(journal.take_damage().map(|damage| damage.path), Some(segment(1)));
        put(&journal, &mut stepper, 1, 25, "later");
        assert!(journal.is_damaged() && journal.failed().is_none());

        let upto = journal.over_budget(key(1), u64::MAX, None).unwrap();
        journal.purge(key(1), LogId::new(1, 1, upto), ignore()).unwrap();
        settle(&mut stepper);
        assert!(!journal.is_damaged());
        assert_eq!(all(&journal, 1).len() as u64, 25 - upto);
    }
}

#[test]
fn scrub_during_writes_and_recycling_finds_no_damage() {
    let dir = tempfile::tempdir().unwrap();
    let (journal, _) = open_threads(dir.path(), small(), RealDisk);
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for index in 0..1500 {
                let (done, synced) = channel();
                let payload = vec![1; 1 + index as usize * 37 % 3000];
                journal.append(key(1), vec![entry(index, payload)], done).unwrap();
                synced.recv().unwrap().unwrap();
                if index % 10 == 9 {
                    journal.purge(key(1), LogId::new(1, 1, index - 3), ignore()).unwrap();
                }
            }
            is_done.store(true, Ordering::Relaxed);
        });
        while !is_done.load(Ordering::Relaxed) && journal.failed().is_none() {
            assert_eq!(scrub(&journal).1, []);
            journal.verify_names();
            assert_eq!(journal.take_damage(), None);
        }
    });
    assert!(journal.stats().recycled_segments > 0);
}

#[test]
fn owner_is_known_while_intact_headers_agree() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    for (dir, node) in dirs.iter().zip([identity().node, [1; 16]]) {
        let mut options = small();
        options.identity.node = node;
        drop(open_threads(dir.path(), options, RealDisk));
    }
    let [own, other] = [0, 1].map(|dir| dirs[dir].path().join("0000000001.seg"));
    let found = || owner(dirs[0].path(), &RealDisk).unwrap();
    fs::write(own.with_file_name("0000000008.seg"), "no header").unwrap();
    assert_eq!(found(), Some(identity()));
    fs::copy(other, own.with_file_name("0000000009.seg")).unwrap();
    assert_eq!(found(), None);
}
