//! Applies [`Callers`] to the admin port, and keeps other sites from driving or reading it through an operator's browser.
//!
//! - Cross-site requests are refused by `Sec-Fetch-Site`, or by `Origin` where browsers omit that: on plain HTTP to
//!   another machine. A GET may have neither. It changes nothing, and the response's headers keep the page from using it.
//! - DNS rebinding makes another site's page same-origin, under that site's host name. With authentication, the page
//!   lacks a token. Without it, browsers must use a name that no other site controls. Programs may use any.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::{CONTENT_SECURITY_POLICY, ORIGIN};
use axum::http::{HeaderMap, HeaderValue, Method};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use weir_http::Callers;
use weir_http::callers::{NOT_LOCAL, authority_of, host_of, is_browser, is_fixed_host};

use super::problem::{Code, Problem};
use crate::config::Config;

const SEC_FETCH_SITE: &str = "sec-fetch-site";

/// Pages that other sites may link to.
const LINKABLE: [&str; 5] = ["/", "/livez", "/readyz", "/metrics", "/openapi.json"];

/// Paths that are allowed from anywhere, and under any host name. Uptime monitors imitate browsers, and learn nothing here.
const PROBES: [&str; 2] = ["/livez", "/readyz"];

/// The content security policy of everything but the console: no scripts, and an opaque origin.
const INERT: HeaderValue = HeaderValue::from_static("sandbox; default-src 'none'; frame-ancestors 'none'");

const ISOLATION: [(&str, &str); 4] = [
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

/// Who may use the port.
#[derive(Clone)]
pub(crate) struct Guard {
    callers: Callers,
    /// The host names that browsers may use without authentication, besides IP addresses and `localhost`.
    hosts: Arc<[String]>,
}

impl Guard {
    pub(crate) fn new(config: &Config, advertised: &str) -> Self {
        let configured = config.admin_hosts.iter().map(String::as_str).chain([advertised]);
        Self {
            callers: config.callers(),
            hosts: configured.filter_map(host_of).collect(),
        }
    }

    fn allows_host(&self, host: &String) -> bool {
        self.callers == Callers::Authenticated || is_fixed_host(host) || self.hosts.contains(host)
    }
}

/// Refuses what other sites send, and isolates every response from them.
pub(super) async fn pass(State(guard): State<Guard>, request: Request, next: Next) -> Response {
    let mut response = match check(&guard, &request) {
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

fn check(guard: &Guard, request: &Request) -> Result<(), Problem> {
    let headers = request.headers();
    let is_probe = PROBES.contains(&request.uri().path());
    if !is_probe && !guard.callers.admits(headers, request.extensions()) {
        return Err(Problem::new(Code::NotLocal, NOT_LOCAL));
    }
    let authority = authority_of(request.uri(), headers);
    if !is_same_origin(headers, authority) && !follows_link(request) {
        let detail = "only the console may use this port from a browser; if the console is behind a proxy, the proxy \
             must forward the Host header";
        return Err(Problem::new(Code::CrossSite, detail));
    }
    let host = host_of(authority).unwrap_or_default();
    if is_browser(headers) && !guard.allows_host(&host) && !is_probe {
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
