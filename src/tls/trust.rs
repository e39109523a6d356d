//! Client-side TLS: the trusted CAs, and the client's own certificate.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, RootCertStore};

use crate::authorities::Authorities;
use crate::certificate::Certificate;
use crate::error::TlsError;
use crate::identity::Identity;
use crate::pem::read;
use crate::provider;
use crate::server_verifier::ServerVerifier;

/// The files of a client, in PEM.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClientFiles {
    /// The CAs of the servers. By default those that the system trusts.
    pub authorities: Option<PathBuf>,
    /// The client's certificate and key, for servers that require one.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// A server with the first certificate of this file is trusted too, whatever its names and its issuer. The file is ignored
    /// if it cannot be read: it may belong to another user.
    pub pinned: Option<PathBuf>,
}

impl ClientFiles {
    /// The configuration of connections. `protocols` are offered by ALPN.
    ///
    /// # Errors
    /// If the files cannot be used, or the system has no CAs.
    pub fn config(&self, protocols: &[&str]) -> Result<ClientConfig, TlsError> {
        let chain = self
            .pinned
            .as_deref()
            .and_then(|path| Certificate::parse_all(path, &read(path).ok()?).ok());
        let pinned = chain.and_then(|chain| chain.into_iter().next());
        let (roots, listed) = match &self.authorities {
            Some(path) => {
                let authorities = Authorities::parse(path, &read(path)?)?;
                (authorities.store, authorities.certificates)
            }
            None => match system_roots() {
                Err(_) if pinned.is_some() => (Arc::new(RootCertStore::empty()), Vec::new()),
                roots => (Arc::new(roots?), Vec::new()),
            },
        };
        let verifier = ServerVerifier {
            roots,
            listed,
            pinned,
            algorithms: provider().signature_verification_algorithms,
        };
        let unfit = |cause| TlsError::unfit(Path::new("TLS"), cause);
        let builder = ClientConfig::builder_with_provider(provider());
        let builder = builder.with_safe_default_protocol_versions().map_err(unfit)?;
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match &self.identity {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => {
                let identity = Identity::parse(certificate, &read(certificate)?, key, &read(key)?)?;
                builder.with_client_cert_resolver(identity.resolver())
            }
        };
        config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
        Ok(config)
    }
}

/// The CAs of the system. Unusable certificates are skipped.
fn system_roots() -> Result<RootCertStore, TlsError> {
    let native = rustls_native_certs::load_native_certs();
    let mut roots = RootCertStore::empty();
    let (usable, _) = roots.add_parsable_certificates(native.certs.into_iter().map(CertificateDer::into_owned));
    if usable == 0 {
        return Err(TlsError::NoSystemRoots);
    }
    Ok(roots)
}
