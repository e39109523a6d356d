//! Which proofs of membership count, and who needs none.

use futures_util::future::BoxFuture;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsStream;
use weir_cluster::PeerProof;
use weir_http::Callers;
use weir_tls::MembersTls;

use crate::config::PeerCertificates;

/// Whom a node takes for a peer.
#[derive(Clone)]
pub(super) struct Trust {
    /// In the order in which the node tries them: the certificates, and then the operator's tokens from the newest on.
    pub(super) proofs: Vec<MembersTls>,
    pub(super) callers: Callers,
    pub(super) certificates: PeerCertificates,
    pub(super) cluster: PeerProof,
}

impl Trust {
    /// Whether a connection without a proof is served.
    pub(super) fn admits_unproven(&self, is_local: bool) -> bool {
        match (self.callers, self.cluster) {
            _ if self.certificates == PeerCertificates::Required => false,
            (_, PeerProof::Required) | (Callers::Authenticated, PeerProof::Unknown) => false,
            (Callers::Local, _) => is_local,
            (Callers::Authenticated | Callers::Anybody, _) => true,
        }
    }

    /// Whether the node connects to one that has no proof.
    pub(super) fn dials_unproven(&self) -> bool {
        self.admits_unproven(true)
    }
}

/// Completes, with the reason, when `holds` no longer does.
pub(super) fn ended(
    mut trust: watch::Receiver<Trust>,
    holds: impl Fn(&Trust) -> bool + Send + Sync + 'static,
) -> BoxFuture<'static, String> {
    Box::pin(async move {
        // The sender lives as long as the node.
        let _ = trust.wait_for(|trust| !holds(trust)).await;
        "its proof of membership is no longer enough".to_owned()
    })
}

/// Completes, with the reason, when a connection's proof no longer counts.
pub(super) fn withdrawn(
    trust: watch::Receiver<Trust>,
    proof: &MembersTls,
    stream: &TlsStream<TcpStream>,
) -> BoxFuture<'static, String> {
    let distrusted = proof.distrusted(stream);
    let proof = proof.clone();
    let removed = ended(trust, move |trust| trust.proofs.contains(&proof));
    Box::pin(async move {
        tokio::select! {
            reason = distrusted => reason,
            reason = removed => reason,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_needs_no_proof_only_without_authentication_or_in_a_transition() {
        use Callers::{Anybody, Authenticated, Local};
        use PeerProof::{Optional, Required, Unknown};
        for (callers, cluster, local, remote) in [
            (Authenticated, Unknown, false, false),
            (Authenticated, Optional, true, true),
            (Authenticated, Required, false, false),
            (Local, Unknown, true, false),
            (Local, Optional, true, false),
            (Local, Required, false, false),
            (Anybody, Unknown, true, true),
            (Anybody, Required, false, false),
        ] {
            let mut trust = Trust {
                proofs: Vec::new(),
                callers,
                certificates: PeerCertificates::Optional,
                cluster,
            };
            let admitted = (trust.admits_unproven(true), trust.admits_unproven(false));
            assert_eq!(admitted, (local, remote), "{callers:?} {cluster:?}");
            trust.certificates = PeerCertificates::Required;
            assert!(!trust.admits_unproven(true));
        }
    }
}
