//! An erasure leaves no purged entry in any file, and keeps all others.

use std::path::Path;

use weir_journal::{Disk, LogId};

use crate::support::{all, ignore, key, open, put, settle, sim_disk, small};

const GONE: &[u8] = b"<gone>";

fn is_in_files(disk: &dyn Disk) -> bool {
    disk.list(Path::new("/j")).unwrap().iter().any(|name| {
        let file = disk.open(&Path::new("/j").join(name)).unwrap();
        let mut data = vec![0; file.size().unwrap() as usize];
        file.read_at(&mut data, 0).unwrap();
        data.windows(GONE.len()).any(|bytes| bytes == GONE)
    })
}

#[test]
fn erase_clears_used_and_recycled_segments() {
    for count in [1, 30, 200] {
        let disk = sim_disk(count);
        let (journal, _, mut stepper) = open(&disk, small());
        journal.save_vote(key(2), "vote".into(), ignore()).unwrap();
        put(&journal, &mut stepper, 2, 0, "kept");
        for index in 0..count {
            put(&journal, &mut stepper, 1, index, GONE.repeat(80));
            journal.purge(key(1), LogId::new(1, 1, index), ignore()).unwrap();
        }
        put(&journal, &mut stepper, 1, count, "later");
        settle(&mut stepper);
        assert!(is_in_files(&disk));
        assert_eq!(journal.stats().recycled_segments > 0, count == 200);

        let erasing = journal.erase();
        assert!(!journal.is_erased(erasing).unwrap());
        settle(&mut stepper);
        assert!(journal.is_erased(erasing).unwrap() && !is_in_files(&disk), "{count}");
        drop((journal, stepper));
        let (journal, _, _stepper) = open(&disk, small());
        assert_eq!((all(&journal, 1).len(), all(&journal, 2).len()), (1, 1));
        assert_eq!(journal.state(key(2)).vote, Some("vote".into()));
    }
}

#[test]
fn remove_orphans_deletes_restored_old_segment() {
    let disk = sim_disk(1);
    let (journal, _, mut stepper) = open(&disk, small());
    put(&journal, &mut stepper, 1, 0, "kept");
    let erasing = journal.erase();
    journal.remove_orphans(erasing);
    settle(&mut stepper);
    disk.create(Path::new("/j/0000000001.seg"))
        .unwrap()
        .write_at(GONE, 0)
        .unwrap();
    assert!(!journal.is_erased(erasing).unwrap());
    journal.remove_orphans(erasing);
    assert!(journal.is_erased(erasing).unwrap() && !is_in_files(&disk));
    assert_eq!(all(&journal, 1).len(), 1);
}
