//! Waits for a condition, and fails the test with the condition's description if a deadline passes first.
//!
//! A test that sleeps instead may pass without reaching its case. Sleep only if the time itself is the input: to pace a load,
//! to let a fault last, or to watch that nothing happens once the case is reached.

use std::fmt::Display;
use std::time::{Duration, Instant};

/// Time limit for anything that needs recovery, elections or copies, on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// The same for nodes that run inside the test's process.
pub const IN_PROCESS_PATIENCE: Duration = Duration::from_secs(60);

/// Time limit for operations that should take a moment.
pub const LONG: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The result of checking a condition. `true`, `Some` and `Ok` end the wait, which returns their value.
pub trait Outcome {
    type Value;

    /// The error is appended to the message of a wait that times out.
    fn into_result(self) -> Result<Self::Value, String>;
}

impl Outcome for bool {
    type Value = ();

    fn into_result(self) -> Result<(), String> {
        self.then_some(()).into_result()
    }
}

impl<T> Outcome for Option<T> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.ok_or_else(String::new)
    }
}

impl<T, E: Display> Outcome for Result<T, E> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.map_err(|error| format!("; the last check found: {error}"))
    }
}

/// Waits for at most [`PATIENCE`] until `check` succeeds. `what` states the condition, such as "the node is ready".
#[track_caller]
pub fn eventually<O: Outcome>(what: &str, check: impl FnMut() -> O) -> O::Value {
    within(PATIENCE, what, check)
}

/// Like [`eventually`], for a condition whose time limit is part of the test.
#[track_caller]
pub fn within<O: Outcome>(limit: Duration, what: &str, mut check: impl FnMut() -> O) -> O::Value {
    let began = Instant::now();
    loop {
        match check().into_result() {
            Ok(value) => return value,
            Err(found) => assert!(began.elapsed() < limit, "not within {limit:?}: {what}{found}"),
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// For steps that must end within a TTL or a similar time, which `attempt` gets in seconds. If it returns `None` because the
/// time has run out, it is repeated with twice as much. So the time can be short, although a busy machine may overrun it.
#[track_caller]
pub fn with_enough_time<T>(first_seconds: u64, attempt: impl FnMut(u64) -> Option<T>) -> T {
    let times = std::iter::successors(Some(first_seconds), |seconds| Some(2 * seconds));
    let mut times = times.take_while(|seconds| *seconds < PATIENCE.as_secs());
    times.find_map(attempt).expect("every attempt has run out of time")
}

/// Like [`eventually`], in async code and for at most [`IN_PROCESS_PATIENCE`].
pub async fn eventually_async<O: Outcome, F: Future<Output = O>>(what: &str, mut check: impl FnMut() -> F) -> O::Value {
    let limit = IN_PROCESS_PATIENCE;
    let began = Instant::now();
    loop {
        match check().await.into_result() {
            Ok(value) => return value,
            Err(found) => assert!(began.elapsed() < limit, "not within {limit:?}: {what}{found}"),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
