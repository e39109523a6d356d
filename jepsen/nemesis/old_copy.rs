//! Restores files from a copy: a node's whole directory, or one file in it, goes back to an earlier state.
//!
//! Such a node has forgotten entries that it acknowledged, and its votes. No checksum detects this, but the other nodes have
//! seen it further on. Nothing may be lost while they run, and the node must say that it went back.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::operator;
use super::stage::{Stage, names};
use crate::cluster::command::run;
use crate::cluster::{Error, node::Node};
use crate::history::Observation;

/// How long the node continues after the copy, in milliseconds.
const OLDER_MS: std::ops::RangeInclusive<u64> = 2_000..=8_000;

/// Copies a node's files, lets the node continue, and restores the copy.
pub(super) async fn strike(stage: &mut Stage) -> Result<(), Error> {
    let ids = stage.pick_expendable().await;
    if !operator::wait_at_rest(stage).await {
        return Ok(());
    }
    let whole = stage.rng.bool();
    let name = if whole { "old-copy-directory" } else { "old-copy-file" };
    let open = stage.begin(name, names(&ids));
    // The node is stopped for the copy. A copy of files in use could be in a state that no crash can produce.
    let before = operator::marks(&stage.cluster, &[]).await;
    super::process::kill_now(stage, &ids).await?;
    for id in &ids {
        let node = stage.cluster.node(*id);
        replace_by(&copy_of(node), node.data_dir()).await?;
        stage.cluster.start_node(*id).await?;
    }
    let mut said = Vec::new();
    for id in &ids {
        let came = operator::wait_whole(stage, *id, &before).await;
        if !matches!(came, operator::Came::Whole) {
            said.push(format!("n{id} did not come back to go on: {came:?}"));
        }
    }
    let ms = stage.rng.u64(OLDER_MS);
    // Also beyond the deadline: a node that has written nothing has not gone back.
    tokio::time::sleep(Duration::from_millis(ms)).await;
    super::process::kill_now(stage, &ids).await?;
    for id in &ids {
        let (copy, dir) = {
            let node = stage.cluster.node(*id);
            (copy_of(node), node.data_dir().to_owned())
        };
        let file = match whole {
            true => None,
            false => stage.rng.choice(changed_files(&copy, &dir).await?),
        };
        stage.spoiled.insert(*id);
        match file {
            Some(file) => {
                copy_durably(&dir.join(&file), &copy.join(&file)).await?;
                said.push(format!("n{id}: {file} as it was {ms} ms before"));
            }
            None => {
                replace_by(&dir, &copy).await?;
                said.push(format!("n{id}: all as it was {ms} ms before"));
            }
        }
    }
    let reports = Vec::from_iter(ids.iter().map(|id| count_reports(stage.cluster.node(*id))));
    said.extend(operator::bring_back(stage, &ids).await?);
    if whole {
        for (id, earlier) in ids.iter().zip(reports) {
            let is_noticed = count_reports(stage.cluster.node(*id)) > earlier;
            let what = "that it went back in time".to_owned();
            stage.observe(*id, Observation::OtherHistory { what, is_noticed });
        }
    }
    stage.end(open, true, said.join("; "));
    Ok(())
}

/// How often a node has logged that it went back.
fn count_reports(node: &Node) -> usize {
    let log = std::fs::read(node.log()).unwrap_or_default();
    memchr::memmem::find_iter(&log, "went back in time").count()
}

/// The folder for a node's copy, beside its disk and not on it.
pub(super) fn copy_of(node: &Node) -> PathBuf {
    let folder = node.data_dir().parent().unwrap_or(node.data_dir());
    folder.with_extension("copy")
}

/// Makes `to` the same as `from`.
pub(super) async fn replace_by(to: &Path, from: &Path) -> Result<(), Error> {
    if to.exists() {
        std::fs::remove_dir_all(to).map_err(Error::io(to.display()))?;
    }
    copy_durably(to, from).await
}

/// Without the sync, a later fault of the disk would destroy files that the node had made durable.
async fn copy_durably(to: &Path, from: &Path) -> Result<(), Error> {
    run("cp", &["-a", "--sparse=always", &text(from), &text(to)]).await?;
    run("sync", &["--file-system", &text(to)]).await.map(drop)
}

/// The non-empty files of a copy that have changed since, as relative paths.
async fn changed_files(copy: &Path, dir: &Path) -> Result<Vec<String>, Error> {
    let found = run("find", &[&text(copy), "-type", "f", "-size", "+0", "-printf", "%P\n"]).await?;
    let is_content = |name: &&str| !matches!(*name, "LOCK" | "RESERVE") && !name.ends_with(".spare");
    let mut changed = Vec::new();
    for name in found.lines().filter(is_content) {
        let (old, new) = (copy.join(name), dir.join(name));
        // `cmp` fails when the files differ, or when the new one does not exist.
        if run("cmp", &["-s", &text(&old), &text(&new)]).await.is_err() {
            changed.push(name.to_owned());
        }
    }
    changed.sort_unstable();
    Ok(changed)
}

fn text(path: &Path) -> String {
    path.display().to_string()
}
