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

/// Whether one of the `others` shows that a token of the `restored` backup was revoked since: it is a later backup of the same cluster,
/// or of one that has replaced it, and lacks the token.
pub(super) fn is_revoked(token: &BackupToken, restored: &Manifest, others: &[Manifest]) -> bool {
    let time = |manifest: &Manifest| (manifest.provenance.completed_at(), manifest.begun_at.clone());
    others.iter().any(|other| {
        let has_replaced = other.provenance.began_empty == Some(false) && !other.provenance.is_of_copy;
        (other.cluster == restored.cluster || has_replaced)
            && time(other) > time(restored)
            && other.tokens.iter().all(|kept| kept.hash != token.hash)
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
