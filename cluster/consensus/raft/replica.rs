//! One replica: opens it, assembles its parts, tells why it has stopped, and closes it.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use openraft::Raft;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::RaftError;
use thiserror::Error;
use weir_journal::{Journal, ReplicaKey};
use weir_proto::raft as pb;
use weir_protocol::invariant::Violation;

use super::checkpoint::Checkpointer;
use super::compare::Comparer;
use super::elections::Elections;
use super::gate::Gate;
use super::handle::Handle;
use super::history::Guards;
use super::log_store::LogStore;
use super::members::Members;
use super::network::Network;
use super::observer::Observer;
use super::reader::Reader;
use super::recover::Recovery;
use super::replicated_state::ReplicatedState;
use super::responder::Responder;
use super::runtime;
use super::settings::RaftSettings;
use super::state_machine::{Checkpoint, StateMachine, is_full};
use super::write_error::WriteError;
use super::writer::Writer;
use crate::blocking::blocking;
use crate::peer::Peers;

/// Advice for an operator whose state and log do not fit together.
pub const ADVICE: &str = "If this directory was copied while its node was running, it cannot be used: use \
     `weir cluster backup` instead. Otherwise restore a backup, or empty the directory and let this node join as a \
     new node";

/// Dependencies and settings of a replica.
pub struct ReplicaOptions {
    /// The group; 0 is the meta group.
    pub group: u64,
    /// The replica's id.
    pub replica: u64,
    /// The node's journal, which has the replica's log.
    pub journal: Arc<Journal>,
    /// The links to other nodes.
    pub peers: Arc<Peers>,
    /// What is replicated.
    pub machine: Arc<dyn ReplicatedState>,
    /// The timers.
    pub settings: RaftSettings,
    /// Payload bytes of entries that stay in the log after a checkpoint, for followers that lag.
    pub keep_log_bytes: u64,
    /// The group's first members, as replica and node ids, if this replica is one of them.
    pub initial_members: Option<BTreeMap<u64, u64>>,
    /// Shared by the node's replicas.
    pub guards: Arc<Guards>,
}

/// A replica could not be opened.
#[derive(Debug, Error)]
#[error("replica {replica} of group {group} cannot be opened: {reason}")]
pub struct OpenReplicaError {
    group: u64,
    replica: u64,
    reason: String,
    /// Whether the log is intact, and only the state is missing.
    pub is_state_lost: bool,
    log_damage: Option<String>,
    /// What has stopped it while it applied its log.
    pub violation: Option<Violation>,
}

impl OpenReplicaError {
    /// What is damaged, if a later state from another replica would make the log readable.
    pub fn log_damage(&self) -> Option<&str> {
        self.log_damage.as_deref()
    }
}

/// One replica of one group.
pub struct Replica {
    /// Knows its role, its group's leader and its progress.
    pub observer: Observer,
    /// Proposes commands.
    pub writer: Writer,
    /// Gets read indexes.
    pub reader: Reader,
    /// Responds to other replicas.
    pub responder: Responder,
    /// Makes its state durable, and purges its log.
    pub checkpointer: Checkpointer,
    /// Starts elections and leadership transfers.
    pub elections: Arc<Elections>,
    /// Changes its group's members.
    pub members: Members,
    /// Compares its state with those of the other replicas.
    pub comparer: Arc<Comparer>,
    /// Continues without a majority.
    pub recovery: Recovery,
    pub(super) handle: Handle,
    pub(super) machine: Arc<dyn ReplicatedState>,
}

impl Replica {
    /// Opens a replica, which then takes part in its group.
    pub fn open(options: ReplicaOptions) -> BoxFuture<'static, Result<Arc<Self>, OpenReplicaError>> {
        // An async function is compiled in every crate that awaits it, and this one brings all of openraft.
        Box::pin(Self::start(options))
    }

    async fn start(options: ReplicaOptions) -> Result<Arc<Self>, OpenReplicaError> {
        let group = options.group;
        let replica = options.replica;
        let log = LogStore::new(options.journal, ReplicaKey { group, replica });
        let opened_log = log.clone();
        let failed = move |reason: String| OpenReplicaError {
            group,
            replica,
            reason,
            is_state_lost: false,
            log_damage: opened_log.damage().cause(),
            violation: opened_log.invariants.violation().cloned(),
        };
        let machine = Arc::clone(&options.machine);
        let mut state =
            StateMachine::open(Arc::clone(&machine), log.clone()).map_err(|error| failed(error.to_string()))?;
        let (begin, end) = log.bounds();
        check_state_fits_log(&*machine, state.index(), begin, end).map_err(|reason| OpenReplicaError {
            is_state_lost: state.index() < begin,
            ..failed(reason)
        })?;
        state.fit_log().await.map_err(|error| failed(error.to_string()))?;
        // What the store had when it was opened is durable.
        let opened_at = Checkpoint {
            index: state.index(),
            bytes: 0,
        };
        if let Some(initial_members) = &options.initial_members {
            log.write_first_entry(initial_members)
                .await
                .map_err(|error| failed(error.to_string()))?;
        }
        state.catch_up().await.map_err(|error| failed(error.to_string()))?;
        let (_, log_end) = log.bounds();
        let was_initialized = log_end > 0 || state.index() > 0 || options.initial_members.is_some();
        let gate = Gate::new(Arc::clone(&options.guards));
        let network = Network {
            gate: gate.clone(),
            log: log.clone(),
            peers: Arc::clone(&options.peers),
            group,
            replica,
        };
        let config = options
            .settings
            .config()
            .validate()
            .map_err(|error| failed(error.to_string()))?;
        runtime::set_tick_interval(options.settings.heartbeat);
        let opening = state.opening();
        let comparisons = Arc::clone(&state.comparisons);
        log.omit_commands(true);
        let created = gate
            .pass(Raft::new(replica, Arc::new(config), network, log.clone(), state))
            .await;
        let created = created.map_err(RaftError::Fatal).flatten();
        let raft = created.map_err(|error| failed(error.to_string()))?;
        log.omit_commands(false);
        opening.end();
        let is_alone = raft.voter_ids().eq([replica]);
        if is_alone {
            // No other replica can lead, so there is no reason to wait for an election timeout.
            raft.trigger()
                .elect(false)
                .await
                .map_err(|error| failed(error.to_string()))?;
        }
        let handle = Handle {
            group,
            id: replica,
            raft,
            gate,
            log,
            peers: options.peers,
            settings: options.settings,
            guards: options.guards,
        };
        let observer = Observer::new(&handle, was_initialized);
        let elections = Arc::new(Elections::new(&handle, &observer));
        let comparer = Comparer::start(&handle, &observer, comparisons);
        Ok(Arc::new(Self {
            writer: Writer::new(&handle, &observer),
            reader: Reader::new(&handle, &observer),
            responder: Responder::new(&handle, &observer, Arc::clone(&comparer), Arc::clone(&machine)),
            checkpointer: Checkpointer::new(&handle, &observer, options.machine, options.keep_log_bytes, opened_at),
            members: Members::new(&handle, &observer, Arc::clone(&elections)),
            recovery: Recovery::new(&handle, &observer),
            observer,
            elections,
            comparer,
            handle,
            machine,
        }))
    }

    /// The group; 0 is the meta group.
    pub fn group(&self) -> u64 {
        self.handle.group
    }

    /// The replica's id.
    pub fn id(&self) -> u64 {
        self.handle.id
    }

    /// Why this replica has stopped, unless it runs or was closed.
    pub fn failure(&self) -> Option<String> {
        let metrics = self.handle.raft.metrics();
        let state = &metrics.borrow_watched().running_state;
        let violation = self.violation().map(ToString::to_string);
        let failure = violation.or_else(|| state.as_ref().err().map(ToString::to_string));
        if self.is_closed() { None } else { failure }
    }

    /// The violation of an invariant that has stopped this replica, if there is one.
    pub fn violation(&self) -> Option<&Violation> {
        self.handle.log.invariants.violation()
    }

    /// Stops the replica if a violation has caused this error of its store. Any task that uses the store may learn of it first.
    pub fn note_error(&self, error: &std::io::Error) {
        self.handle.log.invariants.note_error(error);
    }

    /// The damage in its log that stops this replica, if there is any.
    pub fn log_damage(&self) -> Option<String> {
        self.handle.log.damage().cause()
    }

    /// Whether the replica has left its group's history. It then neither sends nor takes Raft's messages, also after a restart.
    pub fn has_diverged(&self) -> bool {
        self.handle.log.history().has_diverged()
    }

    /// The first and the last committed entry of each recent leader.
    pub fn committed_bounds(&self) -> pb::CommittedBounds {
        self.handle.log.history().committed_bounds()
    }

    /// Why it [has diverged](Self::has_diverged).
    pub fn divergence(&self) -> Option<String> {
        self.has_diverged().then(|| self.handle.log.history().divergence())
    }

    /// Whether [`Self::close`] has begun.
    pub fn is_closed(&self) -> bool {
        self.handle.gate.is_closed()
    }

    /// Stops the replica.
    pub async fn close(&self) -> Result<(), WriteError> {
        self.handle.gate.close().await;
        let _ = self.handle.raft.shutdown().await;
        self.comparer.close();
        self.handle
            .log
            .is_closed
            .store(true, std::sync::atomic::Ordering::Release);
        if self.violation().is_some() {
            // The state may have a part of the wrong change in memory.
            return Ok(());
        }
        // The last checkpoint comes after the last entry: what was applied since a checkpoint may lack the replicated state
        // that belongs to it. The log must be durable before a checkpoint.
        let stopped = |error: io::Error| WriteError::Stopped(error.to_string());
        self.handle.log.barrier().await.map_err(stopped)?;
        // A snapshot may still be replacing the state. In that case, the log is no longer updated for it.
        let machine = Arc::clone(&self.machine);
        let (_, log_end) = self.handle.log.bounds();
        let done = blocking(move || machine.begin_checkpoint(log_end)?()).await;
        match done.flatten() {
            // The log still has what the store lacks.
            Err(error) if is_full(&error) => Ok(()),
            result => result.map_err(stopped),
        }
    }
}

/// openraft stops when its last handle is dropped.
impl Drop for Replica {
    fn drop(&mut self) {
        self.handle.gate.begin_close();
        self.comparer.close();
    }
}

/// Checks that the stored state and log fit together. One of them may have been lost, or replaced by an older copy. The
/// state is at entry `applied`; the log has the entries after `begin`, up to `end`.
fn check_state_fits_log(machine: &dyn ReplicatedState, applied: u64, begin: u64, end: u64) -> Result<(), String> {
    if applied < begin {
        return Err(format!(
            "its state is at entry {applied}, but its log begins after entry {begin}: the state was lost or is \
             an older copy. {ADVICE}"
        ));
    }
    if applied > end && !machine.came_by_snapshot() {
        return Err(format!(
            "its state is at entry {applied}, but its log ends with entry {end}: the log was lost or is an \
             older copy. {ADVICE}"
        ));
    }
    Ok(())
}
