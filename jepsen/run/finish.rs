//! The end of a run: waits until all replicas agree, and records their states.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::check::Verdict;
use crate::cli;
use crate::client::{self, Below, Tcp};
use crate::cluster::command::run;
use crate::cluster::{Cluster, Error, View};
use crate::history::{Mark, Recorder, StateHash};

/// Time limit for a healed cluster until every group has a leader and all replicas have caught up. It is longer than the
/// liveness limit, so that the history shows how long it took.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(45);

/// Waits until all nodes are ready and all groups have leaders, or until the time limit.
pub(super) async fn settle(cluster: &Cluster) {
    match cluster.wait_settled(SETTLE_TIMEOUT).await {
        Ok(took) => println!("jepsen: healed and settled after {took:.1?}"),
        Err(error) => println!("jepsen: {error}"),
    }
}

/// Waits until all replicas have caught up, and records the hash of each one's state.
pub(super) async fn converge(cluster: &Cluster, recorder: &Recorder) {
    let began = Instant::now();
    while began.elapsed() < SETTLE_TIMEOUT {
        if let Ok(view) = cluster.view().await {
            let mut lags = view
                .groups
                .iter()
                .flat_map(|group| &group.replicas)
                .map(|replica| replica.lag);
            if lags.all(|lag| lag == Some(0)) && hashes(cluster, recorder, &view).await {
                recorder.mark(Mark::Converged);
                println!("jepsen: converged after {:.1?}", began.elapsed());
                return;
            }
        }
        sleep(Duration::from_millis(100)).await;
    }
    recorder.mark(Mark::NotConverged);
    println!("jepsen: replicas still differ after {SETTLE_TIMEOUT:?}");
}

/// Records the hash of every replica's state. Returns whether all replicas of each group were at the same index.
/// Maintenance writes to groups even without clients, so this may have to be repeated.
async fn hashes(cluster: &Cluster, recorder: &Recorder, view: &View) -> bool {
    let mut are_level = true;
    for group in &view.groups {
        let mut applied = BTreeSet::new();
        for replica in &group.replicas {
            let Some(id) = view.number(replica.node) else {
                continue;
            };
            match cluster.admin(id).state_hash(group.id).await {
                Ok(Some(state)) => {
                    applied.insert(state.applied);
                    let hash = StateHash {
                        group: group.id,
                        applied: state.applied,
                        hash: state.hash,
                    };
                    recorder.state_hash(id, hash);
                }
                // The program is too old to report hashes.
                Ok(None) => {}
                Err(_) => are_level = false,
            }
        }
        are_level &= applied.len() <= 1;
    }
    are_level
}

/// Reads every stream from every node's own replica.
pub(super) async fn read_all((cluster, root): (&Cluster, &str), recorder: &Recorder, streams: &[String]) {
    let members: Vec<_> = cluster.members().collect();
    let highest = members.iter().map(|node| node.id).max().unwrap_or(0);
    let mut addresses = vec![SocketAddr::from(([127, 0, 0, 1], 0)); highest as usize];
    for node in &members {
        addresses[node.id as usize - 1] = node.addresses.client;
    }
    let nodes = members.iter().map(|node| node.id).collect();
    client::read_all(
        Arc::new(Below(root.to_owned(), Tcp(addresses))),
        nodes,
        recorder,
        streams,
    )
    .await;
}

/// Judges the history in this folder, and writes the report.
///
/// # Errors
/// When the history cannot be read, or the report cannot be written.
pub(super) fn judge(store: &Path) -> Result<Verdict, Error> {
    cli::conclude(store).map_err(Error::state)
}

/// Kills the nodes and copies their files to the results, because the originals disappear with the run.
///
/// # Errors
/// When they cannot be copied.
pub(super) async fn keep_data(cluster: &Cluster, store: &Path) -> Result<(), Error> {
    cluster.kill_all().await?;
    for node in cluster.nodes().iter().filter(|node| node.data_dir().exists()) {
        let folder = store.join("data").join(node.name());
        std::fs::create_dir_all(&folder).map_err(Error::io(folder.display()))?;
        let (from, to) = (node.data_dir().display().to_string(), folder.display().to_string());
        // Journals consist mostly of zeros.
        run("cp", &["-a", "--sparse=always", &format!("{from}/."), &to]).await?;
    }
    println!("jepsen: the nodes' files are in {}", store.join("data").display());
    Ok(())
}
