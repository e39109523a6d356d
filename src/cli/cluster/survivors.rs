//! `backup --survivors`: copies what the nodes that respond have, without a majority.

use serde_json::{Value, json};
use weir_admin_api::backup::{PlanSurvivors, SurvivorsPlan};
use weir_admin_api::cluster::Status;
use weir_admin_api::recovery::{GroupPlan, SurvivingReplica};
use weir_admin_api::routes;
use weir_bucket::Folder;
use weir_cluster::{BackupTarget, Manifest};
use weir_server::exit::Exit;

use super::api;
use super::backup::{copy_group, describe};
use super::backup_bar::BackupBar;
use super::download::Download;
use super::show::numbers;
use super::sources::Sources;
use crate::client::{ApiClient, ClientError, report};
use crate::format::table;
use crate::progress::ProgressLine;

/// A group whose file is written.
struct Copied<'a> {
    plan: &'a GroupPlan,
    /// The last entry that the file includes.
    applied: Option<u64>,
}

/// Completes `manifest`, and writes the backup to `folder`. It is not recorded as the cluster's last backup.
pub(super) async fn backup(
    client: &ApiClient,
    status: &Status,
    folder: Folder,
    mut manifest: Manifest,
    prefer: Option<u64>,
    json: bool,
) -> Result<(), ClientError> {
    let (_, mut plan) = api::long_post(client, routes::PlanSurvivorBackup, &PlanSurvivors { prefer }).await?;
    if plan.groups.iter().all(|group| group.plan.continues.is_none()) {
        let text = "nothing was written: no node that responds has a replica of any group";
        return Err(ClientError::Unhealthy(text.to_owned()));
    }
    manifest.tokens = std::mem::take(&mut plan.tokens);
    manifest.provenance.is_of_survivors = true;
    let target = BackupTarget::begin(folder)?;
    let mut copied = Vec::new();
    let bar = BackupBar::new(plan.groups.iter().map(|group| (group.plan.group, None)));
    let written = async {
        for group in &plan.groups {
            let id = group.plan.group;
            let copy = async |client: &ApiClient, progress: &mut ProgressLine| {
                let download = Download::begin_survivor(client, id, &group.source).await?;
                let applied = download.applied;
                let copy = copy_group(download, &target, &manifest.cluster, id);
                let file = bar.during(client, id, progress, copy).await?;
                Ok((file, applied))
            };
            let sources = Sources::of_node(client, status.answered_by, &status.nodes, group.node);
            let (file, applied) = sources.with_long_retries().try_nodes(|_| true, copy).await?;
            manifest.groups.push(file);
            copied.push(Copied {
                plan: &group.plan,
                applied,
            });
        }
        Ok(target.finish(&mut manifest)?)
    };
    if let Err(error) = written.await {
        target.abandon();
        return Err(error);
    }
    let (mut value, text) = describe(target.folder().path(), &manifest, "a backup of the survivors");
    value["plan"] = json!({
        "survivors": plan.survivors,
        "lost_nodes": plan.lost_nodes,
        "dropped_groups": plan.dropped_groups,
        "groups": Value::from_iter(copied.iter().map(Copied::to_json)),
    });
    let reported = report(
        json,
        &value,
        &format!("{text}\n{}", describe_plan(&plan, &copied, status)),
    );
    if plan.dropped_groups.is_empty() {
        return reported;
    }
    Err(ClientError::Incomplete {
        summary: format!(
            "the backup is written and can be restored, but lacks streams of group {}, which have no surviving replica",
            numbers(&plan.dropped_groups)
        ),
        exit: Exit::Failed,
    })
}

fn describe_plan(plan: &SurvivorsPlan, copied: &[Copied<'_>], status: &Status) -> String {
    let mut lines = vec![format!("survivors     {}", numbers(&plan.survivors))];
    if !plan.lost_nodes.is_empty() {
        lines.push(format!("without nodes {}", numbers(&plan.lost_nodes)));
    }
    // Such a node may have a history of its own, which lacks what the cluster has written since.
    let problems = status.problems.iter().filter(|problem| problem.has_left_history());
    lines.extend(problems.map(|problem| format!("problem       {problem}")));
    let rows = Vec::from_iter(copied.iter().map(Copied::row));
    format!(
        "{}\n\n{}\n\nA restore leaves out the forks whose source is missing, or was copied from before the fork.",
        lines.join("\n"),
        table(["GROUP", "COPIED FROM", "LAST ENTRY", "LACKS"], &rows)
    )
}

impl Copied<'_> {
    fn to_json(&self) -> Value {
        let replica = |replica: &SurvivingReplica| json!({ "node": replica.node, "last_index": replica.last_index });
        json!({
            "group": self.plan.group,
            "loss": self.plan.loss,
            "continues": self.plan.continues.as_ref().map(replica),
            "from_parent": self.plan.from_parent,
            "set_aside": Value::from_iter(self.plan.set_aside.iter().map(replica)),
            "applied": self.applied,
        })
    }

    fn row(&self) -> [String; 4] {
        let none = || "-".to_owned();
        let source = match (&self.plan.continues, self.plan.from_parent) {
            (None, _) => none(),
            (Some(replica), None) => format!("node {}", replica.node),
            (Some(replica), Some(parent)) => format!("group {parent} on node {}", replica.node),
        };
        let applied = self.applied.map_or_else(none, |applied| applied.to_string());
        [self.plan.group.to_string(), source, applied, self.lacks()]
    }

    fn lacks(&self) -> String {
        let mut parts = Vec::new();
        match self.plan.loss.as_str() {
            "nothing" => {}
            "recent-writes" => parts.push("later writes, if any".to_owned()),
            "some-streams" => parts.push("SOME STREAMS, and later writes".to_owned()),
            "all-streams" => parts.push("ALL STREAMS".to_owned()),
            other => parts.push(other.to_owned()),
        }
        if let (Some(replica), Some(applied)) = (&self.plan.continues, self.applied)
            && applied < replica.last_index
        {
            let last = replica.last_index;
            parts.push(format!("its log up to entry {last}, which a recovery would apply"));
        }
        for SurvivingReplica { node, last_index, .. } in &self.plan.set_aside {
            parts.push(format!("what only node {node} has, up to entry {last_index}"));
        }
        if parts.is_empty() {
            return "nothing".to_owned();
        }
        parts.join("; ")
    }
}
