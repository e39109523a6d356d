//! The tokens in a backup.

use weir_admin_api::backup::BackupToken;
use weir_meta::{Command, MetaState, TokenInfo};

/// All tokens of a cluster.
#[must_use]
pub fn tokens_of(state: &MetaState) -> Vec<BackupToken> {
    let token = |(name, token): (&String, &TokenInfo)| BackupToken {
        name: name.clone(),
        hash: token.hash,
        grants: token.grants.clone(),
        expires_at: token.expires_at,
    };
    state.tokens().iter().map(token).collect()
}

/// The command that creates a token in a new cluster.
pub(super) fn create_command(stored: BackupToken) -> Command {
    let token = TokenInfo {
        hash: stored.hash,
        grants: stored.grants,
        expires_at: stored.expires_at,
    };
    Command::CreateToken {
        name: stored.name,
        token,
    }
}
