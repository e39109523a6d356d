//! CORS: which origins' pages may read responses, and which headers they may send.

use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ORIGIN,
};
use http::{HeaderMap, HeaderName, HeaderValue};

use crate::response;

/// Request headers that a page of another origin may send: all of the protocol's, and `If-None-Match`, which a
/// browser's cache needs to revalidate. Any other header that a preflight asks for is allowed as well: applications add
/// their own, such as tracing or a proxy's keys, and this server ignores them.
const ALLOWED_HEADERS: &str = "accept, authorization, cache-control, content-type, if-none-match, last-event-id, \
     stream-ttl, stream-expires-at, stream-seq, stream-closed, stream-forked-from, stream-fork-offset, \
     stream-fork-sub-offset, producer-id, producer-epoch, producer-seq, weir-consistency, stream-incarnation, \
     stream-expected-offset, weir-trim-before, weir-retain-bytes, weir-retain-seconds, weir-snapshot, \
     weir-writer-timeout, weir-start-timeout, weir-keep-alive, weir-message-lengths";

/// Response headers that a page of another origin may read: all of the protocol's, and those that a client acts on.
const EXPOSED_HEADERS: HeaderValue = HeaderValue::from_static(
    "etag, location, retry-after, stream-next-offset, stream-cursor, stream-up-to-date, stream-closed, stream-ttl, \
     stream-expires-at, stream-sse-data-encoding, producer-epoch, producer-seq, producer-expected-seq, \
     producer-received-seq, www-authenticate, stream-incarnation, stream-earliest-offset, weir-retain-bytes, \
     weir-retain-seconds, stream-start-offset, stream-snapshot-offset, x-request-id, weir-writer-timeout, \
     weir-start-timeout, weir-abandoned, weir-content-type, weir-end-offset, weir-problem",
);

/// How long a browser may cache a preflight's response: a day, in seconds.
const PREFLIGHT_MAX_AGE: HeaderValue = HeaderValue::from_static("86400");

const RESOURCE_POLICY: HeaderName = HeaderName::from_static("cross-origin-resource-policy");

/// Which origins' pages may read responses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Cors {
    /// All origins that `authentication::callers` lets in, without cookies.
    Unset,
    /// All origins, without cookies.
    Any,
    /// These origins, with cookies and other credentials. A `*` within one stands for part of its host, or for any port.
    Only(Vec<HeaderValue>),
}

impl Cors {
    /// Parses nothing, `*` or a list of origins separated by commas. `None` for anything else.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text.trim() {
            "" => Some(Self::Unset),
            "*" => Some(Self::Any),
            text => text.split(',').map(parse_origin).collect::<Option<_>>().map(Self::Only),
        }
    }

    /// Whether the operator has allowed this origin.
    pub(crate) fn lists(&self, origin: &str) -> bool {
        match self {
            Self::Unset => false,
            Self::Any => true,
            Self::Only(origins) => origins.iter().any(|allowed| origin_matches(allowed, origin)),
        }
    }

    /// The value of `Access-Control-Allow-Origin` for this request.
    pub(crate) fn allowed_origin(&self, request: &HeaderMap) -> Option<HeaderValue> {
        match self {
            Self::Unset | Self::Any => Some(const { HeaderValue::from_static("*") }),
            Self::Only(origins) => match origins.as_slice() {
                [origin] if !is_pattern(origin) => Some(origin.clone()),
                _ => {
                    let origin = request.get(ORIGIN)?;
                    self.lists(origin.to_str().ok()?).then(|| origin.clone())
                }
            },
        }
    }

    /// Adds the CORS headers to a response.
    pub(crate) fn add_headers(&self, allowed: Option<HeaderValue>, may_embed: bool, headers: &mut HeaderMap) {
        headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED_HEADERS);
        if let Self::Only(origins) = self {
            headers.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
            if origins.len() > 1 || origins.iter().any(is_pattern) {
                response::vary(headers, "origin");
            }
        }
        // This concerns pages that embed a response without CORS. For the others, CORS decides.
        let policy = match self {
            Self::Unset | Self::Any if may_embed => const { HeaderValue::from_static("cross-origin") },
            _ => const { HeaderValue::from_static("same-site") },
        };
        headers.insert(RESOURCE_POLICY, policy);
        if let Some(origin) = allowed {
            headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        }
    }
}

/// Parses one origin of a list.
fn parse_origin(text: &str) -> Option<HeaderValue> {
    // Browsers send their origin in lower case and compare it exactly.
    let origin = text.trim().to_ascii_lowercase();
    if origin.is_empty() || origin == "*" || origin.contains(char::is_whitespace) {
        return None;
    }
    HeaderValue::try_from(origin).ok()
}

fn is_pattern(origin: &HeaderValue) -> bool {
    origin.as_bytes().contains(&b'*')
}

/// Whether an origin equals the allowed one, or matches it as a pattern.
fn origin_matches(allowed: &HeaderValue, origin: &str) -> bool {
    let allowed = allowed.as_bytes();
    let origin = origin.as_bytes();
    let Some(star) = allowed.iter().position(|byte| *byte == b'*') else {
        return allowed == origin;
    };
    let part = origin
        .strip_prefix(&allowed[..star])
        .and_then(|rest| rest.strip_suffix(&allowed[star + 1..]));
    let is_in_name = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.');
    part.is_some_and(|part| !part.is_empty() && part.iter().all(is_in_name))
}

/// Adds what a page may send to a preflight's response.
pub(crate) fn preflight(request: &HeaderMap, methods: &'static str, headers: &mut HeaderMap) {
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static(methods));
    headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, HeaderValue::from_static(ALLOWED_HEADERS));
    for asked in request.get_all(ACCESS_CONTROL_REQUEST_HEADERS) {
        headers.append(ACCESS_CONTROL_ALLOW_HEADERS, asked.clone());
    }
    headers.insert(ACCESS_CONTROL_MAX_AGE, PREFLIGHT_MAX_AGE);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_matches_subdomains_or_any_port() {
        let allows = |allowed: &str, origin: &'static str| {
            let request = HeaderMap::from_iter([(ORIGIN, HeaderValue::from_static(origin))]);
            Cors::parse(allowed).unwrap().allowed_origin(&request).is_some()
        };
        for (allowed, origin, fits) in [
            ("https://*.example.org", "https://app.example.org", true),
            ("https://*.example.org", "https://a.b.example.org", true),
            ("https://*.example.org", "https://example.org", false),
            ("https://*.example.org", "http://app.example.org", false),
            ("https://*.example.org", "https://app.example.org.evil.example", false),
            ("https://*.example.org", "https://evil.example:8.example.org", false),
            ("http://localhost:*", "http://localhost:5173", true),
            ("http://localhost:*", "http://localhost", false),
            ("https://a.example,https://*.example.org", "https://a.example", true),
        ] {
            assert_eq!(allows(allowed, origin), fits, "{allowed}: {origin}");
        }
    }

    #[test]
    fn parse_accepts_star_or_origin_list() {
        let only = |origins: &[&'static str]| {
            Some(Cors::Only(
                origins.iter().map(|origin| HeaderValue::from_static(origin)).collect(),
            ))
        };
        assert_eq!(Cors::parse(""), Some(Cors::Unset));
        assert_eq!(Cors::parse("*"), Some(Cors::Any));
        assert_eq!(Cors::parse("https://A.example"), only(&["https://a.example"]));
        assert_eq!(
            Cors::parse("https://a.example, http://b.example:8080"),
            only(&["https://a.example", "http://b.example:8080"])
        );
        for text in [",", "https://a.example,", "https://a.example,*", "a b"] {
            assert_eq!(Cors::parse(text), None, "{text:?}");
        }
    }
}
