//! The events that end the process: SIGTERM, SIGINT, SIGHUP, and for a child process the end of its parent. The first event
//! begins a graceful shutdown. A signal after that ends the process at once.
//!
//! SIGHUP means that the terminal was closed. `nohup` starts a process with this signal ignored, and then it stays ignored.
//! The terminal and its shell may both send SIGHUP, so it never counts as the second signal.

use std::future;
use std::io::{self, Read as _, Write as _};
use std::process::Command;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot::{self, Receiver};

/// What may end the process besides signals.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Parent {
    /// Only signals.
    Any,
    /// The parent process, which holds the other end of standard input. When that closes, the parent has ended, for
    /// whatever reason.
    HoldsStdin,
}

/// Handlers for all these events. While they exist, no signal ends the process by default.
#[derive(Debug)]
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Option<Signal>,
    parent: Option<Receiver<()>>,
}

impl Signals {
    /// Installs the handlers.
    ///
    /// # Errors
    /// When the handlers cannot be installed.
    pub fn install(parent: Parent) -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: match hangup_is_ignored() {
                Some(false) => Some(signal(SignalKind::hangup())?),
                Some(true) | None => None,
            },
            parent: match parent {
                Parent::Any => None,
                Parent::HoldsStdin => Some(watch_stdin()?),
            },
        })
    }

    /// Waits for the next event. Returns its name, and its number if it is a signal.
    pub async fn next(&mut self) -> (&'static str, Option<i32>) {
        let parent = async {
            match &mut self.parent {
                Some(parent) => {
                    // This also ends if the reading thread is gone, as nothing would report the parent's end then.
                    let _ = parent.await;
                }
                None => future::pending().await,
            }
        };
        let hangup = async {
            match &mut self.hangup {
                Some(hangup) => hangup.recv().await,
                None => future::pending().await,
            }
        };
        let (name, number) = tokio::select! {
            _ = self.terminate.recv() => ("SIGTERM", Some(SignalKind::terminate().as_raw_value())),
            _ = self.interrupt.recv() => ("SIGINT", Some(SignalKind::interrupt().as_raw_value())),
            _ = hangup => ("SIGHUP", Some(SignalKind::hangup().as_raw_value())),
            () = parent => ("the end of standard input", None),
        };
        // Later SIGHUPs are ignored: the handler stays installed, but nothing listens to it.
        self.hangup = None;
        if number.is_none() {
            self.parent = None;
        }
        (name, number)
    }

    /// From now on, the next signal ends the process at once, with the exit code that a shell reports for an unhandled
    /// signal.
    pub fn end_at_once_on_the_next(mut self) {
        self.parent = None;
        tokio::spawn(async move {
            if let (name, Some(number)) = self.next().await {
                // The process ends even if stderr is closed.
                let _ = writeln!(
                    io::stderr(),
                    "error: a second signal ({name}) ended the process at once"
                );
                std::process::exit(128 + number);
            }
        });
    }
}

/// Whether the process was started with SIGHUP ignored; `None` if the system does not report that. In that case no
/// handler is installed either, as it would undo `nohup`.
fn hangup_is_ignored() -> Option<bool> {
    hangup_is_listed_as_ignored().or_else(child_survives_hangup)
}

/// For systems without `/proc`, such as macOS. A child process inherits which signals are ignored.
fn child_survives_hangup() -> Option<bool> {
    let status = Command::new("/bin/sh").args(["-c", "kill -HUP $$"]).status().ok()?;
    Some(status.success())
}

fn hangup_is_listed_as_ignored() -> Option<bool> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"))?;
    let ignored = u64::from_str_radix(ignored.trim(), 16).ok()?;
    // Bit 0 stands for signal 1.
    Some(ignored & 1 == 1)
}

/// Reads standard input on a thread of its own. Such reads cannot be cancelled, so the runtime would wait for one on its
/// threads.
fn watch_stdin() -> io::Result<Receiver<()>> {
    let (ended, receiver) = oneshot::channel();
    std::thread::Builder::new().name("stdin".to_owned()).spawn(move || {
        let mut ignored = [0; 256];
        let mut stdin = io::stdin().lock();
        loop {
            match stdin.read(&mut ignored) {
                Ok(1..) => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Ok(0) | Err(_) => break,
            }
        }
        // The receiver is gone if the process is already ending.
        let _ = ended.send(());
    })?;
    Ok(receiver)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn child_process_agrees_with_proc_on_hangup() {
        assert_eq!(child_survives_hangup().unwrap(), hangup_is_listed_as_ignored().unwrap());
    }
}
