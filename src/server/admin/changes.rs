//! Requests that change the cluster. Any node accepts one, and forwards it to the node that applies it.

use weir_admin_api::cluster::{Promoted, SetAuth, Upgraded};
use weir_admin_api::groups::{MoveBegun, MoveReplica, SplitAccepted, SplitTo, Transfer, TransferBegun};
use weir_admin_api::nodes::{NodeChanged, Replace, Replacement};
use weir_admin_api::repair::{Erase, Erasure, Scrub};
use weir_admin_api::{NoArguments, Route, routes};
use weir_cluster::meta::{Command, GroupId, NodeId, ReplaceNode, ReplicaId, StartMove};

use super::problem::{Code, Problem};
use super::routing::{Call, Routes};

pub(super) fn add_to(router: &mut Routes) {
    router.add(upgrade);
    router.add(promote);
    router.add(set_auth);
    router.add(scrub);
    router.add(erase);
    router.add(split_to);
    router.add(cancel_splits);
    router.add(split);
    router.add(transfer);
    router.add(move_replica);
    router.add(cordon);
    router.add(uncordon);
    router.add(decommission);
    router.add(activate);
    router.add(remove);
    router.add(replace);
}

async fn transfer(call: Call<routes::TransferLeadership>, request: Transfer) -> Result<TransferBegun, Problem> {
    let group = call.id()?;
    call.node()?.leaders.transfer(group, request.node).await?;
    let pinned = call.node()?.leaders.pinned_leader(group) == Some(request.node);
    Ok(TransferBegun {
        group,
        node: request.node,
        pinned,
    })
}

async fn move_replica(call: Call<routes::MoveReplica>, request: MoveReplica) -> Result<MoveBegun, Problem> {
    let group = call.id()?;
    let from = match (request.from_replica, request.from_node) {
        (Some(_), Some(_)) => {
            let detail = "give either from_replica or from_node, not both";
            return Err(Problem::new(Code::InvalidRequest, detail));
        }
        (Some(replica), None) => Some(replica),
        (None, Some(from)) => Some(replica_on(call.node()?, group, from).await?),
        (None, None) => None,
    };
    let command = StartMove {
        group: GroupId(group),
        from: from.map(ReplicaId),
        to: request.to_node.map(NodeId),
    };
    let outcome = call.node()?.control.execute(command).await?;
    Ok(MoveBegun {
        group,
        from_replica: from,
        to_replica: outcome.reply.to.map(|replica| replica.id.0),
        to_node: request.to_node,
        version: outcome.version,
    })
}

async fn replica_on(admin: &weir_cluster::Admin, group: u64, node: u64) -> Result<u64, Problem> {
    let unknown = |text: String| Problem::new(Code::Unknown, text);
    let groups = admin.overview.groups().await;
    let status = groups.iter().find(|status| status.id == group);
    let status = status.ok_or_else(|| unknown(format!("there is no group {group}")))?;
    let replica = status.replicas.iter().find(|replica| replica.node == node);
    let replica = replica.ok_or_else(|| unknown(format!("group {group} has no replica on node {node}")))?;
    Ok(replica.id)
}

async fn upgrade(call: Call<routes::UpgradeCluster>, _: NoArguments) -> Result<Upgraded, Problem> {
    let cluster_version = call.node()?.control.upgrade().await?;
    Ok(Upgraded { cluster_version })
}

async fn promote(call: Call<routes::PromoteCluster>, _: NoArguments) -> Result<Promoted, Problem> {
    let was_copy = call.node()?.control.promote().await?;
    Ok(Promoted { was_copy })
}

async fn set_auth(call: Call<routes::SetAuth>, request: SetAuth) -> Result<SetAuth, Problem> {
    call.node()?.settings.set_auth_optional(!request.required).await?;
    Ok(request)
}

async fn scrub(call: Call<routes::StartScrub>, _: NoArguments) -> Result<Scrub, Problem> {
    let nodes = call.node()?.jobs.start_scrub().await;
    Ok(Scrub { nodes })
}

async fn erase(call: Call<routes::Erase>, request: Erase) -> Result<Erasure, Problem> {
    Ok(call.node()?.jobs.erase(request.id).await)
}

async fn split(call: Call<routes::SplitGroup>, _: NoArguments) -> Result<SplitAccepted, Problem> {
    let version = call.node()?.splits.split(call.id()?).await?;
    Ok(SplitAccepted { version })
}

async fn split_to(call: Call<routes::SplitGroups>, request: SplitTo) -> Result<SplitAccepted, Problem> {
    let version = call.node()?.splits.split_to(request.groups).await?;
    Ok(SplitAccepted { version })
}

async fn cancel_splits(call: Call<routes::CancelSplits>, _: NoArguments) -> Result<SplitAccepted, Problem> {
    let version = call.node()?.splits.cancel_splits().await?;
    Ok(SplitAccepted { version })
}

async fn cordon(call: Call<routes::CordonNode>, _: NoArguments) -> Result<NodeChanged, Problem> {
    let id = call.id()?;
    let version = call.node()?.leaders.cordon(id).await?;
    Ok(NodeChanged { node: id, version })
}

async fn uncordon(call: Call<routes::UncordonNode>, _: NoArguments) -> Result<NodeChanged, Problem> {
    let id = call.id()?;
    let version = call.node()?.leaders.uncordon(id).await?;
    Ok(NodeChanged { node: id, version })
}

async fn decommission(call: Call<routes::DecommissionNode>, _: NoArguments) -> Result<NodeChanged, Problem> {
    change_node(call, Command::SetDraining).await
}

async fn activate(call: Call<routes::ActivateNode>, _: NoArguments) -> Result<NodeChanged, Problem> {
    change_node(call, Command::SetActive).await
}

async fn remove(call: Call<routes::RemoveNode>, _: NoArguments) -> Result<NodeChanged, Problem> {
    change_node(call, Command::RemoveNode).await
}

async fn change_node(call: Call<impl Route>, command: fn(NodeId) -> Command) -> Result<NodeChanged, Problem> {
    let id = call.id()?;
    let version = call.node()?.control.execute(command(NodeId(id))).await?.version;
    Ok(NodeChanged { node: id, version })
}

async fn replace(call: Call<routes::ReplaceNode>, request: Replace) -> Result<Replacement, Problem> {
    let id = call.id()?;
    let command = ReplaceNode {
        old: NodeId(id),
        new: NodeId(request.with),
    };
    let outcome = call.node()?.control.execute(command).await?;
    let groups: Vec<u64> = outcome.reply.iter().map(|group| group.0).collect();
    Ok(Replacement {
        node: id,
        with: request.with,
        groups,
        version: outcome.version,
    })
}
