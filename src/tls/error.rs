//! Why files cannot be used.

use std::io;
use std::path::PathBuf;

use rustls::CertificateError;
use thiserror::Error;

/// Why certificates, keys or CAs cannot be used.
#[derive(Debug, Error)]
pub enum TlsError {
    /// The file cannot be read.
    #[error("{path} cannot be read: {cause}")]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// The file has no certificate, or a damaged one.
    #[error("{0} has no certificate in PEM format")]
    NoCertificate(PathBuf),
    /// The file has no private key, or one with a password.
    #[error("{0} has no private key in PEM format; a key must not have a password")]
    NoKey(PathBuf),
    /// The files do not match, or rustls does not support their contents.
    #[error("{path} cannot be used: {cause}")]
    Unfit {
        /// The file at fault.
        path: PathBuf,
        /// What is wrong with it.
        cause: String,
    },
    /// The system's list of CAs is missing.
    #[error("no system CA certificates found; name a CA file, or install ca-certificates")]
    NoSystemRoots,
}

impl TlsError {
    pub(crate) fn unfit(path: &std::path::Path, cause: impl ToString) -> Self {
        Self::Unfit {
            path: path.to_owned(),
            cause: cause.to_string(),
        }
    }
}

/// Why the other side of a connection would refuse well-formed certificates.
#[derive(Debug, Error)]
pub(crate) enum Defect {
    #[error("the certificate {0:?} has expired")]
    Expired(String),
    #[error("the certificate {0:?} is not valid yet")]
    NotYetValid(String),
    #[error("the certificate {0:?} lacks the usage {1}")]
    Usage(String, &'static str),
    #[error("the certificate {0:?} is signed with SHA-1 or MD5")]
    WeakSignature(String),
    #[error("the issuer {0:?} is not a CA")]
    NotAnAuthority(String),
    #[error("it lacks the certificate of the issuer {0:?}; use the full chain")]
    MissingIssuer(String),
    #[error("the certificate has no host name or address in subjectAltName")]
    NoNames,
    #[error(
        "the certificate has none of the previous certificate's names; restart the node if this change is intended"
    )]
    OtherNames,
    #[error("the certificate lacks the name {0}, which identifies the cluster's nodes")]
    NotAMember(String),
    #[error("it contains no CA certificate that is currently valid")]
    NoAuthority,
    #[error("{}", explain_verification(.0))]
    Verification(#[from] webpki::Error),
}

/// Describes a TLS error in plain words, where rustls only has an identifier.
#[must_use]
pub fn explain(error: &rustls::Error) -> String {
    let cause = match error {
        rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer) => Some(&webpki::Error::UnknownIssuer),
        rustls::Error::InvalidCertificate(CertificateError::BadSignature) => {
            Some(&webpki::Error::InvalidSignatureForPublicKey)
        }
        rustls::Error::InvalidCertificate(CertificateError::Other(other)) => other.0.downcast_ref(),
        _ => None,
    };
    cause.map_or_else(|| error.to_string(), explain_verification)
}

fn explain_verification(error: &webpki::Error) -> String {
    use webpki::Error;
    let words = match error {
        Error::UnknownIssuer => "is not from a trusted, unexpired CA, or an intermediate certificate is missing",
        Error::InvalidSignatureForPublicKey => "is from another CA with the same name as a trusted CA",
        Error::CaUsedAsEndEntity => {
            "is a CA certificate (CA:TRUE), as self-signed certificates often are; create a suitable certificate \
             with `weir cert ca` and then `weir cert node HOST`"
        }
        Error::UnsupportedCertVersion => "is X.509 version 1; issue it with a subjectAltName",
        Error::UnsupportedCriticalExtension => "has a critical extension that is not supported",
        Error::CertExpired { .. } => "or one of its issuers has expired",
        _ => "cannot be verified",
    };
    format!("the certificate {words} ({error})")
}
