//! Subscriptions, for operators.

use std::sync::Arc;

use weir_subscription::Code;
use weir_subscription::api::SubscriptionApi;

use super::{AdminError, AdminInputs};
use crate::features::subscription::{NextKey, Service};

/// All subscriptions, and the key that signs webhooks.
pub struct Subscriptions {
    service: Arc<Service>,
}

impl Subscriptions {
    pub(super) fn new(inputs: &AdminInputs) -> Arc<Self> {
        Arc::new(Self {
            service: Arc::clone(&inputs.subscriptions),
        })
    }

    /// All subscriptions, whatever the login.
    #[must_use]
    pub fn api(&self) -> Arc<dyn SubscriptionApi> {
        Arc::clone(&self.service) as Arc<dyn SubscriptionApi>
    }

    /// Publishes a new key for the signatures of webhooks, which replaces the present one later.
    pub async fn rotate_signing_key(&self) -> Result<NextKey, AdminError> {
        self.service.rotate_key().await.map_err(|refusal| match refusal.code() {
            Code::NotSupported => AdminError::Impossible(refusal.to_string()),
            _ => AdminError::Unavailable(refusal.to_string()),
        })
    }
}
