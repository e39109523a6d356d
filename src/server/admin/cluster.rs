//! Reads the state of the cluster. Every node reports on the whole cluster.

use weir_admin_api::cluster::{GroupSize, LastPoint, Status};
use weir_admin_api::groups::{Group, Groups, Move, ReplicaHash, Splits};
use weir_admin_api::nodes::{self, Nodes};
use weir_admin_api::repair::Scrub;
use weir_admin_api::routes;
use weir_cluster::meta::GroupId;
use weir_cluster::{ClusterStatus, Health};

use super::convert::Convert as _;
use super::problem::Problem;
use super::routing::{Call, Routes};
use super::{credentials, refusals};

pub(super) fn add_to(router: &mut Routes) {
    router.add(splits);
    router.add(status);
    router.add(nodes);
    router.add(groups);
    router.add(scrub_progress);
    router.add(hash);
}

/// The main part of the status. Removed nodes count as joined, as the configuration may still list them.
fn overview(cluster: ClusterStatus, health: Health, configured_nodes: usize) -> Status {
    let missing_nodes = configured_nodes.saturating_sub(cluster.nodes.len());
    Status {
        cluster: cluster.cluster,
        answered_by: cluster.answered_by,
        version: cluster.version,
        cluster_version: cluster.cluster_version,
        meta_leader: cluster.meta_leader,
        groups: cluster.groups,
        groups_without_leader: cluster.groups_without_leader,
        groups_without_room: health.groups_without_room,
        moves: cluster.moves,
        wanted_replicas: cluster.wanted_replicas,
        replication_factor: cluster.replication_factor,
        nodes: cluster.nodes.convert(),
        silent_nodes: Vec::from_iter(cluster.silent_nodes),
        unfit_leaders: Vec::from_iter(cluster.unfit_leaders),
        settled: cluster.settled && missing_nodes == 0,
        missing_nodes,
        problems: health.problems.convert(),
        warnings: health.warnings,
        tier_warnings: health.tier_warnings,
        waits: health.waits.convert(),
        work: health.work.convert(),
        differing_settings: health.differing_settings,
        requires_auth: health.requires_auth,
        recovery: health.recovery.convert(),
        ..Status::default()
    }
}

async fn status(call: Call<routes::GetCluster>, _: ()) -> Result<Status, Problem> {
    let node = call.node()?;
    credentials::publish_warnings(node, &call.admin.metrics.render_recorded().await);
    let sizes = node.group_sizes().await;
    let (cluster, published_warnings, refused) =
        tokio::join!(node.status(), node.published_warnings(), refusals::gather(node));
    let mut health = node.health();
    if let Some(warning) = node.majority_warning(&cluster, &health.problems) {
        health.warnings.insert(0, warning);
    }
    health.warnings.extend(published_warnings);
    let group_sizes = sizes.into_iter().map(|(group, size)| GroupSize {
        group,
        streams: size.streams,
        bytes: size.bytes,
    });
    let state = node.states().borrow().clone();
    let splits = if node.is_splitting(&state) {
        Some(node.splits().await.convert())
    } else {
        None
    };
    let backed_up_at = state.backed_up_at();
    Ok(Status {
        splits,
        health: health_of_nodes(node, &health),
        tier: node.tier().convert(),
        backed_up_at: (backed_up_at > 0).then_some(backed_up_at),
        last_point: state.last_point().map(|point| LastPoint {
            completed_at: point.completed_at,
            age_seconds: node.now_seconds().saturating_sub(point.completed_at),
            interval_seconds: point.interval,
            full_due_at: point.full_due_at,
        }),
        group_sizes: group_sizes.collect(),
        refused,
        ..overview(cluster, health, call.admin.readiness.configured_nodes())
    })
}

async fn nodes(call: Call<routes::ListNodes>, _: ()) -> Result<Nodes, Problem> {
    let node = call.node()?;
    Ok(Nodes {
        nodes: node.nodes().convert(),
        health: health_of_nodes(node, &node.health()),
    })
}

/// A node's own status does not show its cordon while it is sick or silent.
fn health_of_nodes(node: &weir_cluster::Admin, health: &Health) -> nodes::Health {
    let state = node.states().borrow().clone();
    nodes::Health {
        node_health: health.node_health.clone().convert(),
        cordoned_nodes: state.cordoned_nodes().iter().map(|node| node.0).collect(),
    }
}

async fn groups(call: Call<routes::ListGroups>, _: ()) -> Result<Groups, Problem> {
    let node = call.node()?;
    let sizes = node.group_sizes().await;
    let state = node.states().borrow().clone();
    let slots = state.slot_counts();
    let move_of = |id| {
        let info = state.groups().get(&id)?;
        let change = info.change?;
        let from = info.replicas.iter().find(|replica| Some(replica.id) == change.from);
        Some(Move {
            from_node: from.map(|from| from.node.0),
            to_node: change.to.map(|to| to.node.0),
        })
    };
    let groups = node.groups().await.into_iter().map(|group| Group {
        id: group.id,
        leader: group.leader,
        leader_node: group.leader_node,
        term: group.term,
        applied: group.applied,
        replicas: group.replicas.convert(),
        change: group.change,
        r#move: move_of(GroupId(group.id)),
        slots: slots.get(&GroupId(group.id)).copied().unwrap_or_default(),
        parent: state.splits().parents.get(&GroupId(group.id)).map(|parent| parent.0),
        streams: sizes.get(&group.id).map(|size| size.streams),
        bytes: sizes.get(&group.id).map(|size| size.bytes),
    });
    Ok(Groups {
        groups: groups.collect(),
    })
}

async fn splits(call: Call<routes::GetSplits>, _: ()) -> Result<Splits, Problem> {
    let node = call.node()?;
    // Another node may just have accepted a request. Without a majority, the last known state is shown.
    node.confirm_state().await;
    Ok(node.splits().await.convert())
}

async fn scrub_progress(call: Call<routes::GetScrub>, _: ()) -> Result<Scrub, Problem> {
    let nodes = call.node()?.scrub_progress().await.convert();
    Ok(Scrub { nodes })
}

async fn hash(call: Call<routes::GetGroupHash>, _: ()) -> Result<ReplicaHash, Problem> {
    let group = call.id()?;
    Ok(call.node()?.state_hash(group).await?.convert())
}

#[cfg(test)]
mod tests {
    use weir_cluster::NodeStatus;

    use super::*;

    #[test]
    fn status_is_unsettled_until_configured_nodes_join() {
        let node = |id| NodeStatus {
            id,
            uuid: String::new(),
            peer_address: String::new(),
            client_address: String::new(),
            admin_address: String::new(),
            zone: String::new(),
            state: "active".to_owned(),
            answers: true,
            replicas: 1,
            votes_in_meta_group: true,
            in_the_way: None,
            surveyed: None,
        };
        let settled = |nodes: u64, configured_nodes| {
            let cluster = ClusterStatus {
                cluster: String::new(),
                answered_by: 1,
                version: 1,
                cluster_version: 1,
                meta_leader: Some(1),
                groups: 1,
                groups_without_leader: Vec::new(),
                silent_nodes: [].into(),
                unfit_leaders: [].into(),
                moves: 0,
                wanted_replicas: 1,
                replication_factor: 3,
                settled: true,
                nodes: (1..=nodes).map(node).collect(),
            };
            overview(cluster, Health::default(), configured_nodes).settled
        };
        assert!(!settled(1, 3) && !settled(2, 3));
        assert!(settled(3, 3) && settled(1, 0) && settled(4, 3));
    }
}
