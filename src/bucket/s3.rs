//! [`Bucket`] on S3 and compatible servers.

use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use ::url::Url;
use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::client::{HttpClient, HttpConnector};
use object_store::{BackoffConfig, ClientOptions, ObjectStore as _, ObjectStoreExt as _, RetryConfig};
use weir_tls::ClientFiles;

use crate::{Bucket, BucketError, BucketUrl};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The longest wait for a response's head, which includes sending the request, and for each piece of its body. A limit on the
/// whole response would end long downloads.
const READ_TIMEOUT: Duration = Duration::from_secs(120);

/// A path in an S3 bucket.
#[derive(Debug, Clone)]
pub struct S3 {
    pub(crate) store: AmazonS3,
    pub(crate) url: BucketUrl,
}

impl S3 {
    /// Configures a client from the `AWS_*` variables, and sends nothing. It retries twice within a second, for callers that
    /// must fail quickly and try again themselves.
    ///
    /// # Errors
    /// [`BucketError::Invalid`].
    pub fn from_env(url: BucketUrl) -> Result<Self, BucketError> {
        Self::with_retries(url, 2)
    }

    pub(crate) fn with_retries(url: BucketUrl, max_retries: usize) -> Result<Self, BucketError> {
        let mut builder = AmazonS3Builder::new();
        for (name, value) in std::env::vars_os() {
            let name = name.to_str().filter(|name| name.starts_with("AWS_"));
            let key = name.and_then(|name| name.to_ascii_lowercase().parse().ok());
            // Templates leave variables empty, and secrets that were made from files end with a newline.
            if let Some((key, value)) = key.zip(value.to_str().map(str::trim).filter(|value| !value.is_empty())) {
                if value.contains(char::is_control) {
                    return Err(BucketError::Invalid(format!(
                        "{} has a control character",
                        name.unwrap_or_default()
                    )));
                }
                builder = builder.with_config(key, value);
            }
        }
        let endpoint = [Key::S3Endpoint, Key::Endpoint]
            .iter()
            .find_map(|key| builder.get_config_value(key));
        let endpoint = endpoint.as_deref().map(parse_endpoint).transpose()?;
        let is_region = |region: &str| {
            region
                .chars()
                .all(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter))
        };
        if !builder.get_config_value(&Key::Region).as_deref().is_none_or(is_region) {
            return Err(BucketError::Invalid(
                "AWS_REGION must be a name such as eu-west-1".to_owned(),
            ));
        }
        let retry = RetryConfig {
            backoff: BackoffConfig {
                max_backoff: Duration::from_secs(5),
                ..BackoffConfig::default()
            },
            max_retries,
            ..RetryConfig::default()
        };
        let store = builder
            .with_bucket_name(&url.bucket)
            .with_retry(retry)
            // Not every compatible server deletes in bulk.
            .with_disable_bulk_delete(true)
            .with_http_connector(Connector(client(endpoint.as_ref())?))
            .build();
        Ok(Self {
            store: store.map_err(|error| BucketError::Invalid(format!("the AWS_* variables: {error}")))?,
            url,
        })
    }
}

fn parse_endpoint(text: &str) -> Result<Url, BucketError> {
    let is_plain = |url: &Url| url.username().is_empty() && url.password().is_none() && !text.contains([' ', '?', '#']);
    let url = Url::parse(text).ok().filter(is_plain);
    url.filter(|url| matches!(url.scheme(), "http" | "https"))
        .ok_or_else(|| {
            BucketError::Invalid("AWS_ENDPOINT_URL must be an address such as https://s3.example.org".to_owned())
        })
}

/// The library's own client knows no `AWS_CA_BUNDLE`, and needs the system's CAs even for plain HTTP.
fn client(endpoint: Option<&Url>) -> Result<reqwest::Client, BucketError> {
    let files = ClientFiles {
        authorities: std::env::var_os("AWS_CA_BUNDLE")
            .filter(|path| !path.is_empty())
            .map(PathBuf::from),
        identity: None,
    };
    let builder = weir_tls::http_client(endpoint, &files, &["http/1.1"])
        .map_err(|error| BucketError::Invalid(format!("the bucket's CAs: {error}")))?
        .connect_timeout(CONNECT_TIMEOUT)
        .read_timeout(READ_TIMEOUT);
    builder.build().map_err(|error| BucketError::Invalid(error.to_string()))
}

#[derive(Debug)]
struct Connector(reqwest::Client);

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.0.clone()))
    }
}

#[async_trait]
impl Bucket for S3 {
    fn url(&self) -> String {
        self.url.to_string()
    }

    async fn put(&self, key: &str, data: Bytes) -> Result<(), BucketError> {
        self.store.put(&self.url.key(key)?, data.into()).await?;
        Ok(())
    }

    async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, BucketError> {
        let data = self.store.get_range(&self.url.key(key)?, range.clone()).await?;
        if data.len() as u64 != range.end - range.start {
            return Err(BucketError::Failed(
                "the object is shorter than it was written".to_owned(),
            ));
        }
        Ok(data)
    }

    async fn delete(&self, key: &str) -> Result<(), BucketError> {
        match self.store.delete(&self.url.key(key)?).await.map_err(BucketError::from) {
            Err(BucketError::Missing) => Ok(()),
            result => result,
        }
    }

    fn list(&self, folder: &str) -> BoxStream<'static, Result<String, BucketError>> {
        let folder = match self.url.key(folder) {
            Ok(folder) => folder,
            Err(error) => return stream::iter([Err(error)]).boxed(),
        };
        let (listed, prefix) = (self.store.list(Some(&folder)), format!("{folder}/"));
        let relative = move |key: &str| key.strip_prefix(&prefix).unwrap_or(key).to_owned();
        listed
            .map(move |object| Ok(relative(object?.location.as_ref())))
            .boxed()
    }
}
