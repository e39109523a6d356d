//! Runs a seed in its own process. Randomness and clocks belong to the process, so it can run only one seed.

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use super::{Report, RunnerError, Variant, command, elapsed};

/// Time limit for a seed, in real time without waits for a CPU. A simulation that hangs counts as failed.
const PATIENCE: Duration = Duration::from_secs(180);

/// Polling interval for the end of a process.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The program that runs seeds.
#[derive(Debug, Clone)]
pub struct Child {
    program: PathBuf,
    variant: Variant,
}

impl Child {
    /// Uses this `sim` program.
    #[must_use]
    pub fn new(program: impl Into<PathBuf>) -> Self {
        Self {
            program: program.into(),
            variant: Variant::default(),
        }
    }

    /// Uses the program of this process.
    ///
    /// # Errors
    /// When the operating system does not tell its path.
    pub fn this() -> Result<Self, RunnerError> {
        let program = std::env::current_exe();
        program.map(Self::new).map_err(RunnerError::file("the program itself"))
    }

    /// Runs this variant of every seed.
    #[must_use]
    pub fn with(mut self, variant: Variant) -> Self {
        self.variant = variant;
        self
    }

    fn repeat(&self, seed: u64) -> String {
        command(seed, self.variant)
    }

    /// Runs a seed. If `files` is set, the history and the trace are written there.
    ///
    /// # Errors
    /// When the process cannot be started. If it fails later, the report says so.
    pub fn run(&self, seed: u64, files: Option<(&Path, &Path)>) -> Result<Report, RunnerError> {
        let mut command = Command::new(&self.program);
        command.args(["run", &seed.to_string(), "--json"]);
        if let Some((history, trace)) = files {
            command.arg("--history").arg(history).arg("--trace").arg(trace);
        }
        command.args(self.variant.arguments());
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        let failed = |source| RunnerError::Process { seed, source };
        let mut process = command.spawn().map_err(failed)?;
        let began = elapsed();
        let mut waited = Duration::ZERO;
        // The process prints only one line, which fits into the pipe, so it does not block before it is read.
        let status = loop {
            // The sum drops when a thread ends.
            waited = waited.max(run_queue_wait(process.id()));
            match process.try_wait().map_err(failed)? {
                Some(status) => break status,
                None if elapsed().saturating_sub(began) > PATIENCE + waited => {
                    process.kill().map_err(failed)?;
                    process.wait().map_err(failed)?;
                    return Ok(Report::broken(
                        seed,
                        self.repeat(seed),
                        format!("it did not end within {PATIENCE:?}"),
                    ));
                }
                None => std::thread::sleep(POLL_INTERVAL),
            }
        };
        let mut text = String::new();
        if let Some(mut output) = process.stdout.take() {
            output.read_to_string(&mut text).map_err(failed)?;
        }
        Ok(serde_json::from_str(&text).unwrap_or_else(|_| {
            Report::broken(
                seed,
                self.repeat(seed),
                format!("its process ended with {status} and no report"),
            )
        }))
    }
}

/// How long the threads of a process have waited for a CPU. Zero where the kernel does not report it.
fn run_queue_wait(pid: u32) -> Duration {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task"))
        .into_iter()
        .flatten()
        .flatten();
    threads
        .filter_map(|thread| {
            let counters = std::fs::read_to_string(thread.path().join("schedstat")).ok()?;
            counters.split(' ').nth(1)?.parse().ok().map(Duration::from_nanos)
        })
        .sum()
}
