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

/// Whether a token of the `restored` backup was revoked since, by the first and the last backup of each cluster.
///
/// Releases before cluster version 11 record no revocations, but a cluster that had the token lacks it later. That a cluster
/// never had it is no proof, as it may have been restored from before the token was created.
pub(super) fn is_revoked(token: &BackupToken, restored: &Manifest, clusters: &[(Manifest, Manifest)]) -> bool {
    let time = |manifest: &Manifest| (manifest.provenance.completed_at(), manifest.begun_at.clone());
    let has_it = |manifest: &Manifest| manifest.tokens.iter().any(|kept| kept.hash == token.hash);
    let hash = hex::encode(token.hash);
    let mut later = clusters.iter().filter(|(_, last)| time(last) > time(restored));
    later.any(|(first, last)| {
        let had_it = last.cluster == restored.cluster || has_it(first);
        (had_it && !has_it(last)) || last.provenance.revoked_tokens.contains(&hash)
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
