//! The reactions of an operator, by the admin API: add, remove and replace nodes.
//!
//! If the cluster refuses a command or is too slow, this is no error of the harness. The fault's evidence mentions it, and
//! the checkers judge the consequences.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

use super::stage::{Stage, names};
use crate::cluster::node::Ended;
use crate::cluster::{Cluster, Error, View};
use crate::history::Observation;

/// Time limit for a node to join, to leave, or to replace another.
const CHANGE_LIMIT: Duration = Duration::from_secs(60);

/// Time limit for a node to catch up after its start.
pub(super) const START_LIMIT: Duration = Duration::from_secs(45);

/// Time limit for a command to succeed.
const COMMAND_LIMIT: Duration = Duration::from_secs(60);

/// Time limit for earlier changes to finish.
const REST_LIMIT: Duration = Duration::from_secs(20);

/// Maximum lag of a replica that counts as caught up. Under load, some entries are always in flight.
const CAUGHT_UP_ENTRIES: u64 = 500;

/// How a node started on files that may be damaged.
#[derive(Debug)]
pub(super) enum Came {
    /// It serves, and has caught up with the others.
    Whole,
    /// It exited, and gave a reason.
    Refused(Ended),
    /// It serves, but cannot read its data.
    Sick(String),
    /// It serves, but has not caught up. The end of the run shows whether it ever does.
    Behind(String),
}

/// For each group, the index up to which it has applied its log.
type Marks = BTreeMap<u64, u64>;

/// The current marks, as seen by nodes other than `but`.
pub(super) async fn marks(cluster: &Cluster, but: &[u32]) -> Marks {
    let view = cluster.view_of_others(but).await;
    let groups = view.map(|view| view.groups).unwrap_or_default();
    groups.iter().map(|group| (group.id, group.applied)).collect()
}

/// Waits until all groups and the meta group have leaders on other nodes. Then a majority without these nodes has
/// everything that was acknowledged.
pub(super) async fn wait_led_by_others(stage: &Stage, ids: &[u32]) -> bool {
    let is_other = |view: &View, member: Option<u64>| {
        let number = member.and_then(|member| view.number(member));
        number.is_some_and(|number| !ids.contains(&number))
    };
    let are_led = async || {
        let Ok(view) = stage.cluster.view_of_others(ids).await else {
            return false;
        };
        let mut leaders = view.groups.iter().map(|group| group.leader_node);
        leaders.all(|leader| is_other(&view, leader)) && is_other(&view, view.meta_leader)
    };
    stage.until(START_LIMIT, are_led).await
}

/// Waits until a restarted node has reached these marks, has exited, or cannot read its data.
pub(super) async fn wait_whole(stage: &Stage, id: u32, marks: &Marks) -> Came {
    let mut last = Came::Behind("it was not asked".to_owned());
    let is_decided = async || {
        last = look(&stage.cluster, id, marks).await;
        matches!(last, Came::Whole | Came::Refused(_))
    };
    stage.until(START_LIMIT, is_decided).await;
    last
}

async fn look(cluster: &Cluster, id: u32, marks: &Marks) -> Came {
    {
        let mut held = cluster.node(id).hold().await;
        if held.pid().is_none() {
            let mut ends = held.take_ends();
            return match ends.pop() {
                Some(ended) if ended.is_refusal() => Came::Refused(ended),
                Some(ended) => {
                    let said = ended.to_string();
                    // A crash is an error, whatever state the files are in.
                    held.put_back(ended);
                    Came::Sick(said)
                }
                None => Came::Sick("it does not run".to_owned()),
            };
        }
    }
    let admin = cluster.admin(id);
    if let Err(error) = admin.ready().await {
        return Came::Behind(error.to_string());
    }
    let Ok(view) = cluster.view_of_others(&[id]).await else {
        return Came::Behind("no other node answers".to_owned());
    };
    // A node with a lost disk is listed as two members until the old one is removed. Only the new one has replicas here.
    let Some(member) = view.members_of(id).rfind(|member| member.state != "lost") else {
        return Came::Behind("the others do not know it".to_owned());
    };
    for group in view.groups_on(member.id) {
        match admin.state_hash(group.id).await {
            Ok(Some(state)) if state.applied >= marks.get(&group.id).copied().unwrap_or_default() => {}
            Ok(Some(state)) => return Came::Behind(format!("group {} is at {}", group.id, state.applied)),
            Ok(None) => return Came::Behind("it knows no hashes".to_owned()),
            Err(error) if error.to_string().contains("cannot be read") => return Came::Sick(error.to_string()),
            Err(error) => return Came::Behind(error.to_string()),
        }
    }
    Came::Whole
}

/// Replaces a node that did not start properly, and describes the result. A node that cannot read its data is stopped
/// first.
pub(super) async fn mend(stage: &mut Stage, id: u32, came: &Came) -> Result<String, Error> {
    let name = names(&[id]).concat();
    match came {
        Came::Whole => {
            stage.spoiled.remove(&id);
            Ok(format!("{name} serves all"))
        }
        Came::Behind(why) => Ok(format!("{name} is behind: {why}")),
        Came::Refused(ended) => {
            let how = replace(stage, id).await?;
            Ok(format!("{name} refused ({}), {how}", ended.last_line))
        }
        Came::Sick(why) => {
            let how = replace(stage, id).await?;
            Ok(format!("{name} is sick ({why}), {how}"))
        }
    }
}

/// Gives up a node's disk. The node returns with an empty one; if there is a spare node, that one replaces it first.
/// Describes the result.
pub(super) async fn replace(stage: &mut Stage, id: u32) -> Result<String, Error> {
    let spare = spare(stage).filter(|_| stage.rng.bool());
    let open = stage.begin("replace", names(&[id]));
    stage.cluster.node(id).empty().await?;
    let mut said = Vec::new();
    if let Some(spare) = spare {
        let view = stage.cluster.view_of_others(&[id]).await;
        let old: Vec<u64> = view
            .iter()
            .flat_map(|view| view.members_of(id))
            .map(|old| old.id)
            .collect();
        said.push(join(stage, spare).await?);
        for old in old {
            said.push(take_over(stage, &[id], old, spare).await);
        }
        stage.last(true).await;
    }
    said.push(join(stage, id).await?);
    if let Some(spare) = spare {
        said.push(send_away(stage, spare).await?);
    }
    stage.spoiled.remove(&id);
    let said = said.join("; ");
    stage.end(open, true, said.clone());
    Ok(said)
}

/// The spare node, if there is one.
pub(super) fn spare(stage: &Stage) -> Option<u32> {
    let id = stage.cluster.size() + 1;
    (stage.cluster.nodes().len() >= id as usize).then_some(id)
}

/// Starts a node on an empty disk. Waits until it is a member and no replica has to move, and removes members that had its
/// address before.
pub(super) async fn join(stage: &Stage, id: u32) -> Result<String, Error> {
    let name = names(&[id]).concat();
    stage.cluster.start_node(id).await?;
    let mut member = None;
    let is_in = async || {
        member = settled_member(stage, id).await;
        member.is_some()
    };
    stage.until(CHANGE_LIMIT, is_in).await;
    let Some(member) = member else {
        return Ok(format!("{name} has not joined after {CHANGE_LIMIT:?}"));
    };
    let mut said = format!("{name} joined as node {member}");
    let view = stage.cluster.view_of_others(&[id]).await;
    let others = view.iter().flat_map(|view| view.members_of(id));
    for old in others.map(|old| old.id).filter(|old| *old != member) {
        said.push_str(match remove(stage, &[], old).await {
            true => ", its forerunner was removed",
            false => ", its forerunner could not be removed",
        });
    }
    Ok(said)
}

/// The active member that a node is, if the cluster is settled.
pub(super) async fn settled_member(stage: &Stage, id: u32) -> Option<u64> {
    let view = stage.cluster.view_of_others(&[id]).await.ok()?;
    let member = view.members_of(id).rfind(|member| member.state == "active")?;
    view.settled.then_some(member.id)
}

/// Empties the disks of nodes, and lets them [`join`] together.
pub(super) async fn join_all(stage: &Stage, ids: &[u32]) -> Result<Vec<String>, Error> {
    for id in ids {
        stage.cluster.node(*id).empty().await?;
    }
    for id in ids {
        stage.cluster.start_node(*id).await?;
    }
    let mut said = Vec::new();
    for id in ids {
        said.push(join(stage, *id).await?);
    }
    Ok(said)
}

/// Lets a node replace a member, and removes that member.
pub(super) async fn take_over(stage: &Stage, but: &[u32], old: u64, new: u32) -> String {
    let ordered = async || {
        let Some(with) = active(stage, but, new).await else {
            return false;
        };
        order(
            stage,
            but,
            &format!("/v1/cluster/nodes/{old}/replace"),
            &json!({ "with": with }),
        )
        .await
    };
    if !stage.until(CHANGE_LIMIT, ordered).await {
        return format!("nobody let n{new} take over from node {old}");
    }
    match remove(stage, but, old).await {
        true => format!("n{new} took over from node {old}"),
        false => format!("n{new} has not taken over from node {old} after {CHANGE_LIMIT:?}"),
    }
}

/// The active member that a node is.
pub(super) async fn active(stage: &Stage, but: &[u32], id: u32) -> Option<u64> {
    let view = stage.cluster.view_of_others(but).await.ok()?;
    let mut active = view.members_of(id).filter(|member| member.state == "active");
    active.next_back().map(|member| member.id)
}

/// Removes a node: decommissions it, waits until it is empty, removes it, and stops it. Its disk is empty afterwards.
pub(super) async fn send_away(stage: &Stage, id: u32) -> Result<String, Error> {
    let view = stage.cluster.view_of_others(&[id]).await;
    let members: Vec<u64> = view
        .iter()
        .flat_map(|view| view.members_of(id))
        .map(|member| member.id)
        .collect();
    let mut gone = true;
    for member in members {
        gone &= decommission(stage, &[id], member).await && remove(stage, &[id], member).await;
    }
    if !gone {
        return Ok(format!("n{id} could not be sent away within {CHANGE_LIMIT:?}"));
    }
    stage.cluster.node(id).empty().await?;
    Ok(format!("n{id} was sent away"))
}

/// Decommissions a member, and waits until it has no replicas left.
pub(super) async fn decommission(stage: &Stage, but: &[u32], member: u64) -> bool {
    let path = format!("/v1/cluster/nodes/{member}/decommission");
    if !stage
        .until(CHANGE_LIMIT, async || order(stage, but, &path, &json!({})).await)
        .await
    {
        return false;
    }
    stage
        .until(CHANGE_LIMIT, async || may_go(stage, but, member).await)
        .await
}

/// Whether nothing prevents the removal of a member.
async fn may_go(stage: &Stage, but: &[u32], member: u64) -> bool {
    let Ok(view) = stage.cluster.view_of_others(but).await else {
        return false;
    };
    let found = view.members.iter().find(|known| known.id == member);
    found.is_some_and(|found| found.state == "removed" || found.in_the_way.as_ref().is_some_and(Vec::is_empty))
}

/// Removes a member permanently, as soon as this is possible.
pub(super) async fn remove(stage: &Stage, but: &[u32], member: u64) -> bool {
    let path = format!("/v1/cluster/nodes/{member}/remove");
    let removed = async || may_go(stage, but, member).await && order(stage, but, &path, &json!({})).await;
    stage.until(CHANGE_LIMIT, removed).await
}

/// Sends a command to the nodes in turn, except for those in `but`. Returns whether one accepted it.
pub(super) async fn order(stage: &Stage, but: &[u32], path: &str, body: &Value) -> bool {
    for node in stage.cluster.nodes().iter().filter(|node| !but.contains(&node.id)) {
        if node.hold().await.is_up() && stage.cluster.admin(node.id).order(path, body).await.is_ok() {
            return true;
        }
    }
    false
}

/// Repeats a command of `weir cluster` until it succeeds, as a node may still be starting. Records and returns whether it did.
pub(crate) async fn demand(stage: &Stage, id: u32, args: &[&str]) -> bool {
    demand_output(stage, id, args).await.is_some()
}

/// Like [`demand`], but returns what the command has printed.
pub(crate) async fn demand_output(stage: &Stage, id: u32, args: &[&str]) -> Option<String> {
    let mut said = String::new();
    let succeeds = async || {
        let result = stage.cluster.node(id).operate(args).await;
        let passed = result.is_ok();
        said = result.unwrap_or_else(|error| error.to_string());
        passed
    };
    let (passed, command) = (stage.until(COMMAND_LIMIT, succeeds).await, args.join(" "));
    let output = passed.then(|| said.clone());
    stage.observe(id, Observation::Command { command, passed, said });
    output
}

/// Waits until every replica has all entries of its leader. No client may write.
pub(super) async fn wait_level(stage: &Stage) {
    let is_level = async || {
        let view = stage.cluster.view().await;
        view.is_ok_and(|view| {
            let mut replicas = view.groups.iter().flat_map(|group| &group.replicas);
            view.settled && replicas.all(|replica| replica.lag == Some(0))
        })
    };
    stage.until(START_LIMIT, is_level).await;
}

/// Waits until earlier changes are finished: all members have joined, and the cluster is settled. No other disk may be lost before.
pub(super) async fn wait_at_rest(stage: &Stage) -> bool {
    let is_at_rest = async || {
        let Ok(view) = stage.cluster.view().await else {
            return false;
        };
        let lags = view
            .groups
            .iter()
            .flat_map(|group| &group.replicas)
            .map(|replica| replica.lag);
        let has_spare = spare(stage).is_some_and(|spare| view.members_of(spare).next().is_some());
        let has_all = stage.cluster.absent_member(&view.members).is_none();
        view.settled && has_all && !has_spare && lags.flatten().all(|lag| lag < CAUGHT_UP_ENTRIES)
    };
    !stage.is_over() && stage.until(REST_LIMIT, is_at_rest).await
}

/// Restarts nodes with damaged files once the others have leaders, and reacts to each as an operator would. Describes the
/// results.
pub(super) async fn bring_back(stage: &mut Stage, ids: &[u32]) -> Result<Vec<String>, Error> {
    let mut said = Vec::new();
    let are_led = wait_led_by_others(stage, ids).await;
    stage.last(true).await;
    if !are_led {
        said.push("the others do not lead everything".to_owned());
    }
    let marks = marks(&stage.cluster, ids).await;
    for id in ids {
        stage.cluster.start_node(*id).await?;
    }
    for id in ids {
        let came = wait_whole(stage, *id, &marks).await;
        said.push(mend(stage, *id, &came).await?);
    }
    Ok(said)
}
