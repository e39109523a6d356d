//! Who may call a node that has no authentication: programs on its machine, and pages that are local or listed.
//!
//! A browser on this machine runs the pages of any site. Such a page names its site in `Origin`. It can also make its own host name
//! lead to this machine (DNS rebinding). Its reads then lack `Origin`, and name the site in `Host`.

use http::header::{ACCEPT_ENCODING, ACCEPT_LANGUAGE, FORWARDED, HOST, ORIGIN, REFERER, USER_AGENT, VIA};
use http::request::Parts;
use http::uri::Authority;
use http::{Extensions, HeaderMap, Uri};

use crate::connection::peer::Peer;
pub use crate::connection::peer::is_local_connection;
use crate::connection::proxies::parse_address;
use crate::response::cors::Cors;
use crate::response::problem::{Code, Problem};
use crate::settings::{Callers, Settings};

/// What a caller on another machine is told.
pub const NOT_LOCAL: &str = "this node has no authentication, so it serves only callers on its own machine, and none \
    that come through a proxy or a container's published port. Give it credentials with auth_token_file, or set \
    auth = \"off\" to let everybody who reaches it do everything";

impl Callers {
    /// Whether a request may come from where it does. A proxy on this machine is as local as the clients that it names.
    #[must_use]
    pub fn admits(self, headers: &HeaderMap, extensions: &Extensions) -> bool {
        let is_loopback = |entry: &[u8]| parse_address(entry).is_some_and(|ip| ip.to_canonical().is_loopback());
        let is_remote = |(name, value): (&http::HeaderName, &http::HeaderValue)| match name.as_str() {
            "x-forwarded-for" | "x-real-ip" => !value.as_bytes().split(|byte| *byte == b',').all(is_loopback),
            _ => name == FORWARDED || name == VIA,
        };
        self != Self::Local || (Peer::of(extensions).is_none_or(|peer| peer.is_local) && !headers.iter().any(is_remote))
    }
}

/// Why the client port does not serve this caller, if it does not.
pub(crate) fn refuse(settings: &Settings, cors: &Cors, request: &Parts) -> Option<Problem> {
    if !settings.callers.admits(&request.headers, &request.extensions) {
        return Some(Problem::new(Code::NotLocal, NOT_LOCAL));
    }
    if settings.callers == Callers::Authenticated || !is_browser(&request.headers) {
        return None;
    }
    let authority = authority_of(&request.uri, &request.headers);
    let own_origin = format!("{}://{}", settings.scheme(), authority.to_ascii_lowercase());
    let origin = match request.headers.get(ORIGIN) {
        Some(origin) => String::from_utf8_lossy(origin.as_bytes()),
        None => own_origin.as_str().into(),
    };
    let is_own_page = origin
        .split_once("://")
        .is_some_and(|(_, host)| host.eq_ignore_ascii_case(authority));
    let is_own_name = host_of(authority).is_some_and(|host| {
        // A proxy may have ended TLS.
        cors.lists(&format!("https://{authority}")) || is_fixed_host(&host) || settings.hosts.contains(&host)
    });
    if is_allowed_origin(cors, &origin) || (is_own_page && is_own_name) {
        return None;
    }
    let detail = format!(
        "this node has no authentication, so it serves only local pages: add '{origin}' to cors_allow_origin, or give \
         the node credentials with auth_token_file"
    );
    Some(Problem::new(Code::CrossSite, detail))
}

/// Whether the page that has asked may use the response as an image or a script. Such a request has no `Origin`.
pub(crate) fn may_embed(settings: &Settings, cors: &Cors, request: &HeaderMap) -> bool {
    let page = || {
        let page: Uri = request.get(REFERER)?.to_str().ok()?.parse().ok()?;
        Some(format!("{}://{}", page.scheme()?, page.authority()?))
    };
    settings.callers == Callers::Authenticated || is_allowed_origin(cors, &page().unwrap_or_default())
}

fn is_allowed_origin(cors: &Cors, origin: &str) -> bool {
    let host = origin.split_once("://").and_then(|(_, authority)| host_of(authority));
    cors.lists(origin) || host.is_some_and(|host| is_loopback_host(&host))
}

/// The host and port to which a request was sent.
#[must_use]
pub fn authority_of<'a>(uri: &'a Uri, headers: &'a HeaderMap) -> &'a str {
    let in_target = uri.authority().map(Authority::as_str);
    in_target
        .or_else(|| headers.get(HOST)?.to_str().ok())
        .unwrap_or_default()
}

/// The host of `host:port`, as browsers compare it.
#[must_use]
pub fn host_of(authority: &str) -> Option<String> {
    let authority = authority.parse::<Authority>().ok()?;
    Some(authority.host().trim_end_matches('.').to_ascii_lowercase())
}

/// Whether no site can choose where this host leads.
#[must_use]
pub fn is_fixed_host(host: &str) -> bool {
    parse_address(host.as_bytes()).is_some() || is_loopback_host(host)
}

/// Whether this host always means this machine.
#[must_use]
pub fn is_loopback_host(host: &str) -> bool {
    match parse_address(host.as_bytes()) {
        Some(ip) => ip.to_canonical().is_loopback(),
        None => host.rsplit('.').next() == Some("localhost"),
    }
}

/// Whether a browser has sent a request.
///
/// A page can change `Accept-Language`, and in some browsers `User-Agent`, but cannot remove them. Node.js and Deno send the former too,
/// with `Sec-Fetch-Mode` or an offer of Brotli. A page can set neither, and a browser sends them only with `Sec-Fetch-Site`.
#[must_use]
pub fn is_browser(headers: &HeaderMap) -> bool {
    let has = |name, part: &str| {
        headers
            .get(name)
            .is_some_and(|value| value.to_str().is_ok_and(|text| text.contains(part)))
    };
    let is_runtime = || headers.contains_key("sec-fetch-mode") || has(ACCEPT_ENCODING, "br");
    headers.contains_key(ORIGIN)
        || headers.contains_key("sec-fetch-site")
        || has(USER_AGENT, "Gecko")
        || (headers.contains_key(ACCEPT_LANGUAGE) && !is_runtime())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(callers: Callers, origins: &str, from: &str, headers: &[(&str, &str)]) -> Option<&'static str> {
        let mut request = http::Request::get("/v1/streams");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let mut parts = request.body(()).unwrap().into_parts().0;
        parts.extensions = Peer::extensions(from.parse().ok());
        let settings = Settings {
            callers,
            hosts: vec!["weir.example".to_owned()],
            ..Settings::default()
        };
        let problem = refuse(&settings, &Cors::parse(origins).unwrap(), &parts)?;
        let code = [Code::NotLocal, Code::CrossSite]
            .into_iter()
            .find(|code| problem.is(*code));
        Some(code.unwrap().row().1)
    }

    #[test]
    fn only_this_machine_is_local_also_behind_a_proxy() {
        for (from, header, is_local) in [
            ("127.0.0.1", ("accept", "*/*"), true),
            ("::ffff:127.0.0.1", ("x-forwarded-for", "::1, 127.0.0.1"), true),
            ("192.0.2.2", ("x-forwarded-for", "127.0.0.1"), false),
            ("127.0.0.1", ("x-forwarded-for", "127.0.0.1, 192.0.2.2"), false),
            ("127.0.0.1", ("x-forwarded-for", "unknown"), false),
            ("127.0.0.1", ("x-real-ip", "192.0.2.2"), false),
            ("127.0.0.1", ("forwarded", "for=192.0.2.2"), false),
            ("127.0.0.1", ("via", "1.1 cdn"), false),
        ] {
            let expected = (!is_local).then_some("not-local");
            assert_eq!(
                refusal(Callers::Local, "", from, &[header]),
                expected,
                "{from} {header:?}"
            );
            assert_eq!(refusal(Callers::Anybody, "", from, &[header]), None);
            assert_eq!(refusal(Callers::Authenticated, "", from, &[header]), None);
        }
        let own = "192.0.2.1".parse().unwrap();
        assert!(is_local_connection(own, own));
    }

    #[test]
    fn page_must_be_local_or_listed() {
        let listed = "https://app.example,http://*.test.example";
        for (origins, host, origin, is_served) in [
            ("", "127.0.0.1:4437", "http://localhost:3000", true),
            ("", "weir-1:4437", "http://[::1]:3000", true),
            ("", "127.0.0.1:4437", "https://app.localhost", true),
            ("", "127.0.0.1:4437", "http://localhost.example", false),
            ("", "127.0.0.1:4437", "http://192.0.2.2", false),
            ("", "127.0.0.1:4437", "null", false),
            ("", "192.0.2.1:8080", "http://192.0.2.1:8080", true),
            ("", "rebound.example:4437", "http://rebound.example:4437", false),
            ("", "rebound.example:4437", "", false),
            ("", "weir.example:4437", "", true),
            ("", "192.0.2.1:4437", "", true),
            (listed, "weir-1:4437", "https://app.example", true),
            (listed, "weir-1:4437", "http://a.test.example", true),
            (listed, "app.example", "", true),
            (listed, "127.0.0.1:4437", "http://app.example", false),
            ("*", "rebound.example", "null", true),
        ] {
            let mut headers = vec![("host", host), ("accept-language", "en")];
            headers.extend((!origin.is_empty()).then_some(("origin", origin)));
            for callers in [Callers::Local, Callers::Anybody] {
                let expected = (!is_served).then_some("cross-site");
                assert_eq!(refusal(callers, origins, "::1", &headers), expected, "{host} {origin}");
            }
            assert_eq!(refusal(Callers::Authenticated, origins, "::1", &headers), None);
        }
    }

    #[test]
    fn programs_may_use_any_host_name() {
        for sign in [("sec-fetch-mode", "cors"), ("accept-encoding", "gzip,br")] {
            let headers = [("host", "weir-1:4437"), ("accept-language", "*"), sign];
            assert_eq!(refusal(Callers::Local, "", "::1", &headers), None);
        }
    }
}
