//! Reads the state of the cluster. Every node reports on the whole cluster.

use weir_admin_api::cluster::{GroupSize, Status};
use weir_admin_api::groups::{Groups, ReplicaHash, Splits};
use weir_admin_api::nodes::Nodes;
use weir_admin_api::repair::Scrub;
use weir_admin_api::routes;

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

async fn status(call: Call<routes::GetCluster>, _: ()) -> Result<Status, Problem> {
    let node = call.node()?;
    credentials::publish_warnings(node, &call.admin.metrics.render_recorded().await);
    let sizes = node.policies.group_sizes().await;
    let (mut status, published_warnings, refused) = tokio::join!(
        node.overview.status(),
        node.samples.published_warnings(),
        refusals::gather(node)
    );
    status.warnings.extend(published_warnings);
    let group_sizes = sizes.into_iter().map(|(group, size)| GroupSize {
        group,
        streams: size.streams,
        bytes: size.bytes,
    });
    Ok(Status {
        group_sizes: group_sizes.collect(),
        refused,
        ..status
    })
}

async fn nodes(call: Call<routes::ListNodes>, _: ()) -> Result<Nodes, Problem> {
    let node = call.node()?;
    Ok(Nodes {
        nodes: node.overview.nodes(),
        health: node.overview.health(),
    })
}

async fn groups(call: Call<routes::ListGroups>, _: ()) -> Result<Groups, Problem> {
    let node = call.node()?;
    let sizes = node.policies.group_sizes().await;
    let mut groups = node.overview.groups().await;
    for group in &mut groups {
        let size = sizes.get(&group.id);
        group.streams = size.map(|size| size.streams);
        group.bytes = size.map(|size| size.bytes);
    }
    Ok(Groups { groups })
}

async fn splits(call: Call<routes::GetSplits>, _: ()) -> Result<Splits, Problem> {
    let node = call.node()?;
    // Another node may just have accepted a request. Without a majority, the last known state is shown.
    node.control.confirm_state().await;
    Ok(node.splits.status().await)
}

async fn scrub_progress(call: Call<routes::GetScrub>, _: ()) -> Result<Scrub, Problem> {
    let nodes = call.node()?.jobs.scrub_progress().await;
    Ok(Scrub { nodes })
}

async fn hash(call: Call<routes::GetGroupHash>, _: ()) -> Result<ReplicaHash, Problem> {
    let group = call.id()?;
    Ok(call.node()?.local.state_hash(group).await?)
}
