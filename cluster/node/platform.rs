//! A node's access to its machine: disk, network, threads. Simulations replace it.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use weir_consensus::blocking::{Call, set_executor};
use weir_consensus::peer::Network;
use weir_journal::{Disk, Journal, Options, RealDisk, Stepper};
use weir_storage::{RealFiles, StoreFiles};

/// The platform of a node. The default is the operating system.
#[derive(Clone)]
pub struct Platform {
    /// The disk for the journal, and for all other files but the stores.
    pub disk: Arc<dyn Disk>,
    /// The disk for the streams, in the form that redb uses.
    pub files: Arc<dyn StoreFiles>,
    /// How to reach other nodes.
    pub network: Network,
    /// How to run blocking calls.
    pub threads: Threads,
}

impl Default for Platform {
    fn default() -> Self {
        Self {
            disk: Arc::new(RealDisk),
            files: Arc::new(RealFiles),
            network: Network::Tcp,
            threads: Threads::Many,
        }
    }
}

/// How to run blocking calls.
#[derive(Clone)]
pub enum Threads {
    /// On threads of their own.
    Many,
    /// On the runtime's only thread. The journal has no threads either: the simulation runs it step by step.
    None(Arc<dyn StepJournal>),
}

impl Threads {
    /// Applies to the blocking calls of the current runtime from now on.
    pub(super) fn enter(&self) {
        if let Self::None(steps) = self {
            let steps = Arc::clone(steps);
            set_executor(Rc::new(move |call| steps.run_and_deliver(call)));
        }
    }

    /// See [`StepJournal::scheduling_delay`].
    pub(super) fn unseen_delay(&self) -> Duration {
        match self {
            Self::Many => Duration::ZERO,
            Self::None(steps) => steps.scheduling_delay(),
        }
    }
}

/// Does the work of a node's threads: it runs the journal, and the blocking calls.
pub trait StepJournal: Send + Sync + 'static {
    /// Adapts the journal's options.
    fn options(&self, options: Options) -> Options;

    /// Takes over the journal. It makes progress only when `stepper` is called.
    fn take(&self, journal: &Arc<Journal>, stepper: Stepper);

    /// Runs a blocking call, now or later, on the runtime's thread.
    fn run_blocking(&self, call: Box<dyn FnOnce() + Send>) {
        call();
    }

    /// As [`Self::run_blocking`], where calls take time: the call returns what delivers its result.
    fn run_and_deliver(&self, call: Call) {
        self.run_blocking(Box::new(move || call()()));
    }

    /// How long a task that is ready would wait for a processor. The node cannot measure that where work takes no time.
    fn scheduling_delay(&self) -> Duration {
        Duration::ZERO
    }
}
