//! A certificate chain with its key, and the checks that need no CA.

use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use crate::certificate::{Certificate, Role};
use crate::error::{Defect, TlsError, explain};
use crate::{pem, provider};

const KEY_TYPES: &str =
    "its type of key is not supported; use ECDSA P-256 or P-384, Ed25519, or RSA of 2048 to 4096 bits";

/// What one side of a handshake presents.
pub(crate) struct Identity {
    /// The leaf first. Never empty.
    chain: Vec<Certificate>,
    key: Arc<CertifiedKey>,
}

impl Identity {
    /// Parses the contents of a certificate file and a key file. The paths are for errors, which name the file at fault.
    pub(crate) fn parse(path: &Path, chain: &[u8], key_path: &Path, key: &[u8]) -> Result<Self, TlsError> {
        let chain = Certificate::parse_all(path, chain)?;
        let key = provider().key_provider.load_private_key(pem::key(key_path, key)?);
        let key = key.map_err(|_| TlsError::unfit(key_path, KEY_TYPES))?;
        let key = CertifiedKey::new(chain.iter().map(|certificate| certificate.der.clone()).collect(), key);
        if let Err(error) = key.keys_match() {
            let cause = match &error {
                rustls::Error::InconsistentKeys(_) => format!(
                    "its first certificate does not belong to the key {}",
                    key_path.display()
                ),
                _ => explain(&error),
            };
            return Err(TlsError::unfit(path, cause));
        }
        Ok(Self {
            chain,
            key: Arc::new(key),
        })
    }

    pub(crate) fn resolver(&self) -> Arc<SingleCertAndKey> {
        Arc::new(Arc::clone(&self.key).into())
    }

    pub(crate) fn chain(&self) -> &[CertificateDer<'static>] {
        &self.key.cert
    }

    pub(crate) fn leaf(&self) -> &Certificate {
        &self.chain[0]
    }

    /// The leaf and its issuers. Like clients, this ignores their order in the file, and certificates that are not needed.
    fn path(&self) -> impl Iterator<Item = &Certificate> {
        let path = std::iter::successors(Some(self.leaf()), |child| {
            let issuers = self
                .chain
                .iter()
                .filter(|certificate| !child.is_self_issued() && child.is_issued_by(certificate));
            issuers.max_by_key(|issuer| issuer.expiry())
        });
        path.take(self.chain.len())
    }

    /// When the first of the leaf and its issuers expires, in seconds since 1970.
    pub(crate) fn expiry(&self) -> u64 {
        self.path().map(Certificate::expiry).min().unwrap_or(0)
    }

    /// Checks that the other side can accept it in this role, whichever CAs it trusts.
    pub(crate) fn check(&self, role: Role, now: UnixTime) -> Result<(), Defect> {
        self.path().try_for_each(|certificate| certificate.check(role, now))?;
        let leaf = self.leaf();
        if !leaf.has_names() {
            return Err(Defect::NoNames);
        }
        if !leaf.signs {
            return Err(Defect::Usage(leaf.subject.clone(), "digitalSignature"));
        }
        let mut issuers = self.path().skip(1);
        match issuers.find(|issuer| !issuer.is_ca && !issuer.is_self_issued()) {
            Some(issuer) => Err(Defect::NotAnAuthority(issuer.subject.clone())),
            None => Ok(()),
        }
    }

    /// Checks that clients which accepted `previous` can accept this one. The server knows neither their CAs nor the
    /// host name that they use.
    pub(crate) fn check_replaces(&self, previous: &Self) -> Result<(), Defect> {
        if previous.leaf().has_names() && !self.leaf().shares_name_with(previous.leaf()) {
            return Err(Defect::OtherNames);
        }
        let leaf = self.leaf();
        let lacks_issuer = |identity: &Self| identity.path().count() == 1;
        if lacks_issuer(self) && !leaf.is_self_issued() && !lacks_issuer(previous) {
            let was_intermediate = previous
                .path()
                .any(|certificate| leaf.is_issued_by(certificate) && !certificate.is_self_issued());
            if was_intermediate || self.chain.len() > 1 {
                return Err(Defect::MissingIssuer(leaf.issuer.clone()));
            }
        }
        Ok(())
    }
}
