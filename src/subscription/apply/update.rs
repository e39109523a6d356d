//! Changes how a subscription's wakes are delivered.

use super::Context;
use crate::command::Update;
use crate::error::Refusal;
use crate::state::Subscription;

impl Subscription {
    pub(super) fn update(&mut self, update: Update, context: &Context) -> Result<(), Refusal> {
        let config = &mut self.config;
        if !config.is_webhook() && (update.webhook_url.is_some() || update.webhook_headers.is_some()) {
            return Err(Refusal::invalid(format!(
                "a {} subscription has no webhook",
                config.kind()
            )));
        }
        if config.is_worker && update.pending_only.is_some() {
            return Err(Refusal::of_worker_subscription());
        }
        if update.webhook_url.is_some() && update.webhook_url != config.webhook_url {
            // Otherwise a client could learn the secrets by pointing the webhook at itself.
            if config.webhook_headers.is_some() && update.webhook_headers.is_none() {
                return Err(Refusal::invalid(
                    "stored headers are not sent to a new URL: give webhook.headers again, or {} to remove them",
                ));
            }
            config.webhook_url = update.webhook_url;
            if let Some(login) = update.login {
                self.owner = login.stored_by(context.rules);
            }
        }
        if let Some(headers) = update.webhook_headers {
            config.webhook_headers = (!headers.is_empty()).then_some(headers);
        }
        config.pending_only = update.pending_only.unwrap_or(config.pending_only);
        self.wake_limit = None;
        // An undelivered wake starts over without its backoff. A worker that has one may finish it.
        if config.is_webhook() && self.wake.as_ref().is_some_and(|wake| wake.lease_until.is_none()) {
            self.failures = 0;
            self.releases = 0;
            self.last_failure.clear();
            self.next_wake(context);
        }
        Ok(())
    }
}
