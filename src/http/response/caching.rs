//! How long caches may keep a response (protocol section 10.1).
//!
//! A URL's response changes when the stream grows, and when the stream is deleted and its name is used again. So caches
//! may store responses, but have to revalidate them before each use. Only an operator who knows that no name is used twice
//! may let caches keep a page that ends before the tail, and a long-poll that clients share.

use http::header::CACHE_CONTROL;
use http::{HeaderMap, HeaderValue};
use serde::Deserialize;
use weir_protocol::headers::STREAM_INCARNATION;

use crate::response;

/// How long caches may keep a response that never changes, and how much longer they may use it while they revalidate
/// it.
const MAX_AGE_SECONDS: u64 = 60;
const STALE_SECONDS: u64 = 300;

/// What the request's URL refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Range {
    /// The data after a given offset.
    Fixed,
    /// The whole stream, as `offset` is absent: many caches serve a HEAD from such a stored GET. Also the stream's last
    /// messages, which begin at another offset after every append.
    Whole,
    /// The data after the current tail: `offset=now`. It has no entity tag.
    Moving,
}

/// The caching policy of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Caching {
    /// Do not store.
    Never,
    /// Revalidate before each use. The entity tag makes that cheap.
    Revalidate(CacheControl),
    /// Keep it for at least this many seconds, or for ever if `None`.
    Keep(Option<u64>),
}

impl Caching {
    /// Sets `Cache-Control`, and `Vary` where it is needed.
    pub(crate) fn describe(self, headers: &mut HeaderMap) {
        let seconds = match self {
            Self::Never => return response::no_store(headers),
            Self::Revalidate(caches) => {
                headers.insert(CACHE_CONTROL, caches.revalidated());
                return;
            }
            Self::Keep(Some(0)) => return Self::Revalidate(CacheControl::MaxAge).describe(headers),
            Self::Keep(seconds) => seconds.unwrap_or(u64::MAX).min(MAX_AGE_SECONDS + STALE_SECONDS),
        };
        let fresh = seconds.min(MAX_AGE_SECONDS);
        let text = format!("public, max-age={fresh}, stale-while-revalidate={}", seconds - fresh);
        response::set(headers, "cache-control", &text);
        // A cache that does not revalidate would serve this page to a client that requires another incarnation.
        response::vary(headers, STREAM_INCARNATION);
    }
}

/// Which caches may keep responses.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CacheControl {
    /// Every cache: browsers, proxies, content delivery networks. It revalidates a response before each use.
    #[default]
    Public,
    /// Only the reader's own browser, which revalidates as well. For streams that are not public.
    Private,
    /// Every cache, and for a while without revalidation. For servers where no name is used twice.
    MaxAge,
}

impl CacheControl {
    /// The header's value for a response that caches have to revalidate.
    fn revalidated(self) -> HeaderValue {
        HeaderValue::from_static(match self {
            Self::Public | Self::MaxAge => "no-cache",
            Self::Private => "private, no-cache",
        })
    }
}
