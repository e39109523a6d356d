//! Damages what a node cannot repair in place: its journal, its identity or its meta state. No operator helps; the harness
//! only restarts a process that has ended, as a service manager does.
//!
//! One such node must return by itself. If a majority is damaged, each node must keep its files: they may be the last copy.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::canary::Canary;
use super::stage::{Stage, names};
use super::{old_copy, operator, process};
use crate::cluster::{Cluster, Error};
use crate::history::Observation;

/// Several pages, because a running node writes the journal's last page again.
pub(super) const CANARY_BYTES: usize = 32 << 10;

/// A node may have no replica of a canary's group.
const CANARIES: usize = 8;

/// Time limit for an entry to reach a follower's journal.
const REPLICATION_LIMIT: Duration = Duration::from_secs(3);

/// Time limit for a node to return, and for its predecessor to be removed.
pub(super) const RETURN_LIMIT: Duration = Duration::from_secs(90);

/// How long a damaged majority is left to itself.
const TEMPTATION: Duration = Duration::from_secs(6);

const IDENTITY: &str = "identity.json";

/// A byte of a file.
pub(super) struct Spot {
    path: PathBuf,
    at: u64,
}

impl Spot {
    /// The middle of a canary in a node's journal.
    pub(super) fn in_journal(data_dir: &Path, canary: &Canary) -> Option<Self> {
        files(&data_dir.join("journal"), "seg").into_iter().find_map(|path| {
            let at = canary.find_in(&fs::read(&path).ok()?)? as u64;
            Some(Self { path, at })
        })
    }

    fn read(&self) -> io::Result<u8> {
        let mut byte = [0];
        File::open(&self.path)?.read_exact_at(&mut byte, self.at)?;
        Ok(byte[0])
    }

    /// Flips its lowest bit, and returns the new byte.
    pub(super) fn flip(&self) -> Result<u8, Error> {
        let flip = || {
            let (byte, file) = (self.read()? ^ 1, File::options().write(true).open(&self.path)?);
            file.write_all_at(&[byte], self.at)?;
            file.sync_all().map(|()| byte)
        };
        flip().map_err(Error::io(self.path.display()))
    }
}

/// Damages one node, while it is stopped or under its feet.
pub(super) async fn one(stage: &mut Stage) -> Result<(), Error> {
    let id = stage.pick_expendable().await[0];
    if stage.expendable() == 0 || !operator::wait_at_rest(stage).await {
        return Ok(());
    }
    let Some(entry) = entry_in_journal(stage, id).await else {
        return Ok(());
    };
    let what = ["running", "journal", "identity", "meta"][stage.rng.usize(..4)];
    let open = stage.begin(&format!("rejoin-{what}"), names(&[id]));
    if what != "running" {
        process::kill_now(stage, &[id]).await?;
    }
    let dir = stage.cluster.node(id).data_dir();
    let spot = match what {
        "identity" => middle_of(dir.join(IDENTITY)),
        "meta" => files(&dir.join("meta"), "state").into_iter().find_map(middle_of),
        _ => None,
    };
    // A young node has stored no meta state yet.
    let spot = spot.unwrap_or(entry);
    spot.flip()?;
    let (mut missing, mut restarts) = (None, 0);
    let has_returned = async || {
        restarts += restart(&stage.cluster, id).await;
        missing = what_is_missing(&stage.cluster, id).await;
        missing.is_none()
    };
    let has_returned = stage.until(RETURN_LIMIT, has_returned).await;
    stage.observe(id, Observation::Rejoin { missing });
    let mut said = format!("byte {} of {}, {restarts} exits", spot.at, spot.path.display());
    if !has_returned {
        stage.cluster.node(id).hold().await.take_refusals();
        said = format!("{said}; {}", operator::replace(stage, id).await?);
    }
    stage.end(open, true, said);
    Ok(())
}

/// Damages the journals of a majority, and undoes that after a while.
pub(super) async fn majority(stage: &mut Stage) -> Result<(), Error> {
    if !operator::wait_at_rest(stage).await {
        return Ok(());
    }
    let ids = stage.pick(stage.cluster.size() - stage.minority());
    let mut spots = Vec::new();
    for id in &ids {
        spots.extend(entry_in_journal(stage, *id).await);
    }
    if spots.len() < ids.len() {
        return Ok(());
    }
    let open = stage.begin("journals", names(&ids));
    process::kill_now(stage, &ids).await?;
    let mut flipped = Vec::new();
    for (id, spot) in ids.iter().zip(&spots) {
        let node = stage.cluster.node(*id);
        old_copy::replace_by(&old_copy::copy_of(node), node.data_dir()).await?;
        flipped.push(spot.flip()?);
    }
    let mut restarts = 0;
    let keep_running = async || {
        for id in &ids {
            restarts += restart(&stage.cluster, *id).await;
        }
        false
    };
    stage.until(TEMPTATION, keep_running).await;
    process::kill_now(stage, &ids).await?;
    for ((id, spot), byte) in ids.iter().zip(&spots).zip(flipped) {
        let node = stage.cluster.node(*id);
        node.hold().await.take_refusals();
        let (dir, copy) = (node.data_dir(), old_copy::copy_of(node));
        let mut changed = Vec::new();
        if fs::read(dir.join(IDENTITY)).ok() != fs::read(copy.join(IDENTITY)).ok() {
            changed.push(IDENTITY.to_owned());
        }
        if spot.read().ok() != Some(byte) {
            changed.push(spot.path.display().to_string());
        }
        if changed.is_empty() {
            spot.flip()?;
        } else {
            // The run is invalid already. This lets it end without waiting for every time limit.
            old_copy::replace_by(dir, &copy).await?;
        }
        stage.observe(*id, Observation::Minority { changed });
    }
    for id in &ids {
        stage.cluster.start_node(*id).await?;
    }
    stage.end(open, true, format!("{} bits flipped, {restarts} exits", ids.len()));
    Ok(())
}

/// Writes an entry, and finds it in the node's journal. It is not in the last frame, where damage looks like a torn write.
async fn entry_in_journal(stage: &mut Stage, id: u32) -> Option<Spot> {
    let mut found = None;
    for _ in 0..CANARIES {
        let canary = Canary::create(stage, id, CANARY_BYTES).await?;
        let mut spot = None;
        let is_there = async || {
            spot = Spot::in_journal(stage.cluster.node(id).data_dir(), &canary);
            spot.is_some()
        };
        stage.until(REPLICATION_LIMIT, is_there).await;
        canary.delete(stage, id).await;
        if found.is_some() && spot.is_some() {
            return found;
        }
        found = found.or(spot);
    }
    None
}

/// The files of a directory that have this extension, in order.
fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    let mut paths = Vec::from_iter(paths.filter(|path| path.extension().is_some_and(|own| own == extension)));
    paths.sort_unstable();
    paths
}

fn middle_of(path: PathBuf) -> Option<Spot> {
    let at = fs::metadata(&path).ok()?.len() / 2;
    Some(Spot { path, at })
}

/// Starts the node unless it runs. Returns how often it has refused to go on; a crash remains to be reported.
async fn restart(cluster: &Cluster, id: u32) -> usize {
    let refusals = {
        let mut held = cluster.node(id).hold().await;
        held.take_refusals().len()
    };
    // A program that cannot be started shows as a node that does not return.
    let _ = cluster.start_node(id).await;
    refusals
}

/// `None` if the node is the only member at its address, the cluster has settled, and a scrub finds nothing.
pub(super) async fn what_is_missing(cluster: &Cluster, id: u32) -> Option<String> {
    let check = async {
        let view = cluster.view_of_others(&[id]).await?;
        let states = Vec::from_iter(view.members_of(id).map(|member| member.state.as_str()));
        if states != ["active"] || !view.settled {
            return Err(Error::state(format!(
                "it is listed as {states:?}; settled: {}",
                view.settled
            )));
        }
        cluster.node(id).operate(&["scrub"]).await
    };
    check.await.err().map(|error| error.to_string())
}
