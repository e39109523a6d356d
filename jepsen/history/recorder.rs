//! Writes a history during a run.

use std::fmt;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use super::event::{Body, Event, Process};
use super::fault::{Fault, Mark, StateHash};
use super::observation::Observation;
use super::op::{MessageId, Op};
use super::outcome::{Answer, Failure};
use super::run::Run;
use parking_lot::{Mutex, MutexGuard};

/// Nanoseconds since the run began. It must not decrease. A simulation passes its own.
pub type Clock = Box<dyn Fn() -> u64 + Send + Sync>;

/// Writes events from all threads to a file. Clones share the file.
///
/// The recorder keeps a write error, and [`Recorder::finish`] returns it: an incomplete history gets no verdict.
#[derive(Clone)]
pub struct Recorder {
    shared: Arc<Shared>,
}

struct Shared {
    clock: Clock,
    state: Mutex<State>,
}

struct State {
    sink: Box<dyn Write + Send>,
    next_index: u64,
    next_process: u64,
    last_ns: u64,
    has_fault: bool,
    error: Option<io::Error>,
}

impl fmt::Debug for Recorder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recorder").finish_non_exhaustive()
    }
}

impl Recorder {
    /// Writes to a new file at `path`. Time counts from now.
    ///
    /// # Errors
    /// If the file cannot be created or written.
    pub fn create(path: &Path, run: &Run) -> io::Result<Self> {
        let began = Instant::now();
        let clock = Box::new(move || u64::try_from(began.elapsed().as_nanos()).unwrap_or(u64::MAX));
        Self::new(Box::new(BufWriter::new(File::create(path)?)), run, clock)
    }

    /// Writes to `sink`, with times from `clock`.
    ///
    /// # Errors
    /// If the first line cannot be written.
    pub fn new(mut sink: Box<dyn Write + Send>, run: &Run, clock: Clock) -> io::Result<Self> {
        serde_json::to_writer(&mut sink, &serde_json::json!({ "run": run }))?;
        sink.write_all(b"\n")?;
        let state = State {
            sink,
            next_index: 0,
            next_process: 0,
            last_ns: 0,
            has_fault: false,
            error: None,
        };
        Ok(Self {
            shared: Arc::new(Shared {
                clock,
                state: Mutex::new(state),
            }),
        })
    }

    /// A new client thread, with its own process number.
    #[must_use]
    pub fn client(&self) -> Client {
        let process = self.new_process();
        Client {
            recorder: self.clone(),
            origin: process,
            process,
            messages: 0,
        }
    }

    /// Records the begin or the end of a fault.
    pub fn fault(&self, fault: Fault) {
        self.write(Process::Nemesis, None, "fault", None, Body::Fault(fault));
        self.state().has_fault = true;
        self.flush();
    }

    /// Whether any fault has been recorded.
    pub(crate) fn has_fault(&self) -> bool {
        self.state().has_fault
    }

    /// Records that the run reached a phase.
    pub fn mark(&self, mark: Mark) {
        self.write(Process::Nemesis, None, "mark", None, Body::Mark(mark));
        self.flush();
    }

    /// Records the state hash of a replica on `node`.
    pub fn state_hash(&self, node: u32, hash: StateHash) {
        self.write(Process::Nemesis, Some(node), "state-hash", None, Body::StateHash(hash));
    }

    /// Records what the harness has seen of `node`.
    pub fn observe(&self, node: u32, observation: Observation) {
        let body = Body::Observation(observation);
        self.write(Process::Nemesis, Some(node), "observation", None, body);
    }

    /// Nanoseconds since the run began.
    #[must_use]
    pub fn now_ns(&self) -> u64 {
        (self.shared.clock)()
    }

    /// Passes all events so far to the operating system.
    pub fn flush(&self) {
        let mut state = self.state();
        if let Err(error) = state.sink.flush() {
            state.error.get_or_insert(error);
        }
    }

    /// Marks the end of the run, and flushes.
    ///
    /// # Errors
    /// The first write error of the whole run.
    pub fn finish(&self) -> io::Result<()> {
        self.mark(Mark::Ended);
        self.state().error.take().map_or(Ok(()), Err)
    }

    fn new_process(&self) -> u64 {
        let mut state = self.state();
        let process = state.next_process;
        state.next_process += 1;
        process
    }

    fn write(&self, process: Process, node: Option<u32>, f: &str, of: Option<u64>, body: Body) -> u64 {
        let mut state = self.state();
        let index = state.next_index;
        state.next_index += 1;
        // The time is taken under the lock, so that the order in the file is the order in time.
        let time_ns = (self.shared.clock)().max(state.last_ns);
        state.last_ns = time_ns;
        let event = Event {
            index,
            time_ns,
            process,
            node,
            f: f.to_owned(),
            of,
            body,
        };
        if let Err(error) = state.line(&event) {
            state.error.get_or_insert(error);
        }
        index
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.shared.state.lock()
    }
}

impl State {
    fn line(&mut self, event: &Event) -> io::Result<()> {
        serde_json::to_writer(&mut self.sink, event)?;
        self.sink.write_all(b"\n")
    }
}

/// One client thread. It has at most one open operation, because [`Pending`] borrows it.
#[derive(Debug)]
pub struct Client {
    recorder: Recorder,
    origin: u64,
    process: u64,
    messages: u64,
}

impl Client {
    /// The process number. It changes after every unknown outcome.
    #[must_use]
    pub const fn process(&self) -> u64 {
        self.process
    }

    /// A new message id.
    pub const fn message(&mut self) -> MessageId {
        let id = MessageId(self.origin, self.messages);
        self.messages += 1;
        id
    }

    /// Records the start of `op`. Call this before sending the first byte.
    pub fn invoke(&mut self, node: Option<u32>, op: Op) -> Pending<'_> {
        let f = op.f();
        let process = Process::Client(self.process);
        let index = self.recorder.write(process, node, f, None, Body::Invoke(op));
        Pending {
            client: self,
            node,
            f,
            index,
            open: true,
        }
    }
}

/// An operation in flight. If it is dropped without an outcome (a cancelled task), the outcome is unknown.
#[derive(Debug)]
pub struct Pending<'a> {
    client: &'a mut Client,
    node: Option<u32>,
    f: &'static str,
    index: u64,
    open: bool,
}

impl Pending<'_> {
    /// It took effect.
    pub fn ok(mut self, answer: Answer) {
        self.complete(Body::Ok(answer));
    }

    /// It was refused. A failure that may still have an effect is recorded as `info`.
    pub fn fail(mut self, failure: Failure) {
        if failure.is_definite() {
            self.complete(Body::Fail(failure));
        } else {
            self.unknown(failure);
        }
    }

    /// The outcome is unknown.
    pub fn info(mut self, failure: Failure) {
        self.unknown(failure);
    }

    fn unknown(&mut self, failure: Failure) {
        self.complete(Body::Info(failure));
        self.client.process = self.client.recorder.new_process();
    }

    fn complete(&mut self, body: Body) {
        self.open = false;
        let process = Process::Client(self.client.process);
        let recorder = &self.client.recorder;
        recorder.write(process, self.node, self.f, Some(self.index), body);
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        if self.open {
            self.unknown(Failure::transport("dropped"));
        }
    }
}
