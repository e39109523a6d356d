//! Whether this node belongs to the cluster's history, and so may take part in it. `../README.md` explains the design.
//!
//! | file | contents |
//! |---|---|
//! | `runs` | the node's own runs, by which it judges what others have seen of it |
//! | `files` | the files `history.json` and `seen` |
//! | `screen` | what the node tells others with every message, and what it makes of theirs |
//!
//! Invariants:
//! - An isolated node sends and accepts no vote, entry, read or write. It keeps its files.
//! - Two nodes work together only within one history.
//! - A node replaces what it has seen of another one's run only after that node has checked it.

mod files;
mod runs;
mod screen;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};
use weir_consensus::raft::Guards;
use weir_journal::Journal;
use weir_meta::{MetaState, is_later};
use weir_proto::meta::Auth;
use weir_proto::peer::JournalPosition;
use weir_protocol::{Fault, Feature};

pub(crate) use self::files::Files;
use self::runs::Runs;
pub(crate) use self::runs::run_id;

/// The way out of everything that this module finds.
pub(crate) const RECOVER: &str = "run `weir cluster recover --dry-run`";

/// Why a node takes no part in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Isolation {
    /// Another node has seen it further on than it is.
    RolledBack,
    /// Its replica of the meta group has diverged.
    Diverged,
    /// The cluster was recovered without it.
    Superseded,
    /// It has reported to a recovery whose outcome it does not know.
    Interrupted,
}

impl Isolation {
    fn severity(self) -> u8 {
        match self {
            Self::Interrupted => 0,
            Self::RolledBack | Self::Diverged => 1,
            Self::Superseded => 2,
        }
    }

    /// What clients and probes are told.
    fn reason(self) -> &'static str {
        match self {
            Self::RolledBack => {
                "this node went back in time (its data was rolled back), and is waiting to rejoin; \
                 `weir cluster status` shows the details"
            }
            Self::Diverged => "this node's state differs from the cluster's; `weir cluster status` shows the details",
            Self::Superseded => "the cluster was recovered without this node; see this node's log",
            Self::Interrupted => "a recovery was interrupted; repeat `weir cluster recover`",
        }
    }
}

/// A finding that isolates the node until it is part of a later recovery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Verdict {
    pub(crate) isolation: Isolation,
    /// The history in which it was found.
    pub(crate) history: u64,
    pub(crate) cause: String,
}

impl Verdict {
    fn log(&self) {
        tracing::error!(
            cause = self.cause,
            "this node takes no part in the cluster, and keeps its files"
        );
    }
}

/// In place of an attempt's id, which is random.
const ADOPTING: u64 = 0;

/// How many addresses of callers a node remembers.
const MAX_CALLERS: usize = 64;

const RECOVERING: &str = "the cluster is being recovered";
pub(crate) const LACKS_AUTH: &str =
    "this node has no authentication, but its cluster requires it: give this node the other nodes' auth settings";

/// A node's standing in its cluster.
#[derive(Default)]
pub(crate) struct Standing {
    state: Mutex<State>,
    /// These two sum up `state` for every request.
    is_idle: AtomicBool,
    refuses_clients: AtomicBool,
    /// Signalled when the summaries, the verdict or the history may have changed.
    changed: watch::Sender<()>,
    /// Notified when a node of a later history has been heard of.
    pub(crate) met_later: Notify,
    /// Notified when `seen` has changed.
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
    runs: Runs,
    /// The last run in which it has accepted a write as a leader.
    led_in_run: u64,
    /// Whether it has done that after it went back in time.
    has_own_writes: bool,
    /// Set once this run has begun.
    journal: Option<Weak<Journal>>,
    verdict: Option<Verdict>,
    /// The last forced history for which the file `forced-new-cluster` was written.
    marked_history: u64,
    /// By node: how far this one has seen it.
    seen: BTreeMap<u64, JournalPosition>,
    /// By node: how far it has seen this one. All of them are checked once the run has begun.
    told: BTreeMap<u64, JournalPosition>,
    /// The nodes whose last message it has not admitted.
    refused: BTreeSet<u64>,
    /// See [`Standing::callers`]. The latest is last. A node and a copy of it have different ones.
    callers: VecDeque<String>,
    /// The attempt to recover for which the node stands still.
    frozen_by: Option<u64>,
    /// The history in which it stood still for an attempt whose outcome it does not know. A graver verdict may hide that.
    interrupted_in: Option<u64>,
    is_recovering: bool,
    lacks_auth: bool,
    /// Whether all nodes understand the tags in leaders' ids.
    tags_leaders: bool,
}

impl State {
    fn is_isolated(&self) -> bool {
        self.verdict.is_some() || self.frozen_by.is_some()
    }

    fn is_earlier(&self, history: u64) -> bool {
        is_later(self.history.unwrap_or_default(), history)
    }

    /// The lower half of the run's id, most of which is random.
    fn leader_tag(&self) -> u32 {
        match self.runs.current() {
            Some(run) if self.tags_leaders => u32::try_from(run & u64::from(u32::MAX)).unwrap_or_default(),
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
            self.led_in_run = self.runs.current().unwrap_or_default();
        }
    }

    /// The verdict on a node that stands still, once its attempt has vanished.
    fn interruption(&self) -> Verdict {
        Verdict {
            isolation: Isolation::Interrupted,
            history: self.history.unwrap_or_default(),
            cause:
                "it is paused by a recovery that was interrupted, because another node may already have applied the \
                 recovery plan"
                    .to_owned(),
        }
    }

    /// Records a verdict, unless a more severe one exists or a recovery has dealt with it. Returns whether it is new.
    fn record_isolation(&mut self, verdict: Verdict) -> bool {
        let is_more_severe = |last: &Verdict| verdict.isolation.severity() > last.isolation.severity();
        if self.is_earlier(verdict.history) || !self.verdict.as_ref().is_none_or(is_more_severe) {
            return false;
        }
        verdict.log();
        self.verdict = Some(verdict);
        true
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
        self.state.lock().has_own_writes
    }

    /// Changes the state, and publishes the result.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state);
        self.publish(&state);
        result
    }

    fn publish(&self, state: &State) {
        let is_idle = state.is_isolated() || state.is_recovering;
        self.is_idle.store(is_idle, Ordering::Release);
        self.refuses_clients
            .store(is_idle || state.lacks_auth, Ordering::Release);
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
    pub(crate) fn refusal(&self) -> Option<&'static str> {
        if !self.refuses_clients.load(Ordering::Acquire) {
            return None;
        }
        let state = self.state.lock();
        Some(match &state.verdict {
            _ if state.lacks_auth => LACKS_AUTH,
            Some(verdict) => verdict.isolation.reason(),
            None => RECOVERING,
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
        self.state.lock().verdict.clone()
    }

    /// Repeats a verdict of an earlier run in the log.
    pub(crate) fn log_verdict(&self) {
        self.verdict().inspect(Verdict::log);
    }

    /// See [`State::history`].
    pub(crate) fn history(&self) -> Option<u64> {
        self.state.lock().history
    }

    /// Whether the cluster has authentication, and this node has none.
    pub(crate) fn lacks_auth(&self) -> bool {
        self.state.lock().lacks_auth
    }

    /// Isolates the node.
    pub(crate) fn isolate(&self, verdict: Verdict) {
        self.change(|state| state.record_isolation(verdict));
    }

    /// Takes from the meta group's state whether the node may serve. A sole node needs no authentication: it is all nodes.
    pub(crate) fn follow(&self, meta: &MetaState, has_auth: bool) {
        let nodes = meta.nodes().values().filter(|info| info.state.in_use()).count();
        let lacks_auth = !has_auth && meta.auth() == Auth::Required && nodes > 1;
        self.change(|state| {
            if lacks_auth && !state.lacks_auth {
                tracing::error!(cause = LACKS_AUTH, "this node refuses all client and admin requests");
            }
            state.lacks_auth = lacks_auth;
            state.tags_leaders = meta.has(Feature::Recovery);
            state.is_recovering = meta.recovery_step().is_some();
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
            state.frozen_by = None;
            if state
                .verdict
                .as_ref()
                .is_some_and(|verdict| state.is_earlier(verdict.history))
            {
                state.verdict = None;
                state.has_own_writes = false;
            }
        });
    }

    /// Makes the node stand still for an attempt to recover, until it enters another history or [`Self::thaw`]. Fails if it
    /// stands still for another one.
    pub(crate) fn freeze(&self, attempt: u64) -> bool {
        self.change(|state| *state.frozen_by.get_or_insert(attempt) == attempt)
    }

    /// Makes the node stand still while it takes a new state, until it enters that history or [`Self::release`].
    pub(crate) fn hold(&self) {
        self.change(|state| state.frozen_by = Some(ADOPTING));
    }

    pub(crate) fn release(&self) {
        self.thaw(ADOPTING);
    }

    /// Ends the standstill of this attempt.
    pub(crate) fn thaw(&self, attempt: u64) {
        self.change(|state| state.frozen_by.take_if(|frozen_by| *frozen_by == attempt));
    }

    /// Gives up waiting for this attempt. The node must not go on: a plan that it learns of later would undo its writes.
    pub(crate) fn abandon(&self, attempt: u64) {
        self.change(|state| {
            if state.frozen_by.take_if(|frozen_by| *frozen_by == attempt).is_some() {
                state.interrupted_in = Some(state.history.unwrap_or_default());
                state.record_isolation(state.interruption());
            }
        });
    }

    pub(crate) fn is_interrupted(&self) -> bool {
        let state = self.state.lock();
        state.interrupted_in.is_some_and(|history| !state.is_earlier(history))
    }

    /// Goes on after an interrupted recovery of which no node has the plan.
    pub(crate) fn resume(&self) {
        self.change(|state| {
            state.interrupted_in = None;
            state
                .verdict
                .take_if(|verdict| verdict.isolation == Isolation::Interrupted);
        });
    }

    /// See [`State::marked_history`].
    pub(crate) fn marked_history(&self) -> u64 {
        self.state.lock().marked_history
    }

    pub(crate) fn note_marked(&self, history: u64) {
        self.change(|state| state.marked_history = history);
    }
}
