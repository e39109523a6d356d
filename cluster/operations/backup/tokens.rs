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

/// Whether a token of the `restored` backup was revoked since, by the `last` backup of each cluster.
///
/// Releases before cluster version 11 record no revocations, but a later backup of the same cluster lacks the token. That another
/// cluster lacks it is no proof, as that may have been restored from before the token was created.
pub(super) fn is_revoked(token: &BackupToken, restored: &Manifest, last: &[Manifest]) -> bool {
    let time = |manifest: &Manifest| (manifest.provenance.completed_at(), manifest.begun_at.clone());
    let hash = hex::encode(token.hash);
    last.iter().filter(|other| time(other) > time(restored)).any(|later| {
        let lacks_it = later.cluster == restored.cluster && later.tokens.iter().all(|kept| kept.hash != token.hash);
        lacks_it || later.provenance.revoked_tokens.contains(&hash)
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
