//! The fields of a certificate that decide whether it suits a purpose.

use std::ops::RangeInclusive;
use std::path::Path;

use rustls::pki_types::{CertificateDer, UnixTime};
use x509_parser::oid_registry::{OID_PKCS1_MD5WITHRSAENC, OID_PKCS1_SHA1WITHRSA};
use x509_parser::prelude::{FromDer as _, GeneralName, ParsedExtension, X509Certificate};

use crate::error::{Defect, TlsError};
use crate::pem;

/// The side of a handshake that a certificate identifies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Server,
    Client,
}

/// A subject alternative name.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Name {
    Dns(String),
    Ip(Vec<u8>),
}

impl Name {
    /// Whether the names are equal, or one is a wildcard that covers the other.
    fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Dns(left), Self::Dns(right)) if wildcard_covers(left, right) || wildcard_covers(right, left) => true,
            _ => self == other,
        }
    }
}

fn wildcard_covers(wildcard: &str, host: &str) -> bool {
    host.split_once('.')
        .is_some_and(|(_, parent)| wildcard.strip_prefix("*.") == Some(parent))
}

/// A parsed certificate.
#[derive(Debug, Clone)]
pub(crate) struct Certificate {
    pub(crate) der: CertificateDer<'static>,
    pub(crate) is_ca: bool,
    /// For messages.
    pub(crate) subject: String,
    pub(crate) issuer: String,
    key_id: Option<Vec<u8>>,
    issuer_key_id: Option<Vec<u8>>,
    /// In seconds since 1970.
    validity: RangeInclusive<u64>,
    names: Vec<Name>,
    roles: Vec<Role>,
    /// Whether the key usage allows signing a handshake.
    pub(crate) signs: bool,
    has_weak_signature: bool,
}

impl Certificate {
    /// All certificates in a file's content: at least one.
    pub(crate) fn parse_all(path: &Path, pem: &[u8]) -> Result<Vec<Self>, TlsError> {
        let all: Option<_> = pem::certificates(path, pem)?.iter().map(Self::parse).collect();
        all.ok_or_else(|| TlsError::unfit(path, "a certificate in it is damaged"))
    }

    pub(crate) fn parse(der: &CertificateDer<'_>) -> Option<Self> {
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        let times = [parsed.validity().not_before, parsed.validity().not_after];
        let [start, end] = times.map(|time| u64::try_from(time.timestamp()).unwrap_or(0));
        let weak = [OID_PKCS1_MD5WITHRSAENC, OID_PKCS1_SHA1WITHRSA];
        let mut certificate = Self {
            der: der.clone().into_owned(),
            is_ca: parsed.is_ca(),
            subject: parsed.subject().to_string(),
            issuer: parsed.issuer().to_string(),
            key_id: None,
            issuer_key_id: None,
            validity: start..=end,
            names: Vec::new(),
            roles: vec![Role::Server, Role::Client],
            signs: true,
            has_weak_signature: weak.contains(&parsed.signature_algorithm.algorithm),
        };
        for extension in parsed.extensions() {
            certificate.apply(extension.parsed_extension());
        }
        Some(certificate)
    }

    fn apply(&mut self, extension: &ParsedExtension<'_>) {
        match extension {
            ParsedExtension::SubjectKeyIdentifier(id) => self.key_id = Some(id.0.to_vec()),
            ParsedExtension::AuthorityKeyIdentifier(issuer) => {
                self.issuer_key_id = issuer.key_identifier.as_ref().map(|id| id.0.to_vec());
            }
            ParsedExtension::KeyUsage(usage) => self.signs = usage.digital_signature(),
            ParsedExtension::ExtendedKeyUsage(usage) => self.roles.retain(|role| match role {
                Role::Server => usage.server_auth,
                Role::Client => usage.client_auth,
            }),
            ParsedExtension::SubjectAlternativeName(names) => {
                self.names
                    .extend(names.general_names.iter().filter_map(|name| match name {
                        GeneralName::DNSName(name) => Some(Name::Dns(name.to_ascii_lowercase())),
                        GeneralName::IPAddress(address) => Some(Name::Ip(address.to_vec())),
                        _ => None,
                    }));
            }
            _ => {}
        }
    }

    /// In seconds since 1970.
    pub(crate) fn expiry(&self) -> u64 {
        *self.validity.end()
    }

    /// Compares names and key ids only, without verifying the signature.
    pub(crate) fn is_issued_by(&self, other: &Self) -> bool {
        let ids = self.issuer_key_id.as_ref().zip(other.key_id.as_ref());
        self.issuer == other.subject && ids.is_none_or(|(issuer_id, other_id)| issuer_id == other_id)
    }

    pub(crate) fn is_self_issued(&self) -> bool {
        self.is_issued_by(self)
    }

    pub(crate) fn has_names(&self) -> bool {
        !self.names.is_empty()
    }

    /// Whether some host name or address is valid for both.
    pub(crate) fn shares_name_with(&self, other: &Self) -> bool {
        self.names
            .iter()
            .any(|name| other.names.iter().any(|other_name| name.overlaps(other_name)))
    }

    pub(crate) fn check_validity(&self, now: UnixTime) -> Result<(), Defect> {
        match now.as_secs() {
            now if now > self.expiry() => Err(Defect::Expired(self.subject.clone())),
            now if now < *self.validity.start() => Err(Defect::NotYetValid(self.subject.clone())),
            _ => Ok(()),
        }
    }

    /// The checks that apply to a leaf and to its issuers alike.
    pub(crate) fn check(&self, role: Role, now: UnixTime) -> Result<(), Defect> {
        self.check_validity(now)?;
        if !self.roles.contains(&role) {
            let usage = match role {
                Role::Server => "serverAuth",
                Role::Client => "clientAuth",
            };
            return Err(Defect::Usage(self.subject.clone(), usage));
        }
        // A root's signature is never verified.
        if self.has_weak_signature && !self.is_self_issued() {
            return Err(Defect::WeakSignature(self.subject.clone()));
        }
        Ok(())
    }
}
