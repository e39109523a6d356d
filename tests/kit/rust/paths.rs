//! Finds the `weir` binary and the sources of the tests, and creates temporary directories.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::{env, fs};

/// The `weir` binary that Cargo has built together with the running test.
pub fn binary() -> PathBuf {
    // The variable is absent if the test program was started without Cargo.
    let binary = env::var_os("CARGO_BIN_EXE_weir").map_or_else(|| profile_dir().join("weir"), PathBuf::from);
    assert!(
        binary.is_file(),
        "{} is missing: Cargo builds it only for tests of the package `weir`",
        binary.display()
    );
    binary
}

/// A directory such as `target/debug`. Test programs are in its folder `deps`.
fn profile_dir() -> PathBuf {
    let test_program = env::current_exe().unwrap();
    test_program.ancestors().nth(2).unwrap().to_owned()
}

/// The tests' directory inside Cargo's target directory, so that nothing is installed beside the sources.
pub fn build_dir() -> &'static Path {
    static DIRECTORY: LazyLock<PathBuf> = LazyLock::new(|| {
        let directory = profile_dir().with_file_name("tmp");
        fs::create_dir_all(&directory).unwrap();
        directory
    });
    &DIRECTORY
}

/// The folder `tests` of the checkout.
pub fn tests_dir() -> PathBuf {
    let kit = Path::new(env!("CARGO_MANIFEST_DIR"));
    kit.ancestors().nth(2).unwrap().to_owned()
}

/// An empty directory that is removed when the value is dropped.
pub fn scratch() -> tempfile::TempDir {
    tempfile::TempDir::with_prefix_in("weir-", build_dir()).unwrap()
}

/// Like [`scratch`], but on a tmpfs if there is one with room for a cluster. On the disk that builds and other tests write
/// to, an fsync can take a second.
pub fn scratch_on_tmpfs() -> tempfile::TempDir {
    const TMPFS: &str = "/dev/shm";
    const NEEDED_BYTES: u64 = 4 << 30;
    rustix::fs::statvfs(TMPFS)
        .ok()
        .filter(|space| space.f_bavail * space.f_frsize >= NEEDED_BYTES)
        .and_then(|_| tempfile::TempDir::with_prefix_in("weir-", TMPFS).ok())
        .unwrap_or_else(scratch)
}
