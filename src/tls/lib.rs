//! TLS of all ports. Certificates, keys and CAs are files in PEM, and are read again when they change.
//!
//! | file | contents |
//! |---|---|
//! | `watch` | Polls files for changes; also used for authentication secrets |
//! | `reload` | A configuration loaded from files, and loaded again when they change |
//! | `pem`, `text` | Reading and parsing the files |
//! | `certificate` | The fields that decide whether a certificate suits a purpose |
//! | `identity` | A chain with its key, and the checks that need no CA |
//! | `authorities` | Trusted CAs, and verification of chains |
//! | `clients` | Server-side TLS for the client and admin ports |
//! | `trust`, `server_verifier` | Client-side TLS |
//! | `http_client` | The common setup of outgoing HTTP clients |
//! | `handshake` | The server's side of a handshake |
//! | `members` | Mutual TLS between nodes |
//! | `member_secret` | The certificate of nodes that share a secret |
//! | `member_verifier` | Which certificates belong to members of the cluster |
//! | `error` | Why files cannot be used |
//!
//! Invariants:
//! - ring is the only crypto provider of the process.
//! - Unusable files never replace usable ones.
//! - A connection keeps the certificates that it was opened with, and ends when the other side's is no longer trusted.

mod authorities;
mod certificate;
mod clients;
mod error;
mod handshake;
mod http_client;
mod identity;
mod member_secret;
mod member_verifier;
mod members;
mod pem;
mod reload;
mod server_verifier;
#[cfg(test)]
mod tests;
mod text;
mod trust;
mod watch;

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::DnsName;
use rustls::{ClientConfig, RootCertStore};

pub use authorities::read_authorities;
pub use clients::{ClientsTls, ServerFiles};
pub use error::{TlsError, explain};
pub use http_client::{describe_http_error, http_client, is_this_machine};
pub use members::{MemberFiles, MembersTls, begins_tls, is_certificate_error};
pub use pem::{Purpose, purpose};
pub use text::decode_text;
pub use trust::ClientFiles;
pub use watch::{POLL_INTERVAL, read_if_changed};

/// Installs ring as the process-wide crypto provider, for libraries that have none. Call this once at startup.
pub fn install_provider() {
    // It fails only if there is one already.
    let _ = Arc::unwrap_or_clone(provider()).install_default();
}

/// A client configuration without any trusted CA, for clients that only use plain HTTP.
#[must_use]
#[expect(deprecated, reason = "its replacement can fail, and this function cannot")]
pub fn trust_nobody() -> ClientConfig {
    ClientConfig::builder()
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth()
}

/// Whether certificates can have this name.
#[must_use]
pub fn is_dns_name(name: &str) -> bool {
    DnsName::try_from(name).is_ok()
}

#[expect(
    deprecated,
    reason = "the other provider needs a C++ toolchain and CMake on some targets"
)]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
