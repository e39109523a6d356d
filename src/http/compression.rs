//! Which responses may be compressed: catch-up reads and lists, of types that compress well. Live reads are never
//! compressed, as a compressor would delay their events.

use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use http::header::CONTENT_LENGTH;
use http_body::Body as _;
use tower::{Layer as _, ServiceExt as _, service_fn};
use tower_http::CompressionLevel;
use tower_http::compression::CompressionLayer;
use tower_http::compression::predicate::Predicate;
use weir_protocol::ContentType;

use crate::limits::MIN_COMPRESS_BYTES;
use crate::problem::Problem;

/// Marks a response that may be compressed.
#[derive(Debug, Clone, Copy)]
struct Allowed;

/// Allows the layer to compress this response if it is large enough and the client accepts that.
pub(crate) fn allow(response: &mut Response) {
    let large = response
        .body()
        .size_hint()
        .exact()
        .is_none_or(|bytes| bytes >= MIN_COMPRESS_BYTES);
    if large {
        response.extensions_mut().insert(Allowed);
    }
}

/// Whether a stream's bytes are likely to compress well. That holds only for types known to be text:
/// `application/octet-stream` may be anything, and most other binary types are compressed already.
pub(crate) fn is_worthwhile(content_type: &ContentType) -> bool {
    let essence = content_type.essence();
    essence.starts_with("text/")
        || essence.ends_with("+json")
        || essence.ends_with("+xml")
        || matches!(
            essence,
            "application/json"
                | "application/ndjson"
                | "application/x-ndjson"
                | "application/jsonl"
                | "application/json-seq"
                | "application/javascript"
                | "application/xml"
        )
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct OnlyAllowed;

impl Predicate for OnlyAllowed {
    fn should_compress<B: http_body::Body>(&self, response: &http::Response<B>) -> bool {
        response.extensions().get::<Allowed>().is_some()
    }
}

/// gzip and zstd at their fastest level: saving most of the bandwidth matters, the last bytes do not.
pub(crate) fn layer() -> CompressionLayer<OnlyAllowed> {
    CompressionLayer::new()
        .quality(CompressionLevel::Fastest)
        .compress_when(OnlyAllowed)
}

/// Applies [`layer`] to a handler that is called without the router.
pub(crate) async fn around<F>(handler: impl FnMut(Request) -> F, request: Request) -> Response
where
    F: Future<Output = Result<Response, Problem>>,
{
    let mut response = layer()
        .layer(service_fn(handler))
        .oneshot(request)
        .await
        .into_response();
    if let Some(bytes) = response.body().size_hint().exact() {
        response
            .headers_mut()
            .entry(CONTENT_LENGTH)
            .or_insert_with(|| bytes.into());
    }
    response
}
