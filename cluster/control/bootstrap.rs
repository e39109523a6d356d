//! The first start of a node: bootstrapping a cluster, or joining one.
//!
//! All nodes of a new cluster are started with the same list of peer addresses. The first node of the list bootstraps the
//! cluster, once every other node of the list has responded that it belongs to none. So a node that lost its disk cannot
//! found a second cluster while another node still belongs to the first. All other nodes join, and so does the first one if
//! it finds a cluster.
//!
//! A cluster outgrows its list, and all listed nodes may lose their disks at once. So they also ask the nodes that they
//! [discover](NodeDescription::discover), and the first one listens for calls from a running cluster.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use prost::Message as _;
use thiserror::Error;
use tokio::net::lookup_host;
use tokio::time::Instant;
use weir_consensus::limits::RECONNECT_PAUSE;
use weir_consensus::peer::{CallError, Method, Peers, Status};
use weir_meta::{Bootstrap, ClusterId, Command, NewNode, NodeId, NodeUuid, ReplicaId};
use weir_proto::control as pb;
use weir_protocol::feature::OLDEST_SERVED_VERSION;

use super::identity::Member;
use super::reminder::Reminder;
use super::settings::OwnSettings;
use crate::base::history::Standing;
use crate::base::limits::PING_INTERVAL;

/// Pause between two attempts to reach the other nodes.
const RETRY_PAUSE: Duration = Duration::from_millis(300);
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a running cluster may take to call at the address of a silent member.
pub(crate) const VISIT_TIME: Duration = PING_INTERVAL.saturating_mul(2);
/// The same on one machine, where no name is looked up and no packet is lost.
const LOCAL_CALL_TIME: Duration = RECONNECT_PAUSE.saturating_mul(3);
/// How long its nodes may take to restart.
const RESTART_TIME: Duration = Duration::from_secs(10);
/// How much later than this node they may return from a power cut.
const REBOOT_TIME: Duration = Duration::from_mins(1);

/// A node's description of itself, and the addresses that it may call at its first start.
#[derive(Debug, Clone)]
pub(crate) struct NodeDescription {
    /// This node.
    pub(crate) node: NewNode,
    /// Peer addresses of the nodes that found the cluster together. Empty for a cluster of one node.
    pub(crate) listed: Vec<String>,
    /// Peer addresses of an existing cluster. If there are any, the node never bootstraps a cluster.
    pub(crate) join: Vec<String>,
    /// Names with a port, each of which resolves to any number of nodes. A listed node bootstraps no cluster until all of those
    /// have responded that they belong to none.
    pub(crate) discover: Vec<String>,
    /// Number of groups in a new cluster.
    pub(crate) groups: u64,
    /// Whether a new cluster begins with one group per node instead, provided that its version supports splits.
    pub(crate) chooses_groups: bool,
    /// Intended number of replicas per group.
    pub(crate) replication_factor: u32,
    /// The newest cluster version that this node supports.
    pub(crate) newest_version: u32,
}

/// Why a node cannot become part of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum BootstrapError {
    /// The cluster refuses the node.
    #[error("the cluster refuses this node: {0}")]
    Refused(String),
    /// The list of nodes does not contain this node.
    #[error("the list of nodes does not contain this node's address {0}")]
    NotListed(String),
    /// The node is told to join, but has been a cluster by itself.
    #[error(
        "this data directory has a cluster of its own, and clusters cannot be merged. To join the other nodes, move the \
         directory aside, and start with an empty one. To go on alone, remove `join` and `nodes`"
    )]
    FormedAlone,
    /// A backup was restored on several nodes of one list.
    #[error(
        "this data directory was restored from a backup, but a node listed earlier in `nodes` belongs to another \
         cluster. Each restore creates a separate cluster: restore on one node only, and start the others with empty \
         data directories"
    )]
    RestoredSeparately,
}

/// Bootstraps a cluster or joins one. Retries until that succeeds.
pub(crate) async fn bootstrap(description: &NodeDescription, peers: &Arc<Peers>) -> Result<Member, BootstrapError> {
    let own_address = description.node.addresses.peer.as_str();
    if !description.join.is_empty() {
        return join_any(description, peers, &description.join).await;
    }
    if description.listed.is_empty() {
        return Ok(first_member(
            description,
            vec![description.node.clone()],
            description.newest_version,
        ));
    }
    if !description.listed.iter().any(|address| address == own_address) {
        return Err(BootstrapError::NotListed(own_address.to_owned()));
    }
    let others: Vec<String> = description
        .listed
        .iter()
        .filter(|address| *address != own_address)
        .cloned()
        .collect();
    let first = description.listed.first().map_or(own_address, String::as_str);
    let is_first = first == own_address;
    let mut has_logged = false;
    let mut reminder = Reminder::new();
    loop {
        let listed = query_listed_nodes(&others, &description.node, peers).await;
        let Discovered { mut members, missing } = discover(&description.discover, peers).await;
        if matches!(listed, ListedNodes::InCluster) {
            members.extend_from_slice(&others);
        }
        let reasons = match listed {
            ListedNodes::AllNew(others, version) if is_first && members.is_empty() && missing.is_empty() => {
                // In the order of the list, so that a repeated bootstrap numbers the nodes the same way.
                let nodes = std::iter::once(description.node.clone()).chain(others).collect();
                return Ok(first_member(
                    description,
                    nodes,
                    version.min(description.newest_version),
                ));
            }
            ListedNodes::AllNew(..) if missing.is_empty() => vec![format!(
                "{first}: the first node in the list has not formed the cluster yet"
            )],
            ListedNodes::Missing(reasons) => reasons,
            ListedNodes::AllNew(..) | ListedNodes::InCluster => missing,
        };
        if !has_logged {
            tracing::info!(nodes = ?description.listed, "waiting for the other nodes to form a cluster");
            has_logged = true;
        }
        match try_join(description, peers, &members).await? {
            JoinOutcome::Admitted(member) => return Ok(member),
            JoinOutcome::NotAdmitted(_) if !reminder.is_due() => {}
            JoinOutcome::NotAdmitted(_) if members.is_empty() => {
                tracing::warn!(asked = ?reasons, "the cluster is not formed yet; retrying");
            }
            JoinOutcome::NotAdmitted(reasons) => tracing::warn!(
                asked = ?reasons,
                "a cluster exists, but has not admitted this node yet; retrying. If the cluster has permanently lost \
                 its majority, run `weir cluster recover` on a node that has its data"
            ),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Checks, before a node forms a cluster, that no running cluster has a member at its address. The node may be that member, and
/// have lost its disk. Never returns if there is such a cluster.
pub(crate) async fn check_vacant(own_address: &str, standing: &Standing, settings: &OwnSettings) {
    let on_loopback = own_address
        .parse::<SocketAddr>()
        .is_ok_and(|address| address.ip().is_loopback());
    tokio::time::sleep(if on_loopback { LOCAL_CALL_TIME } else { VISIT_TIME }).await;
    let mut reminder = Reminder::new();
    // The members may have another token, or a release that proves nothing.
    let since_refusal = || settings.0.as_ref()?.since_refused_peer();
    let mut has_logged = false;
    while since_refusal().is_some_and(|time| time < RESTART_TIME) {
        if !std::mem::replace(&mut has_logged, true) || reminder.is_due() {
            tracing::error!(
                "this node has an empty data directory, and refuses nodes that keep calling it. It may be a member of \
                 their cluster, so it forms none of its own. To join them, give it their auth_token_file and --join. If \
                 they still run 0.1.0, use that release for this node too"
            );
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    let mut nodes = BTreeSet::new();
    while standing.was_called_by_a_member() {
        let had_none = nodes.is_empty();
        nodes.extend(standing.take_leads());
        if reminder.is_due() || (had_none && !nodes.is_empty()) {
            tracing::error!(
                ?nodes,
                "this node has an empty data directory, but a running cluster has a member at its address, so it forms \
                 no cluster of its own. To replace that member, restart this node with --join and the address of one \
                 of these nodes. For a separate cluster, choose another peer address"
            );
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Checks, before a restored node first serves, that no node in its list belongs to another cluster than `cluster`. Of several
/// nodes that were restored separately, only the first one passes.
pub(crate) async fn check_restored(
    description: &NodeDescription,
    cluster: &str,
    peers: &Arc<Peers>,
    standing: &Arc<Standing>,
) -> Result<(), BootstrapError> {
    let own_address = description.node.addresses.peer.as_str();
    let position = description.listed.iter().position(|address| address == own_address);
    let earlier = &description.listed[..position.unwrap_or(0)];
    let mut reminder = Reminder::new();
    loop {
        match query_listed_nodes(earlier, &description.node, peers).await {
            ListedNodes::AllNew(..) => break,
            ListedNodes::InCluster => return Err(BootstrapError::RestoredSeparately),
            ListedNodes::Missing(reasons) if reminder.is_due() => {
                tracing::warn!(
                    asked = ?reasons,
                    "this restored node is waiting for the nodes that are listed before it in `nodes`"
                );
            }
            ListedNodes::Missing(_) => {}
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    let later = &description.listed[position.map_or(0, |position| position + 1)..];
    wait_for_other_cluster(later, cluster, peers, standing).await;
    Ok(())
}

/// Waits until no node responds as a member of another cluster, among the listed ones and those that have looked for their
/// member at this address. A load balancer would split writes between the two clusters.
async fn wait_for_other_cluster(listed: &[String], cluster: &str, peers: &Peers, standing: &Arc<Standing>) {
    let is_foreign = |hello: &pb::HelloReply| !hello.cluster.is_empty() && hello.cluster != cluster;
    let mut addresses = BTreeSet::from_iter(listed.iter().cloned());
    let mut reminder = Reminder::new();
    let mut has_logged = false;
    let mut vacant_at = Instant::now() + VISIT_TIME;
    if standing.has_waited() {
        tracing::warn!("this restored node is waiting for a minute, in case the cluster that had its address returns");
        vacant_at += REBOOT_TIME;
    }
    while Instant::now() < vacant_at {
        tokio::time::sleep(RETRY_PAUSE).await;
        let replies = join_all(addresses.iter().map(|address| hello(address, peers))).await;
        let mut nodes = standing.take_leads();
        if !nodes.is_empty() {
            addresses.extend(nodes.iter().cloned());
            standing.note_waiting().await;
        }
        let foreign = replies.into_iter().flatten().filter(is_foreign);
        nodes.extend(foreign.map(|hello| hello.peer_address));
        if nodes.is_empty() {
            continue;
        }
        vacant_at = Instant::now() + RESTART_TIME;
        if !has_logged || reminder.is_due() {
            tracing::warn!(
                ?nodes,
                "this restored node is waiting, because its address or some of the listed nodes belong to another \
                 cluster. If the restore replaces that cluster, stop its nodes, and start them with empty data \
                 directories; otherwise stop this node, or correct `nodes`"
            );
            has_logged = true;
        }
    }
}

/// State of the other nodes in the list.
enum ListedNodes {
    /// One of them belongs to a cluster.
    InCluster,
    /// All of them responded, and none belongs to a cluster. Has the nodes, and the newest cluster version that all of them
    /// support.
    AllNew(Vec<NewNode>, u32),
    /// Some of them did not respond. Has their addresses, each with the reason.
    Missing(Vec<String>),
}

async fn query_listed_nodes(others: &[String], this_node: &NewNode, peers: &Arc<Peers>) -> ListedNodes {
    let mut new_nodes: Vec<NewNode> = Vec::new();
    let mut missing = Vec::new();
    let mut version = u32::MAX;
    for address in others {
        let hello = match hello(address, peers).await {
            Ok(hello) => hello,
            Err(reason) => {
                missing.push(reason);
                continue;
            }
        };
        if !hello.cluster.is_empty() {
            return ListedNodes::InCluster;
        }
        match new_node(&hello) {
            Some(node) if node.uuid == this_node.uuid || new_nodes.iter().any(|other| other.uuid == node.uuid) => {
                tracing::error!(
                    address,
                    "two addresses in the list lead to the same node; list each node once"
                );
                missing.push(format!("{address}: the same node as another address in the list"));
            }
            Some(_) if hello.newest_version < OLDEST_SERVED_VERSION => {
                missing.push(format!("{address}: it runs a release of Weir that is too old"));
            }
            Some(node) => {
                new_nodes.push(node);
                version = version.min(hello.newest_version);
            }
            None => missing.push(format!("{address}: its addresses are invalid")),
        }
    }
    if missing.is_empty() {
        ListedNodes::AllNew(new_nodes, version)
    } else {
        ListedNodes::Missing(missing)
    }
}

/// What is known of the nodes that some names resolve to.
#[derive(Default)]
struct Discovered {
    /// The addresses of those that belong to a cluster.
    members: Vec<String>,
    /// The names that were not resolved and the addresses that did not respond, each with the reason.
    missing: Vec<String>,
}

async fn discover(names: &[String], peers: &Peers) -> Discovered {
    let mut discovered = Discovered::default();
    let mut addresses = Vec::new();
    for name in names {
        match lookup_host(name.as_str()).await {
            Ok(resolved) => addresses.extend(resolved.map(|address| address.to_string())),
            Err(error) => discovered
                .missing
                .push(format!("{name}: DNS has not resolved it: {error}")),
        }
    }
    let responses = join_all(addresses.iter().map(|address| hello(address, peers))).await;
    for (address, response) in addresses.into_iter().zip(responses) {
        match response {
            Ok(hello) if hello.cluster.is_empty() => {}
            Ok(_) => discovered.members.push(address),
            Err(reason) => discovered.missing.push(reason),
        }
    }
    discovered
}

/// Asks a node who it is. The error has the address and the reason.
async fn hello(address: &str, peers: &Peers) -> Result<pb::HelloReply, String> {
    let response = peers.call_at(address, Method::Hello, Bytes::new(), CALL_TIMEOUT).await;
    match response {
        Ok(body) => pb::HelloReply::decode(body).map_err(|error| format!("{address}: {error}")),
        Err(error) => Err(reason(address, &error, peers).await),
    }
}

/// Why a node did not respond as expected, for the log.
async fn reason(address: &str, error: &CallError, peers: &Peers) -> String {
    match error {
        CallError::Refused {
            status: Status::Unavailable,
            ..
        } => format!("{address}: it belongs to no cluster yet, or knows no leader"),
        _ if peers.fails_on_tls(address).await => {
            format!("{address}: all nodes need the same auth_token_file, or certificates from the same CA ({error})")
        }
        error => format!("{address}: {error}"),
    }
}

fn new_node(hello: &pb::HelloReply) -> Option<NewNode> {
    Some(NewNode {
        uuid: hello.uuid.parse::<NodeUuid>().ok()?,
        addresses: weir_meta::Addresses {
            peer: hello.peer_address.parse().ok()?,
            client: hello.client_address.parse().ok()?,
            admin: hello.admin_address.parse().ok()?,
        },
        zone: hello.zone.parse().ok()?,
    })
}

fn first_member(description: &NodeDescription, nodes: Vec<NewNode>, version: u32) -> Member {
    let peers = (1..)
        .zip(&nodes)
        .map(|(id, node)| (id, node.addresses.peer.to_string()));
    let peers = peers.collect();
    let is_automatic = description.chooses_groups;
    let bootstrap = Bootstrap {
        cluster: ClusterId(uuid::Uuid::new_v4().as_u128()),
        groups: if is_automatic {
            nodes.len() as u64
        } else {
            description.groups
        },
        replication_factor: description.replication_factor,
        version,
        is_automatic,
        nodes,
    };
    let this_member = bootstrap.members().find(|(uuid, _, _)| *uuid == description.node.uuid);
    let (_, node, meta_replica) = this_member.unwrap_or((description.node.uuid, NodeId(1), ReplicaId(1)));
    Member {
        cluster: bootstrap.cluster,
        node,
        meta_replica,
        bootstrap: Command::Bootstrap(bootstrap).encode(),
        started: false,
        journal_cluster: None,
        peers,
    }
}

async fn join_any(
    description: &NodeDescription,
    peers: &Arc<Peers>,
    addresses: &[String],
) -> Result<Member, BootstrapError> {
    tracing::info!(?addresses, "joining a cluster");
    let mut reminder = Reminder::new();
    loop {
        match try_join(description, peers, addresses).await? {
            JoinOutcome::Admitted(member) => return Ok(member),
            JoinOutcome::NotAdmitted(reasons) if reminder.is_due() => {
                tracing::warn!(asked = ?reasons, "no node has admitted this node yet; retrying");
            }
            JoinOutcome::NotAdmitted(_) => {}
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// The outcome of asking nodes to admit this one.
enum JoinOutcome {
    /// This node belongs to their cluster.
    Admitted(Member),
    /// None of them can admit it now. Has their addresses, each with the reason.
    NotAdmitted(Vec<String>),
}

/// Asks each of `addresses` in turn to admit this node.
async fn try_join(
    description: &NodeDescription,
    peers: &Arc<Peers>,
    addresses: &[String],
) -> Result<JoinOutcome, BootstrapError> {
    let body = Bytes::from(Command::RegisterNode(description.node.clone()).encode());
    let mut reasons = Vec::new();
    for address in addresses {
        let response = peers
            .call_at(address, Method::Join, body.clone(), CALL_TIMEOUT * 6)
            .await;
        let reply = match response.map(pb::JoinReply::decode) {
            Ok(Ok(reply)) => reply,
            Ok(Err(error)) => {
                reasons.push(format!("{address}: {error}"));
                continue;
            }
            Err(error) => {
                reasons.push(reason(address, &error, peers).await);
                continue;
            }
        };
        if !reply.refused.is_empty() {
            return Err(BootstrapError::Refused(reply.refused));
        }
        match reply.cluster.parse() {
            Ok(cluster) => return Ok(JoinOutcome::Admitted(Member::joined(cluster, reply))),
            Err(_) => reasons.push(format!("{address}: its cluster id is invalid")),
        }
    }
    Ok(JoinOutcome::NotAdmitted(reasons))
}
