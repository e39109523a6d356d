//! The control plane's state, and commands to it.

use std::sync::Arc;

use tokio::sync::watch;
use weir_meta::{Command, MetaState, Outcome, Request};

use super::{AdminError, AdminInputs};
use crate::control::{Commands, MetaGroupState, Reconciler, Survey, UpgradeError, Upgrader};
use crate::operations::repair::Repairs;

/// The control plane's state, and commands to it.
pub struct Control {
    commands: Arc<Commands>,
    machine: Arc<MetaGroupState>,
    pub(super) survey: Arc<Survey>,
    pub(super) reconciler: Reconciler,
    upgrader: Arc<Upgrader>,
    pub(super) repairs: Arc<Repairs>,
}

impl Control {
    pub(super) fn new(inputs: &AdminInputs) -> Arc<Self> {
        Arc::new(Self {
            commands: Arc::clone(&inputs.reconciler.commands),
            machine: Arc::clone(&inputs.reconciler.machine),
            survey: Arc::clone(&inputs.reconciler.survey),
            reconciler: inputs.reconciler.clone(),
            upgrader: Arc::clone(&inputs.upgrader),
            repairs: Arc::clone(&inputs.repairs),
        })
    }

    pub(super) fn state(&self) -> Arc<MetaState> {
        Arc::clone(&self.machine.states().borrow())
    }

    pub(super) fn cluster_id(&self) -> String {
        let cluster = self.state().cluster().map(|cluster| cluster.id.to_string());
        cluster.unwrap_or_default()
    }

    /// The control plane's state on this node, and every later one.
    #[must_use]
    pub fn states(&self) -> watch::Receiver<Arc<MetaState>> {
        self.machine.states()
    }

    /// Whether [`Self::states`] has every command that was acknowledged before this call. This needs a majority of the meta
    /// group, but no leader.
    pub async fn confirm_state(&self) -> bool {
        self.commands.confirm_state().await
    }

    /// Runs a command on the control plane, if the nodes have room for its moves.
    pub async fn execute<R: Request + Clone>(&self, request: R) -> Result<Outcome<R::Reply>, AdminError> {
        self.check_room(request.clone().into_command()).await?;
        Ok(self.commands.run(request).await?)
    }

    /// Replaces a token's grants and limits, unless it has been revoked.
    ///
    /// # Errors
    /// [`AdminError`].
    pub async fn update_token(&self, name: &str, token: weir_meta::TokenInfo) -> Result<(), AdminError> {
        let name = name.to_owned();
        self.commands.run(Command::UpdateToken { name, token }).await?;
        Ok(())
    }

    /// Raises the cluster version to the newest one that all nodes in use support, and returns it.
    ///
    /// # Errors
    /// [`AdminError`]. It names a node that does not support a newer version.
    pub async fn upgrade(&self) -> Result<u32, AdminError> {
        self.upgrader.upgrade().await.map_err(|error| match error {
            UpgradeError::Command(error) => AdminError::Command(error),
            other => AdminError::Unavailable(other.to_string()),
        })
    }

    /// Lets a copy take its original's place. Returns whether the cluster was a copy.
    ///
    /// # Errors
    /// [`AdminError`].
    pub async fn promote(&self) -> Result<bool, AdminError> {
        let was_copy = self.state().is_copy();
        self.commands.run(Command::Promote).await?;
        Ok(was_copy)
    }
}
