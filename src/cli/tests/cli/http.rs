//! Plain HTTP requests to a server's JSON streams.

use reqwest::blocking::{Client, Response};

use crate::support::{LONG, Server, eventually};

impl Server {
    /// Sends a request for `target`, which lies below the stream root.
    pub(crate) fn send(&self, method: &str, target: &str, headers: &[(&str, &str)], body: &str) -> Response {
        send(method, &format!("{}/v1/stream/{target}", self.url), headers, body)
    }

    /// The body of a GET.
    pub(crate) fn text(&self, target: &str) -> String {
        self.send("GET", target, &[], "").text().unwrap()
    }
}

/// The value of a header that must be present.
pub(crate) fn header(response: &Response, name: &str) -> String {
    let value = response.headers().get(name);
    value
        .unwrap_or_else(|| panic!("no {name} in {response:?}"))
        .to_str()
        .unwrap()
        .to_owned()
}

/// Sends a request. Its content type is JSON unless `headers` has another.
pub(crate) fn send(method: &str, url: &str, headers: &[(&str, &str)], body: &str) -> Response {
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
pub(crate) fn succeed(method: &str, url: &str, headers: &[(&str, &str)], body: &str) -> Response {
    let mut response = None;
    eventually("there is a leader", || {
        response.insert(send(method, url, headers, body)).status() != 503
    });
    let response = response.unwrap();
    assert!(response.status().is_success(), "{method} {url}: {:?}", response.text());
    response
}

/// The JSON body of a GET that must succeed.
pub(crate) fn get_json(url: &str, headers: &[(&str, &str)]) -> serde_json::Value {
    serde_json::from_reader(succeed("GET", url, headers, "")).unwrap()
}
