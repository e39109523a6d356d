//! The nodes that a command may call, and which of them it calls now.

use parking_lot::Mutex;
use reqwest::header::{AUTHORIZATION, HeaderValue};
use reqwest::{Request, Url};

use crate::client::address::without_login;

/// One address of `--url` or `--admin-url`.
#[derive(Debug)]
pub(super) struct Node {
    /// The address without its login.
    pub(super) url: Url,
    /// The login that a proxy at this address needs, as a header value that is marked as sensitive.
    login: Option<HeaderValue>,
}

impl Node {
    /// `http` only converts the address's login to a header.
    pub(super) fn new(address: Url, http: &reqwest::Client) -> Self {
        let request = http.get(address.clone()).build().ok();
        Self {
            login: request.and_then(|request| request.headers().get(AUTHORIZATION).cloned()),
            url: without_login(address),
        }
    }

    /// The address, for messages.
    pub(super) fn name(&self) -> &str {
        self.url.as_str().trim_end_matches('/')
    }

    pub(super) fn resource(&self, path: &str) -> Url {
        let mut url = self.url.clone();
        url.set_path(&format!("{}{path}", self.root()));
        url
    }

    fn root(&self) -> &str {
        self.url.path().trim_end_matches('/')
    }
}

/// At least one node. Requests are built for the first, and [directed](Self::direct) to another when they are sent.
#[derive(Debug)]
pub(super) struct Nodes {
    all: Vec<Node>,
    current: Mutex<Current>,
}

/// The node that gets the next request.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Current {
    pub(super) index: usize,
    /// Whether a request has succeeded there since it became the current node.
    pub(super) has_served: bool,
}

impl Nodes {
    pub(super) fn new(all: Vec<Node>) -> Self {
        Self {
            all,
            current: Mutex::default(),
        }
    }

    pub(super) fn all(&self) -> &[Node] {
        &self.all
    }

    pub(super) fn first(&self) -> &Node {
        &self.all[0]
    }

    pub(super) fn current(&self) -> Current {
        *self.current.lock()
    }

    pub(super) fn record_success(&self, index: usize) {
        let mut current = self.current.lock();
        current.has_served |= current.index == index;
    }

    /// Moves on to the next node, unless another request's failure has done so.
    pub(super) fn record_failure(&self, index: usize) {
        let mut current = self.current.lock();
        if current.index == index {
            *current = Current {
                index: (index + 1) % self.all.len(),
                has_served: false,
            };
        }
    }

    /// Gives a request the address and the login of a node.
    pub(super) fn direct(&self, mut request: Request, index: usize) -> Request {
        let node = &self.all[index];
        if index > 0 {
            let path = request.url().path();
            let mut url = node.resource(path.strip_prefix(self.first().root()).unwrap_or(path));
            url.set_query(request.url().query());
            *request.url_mut() = url;
        }
        if let Some(login) = &node.login {
            request.headers_mut().entry(AUTHORIZATION).or_insert(login.clone());
        }
        request
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::address::server_addresses;

    #[test]
    fn each_node_gets_its_own_path_and_login() {
        let builder = reqwest::Client::builder().tls_backend_preconfigured(weir_tls::trust_nobody());
        let http = builder.build().unwrap();
        let addresses = server_addresses("http://a:b@one/ds,http://two:1,https://c:d@three/x/v1/stream").unwrap();
        let nodes = Nodes::new(addresses.into_iter().map(|url| Node::new(url, &http)).collect());
        for (index, url, login) in [
            (0, "http://one/ds/v1/stream/a%20b?offset=-1", Some("Basic YTpi")),
            (1, "http://two:1/v1/stream/a%20b?offset=-1", None),
            (2, "https://three/x/v1/stream/a%20b?offset=-1", Some("Basic Yzpk")),
        ] {
            let mut built = nodes.first().resource("/v1/stream/a%20b");
            built.set_query(Some("offset=-1"));
            let request = nodes.direct(http.get(built).build().unwrap(), index);
            let sent = request.headers().get(AUTHORIZATION);
            assert_eq!(request.url().as_str(), url);
            assert_eq!(sent.map(|login| login.to_str().unwrap()), login);
        }
    }
}
