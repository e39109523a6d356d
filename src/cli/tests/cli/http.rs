//! Plain HTTP requests to a server's JSON streams.

use reqwest::blocking::{Client, Response};

use crate::support::{LONG, Server};

impl Server {
    /// Sends a request for `target`, which lies below the stream root.
    pub(crate) fn send(&self, method: &str, target: &str, headers: &[(&str, &str)], body: &str) -> Response {
        weir_tls::install_provider();
        let client = Client::builder()
            .no_proxy()
            .tls_certs_only([])
            .timeout(LONG)
            .build()
            .unwrap();
        let mut request = client.request(method.parse().unwrap(), format!("{}/v1/stream/{target}", self.url));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request
            .header("content-type", "application/json")
            .body(body.to_owned())
            .send()
            .unwrap()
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
