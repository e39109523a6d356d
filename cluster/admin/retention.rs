//! Policies and usage. A prefix is a path without slashes at its ends, or empty for all streams.

use weir_protocol::Fault;
use weir_storage::retention::{Policy, PolicySet, PolicyState, Usage, UsageQuery};

use super::{Admin, AdminError};
use crate::limits::MAX_POLICIES;
use crate::retention::{self, Copies};

impl From<Fault> for AdminError {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Unsupported(reason) => Self::Impossible(reason.to_owned()),
            Fault::Unavailable(reason) => Self::Unavailable(reason.to_owned()),
            fault => Self::Unavailable(fault.to_string()),
        }
    }
}

impl Admin {
    /// All policies, by prefix.
    ///
    /// # Errors
    /// [`AdminError`], also if any group is unavailable.
    pub async fn policies(&self) -> Result<Vec<PolicyState>, AdminError> {
        Ok(Copies::read(self.subscriptions.router()).await?.states())
    }

    /// Adds a policy, or replaces that of its prefix. On return, no group trims by the old one.
    pub async fn set_policy(&self, policy: &Policy) -> Result<(), AdminError> {
        self.change_policy(&policy.prefix, Some(policy)).await
    }

    /// Removes a policy. On return, no group trims by it.
    pub async fn delete_policy(&self, prefix: &str) -> Result<(), AdminError> {
        self.change_policy(prefix, None).await
    }

    /// The usage of a prefix, with what would be dropped if it had this policy, or none.
    ///
    /// # Errors
    /// Those of the change itself.
    pub async fn preview_policy(
        &self,
        prefix: &str,
        policy: Option<&Policy>,
        ranked: u32,
    ) -> Result<Usage, AdminError> {
        self.add_up(prefix, ranked, Some(self.changed_policies(prefix, policy).await?))
            .await
    }

    /// The usage of a prefix, with the `ranked` largest and busiest streams. Reads the record of each stream below it.
    pub async fn usage(&self, prefix: &str, ranked: u32) -> Result<Usage, AdminError> {
        self.add_up(prefix, ranked, None).await
    }

    async fn change_policy(&self, prefix: &str, policy: Option<&Policy>) -> Result<(), AdminError> {
        while !Copies::install(
            self.subscriptions.router(),
            &self.changed_policies(prefix, policy).await?,
        )
        .await?
        {}
        tracing::info!(prefix, ?policy, "policy changed");
        Ok(())
    }

    async fn changed_policies(&self, prefix: &str, policy: Option<&Policy>) -> Result<PolicySet, AdminError> {
        let mut set = Copies::read(self.subscriptions.router()).await?.current();
        let removed = set.policies.extract_if(.., |old| old.prefix == prefix).count();
        if removed == 0 && policy.is_none() {
            return Err(AdminError::Unknown(format!("there is no policy for '{prefix}/'")));
        }
        set.policies.extend(policy.cloned());
        if set.policies.len() > MAX_POLICIES {
            return Err(AdminError::Impossible(format!(
                "a cluster can have at most {MAX_POLICIES} policies"
            )));
        }
        set.revision += 1;
        Ok(set)
    }

    async fn add_up(&self, prefix: &str, ranked: u32, preview: Option<PolicySet>) -> Result<Usage, AdminError> {
        let router = self.subscriptions.router();
        router.require_retention()?;
        let query = &UsageQuery {
            prefix: prefix.to_owned(),
            after: None,
            ranked,
            preview,
        };
        let add_up = |groups: Vec<std::sync::Arc<crate::group::Group>>| async move {
            let (mut usage, mut query) = (Usage::default(), query.clone());
            // One page at a time, so that clients' reads keep their threads.
            for group in groups {
                loop {
                    let mut page = retention::usage(&group, &query).await?;
                    query.after = page.next.take();
                    usage.merge(page, ranked);
                    if query.after.is_none() {
                        break;
                    }
                }
            }
            Ok::<_, weir_protocol::Fault>(usage)
        };
        Ok(router.on_all(weir_protocol::Consistency::Linearizable, add_up).await?)
    }
}
