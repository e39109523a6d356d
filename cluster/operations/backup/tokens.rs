//! The tokens in a backup.

use weir_admin_api::backup::BackupToken;
use weir_meta::{Command, MetaState, TokenInfo};

use super::Manifest;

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

/// Whether a cluster had a token of the `restored` backup, and lacks it in its last backup. `clusters` has the first and the last
/// backup of each. That another cluster lacks a token is no proof, as it may have been restored from before the token was created.
pub(super) fn is_revoked(token: &BackupToken, restored: &Manifest, clusters: &[[Manifest; 2]]) -> bool {
    let has_token = |manifest: &Manifest| manifest.tokens.iter().any(|kept| kept.hash == token.hash);
    let time = |manifest: &Manifest| (manifest.provenance.completed_at(), manifest.begun_at.clone());
    clusters.iter().any(|[first, last]| {
        let is_later_self = last.cluster == restored.cluster && time(last) > time(restored);
        (is_later_self || has_token(first)) && !has_token(last)
    })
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
