//! What the calls that durability and speed rest on really do to a block device, on ext4 and on XFS.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use weir_journal::{Disk as _, RealDisk};
use weir_storage::{RealFiles, StoreFiles as _};
use weir_test_kit::announce;
use weir_test_kit::disk::{Disk, DiskCounts};
use weir_test_kit::wait::eventually;

const PAGE_BYTES: u64 = 4096;
const PAGES: u64 = 64;
const FILE_BYTES: u64 = PAGES * PAGE_BYTES;

/// Direct I/O needs an aligned buffer.
#[repr(align(4096))]
struct Page([u8; PAGE_BYTES as usize]);

fn on_each_file_system(check: fn(&Disk, &Path)) {
    for file_system in ["ext4", "xfs"] {
        match Disk::mount_as(file_system, 512 << 20) {
            Ok(disk) => check(&disk, &written_file(&disk)),
            Err(reason) => announce(&format!("system-calls: SKIPPED: {reason}")),
        }
    }
}

fn written_file(disk: &Disk) -> PathBuf {
    let path = disk.path().join("file");
    fs::write(&path, vec![1; FILE_BYTES as usize]).unwrap();
    File::open(&path).unwrap().sync_all().unwrap();
    path
}

/// Repeats `work` until the device has done what is expected. The file system's own writes may fall into an attempt.
fn costs(disk: &Disk, what: &str, work: impl Fn(), is_expected: impl Fn(DiskCounts) -> bool) {
    eventually(what, || {
        let before = disk.counts();
        work();
        is_expected(disk.counts().since(before))
    });
}

#[test]
fn frame_is_one_durable_write() {
    on_each_file_system(|disk, path| {
        let file = RealDisk.open(path).unwrap();
        let page = Box::new(Page([2; PAGE_BYTES as usize]));
        let write_frames = || {
            for number in 0..PAGES {
                assert!(file.write_through(&page.0, number * PAGE_BYTES).unwrap());
                // The file's times change only with a tick of the kernel's clock.
                std::thread::sleep(std::time::Duration::from_millis(2));
            }
        };
        costs(disk, "frames write only their pages", write_frames, |done| {
            done.written_bytes == FILE_BYTES && done.flushes >= PAGES
        });
    });
}

#[test]
fn writes_of_journal_and_store_wait_for_their_sync() {
    on_each_file_system(|disk, path| {
        let (segment, store) = (RealDisk.open(path).unwrap(), RealFiles.open(path).unwrap());
        let write = || {
            segment.write_at(&[3], 0).unwrap();
            store.write(PAGE_BYTES, &[3]).unwrap();
        };
        costs(disk, "writes stay in the cache", write, |done| done.written_bytes == 0);
        let syncs: [&dyn Fn() -> std::io::Result<()>; 3] =
            [&|| segment.sync(), &|| store.sync_data(), &|| RealFiles.sync(path)];
        for sync in syncs {
            let write_and_sync = || {
                write();
                sync().unwrap();
            };
            costs(disk, "a sync reaches the medium", write_and_sync, |done| {
                done.written_bytes >= 2 * PAGE_BYTES && done.flushes > 0
            });
        }
    });
}

#[test]
fn piece_of_a_sync_leaves_the_other_pages() {
    on_each_file_system(|disk, path| {
        let file = File::options().write(true).open(path).unwrap();
        let sparse = RealFiles.open_sparse(path).unwrap().unwrap();
        // The page cache may hold the file in larger units than pages.
        let far = 16 << 20;
        let write = |offset| file.write_all_at(&[4; FILE_BYTES as usize], offset).unwrap();
        write(far);
        file.sync_all().unwrap();
        let sync_first_part = || {
            write(0);
            write(far);
            sparse.sync_range(0..FILE_BYTES).unwrap();
        };
        costs(disk, "only the range is written", sync_first_part, |done| {
            (FILE_BYTES..2 * FILE_BYTES).contains(&done.written_bytes)
        });
    });
}

#[test]
fn hints_empty_and_fill_the_page_cache() {
    on_each_file_system(|disk, path| {
        let sparse = RealFiles.open_sparse(path).unwrap().unwrap();
        let read_again = || {
            RealDisk.open(path).unwrap().forget_cached();
            sparse.read_ahead(&[0..FILE_BYTES / 2, FILE_BYTES / 2..FILE_BYTES]);
        };
        costs(disk, "the file is read again", read_again, |done| {
            done.read_bytes >= FILE_BYTES
        });
    });
}

#[test]
fn space_is_allocated_and_returned() {
    on_each_file_system(|disk, path| {
        let allocated_bytes = |path: &Path| RealDisk.metadata(path).unwrap().allocated_bytes;
        let sparse = RealFiles.open_sparse(path).unwrap().unwrap();
        sparse.punch_hole(PAGE_BYTES..FILE_BYTES).unwrap();
        assert_eq!(allocated_bytes(path), PAGE_BYTES);
        let content = fs::read(path).unwrap();
        assert_eq!((content.len() as u64, content[4095], content[4096]), (FILE_BYTES, 1, 0));

        assert!(RealDisk.open(path).unwrap().allocate(2 * FILE_BYTES).unwrap());
        assert!(allocated_bytes(path) >= 2 * FILE_BYTES);
        let reserve = disk.path().join("reserve");
        RealDisk.reserve(&reserve, FILE_BYTES).unwrap();
        assert!(allocated_bytes(&reserve) >= FILE_BYTES);
    });
}
