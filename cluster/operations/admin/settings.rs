//! The settings that differ between nodes, and whether nodes need authentication.

use std::collections::BTreeMap;
use std::sync::Arc;

use weir_meta::{Command, NodeId};
use weir_proto::meta::Auth;
use weir_protocol::reason::FaultReason;

use super::{AdminError, AdminInputs, Control};
use crate::control::{Commands, OwnSettings, PeerProof, Survey, differences, in_use};
use crate::replication::replicas::ReplicaManager;

/// The settings that differ between nodes, and whether nodes need authentication.
pub struct Settings {
    control: Arc<Control>,
    commands: Arc<Commands>,
    survey: Arc<Survey>,
    manager: Arc<ReplicaManager>,
    own_settings: OwnSettings,
    node: NodeId,
}

impl Settings {
    pub(super) fn new(inputs: &AdminInputs, control: &Arc<Control>) -> Arc<Self> {
        Arc::new(Self {
            control: Arc::clone(control),
            commands: Arc::clone(&inputs.reconciler.commands),
            survey: Arc::clone(&inputs.reconciler.survey),
            manager: Arc::clone(&inputs.manager),
            own_settings: inputs.settings.clone(),
            node: NodeId(inputs.manager.context().node),
        })
    }

    /// The settings that should be the same on all nodes and are not, each with its values, by the latest responses.
    #[must_use]
    pub fn differing_settings(&self) -> BTreeMap<String, String> {
        let cluster = self.control.state().cluster().map(|cluster| cluster.id.to_string());
        let own = self.own_settings.report(&cluster.unwrap_or_default());
        let others = self.survey.latest().into_iter();
        let others = others.filter_map(|(node, surveyed)| Some((node, surveyed.settings?)));
        differences(&others.chain(own.map(|own| (self.node.0, own))).collect())
    }

    /// Whether the cluster has recorded that its nodes need authentication.
    #[must_use]
    pub fn requires_auth(&self) -> bool {
        self.control.state().auth() == Auth::Required
    }

    /// Asks the other nodes, and returns whether all that respond have this node's value of a setting.
    pub async fn agrees_on(&self, key: &str) -> bool {
        self.survey.round(in_use(&self.control.state())).await;
        !self.differing_settings().contains_key(key)
    }

    /// Warns while this node has authentication, but still admits peers without a proof of membership.
    pub(super) fn auth_warning(&self) -> Option<String> {
        let state = self.control.state();
        let own = self.own_settings.0.as_ref()?.shared();
        let needs_certificates = own.values.get("peer_tls").is_some_and(|value| value == "require");
        if !own.has_auth || needs_certificates || PeerProof::of(&state) != PeerProof::Optional {
            return None;
        }
        let end = match state.auth() {
            Auth::Required => "the cluster has switched to its new version: run `weir cluster upgrade`",
            Auth::Ending => "authentication is required again: run `weir cluster auth required`",
            Auth::Optional | Auth::Lapsed => "all nodes have authentication",
        };
        Some(format!("the peer ports admit anybody until {end}"))
    }

    /// Why this node must serve no admin request, if it must not: it lacks the cluster's authentication.
    #[must_use]
    pub fn auth_refusal(&self) -> Option<&'static str> {
        let lacks_auth = self.manager.context().standing.lacks_auth();
        lacks_auth.then_some(FaultReason::LacksAuth.text())
    }

    /// Lets nodes without authentication serve, or takes that back. The cluster requires it again by itself once some node has
    /// been without it, and all have it again.
    ///
    /// # Errors
    /// [`AdminError`].
    pub async fn set_auth_optional(&self, is_optional: bool) -> Result<(), AdminError> {
        let changes = if is_optional {
            // The record may be about to be made.
            Vec::from([Auth::Optional, Auth::Lapsed, Auth::Required].map(|from| (from, Auth::Ending)))
        } else {
            vec![(Auth::Ending, Auth::Optional), (Auth::Lapsed, Auth::Optional)]
        };
        for (from, to) in changes {
            self.commands.run(Command::SetAuth { from, to }).await?;
        }
        Ok(())
    }
}
