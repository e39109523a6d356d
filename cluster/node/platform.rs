//! A node's access to its machine: disk, network, threads. Simulations replace it.

use std::sync::Arc;

use weir_consensus::peer::Network;
use weir_journal::{Disk, Journal, Options, RealDisk, Stepper};
use weir_storage::{RealFiles, StoreFiles};

/// The platform of a node. The default is the operating system.
#[derive(Clone)]
pub struct Platform {
    /// The disk for the journal, the identity and the meta group's state.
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
    /// On the calling thread. The journal has no threads either: the simulation runs it step by step.
    None(Arc<dyn StepJournal>),
}

/// Takes over a journal without threads.
pub trait StepJournal: Send + Sync + 'static {
    /// Adapts the journal's options.
    fn options(&self, options: Options) -> Options;

    /// Takes over the journal. It makes progress only when `stepper` is called.
    fn take(&self, journal: &Arc<Journal>, stepper: Stepper);
}
