//! The files with the operator's token and with the secret that signs JWTs. They are read again while the server runs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use tokio::task::spawn_blocking;
use tokio::time::sleep;
use weir_auth::is_public_key;
use weir_auth::jwt::{KeyError, Keys, MIN_SECRET_BYTES};
use weir_auth::secret::Secret;
use weir_auth::token::SecretHash;
use weir_tls::{POLL_INTERVAL, decode_text, read_if_changed};

use crate::config::Config;
use crate::logins::LoginsError;

/// The shortest operator's token, in characters.
pub(crate) const MIN_TOKEN_CHARS: usize = 32;

/// Where the files are, if there are any.
#[derive(Debug, Clone)]
pub(crate) struct SecretFiles {
    operator: Option<PathBuf>,
    jwt: Option<PathBuf>,
}

/// The files' text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Contents {
    operator: Option<Secret<Vec<u8>>>,
    jwt: Option<Secret<Vec<u8>>>,
}

/// The parsed secrets.
#[derive(Debug)]
pub(crate) struct Secrets {
    pub(crate) operator: Option<SecretHash>,
    pub(crate) jwt: Keys,
}

impl SecretFiles {
    pub(crate) fn of(config: &Config) -> Self {
        Self {
            operator: config.auth_token_file.clone(),
            jwt: config.auth_jwt_secret_file.clone(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.operator.is_none() && self.jwt.is_none()
    }

    /// Reads the files.
    ///
    /// # Errors
    /// When one cannot be read.
    pub(crate) fn read(&self) -> Result<Contents, LoginsError> {
        let read_optional = |key, path: &Option<PathBuf>| path.as_deref().map(|path| read(key, path)).transpose();
        Ok(Contents {
            operator: read_optional("auth_token_file", &self.operator)?,
            jwt: read_optional("auth_jwt_secret_file", &self.jwt)?,
        })
    }

    /// Waits until the files have changed or become unreadable. `last` is `None` if they were unreadable before.
    pub(crate) async fn changed(&self, last: Option<&Contents>) -> Result<Contents, LoginsError> {
        loop {
            sleep(POLL_INTERVAL).await;
            let files = self.clone();
            let known = last.cloned();
            match spawn_blocking(move || read_if_changed(known.as_ref(), || files.read())).await {
                Ok(Ok(Some(contents))) => return Ok(contents),
                Ok(Err(error)) if last.is_some() => return Err(error),
                _ => {}
            }
        }
    }
}

impl Contents {
    /// A hash of each secret, by its key. White space at its ends does not count.
    pub(crate) fn hashes(&self) -> BTreeMap<String, Vec<u8>> {
        let mut hashes = BTreeMap::new();
        for (key, file) in [("auth_token_file", &self.operator), ("auth_jwt_secret_file", &self.jwt)] {
            if let Some(file) = file {
                let bytes = file.expose();
                let text = decode_text(bytes).map_or_else(|| format!("{bytes:?}"), |text| text.trim().to_owned());
                hashes.insert(key.to_owned(), SecretHash::of(&text).as_bytes().to_vec());
            }
        }
        hashes
    }

    /// Parses the files' contents.
    ///
    /// # Errors
    /// When the token or the secret does not suit its purpose.
    pub(crate) fn secrets(&self) -> Result<Secrets, LoginsError> {
        let operator = self
            .operator
            .as_ref()
            .map(|file| operator_token(file.expose()))
            .transpose()?;
        let jwt = self.jwt.as_ref().map(|file| jwt_keys(file.expose())).transpose();
        let jwt = jwt.map_err(|error| LoginsError::Keys("auth_jwt_secret_file", error))?;
        Ok(Secrets {
            operator,
            jwt: jwt.unwrap_or_default(),
        })
    }
}

/// A token must be a valid header value, or no client could send it.
fn operator_token(bytes: &[u8]) -> Result<SecretHash, LoginsError> {
    let text = decode_text(bytes).ok_or(LoginsError::Token("is not text"))?;
    match text.trim() {
        token if is_public_key(token.as_bytes()) => Err(LoginsError::Token("is a public key or a URL, not a secret")),
        token if token.contains(['\r', '\n']) => Err(LoginsError::Token("has several lines")),
        token if !token.bytes().all(|byte| matches!(byte, b'\t' | b' '..=b'~')) => {
            Err(LoginsError::Token("has characters outside printable ASCII"))
        }
        token if token.len() < MIN_TOKEN_CHARS => Err(LoginsError::ShortToken),
        token => Ok(SecretHash::of(token)),
    }
}

/// Issuers differ on whether white space at the ends of the file is part of the secret. So each interpretation that is
/// long enough becomes a key.
fn jwt_keys(bytes: &[u8]) -> Result<Keys, KeyError> {
    let text = decode_text(bytes);
    let secret = text.as_ref().map_or(bytes, |text| text.as_bytes().trim_ascii());
    let line = bytes.strip_suffix(b"\n").unwrap_or(bytes);
    let variants = BTreeSet::from([
        bytes,
        line,
        line.strip_suffix(b"\r").unwrap_or(line),
        bytes.trim_ascii(),
    ]);
    let mut keys = Keys::from_secret(secret)?;
    for variant in variants {
        if variant != secret && variant.len() >= MIN_SECRET_BYTES {
            keys = keys.and(Keys::from_secret(variant)?);
        }
    }
    Ok(keys)
}

fn read(key: &'static str, path: &Path) -> Result<Secret<Vec<u8>>, LoginsError> {
    std::fs::read(path)
        .map(Secret::new)
        .map_err(|cause| LoginsError::Unreadable {
            key,
            path: path.display().to_string(),
            cause,
        })
}
