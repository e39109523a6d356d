//! Opens this node's replica of the meta group: first its state, and later its log.

use std::path::Path;
use std::sync::Arc;

use weir_consensus::blocking::blocking;
use weir_consensus::raft::{Replica, ReplicaOptions};
use weir_journal::{Journal, ReplicaKey};

use super::data_directory::DataDirectory;
use super::options::{Failure, OpenError};
use super::peer_links::PeerLinks;
use crate::base::disk::{JOURNAL_DIR, META_DIR, is_damage, is_log_lost};
use crate::control::{Commands, Member, MetaGroupState, StateFile};
use crate::replication::replicas::StoreOptions;

fn meta_file(member: &Member) -> String {
    format!("{}.state", member.meta_replica.0)
}

pub(super) async fn open_machine(
    stores: &StoreOptions,
    data_dir: &DataDirectory,
    member: &Member,
) -> Result<Arc<MetaGroupState>, Failure> {
    let dir = data_dir.dir.join(META_DIR);
    let file = meta_file(member);
    let path = dir.join(&file);
    let disk = Arc::clone(&data_dir.disk);
    let files = Arc::clone(&stores.files);
    let state_file = (!data_dir.in_memory).then_some(StateFile { disk, files, dir, file });
    let versions = stores.versions;
    let machine = blocking(move || MetaGroupState::open(state_file)?.with_versions(versions)).await;
    let machine = machine.map_err(OpenError::Thread)?;
    let failed = |error| Failure::new(format!("{}: {error}", path.display()), is_damage(&error));
    machine.map(Arc::new).map_err(failed)
}

/// This node's replica of the meta group.
pub(super) struct Meta {
    pub(super) replica: Arc<Replica>,
    pub(super) machine: Arc<MetaGroupState>,
    pub(super) commands: Arc<Commands>,
}

impl Meta {
    pub(super) async fn open(
        stores: &StoreOptions,
        dir: &Path,
        member: &Member,
        machine: Arc<MetaGroupState>,
        journal: &Arc<Journal>,
        links: &PeerLinks,
    ) -> Result<Self, Failure> {
        let peers = &links.peers;
        let number = member.meta_replica.0;
        let replica = Replica::open(ReplicaOptions {
            group: 0,
            replica: number,
            journal: Arc::clone(journal),
            peers: Arc::clone(peers),
            machine: Arc::clone(&machine) as Arc<dyn weir_consensus::raft::ReplicatedState>,
            settings: stores.settings,
            keep_log_bytes: stores.keep_log_bytes,
            guards: Arc::clone(&links.guards),
            // The first node starts the meta group as its only member, and then adds the others.
            initial_members: (!member.bootstrap.is_empty()).then(|| [(number, member.node.0)].into_iter().collect()),
        });
        let replica = replica.await.map_err(|error| {
            let key = ReplicaKey {
                group: 0,
                replica: number,
            };
            let damaged = if error.is_state_lost {
                dir.join(META_DIR).join(meta_file(member))
            } else if is_log_lost(journal, key, &*machine) {
                dir.join(JOURNAL_DIR)
            } else {
                return Failure::new(error.to_string(), false);
            };
            Failure::new(format!("{}: {error}", damaged.display()), true)
        })?;
        let commands = Arc::new(Commands::new(Arc::clone(&replica), Arc::clone(peers), member.node.0));
        Ok(Self {
            replica,
            machine,
            commands,
        })
    }
}
