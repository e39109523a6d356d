//! `weir cluster recover`: continues with the nodes that respond.

use std::time::{Duration, Instant, UNIX_EPOCH};

use clap::Args;
use tokio::time::timeout;
use weir_admin_api::recovery::{DroppedGroup, GroupPlan, Recovery, RecoveryPlan, RecoveryProgress, RecoveryRequest};
use weir_admin_api::repair::ReplicaProblem;
use weir_admin_api::routes;
use weir_server::exit::Exit;

use super::api;
use super::show::numbers;
use super::{tier_repair, wait};
use crate::client::{ApiClient, ClientError, print_stderr, report};
use crate::confirm::confirm;
use crate::format::table;

/// For this long, the status may still show the problem of a replica that the plan has dropped.
const STUCK_TIMEOUT: Duration = Duration::from_secs(5);

const CHECK_TIMEOUT: Duration = Duration::from_secs(30);

/// Continue with the nodes that respond, after the loss of a majority or a restore from snapshots.
#[derive(Debug, Args)]
pub(super) struct RecoverArgs {
    /// Only show the plan
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short, conflicts_with = "dry_run")]
    yes: bool,
    /// The ids of the lost nodes, such as 2,3; the command refuses unless exactly these nodes are unreachable
    #[arg(long, value_name = "NODES", value_delimiter = ',')]
    lost: Vec<u64>,
    /// Allow dropping the streams and subscriptions of groups that have no surviving replica
    #[arg(long)]
    drop_lost_groups: bool,
    /// If replicas conflict, continue from the replica on this node
    #[arg(long, value_name = "NODE")]
    prefer: Option<u64>,
    /// Turn a copy of a cluster into a separate cluster, with a new id and its own folder in the cold tier
    #[arg(long)]
    as_copy: bool,
}

fn time(seconds: u64) -> String {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(seconds)).to_string()
}

/// The lines of `weir cluster status`.
pub(super) fn lines(recovery: &Recovery) -> String {
    let origin = recovery
        .copied_from
        .as_ref()
        .map(|cluster| format!(", as a copy of {cluster}"));
    let mut lines = format!("recovered     {}{}\n", time(recovery.at), origin.unwrap_or_default());
    for DroppedGroup { group, at } in &recovery.dropped_groups {
        lines += &format!(
            "dropped       streams and subscriptions of group {group}, {}\n",
            time(*at)
        );
    }
    lines
}

fn row(plan: &GroupPlan) -> [String; 5] {
    let none = || "-".to_owned();
    let replica = plan.continues.as_ref();
    let source = match (replica, plan.from_parent) {
        (None, _) => none(),
        (Some(replica), None) => format!("node {}", replica.node),
        (Some(replica), Some(parent)) => format!("group {parent} on node {}", replica.node),
    };
    let mut loss = match plan.loss.as_str() {
        "recent-writes" => "later writes, if any".to_owned(),
        "some-streams" => "SOME STREAMS, and later writes".to_owned(),
        "all-streams" => "ALL STREAMS".to_owned(),
        other => other.to_owned(),
    };
    for aside in &plan.set_aside {
        loss += &format!("; what only node {} has, up to entry {}", aside.node, aside.last_index);
    }
    let written_at_ms = replica.and_then(|replica| replica.written_at_ms);
    [
        if plan.group == 0 {
            "meta".to_owned()
        } else {
            plan.group.to_string()
        },
        source,
        replica.map_or_else(none, |replica| replica.last_index.to_string()),
        written_at_ms.map_or_else(none, |at_ms| time(at_ms / 1000)),
        loss,
    ]
}

fn describe(plan: &RecoveryPlan, as_copy: bool) -> String {
    let mut lines = vec![format!("survivors     {}", numbers(&plan.survivors))];
    if !plan.lost_nodes.is_empty() {
        lines.push(format!(
            "lost nodes    {}, which are removed",
            numbers(&plan.lost_nodes)
        ));
    }
    if !plan.rolled_back_nodes.is_empty() {
        lines.push(format!("went back     {}", numbers(&plan.rolled_back_nodes)));
    }
    for (node, address) in &plan.peer_addresses {
        let fate = if plan.lost_nodes.contains(node) {
            "is lost"
        } else {
            "continues"
        };
        lines.push(format!("node {node:<8} {address} {fate}"));
    }
    if let Some(version) = plan.switches_to_version {
        lines.push(format!("version       switches to {version}"));
    }
    if plan.groups.iter().any(|group| !group.set_aside.is_empty()) {
        lines.push(
            "conflicts     the files of conflicting replicas are kept; --prefer NODE continues from that \
             node instead"
                .to_owned(),
        );
    }
    if as_copy {
        lines.push("cluster       gets a new id, and copies its objects to a folder of its own".to_owned());
    }
    lines.push("streams       get new incarnations".to_owned());
    lines.extend(plan.drops.iter().map(|dropped| format!("drops         {dropped}")));
    lines.extend(plan.notes.iter().map(|note| format!("note          {note}")));
    let rows = Vec::from_iter(plan.groups.iter().map(row));
    let heading = ["GROUP", "CONTINUES FROM", "LAST ENTRY", "LAST WRITE", "LOSES"];
    format!("{}\n\n{}", lines.join("\n"), table(heading, &rows))
}

pub(super) async fn recover(client: &ApiClient, args: &RecoverArgs, json: bool) -> Result<(), ClientError> {
    let mut request = RecoveryRequest {
        dry_run: true,
        lost_nodes: args.lost.clone(),
        drop_groups: Vec::new(),
        prefer: args.prefer,
        as_copy: args.as_copy,
    };
    let (value, plan) = api::long_post(client, routes::RecoverCluster, &request).await?;
    if args.dry_run {
        return report(json, &value, &describe(&plan, args.as_copy));
    }
    print_stderr(format_args!("{}\n", describe(&plan, args.as_copy)));
    if !plan.dropped_groups.is_empty() && !args.drop_lost_groups {
        return Err(ClientError::Argument(format!(
            "nothing was changed: streams and subscriptions of group {} have no surviving replica. Start a \
             node that has a replica, or add --drop-lost-groups",
            numbers(&plan.dropped_groups)
        )));
    }
    if !args.yes {
        confirm("Continue with these nodes? The lost nodes can never return with their data.")?;
    }
    // The server refuses if more is lost by now than was shown.
    request.dry_run = false;
    request.lost_nodes = plan.lost_nodes;
    request.drop_groups = plan.dropped_groups;
    let (value, applied) = api::long_post(client, routes::RecoverCluster, &request).await?;
    for note in applied.notes.iter().filter(|note| !plan.notes.contains(note)) {
        print_stderr(format_args!("weir: {note}"));
    }
    let pending = |progress: &RecoveryProgress| match &progress.recovery {
        Some(recovery) if recovery.count >= applied.count && recovery.is_finished => progress.refusal.clone(),
        Some(recovery) if recovery.count >= applied.count => {
            Some(format!("waiting for group {}", numbers(&recovery.waiting_groups)))
        }
        _ => Some("this node has not applied the recovery plan yet".to_owned()),
    };
    let mut stuck_since = None;
    let poll = async || progress(client, applied.count, &mut stuck_since).await;
    wait::until(client, poll, pending).await?;
    let text = "the cluster is recovered, and serves again. Nodes with empty data directories can join it";
    report(json, &value, text)?;
    check_tier(client).await
}

/// Fails if the recovery with this count waits for a replica whose damage cannot be repaired.
async fn progress(
    client: &ApiClient,
    count: u64,
    stuck_since: &mut Option<Instant>,
) -> Result<RecoveryProgress, ClientError> {
    let (_, progress) = api::get(client, routes::GetRecovery).await?;
    let is_unfinished = |recovery: &Recovery| recovery.count >= count && !recovery.is_finished;
    if !progress.recovery.as_ref().is_some_and(is_unfinished) {
        return Ok(progress);
    }
    let (_, status) = api::get(client, routes::GetCluster).await?;
    let is_obstacle = |problem: &&ReplicaProblem| {
        problem.is_damage() && problem.repair_error.is_some() && status.groups_without_leader.contains(&problem.group)
    };
    let Some(problem) = status.problems.iter().find(is_obstacle) else {
        *stuck_since = None;
        return Ok(progress);
    };
    if stuck_since.get_or_insert_with(Instant::now).elapsed() < STUCK_TIMEOUT {
        return Ok(progress);
    }
    Err(ClientError::Incomplete {
        summary: format!("the recovery cannot finish. Repeat the command for a new plan: {problem}"),
        exit: Exit::Failed,
    })
}

/// The plan knows nothing of the bucket, from which the old nodes or a copy's original may have deleted objects.
async fn check_tier(client: &ApiClient) -> Result<(), ClientError> {
    let (_, status) = api::get(client, routes::GetCluster).await?;
    if status.tier.is_none() {
        return Ok(());
    }
    print_stderr(format_args!("weir: checking the bucket"));
    let cause = match timeout(CHECK_TIMEOUT, tier_repair::losses(client)).await {
        Ok(Ok(None)) => return Ok(()),
        Ok(Ok(Some(losses))) => {
            return Err(ClientError::Incomplete {
                summary: format!(
                    "the cluster is recovered, but its bucket lacks {losses}: see `weir cluster tier lost`"
                ),
                exit: Exit::Failed,
            });
        }
        Ok(Err(error)) => error.to_string(),
        Err(_) => "the check timed out".to_owned(),
    };
    print_stderr(format_args!(
        "weir: cannot check the bucket now; run `weir cluster tier lost` later: {cause}"
    ));
    Ok(())
}
