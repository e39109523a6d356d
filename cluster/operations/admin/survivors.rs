//! Backs up the nodes that respond. Needs no majority, and changes nothing in the cluster.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{FutureExt as _, Stream, future};
use serde_json::json;
use weir_admin_api::backup::{SurvivorGroup, SurvivorsPlan};
use weir_admin_api::recovery::RecoveryRequest;
use weir_consensus::blocking::blocking;

use super::AdminError;
use super::backups::Backups;
use super::recovery::describe_group;
use crate::operations::backup::{self, FitError, Fitter, SurvivorSource};

impl Backups {
    /// Chooses the replica that each group is backed up from, as a recovery would. Where replicas conflict, that of the node
    /// `prefer` counts.
    ///
    /// # Errors
    /// [`AdminError`].
    pub async fn plan_survivors_backup(&self, prefer: Option<u64>) -> Result<SurvivorsPlan, AdminError> {
        let request = RecoveryRequest {
            dry_run: true,
            prefer,
            // Unlike a recovery in place, a copy can also be made of old nodes that a recovered cluster has left behind.
            as_copy: true,
            ..RecoveryRequest::default()
        };
        let plan = self.recovery.recover(request).await?.plan;
        let groups = backup::sources(&plan).map(|(group, node, source)| SurvivorGroup {
            plan: describe_group(group),
            node,
            source: json!(source),
        });
        Ok(SurvivorsPlan {
            cluster: self.control.cluster_id(),
            groups: groups.collect(),
            dropped_groups: plan.dropped_groups(),
            tokens: backup::tokens_of(&plan.state),
            survivors: plan.survivors,
            lost_nodes: plan.lost_nodes,
        })
    }

    /// The backup file of `group`, made of the `source` that the plan has for it. Also returns the index of the last entry that
    /// the file includes, if it is made of an open replica.
    ///
    /// # Errors
    /// [`AdminError`], also when this node does not have the source.
    pub async fn backup_survivor(
        &self,
        group: u64,
        source: SurvivorSource,
    ) -> Result<(impl Stream<Item = io::Result<Bytes>> + Send + use<>, Option<u64>), AdminError> {
        let manager = Arc::clone(&self.manager);
        let fitter = Fitter { manager, group, source };
        let fitted = blocking(move || fitter.export()).await;
        let fitted = fitted.map_err(FitError::from).flatten().map_err(|error| {
            let text = format!("group {group} cannot be backed up from node {}: {error}", self.node);
            match error {
                FitError::NoReplica => AdminError::Unknown(text),
                _ => AdminError::Impossible(text),
            }
        })?;
        let export = future::ok(fitted.export).boxed();
        let tier = Arc::clone(&self.cold_tier);
        let file = backup::stream(&self.control.cluster_id(), group, fitted.origin, export, tier);
        Ok((file, fitted.applied))
    }
}
