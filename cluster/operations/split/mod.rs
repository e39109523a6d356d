//! Splits a group in two while it serves. The rules are in `src/storage/features/split` and `meta/apply/splits`, and `../../README.md`
//! explains why the steps are safe.
//!
//! | file | contents |
//! |---|---|
//! | `build` | every node with a replica of the parent builds the child's store |
//! | `drive` | the parent's leader takes the split through its phases |
//! | `grow` | a leader asks for a split when its store is too large |
//! | `realign` | a recovery ends a split, at whichever step the surviving replicas stopped |
//!
//! Invariants:
//! - The meta group decides between activating a child and aborting it. The parent drops or keeps its slots only afterwards.
//! - A child is activated only once a majority has a durable store, and the parent drops its data only once the child has
//!   committed an entry.
//! - A build never replaces the store of a replica that has been opened.
//! - Every step is decided from the replicated states, so any leader can take the next one.

mod build;
mod drive;
mod grow;
mod realign;

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;
use weir_budget::Client;
use weir_meta::MetaState;
use weir_proto::control as pb;
use weir_protocol::Fault;
use weir_storage::features::split::{Command, SlotSet, Step};

pub(crate) use self::build::BuildError;
pub(crate) use self::drive::{PER_COMMAND, failure};
pub(crate) use self::realign::family_slots;
use crate::base::background::{Duty, Supervisor, Trigger};
use crate::base::limits::HOUSEKEEPING_INTERVAL;
use crate::control::{Commands, SplitOptions};
use crate::features::tier::Tier;
use crate::replication::group::Group;
use crate::replication::replicas::{ReplicaManager, Router};

/// Runs this node's work for splits.
pub(crate) struct Splitter {
    manager: Arc<ReplicaManager>,
    commands: Arc<Commands>,
    states: watch::Receiver<Arc<MetaState>>,
    tier: Arc<Tier>,
    pub(crate) options: SplitOptions,
    /// The progress of this node's latest build.
    progress: Mutex<pb::SplitReply>,
    /// Raised for a parent when the meta group's state changes.
    due: Trigger,
}

impl Splitter {
    pub(crate) fn new(
        manager: Arc<ReplicaManager>,
        commands: Arc<Commands>,
        states: watch::Receiver<Arc<MetaState>>,
        tier: Arc<Tier>,
        options: SplitOptions,
    ) -> Self {
        Self {
            manager,
            commands,
            states,
            tier,
            options,
            progress: Mutex::default(),
            due: Trigger::default(),
        }
    }

    fn state(&self) -> Arc<MetaState> {
        Arc::clone(&self.states.borrow())
    }

    /// Starts the background work.
    pub(crate) fn spawn(self: &Arc<Self>, router: &Router, supervisor: &Supervisor) {
        supervisor.spawn("split-build", Arc::clone(self), Self::build_children);
        supervisor.spawn("split-watch", Arc::clone(self), |splitter| async move {
            let mut states = splitter.states.clone();
            while states.changed().await.is_ok() {
                let current = splitter.state().splits().current.clone();
                if let Some(split) = current {
                    splitter.due.raise(split.parent.0);
                }
            }
        });
        let duty = Duty::every(HOUSEKEEPING_INTERVAL, "split").and_on(&self.due);
        let shared = Arc::clone(self);
        router.spawn_for_leaders(supervisor, duty, move |group| {
            let is_parent = shared
                .state()
                .splits()
                .current
                .as_ref()
                .is_some_and(|split| split.parent.0 == group.id());
            is_parent.then(|| Arc::clone(&shared).drive(group))
        });
        supervisor.spawn("split-size", Arc::clone(self), Self::watch_sizes);
    }
}

/// Proposes a step of the split `id`.
async fn propose(group: &Group, id: u64, step: Step) -> Result<(), Fault> {
    group.writer.propose(Client::node(), Command::new(id, step)).await
}

pub(crate) fn slot_set(slots: &[weir_meta::Slot]) -> SlotSet {
    SlotSet::of(|slot| slots.binary_search_by_key(&slot, |slot| slot.number()).is_ok())
}
