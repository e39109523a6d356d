//! What the tier needs of the rest of the node.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::watch;
use weir_meta::{Command, MetaState};
use weir_protocol::Fault;
use weir_protocol::reason::FaultReason;

use crate::control::{Commands, Survey};
use crate::replication::lease::Leases;
use crate::replication::replicas::{NO_GROUP, ReplicaManager};

/// How long this node's copy of the meta group's state may take to catch up.
const STATE_TIMEOUT: Duration = Duration::from_secs(10);

const NO_META_LEADER: Fault = FaultReason::NoMetaLeader.fault();

/// Access to the meta group, to the other nodes' reports, and to this node's groups.
pub(crate) struct Cluster {
    pub(crate) survey: Arc<Survey>,
    pub(crate) states: watch::Receiver<Arc<MetaState>>,
    pub(crate) manager: Weak<ReplicaManager>,
    pub(crate) commands: Weak<Commands>,
    pub(crate) leases: Arc<Leases>,
}

impl Cluster {
    /// Runs a command of the meta group, and returns a state that includes it.
    pub(super) async fn run(&self, command: Command) -> Result<Arc<MetaState>, Fault> {
        let commands = self.commands.upgrade().ok_or(NO_GROUP)?;
        let outcome = commands.run(command).await;
        let version = outcome.map_err(|_| NO_META_LEADER)?.version;
        let mut states = self.states.clone();
        let current = states.wait_for(|state| state.version() >= version);
        match tokio::time::timeout(STATE_TIMEOUT, current).await {
            Ok(Ok(state)) => Ok(Arc::clone(&state)),
            _ => Err(NO_META_LEADER),
        }
    }

    /// The meta group's state with all that was decided about splits and markers before the call.
    pub(super) async fn current_state(&self) -> Result<Arc<MetaState>, Fault> {
        // This changes nothing, as no split has the id 0.
        self.run(Command::FinishSplit { id: 0 }).await
    }
}
