//! Installs the pinned npm and PyPI packages, each set once per build directory, and finds the programs that run them.
//!
//! The package managers keep the caller's environment, which may name a proxy.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::paths::{build_dir, tests_dir};
use crate::process::{command, require};
use crate::program::run;

/// Names of Chromium on different systems. The headless shell needs far less CPU time, as it has no windows to set up.
const BROWSERS: [&str; 4] = [
    "chromium-headless-shell",
    "chromium",
    "chromium-browser",
    "google-chrome",
];

/// A directory with the files of `tests/{set}` and their npm packages, as pinned by the lock file.
pub fn npm(set: &str) -> PathBuf {
    let is_recent = "process.exit(process.features.typescript ? 0 : 1)";
    require_success("Node.js 22.18 or later", command("node").args(["-e", is_recent]));
    install(set, "package-lock.json", "", |directory| {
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
pub fn python(set: &str) -> (PathBuf, PathBuf) {
    virtual_environment(set, Path::new(require_python()), "")
}

/// Like [`python`], with one of the interpreters that `tests/runner/setup.sh` installs under an alias.
pub fn python_on(alias: &str, set: &str) -> (PathBuf, PathBuf) {
    let interpreter = fs::canonicalize(require(&[alias])).unwrap();
    let version = run(command(&interpreter).args(["-c", "import platform; print(platform.python_version())"]));
    virtual_environment(set, &interpreter, &format!("-{}", version.trim()))
}

fn virtual_environment(set: &str, interpreter: &Path, suffix: &str) -> (PathBuf, PathBuf) {
    let directory = install(set, "requirements.txt", suffix, |directory| {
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

/// A directory for `PYTHONPATH` with the requirements of `tests/{set}`, which must list every package.
///
/// For large packages this is much cheaper than [`python`], as only the modules that get imported are compiled.
pub fn python_site(python: &Path, set: &str) -> PathBuf {
    let directory = install(set, "requirements.txt", "", |directory| {
        let site = directory.join("site");
        if site.exists() {
            fs::remove_dir_all(&site).unwrap();
        }
        run(Command::new(python)
            .args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check"])
            .args(["--no-compile", "--no-deps", "--requirement"])
            .arg(directory.join("requirements.txt"))
            .arg("--target")
            .arg(site));
    });
    directory.join("site")
}

/// Deno or Bun. Their makers publish an npm package for each platform under `scope`, with the program at `path`.
pub fn npm_runtime(scope: &str, path: &str) -> PathBuf {
    let platforms = fs::read_dir(npm("client_packages/runtimes").join("node_modules").join(scope)).unwrap();
    let programs = platforms.map(|platform| platform.unwrap().path().join(path));
    // An older npm also installs the package for musl, whose name is longer.
    programs.min_by_key(|program| program.as_os_str().len()).unwrap()
}

/// A temporary npm project. Dropping it removes it.
pub struct Project {
    path: PathBuf,
    _parent: TempDir,
}

impl Project {
    fn create() -> Self {
        let parent = tempfile::tempdir().unwrap();
        link_kits(parent.path());
        let path = parent.path().join("project");
        fs::create_dir(&path).unwrap();
        Self { path, _parent: parent }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// Scripts import their language's kit from `../kit`, so the parent of a folder with copied scripts needs a link to it.
fn link_kits(parent: &Path) {
    // A rename replaces the link of another checkout, while other tests may be using the path.
    let link = parent.join(format!("kit-{}", fastrand::u64(..)));
    symlink(tests_dir().join("kit"), &link).unwrap();
    fs::rename(link, parent.join("kit")).unwrap();
}

/// A copy of [`npm`]'s directory outside the checkout, in which Weir's client is installed as users do.
pub fn npm_with_client(set: &str) -> Project {
    let project = Project::create();
    run(command("cp").arg("-a").arg(npm(set).join(".")).arg(project.path()));
    run(Command::new(require(&["npm"]))
        .args([
            "install",
            "--prefer-offline",
            "--no-audit",
            "--no-fund",
            "--no-update-notifier",
        ])
        .arg(pack("typescript"))
        .current_dir(project.path()));
    project
}

/// A directory for `PYTHONPATH`, outside the checkout, in which Weir's client is installed.
pub fn python_client(python: &Path) -> TempDir {
    let site = tempfile::tempdir().unwrap();
    run(Command::new(python)
        .args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check"])
        .args(["--no-index", "--no-deps", "--target"])
        .args([site.path(), &pack("python")]));
    site
}

/// Builds one of Weir's client packages, unless its sources are unchanged. Returns its file.
fn pack(language: &str) -> PathBuf {
    let client = tests_dir().join("../src/client");
    let mut sources = DefaultHasher::new();
    hash_files(&client.join(language), &mut sources);
    let guard = File::create(build_dir().join(format!("client-{language}.lock"))).unwrap();
    guard.lock().unwrap();
    let directory = build_dir().join(format!("client-{language}-{:x}", sources.finish()));
    let package = || Some(fs::read_dir(&directory).ok()?.next()?.unwrap().path());
    if package().is_none() {
        run(Command::new(client.join("pack")).arg(&directory).arg(language));
    }
    package().unwrap()
}

fn hash_files(directory: &Path, hasher: &mut DefaultHasher) {
    let mut paths = Vec::from_iter(fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()));
    paths.sort();
    for path in paths {
        if path.is_file() {
            (&path, fs::read(&path).unwrap()).hash(hasher);
        } else if !["node_modules", "dist", "__pycache__"]
            .iter()
            .any(|built| path.ends_with(built))
        {
            hash_files(&path, hasher);
        }
    }
}

/// Copies the set's files into the build directory and runs `fill`, unless this was already done for the same `lock`.
/// Each `suffix` has a directory of its own.
fn install(set: &str, lock: &str, suffix: &str, fill: impl FnOnce(&Path)) -> PathBuf {
    let name = set.rsplit('/').next().unwrap_or(set);
    let directory = build_dir().join(format!("{}-{name}{suffix}", lock.split('.').next().unwrap_or(lock)));
    fs::create_dir_all(&directory).unwrap();
    link_kits(build_dir());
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
pub fn require_python() -> &'static str {
    let is_recent = "import sys; sys.exit(sys.version_info < (3, 11))";
    require_success("Python 3.11 or later", command("python3").args(["-c", is_recent]));
    "python3"
}

pub fn chromium() -> PathBuf {
    require(&BROWSERS)
}

/// Like [`require`], for what a command tests.
fn require_success(what: &str, probe: &mut Command) {
    assert!(
        probe.output().unwrap().status.success(),
        "missing prerequisite: {what}\ntests/all installs it"
    );
}
