//! Registers a pattern in every group, and links the existing streams that match it.

use weir_protocol::{Consistency, ListFilter, ListRequest};
use weir_subscription::{Action, Code, Glob, Match, Pattern, StreamPositions, Subscription, SubscriptionFailure};

use super::Service;
use super::positions::seen;
use crate::base::limits::LISTED_PER_STEP;

pub(super) fn pattern_of(subscription: &Subscription) -> Option<Pattern> {
    Some(Pattern {
        id: subscription.id.clone(),
        number: subscription.number,
        pattern: subscription.config.pattern.clone()?,
        wake_stream: subscription.config.wake_stream.clone(),
    })
}

impl Service {
    /// Registers a subscription's pattern, if it has one.
    pub(super) async fn register_pattern(&self, subscription: &Subscription) -> Result<(), SubscriptionFailure> {
        match pattern_of(subscription) {
            Some(pattern) => self.register(&pattern).await,
            None => Ok(()),
        }
    }

    /// Registers the pattern before listing the existing streams, so that no stream created in between is missed.
    pub(super) async fn register(&self, pattern: &Pattern) -> Result<(), SubscriptionFailure> {
        let Ok(glob) = Glob::parse(&pattern.pattern) else {
            return Ok(());
        };
        self.propose_to_all(&Action::SetPattern(pattern.clone())).await?;
        let mut request = ListRequest {
            prefix: glob.prefix(),
            after: None,
            limit: LISTED_PER_STEP,
            with_expired: true,
        };
        loop {
            let page = self.streams().list(
                &self.client,
                request.clone(),
                &ListFilter::All,
                Consistency::Linearizable,
            );
            let page = Box::pin(page).await.map_err(SubscriptionFailure::from)?;
            let matching = page
                .streams
                .iter()
                .filter(|stream| pattern.matches(stream.name.as_str()));
            let found: StreamPositions = matching
                .map(|stream| (stream.name.to_string(), seen(&stream.metadata, self.has_workers())))
                .collect();
            request.after = page.streams.last().map(|stream| stream.name.to_string());
            if !found.streams.is_empty() || !page.more {
                let matches = Match {
                    number: pattern.number,
                    found,
                    is_last: !page.more,
                };
                self.command(&pattern.id, Action::Match(matches)).await?;
            }
            if !page.more {
                return Ok(());
            }
        }
    }

    /// Removes a deleted subscription's pattern from every group. A group that misses this removes it when its next
    /// notification finds the subscription gone.
    pub(super) async fn unregister_pattern(&self, subscription: &Subscription) {
        if let Some(pattern) = pattern_of(subscription)
            && let Err(refusal) = self.propose_to_all(&Action::DropPattern(pattern)).await
        {
            tracing::debug!(%refusal, "removing a pattern failed; its next match will remove it");
        }
    }
}

/// Whether the error means that the subscription does not exist.
pub(super) fn is_gone(refusal: &SubscriptionFailure) -> bool {
    refusal.code() == Code::NotFound
}
