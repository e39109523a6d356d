//! Creating, updating and revoking tokens.

use weir_protocol::Feature;

use crate::command::{Detail, MetaError};
use crate::limits::MAX_TOKENS;
use crate::state::MetaState;
use crate::tokens::{self, TokenInfo};

impl MetaState {
    pub(super) fn create_token(&mut self, name: String, token: TokenInfo) -> Result<Detail, MetaError> {
        self.require(Feature::Tokens)?;
        if !tokens::is_valid(&name, &token) {
            return Err(MetaError::InvalidToken);
        }
        match self.tokens.get(&name) {
            Some(existing) if *existing == token => return Ok(Detail::Done),
            Some(_) => return Err(MetaError::TokenExists),
            None if self.tokens.len() >= MAX_TOKENS => return Err(MetaError::TooManyTokens),
            None => {}
        }
        self.tokens.insert(name, token);
        Ok(Detail::Done)
    }

    pub(super) fn update_token(&mut self, name: &str, token: TokenInfo) -> Result<Detail, MetaError> {
        self.require(Feature::TenantLimits)?;
        if !tokens::is_valid(name, &token) {
            return Err(MetaError::InvalidToken);
        }
        // It may have been revoked meanwhile, and must not come back.
        if let Some(existing) = self.tokens.get_mut(name).filter(|existing| existing.hash == token.hash) {
            *existing = token;
        }
        Ok(Detail::Done)
    }

    pub(super) fn revoke_token(&mut self, name: &str) -> Result<Detail, MetaError> {
        self.require(Feature::Tokens)?;
        self.tokens.remove(name);
        Ok(Detail::Done)
    }
}
