//! Installs the pinned npm and PyPI packages, each set once per build directory, and finds the programs that run them.
//!
//! The package managers keep the caller's environment, which may name a proxy.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use super::process::{command, require};
use super::program::run;
use super::{build_dir, tests_dir};

/// Names of Chromium on different systems.
const BROWSERS: [&str; 3] = ["chromium", "chromium-browser", "google-chrome"];

/// A directory with the files of `tests/{set}` and their npm packages, as pinned by the lock file.
pub(crate) fn npm(set: &str) -> PathBuf {
    let is_recent = "process.exit(parseInt(process.versions.node) < 20 ? 1 : 0)";
    require_success("Node.js 20 or later", command("node").args(["-e", is_recent]));
    install(set, "package-lock.json", |directory| {
        run(Command::new(require(&["npm"]))
            .args([
                "ci",
                "--ignore-scripts",
                "--no-audit",
                "--no-fund",
                "--no-update-notifier",
            ])
            .current_dir(directory));
    })
}

/// A directory with the files of `tests/{set}`, and the Python of a virtual environment with its requirements.
pub(crate) fn python(set: &str) -> (PathBuf, PathBuf) {
    let interpreter = require_python();
    let directory = install(set, "requirements.txt", |directory| {
        require_success(
            "Python's venv",
            command(interpreter).args(["-c", "import ensurepip, venv"]),
        );
        let environment = directory.join("venv");
        run(Command::new(interpreter)
            .args(["-m", "venv", "--clear"])
            .arg(&environment));
        run(Command::new(environment.join("bin/python"))
            .args([
                "-m",
                "pip",
                "install",
                "--quiet",
                "--disable-pip-version-check",
                "--requirement",
            ])
            .arg(directory.join("requirements.txt")));
    });
    let python = directory.join("venv/bin/python");
    (directory, python)
}

/// Copies the set's files into the build directory and runs `fill`, unless this was already done for the same `lock`.
fn install(set: &str, lock: &str, fill: impl FnOnce(&Path)) -> PathBuf {
    let name = set.rsplit('/').next().unwrap_or(set);
    let directory = build_dir().join(format!("{}-{name}", lock.split('.').next().unwrap_or(lock)));
    fs::create_dir_all(&directory).unwrap();
    // Tests run in parallel, and so may two cargo processes. Closing the file releases the lock.
    let guard = File::create(directory.join(".lock")).unwrap();
    guard.lock().unwrap();
    for entry in fs::read_dir(tests_dir().join(set)).unwrap().map(Result::unwrap) {
        let is_source = entry.path().extension().is_some_and(|extension| extension == "rs");
        let copy = directory.join(entry.file_name());
        // Copying truncates a file that another test may be reading.
        if entry.file_type().unwrap().is_file() && !is_source && fs::read(&copy).ok() != fs::read(entry.path()).ok() {
            fs::copy(entry.path(), copy).unwrap();
        }
    }
    let wanted = fs::read(directory.join(lock)).unwrap();
    let stamp = directory.join(".installed");
    if fs::read(&stamp).ok().as_ref() != Some(&wanted) {
        fill(&directory);
        fs::write(&stamp, wanted).unwrap();
    }
    directory
}

/// A Python that is new enough, for programs without packages.
pub(crate) fn require_python() -> &'static str {
    let is_recent = "import sys; sys.exit(sys.version_info < (3, 11))";
    require_success("Python 3.11 or later", command("python3").args(["-c", is_recent]));
    "python3"
}

pub(crate) fn chromium() -> PathBuf {
    require(&BROWSERS)
}

/// Like [`require`], for what a command tests.
fn require_success(what: &str, probe: &mut Command) {
    assert!(
        probe.output().unwrap().status.success(),
        "missing prerequisite: {what}\ntests/run installs it"
    );
}
