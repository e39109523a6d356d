//! Issues and verifies the tokens of wakes.

use ring::hmac;
use weir_meta::TokenInfo;
use weir_storage::features::subscriptions::Selection;
use weir_subscription::{Code, Owner, Refusal, SubscriptionFailure, WakeToken};

use super::Service;

/// Identifies a simple token and its grants. It must not reveal the token's hash, which signs links.
fn fingerprint(token: &TokenInfo) -> Vec<u8> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, &token.hash);
    let mut grants = token.grants.clone();
    grants.retain(|text| !weir_auth::OwnLimits::is_stored_as(text));
    let tag = hmac::sign(&key, format!("wake\n{}", grants.join("\n")).as_bytes());
    tag.as_ref().iter().copied().take(8).collect()
}

impl Service {
    /// Returns the part of a wake token that binds it to the worker's credentials.
    pub(super) fn bind(&self, login: Option<Owner>, expires_at: Option<u64>) -> WakeToken {
        let state = self.states.borrow();
        let name = login.as_ref().and_then(|login| login.token.as_ref());
        WakeToken {
            fingerprint: name.map(|name| state.tokens().get(name).map(fingerprint).unwrap_or_default()),
            meta_version: state.version(),
            login,
            expires_at,
            ..WakeToken::default()
        }
    }

    /// Verifies a token. A forged one is rejected without reading the subscription, so the error reveals nothing about
    /// it.
    pub(super) async fn authenticate(&self, id: &str, text: &str) -> Result<WakeToken, SubscriptionFailure> {
        self.check(id)?;
        let key = self.token_key().await?;
        if let Some(token) = key.open(id, text) {
            if self.is_revoked(&token) {
                return Err(Refusal::new(Code::TokenInvalid, "the token that claimed the wake was revoked").into());
            }
            return Ok(token);
        }
        // Tokens of cluster versions 3 and 4 have only the subscription's number.
        let invalid = || Refusal::new(Code::TokenInvalid, "the token was not issued for this subscription");
        let fence = key.verify(text).ok_or_else(invalid)?;
        let login = match self.find(id, Selection::Head).await? {
            Some(subscription) if subscription.number == fence.number => subscription.value.owner,
            _ => return Err(invalid().into()),
        };
        Ok(WakeToken {
            fence,
            login,
            ..WakeToken::default()
        })
    }

    fn is_revoked(&self, token: &WakeToken) -> bool {
        let state = self.states.borrow();
        let name = token.login.as_ref().and_then(|login| login.token.as_ref());
        // A node that lags may not know a new token yet.
        token.fingerprint.is_some()
            && state.version() >= token.meta_version
            && name.and_then(|name| state.tokens().get(name)).map(fingerprint) != token.fingerprint
    }
}
