//! Reads the JWKS with the public keys that sign JWTs, from a file or a URL.

use std::path::PathBuf;
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBuilder};
use encoding_rs::UTF_8;
use weir_auth::secret::Redacted;
use weir_tls::{ClientFiles, describe_http_error};

use crate::http_client::client;

/// Interval between reads of the JWKS.
const INTERVAL: Duration = Duration::from_secs(60);
/// The backoff after failures, which doubles each time. Until the first success, no JWT is valid.
const FIRST_RETRY_PAUSE: Duration = Duration::from_secs(1);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(16);
/// The minimum delay after a success, since anyone can send tokens with unknown keys.
pub(crate) const MIN_PAUSE: Duration = Duration::from_secs(5);

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_BYTES: usize = 1024 * 1024;

/// Where the JWKS is.
#[derive(Debug, Clone)]
pub(crate) struct KeySet {
    /// A file's path or a URL.
    pub(crate) location: Redacted<String>,
    /// The CAs of the URL's server. By default those that the system trusts.
    pub(crate) authorities: Option<PathBuf>,
}

/// The delay until the next read, after this many consecutive failures.
pub(crate) fn pause_after(failures: u32) -> Duration {
    let retries = ExponentialBuilder::new()
        .with_min_delay(FIRST_RETRY_PAUSE)
        .with_max_delay(MAX_RETRY_PAUSE);
    retries
        .with_max_times(failures as usize)
        .build()
        .last()
        .unwrap_or(INTERVAL)
}

impl KeySet {
    /// Reads the text of the JWKS, or returns why it cannot be read.
    pub(crate) async fn read(&self) -> Result<Vec<u8>, String> {
        let bytes = if self.location.expose().contains("://") {
            self.fetch().await?
        } else {
            std::fs::read(self.location.expose())
                .map_err(|error| format!("{} cannot be read: {error}", self.location))?
        };
        Ok(UTF_8.decode(&bytes).0.into_owned().into_bytes())
    }

    async fn fetch(&self) -> Result<Vec<u8>, String> {
        let url: reqwest::Url = self
            .location
            .expose()
            .parse()
            .map_err(|_| "it is not a URL".to_owned())?;
        let files = ClientFiles {
            authorities: self.authorities.clone(),
            ..ClientFiles::default()
        };
        let client = client(&url, &files, TIMEOUT)?;
        let response = client.get(url).send().await;
        let mut response = response
            .and_then(reqwest::Response::error_for_status)
            .map_err(describe_http_error)?;
        let mut text = Vec::new();
        while let Some(piece) = response.chunk().await.map_err(describe_http_error)? {
            text.extend_from_slice(&piece);
            if text.len() > MAX_BYTES {
                return Err(format!("it has more than {MAX_BYTES} bytes"));
            }
        }
        Ok(text)
    }
}
