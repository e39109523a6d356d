//! The programs: `jepsen`, which cargo has built for these tests, and `weir`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use parking_lot::{Mutex, MutexGuard};
use weir_test_kit::announce;

/// Allows only one run at a time, as runs are sensitive to other load on the machine.
static MACHINE: Mutex<()> = Mutex::new(());

/// Locks the machine for one test.
pub(crate) fn machine() -> MutexGuard<'static, ()> {
    MACHINE.lock()
}

/// The harness.
pub(crate) fn jepsen() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_jepsen"));
    // If the run inherited standard input, its end would stop the run.
    command.stdin(std::process::Stdio::null());
    command
}

/// The path of `weir`: the program from `JEPSEN_BINARY`, or the one that cargo has built beside the harness, as it does for
/// tests of the whole workspace. If that is missing or older than its sources, it is built.
pub(crate) fn weir() -> PathBuf {
    if let Some(named) = std::env::var_os("JEPSEN_BINARY") {
        return PathBuf::from(named);
    }
    let folder = Path::new(env!("CARGO_BIN_EXE_jepsen")).parent().unwrap();
    let weir = folder.join("weir");
    if !is_fresh(&weir) {
        announce(&format!("jepsen: {} is old or missing, and is built", weir.display()));
        build(folder);
    }
    assert!(weir.exists(), "{} is not there", weir.display());
    weir
}

/// The folders with the server's sources, relative to the workspace.
const SOURCES: [&str; 3] = ["src", "cluster", "proto"];

/// Whether the program is newer than all its sources.
fn is_fresh(weir: &Path) -> bool {
    let Ok(built) = fs::metadata(weir).and_then(|data| data.modified()) else {
        return false;
    };
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    SOURCES.iter().all(|folder| is_older(&root.join(folder), built))
}

/// Whether a file, or everything in a folder, is older than the program. Tests and pages do not count.
fn is_older(path: &Path, built: SystemTime) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    if matches!(name, "tests" | "tests.rs" | "examples") || name.ends_with(".md") {
        return true;
    }
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().all(|entry| is_older(&entry.path(), built)),
        Err(_) => fs::metadata(path)
            .and_then(|data| data.modified())
            .is_ok_and(|at| at <= built),
    }
}

fn build(folder: &Path) {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(".."))
        .args([
            "build",
            "--locked",
            "--package",
            "weir",
            "--bin",
            "weir",
            "--target-dir",
        ])
        .arg(folder.parent().unwrap());
    match folder.file_name().and_then(|name| name.to_str()) {
        Some("debug") | None => {}
        Some(profile) => drop(command.args(["--profile", profile])),
    }
    assert!(command.status().unwrap().success(), "weir cannot be built");
}
