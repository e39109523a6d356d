//! Reading and parsing the files.

use std::path::Path;
use std::{fs, io};

use encoding_rs::UTF_8;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use crate::error::TlsError;

/// What a certificate is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// It signs others.
    Authority,
    /// It identifies a server, and perhaps also a client.
    Server,
    /// It identifies a client only.
    Client,
}

/// What the first certificate in a file's content is for. `None` if there is none.
#[must_use]
pub fn purpose(pem: &[u8]) -> Option<Purpose> {
    let certificate = CertificateDer::pem_slice_iter(normalize(pem).as_bytes()).next()?.ok()?;
    let (_, parsed) = X509Certificate::from_der(&certificate).ok()?;
    let usages = parsed.extended_key_usage().ok()?;
    Some(match usages {
        _ if parsed.is_ca() => Purpose::Authority,
        Some(usages) if !usages.value.server_auth && !usages.value.any => Purpose::Client,
        _ => Purpose::Server,
    })
}

/// Reads a file. A directory yields its files in the order of their names, without the hidden ones that Kubernetes adds.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    let content = if path.is_dir() {
        read_directory(path)
    } else {
        fs::read(path)
    };
    content.map_err(|cause| TlsError::Unreadable {
        path: path.to_owned(),
        cause,
    })
}

fn read_directory(path: &Path) -> io::Result<Vec<u8>> {
    let mut entries = fs::read_dir(path)?.collect::<io::Result<Vec<_>>>()?;
    entries.retain(|entry| !entry.file_name().to_string_lossy().starts_with('.') && entry.path().is_file());
    entries.sort_by_key(fs::DirEntry::file_name);
    let texts = entries.iter().map(|entry| Ok(normalize(&fs::read(entry.path())?)));
    texts.collect::<io::Result<String>>().map(String::into_bytes)
}

/// Undoes what editing and pasting do to PEM: another encoding, indentation, and files joined with their byte order marks or
/// without a line break. The parser would skip such a section silently.
fn normalize(pem: &[u8]) -> String {
    let text = UTF_8.decode(pem).0.replace('\u{feff}', "");
    let text = text.replace("----------BEGIN", "-----\n-----BEGIN");
    text.split(['\r', '\n']).flat_map(|line| [line.trim(), "\n"]).collect()
}

/// All certificates in a file's content: at least one. `path` is for the error.
pub(crate) fn certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let text = normalize(pem);
    match CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(all) if all.is_empty() => Err(TlsError::NoCertificate(path.to_owned())),
        Ok(all) => Ok(all),
        Err(_) => Err(TlsError::unfit(path, "its PEM is damaged or truncated")),
    }
}

pub(crate) fn key(path: &Path, pem: &[u8]) -> Result<PrivateKeyDer<'static>, TlsError> {
    PrivateKeyDer::from_pem_slice(normalize(pem).as_bytes()).map_err(|_| TlsError::NoKey(path.to_owned()))
}
