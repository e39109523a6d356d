//! HTTP requests to nodes without TLS.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use reqwest::blocking::{Client, Response};

use crate::server::Server;
use crate::wait::{LONG, eventually};

/// A client for servers without TLS, which needs no CAs and no provider of cryptography.
pub fn http() -> reqwest::blocking::ClientBuilder {
    reqwest::blocking::Client::builder()
        .no_proxy()
        .tls_backend_preconfigured(weir_tls::trust_nobody())
}

/// Sends a minimal GET, for ports that no client of this program uses.
pub fn get(url: &str, path: &str) -> Option<(u16, String)> {
    let address = url.trim_start_matches("http://");
    let mut connection = TcpStream::connect(address).ok()?;
    connection.set_read_timeout(Some(LONG)).unwrap();
    write!(
        connection,
        "GET {path} HTTP/1.1\r\nHost: weir\r\nConnection: close\r\n\r\n"
    )
    .ok()?;
    let mut response = String::new();
    connection.read_to_string(&mut response).ok()?;
    let status = response.split(' ').nth(1)?.parse().ok()?;
    Some((status, response))
}

impl Server {
    /// Sends a request for `target`, which lies below the stream root.
    pub fn send(&self, method: &str, target: &str, headers: &[(&str, &str)], body: &str) -> Response {
        send(method, &format!("{}/v1/stream/{target}", self.url), headers, body)
    }

    /// Sends a plain GET to the admin port. Returns status and body.
    pub fn admin(&self, path: &str) -> (u16, String) {
        get(&self.admin_url, path).unwrap()
    }

    /// The body of a GET.
    pub fn text(&self, target: &str) -> String {
        self.send("GET", target, &[], "").text().unwrap()
    }
}

/// The value of a header that must be present.
pub fn header(response: &Response, name: &str) -> String {
    let value = response.headers().get(name);
    value
        .unwrap_or_else(|| panic!("no {name} in {response:?}"))
        .to_str()
        .unwrap()
        .to_owned()
}

/// Sends a request. Its content type is JSON unless `headers` has another.
pub fn send(method: &str, url: &str, headers: &[(&str, &str)], body: &str) -> Response {
    weir_tls::install_provider();
    let client = Client::builder()
        .no_proxy()
        .tls_certs_only([])
        .timeout(LONG)
        .build()
        .unwrap();
    let mut request = client.request(method.parse().unwrap(), url);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    if !headers.iter().any(|(name, _)| *name == "content-type") {
        request = request.header("content-type", "application/json");
    }
    request.body(body.to_owned()).send().unwrap()
}

/// Sends a request, and retries while there is no leader. The request must succeed.
pub fn succeed(method: &str, url: &str, headers: &[(&str, &str)], body: &str) -> Response {
    let response = eventually("there is a leader", || {
        Some(send(method, url, headers, body)).filter(|response| response.status() != 503)
    });
    assert!(response.status().is_success(), "{method} {url}: {:?}", response.text());
    response
}

/// The JSON body of a GET that must succeed.
pub fn get_json(url: &str, headers: &[(&str, &str)]) -> serde_json::Value {
    serde_json::from_reader(succeed("GET", url, headers, "")).unwrap()
}
