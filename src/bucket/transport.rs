//! The HTTP client below the library. Every request passes it, also the library's own retries, so this is where writes are
//! paced and progress is reported.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{TryStreamExt as _, stream};
use http::Method;
use http_body_util::BodyExt as _;
use object_store::client::{
    HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpResponseBody, HttpService,
};
use tokio::time::Instant;

use crate::pace::WriteSpacing;
use crate::progress::RequestProgress;

/// An upload reports progress in steps of this size.
const SLICE_BYTES: usize = 64 << 10;

/// How much of an upload may wait in buffers, where its progress cannot be seen. Linux's send buffer grows to 4 MiB.
const BUFFER_BYTES: u64 = 6 << 20;

/// The rate at which those buffers are assumed to drain, until the upload has shown a higher one.
const MIN_BYTES_PER_SECOND: f64 = 64.0 * 1024.0;

/// Shared, as several clients may write one key.
static PACE: WriteSpacing = WriteSpacing::new();

#[derive(Debug)]
pub(crate) struct Transport(pub(crate) reqwest::Client);

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        match written_key(&request) {
            Some(key) => PACE.write(key, self.send(request)).await,
            None => self.send(request).await,
        }
    }
}

impl Transport {
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let progress = RequestProgress::current();
        let request = request.map(|body| with_progress(body, Arc::clone(&progress)));
        let response = self.0.execute(request.try_into().map_err(to_http_error)?).await;
        progress.report();
        let response = http::Response::from(response.map_err(to_http_error)?);
        Ok(response.map(|body| {
            let body = body.map_frame(move |frame| {
                progress.report();
                frame
            });
            HttpResponseBody::new(body.map_err(to_http_error))
        }))
    }
}

fn to_http_error(error: reqwest::Error) -> HttpError {
    // The library retries the second kind, which is safe for all of Weir's requests.
    let kind = if error.is_builder() {
        HttpErrorKind::InvalidRequest
    } else {
        HttpErrorKind::Request
    };
    HttpError::new(kind, error.without_url())
}

/// The object that a request stores or deletes. Of an upload in parts, only the completion does.
fn written_key(request: &HttpRequest) -> Option<String> {
    let uri = request.uri();
    let is_multipart = uri.query().is_some_and(|query| query.contains("uploadId="));
    let writes = match *request.method() {
        Method::PUT | Method::DELETE => !is_multipart,
        Method::POST => is_multipart,
        _ => false,
    };
    writes.then(|| format!("{}{}", uri.host().unwrap_or_default(), uri.path()))
}

/// Wraps a body so that it reports progress as the connection consumes it.
fn with_progress(body: HttpRequestBody, progress: Arc<RequestProgress>) -> reqwest::Body {
    if let Some(bytes) = body.as_bytes() {
        return bytes.clone().into();
    }
    let slices = body.into_data_stream().map_ok(|data| {
        let starts = (0..data.len()).step_by(SLICE_BYTES);
        stream::iter(
            starts.map(move |start| Ok::<_, HttpError>(data.slice(start..data.len().min(start + SLICE_BYTES)))),
        )
    });
    let began = Instant::now();
    let mut taken = 0;
    reqwest::Body::wrap_stream(slices.try_flatten().inspect_ok(move |slice: &Bytes| {
        taken += slice.len() as u64;
        progress.expect_silence(time_to_drain(taken, began.elapsed()));
    }))
}

/// How long the buffers may need to send what they hold, once the connection has consumed `taken` bytes in `elapsed`.
fn time_to_drain(taken: u64, elapsed: Duration) -> Duration {
    let buffered = taken.min(BUFFER_BYTES);
    let measured_rate = (taken - buffered) as f64 / elapsed.as_secs_f64().max(0.001);
    Duration::from_secs_f64(buffered as f64 / measured_rate.max(MIN_BYTES_PER_SECOND))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_to_drain_covers_every_steady_link() {
        for bytes_per_second in [64 << 10, 300 << 10, 5 << 20, 1 << 30] {
            let time_for = |bytes: u64| Duration::from_secs_f64(bytes as f64 / f64::from(bytes_per_second));
            for buffer in [16 << 10, 1 << 20, BUFFER_BYTES] {
                for taken in (SLICE_BYTES as u64..=16 << 20).step_by(SLICE_BYTES) {
                    let buffered = taken.min(buffer);
                    let granted = time_to_drain(taken, time_for(taken - buffered)) + Duration::from_millis(1);
                    assert!(granted >= time_for(buffered), "{bytes_per_second} {buffer} {taken}");
                }
            }
        }
    }

    #[test]
    fn time_to_drain_is_short_for_small_or_fast_uploads() {
        assert!(time_to_drain(1000, Duration::ZERO) < Duration::from_millis(20));
        assert!(time_to_drain(8 << 20, Duration::from_millis(100)) < Duration::from_millis(400));
    }

    #[test]
    fn written_key_ignores_reads_and_parts() {
        for (method, query, writes) in [
            ("PUT", "", true),
            ("DELETE", "", true),
            ("POST", "?uploadId=1", true),
            ("GET", "", false),
            ("POST", "?uploads=", false),
            ("PUT", "?partNumber=1&uploadId=1", false),
            ("DELETE", "?uploadId=1", false),
        ] {
            let request = http::Request::builder()
                .method(method)
                .uri(format!("http://s3/b/k{query}"));
            let key = written_key(&request.body(HttpRequestBody::empty()).unwrap());
            assert_eq!(key.as_deref(), writes.then_some("s3/b/k"), "{method} {query}");
        }
    }
}
