//! Builds the library's clients from the `AWS_*` variables.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ::url::Url;
use http::header::IF_NONE_MATCH;
use http::{HeaderMap, HeaderValue};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key, Checksum};
use object_store::client::{HttpClient, HttpConnector};
use object_store::{BackoffConfig, ClientOptions, RetryConfig};
use weir_tls::ClientFiles;

use crate::error::lacks_checksum;
use crate::listing::WithoutForeignKeys;
use crate::transport::Transport;
use crate::{BucketError, BucketUrl};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a request may make no progress before it fails. A limit on its total time would abort long transfers.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

/// The validated `AWS_*` variables.
pub(crate) struct Settings {
    builder: AmazonS3Builder,
    endpoint: Option<Url>,
    needs_checksum: Arc<AtomicBool>,
}

impl Settings {
    pub(crate) fn from_env(url: &BucketUrl) -> Result<Self, BucketError> {
        let mut builder = AmazonS3Builder::new();
        for (name, value) in std::env::vars_os() {
            let Some(name) = name.to_str().filter(|name| name.starts_with("AWS_")) else {
                continue;
            };
            let Ok(key) = name.to_ascii_lowercase().parse::<Key>() else {
                continue;
            };
            // Templates leave variables empty, and secrets that were made from files end with a newline.
            let Some(value) = value.to_str().map(str::trim).filter(|value| !value.is_empty()) else {
                continue;
            };
            if value.contains(char::is_control) {
                return Err(BucketError::Invalid(format!("{name} has a control character")));
            }
            builder = builder.with_config(key, value);
        }
        let endpoint = [Key::S3Endpoint, Key::Endpoint]
            .iter()
            .find_map(|key| builder.get_config_value(key));
        let endpoint = endpoint.as_deref().map(parse_endpoint).transpose()?;
        if let Some(region) = builder.get_config_value(&Key::Region)
            && !is_region(&region)
        {
            return Err(BucketError::Invalid(
                "AWS_REGION must be a name such as eu-west-1".to_owned(),
            ));
        }
        Ok(Self {
            // Not every compatible server deletes in bulk.
            builder: builder.with_bucket_name(&url.bucket).with_disable_bulk_delete(true),
            endpoint,
            needs_checksum: Arc::default(),
        })
    }

    /// The library's own HTTP client ignores `AWS_CA_BUNDLE`, and needs the system's CAs even for plain HTTP.
    pub(crate) fn http_client(
        &self,
        configure: impl FnOnce(reqwest::ClientBuilder) -> reqwest::ClientBuilder,
    ) -> Result<reqwest::Client, BucketError> {
        let files = ClientFiles {
            authorities: std::env::var_os("AWS_CA_BUNDLE")
                .filter(|path| !path.is_empty())
                .map(PathBuf::from),
            ..ClientFiles::default()
        };
        let builder = weir_tls::http_client(self.endpoint.as_ref(), &files, &["http/1.1"]).map_err(|error| {
            BucketError::Invalid(format!("the CA certificates for the bucket cannot be used: {error}"))
        })?;
        configure(builder.connect_timeout(CONNECT_TIMEOUT))
            .build()
            .map_err(|error| BucketError::Invalid(error.to_string()))
    }

    pub(crate) fn stores(&self, http: reqwest::Client, max_retries: usize) -> Result<Stores, BucketError> {
        let retry = RetryConfig {
            backoff: BackoffConfig::default(),
            max_retries,
            ..RetryConfig::default()
        };
        let build = |builder: AmazonS3Builder| {
            let built = builder.build();
            built.map_err(|error| BucketError::Invalid(format!("the AWS_* variables cannot be used: {error}")))
        };
        let http = HttpClient::new(WithoutForeignKeys(Transport(http)));
        let connector = Connector(http.clone());
        let builder = self.builder.clone().with_retry(retry).with_http_connector(connector);
        let plain = build(builder.clone())?;
        let builder = builder.with_credentials(Arc::clone(plain.credentials()));
        let if_absent = HeaderMap::from_iter([(IF_NONE_MATCH, HeaderValue::from_static("*"))]);
        Ok(Stores {
            http,
            plain,
            with_checksum: build(builder.clone().with_checksum_algorithm(Checksum::SHA256))?,
            if_absent: build(builder.with_client_options(ClientOptions::new().with_default_headers(if_absent)))?,
            needs_checksum: Arc::clone(&self.needs_checksum),
        })
    }
}

/// Clients that share their connections and credentials, and differ in options that the library cannot set per request.
#[derive(Debug)]
pub(crate) struct Stores {
    /// For requests that the library lacks.
    pub(crate) http: HttpClient,
    plain: AmazonS3,
    with_checksum: AmazonS3,
    /// Completes an upload only if no object has its key.
    pub(crate) if_absent: AmazonS3,
    /// A bucket with Object Lock demands a checksum header that some other servers refuse, so it is sent on demand only.
    needs_checksum: Arc<AtomicBool>,
}

impl Stores {
    pub(crate) fn current(&self) -> &AmazonS3 {
        if self.needs_checksum.load(Ordering::Relaxed) {
            &self.with_checksum
        } else {
            &self.plain
        }
    }

    /// Sends a request that stores an object, and again with a checksum if the bucket demands one.
    pub(crate) async fn put<'a, T, F: Future<Output = object_store::Result<T>>>(
        &'a self,
        request: impl Fn(&'a AmazonS3) -> F,
    ) -> object_store::Result<T> {
        match request(self.current()).await {
            Err(error) if lacks_checksum(&error) => self.needs_checksum.store(true, Ordering::Relaxed),
            result => return result,
        }
        request(&self.with_checksum).await
    }
}

fn is_region(text: &str) -> bool {
    text.chars()
        .all(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter))
}

fn parse_endpoint(text: &str) -> Result<Url, BucketError> {
    let invalid =
        || BucketError::Invalid("AWS_ENDPOINT_URL must be an address such as https://s3.example.org".to_owned());
    let url = Url::parse(text).map_err(|_| invalid())?;
    let is_http = matches!(url.scheme(), "http" | "https");
    let has_login = !url.username().is_empty() || url.password().is_some();
    if !is_http || has_login || text.contains([' ', '?', '#']) {
        return Err(invalid());
    }
    Ok(url)
}

#[derive(Debug)]
struct Connector(HttpClient);

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(self.0.clone())
    }
}
