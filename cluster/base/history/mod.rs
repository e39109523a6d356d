//! Whether this node belongs to the cluster's history, and so may take part in it. `README.md` explains the design.
//!
//! | file | contents |
//! |---|---|
//! | `phase` | the state machine: whether the node takes part, and why not |
//! | `runs` | the node's own runs, by which it judges what others have seen of it |
//! | `files` | the files `history.json` and `seen` |
//! | `peer_filter` | what the node tells others with every message, and what it makes of theirs |
//! | `neighbours` | which cluster serves when two meet at one set of addresses |
//! | `addresses` | what the node remembers for that decision, and how it acts on it |
//!
//! Invariants:
//! - An isolated node sends and accepts no vote, entry, read or write. It keeps its files.
//! - Two nodes work together only within one history.
//! - A node replaces what it has seen of another one's run only after that node has checked it.

mod addresses;
mod files;
mod neighbours;
mod peer_filter;
mod phase;
mod runs;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use weir_consensus::raft::Guards;
use weir_meta::{EPOCH_OF_COPY, MetaState};
use weir_proto::meta::Auth;
use weir_protocol::reason::FaultReason;
use weir_protocol::{Fault, Feature};

use self::addresses::OwnAddresses;
pub(crate) use self::files::Files;
pub(crate) use self::neighbours::{Facts, Neighbour, Relation, relation};
use self::peer_filter::Evidence;
use self::phase::{ADOPTING, Event, Phase};
pub(crate) use self::phase::{Isolation, Verdict};
pub(crate) use self::runs::run_id;

/// The way out of everything that this module finds.
pub(crate) const RECOVER: &str = "run `weir cluster recover --dry-run`";

/// How many addresses of callers a node remembers.
const MAX_CALLERS: usize = 64;

/// A node's standing in its cluster.
#[derive(Default)]
pub(crate) struct Standing {
    state: Mutex<State>,
    /// These two sum up `state` for every request.
    is_idle: AtomicBool,
    refuses_clients: AtomicBool,
    epoch: AtomicU32,
    /// Signalled when the summaries, the verdict or the history may have changed.
    changed: watch::Sender<()>,
    /// Notified when a node of a later history has been heard of.
    pub(crate) met_later: Notify,
    /// Notified when `seen` or the claim has changed.
    unsaved: Notify,
    /// Unset on a node that keeps everything in memory.
    files: OnceLock<Files>,
    pub(crate) guards: Arc<Guards>,
}

#[derive(Default)]
struct State {
    /// 0 until the node belongs to a cluster.
    node: u64,
    /// Its peer address.
    address: String,
    /// `None` until it has the meta group's state.
    history: Option<u64>,
    phase: Phase,
    evidence: Evidence,
    rules: Rules,
    addresses: OwnAddresses,
    /// The last forced history for which the file `forced-new-cluster` was written.
    marked_history: u64,
    /// See [`Standing::callers`]. The latest is last. A node and a copy of it have different ones.
    callers: VecDeque<String>,
}

/// What follows from the meta group's current state.
#[derive(Default)]
struct Rules {
    is_restored: bool,
    is_recovering: bool,
    lacks_auth: bool,
    /// Whether all nodes understand the tags in leaders' ids.
    tags_leaders: bool,
}

impl State {
    fn is_isolated(&self) -> bool {
        self.phase != Phase::Member
    }

    /// The lower half of the run's id, most of which is random.
    fn leader_tag(&self) -> u32 {
        match self.evidence.runs.current() {
            Some(run) if self.rules.tags_leaders => u32::try_from(run & u64::from(u32::MAX)).unwrap_or_default(),
            _ => 0,
        }
    }

    fn note_caller(&mut self, address: &str) {
        if address.is_empty() || address == self.address {
            return;
        }
        self.callers.retain(|known| known != address);
        if self.callers.len() == MAX_CALLERS {
            self.callers.pop_front();
        }
        self.callers.push_back(address.to_owned());
    }

    fn note_writes(&mut self, guards: &Guards) {
        if guards.has_proposed() {
            self.evidence.led_in_run = self.evidence.runs.current().unwrap_or_default();
        }
    }

    /// Takes a step. Returns whether it has led to a new verdict.
    fn step(&mut self, event: Event) -> bool {
        let next = self.phase.step(event, self.history.unwrap_or_default());
        let before = std::mem::replace(&mut self.phase, next);
        match self.phase.verdict() {
            verdict if verdict == before.verdict() => false,
            Some(verdict) => {
                verdict.log();
                true
            }
            None => {
                self.evidence.has_own_writes = false;
                false
            }
        }
    }
}

impl Standing {
    /// The standing of the node with this peer address.
    pub(crate) fn at(address: String) -> Self {
        let standing = Self::default();
        standing.state.lock().address = address;
        standing
    }

    pub(crate) fn address(&self) -> String {
        self.state.lock().address.clone()
    }

    /// The addresses of nodes that have searched for this one, or have refused it. Its state may not have them.
    pub(crate) fn callers(&self) -> Vec<String> {
        self.state.lock().callers.iter().cloned().collect()
    }

    pub(crate) fn note_caller(&self, address: &str) {
        self.state.lock().note_caller(address);
    }

    /// Whether the node went back in time, and has accepted writes before that was noticed.
    pub(crate) fn has_own_writes(&self) -> bool {
        self.state.lock().evidence.has_own_writes
    }

    /// Changes the state, and publishes the result.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state);
        self.publish(&state);
        result
    }

    fn step(&self, event: Event) {
        self.change(|state| state.step(event));
    }

    fn publish(&self, state: &State) {
        let is_idle = state.is_isolated() || state.rules.is_recovering;
        self.is_idle.store(is_idle, Ordering::Release);
        self.refuses_clients
            .store(is_idle || state.rules.lacks_auth, Ordering::Release);
        self.guards.set_leader_tag(state.leader_tag());
        self.changed.send_replace(());
    }

    /// Subscribes to changes.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Whether the node does no work as a leader: it is isolated, or a recovery has not finished.
    pub(crate) fn is_idle(&self) -> bool {
        self.is_idle.load(Ordering::Acquire)
    }

    /// Why the node serves no client, if it does not.
    pub(crate) fn refusal(&self) -> Option<FaultReason> {
        if !self.refuses_clients.load(Ordering::Acquire) {
            return None;
        }
        let state = self.state.lock();
        Some(match state.phase.verdict() {
            _ if state.rules.lacks_auth => FaultReason::LacksAuth,
            Some(verdict) => verdict.reason(),
            None => FaultReason::Recovering,
        })
    }

    /// Fails unless the node serves clients.
    pub(crate) fn require_serving(&self) -> Result<(), Fault> {
        match self.refusal() {
            Some(reason) => Err(Fault::Unavailable(reason)),
            None => Ok(()),
        }
    }

    pub(crate) fn verdict(&self) -> Option<Verdict> {
        self.state.lock().phase.verdict().cloned()
    }

    /// Repeats a verdict of an earlier run in the log.
    pub(crate) fn log_verdict(&self) {
        self.verdict().inspect(Verdict::log);
    }

    /// See [`State::history`].
    pub(crate) fn history(&self) -> Option<u64> {
        self.state.lock().history
    }

    /// The lower half of the cluster's epoch, which is random after each restore and recovery.
    pub(crate) fn epoch(&self) -> u32 {
        self.epoch.load(Ordering::Acquire)
    }

    /// Whether the cluster has authentication, and this node has none.
    pub(crate) fn lacks_auth(&self) -> bool {
        self.state.lock().rules.lacks_auth
    }

    /// Isolates the node.
    pub(crate) fn isolate(&self, verdict: Verdict) {
        self.step(Event::Isolate(verdict));
    }

    /// Takes from the meta group's state whether the node may serve.
    pub(crate) fn follow(&self, meta: &MetaState, has_auth: bool) {
        self.epoch.store(meta.epoch() as u32, Ordering::Release);
        let lacks_auth = !has_auth && meta.auth() == Auth::Required;
        self.change(|state| {
            if lacks_auth && !state.rules.lacks_auth {
                tracing::error!(
                    cause = FaultReason::LacksAuth.text(),
                    "this node refuses all client and admin requests"
                );
            }
            state.rules.lacks_auth = lacks_auth;
            state.rules.tags_leaders = meta.has(Feature::Recovery);
            state.rules.is_restored = meta.epoch() & EPOCH_OF_COPY != 0 && meta.copied_from().is_none();
            state.rules.is_recovering = meta.recovery_step().is_some();
        });
    }

    /// Enters the history of the meta group's state. The node's replicas must follow that state already, or be closed.
    pub(crate) fn enter(&self, meta: &MetaState) {
        let history = meta.cluster().map(|_| meta.history());
        if history == self.history() {
            return;
        }
        self.change(|state| {
            state.history = history;
            state.step(Event::Enter);
        });
    }

    /// Makes the node stand still for an attempt to recover, until it enters another history or [`Self::thaw`]. Fails if it
    /// stands still for another one.
    pub(crate) fn freeze(&self, attempt: u64) -> bool {
        self.change(|state| {
            state.step(Event::Freeze(attempt));
            state.phase.attempt() == Some(attempt)
        })
    }

    /// Makes the node stand still while it takes a new state, until it enters that history or [`Self::release`].
    pub(crate) fn hold(&self) {
        self.step(Event::Adopt);
    }

    pub(crate) fn release(&self) {
        self.thaw(ADOPTING);
    }

    /// Ends the standstill of this attempt.
    pub(crate) fn thaw(&self, attempt: u64) {
        self.step(Event::Thaw(attempt));
    }

    /// Gives up waiting for this attempt.
    pub(crate) fn abandon(&self, attempt: u64) {
        self.step(Event::Abandon(attempt));
    }

    pub(crate) fn is_interrupted(&self) -> bool {
        self.state.lock().phase.interrupted_in().is_some()
    }

    /// Goes on after an interrupted recovery of which no node has the plan.
    pub(crate) fn resume(&self) {
        self.step(Event::Resume);
    }

    /// See [`State::marked_history`].
    pub(crate) fn marked_history(&self) -> u64 {
        self.state.lock().marked_history
    }

    pub(crate) fn note_marked(&self, history: u64) {
        self.change(|state| state.marked_history = history);
    }
}
