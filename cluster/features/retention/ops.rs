//! Commands and reads of policies in one group.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use weir_budget::Client;
use weir_consensus::peer::{Method, Status};
use weir_protocol::{Consistency, Fault, StreamName, Timestamp};
use weir_storage::command::Install;
use weir_storage::contract::Storage;
use weir_storage::features::retention::{self, Command, GroupPolicies, Sweep, Totals};

use crate::base::codec::Malformed;
use crate::base::limits::{READ_TIMEOUT, SWEPT_PER_COMMAND};
use crate::replication::group::{Group, Scope, plain_reply};
use crate::replication::replicas::totals;

/// Installs policies in a group. Returns false if the group has this revision or a later one already.
pub(super) async fn install(group: &Group, policies: GroupPolicies) -> Result<bool, Fault> {
    let has_options = policies
        .states
        .iter()
        .any(|state| state.each_child || state.delete_when_empty || state.max_subscriptions.is_some());
    if has_options {
        let scan = SWEPT_PER_COMMAND;
        return group.writer.propose(Client::node(), Install { policies, scan }).await;
    }
    let command = Command {
        install: Some((&policies).into()),
        scan: SWEPT_PER_COMMAND,
        sweeps: Vec::new(),
    };
    group.writer.propose(Client::node(), command).await
}

/// Frees the data that only deleted forks had pinned. A delete leaves that to the next sweep, by queueing it for the time 0.
pub(crate) async fn free_unpinned(group: &Group) -> Result<(), Fault> {
    let due = |store: &dyn Storage| retention::due(store, Timestamp::default(), SWEPT_PER_COMMAND as usize);
    loop {
        let names = group.reader.read_after_barrier(due).await?;
        let sweep = |name: &StreamName| Sweep {
            stream: name.to_string(),
            ..Sweep::default()
        };
        let command = Command {
            install: None,
            scan: 0,
            sweeps: names.iter().map(sweep).collect(),
        };
        if !names.is_empty() {
            group.writer.propose(Client::node(), command).await?;
        }
        if names.len() < SWEPT_PER_COMMAND as usize {
            return Ok(());
        }
    }
}

pub(super) async fn policies(group: &Group) -> Result<GroupPolicies, Fault> {
    let result = group
        .reader
        .read_in(Scope::Whole, |storage, _| retention::policies(storage))
        .await;
    let remote = |_| group.remote.ask(Client::node(), Method::Policies, &(), READ_TIMEOUT);
    group
        .reader
        .with_failover(result, Consistency::Linearizable, remote)
        .await
}

/// The group's policies with their totals: see [`totals::read_local`].
pub(super) async fn policy_totals(group: &Group, table_version: u64) -> Result<GroupPolicies, Fault> {
    let result = totals::read_local(group, table_version, |storage, _| retention::policies(storage)).await;
    let request = TotalsRequest {
        children: Vec::new(),
        table_version: Some(table_version),
    };
    let remote = |_| {
        group
            .remote
            .ask(Client::node(), Method::Policies, &request, READ_TIMEOUT)
    };
    group
        .reader
        .with_failover(result, Consistency::Linearizable, remote)
        .await
}

pub(crate) async fn serve_policies(group: &Group, body: Bytes) -> Result<(Status, Bytes), Malformed> {
    let read = |storage: &dyn Storage, _| retention::policies(storage);
    Ok(plain_reply(match TotalsRequest::decode(body)?.table_version {
        Some(table_version) => totals::read_local(group, table_version, read).await,
        None => group.reader.read_in(Scope::Whole, read).await,
    }))
}

#[derive(prost::Message)]
struct TotalsRequest {
    /// Some children of policies' prefixes.
    #[prost(string, repeated, tag = "1")]
    children: Vec<String>,
    #[prost(uint64, optional, tag = "2")]
    table_version: Option<u64>,
}

#[derive(prost::Message)]
struct ChildTotals {
    #[prost(message, repeated, tag = "1")]
    totals: Vec<Totals>,
}

/// The group's totals for each of the children: see [`totals::read_local`].
pub(super) async fn child_totals(
    group: &Group,
    table_version: u64,
    children: &Arc<[String]>,
) -> Result<Vec<Totals>, Fault> {
    let result = child_totals_local(group, table_version, Arc::clone(children)).await;
    let remote = |_| async {
        let request = TotalsRequest {
            children: children.to_vec(),
            table_version: Some(table_version),
        };
        group
            .remote
            .ask(Client::node(), Method::ChildTotals, &request, READ_TIMEOUT)
            .await
    };
    let reply = group
        .reader
        .with_failover(result, Consistency::Linearizable, remote)
        .await?;
    Ok(reply.totals)
}

async fn child_totals_local(group: &Group, table_version: u64, children: Arc<[String]>) -> Result<ChildTotals, Fault> {
    let read = move |storage: &dyn Storage, now| {
        let totals = children.iter().map(|path| retention::child_totals(storage, path, now));
        totals.collect()
    };
    let totals = totals::read_local(group, table_version, read).await?;
    Ok(ChildTotals { totals })
}

pub(crate) async fn serve_child_totals(group: &Group, body: Bytes) -> Result<(Status, Bytes), Malformed> {
    let request = TotalsRequest::decode(body)?;
    let table_version = request.table_version.unwrap_or(u64::MAX);
    Ok(plain_reply(
        child_totals_local(group, table_version, request.children.into()).await,
    ))
}

/// The revision of the local replica's policies.
pub(super) async fn policy_revision(group: &Group) -> Option<u64> {
    group.host.peek(retention::revision).await
}

pub(crate) async fn has_policy_scans(group: &Group) -> bool {
    group.host.peek(retention::has_scans).await.unwrap_or_default()
}

pub(super) async fn due_sweeps(group: &Group, now: Timestamp, limit: usize) -> Vec<StreamName> {
    group
        .host
        .peek(move |storage| retention::due(storage, now, limit))
        .await
        .unwrap_or_default()
}
