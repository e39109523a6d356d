//! Creating and updating tokens.

use crate::command::MetaError;
use crate::limits::MAX_TOKENS;
use crate::state::MetaState;
use crate::tokens::{self, TokenInfo};

/// Every backup point repeats them.
const MAX_REVOKED_TOKENS: usize = 1000;

impl MetaState {
    pub(super) fn create_token(&mut self, name: String, token: TokenInfo) -> Result<(), MetaError> {
        if !tokens::is_valid(&name, &token) {
            return Err(MetaError::InvalidToken);
        }
        match self.tokens.get(&name) {
            Some(existing) if *existing == token => return Ok(()),
            Some(_) => return Err(MetaError::TokenExists),
            None if self.tokens.len() >= MAX_TOKENS => return Err(MetaError::TooManyTokens),
            None => {}
        }
        self.revoked_tokens.retain(|hash| *hash != token.hash);
        self.tokens.insert(name, token);
        Ok(())
    }

    pub(super) fn revoke_token(&mut self, name: &str) {
        if let Some(token) = self.tokens.remove(name)
            && self.has(weir_protocol::Feature::RevokedTokens)
        {
            self.revoked_tokens.push(token.hash);
            let excess = self.revoked_tokens.len().saturating_sub(MAX_REVOKED_TOKENS);
            self.revoked_tokens.drain(..excess);
        }
    }

    pub(super) fn update_token(&mut self, name: &str, token: TokenInfo) -> Result<(), MetaError> {
        if !tokens::is_valid(name, &token) {
            return Err(MetaError::InvalidToken);
        }
        // It may have been revoked meanwhile, and must not come back.
        if let Some(existing) = self.tokens.get_mut(name).filter(|existing| existing.hash == token.hash) {
            *existing = token;
        }
        Ok(())
    }
}
