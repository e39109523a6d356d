//! Forces a new cluster of this node alone, after a majority of the disks is lost for good.
//!
//! An entry in the log of each local replica makes that replica the only member of its group. The meta group comes first.
//! Its state is then reduced to a cluster of this node. What a majority without this node had committed is lost.
//!
//! A marker file in the data directory lets the next start continue after an interruption. It also prevents a repetition if
//! `force_new_cluster` stays in the settings: by then, the cluster may have other nodes to lose.

use std::io;
use std::sync::Arc;

use weir_consensus::raft::become_only_member;
use weir_journal::{Journal, ReplicaKey};
use weir_meta::plan::leave_others;
use weir_meta::{MetaCommand, MetaState, NewNode, NodeId};
use weir_protocol::Feature;

use super::data_directory::DataDirectory;
use super::options::OpenError;
use crate::control::{Commands, Member, MetaGroupState, read, write_atomically};
use crate::repair::OldFiles;
use crate::replicas::ReplicaManager;
use crate::tier::Tier;

const FILE: &str = "forced-new-cluster";
const BEGUN: &[u8] = b"begun\n";
const DONE: &[u8] = b"done\n";
/// The marker's content once a start has ignored the setting, which means that the directory may be a copy. It stays until the
/// cold tier has begun a new lineage. It is empty because an empty file fits on a full disk.
const IGNORED: &[u8] = b"";

/// What a start does about forcing a new cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ForceState {
    None,
    /// It is requested and was not done before, or it was interrupted.
    Due,
    /// See [`IGNORED`].
    Ignored,
}

pub(super) fn force_state(data_dir: &DataDirectory, is_requested: bool) -> Result<ForceState, OpenError> {
    if data_dir.in_memory {
        return Ok(ForceState::None);
    }
    match read(&*data_dir.disk, &data_dir.dir.join(FILE)) {
        Ok(text) if text == BEGUN => Ok(ForceState::Due),
        Ok(text) if is_requested => {
            tracing::warn!(
                "force_new_cluster is ignored, because it was already carried out. Remove it from the \
                 configuration; to force a new cluster again, delete the file {FILE} in the data directory"
            );
            // A failure to write the marker must not keep the node from starting.
            if text != IGNORED
                && let Err(error) = write_atomically(&*data_dir.disk, &data_dir.dir, FILE, IGNORED)
            {
                tracing::warn!(%error, "the file {FILE} cannot be written");
            }
            Ok(ForceState::Ignored)
        }
        Ok(text) if text == IGNORED => Ok(ForceState::Ignored),
        Ok(_) => Ok(ForceState::None),
        Err(error) if error.kind() == io::ErrorKind::NotFound && is_requested => match &data_dir.identity.member {
            Some(_) => Ok(ForceState::Due),
            None => Err(OpenError::NothingToForce(data_dir.dir.clone())),
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(ForceState::None),
        Err(source) => Err(failed(data_dir, source)),
    }
}

/// Suspends changes to the cold tier after the setting was ignored: this directory may be a copy whose original still runs. Call
/// it before the tier's background work starts.
pub(super) fn suspend_tier(data_dir: &DataDirectory, tier: &Tier) {
    let disk = Arc::clone(&data_dir.disk);
    let dir = data_dir.dir.clone();
    tier.suspend(Box::new(move || {
        // If this fails, the next start only begins another lineage.
        let _ = write_atomically(&*disk, &dir, FILE, DONE);
    }));
}

fn failed(data_dir: &DataDirectory, source: io::Error) -> OpenError {
    OpenError::DataDir {
        path: data_dir.dir.join(FILE),
        source,
    }
}

/// Makes the local replica the only member of the meta group. From now on, every start continues until the new cluster is
/// complete.
pub(super) async fn begin(
    data_dir: &DataDirectory,
    journal: &Arc<Journal>,
    member: &Member,
    machine: &MetaGroupState,
) -> Result<(), OpenError> {
    OldFiles::keep_all(&data_dir.dir).map_err(|source| OpenError::DataDir {
        path: data_dir.dir.clone(),
        source,
    })?;
    write_atomically(&*data_dir.disk, &data_dir.dir, FILE, BEGUN).map_err(|source| failed(data_dir, source))?;
    let key = ReplicaKey {
        group: 0,
        replica: member.meta_replica.0,
    };
    let result = become_only_member(journal, key, member.node.0, machine).await;
    result.map_err(|error| OpenError::Replica(error.to_string()))
}

/// Keeps all groups from deleting the objects of the cluster that this one came from. Call it before the tier's background work
/// starts.
pub(super) async fn begin_lineage(manager: &ReplicaManager, state: &MetaState) -> Result<(), OpenError> {
    if !state.has(Feature::BucketState) {
        return Ok(());
    }
    let begun = crate::tier::begin_lineage(manager.groups(), state.epoch()).await;
    begun.map_err(|fault| OpenError::Replica(format!("forcing a new cluster failed: {fault}")))
}

pub(super) fn note_end(data_dir: &DataDirectory) -> Result<(), OpenError> {
    write_atomically(&*data_dir.disk, &data_dir.dir, FILE, DONE).map_err(|source| failed(data_dir, source))?;
    tracing::warn!("this node is now a single-node cluster: others can join it with empty data directories");
    Ok(())
}

/// Reduces the meta group's state to a cluster of this node, which is already the group's only member.
pub(super) async fn reduce_to_this_node(
    commands: &Commands,
    machine: &MetaGroupState,
    node: NodeId,
    own: &NewNode,
    stores: &crate::replicas::StoreOptions,
) -> Result<(), OpenError> {
    let run = async |command: MetaCommand| {
        let done = commands.run(&command).await;
        done.map_err(|error| OpenError::Replica(format!("forcing a new cluster failed: {error}")))
    };
    // The state may list this node as lost.
    run(MetaCommand::RegisterNode(own.clone())).await?;
    // The epoch and the lineage of tier objects need recent versions, and no node is left that has to agree.
    let to = stores.versions.newest;
    run(MetaCommand::Upgrade { to }).await?;
    run(crate::streams::new_epoch()).await?;
    let state = Arc::clone(&machine.states().borrow());
    let kept = crate::split::keep_built_child(commands, &state, stores, node).await;
    kept.map_err(|error| OpenError::Replica(format!("forcing a new cluster failed: {error}")))?;
    // After a crash, the node serves clients from its stored state, which must have the new epoch.
    let stored = commands.replica().checkpoint(true).await;
    stored.map_err(|error| OpenError::Replica(error.to_string()))?;
    let state = Arc::clone(&machine.states().borrow());
    let missing = state.groups().iter().filter(|(_, info)| !info.touches(node));
    let missing: Vec<u64> = missing.map(|(group, _)| group.0).collect();
    tracing::warn!(
        groups = state.groups().len(),
        groups_lost = ?missing,
        "FORCING A NEW CLUSTER from this node's data. Acknowledged writes that this node had not received are \
         lost, and so are all streams of groups without a replica here. Never start the other nodes with their \
         old disks again"
    );
    loop {
        let state = Arc::clone(&machine.states().borrow());
        match leave_others(&state, node) {
            Some(command) => run(command).await?,
            None => return Ok(()),
        };
    }
}
