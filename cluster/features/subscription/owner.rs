//! Suspends subscriptions whose creator has lost the necessary permissions.

use ring::hmac;
use weir_auth::{Grants, Right};
use weir_meta::TokenInfo;
use weir_subscription::{Code, Owner, Reach, Refusal, Subscription, SubscriptionFailure};

use super::Service;

/// Identifies a simple token's secret. It must not reveal the token's hash, which signs links.
fn token_id(token: &TokenInfo) -> Vec<u8> {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &token.hash), b"owner");
    tag.as_ref().iter().copied().take(8).collect()
}

impl Service {
    /// Binds an owner to the token that has its name now.
    pub(super) fn identified(&self, mut owner: Owner) -> Owner {
        let state = self.states.borrow();
        owner.token_id = owner
            .token
            .as_ref()
            .and_then(|name| state.tokens().get(name))
            .map(token_id);
        owner
    }

    /// Refuses the workers of a suspended subscription.
    pub(super) fn require_active(&self, subscription: &Subscription) -> Result<(), SubscriptionFailure> {
        match self.suspended(subscription) {
            Some(reason) => {
                Err(Refusal::new(Code::Forbidden, format!("the subscription is suspended: {reason}")).into())
            }
            None => Ok(()),
        }
    }

    /// Returns why a subscription is suspended, if it is. Its wakes are then neither delivered nor claimable. Only the
    /// loaded links are checked.
    pub(super) fn suspended(&self, subscription: &Subscription) -> Option<String> {
        let owner = subscription.owner.as_ref()?;
        let now = self.wall_seconds();
        if owner.expires_at.is_some_and(|end| now >= end) {
            return Some("the JWT that created it has expired; repeat the create to resume it".to_owned());
        }
        let name = owner.token.as_ref()?;
        let state = self.states.borrow();
        let is_same = |token: &&TokenInfo| owner.token_id.as_ref().is_none_or(|id| *id == token_id(token));
        let Some(token) = state.tokens().get(name).filter(is_same) else {
            return Some(format!("the token '{name}' that created it was revoked"));
        };
        if token.expires_at.is_some_and(|end| now >= end) {
            return Some(format!("the token '{name}' that created it has expired"));
        }
        // The token may have been recreated with other permissions.
        let grants = Grants::of_stored(token.grants.iter().map(String::as_str));
        let lacks = |reach: &Reach| match reach {
            Reach::Itself => !grants.allow(Right::Subscribe, &subscription.id),
            Reach::Stream(stream) => !grants.allow(Right::Read, stream),
            Reach::Below(path) => !grants.allow_below(Right::Read, path),
            Reach::WakeStream(stream) => !grants.allow(Right::Append, stream),
        };
        // The owner also needs permission for links that were added later.
        let explicit_links = subscription.links.iter().filter(|(_, link)| link.explicit);
        let lacks_link = explicit_links
            .map(|(stream, _)| stream)
            .any(|stream| !grants.allow(Right::Read, stream));
        let is_lacking = lacks_link || subscription.config.reach().iter().any(lacks);
        is_lacking.then(|| format!("the token '{name}' that created it does not allow it any more"))
    }
}
