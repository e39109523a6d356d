//! Policies and usage. A prefix is a path without slashes at its ends, or empty for all streams.

use std::sync::Arc;

use weir_budget::Client;
use weir_protocol::Fault;
use weir_storage::features::retention::{GroupPolicies, PolicySet, PolicyState, Usage, UsageQuery};

use super::sizes::GroupSizes;
use super::{AdminError, AdminInputs};
use crate::base::limits::MAX_POLICIES;
use crate::features::retention::Copies;
use crate::features::streams::ClusterStreams;

impl From<Fault> for AdminError {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Unsupported(_) | Fault::TooManyStreams => Self::Impossible(fault.to_string()),
            Fault::Unavailable(reason) => Self::Unavailable(reason.to_string()),
            fault => Self::Unavailable(fault.to_string()),
        }
    }
}

/// Policies, usage, and the sizes of the groups.
pub struct Policies {
    pub(super) streams: Arc<ClusterStreams>,
    pub(super) sizes: Arc<GroupSizes>,
}

impl Policies {
    pub(super) fn new(inputs: &AdminInputs) -> Arc<Self> {
        Arc::new(Self {
            streams: Arc::clone(&inputs.subscriptions.streams),
            sizes: Arc::default(),
        })
    }

    /// All policies, by prefix.
    ///
    /// # Errors
    /// [`AdminError`], also if any group is unavailable.
    pub async fn list(&self) -> Result<Vec<PolicyState>, AdminError> {
        Ok(Copies::read(&self.streams.router).await?.states())
    }

    /// Adds a policy, or replaces the one with the same prefix. On return, no group trims by the old one.
    pub async fn set(&self, policy: &PolicyState) -> Result<(), AdminError> {
        self.change_policy(&policy.policy.prefix, Some(policy)).await
    }

    /// Removes a policy. On return, no group trims by it.
    pub async fn delete(&self, prefix: &str) -> Result<(), AdminError> {
        self.change_policy(prefix, None).await
    }

    /// The usage of a prefix, with what would be dropped if it had this policy, or none. For a policy for each child, it is the
    /// parent's usage.
    ///
    /// # Errors
    /// The errors that the change itself would return.
    pub async fn preview(&self, prefix: &str, policy: Option<&PolicyState>, ranked: u32) -> Result<Usage, AdminError> {
        let (set, old) = self.changed_policies(prefix, policy).await?;
        let scopes = policy.into_iter().chain(&old).map(PolicyState::scope);
        let scope = scopes.min_by_key(|scope| scope.len()).unwrap_or(prefix);
        self.sum_usage(scope, ranked, Some((&set).into())).await
    }

    /// The usage of a prefix, with the `ranked` largest and busiest streams. Reads the record of each stream below it.
    pub async fn usage(&self, prefix: &str, ranked: u32) -> Result<Usage, AdminError> {
        self.sum_usage(prefix, ranked, None).await
    }

    /// The quota of exactly this path, its own or as a child, with the totals that this node enforces it by.
    pub async fn quota(&self, path: &str) -> Option<PolicyState> {
        let quota = self.streams.quotas.of_path(path).await?;
        let mut state = PolicyState::default();
        state.policy.prefix = path.to_owned();
        state.policy.max_bytes = quota.max_bytes;
        state.policy.max_streams = quota.max_streams;
        state.used = quota.used;
        Some(state)
    }

    async fn change_policy(&self, prefix: &str, policy: Option<&PolicyState>) -> Result<(), AdminError> {
        loop {
            let (policies, _) = self.changed_policies(prefix, policy).await?;
            let is_installed = Copies::install(&self.streams.router, &policies).await?;
            if is_installed {
                break;
            }
        }
        let max_subscriptions = policy.and_then(|state| state.max_subscriptions);
        tracing::info!(prefix, policy = ?policy.map(|state| &state.policy), max_subscriptions, "policy changed");
        Ok(())
    }

    /// Returns the policies after the change, and the policy that the prefix has now.
    async fn changed_policies(
        &self,
        prefix: &str,
        policy: Option<&PolicyState>,
    ) -> Result<(GroupPolicies, Option<PolicyState>), AdminError> {
        let router = &self.streams.router;
        let mut set = Copies::read(router).await?.current();
        let old = set.states.extract_if(.., |old| old.policy.prefix == prefix).last();
        if old.is_none() && policy.is_none() {
            return Err(AdminError::Unknown(format!("there is no policy for '{prefix}/'")));
        }
        if let Some(policy) = policy {
            set.states.push(policy.clone());
        }
        if set.states.len() > MAX_POLICIES {
            return Err(AdminError::Impossible(format!(
                "a cluster can have at most {MAX_POLICIES} policies"
            )));
        }
        set.revision += 1;
        Ok((set, old))
    }

    async fn sum_usage(&self, prefix: &str, ranked: u32, preview: Option<PolicySet>) -> Result<Usage, AdminError> {
        let query = UsageQuery {
            prefix: prefix.to_owned(),
            after: None,
            ranked,
            preview,
        };
        Ok(
            crate::features::streams::add_up(Client::node(), &self.streams.router, &query, u64::MAX)
                .await?
                .release(),
        )
    }
}
