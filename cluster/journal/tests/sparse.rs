//! A sparse copy of a journal gets its space back, unless the disk is short of it.

use std::{fs, io, os::unix::fs::MetadataExt as _, path::Path, sync::Arc};

use weir_journal::{Disk, DiskFile, Journal, Options, RealDisk};

use crate::support::{all, entry, identity, put, settle};

struct Volume {
    has_room: bool,
}

impl Disk for Volume {
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealDisk.list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.create_dir(dir)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.create(path)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.open(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.sync_dir(dir)
    }

    fn has_room_for(&self, _: u64) -> bool {
        self.has_room
    }
}

#[test]
fn segments_are_allocated_again_if_there_is_room() {
    let dir = tempfile::tempdir().unwrap();
    let open =
        |has_room| Journal::open_stepped(dir.path(), Options::new(identity()), Arc::new(Volume { has_room })).unwrap();
    let (journal, _, mut stepper) = open(true);
    settle(&mut stepper);
    put(&journal, &mut stepper, 1, 0, "kept");
    drop((journal, stepper));
    let paths = fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().path());
    let segments: Vec<_> = paths.filter(|path| path.extension() == Some("seg".as_ref())).collect();
    assert_eq!(segments.len(), 3);
    for path in &segments {
        let file = fs::File::options().write(true).open(path).unwrap();
        let bytes = file.metadata().unwrap().len();
        file.set_len(1 << 20).unwrap();
        file.set_len(bytes).unwrap();
    }
    for has_room in [false, true] {
        let (journal, _, _stepper) = open(has_room);
        assert_eq!(all(&journal, 1), [entry(0, "kept")]);
        for file in segments.iter().map(|path| path.metadata().unwrap()) {
            assert_eq!(file.blocks() * 512 >= file.len(), has_room);
        }
    }
}
