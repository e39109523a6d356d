//! Changes the cluster.

use std::time::{Duration, Instant};

use clap::Args;
use serde_json::Value;
use weir_admin_api::cluster::{SetAuth, Status};
use weir_admin_api::groups::{Group, MoveReplica, Transfer};
use weir_admin_api::nodes::{Node, Replace};
use weir_admin_api::{NoArguments, routes};
use weir_server::exit::Exit;

use crate::client::{ApiClient, ClientError, print_stderr, report};

use super::api;
use super::show::{lack_of_room, newest_versions};
use super::wait;

/// Transfer a group's leadership to another node.
#[derive(Debug, Args)]
pub(super) struct TransferArgs {
    /// The group's id
    group: u64,
    /// The new leader, which must have a replica of the group
    #[arg(long, value_name = "NODE")]
    to: u64,
    /// Wait until the node leads the group
    #[arg(long)]
    wait: bool,
}

/// Move a replica of a group to another node.
#[derive(Debug, Args)]
pub(super) struct MoveArgs {
    /// The group's id
    group: u64,
    /// The node that gives up its replica
    #[arg(long, value_name = "NODE")]
    from: u64,
    /// The node that gets the replica
    #[arg(long, value_name = "NODE")]
    to: u64,
    /// Wait until the move is finished
    #[arg(long)]
    wait: bool,
}

/// A node.
#[derive(Debug, Args)]
pub(super) struct NodeArgs {
    /// The node's id
    pub(super) node: u64,
}

/// A node, and whether to wait.
#[derive(Debug, Args)]
pub(super) struct WaitNodeArgs {
    /// The node's id
    node: u64,
    /// Wait until the node can be removed
    #[arg(long)]
    wait: bool,
}

/// The arguments of `replace`.
#[derive(Debug, Args)]
pub(super) struct ReplaceArgs {
    /// The node to replace
    node: u64,
    /// The node that takes over
    #[arg(long, value_name = "NODE")]
    with: u64,
    /// Wait until the old node can be removed
    #[arg(long)]
    wait: bool,
}

/// The arguments of `auth`.
#[derive(Debug, Args)]
pub(super) struct AuthArgs {
    /// Whether every node must have authentication turned on in order to serve requests
    #[arg(value_parser = ["optional", "required"])]
    mode: String,
}

pub(super) async fn auth(client: &ApiClient, args: &AuthArgs, json: bool) -> Result<(), ClientError> {
    let required = args.mode == "required";
    let (response, _) = api::post(client, routes::SetAuth, &SetAuth { required }).await?;
    let text = if required {
        "authentication is required as soon as it is turned on for all nodes"
    } else {
        "nodes may serve without authentication: restart them one at a time with auth = \"off\""
    };
    report(json, &response, text)
}

pub(super) async fn promote(client: &ApiClient, json: bool) -> Result<(), ClientError> {
    let (response, promoted) = api::post(client, routes::PromoteCluster, &NoArguments {}).await?;
    let text = if promoted.was_copy {
        "the cluster has taken its original's place, and sends webhooks"
    } else {
        "the cluster is no copy, so nothing has changed"
    };
    report(json, &response, text)
}

/// Raises the cluster version.
pub(super) async fn upgrade(client: &ApiClient, json: bool) -> Result<(), ClientError> {
    let (_, before) = api::get(client, routes::GetCluster).await?;
    let (response, upgraded) = api::post(client, routes::UpgradeCluster, &NoArguments {}).await?;
    let version = upgraded.cluster_version;
    let newest = newest_versions(&before).into_iter().flatten().max().unwrap_or(version);
    // A node with the old binary knows of no newer version, and so reports success.
    if version == before.cluster_version && newest > version {
        return Err(ClientError::Incomplete {
            summary: format!(
                "the cluster still has version {version}: upgrade every node's binary to get version {newest}"
            ),
            exit: Exit::ServerFailed,
        });
    }
    report(json, &response, &format!("the cluster has version {version}"))
}

/// Longer than an election. After this time the request is sent again.
const TRANSFER_RETRY_AFTER: Duration = Duration::from_secs(3);

pub(super) async fn transfer(client: &ApiClient, args: &TransferArgs, json: bool) -> Result<(), ClientError> {
    let TransferArgs { group, to, wait } = *args;
    let request = async || api::post(client, routes::TransferLeadership(group), &Transfer { node: to }).await;
    if !wait {
        let (response, begun) = request().await?;
        warn_unless_pinned(begun.pinned);
        return report(json, &response, &format!("node {to} was asked to lead group {group}"));
    }
    let mut last_request: Option<(Instant, Value)> = None;
    let mut pinned = true;
    let poll = async || {
        // A replica that lacks an entry at that moment does not take over, and nothing reports this.
        let is_recent = last_request
            .as_ref()
            .is_some_and(|(sent_at, _)| sent_at.elapsed() < TRANSFER_RETRY_AFTER);
        if !is_recent {
            let sent_at = Instant::now();
            let (response, begun) = request().await?;
            pinned = begun.pinned;
            last_request = Some((sent_at, response));
        }
        api::groups(client).await
    };
    let missing = |(_, groups): &(Value, Vec<Group>)| {
        let info = groups.iter().find(|info| info.id == group);
        match info.and_then(|info| info.leader_node) {
            Some(node) if node == to => None,
            Some(node) => Some(format!("node {node} still leads group {group}")),
            None => Some(format!("group {group} currently has no leader")),
        }
    };
    wait::until(client, poll, missing).await?;
    let response = last_request.map(|(_, response)| response).unwrap_or_default();
    warn_unless_pinned(pinned);
    report(json, &response, &format!("node {to} leads group {group}"))
}

fn warn_unless_pinned(pinned: bool) {
    if !pinned {
        print_stderr(format_args!(
            "weir: the balancer may revert this transfer soon, because the meta group did not respond"
        ));
    }
}

pub(super) async fn move_replica(client: &ApiClient, args: &MoveArgs, json: bool) -> Result<(), ClientError> {
    let MoveArgs { group, from, to, wait } = *args;
    let request = MoveReplica {
        from_replica: None,
        from_node: Some(from),
        to_node: Some(to),
    };
    let (response, begun) = api::post(client, routes::MoveReplica(group), &request).await?;
    if !wait {
        let text = format!("moving a replica of group {group} from node {from} to node {to}");
        return report(json, &response, &text);
    }
    let to_replica = begun.to_replica.unwrap_or_default();
    let mut has_begun = false;
    let mut is_member = false;
    until_group(client, group, |info| {
        is_member = info.replicas.iter().any(|replica| replica.id == to_replica);
        has_begun |= is_member;
        let in_progress = info
            .change
            .as_ref()
            .filter(|change| change.ends_with(&describe_replica(to_replica, to)));
        match in_progress {
            Some(change) => Some(format!("group {group}: {change}")),
            None if has_begun => None,
            None => Some(format!(
                "group {group} has not begun to move, as far as this node knows"
            )),
        }
    })
    .await?;
    if !is_member {
        return Err(ClientError::Unhealthy(format!(
            "the move of group {group} was aborted, because node {to} lacks room, is lost or is leaving the cluster"
        )));
    }
    report(
        json,
        &response,
        &format!("the move of group {group} from node {from} to node {to} has ended"),
    )
}

/// The admin API's text for a move's new replica.
fn describe_replica(replica: u64, node: u64) -> String {
    format!("replica {replica} on node {node}")
}

async fn until_group(
    client: &ApiClient,
    group: u64,
    mut pending: impl FnMut(&Group) -> Option<String>,
) -> Result<(), ClientError> {
    let poll = async || api::groups(client).await;
    let missing = |(_, groups): &(Value, Vec<Group>)| match groups.iter().find(|info| info.id == group) {
        Some(info) => pending(info),
        None => Some(format!("group {group} is not known")),
    };
    wait::until(client, poll, missing).await.map(drop)
}

pub(super) async fn decommission(client: &ApiClient, args: &WaitNodeArgs, json: bool) -> Result<(), ClientError> {
    let (response, _) = api::post(client, routes::DecommissionNode(args.node), &NoArguments {}).await?;
    report_leaving(client, args.node, args.wait, json, &response).await
}

pub(super) async fn replace(client: &ApiClient, args: &ReplaceArgs, json: bool) -> Result<(), ClientError> {
    let (response, _) = api::post(client, routes::ReplaceNode(args.node), &Replace { with: args.with }).await?;
    report_leaving(client, args.node, args.wait, json, &response).await
}

/// Reports that a node is leaving, or waits until it may be removed.
async fn report_leaving(
    client: &ApiClient,
    node: u64,
    wait: bool,
    json: bool,
    response: &Value,
) -> Result<(), ClientError> {
    if !wait {
        let text = format!(
            "moving the replicas of node {node} to other nodes where possible; `weir cluster nodes` shows when \
             it may be removed, or repeat this with --wait"
        );
        return report(json, response, &text);
    }
    let poll = async || api::get(client, routes::GetCluster).await;
    let missing = |(_, status): &(Value, Status)| match status.nodes.iter().find(|info| info.id == node) {
        Some(info) => removal_blockers(info).map(|blockers| match lack_of_room(status) {
            Some(lack) => format!("{blockers}; {lack}"),
            None => blockers,
        }),
        None => Some(format!("node {node} is not known")),
    };
    wait::until(client, poll, missing).await?;
    report(
        json,
        response,
        &format!("node {node} may be removed: stop it, then run `weir cluster remove {node}`"),
    )
}

/// What still prevents the node's removal. The reasons could fill a screen, so they are counted.
fn removal_blockers(node: &Node) -> Option<String> {
    let id = node.id;
    match &node.in_the_way {
        Some(reasons) if reasons.is_empty() => None,
        Some(reasons) => {
            let first = reasons.first().map(String::as_str).unwrap_or_default();
            let blockers = match reasons.len() {
                1 => first.to_owned(),
                count => format!("{count} things still prevent its removal, such as: {first}"),
            };
            Some(format!(
                "node {id}: {blockers}; if no other node can take its replicas, add a node"
            ))
        }
        // It was removed concurrently.
        None if node.state == "removed" => None,
        None => Some(format!("node {id} is still {}, as far as this node knows", node.state)),
    }
}

pub(super) async fn activate(client: &ApiClient, args: &NodeArgs, json: bool) -> Result<(), ClientError> {
    let (response, _) = api::post(client, routes::ActivateNode(args.node), &NoArguments {}).await?;
    let (_, status) = api::get(client, routes::GetCluster).await?;
    refuse_if_lost(&status, args.node)?;
    report(json, &response, &format!("node {} is active", args.node))
}

/// A lost node stops draining, but only its own start makes it active.
fn refuse_if_lost(status: &Status, id: u64) -> Result<(), ClientError> {
    if status.nodes.iter().any(|node| node.id == id && node.state == "lost") {
        return Err(ClientError::Unhealthy(format!(
            "node {id} is still lost, because another node has taken its peer address: start it with its own data directory"
        )));
    }
    Ok(())
}

pub(super) async fn remove(client: &ApiClient, args: &NodeArgs, json: bool) -> Result<(), ClientError> {
    let (response, _) = api::post(client, routes::RemoveNode(args.node), &NoArguments {}).await?;
    let text = format!(
        "node {} is removed; its data directory must be emptied before it can join again",
        args.node
    );
    report(json, &response, &text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_node_is_not_called_active() {
        let node = |id, state: &str| Node {
            id,
            state: state.to_owned(),
            ..Node::default()
        };
        let status = Status {
            nodes: vec![node(1, "lost"), node(2, "active")],
            ..Status::default()
        };
        let refusal = refuse_if_lost(&status, 1).unwrap_err().to_string();
        assert!(refusal.starts_with("node 1 is still lost"), "{refusal}");
        assert!(refuse_if_lost(&status, 2).is_ok());
    }
}
