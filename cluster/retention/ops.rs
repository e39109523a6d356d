//! Commands and reads of policies and usage in one group.

use bytes::Bytes;
use prost::Message as _;
use weir_consensus::peer::{Method, Status};
use weir_protocol::{Consistency, Fault, StreamName, Timestamp};
use weir_storage::retention::{self, Command, GroupPolicies, Sweep, Usage, UsageQuery};
use weir_storage::{Op, Outcome, Storage};

use crate::codec::Malformed;
use crate::group::{Group, Scope, plain_reply, unexpected_outcome};
use crate::limits::{READ_TIMEOUT, SWEPT_PER_COMMAND};
use crate::replicas::write::SWITCHING;

/// Proposes a command. Returns whether it installed policies.
pub(super) async fn propose_retention(group: &Group, command: Command) -> Result<bool, Fault> {
    match group.propose(Op::Retention(command)).await? {
        Outcome::Retention { installed } => Ok(installed),
        Outcome::If(Err(_)) => Err(SWITCHING),
        other => Err(unexpected_outcome(&other)),
    }
}

/// Frees now what only deleted forks had kept. A delete leaves that to the next sweep, by queueing it for the time 0.
pub(crate) async fn free_unpinned(group: &Group) -> Result<(), Fault> {
    let due = |store: &dyn Storage| retention::due(store, Timestamp::default(), SWEPT_PER_COMMAND as usize);
    loop {
        let names = group.read_after_barrier(due).await?;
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
            propose_retention(group, command).await?;
        }
        if names.len() < SWEPT_PER_COMMAND as usize {
            return Ok(());
        }
    }
}

pub(super) async fn policies(group: &Group) -> Result<GroupPolicies, Fault> {
    let result = group
        .read_in(Scope::Whole, |storage, _| retention::policies(storage))
        .await;
    let remote = |_| group.ask(Method::Policies, &(), READ_TIMEOUT);
    group.with_failover(result, Consistency::Linearizable, remote).await
}

pub(crate) async fn serve_policies(group: &Group) -> (Status, Bytes) {
    plain_reply(
        group
            .read_in(Scope::Whole, |storage, _| retention::policies(storage))
            .await,
    )
}

/// One page of usage.
pub(crate) async fn usage(group: &Group, query: &UsageQuery) -> Result<Usage, Fault> {
    let result = usage_local(group, query.clone()).await;
    let remote = |_| group.ask(Method::Usage, query, READ_TIMEOUT);
    group.with_failover(result, Consistency::Linearizable, remote).await
}

async fn usage_local(group: &Group, query: UsageQuery) -> Result<Usage, Fault> {
    group
        .read_in(Scope::Whole, move |storage, now| storage.usage(&query, now))
        .await
}

pub(crate) async fn serve_usage(group: &Group, body: Bytes) -> Result<(Status, Bytes), Malformed> {
    Ok(plain_reply(usage_local(group, UsageQuery::decode(body)?).await))
}

/// The revision of the local replica's policies.
pub(super) fn policy_revision(group: &Group) -> Option<u64> {
    group.peek(retention::revision)
}

pub(super) fn has_policy_scans(group: &Group) -> bool {
    group.peek(retention::has_scans).unwrap_or_default()
}

pub(super) fn due_sweeps(group: &Group, now: Timestamp, limit: usize) -> Vec<StreamName> {
    group
        .peek(|storage| retention::due(storage, now, limit))
        .unwrap_or_default()
}
