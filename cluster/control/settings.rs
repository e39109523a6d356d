//! The settings that all nodes should have in common, and the cluster's record that they have authentication.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use weir_consensus::raft::rest;
use weir_meta::{Command, MetaState};
use weir_proto::control as pb;
use weir_proto::meta::Auth;
use weir_protocol::feature::Feature;

use super::survey::{Survey, in_use};
use super::{Commands, MetaGroupState};
use crate::base::history::Standing;

const ROUND_PAUSE: Duration = Duration::from_millis(500);

/// A node's values of the settings that all nodes should have in common.
#[derive(Debug, Clone, Default)]
pub struct SharedSettings {
    /// Whether the node has authentication.
    pub has_auth: bool,
    /// By key. Other nodes and operators see them.
    pub values: BTreeMap<String, String>,
    /// By key, hashes of secrets. Other nodes see only a digest that is salted with the cluster's id.
    pub secrets: BTreeMap<String, Vec<u8>>,
}

/// What the cluster's state says about connections between nodes that prove no membership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerProof {
    /// Nothing, as this node knows no other member.
    Unknown,
    /// Other members may have no proof: they lack authentication, or may go back to an older release.
    Optional,
    /// All members have a proof.
    Required,
}

impl PeerProof {
    pub(crate) fn of(state: &MetaState) -> Self {
        if state.auth() == Auth::Required && state.has(Feature::PeerProofs) {
            Self::Required
        } else if in_use(state).count() > 1 {
            Self::Optional
        } else {
            Self::Unknown
        }
    }
}

/// The settings of the program around a node. The methods must not block.
pub trait NodeSettings: Send + Sync {
    /// Their current values. Secrets change while the node runs.
    fn shared(&self) -> SharedSettings;

    /// Called with the node's stored state, before it calls other nodes, and with every later state.
    fn set_peer_proof(&self, proof: PeerProof);

    /// The time since the peer port last refused a node that lacked a proof.
    fn since_refused_peer(&self) -> Option<std::time::Duration> {
        None
    }
}

/// A node's settings, if it has any.
#[derive(Clone, Default)]
pub struct OwnSettings(pub Option<Arc<dyn NodeSettings>>);

impl OwnSettings {
    /// Without settings, the program around the node is taken to do its own authentication.
    pub(crate) fn has_auth(&self) -> bool {
        self.0.as_ref().is_none_or(|settings| settings.shared().has_auth)
    }

    /// Applies what the cluster's state asks of this node.
    pub(crate) fn follow(&self, state: &MetaState, standing: &Standing) {
        standing.follow(state, self.has_auth());
        if let Some(settings) = &self.0 {
            settings.set_peer_proof(PeerProof::of(state));
        }
    }

    /// The settings as other nodes of `cluster` get them.
    pub(crate) fn report(&self, cluster: &str) -> Option<pb::SharedSettings> {
        let own = self.0.as_ref()?.shared();
        let mut settings = Vec::new();
        for (key, value) in own.values {
            let is_secret = false;
            settings.push(pb::Setting { key, value, is_secret });
        }
        for (key, secret) in own.secrets {
            let salted = [cluster.as_bytes(), key.as_bytes(), &secret].concat();
            let digest = ring::digest::digest(&ring::digest::SHA256, &salted);
            let value = hex::encode(&digest.as_ref()[..8]);
            let is_secret = true;
            settings.push(pb::Setting { key, value, is_secret });
        }
        let has_auth = own.has_auth;
        Some(pb::SharedSettings { settings, has_auth })
    }
}

/// Describes each setting in which nodes differ, by key. A node that does not report a key, as of another release, is left out.
pub(crate) fn differences(by_node: &BTreeMap<u64, pb::SharedSettings>) -> BTreeMap<String, String> {
    let mut by_key: BTreeMap<(&str, bool), BTreeMap<&str, BTreeSet<u64>>> = BTreeMap::new();
    for (node, report) in by_node {
        for setting in &report.settings {
            let values = by_key.entry((&setting.key, setting.is_secret)).or_default();
            values.entry(&setting.value).or_default().insert(*node);
        }
    }
    by_key.retain(|_, values| values.len() > 1);
    let mut differences = BTreeMap::new();
    for ((key, is_secret), values) in by_key {
        let mut values = Vec::from_iter(values);
        values.sort_by_key(|(_, nodes)| (std::cmp::Reverse(nodes.len()), nodes.first().copied()));
        let describe = |(index, (value, nodes)): (usize, &(&str, BTreeSet<u64>))| {
            let nodes = crate::base::text::nodes(nodes.iter().copied());
            match (is_secret, index) {
                (true, 0) => format!("one secret on {nodes}"),
                (true, _) => format!("another on {nodes}"),
                (false, _) if value.is_empty() => format!("not set on {nodes}"),
                (false, _) => format!("{value} on {nodes}"),
            }
        };
        let described = Vec::from_iter(values.iter().enumerate().map(describe));
        differences.insert(key.to_owned(), described.join("; "));
    }
    differences
}

/// How the record should change, given for each node in use whether it has authentication, if that is known.
fn next_auth(auth: Auth, nodes: &[Option<bool>]) -> Option<Auth> {
    // A dead node must not keep the peer ports open. It needs authentication when it returns.
    let have_it = nodes.iter().filter(|has_auth| **has_auth == Some(true)).count();
    let is_on = have_it * 2 > nodes.len() && !nodes.contains(&Some(false));
    match auth {
        Auth::Optional if is_on => Some(Auth::Required),
        Auth::Ending if nodes.contains(&Some(false)) => Some(Auth::Lapsed),
        // A silent node may be the one that is restarting without authentication.
        Auth::Lapsed if have_it == nodes.len() => Some(Auth::Required),
        _ => None,
    }
}

/// Keeps the meta group's record of authentication up to date, while this node leads it.
#[derive(Clone)]
pub(crate) struct AuthRecorder {
    pub(crate) commands: Arc<Commands>,
    pub(crate) machine: Arc<MetaGroupState>,
    pub(crate) survey: Arc<Survey>,
    pub(crate) has_auth: bool,
}

impl AuthRecorder {
    pub(crate) async fn run(self) {
        loop {
            let state = Arc::clone(&self.machine.states().borrow());
            if self.commands.replica().observer.is_leader() && self.next(&state).is_some() {
                // The last survey may be from before a node has restarted with other settings.
                self.survey.round(in_use(&state)).await;
                if let Some(auth) = self.next(&state) {
                    let command = Command::SetAuth {
                        from: state.auth(),
                        to: auth,
                    };
                    if self.commands.run(command).await.is_ok() {
                        let is_required = auth == Auth::Required;
                        tracing::info!(is_required, "recorded whether nodes need authentication");
                    }
                }
            }
            rest(ROUND_PAUSE).await;
        }
    }

    fn next(&self, state: &MetaState) -> Option<Auth> {
        let has_auth = |(node, _): (u64, String)| {
            if node == self.survey.node() {
                Some(self.has_auth)
            } else {
                self.survey.has_auth(node)
            }
        };
        next_auth(state.auth(), &Vec::from_iter(in_use(state).map(has_auth)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl NodeSettings for SharedSettings {
        fn shared(&self) -> SharedSettings {
            self.clone()
        }

        fn set_peer_proof(&self, _: PeerProof) {}
    }

    fn report(cluster: &str, auth: &str, token: &str) -> pb::SharedSettings {
        let settings = SharedSettings {
            has_auth: auth == "on",
            values: [
                ("auth".to_owned(), auth.to_owned()),
                ("compat".to_owned(), String::new()),
            ]
            .into(),
            secrets: [("auth_token_file".to_owned(), token.into())].into(),
        };
        OwnSettings(Some(Arc::new(settings))).report(cluster).unwrap()
    }

    #[test]
    fn differences_name_values_but_no_secret() {
        let mut nodes = BTreeMap::from_iter((1..=3).map(|node| (node, report("c", "on", "hash-1"))));
        nodes.insert(4, pb::SharedSettings::default());
        assert_eq!(differences(&nodes), BTreeMap::new());
        nodes.insert(1, report("c", "off", "hash-2"));
        let found = differences(&nodes);
        assert_eq!(found["auth"], "on on nodes 2, 3; off on node 1");
        assert_eq!(found["auth_token_file"], "one secret on nodes 2, 3; another on node 1");
        assert_eq!(found.len(), 2);
        assert_ne!(report("c", "on", "hash-1"), report("d", "on", "hash-1"));
        assert!(!format!("{nodes:?}").contains("hash-"));
    }

    #[test]
    fn auth_is_required_once_all_have_it_until_an_operator_ends_it() {
        let (on, off) = (Some(true), Some(false));
        for (auth, nodes, next) in [
            (Auth::Optional, &[on, on][..], Some(Auth::Required)),
            (Auth::Optional, &[on, None], None),
            (Auth::Optional, &[on, off], None),
            (Auth::Optional, &[on, on, None], Some(Auth::Required)),
            (Auth::Optional, &[on, on, off], None),
            (Auth::Required, &[off, off], None),
            (Auth::Required, &[off], None),
            (Auth::Lapsed, &[off, on], None),
            (Auth::Lapsed, &[on], Some(Auth::Required)),
            (Auth::Ending, &[on, on], None),
            (Auth::Ending, &[on, off], Some(Auth::Lapsed)),
            (Auth::Lapsed, &[on, on, None], None),
        ] {
            assert_eq!(next_auth(auth, nodes), next, "{auth:?} {nodes:?}");
        }
    }
}
