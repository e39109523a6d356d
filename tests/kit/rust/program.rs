//! A program in another language that a test talks to, line by line.

use std::fs;
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;

use crate::alarms::{Injected, Log};
use crate::process::Process;

/// A program that starts nodes passes their logs on to its stderr. It prints this line there before it injects a fault.
pub const FAULT_MARK: &str = "test: injecting a fault";

/// A running program. Dropping it kills it.
pub struct Program {
    name: String,
    process: Process,
    errors: tempfile::NamedTempFile,
}

/// Runs a program to its end, and returns its output. Panics with the output if the program fails, or if its
/// stderr has a false alarm.
pub fn run(command: &mut Command) -> String {
    let output = command.stdin(Stdio::null()).output();
    let output = output.unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "{command:?} ended with {}\n{stdout}\n{stderr}",
        output.status
    );
    let log = Log::anonymous();
    for line in stderr.lines() {
        if line == FAULT_MARK {
            log.declare(Injected::Fault);
        }
        writeln!(log.writer(), "{line}").unwrap();
    }
    stdout
}

impl Program {
    /// Starts `command`.
    pub fn start(name: &str, command: &mut Command) -> Self {
        let errors = tempfile::NamedTempFile::new_in(crate::paths::build_dir()).unwrap();
        Self {
            name: name.to_owned(),
            process: Process::start(command.stdin(Stdio::piped()), errors.reopen().unwrap()),
            errors,
        }
    }

    /// The next line of its output. `None` at its end.
    pub fn line(&mut self, timeout: Duration) -> Option<String> {
        let line = self.process.out().recv_timeout(timeout);
        match line {
            Ok(line) => Some(line),
            Err(RecvTimeoutError::Disconnected) => None,
            Err(RecvTimeoutError::Timeout) => panic!("{} said nothing for {timeout:?}\n{}", self.name, self.errors()),
        }
    }

    /// Sends it a line.
    pub fn tell(&mut self, line: &str) {
        writeln!(self.process.stdin.as_ref().expect("it is piped"), "{line}").unwrap();
    }

    /// Waits for its end, and requires a success.
    pub fn finish(mut self, timeout: Duration) {
        let status = self.process.wait_at_most(timeout);
        let ended = status.is_some_and(|status| status.success());
        assert!(ended, "{} ended with {status:?}\n{}", self.name, self.errors());
    }

    fn errors(&self) -> String {
        fs::read_to_string(self.errors.path()).unwrap()
    }
}
