//! [`Bucket`] on S3 and compatible servers.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use ::url::Url;
use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::client::{HttpClient, HttpConnector};
use object_store::list::{PaginatedListOptions, PaginatedListStore as _};
use object_store::{BackoffConfig, ClientOptions, GetOptions, ObjectStore as _, ObjectStoreExt as _, RetryConfig};
use weir_tls::ClientFiles;

use crate::hedge::{Attempt, STALL, hedged};
use crate::{Bucket, BucketError, BucketUrl};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The longest wait for a response's head, which includes sending the request, and for each piece of its body. A limit on the
/// whole response would end long downloads.
const READ_TIMEOUT: Duration = Duration::from_secs(120);

const FIRST_UPLOAD_MS_PER_MIB: u64 = 250;

/// A path in an S3 bucket.
#[derive(Debug, Clone)]
pub struct S3 {
    pub(crate) store: AmazonS3,
    pub(crate) url: BucketUrl,
    /// Set if requests that stall are repeated.
    hedging: Option<Arc<Hedging>>,
}

#[derive(Debug)]
struct Hedging {
    /// Keeps no idle connections: what has cut one has probably cut the others too.
    unpooled: AmazonS3,
    /// How long the last large upload took per MiB. An upload shows no progress, so this tells when it is late.
    upload_ms_per_mib: AtomicU64,
}

impl S3 {
    /// Configures a client from the `AWS_*` variables, and sends nothing. It retries twice within a second, for callers that
    /// must fail quickly and try again themselves. A request that stalls for 2 s is repeated on a new connection.
    ///
    /// # Errors
    /// [`BucketError::Invalid`].
    pub fn from_env(url: BucketUrl) -> Result<Self, BucketError> {
        let hedging = Hedging {
            unpooled: Self::build(url.clone(), 2, 0)?.store,
            upload_ms_per_mib: AtomicU64::new(FIRST_UPLOAD_MS_PER_MIB),
        };
        Ok(Self {
            hedging: Some(Arc::new(hedging)),
            ..Self::with_retries(url, 2)?
        })
    }

    pub(crate) fn with_retries(url: BucketUrl, max_retries: usize) -> Result<Self, BucketError> {
        Self::build(url, max_retries, usize::MAX)
    }

    /// Sends a request, which may take `expected` before it counts as stalled.
    async fn send<'a, T, F: Future<Output = Result<T, BucketError>>>(
        &'a self,
        expected: Duration,
        request: impl Fn(&'a AmazonS3, Attempt) -> F,
    ) -> Result<T, BucketError> {
        let patience = self.hedging.as_ref().map_or(Duration::MAX, |_| STALL + expected);
        let unpooled = self.hedging.as_ref().map_or(&self.store, |hedging| &hedging.unpooled);
        hedged(patience, |attempt| {
            request(if attempt.is_repeat { unpooled } else { &self.store }, attempt)
        })
        .await
    }

    fn build(url: BucketUrl, max_retries: usize, idle_connections: usize) -> Result<Self, BucketError> {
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
            .with_http_connector(Connector(client(endpoint.as_ref(), idle_connections)?))
            .build();
        Ok(Self {
            store: store.map_err(|error| BucketError::Invalid(format!("the AWS_* variables: {error}")))?,
            url,
            hedging: None,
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
fn client(endpoint: Option<&Url>, idle_connections: usize) -> Result<reqwest::Client, BucketError> {
    let files = ClientFiles {
        authorities: std::env::var_os("AWS_CA_BUNDLE")
            .filter(|path| !path.is_empty())
            .map(PathBuf::from),
        identity: None,
    };
    let builder = weir_tls::http_client(endpoint, &files, &["http/1.1"])
        .map_err(|error| BucketError::Invalid(format!("the bucket's CAs: {error}")))?
        .pool_max_idle_per_host(idle_connections)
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
        let (path, data, mib, began) = (&self.url.key(key)?, &data, data.len() as u64 >> 20, Instant::now());
        let speed = self.hedging.as_ref().map(|hedging| &hedging.upload_ms_per_mib);
        let expected = Duration::from_millis(mib * speed.map_or(0, |speed| speed.load(Ordering::Relaxed)));
        self.send(expected, |store, _| async move {
            Ok(store.put(path, data.clone().into()).await?)
        })
        .await?;
        if let Some((speed, ms_per_mib)) = speed.zip((began.elapsed().as_millis() as u64).checked_div(mib)) {
            speed.store(ms_per_mib, Ordering::Relaxed);
        }
        Ok(())
    }

    async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, BucketError> {
        let (path, range, bytes) = (&self.url.key(key)?, &range, (range.end - range.start) as usize);
        let data = self.send(Duration::ZERO, |store, attempt| async move {
            let options = GetOptions::new().with_range(Some(range.clone()));
            let mut body = store.get_opts(path, options).await?.into_stream();
            let mut data = Vec::with_capacity(bytes);
            while let Some(piece) = body.try_next().await? {
                attempt.made_progress();
                data.extend_from_slice(&piece);
            }
            Ok(Bytes::from(data))
        });
        Some(data.await?)
            .filter(|data| data.len() == bytes)
            .ok_or(BucketError::Truncated)
    }

    async fn size(&self, key: &str) -> Result<u64, BucketError> {
        let path = &self.url.key(key)?;
        // The response to a HEAD could not say why it fails.
        let first_byte = || GetOptions::new().with_range(Some(0..1));
        let size = self.send(Duration::ZERO, |store, _| async move {
            Ok(store.get_opts(path, first_byte()).await?.meta.size)
        });
        size.await
    }

    async fn delete(&self, key: &str) -> Result<(), BucketError> {
        let path = &self.url.key(key)?;
        match self
            .send(Duration::ZERO, |store, _| async move { Ok(store.delete(path).await?) })
            .await
        {
            Err(BucketError::Missing) => Ok(()),
            result => result,
        }
    }

    fn list(&self, folder: &str) -> BoxStream<'static, Result<String, BucketError>> {
        let prefix = match self.url.key(folder) {
            Ok(folder) => format!("{folder}/"),
            Err(error) => return stream::iter([Err(error)]).boxed(),
        };
        // The last part is the token of the next page, and `None` after the last.
        let pages = stream::try_unfold((self.clone(), prefix, Some(None)), |(s3, prefix, next)| async move {
            let Some(page_token) = next else { return Ok(None) };
            let (keys, next) = s3.list_page(&prefix, page_token).await?;
            Ok::<_, BucketError>(Some((stream::iter(keys).map(Ok), (s3, prefix, next.map(Some)))))
        });
        pages.try_flatten().boxed()
    }
}

impl S3 {
    /// A page of keys without their prefix, and the token of the next one.
    async fn list_page(
        &self,
        prefix: &str,
        page_token: Option<String>,
    ) -> Result<(Vec<String>, Option<String>), BucketError> {
        let options = &PaginatedListOptions {
            page_token,
            ..PaginatedListOptions::default()
        };
        let page = self.send(Duration::ZERO, |store, _| async move {
            Ok(store.list_paginated(Some(prefix), options.clone()).await?)
        });
        let page = page.await?;
        let keys = page.result.objects.iter().map(|object| object.location.as_ref());
        let keys = keys.map(|key| key.strip_prefix(prefix).unwrap_or(key).to_owned());
        Ok((keys.collect(), page.page_token.filter(|token| !token.is_empty())))
    }
}
