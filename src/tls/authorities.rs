//! Trusted CAs, and verification of certificate chains against them.

use std::path::Path;
use std::sync::Arc;

use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use webpki::{EndEntityCert, KeyUsage};

use crate::certificate::{Certificate, Role};
use crate::error::{Defect, TlsError, explain};
use crate::{pem, provider};

/// The CAs of one file. There are several while a cluster moves from one to the next.
pub(crate) struct Authorities {
    pub(crate) certificates: Vec<Certificate>,
    /// The same CAs in the same order.
    pub(crate) store: Arc<RootCertStore>,
}

/// Reads the CAs in a file, or in all files of a directory.
///
/// # Errors
/// When there is none, or one is damaged.
pub fn read_authorities(path: &Path) -> Result<RootCertStore, TlsError> {
    Ok(Arc::unwrap_or_clone(Authorities::parse(path, &pem::read(path)?)?.store))
}

impl Authorities {
    pub(crate) fn parse(path: &Path, pem: &[u8]) -> Result<Self, TlsError> {
        let certificates = Certificate::parse_all(path, pem)?;
        let mut store = RootCertStore::empty();
        for authority in &certificates {
            store
                .add(authority.der.clone())
                .map_err(|error| TlsError::unfit(path, explain(&error)))?;
        }
        Ok(Self {
            certificates,
            store: Arc::new(store),
        })
    }

    /// `path` is for the error.
    pub(crate) fn client_verifier(&self, path: &Path) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&self.store), provider());
        verifier.build().map_err(|cause| TlsError::unfit(path, cause))
    }

    /// The latest expiry of these CAs, in seconds since 1970.
    pub(crate) fn expiry(&self) -> u64 {
        self.certificates.iter().map(Certificate::expiry).max().unwrap_or(0)
    }

    /// Checks that at least one CA is valid now. Expired CAs beside it are harmless.
    pub(crate) fn check(&self, now: UnixTime) -> Result<(), Defect> {
        let mut issuers = self
            .certificates
            .iter()
            .filter(|certificate| certificate.is_ca || certificate.is_self_issued());
        if issuers.any(|issuer| issuer.check_validity(now).is_ok()) {
            Ok(())
        } else {
            Err(Defect::NoAuthority)
        }
    }

    /// Verifies a chain, and returns the earliest expiry on its path. Unlike a handshake, this includes the CA's own
    /// expiry.
    pub(crate) fn verify(&self, chain: &[CertificateDer<'_>], role: Role, now: UnixTime) -> Result<u64, Defect> {
        let all = self.certificates.iter().zip(&self.store.roots);
        let valid = all.filter(|(authority, _)| now.as_secs() <= authority.expiry());
        let anchors: Vec<_> = valid.clone().map(|(_, anchor)| anchor.clone()).collect();
        let (leaf, intermediates) = chain.split_first().ok_or(webpki::Error::BadDer)?;
        let end_entity = EndEntityCert::try_from(leaf)?;
        let usage = match role {
            Role::Server => KeyUsage::server_auth(),
            Role::Client => KeyUsage::client_auth(),
        };
        let algorithms = provider().signature_verification_algorithms.all;
        let path = end_entity.verify_for_usage(algorithms, &anchors, intermediates, now, usage, None, None)?;
        // A CA that was renewed with the same key appears twice.
        let roots = valid.filter(|(_, anchor)| *anchor == path.anchor());
        let root_expiry = roots.map(|(authority, _)| authority.expiry()).max().unwrap_or(0);
        let issued = path
            .intermediate_certificates()
            .map(|certificate| certificate.der())
            .chain([leaf.clone()]);
        Ok(issued
            .filter_map(|der| Certificate::parse(&der))
            .map(|certificate| certificate.expiry())
            .fold(root_expiry, u64::min))
    }
}
