//! Shows the state of a cluster: `status`, `nodes`, `groups`, and how to add a node.

use std::net::IpAddr;
use std::time::{Duration, UNIX_EPOCH};

use clap::Args;
use serde_json::json;
use weir_admin_api::cluster::{LeaseWait, Status};
use weir_admin_api::groups::Group;
use weir_admin_api::nodes::{Health, Node, NodeHealth, Nodes};
use weir_admin_api::routes;

use super::{api, recover, split, tier, wait, work};
use crate::client::{ApiClient, ClientError, report};
use crate::format::{count, duration, shell_quote, size, table};

/// Show an overview of the cluster.
#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    /// Wait until the cluster is settled, so that any one node may be stopped
    #[arg(long)]
    wait: bool,
    /// With --wait: also wait until this many active nodes have joined and respond
    #[arg(long, value_name = "N", requires = "wait")]
    nodes: Option<usize>,
}

pub(super) async fn status(client: &ApiClient, args: &StatusArgs, json: bool) -> Result<(), ClientError> {
    let (value, status) = if args.wait {
        wait::until(
            client,
            || api::get(client, routes::GetCluster),
            |(_, status): &(_, Status)| pending(status, args.nodes.unwrap_or_default()),
        )
        .await?
    } else {
        api::get(client, routes::GetCluster).await?
    };
    let leader = status
        .meta_leader
        .map_or_else(|| "none".to_owned(), |node| format!("node {node}"));
    let without = match status.groups_without_leader.len() {
        0 => "all with a leader".to_owned(),
        count => format!("{count} without a leader: {}", numbers(&status.groups_without_leader)),
    };
    let findings = optional_lines(&status);
    let settled = match (status.settled, unsettled(&status)) {
        (true, _) => "yes".to_owned(),
        (false, None) => "no".to_owned(),
        (false, Some(reason)) => format!("no: {reason}"),
    };
    let text = format!(
        "cluster       {}\nversion       {}\nanswered by   node {}\nmeta group    led by {leader}\n\
         groups        {}, {without}\nreplicas      {} of each group are wanted\nmoves         {}\nsettled       {settled}\n{findings}\n{}",
        status.cluster,
        version(&status),
        status.answered_by,
        status.groups,
        status.wanted_replicas,
        status.moves,
        node_reports_table(&status.nodes, &status.health)
    );
    report(json, &value, &text)
}

/// The lines of `status` that only some clusters have.
fn optional_lines(status: &Status) -> String {
    let mut lines = Vec::new();
    if let Some(split) = status.splits.as_ref().and_then(split::describe) {
        lines.push(format!("split         {split}\n"));
    }
    lines.push(work::lines(&status.work));
    if let Some(tier) = &status.tier {
        lines.push(tier::lines(tier));
    }
    if let Some(at) = status.backed_up_at {
        let at = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(at));
        lines.push(format!("last backup   {at}\n"));
    }
    if let Some(point) = &status.last_point {
        let show = |seconds| duration(Duration::from_secs(seconds));
        let due = match point.interval_seconds {
            0 => String::new(),
            interval => format!(", due every {}", show(interval)),
        };
        lines.push(format!("last point    {} ago{due}\n", show(point.age_seconds)));
    }
    lines.extend(status.recovery.as_ref().map(recover::lines));
    for wait in &status.waits {
        let LeaseWait {
            node,
            group,
            waiter,
            holder,
            seconds,
        } = wait;
        lines.push(format!(
            "waiting       the {waiter} on node {node} has waited {seconds} s for the {holder} of group {group}\n"
        ));
    }
    for refused in &status.refused {
        // A JWT's subject may have any characters.
        let client = refused.client.escape_debug();
        let requests = count(refused.requests, "request");
        lines.push(format!(
            "refused       node {}: {requests} of {client} ({})\n",
            refused.node, refused.reason
        ));
    }
    for problem in &status.problems {
        lines.push(format!("problem       {problem}\n"));
    }
    lines.extend(warning_lines(status));
    lines.concat()
}

/// The warnings, as `status` and `tier` print them.
pub(super) fn warning_lines(status: &Status) -> impl Iterator<Item = String> {
    status
        .warnings
        .iter()
        .map(|warning| format!("warning       {warning}\n"))
}

fn status_with_cause(health: &NodeHealth) -> String {
    match &health.cause {
        Some(cause) => format!("{} ({cause})", health.status),
        None => health.status.clone(),
    }
}

/// List the groups.
#[derive(Debug, Args)]
pub(super) struct GroupsArgs {
    /// Compare the replicas of each group, by asking every node for a hash of its state
    #[arg(long)]
    pub(super) hash: bool,
}

/// A short text with what is still missing.
fn pending(status: &Status, wanted: usize) -> Option<String> {
    let has_joined = |node: &&Node| node.state == "active" && node.answers;
    let joined = status.nodes.iter().filter(has_joined).count();
    if joined < wanted {
        return Some(format!("{joined} of {wanted} nodes have joined"));
    }
    if status.settled {
        return None;
    }
    let without = status.groups_without_leader.len();
    let text = match (status.moves, without, unsettled(status)) {
        (0, 0, None) => "not settled yet: a node is stopping, or replicas or voters are still to be moved".to_owned(),
        (0, 0, Some(reason)) => format!("not settled yet: {reason}"),
        (moves, _, _) => format!(
            "not settled yet: {} in progress, {} without a leader",
            count(moves as u64, "move"),
            count(without as u64, "group")
        ),
    };
    Some(text)
}

pub(super) fn lack_of_room(status: &Status) -> Option<String> {
    let groups = &status.groups_without_room;
    (!groups.is_empty()).then(|| format!("no node has room for a replica of group {}", numbers(groups)))
}

/// Why a cluster without pending moves is not settled, if that is known.
fn unsettled(status: &Status) -> Option<String> {
    // A lost node stays silent, and is not what an operator can change.
    if let Some(lack) = lack_of_room(status) {
        return Some(lack);
    }
    if let Some(problem) = status.problems.first() {
        if problem.group == 0 && problem.has_left_history() {
            return Some(format!("node {} takes no part in the cluster", problem.node));
        }
        return Some(format!(
            "the replica of group {} on node {} is not healthy",
            problem.group, problem.node
        ));
    }
    // A node that is cut off because the others are down is not the cause.
    let explains = |node: u64| status.silent_nodes.is_empty() || status.silent_nodes == [node];
    let mut sick = status.health.node_health.iter().filter(|health| health.is_sick());
    if status.unfit_leaders.is_empty()
        && let Some(health) = sick.find(|health| explains(health.node))
    {
        return Some(format!("node {} is {}", health.node, status_with_cause(health)));
    }
    match (status.silent_nodes.as_slice(), status.unfit_leaders.as_slice()) {
        (silent @ [_, ..], _) => Some(format!("no response from node {}", numbers(silent))),
        ([], unfit @ [first, ..]) => {
            let trouble = status.nodes.iter().find(|node| node.id == *first);
            let trouble = trouble.and_then(|node| node.trouble.as_deref()).unwrap_or_default();
            Some(format!("node {} leads and should not: {trouble}", numbers(unfit)))
        }
        ([], []) if status.missing_nodes > 0 => Some(format!(
            "{} of the nodes that form the cluster have not joined. If such a node runs on an old data \
             directory, stop it, because it belongs to another cluster",
            status.missing_nodes
        )),
        ([], []) if status.meta_leader.is_none() => Some("the meta group has no leader".to_owned()),
        ([], []) if status.requires_auth && status.differing_settings.contains_key("auth") => {
            Some("a node without authentication refuses all clients".to_owned())
        }
        ([], []) => status
            .splits
            .as_ref()
            .and_then(split::describe)
            .or_else(|| unready_node(status)),
    }
}

/// A node that keeps the cluster from settling, although all replicas respond.
fn unready_node(status: &Status) -> Option<String> {
    status.nodes.iter().find_map(|node| match status.health.of(node.id) {
        Some(health) if health.is_starting() => Some(format!("node {} is still starting", node.id)),
        Some(health) if !health.is_ready => Some(format!("node {} is {}", node.id, status_with_cause(health))),
        None if node.votes_in_meta_group && !node.answers => Some(format!("no response from node {}", node.id)),
        _ => None,
    })
}

pub(super) async fn nodes(client: &ApiClient, json: bool) -> Result<(), ClientError> {
    let (value, Nodes { nodes, health }) = api::get(client, routes::ListNodes).await?;
    report(json, &value, &nodes_table(&nodes, &health))
}

fn nodes_table(nodes: &[Node], health: &Health) -> String {
    let row = |node: &Node| {
        [
            node.id.to_string(),
            state(node),
            node.replicas.to_string(),
            if node.votes_in_meta_group { "voter" } else { "" }.to_owned(),
            node.zone.clone(),
            node.client_address.clone(),
            node.peer_address.clone(),
            node.admin_address.clone(),
            health_cell(node, health),
        ]
    };
    let rows: Vec<_> = nodes.iter().map(row).collect();
    table(
        [
            "NODE", "STATE", "REPLICAS", "META", "ZONE", "CLIENTS", "PEERS", "ADMIN", "HEALTH",
        ],
        &rows,
    )
}

/// A node's status with its cause, and its cordon. The node's own report may lag behind a change of the cordon.
fn health_cell(node: &Node, health: &Health) -> String {
    let is_cordoned = health.cordoned_nodes.contains(&node.id);
    let reported = match health.of(node.id) {
        Some(own) if !matches!(own.status.as_str(), "healthy" | "cordoned") => Some(status_with_cause(own)),
        Some(_) if !is_cordoned && node.answers => Some("healthy".to_owned()),
        _ => None,
    };
    let mut parts = Vec::from_iter(reported);
    if is_cordoned {
        parts.push("cordoned".to_owned());
    }
    parts.join(", ")
}

/// The newest cluster version of each node in use. `None` if the node has not reported it.
pub(super) fn newest_versions(status: &Status) -> Vec<Option<u32>> {
    let in_use = status
        .nodes
        .iter()
        .filter(|node| matches!(node.state.as_str(), "active" | "draining"));
    let newest = in_use.map(|node| node.cluster_versions.as_ref().map(|versions| versions.newest));
    newest.collect()
}

/// The current version, and a newer one that may follow.
fn version(status: &Status) -> String {
    let current = status.cluster_version;
    let newest = newest_versions(status);
    let best = newest.iter().flatten().max().copied().unwrap_or(current);
    match newest.iter().copied().min().flatten() {
        Some(common) if common > current => {
            format!("{current}; all nodes support {common}, which `weir cluster upgrade` switches to")
        }
        _ if best > current => format!("{current}; not all nodes support {best} yet"),
        _ => current.to_string(),
    }
}

/// The nodes, with what each reports about itself.
fn node_reports_table(nodes: &[Node], health: &Health) -> String {
    let row = |node: &Node| {
        let versions = node.cluster_versions.as_ref();
        let clock = node.clock_ahead_ms.flatten().map(|ahead| match ahead.abs() {
            ..1000 => "same".to_owned(),
            _ => format!("{:+.1} s", ahead as f64 / 1000.0),
        });
        let detail = health.of(node.id).and_then(|health| health.detail.as_ref());
        [
            node.id.to_string(),
            node.program.clone().unwrap_or_else(|| "no response".to_owned()),
            versions.map_or_else(String::new, |range| format!("{} to {}", range.oldest, range.newest)),
            clock.unwrap_or_default(),
            detail.or(node.trouble.as_ref()).cloned().unwrap_or_default(),
        ]
    };
    let rows: Vec<_> = nodes.iter().filter(|node| node.state != "removed").map(row).collect();
    let reports = table(["NODE", "PROGRAM", "KNOWS VERSIONS", "CLOCK", "SHOULD NOT LEAD"], &rows);
    format!("{}\n\n{reports}", nodes_table(nodes, health))
}

fn state(node: &Node) -> String {
    let is_in_use = matches!(node.state.as_str(), "active" | "draining");
    match &node.in_the_way {
        Some(reasons) if reasons.is_empty() => format!("{}, may be removed", node.state),
        _ if is_in_use && !node.answers => format!("{}, no response", node.state),
        _ => node.state.clone(),
    }
}

pub(super) async fn groups(client: &ApiClient, json: bool) -> Result<(), ClientError> {
    let (value, groups) = api::groups(client).await?;
    report(json, &value, &groups_table(&groups))
}

fn groups_table(groups: &[Group]) -> String {
    let row = |group: &Group| {
        // Only a leader reports these, and a 0 would look like lost data.
        let from_leader = |number: u64| {
            if group.leader_node.is_some() {
                number.to_string()
            } else {
                "unknown".to_owned()
            }
        };
        let slots = if group.slots > 0 {
            group.slots.to_string()
        } else {
            String::new()
        };
        let leader = group
            .leader_node
            .map_or_else(|| "none".to_owned(), |node| format!("node {node}"));
        let replicas = group.replicas.iter().map(|replica| {
            let lag = match replica.lag {
                _ if !replica.answers => " (no response)".to_owned(),
                Some(0) => String::new(),
                Some(lag) => format!(" ({lag} behind)"),
                None => " (unknown)".to_owned(),
            };
            format!("node {}{lag}", replica.node)
        });
        [
            group.id.to_string(),
            leader,
            from_leader(group.term),
            from_leader(group.applied),
            replicas.collect::<Vec<_>>().join(", "),
            slots,
            group.streams.map(|streams| streams.to_string()).unwrap_or_default(),
            group.bytes.map(size).unwrap_or_default(),
            group.change.clone().unwrap_or_default(),
        ]
    };
    let rows: Vec<_> = groups.iter().map(row).collect();
    let heading = [
        "GROUP", "LEADER", "TERM", "APPLIED", "REPLICAS", "SLOTS", "STREAMS", "SIZE", "MOVE",
    ];
    table(heading, &rows)
}

pub(super) async fn add(client: &ApiClient, json: bool) -> Result<(), ClientError> {
    let (_, nodes) = api::nodes(client).await?;
    let active = nodes.iter().filter(|node| node.state == "active");
    let peers: Vec<&str> = active.map(|node| node.peer_address.as_str()).collect();
    let join = shell_quote(&peers.join(","));
    let (_, node) = api::get(client, routes::GetNode).await?;
    let shared = node.shared_settings;
    let flag = |(key, value): (&String, &String)| format!(" --{} {}", key.replace('_', "-"), shell_quote(value));
    let flags: String = shared.iter().map(flag).collect();
    let mut advice =
        "It needs the settings that all nodes have in common, as above; `weir cluster status` names any that differ."
            .to_owned();
    if shared.keys().any(|key| key == "tier_url") {
        advice += " Give it the same AWS_* variables.";
    }
    if !shared.is_empty() {
        advice += " The files that these settings name must exist on the new node too.";
    }
    let value = json!({ "join": peers, "settings": shared });
    if peers.iter().all(|peer| is_loopback(peer)) {
        let text = format!(
            "A node adds itself when it is started. The nodes of this cluster can be reached on their own machine only, so the new
node has to run there, with an empty data directory and free ports:

  weir serve --join {join} --data-dir DIR --listen 127.0.0.1:PORT --admin-listen 127.0.0.1:PORT{flags}

{advice}
The new node also needs a peer port, which is 1 below the port of --listen.
To add other machines, first restart the nodes one by one with
--peer-listen 0.0.0.0:4436 --peer-advertise HOST:4436, where HOST is the name or address under which others reach them."
        );
        return report(json, &value, &text);
    }
    let text = format!(
        "A node adds itself when it is started. On the new machine, with an empty data directory:

  weir serve --join {join} --data-dir DIR --listen 0.0.0.0:4437 --peer-advertise HOST:4436{flags}

{advice}
HOST is the name or address under which the other nodes reach the new node. It takes its share of the replicas by itself;
see `weir cluster status --wait`."
    );
    report(json, &value, &text)
}

/// Whether a connection from another machine to this address would reach that machine itself.
fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let ip = host.parse::<IpAddr>();
    host == "localhost" || ip.is_ok_and(|ip| ip.to_canonical().is_loopback())
}

pub(super) fn numbers(ids: &[u64]) -> String {
    let texts: Vec<String> = ids.iter().map(ToString::to_string).collect();
    texts.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(changes: &serde_json::Value) -> Status {
        let node = |id: u64, answers: bool| {
            json!({
                "id": id, "uuid": "", "peer_address": "", "client_address": "", "admin_address": "", "zone": "", "state": "active",
                "replicas": 1, "votes_in_meta_group": true, "answers": answers,
            })
        };
        let mut status = json!(Status {
            meta_leader: Some(1),
            settled: true,
            ..Status::default()
        });
        status["nodes"] = json!([node(1, true), node(2, false)]);
        for (key, value) in changes.as_object().unwrap() {
            status[key] = value.clone();
        }
        serde_json::from_value(status).unwrap()
    }

    #[test]
    fn waiting_names_what_is_missing() {
        let settled = status(&json!({}));
        assert_eq!(pending(&settled, 0), None);
        assert_eq!(pending(&settled, 1), None);
        assert_eq!(pending(&settled, 2).unwrap(), "1 of 2 nodes have joined");
        let health = |status: &str| json!({"node_health": [{"node": 1, "status": status, "may_lead": false, "is_ready": false}]});
        let cases = [
            (health("starting"), "node 1 is still starting"),
            (health("isolated"), "node 1 is isolated"),
            (json!({}), "no response from node 2"),
            (json!({ "missing_nodes": 2 }), "2 of the nodes that form the cluster"),
            (json!({ "unfit_leaders": [1] }), "node 1 leads and should not"),
            (json!({ "meta_leader": null }), "the meta group has no leader"),
            (json!({ "silent_nodes": [2] }), "no response from node 2"),
            (
                json!({ "silent_nodes": [2], "groups_without_room": [6] }),
                "no node has room for a replica of group 6",
            ),
        ];
        for (mut changes, reason) in cases {
            changes["settled"] = json!(false);
            let text = pending(&status(&changes), 0).unwrap();
            assert!(text.contains(reason), "{text}");
        }
    }

    #[test]
    fn status_names_sick_node_and_cause() {
        let stalled = json!({
            "node": 1, "status": "stalled", "cause": "disk-stalled", "detail": "its disk hangs", "may_lead": false,
            "is_ready": false,
        });
        let sick = status(&json!({"settled": false, "node_health": [stalled], "cordoned_nodes": [1, 2]}));
        assert_eq!(unsettled(&sick).unwrap(), "node 1 is stalled (disk-stalled)");
        let text = node_reports_table(&sick.nodes, &sick.health);
        for cell in [
            "  stalled (disk-stalled), cordoned\n",
            "  cordoned\n",
            "  its disk hangs\n",
        ] {
            assert!(text.contains(cell), "{text}");
        }
    }

    #[test]
    fn groups_table_names_nodes_and_sizes() {
        let group = json!({
            "id": 1, "leader_node": 1, "term": 2, "applied": 9, "slots": 4096, "streams": 12, "bytes": 1500,
            "replicas": [{"id": 4, "node": 1, "answers": true, "lag": 0}, {"id": 5, "node": 2, "answers": true, "lag": 3}],
        });
        let expected = "GROUP  LEADER  TERM  APPLIED  REPLICAS                   SLOTS  STREAMS  SIZE    MOVE\n\
                        1      node 1  2     9        node 1, node 2 (3 behind)  4096   12       1.5 kB";
        assert_eq!(groups_table(&[serde_json::from_value(group).unwrap()]), expected);
    }

    /// `weir cluster add` must not tell another machine to join such an address.
    #[test]
    fn loopback_addresses_are_recognized() {
        for address in ["127.0.0.1:4436", "127.0.1.1:1", "localhost:4436", "[::1]:4436"] {
            assert!(is_loopback(address), "{address}");
        }
        for address in [
            "10.0.0.1:4436",
            "weir-0.weir:4436",
            "[2001:db8::1]:4436",
            "localhost.example:1",
        ] {
            assert!(!is_loopback(address), "{address}");
        }
    }
}
