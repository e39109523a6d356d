//! A node meets the state of a recovered cluster. It takes that state if it is part of it, and otherwise stops serving.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use weir_consensus::raft::{Staged, last_entry};
use weir_journal::{Journal, ReplicaKey};
use weir_meta::{MetaState, NodeId, ReplicaId, is_later, recoveries};
use weir_proto::control::{self as pb, recover_request::Request};
use weir_proto::raft::LogId;

use super::{Recoverer, call};
use crate::base::history::{Isolation, Verdict};
use crate::base::text;
use crate::control::{Discovery, MetaGroupState, in_use};
use crate::operations::repair::OldFiles;

/// The pause between two searches for a later history.
const SEARCH_PAUSE: Duration = Duration::from_millis(500);

const OFFER_PAUSE: Duration = Duration::from_secs(2);

/// The latest history that any node reports, if it is later than `own`: its state, and that as it was received.
async fn fetch_later(discovery: &Discovery, own: u64) -> Option<(MetaState, Bytes)> {
    let responses = discovery.call_all().await.into_iter();
    let histories = responses.filter_map(|(address, hello)| {
        let hello = hello.ok().filter(|hello| hello.cluster == discovery.cluster)?;
        Some((hello.history?, address))
    });
    let (_, address) = histories.max().filter(|(history, _)| is_later(*history, own))?;
    let request = pb::RecoverRequest {
        request: Some(Request::Fetch(true)),
        ..pb::RecoverRequest::default()
    };
    let encoded = call(&discovery.peers, &address, request).await.ok()?.state;
    let (_, state) = MetaGroupState::decode(&encoded).ok()?;
    // A copy still responds with this cluster's id for a moment after it has got its own. It supersedes nobody.
    let is_of_cluster = state
        .cluster()
        .is_some_and(|cluster| cluster.id.to_string() == discovery.cluster);
    (is_of_cluster && is_later(state.history(), own)).then_some((state, encoded))
}

/// The verdict on a node that the cluster has removed, if a recovery has done that.
pub(crate) async fn superseded_at_start(discovery: &Discovery, journal: &Journal) -> Option<Verdict> {
    let own = Arc::clone(&discovery.machine.states().borrow());
    let (later, _) = fetch_later(discovery, own.history()).await?;
    Some(superseded(discovery, journal, &later))
}

/// Tells the operator whether this node has anything that the recovered cluster lacks.
fn superseded(discovery: &Discovery, journal: &Journal, later: &MetaState) -> Verdict {
    let own = Arc::clone(&discovery.machine.states().borrow());
    // Only the last recovery is recorded.
    let is_next = recoveries(later.history()) == recoveries(own.history()) + 1;
    let is_ahead = |group: u64, replica: ReplicaId, continued: Option<LogId>| {
        let replica = replica.0;
        let Some(last) = last_entry(journal, ReplicaKey { group, replica }) else {
            return false;
        };
        let is_covered = continued.is_some_and(|theirs| last.index <= theirs.index && !last.conflicts_with(&theirs));
        !is_next || !is_covered
    };
    let mut ahead = Vec::new();
    for (group, info) in own.groups() {
        let continued = later.recovered_group(*group).and_then(|record| record.last);
        let replica = info.replica_on(discovery.node);
        if replica.is_some_and(|replica| is_ahead(group.0, replica.id, continued)) {
            ahead.push(group.0);
        }
    }
    let continued = later.recovery().and_then(|recovery| recovery.meta_last);
    let is_meta_ahead = own
        .node(discovery.node)
        .is_some_and(|info| is_ahead(0, info.meta_replica, continued));
    let is_forced = later.recovery().is_some_and(|recovery| recovery.is_forced);
    let event = if is_forced {
        "a new cluster was forced"
    } else {
        "the cluster was recovered"
    };
    let mut advice = if ahead.is_empty() {
        let what = if is_meta_ahead { "no write" } else { "nothing" };
        format!("It has {what} that the new cluster lacks. With an empty data directory, it joins as a new node")
    } else {
        format!(
            "It has MORE than the new cluster: its logs of {} go further, and may contain acknowledged writes. Keep \
             its data directory. To access those writes, start this node where it cannot reach the new cluster, and \
             run `weir cluster recover --as-copy` on it",
            text::list("group", ahead)
        )
    };
    if is_meta_ahead && !later.tokens().is_empty() {
        advice += ". Its log of the meta group goes further, so the new cluster may accept tokens that were revoked: check \
                   `weir token list` there";
    }
    Verdict {
        isolation: Isolation::Superseded,
        history: later.history(),
        cause: format!("{event} without this node. {advice}"),
        successor: None,
    }
}

impl Recoverer {
    /// Takes the state of a later history, unless the node has it already. The replicas follow it as any other state.
    pub(super) async fn adopt(&self, encoded: Bytes) -> Result<(), String> {
        let _adopting = self.adopting.lock().await;
        let (position, later) = MetaGroupState::decode(&encoded).map_err(|error| error.to_string())?;
        let own = self.state().history();
        if later.history() == own {
            return Ok(());
        }
        if !is_later(later.history(), own) {
            return Err("it has taken part in another recovery meanwhile".to_owned());
        }
        let info = later.node_by_uuid(self.discovery.uuid);
        if !info.is_some_and(|(_, info)| info.state.in_use()) {
            let journal = &self.manager.context().journal;
            self.standing().isolate(superseded(&self.discovery, journal, &later));
            return Err("it is not among the survivors".to_owned());
        }
        self.standing().hold();
        let installed = async {
            if let Some(data_dir) = self.manager.options().dir.parent() {
                OldFiles::keep_all(&self.manager.options().disk, data_dir)?;
            }
            self.meta
                .recovery
                .replace_state(Staged(Box::new(encoded)), &position)
                .await
        };
        if let Err(error) = installed.await {
            // It must not go on with the old history. The next message of the new one makes it try again.
            let journal = &self.manager.context().journal;
            let mut verdict = superseded(&self.discovery, journal, &later);
            verdict.cause = format!(
                "it cannot install the recovered state: {error}. As a result, {}",
                verdict.cause
            );
            verdict.history = own;
            self.standing().isolate(verdict);
            self.standing().release();
            return Err(error.to_string());
        }
        tracing::warn!("this node continues in the recovered cluster");
        if !self.is_open.load(std::sync::atomic::Ordering::Acquire) {
            // It has no replicas yet that would have to follow first.
            self.standing().enter(&later);
        }
        Ok(())
    }

    /// Offers the state of a copy to the survivors that still have the original's id, and so cannot fetch it.
    pub(super) async fn offer_new_id(self: Arc<Self>) {
        let own_cluster = &self.discovery.cluster;
        let Some(original) = self
            .state()
            .copied_from()
            .filter(|original| original.to_string() != *own_cluster)
        else {
            return;
        };
        let peers = self.discovery.peers.in_cluster(original.to_string());
        let mut waiting = BTreeMap::from_iter(in_use(&self.state()));
        waiting.remove(&self.discovery.node.0);
        while !waiting.is_empty() {
            let request = pb::RecoverRequest {
                request: Some(Request::Offer(self.discovery.machine.encoded())),
                ..pb::RecoverRequest::default()
            };
            // Those that have the new id refuse the connection.
            join_all(waiting.values().map(|address| call(&peers, address, request.clone()))).await;
            for hello in self.discovery.call_all().await.into_values().flatten() {
                if hello.cluster == *own_cluster {
                    waiting.remove(&hello.node);
                }
            }
            let state = self.state();
            waiting.retain(|node, _| state.node(NodeId(*node)).is_some_and(|info| info.state.in_use()));
            tokio::time::sleep(OFFER_PAUSE).await;
        }
    }

    /// Fetches the state of a later history whenever a node of one has been heard of.
    pub(super) async fn follow_later_history(self: Arc<Self>) {
        loop {
            self.standing().met_later.notified().await;
            let own = self.state().history();
            let verdict = self.standing().verdict();
            let superseded = verdict.filter(|verdict| verdict.isolation == Isolation::Superseded);
            let known = superseded.map_or(own, |verdict| verdict.history);
            if let Some((_, encoded)) = fetch_later(&self.discovery, known).await {
                // It has recorded a verdict if that has failed.
                let _ = self.adopt(encoded).await;
            }
            tokio::time::sleep(SEARCH_PAUSE).await;
        }
    }
}
