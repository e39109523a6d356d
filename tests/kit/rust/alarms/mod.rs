//! No alarm without a fault: a test fails if a node logs more than what the test has injected can explain.
//!
//! The kit sends its nodes' logs through a [`Log`]. Helpers that kill, pause, fill a disk or break a bucket declare
//! that themselves. A test that changes files or settings by hand calls [`declare`] first. A declaration holds for the rest
//! of the test, and excuses nothing that was logged before it.

mod line;

use std::fs::{File, OpenOptions};
use std::io::Read as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

pub use self::line::Alarm;

/// What a test has done to its nodes. Each level excuses what the lower ones do.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Injected {
    #[default]
    Nothing,
    /// A crash, a pause, a lost disk, an unusable bucket or setting. Nodes may log errors.
    Fault,
    /// A replica that has no room for a snapshot is rebuilt, so nodes may also repair.
    FullDisk,
    /// Changed or missing bytes, in a file or in a bucket. Nodes may also report damage.
    Damage,
    /// A planted bug. Replicas may also report a violated invariant.
    Bug,
}

impl Injected {
    /// The lowest level that excuses an alarm.
    pub fn needed_for(alarm: Alarm) -> Self {
        match alarm {
            Alarm::Error => Self::Fault,
            Alarm::Repair => Self::FullDisk,
            Alarm::Damage => Self::Damage,
            Alarm::Violation => Self::Bug,
        }
    }
}

/// Declares what the test on this thread is about to inject.
pub fn declare(injected: Injected) {
    Alarms::of_this_test().declare(injected);
}

/// The message with which `action` fails the test.
pub fn failure(action: impl FnOnce()) -> String {
    let panic = catch_unwind(AssertUnwindSafe(action)).expect_err("the test would have passed");
    *panic.downcast().unwrap()
}

/// The alarms of one test. Helpers keep a clone, so that they also work on the test's other threads.
#[derive(Debug, Clone, Default)]
pub struct Alarms(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    injected: Injected,
    /// By the number of a [`Log`]. `None` once it is closed.
    logs: Vec<Option<Tail>>,
    false_alarms: Vec<String>,
}

#[derive(Debug)]
struct Tail {
    file: File,
    /// The beginning of a line that is still being written.
    partial: Vec<u8>,
}

impl Alarms {
    /// The test runner gives each test a thread of its own.
    pub fn of_this_test() -> Self {
        thread_local!(static ALARMS: Alarms = Alarms::default());
        ALARMS.with(Self::clone)
    }

    pub fn declare(&self, injected: Injected) {
        if self.state().injected < injected {
            let mut state = self.state();
            state.read_logs();
            state.injected = state.injected.max(injected);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn read_logs(&mut self) {
        for tail in self.logs.iter_mut().flatten() {
            tail.file.read_to_end(&mut tail.partial).unwrap();
            let end = tail.partial.iter().rposition(|byte| *byte == b'\n');
            let lines = Vec::from_iter(tail.partial.drain(..end.map_or(0, |end| end + 1)));
            for line in String::from_utf8_lossy(&lines).lines() {
                let needed = Alarm::of(line).map(Injected::needed_for);
                if let Some(needed) = needed.filter(|needed| *needed > self.injected) {
                    self.false_alarms.push(format!("without Injected::{needed:?}: {line}"));
                }
            }
        }
    }
}

/// A file to which nodes log. Dropping it fails the test if there was a false alarm.
#[derive(Debug)]
pub struct Log {
    alarms: Alarms,
    number: usize,
    file: File,
}

impl Log {
    pub fn create(path: &Path) -> Self {
        let file = OpenOptions::new().create(true).append(true).open(path).unwrap();
        let alarms = Alarms::of_this_test();
        let mut state = alarms.state();
        let number = state.logs.len();
        state.logs.push(Some(Tail {
            file: File::open(path).unwrap(),
            partial: Vec::new(),
        }));
        drop(state);
        Self { alarms, number, file }
    }

    /// A log whose file has no name.
    pub fn anonymous() -> Self {
        Self::create(tempfile::NamedTempFile::new().unwrap().path())
    }

    /// Appends to the file.
    pub fn writer(&self) -> File {
        self.file.try_clone().unwrap()
    }

    pub fn declare(&self, injected: Injected) {
        self.alarms.declare(injected);
    }

    /// Judges what was logged so far, and ignores the rest. Returns whether the test has other open logs.
    pub fn close(&self) -> bool {
        let mut state = self.alarms.state();
        state.read_logs();
        state.logs[self.number] = None;
        state.logs.iter().any(Option::is_some)
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        self.close();
        let false_alarms = std::mem::take(&mut self.alarms.state().false_alarms).join("\n");
        if !thread::panicking() {
            assert!(
                false_alarms.is_empty(),
                "false alarms; see tests/kit/rust/alarms/mod.rs\n{false_alarms}"
            );
        }
    }
}
