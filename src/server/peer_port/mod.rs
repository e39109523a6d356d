//! How nodes prove their membership to each other: by mutual TLS, with the operator's certificates or with one that follows from the
//! operator's token.
//!
//! A node tries each proof that it has, and accepts each. So a running cluster can change its proofs one node at a time.
//!
//! | file | contents |
//! |---|---|
//! | `trust` | which proofs count, and who needs none |
//! | `dial`, `accept` | opening and accepting connections |
//! | `connection` | a connection that ends with the trust in the other node |

mod accept;
mod connection;
mod dial;
mod trust;

use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::sleep;
use weir_auth::token::SecretHash;
use weir_cluster::{Admin, Network, PeerListener, PeerProof, Supervisor};
use weir_http::Policies;
use weir_tls::{MemberFiles, MembersTls, TlsError};

use crate::config::{Config, PeerCertificates};
use trust::Trust;

/// The interval at which a node looks for a new operator's token, and for the end of its rotation.
const ROTATION_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The trust of a node's peer port, which changes while it runs.
#[derive(Clone)]
pub(crate) struct PeerPort {
    trust: watch::Sender<Trust>,
    /// The source of the operator's token, if that is a proof.
    policies: Option<Policies>,
    /// The token with which the node has started.
    first_token: Option<SecretHash>,
    refused: accept::LastRefusal,
}

impl PeerPort {
    /// # Errors
    /// When the files cannot be used.
    pub(crate) fn new(config: &Config, policies: Option<Policies>) -> Result<Self, TlsError> {
        let certificates = config.peer_certificates();
        let policies = policies
            .filter(|policies| certificates != PeerCertificates::Required && policies.borrow().operator.is_some());
        let first_token = policies.as_ref().and_then(operator_token);
        let file = |path: &Option<_>| Option::clone(path).unwrap_or_default();
        let files = MemberFiles {
            certificate: file(&config.peer_tls_cert),
            key: file(&config.peer_tls_key),
            authorities: file(&config.peer_tls_ca),
        };
        let mut proofs = Vec::new();
        if certificates != PeerCertificates::Unused {
            proofs.push(MembersTls::open(files, &config.peer_tls_name)?);
        }
        if let Some(token) = &first_token {
            proofs.push(MembersTls::of_secret(token.as_bytes())?);
        }
        let trust = watch::Sender::new(Trust {
            proofs,
            callers: config.callers(),
            certificates,
            cluster: PeerProof::Unknown,
        });
        Ok(Self {
            trust,
            policies,
            first_token,
            refused: Arc::default(),
        })
    }

    /// How this node reaches other nodes, and how they reach it.
    pub(crate) fn open(&self, listener: TcpListener) -> (Network, PeerListener) {
        let network = if self.trust.borrow().proofs.is_empty() && self.trust.borrow().dials_unproven() {
            Network::Tcp
        } else {
            Network::Other(Arc::new(dial::Dialer::new(self.trust.subscribe())))
        };
        (
            network,
            accept::listen(listener, self.trust.subscribe(), Arc::clone(&self.refused)),
        )
    }

    /// The time since a node was last refused.
    pub(crate) fn since_refusal(&self) -> Option<Duration> {
        self.refused.lock().map(|at| at.elapsed())
    }

    /// Takes note of what the cluster asks of its members.
    pub(crate) fn set_proof(&self, proof: PeerProof) {
        self.trust
            .send_if_modified(|trust| std::mem::replace(&mut trust.cluster, proof) != proof);
    }

    /// Follows rotations of the operator's token, in the background.
    pub(crate) fn follow(&self, node: Admin) {
        if self.policies.is_some() {
            Supervisor::default().spawn("peer-token", (self.clone(), node), async |(port, node)| {
                port.follow_token(&node).await;
            });
        }
    }

    /// The nodes read a new token at different times. So the earlier ones remain proofs until all nodes that respond have the new one.
    async fn follow_token(&self, node: &Admin) {
        let first_of_token = usize::from(self.trust.borrow().certificates != PeerCertificates::Unused);
        let mut known = self.first_token;
        loop {
            sleep(ROTATION_POLL_INTERVAL).await;
            let token = self.policies.as_ref().and_then(operator_token);
            if token != known
                && let Some(Ok(proof)) = token.as_ref().map(|token| MembersTls::of_secret(token.as_bytes()))
            {
                self.trust.send_modify(|trust| {
                    trust.proofs.retain(|earlier| *earlier != proof);
                    trust.proofs.insert(first_of_token, proof);
                });
                known = token;
            }
            let has_earlier = self.trust.borrow().proofs.len() > first_of_token + 1;
            if has_earlier
                && node.settings.agrees_on("auth_token_file").await
                && self.policies.as_ref().and_then(operator_token) == known
            {
                self.trust
                    .send_modify(|trust| trust.proofs.truncate(first_of_token + 1));
                tracing::info!("all nodes have the new operator's token, so the previous one admits no more nodes");
            }
        }
    }
}

fn operator_token(policies: &Policies) -> Option<SecretHash> {
    policies.borrow().operator
}
