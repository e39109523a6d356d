//! Keeps other sites from driving or reading the admin port through an operator's browser.
//!
//! - Cross-site requests are refused by `Sec-Fetch-Site`, or by `Origin` where browsers omit that: on plain HTTP to
//!   another machine. A GET may have neither. It changes nothing, and the response's headers keep the page from using it.
//! - DNS rebinding makes another site's page same-origin, under that site's host name. With authentication, the page
//!   lacks a token. Without it, browsers must use a name that no other site controls. Programs may use any.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::{ACCEPT_LANGUAGE, CONTENT_SECURITY_POLICY, HOST, ORIGIN, USER_AGENT};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};

use super::problem::{Code, Problem};
use crate::config::{Config, Switch};

const SEC_FETCH_SITE: &str = "sec-fetch-site";

/// Pages that other sites may link to.
const LINKABLE: [&str; 5] = ["/", "/livez", "/readyz", "/metrics", "/openapi.json"];

/// Paths that are allowed under any host name. Uptime monitors imitate browsers, and learn nothing here.
const PROBES: [&str; 2] = ["/livez", "/readyz"];

/// The content security policy of everything but the console: no scripts, and an opaque origin.
const INERT: HeaderValue = HeaderValue::from_static("sandbox; default-src 'none'; frame-ancestors 'none'");

const ISOLATION: [(&str, &str); 4] = [
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

/// The host names under which browsers may use the port.
#[derive(Clone)]
pub(crate) enum Hosts {
    Any,
    /// These names, IP addresses and `localhost`.
    Only(Arc<[String]>),
}

impl Hosts {
    pub(crate) fn new(config: &Config, advertised: &str) -> Self {
        let configured = config.admin_hosts.iter().map(String::as_str).chain([advertised]);
        match config.auth {
            Switch::On => Self::Any,
            Switch::Off => Self::Only(configured.filter_map(host_of).collect()),
        }
    }

    fn allow(&self, host: &str) -> bool {
        let Self::Only(names) = self else { return true };
        host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || host.rsplit('.').next() == Some("localhost")
            || names.iter().any(|name| name == host)
    }
}

fn host_of(authority: &str) -> Option<String> {
    let authority = authority.parse::<Authority>().ok()?;
    Some(authority.host().trim_end_matches('.').to_ascii_lowercase())
}

/// Refuses what other sites send, and isolates every response from them.
pub(super) async fn guard(State(hosts): State<Hosts>, request: Request, next: Next) -> Response {
    let mut response = match check(&hosts, &request) {
        Ok(()) => next.run(request).await,
        Err(problem) => problem.into_response(),
    };
    let headers = response.headers_mut();
    headers.entry(CONTENT_SECURITY_POLICY).or_insert(INERT);
    for (name, value) in ISOLATION {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}

fn check(hosts: &Hosts, request: &Request) -> Result<(), Problem> {
    let headers = request.headers();
    let authority = request.uri().authority().map(Authority::as_str);
    let authority = authority
        .or_else(|| headers.get(HOST)?.to_str().ok())
        .unwrap_or_default();
    if !is_same_origin(headers, authority) && !follows_link(request) {
        let detail = "only the console may use this port from a browser; if the console is behind a proxy, the proxy \
             must forward the Host header";
        return Err(Problem::new(Code::CrossSite, detail));
    }
    let host = host_of(authority).unwrap_or_default();
    if is_browser(headers) && !hosts.allow(&host) && !PROBES.contains(&request.uri().path()) {
        let detail = format!("use an IP address or localhost, add '{host}' to admin_hosts, or turn auth on");
        return Err(Problem::new(Code::UnknownHost, detail));
    }
    Ok(())
}

fn is_same_origin(headers: &HeaderMap, authority: &str) -> bool {
    match (headers.get(SEC_FETCH_SITE), headers.get(ORIGIN)) {
        // `same-site` includes the client port, which serves whatever was appended to a stream.
        (Some(site), _) => site == "same-origin" || site == "none",
        (None, Some(origin)) => {
            let origin = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
            origin.is_some_and(|(_, origin)| origin.eq_ignore_ascii_case(authority))
        }
        (None, None) => true,
    }
}

fn follows_link(request: &Request) -> bool {
    request.method() == Method::GET
        && LINKABLE.contains(&request.uri().path())
        && request
            .headers()
            .get("sec-fetch-dest")
            .is_some_and(|destination| destination == "document")
}

/// A page can change `Accept-Language`, and in some browsers `User-Agent`, but cannot remove them. Node.js sends the former
/// too, with `Sec-Fetch-Mode`, which a page cannot set and a browser only sends with `Sec-Fetch-Site`.
fn is_browser(headers: &HeaderMap) -> bool {
    let agent = headers.get(USER_AGENT).and_then(|agent| agent.to_str().ok());
    let has_browser_agent = agent.is_some_and(|agent| agent.contains("Gecko"));
    let has_browser_language = headers.contains_key(ACCEPT_LANGUAGE) && !headers.contains_key("sec-fetch-mode");
    let has_origin_header = headers.contains_key(SEC_FETCH_SITE) || headers.contains_key(ORIGIN);
    has_origin_header || has_browser_language || has_browser_agent
}
