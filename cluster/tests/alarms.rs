//! Fails a test whose nodes raise a false alarm: they report damage or repair something, or log an error without a fault.
//!
//! Tests share a process, so an event belongs to the test whose runtime logs it. An event from another thread counts for all.

use std::fmt::{Debug, Write as _};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::runtime::{Handle, Id};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::{Context, SubscriberExt as _};
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer};
use weir_test_kit::alarms::{Alarm, Injected};

static TESTS: Mutex<Vec<(Id, Weak<Alarms>)>> = Mutex::new(Vec::new());

/// The false alarms of one test.
#[derive(Default)]
pub(crate) struct Alarms(Mutex<State>);

#[derive(Default)]
struct State {
    injected: Injected,
    raised: Vec<String>,
    /// The lines that openraft has logged, if the test has asked for them.
    raft_lines: Option<Vec<String>>,
    copies: usize,
}

impl Alarms {
    /// Those of the calling test. They are collected while the result is held, as each `Place` does.
    pub(crate) fn of_this_test() -> Arc<Self> {
        // A failure may occur once in hundreds of runs, so failed tests show the log.
        let filter = std::env::var("RUST_LOG").unwrap_or_else(|_| "info,openraft=warn".to_owned());
        let log = tracing_subscriber::fmt::layer().with_test_writer();
        let _ = tracing_subscriber::registry()
            .with(log.with_filter(EnvFilter::new(filter)))
            .with(Collector.with_filter(LevelFilter::INFO))
            .try_init();
        let (runtime, mut tests) = (Handle::current().id(), TESTS.lock());
        let mut known = tests.iter().filter(|(id, _)| *id == runtime);
        known.find_map(|(_, alarms)| alarms.upgrade()).unwrap_or_else(|| {
            let alarms = Arc::default();
            tests.push((runtime, Arc::downgrade(&alarms)));
            alarms
        })
    }

    /// Allows errors from now on, as the test injects a fault.
    pub(crate) fn expect_errors(&self) {
        let mut state = self.0.lock();
        state.injected = state.injected.max(Injected::Fault);
    }

    /// Also allows reports of damage, and repairs.
    pub(crate) fn expect_damage(&self) {
        self.0.lock().injected = Injected::Damage;
    }

    /// Keeps the lines that openraft logs from now on.
    pub(crate) fn record_raft_lines(&self) {
        self.0.lock().raft_lines = Some(Vec::new());
    }

    pub(crate) fn count_raft_lines(&self, is_wanted: impl Fn(&str) -> bool) -> usize {
        let state = self.0.lock();
        state.raft_lines.iter().flatten().filter(|line| is_wanted(line)).count()
    }

    /// How many copies of stores the nodes have begun.
    pub(crate) fn copies(&self) -> usize {
        self.0.lock().copies
    }

    /// The false alarms since the last call.
    pub(crate) fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().raised)
    }
}

struct Collector;

impl<S: Subscriber> Layer<S> for Collector {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let (level, target) = (*event.metadata().level(), event.metadata().target());
        // What the server's default filter leaves out of its log.
        if (level != Level::ERROR && target.starts_with("openraft")) || target == "openraft::raft::api::management" {
            for_concerned_tests(|state| {
                if let Some(lines) = &mut state.raft_lines {
                    lines.push(line_of(event));
                }
            });
            return;
        }
        let line = line_of(event);
        if target.starts_with("weir_cluster::operations::copy") {
            for_concerned_tests(|state| state.copies += 1);
        }
        let Some(alarm) = Alarm::of(&line) else {
            return;
        };
        for_concerned_tests(|state| {
            if state.injected < Injected::needed_for(alarm) {
                state.raised.push(line.clone());
            }
        });
    }
}

/// Updates the tests to which an event on this thread belongs.
fn for_concerned_tests(update: impl Fn(&mut State)) {
    let runtime = Handle::try_current().ok().map(|runtime| runtime.id());
    let tests = TESTS.lock();
    let concerned = tests.iter().filter(|(id, _)| runtime.is_none_or(|own| own == *id));
    for alarms in concerned.filter_map(|(_, alarms)| alarms.upgrade()) {
        update(&mut alarms.0.lock());
    }
}

fn line_of(event: &Event<'_>) -> String {
    let metadata = event.metadata();
    let mut line = Line(format!("00:00Z {} {}:", metadata.level(), metadata.target()));
    event.record(&mut line);
    line.0
}

/// An event as a line of a node's log.
struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        write!(self.0, " {field}={value:?}").unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_excuses_errors_but_repairs_need_damage() {
    let alarms = Alarms::of_this_test();
    let raised = async || {
        let log = async {
            tracing::warn!("nodes stopped responding");
            tracing::error!("RaftCore stopped");
            tracing::info!("replica is repaired");
        };
        tokio::spawn(log).await.unwrap();
        alarms.take().len()
    };
    assert_eq!(raised().await, 2);
    alarms.expect_errors();
    assert_eq!(raised().await, 1);
    alarms.expect_damage();
    assert_eq!(raised().await, 0);
}
