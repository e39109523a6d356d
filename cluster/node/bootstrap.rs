//! The first start: creates the cluster's first state, or waits until the cluster has registered this node.

use std::fmt::Display;
use std::sync::Arc;

use tokio::sync::watch as signal;
use weir_meta::{Command, MetaState, NewNode, NodeId, Zone};
use weir_proto::meta::Auth;

use super::data_directory::DataDirectory;
use super::meta_replica::Meta;
use super::options::{NodeOptions, OpenError};
use crate::base::limits::LEADER_PAUSE;
use crate::control::{BootstrapError, CommandError, Commands, Identity, Member, NodeDescription, in_use};
use crate::replication::replicas::{GROUPS_DIR, StorageKind, replica_dir, store_file};

/// Describes this node for bootstrapping or joining a cluster.
pub(super) fn describe_node(options: &NodeOptions, identity: &Identity) -> Result<NodeDescription, OpenError> {
    let address = |text: &str| {
        let parsed = text.parse::<weir_meta::Address>();
        parsed.map_err(|error| OpenError::Address(text.to_owned(), error))
    };
    let zone = options.zone.parse::<Zone>();
    Ok(NodeDescription {
        node: NewNode {
            uuid: identity.uuid,
            addresses: weir_meta::Addresses {
                peer: address(&options.peer_address)?,
                client: address(&options.client_address)?,
                admin: address(&options.admin_address)?,
            },
            zone: zone.map_err(|error| OpenError::Address(options.zone.clone(), error))?,
        },
        listed: options.nodes.clone(),
        join: options.join.clone(),
        discover: options.discover.clone(),
        // Forks between groups need redb. On a single node, several groups would gain nothing anyway.
        groups: if options.storage == StorageKind::Redb {
            options.groups
        } else {
            1
        },
        chooses_groups: options.splits.chooses_groups && options.storage == StorageKind::Redb,
        replication_factor: options.replication_factor,
        newest_version: options.versions.newest,
    })
}

/// On the first node, runs the command that bootstraps the cluster. Repeats it after a crash.
pub(super) async fn bootstrap_cluster(
    member: &Member,
    own: &NewNode,
    has_auth: bool,
    Meta { commands, machine, .. }: &Meta,
) -> Result<(), OpenError> {
    let is_bootstrapped = machine.states().borrow().cluster().is_some();
    if member.bootstrap.is_empty() || is_bootstrapped {
        return Ok(());
    }
    let mut command = Command::decode(&member.bootstrap).map_err(bootstrap_error)?;
    // The node may have moved since the command was recorded, and a restored node has only placeholder addresses in it.
    if let Command::Bootstrap(bootstrap) = &mut command
        && let Some(recorded) = bootstrap.nodes.iter_mut().find(|node| node.uuid == own.uuid)
    {
        recorded.clone_from(own);
    }
    run_with_retries(commands, &command).await.map_err(bootstrap_error)?;
    if has_auth {
        // At once, as the peer ports admit strangers to a cluster that lacks this record.
        let command = Identity::auth_command();
        run_with_retries(commands, &command).await.map_err(bootstrap_error)?;
    }
    Ok(())
}

fn bootstrap_error(cause: impl Display) -> OpenError {
    OpenError::Replica(format!("the cluster cannot be bootstrapped: {cause}"))
}

/// Refuses the start of a sole node that lacks its data's authentication. With other nodes, it may yet learn that the requirement has
/// ended, and only refuses requests.
pub(super) fn check_auth(state: &MetaState, has_auth: bool) -> Result<(), OpenError> {
    if has_auth || state.auth() != Auth::Required || in_use(state).count() > 1 {
        return Ok(());
    }
    Err(lacks_auth())
}

/// Refuses a restored node without its backup's authentication before it forms a cluster, which waiting nodes would join at once.
pub(super) fn check_restored_auth(identity: &Identity, has_auth: bool) -> Result<(), OpenError> {
    if has_auth || !identity.needs_auth() {
        return Ok(());
    }
    Err(lacks_auth())
}

fn lacks_auth() -> OpenError {
    OpenError::Replica(
        "its data has had authentication, and this node has none. Give this node its former auth settings, or add \
         --auth-token-file FILE with a new operator's token. To turn authentication off, run `weir cluster auth \
         optional` after that start"
            .to_owned(),
    )
}

/// Refuses the start of a node that is told to join, but has formed a cluster of its own, as by a first start without that setting.
pub(super) fn check_join(state: &MetaState, description: &NodeDescription) -> Result<(), BootstrapError> {
    let own_address = description.node.addresses.peer.as_str();
    let names_others = !description.join.is_empty() && description.join.iter().all(|address| address != own_address);
    let is_to_join = names_others || description.listed.first().is_some_and(|first| first != own_address);
    // A restored node may have taken the place, and the settings, of one that had joined.
    if is_to_join && state.nodes().len() == 1 && state.epoch() == 0 {
        return Err(BootstrapError::FormedAlone);
    }
    Ok(())
}

/// Refuses the first start of a restored cluster that lacks a store. There is no log yet that would show the loss, so the group
/// would start empty.
pub(super) fn check_restored_stores(data_dir: &DataDirectory, member: &Member) -> Result<(), OpenError> {
    if member.started || data_dir.identity.restored.is_empty() {
        return Ok(());
    }
    let command = Command::decode(&member.bootstrap).map_err(bootstrap_error)?;
    let mut state = MetaState::new();
    state.apply(command).map_err(bootstrap_error)?;
    let groups_dir = data_dir.dir.join(GROUPS_DIR);
    for (group, info) in state.groups() {
        for replica in &info.replicas {
            let store = store_file(&replica_dir(&groups_dir, group.0, replica.id.0));
            let cause = match data_dir.disk.metadata(&store) {
                Ok(file) if file.bytes > 0 => continue,
                Ok(_) => "the file is empty".to_owned(),
                Err(error) => error.to_string(),
            };
            return Err(OpenError::Replica(format!(
                "the restored store {} cannot be used: {cause}. Empty the data directory, and restore the backup again",
                store.display()
            )));
        }
    }
    Ok(())
}

/// Runs the commands that a restored cluster still needs. Clients are served only afterwards, so nothing that a command
/// creates can have been removed when a crash makes the node repeat it.
pub(super) async fn complete_restored(data_dir: &mut DataDirectory, commands: &Arc<Commands>) -> Result<(), OpenError> {
    if data_dir.identity.restored.is_empty() {
        return Ok(());
    }
    let failed = |error: String| OpenError::Replica(format!("the restored cluster cannot be completed: {error}"));
    for command in &data_dir.identity.restored {
        let command = Command::decode(command).map_err(|error| failed(error.to_string()))?;
        run_with_retries(commands, &command)
            .await
            .map_err(|error| failed(error.to_string()))?;
    }
    // After a crash, the node serves clients from its stored state, which must have the new epoch.
    let stored = commands.replica().checkpointer.checkpoint().await;
    stored.map_err(|error| failed(error.to_string()))?;
    data_dir.note_restored()
}

/// Repeats a command until a leader has run it.
async fn run_with_retries(commands: &Arc<Commands>, command: &Command) -> Result<(), CommandError> {
    loop {
        match commands.run(command.clone()).await {
            Err(CommandError::NoLeader) => tokio::time::sleep(LEADER_PAUSE).await,
            result => return result.map(drop),
        }
    }
}

/// Waits for the first state that includes this node. After a restart, that is the stored state. Otherwise, it arrives
/// after the cluster has registered the node. Later states still count as unseen in `states`.
pub(super) async fn wait_for_state(states: &mut signal::Receiver<Arc<MetaState>>, node: NodeId) -> Arc<MetaState> {
    let state = states.wait_for(|state| state.node(node).is_some()).await;
    // The caller holds the state machine, so the channel is open.
    state.map(|state| Arc::clone(&state)).unwrap_or_default()
}
