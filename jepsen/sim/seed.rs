//! Runs one seed in this process.

use std::rc::Rc;

use rand::SeedableRng as _;

use crate::plan::Plan;
use crate::runner::Variant;
use crate::script::Script;
use crate::trace;
use crate::world::{Outcome, World};

/// The result of a run.
#[derive(Debug, Default)]
pub struct Ran {
    /// The outcome.
    pub outcome: Outcome,
    /// The trace, if requested.
    pub trace: String,
    /// A hash of the trace.
    pub hash: u64,
}

/// What to record of a run.
#[derive(Debug, Clone, Copy)]
pub struct Keep {
    /// The trace as text.
    pub trace: bool,
    /// Whether to print the trace during the run.
    pub echo: bool,
    /// The log level of the nodes' logs in the trace.
    pub level: tracing::Level,
    /// What replaces a part of what the seed determines.
    pub variant: Variant,
}

/// Runs `work` with the randomness and the clocks of a seed. A process can do that only once, because they belong to it.
pub(crate) fn isolated<T: Send + 'static>(
    seed: u64,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, &'static str> {
    mad_turmoil::rand::set_rng(rand::rngs::StdRng::seed_from_u64(seed));
    // This thread may have drawn random numbers that do not follow from the seed, so the simulation gets a new one.
    let thread = std::thread::Builder::new().stack_size(16 << 20).spawn(move || {
        fastrand::seed(seed);
        let _clocks = mad_turmoil::time::SimClocksGuard::init();
        work()
    });
    thread
        .map_err(|_| "no thread")?
        .join()
        .map_err(|_| "the simulation panicked")
}

/// Runs a seed. A process can run only one.
#[must_use]
pub fn run(seed: u64, keep: Keep) -> Ran {
    crate::panics::watch();
    let ran = isolated(seed, move || {
        // If the caller has set a subscriber, that one stays.
        let _ = tracing::subscriber::set_global_default(trace::Logs::new(keep.level));
        trace::begin(keep.trace, keep.echo);
        let plan = Plan::of(seed).with(keep.variant);
        trace::line(&format!("{plan:?}"));
        let outcome = match Script::new(plan.clone()) {
            Ok(script) => {
                let world = World::new(plan, Rc::new(script));
                if keep.variant.lying_disks {
                    world.plant_lying_disks();
                }
                world.run()
            }
            Err(error) => Outcome {
                violation: Some(format!("there is no history: {error}")),
                ..Outcome::default()
            },
        };
        trace::line(&format!("ended {:?} {:?}", outcome.violation, outcome.counts));
        let (trace, hash) = trace::end();
        Ran { outcome, trace, hash }
    });
    ran.unwrap_or_else(|what| Ran {
        outcome: Outcome {
            violation: Some(format!("{what}: {}", crate::panics::take().unwrap_or_default())),
            ..Outcome::default()
        },
        ..Ran::default()
    })
}
