//! [`Bucket`] on S3 and compatible servers.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use backon::{ExponentialBuilder, Retryable as _};
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use object_store::list::{PaginatedListOptions, PaginatedListStore as _};
use object_store::{GetOptions, ObjectStore as _, ObjectStoreExt as _};

use crate::client::{Settings, Stores};
use crate::error::{Failure, Kind};
use crate::hedge::{STALL_TIMEOUT, Stalled, hedged};
use crate::progress::RequestProgress;
use crate::retry::attempt;
use crate::{Bucket, BucketError, BucketUrl, remote};

const MAX_RETRIES: usize = 2;
const FIRST_UPLOAD_MS_PER_MIB: u64 = 250;

/// The pauses for a server that asks for fewer requests: 15 to 30 s in all.
const THROTTLE_BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_secs(1))
    .with_max_times(4)
    .with_jitter();

/// A path in an S3 bucket.
#[derive(Debug, Clone)]
pub struct S3 {
    url: BucketUrl,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    pooled: Stores,
    /// For repeated requests. Keeps no idle connections: if one connection is broken, the others probably are too.
    unpooled: Stores,
    /// How long the last large upload took per MiB. It estimates how long a server may need to store what it has received.
    upload_ms_per_mib: AtomicU64,
}

impl S3 {
    /// Configures a client from the `AWS_*` variables, and sends nothing. It retries only twice, for callers that must fail
    /// quickly and try again themselves, unless the server asks for fewer requests. A request that stalls for 2 s is repeated on
    /// a new connection.
    ///
    /// # Errors
    /// [`BucketError::Invalid`].
    pub fn from_env(url: BucketUrl) -> Result<Self, BucketError> {
        let settings = Settings::from_env(&url)?;
        let stores = |idle_connections| {
            let http = settings.http_client(|http| http.pool_max_idle_per_host(idle_connections));
            settings.stores(http?, MAX_RETRIES)
        };
        let shared = Arc::new(Shared {
            pooled: stores(usize::MAX)?,
            unpooled: stores(0)?,
            upload_ms_per_mib: AtomicU64::new(FIRST_UPLOAD_MS_PER_MIB),
        });
        Ok(Self { url, shared })
    }

    /// Sends a request, which may take `expected` before it counts as stalled.
    async fn send<'a, T, F: Future<Output = object_store::Result<T>>>(
        &'a self,
        expected: Duration,
        request: impl Fn(&'a Stores) -> F,
    ) -> Result<T, BucketError> {
        let Shared { pooled, unpooled, .. } = &*self.shared;
        let begin = |is_repeat| attempt(request(if is_repeat { unpooled } else { pooled }));
        retry_throttled(|| hedged(STALL_TIMEOUT + expected, Stalled::Continues, begin)).await
    }
}

async fn retry_throttled<T, F: Future<Output = Result<T, Failure>>>(
    request: impl FnMut() -> F,
) -> Result<T, BucketError> {
    let retried = request
        .retry(THROTTLE_BACKOFF)
        .when(|failure| failure.kind == Kind::Throttled);
    retried.await.map_err(|failure| failure.error)
}

#[async_trait]
impl Bucket for S3 {
    fn url(&self) -> String {
        self.url.to_string()
    }

    async fn put(&self, key: &str, data: Bytes) -> Result<(), BucketError> {
        // Its signature has a hash of all the data, which would hold up the other tasks of the caller's thread.
        let upload = RequestProgress::current().scope(self.clone().upload(key.to_owned(), data));
        let ended = remote::run(upload).await;
        ended.map_err(|error| BucketError::Failed(error.to_string()))?
    }

    async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, BucketError> {
        let path = &self.url.key(key)?;
        let range = &range;
        let bytes = (range.end - range.start) as usize;
        let request = self.send(Duration::ZERO, |stores| async move {
            let options = GetOptions::new().with_range(Some(range.clone()));
            let mut body = stores.current().get_opts(path, options).await?.into_stream();
            let mut data = Vec::with_capacity(bytes);
            while let Some(piece) = body.try_next().await? {
                data.extend_from_slice(&piece);
            }
            Ok(Bytes::from(data))
        });
        let data = request.await?;
        if data.len() != bytes {
            return Err(BucketError::Truncated);
        }
        Ok(data)
    }

    async fn size(&self, key: &str) -> Result<u64, BucketError> {
        let path = &self.url.key(key)?;
        // A GET, as the response to a HEAD has no body with the reason for a failure.
        let first_byte = || GetOptions::new().with_range(Some(0..1));
        let request = self.send(Duration::ZERO, |stores| async move {
            Ok(stores.current().get_opts(path, first_byte()).await?.meta.size)
        });
        request.await
    }

    async fn delete(&self, key: &str) -> Result<(), BucketError> {
        let path = &self.url.key(key)?;
        match self.send(Duration::ZERO, |stores| stores.current().delete(path)).await {
            Err(BucketError::Missing) => Ok(()),
            result => result,
        }
    }

    fn list(&self, folder: &str) -> BoxStream<'static, Result<String, BucketError>> {
        let prefix = match self.url.key(folder) {
            Ok(folder) => format!("{folder}/"),
            Err(error) => return stream::iter([Err(error)]).boxed(),
        };
        // `next` is `Some` with the token of the next page (the first page has no token), and `None` after the last page.
        let pages = stream::try_unfold((self.clone(), prefix, Some(None)), |(s3, prefix, next)| async move {
            let Some(page_token) = next else { return Ok(None) };
            let (keys, next) = s3.list_page(&prefix, page_token).await?;
            Ok::<_, BucketError>(Some((stream::iter(keys).map(Ok), (s3, prefix, next.map(Some)))))
        });
        pages.try_flatten().boxed()
    }
}

impl S3 {
    async fn upload(self, key: String, data: Bytes) -> Result<(), BucketError> {
        let path = &self.url.key(&key)?;
        let data = &data;
        let mib = data.len() as u64 >> 20;
        let began = Instant::now();
        let speed = &self.shared.upload_ms_per_mib;
        let expected = Duration::from_millis(mib * speed.load(Ordering::Relaxed));
        self.send(expected, |stores| {
            stores.put(move |store| store.put(path, data.clone().into()))
        })
        .await?;
        if let Some(ms_per_mib) = (began.elapsed().as_millis() as u64).checked_div(mib) {
            speed.store(ms_per_mib, Ordering::Relaxed);
        }
        Ok(())
    }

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
        let request = self.send(Duration::ZERO, |stores| {
            stores.current().list_paginated(Some(prefix), options.clone())
        });
        let page = request.await?;
        let keys = page.result.objects.iter().map(|object| object.location.as_ref());
        let keys = keys.map(|key| key.strip_prefix(prefix).unwrap_or(key).to_owned());
        Ok((keys.collect(), page.page_token.filter(|token| !token.is_empty())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn retry_throttled_retries_only_throttling() {
        for (kind, seconds, succeeds) in [
            (Kind::Throttled, 14, true),
            (Kind::Throttled, 31, false),
            (Kind::Transient, 1, false),
        ] {
            let ends_at = tokio::time::Instant::now() + Duration::from_secs(seconds);
            let request = || async {
                if tokio::time::Instant::now() < ends_at {
                    return Err(Failure::new(kind, "cause"));
                }
                Ok(())
            };
            assert_eq!(retry_throttled(request).await.is_ok(), succeeds, "{kind:?} {seconds}");
        }
    }
}
