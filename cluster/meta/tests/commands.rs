//! Random commands. They use few ids, so that they affect each other.

use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use proptest::sample::select;
use weir_meta::{
    Addresses, Bootstrap, ClusterId, Command, GroupId, NewNode, NodeId, NodeUuid, ReplaceNode, ReplicaId, StartMove,
    TokenInfo, Zone,
};

use crate::support::addresses;

pub(crate) fn zone() -> impl Strategy<Value = Zone> {
    select(vec!["", "a", "b", "c"]).prop_map(|zone| zone.parse().unwrap())
}

fn host() -> impl Strategy<Value = Addresses> {
    (1..12u64).prop_map(addresses)
}

pub(crate) fn node() -> impl Strategy<Value = NewNode> {
    (0..14u128, host(), zone()).prop_map(|(uuid, addresses, zone)| NewNode {
        uuid: NodeUuid(uuid),
        addresses,
        zone,
    })
}

pub(crate) fn bootstrap() -> impl Strategy<Value = Bootstrap> {
    (1..9u64, 1..5u32, 1..4u32, vec(zone(), 1..7)).prop_map(|(groups, replication_factor, version, zones)| Bootstrap {
        cluster: ClusterId(1),
        groups,
        replication_factor,
        version,
        is_automatic: false,
        nodes: (1..)
            .zip(zones)
            .map(|(number, zone)| NewNode {
                uuid: NodeUuid(u128::from(number)),
                addresses: addresses(number),
                zone,
            })
            .collect(),
    })
}

fn node_id() -> impl Strategy<Value = NodeId> {
    (0..12u64).prop_map(NodeId)
}

fn group() -> impl Strategy<Value = GroupId> {
    (0..10u64).prop_map(GroupId)
}

fn replica() -> impl Strategy<Value = ReplicaId> {
    (0..40u64).prop_map(ReplicaId)
}

/// One of them is invalid.
fn token_name() -> impl Strategy<Value = String> {
    select(vec!["web", "ops.1", "no name"]).prop_map(ToOwned::to_owned)
}

fn token(hash: u8) -> TokenInfo {
    TokenInfo {
        hash: [hash; 32],
        grants: vec!["read:a".to_owned()],
        expires_at: (hash > 0).then_some(7),
    }
}

/// Any command, mostly about existing ids.
pub(crate) fn command() -> impl Strategy<Value = Command> {
    prop_oneof![
        1 => (bootstrap(), 0..3u128).prop_map(|(found, id)| Command::Bootstrap(Bootstrap { cluster: ClusterId(id), ..found })),
        6 => node().prop_map(Command::RegisterNode),
        2 => (node_id(), host(), zone())
            .prop_map(|(node, addresses, zone)| Command::UpdateNode { node, addresses, zone }),
        8 => (group(), prop::option::of(replica()), prop::option::of(node_id()))
            .prop_map(|(group, from, to)| Command::StartMove(StartMove { group, from, to })),
        1 => (group(), btree_set(replica(), 0..5))
            .prop_map(|(group, replicas)| Command::FinishMove { group, replicas }),
        1 => (group(), 0..40u64).prop_map(|(group, started_version)| Command::AbortMove { group, started_version }),
        2 => node_id().prop_map(Command::SetDraining),
        2 => node_id().prop_map(Command::SetActive),
        3 => node_id().prop_map(Command::RemoveNode),
        2 => (node_id(), node_id()).prop_map(|(old, new)| Command::ReplaceNode(ReplaceNode { old, new })),
        2 => btree_set(replica(), 0..4).prop_map(Command::RecordMetaVoters),
        1 => (0..5u32).prop_map(|to| Command::Upgrade { to }),
        2 => (token_name(), 0..2u8).prop_map(|(name, hash)| Command::CreateToken { name, token: token(hash) }),
        1 => token_name().prop_map(Command::RevokeToken),
        1 => any::<u64>().prop_map(Command::SetEpoch),
        1 => any::<u64>().prop_map(Command::RecordBackup),
    ]
}
