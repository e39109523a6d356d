//! The URL by which clients know this server, also behind a proxy.

use http::Uri;
use http::request::Parts;
use http::uri::{Authority, PathAndQuery};

use super::route::OPENAPI_PATH;

/// Where every path of the API begins.
const ROOT: &str = "/v1/";

/// The absolute URL of a path as the request's client sees it, or only the path if the host is unknown.
pub(crate) fn absolute_url(public_url: Option<&PublicUrl>, own_scheme: &str, parts: &Parts, path: &str) -> String {
    if let Some(url) = public_url {
        return url.url_of(path);
    }
    let header = |name| parts.headers.get(name).and_then(|value| value.to_str().ok());
    // In a chain of proxies, the first one faces the client.
    let scheme = match header("x-forwarded-proto").and_then(|list| list.split(',').next()) {
        Some(scheme) if scheme.trim().eq_ignore_ascii_case("https") => "https",
        Some(_) => "http",
        None => own_scheme,
    };
    let host = header("host").and_then(|text| text.parse::<Authority>().ok());
    match host.as_ref().or(parts.uri.authority()) {
        Some(authority) => format!("{scheme}://{authority}{path}"),
        None => path.to_owned(),
    }
}

/// A public URL: scheme, host and path, without a trailing slash.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PublicUrl {
    base: String,
    /// Where the path begins in `base`.
    path: usize,
}

impl PublicUrl {
    /// Parses an `http` or `https` URL. `None` for anything else, or with a user, query or fragment.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let base = text.trim_end_matches('/');
        if base.contains(['#', '?', '@']) {
            return None;
        }
        let uri: Uri = base.parse().ok()?;
        let scheme = uri.scheme_str().filter(|scheme| matches!(*scheme, "http" | "https"))?;
        let path = scheme.len() + "://".len() + uri.authority()?.as_str().len();
        Some(Self {
            base: base.to_owned(),
            path,
        })
    }

    fn path(&self) -> &str {
        self.base.get(self.path..).unwrap_or_default()
    }

    /// The public URL of a path on this server.
    pub(crate) fn url_of(&self, path: &str) -> String {
        format!("{}{path}", self.base)
    }

    /// Removes the proxy's prefix from a path. Any other path stays as it is.
    pub(crate) fn local_path<'a>(&self, path: &'a str) -> &'a str {
        match path.strip_prefix(self.path()) {
            Some(local) if local.starts_with(ROOT) || local == OPENAPI_PATH => local,
            _ => path,
        }
    }

    /// Removes the proxy's prefix from a request's target, as some proxies forward the public path. `None` if nothing changes.
    pub(crate) fn local_target(&self, uri: &Uri) -> Option<Uri> {
        let target = uri.path_and_query()?.as_str();
        let local = self.local_path(target);
        if local.len() == target.len() {
            return None;
        }
        let mut parts = uri.clone().into_parts();
        parts.path_and_query = Some(PathAndQuery::try_from(local).ok()?);
        Uri::from_parts(parts).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_prefix_is_added_and_removed() {
        let url = PublicUrl::parse("https://example.org:8443/team/ds/").unwrap();
        assert_eq!(
            url.url_of("/v1/stream/a"),
            "https://example.org:8443/team/ds/v1/stream/a"
        );
        assert_eq!(url.local_path("/team/ds/v1/stream/a"), "/v1/stream/a");
        assert_eq!(url.local_path("/v1/stream/a"), "/v1/stream/a");
        assert_eq!(url.local_path("/team/ds/other"), "/team/ds/other");
        let target = url.local_target(&Uri::from_static("/team/ds/v1/streams?limit=1"));
        assert_eq!(target, Some(Uri::from_static("/v1/streams?limit=1")));
        let target = url.local_target(&Uri::from_static("/team/ds/v1/subscriptions"));
        assert_eq!(target, Some(Uri::from_static("/v1/subscriptions")));
        assert_eq!(url.local_target(&Uri::from_static("/v1/stream/a")), None);
        let bare = PublicUrl::parse("http://example.org").unwrap();
        assert_eq!(bare.url_of("/v1/stream/a"), "http://example.org/v1/stream/a");
        assert_eq!(bare.local_target(&Uri::from_static("/v1/stream/a")), None);
    }

    #[test]
    fn parse_rejects_invalid_urls() {
        for text in [
            "",
            "/",
            "example.org",
            "/ds",
            "ftp://example.org",
            "https://",
            "https://example.org/?a",
            "https://example.org/#a",
            "https://me@example.org",
        ] {
            assert_eq!(PublicUrl::parse(text), None, "{text}");
        }
    }
}
