//! Encodes the state.

use std::collections::BTreeMap;

use weir_proto::meta as pb;

use super::{
    DecodeError, addresses, addresses_and_zone, cluster_id, group_id, name_and_token, node_id, node_state, replica_id,
    required, set, state_code, token_message, uuid, uuid_bytes,
};
use crate::NEWEST_VERSION;
use crate::check::StateError;
use crate::ids::{GroupId, NodeId};
use crate::slots::SlotTable;
use crate::state::{Cluster, GroupInfo, MetaState, Move, NodeInfo, Replica};

impl From<&MetaState> for pb::State {
    fn from(state: &MetaState) -> Self {
        Self {
            version: state.version,
            cluster: state.cluster.as_ref().map(pb::Cluster::from),
            groups: state
                .groups
                .iter()
                .map(|(id, group)| group_message(*id, group))
                .collect(),
            nodes: state.nodes.iter().map(|(id, node)| node_message(*id, node)).collect(),
            meta_voters: state.meta_voters.iter().map(|id| id.0).collect(),
            last_node_id: state.last_node_id,
            last_replica_id: state.last_replica_id,
            epoch: state.epoch,
            backed_up_at: state.backed_up_at,
            splits: super::split::splits_message(&state.splits),
            recovery: state.recovery.clone(),
            markers: (state.markers != pb::Markers::default()).then(|| state.markers.clone()),
            auth: state.auth.into(),
            is_copy: state.is_copy,
            revoked_tokens: state.revoked_tokens.iter().map(|hash| hash.to_vec().into()).collect(),
            original: state.original.clone(),
            last_point: state.last_point,
            cordoned_nodes: state.cordoned_nodes().iter().map(|node| node.0).collect(),
            pins: super::leadership::pin_messages(&state.leadership),
            tokens: state
                .tokens
                .iter()
                .map(|(name, token)| token_message(name, token))
                .collect(),
        }
    }
}

impl TryFrom<pb::State> for MetaState {
    type Error = DecodeError;

    fn try_from(message: pb::State) -> Result<Self, DecodeError> {
        // The version comes first: if it is unknown, everything else may be new as well.
        let version = message.cluster.as_ref().map_or(0, |cluster| cluster.cluster_version);
        if version > NEWEST_VERSION {
            return Err(StateError::Newer(version).into());
        }
        let groups = message.groups.len();
        let nodes = message.nodes.len();
        let tokens = message.tokens.len();
        let state = Self {
            auth: message.auth(),
            is_copy: message.is_copy,
            revoked_tokens: message
                .revoked_tokens
                .iter()
                .filter_map(|hash| hash[..].try_into().ok())
                .collect(),
            original: message.original.clone(),
            last_point: message.last_point,
            leadership: super::leadership::leadership(message.cordoned_nodes, message.pins)?,
            recovery: message.recovery,
            markers: message.markers.unwrap_or_default(),
            version: message.version,
            cluster: message.cluster.map(Cluster::try_from).transpose()?,
            groups: message
                .groups
                .into_iter()
                .map(group)
                .collect::<Result<BTreeMap<_, _>, _>>()?,
            nodes: message
                .nodes
                .into_iter()
                .map(node)
                .collect::<Result<BTreeMap<_, _>, _>>()?,
            meta_voters: set(message.meta_voters, replica_id)?,
            last_node_id: message.last_node_id,
            last_replica_id: message.last_replica_id,
            epoch: message.epoch,
            backed_up_at: message.backed_up_at,
            splits: super::split::splits(message.splits.unwrap_or_default(), groups)?,
            tokens: message
                .tokens
                .into_iter()
                .map(name_and_token)
                .collect::<Result<BTreeMap<_, _>, _>>()?,
        };
        if state.tokens.len() != tokens {
            return Err(DecodeError::Impossible("token listed twice"));
        }
        if state.groups.len() != groups || state.nodes.len() != nodes {
            return Err(DecodeError::Impossible("group or node listed twice"));
        }
        state.check()?;
        Ok(state)
    }
}

impl From<&Cluster> for pb::Cluster {
    fn from(cluster: &Cluster) -> Self {
        Self {
            id: uuid_bytes(cluster.id.0),
            cluster_version: cluster.version,
            hash_version: cluster.hash_version,
            replication_factor: cluster.replication_factor,
            first_nodes: cluster.first_nodes,
            slots: cluster.slots.groups().map(|group| group.0).collect(),
        }
    }
}

impl TryFrom<pb::Cluster> for Cluster {
    type Error = DecodeError;

    fn try_from(message: pb::Cluster) -> Result<Self, DecodeError> {
        let slots = message.slots.into_iter().map(GroupId).collect();
        Ok(Self {
            id: cluster_id(&message.id)?,
            version: message.cluster_version,
            hash_version: message.hash_version,
            replication_factor: message.replication_factor,
            first_nodes: message.first_nodes,
            slots: required(SlotTable::new(slots), "slot table")?,
        })
    }
}

fn group_message(id: GroupId, group: &GroupInfo) -> pb::Group {
    pb::Group {
        id: id.0,
        replicas: group.replicas.iter().map(pb::Replica::from).collect(),
        change: group.change.as_ref().map(Into::into),
    }
}

fn group(message: pb::Group) -> Result<(GroupId, GroupInfo), DecodeError> {
    let replicas = message.replicas.into_iter().map(Replica::try_from);
    let group = GroupInfo {
        replicas: replicas.collect::<Result<_, _>>()?,
        change: message.change.map(Move::try_from).transpose()?,
    };
    Ok((group_id(message.id)?, group))
}

fn node_message(id: NodeId, node: &NodeInfo) -> pb::Node {
    pb::Node {
        id: id.0,
        uuid: uuid_bytes(node.uuid.0),
        addresses: Some(addresses(&node.addresses, &node.zone)),
        state: state_code(node.state),
        meta_replica: node.meta_replica.0,
        replaced_by: node.replaced_by.map(|node| node.0),
    }
}

fn node(message: pb::Node) -> Result<(NodeId, NodeInfo), DecodeError> {
    let (addresses, zone) = addresses_and_zone(message.addresses)?;
    let node = NodeInfo {
        uuid: uuid(&message.uuid)?,
        addresses,
        zone,
        state: node_state(message.state)?,
        meta_replica: replica_id(message.meta_replica)?,
        replaced_by: message.replaced_by.map(node_id).transpose()?,
    };
    Ok((node_id(message.id)?, node))
}
