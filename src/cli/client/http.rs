//! Sends one request and receives its response.

use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue};
use reqwest::{Method, Request, RequestBuilder, Response, StatusCode, Url};
use serde_json::Value;
use weir_auth::secret::Secret;
use weir_protocol::import::IMPORT_ROOT;
use weir_protocol::name::STREAM_ROOT;
use weir_protocol::{Offset, StreamName, headers};
use weir_subscription::Root;
use weir_tls::is_this_machine;

use crate::client::address::{is_same_server, server_address, server_addresses};
use crate::client::error::ClientError;
use crate::client::failover::Failover;
use crate::client::nodes::{Node, Nodes};
use crate::client::problem::{self, RequestInfo};
use crate::client::token::{Credentials, TokenArgs};
use crate::trust::TrustArgs;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a response may pause between bytes. Live reads have no such limit, as silence is normal there. For them, TCP
/// keep-alive detects a lost server.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEP_ALIVE_PROBES: u32 = 3;

/// A client for one or more nodes of a cluster. Its clones share the current node.
#[derive(Debug, Clone)]
pub(crate) struct ApiClient {
    http: reqwest::Client,
    live: reqwest::Client,
    /// See [`Failover::probes`].
    probes: reqwest::Client,
    nodes: Arc<Nodes>,
    /// Whether the addresses are expected to be admin ports.
    is_admin: bool,
    trust: TrustArgs,
    /// The bearer token, as a header value that is marked as sensitive.
    token: Option<HeaderValue>,
    /// See [`Credentials::unreadable`].
    unreadable: Option<String>,
}

/// A successful response.
#[derive(Debug, Clone)]
pub(crate) struct FullResponse {
    pub(crate) status: StatusCode,
    headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl ApiClient {
    /// Creates a client for the nodes at `urls`, which are separated by commas.
    ///
    /// # Errors
    /// When one is not a server's address, the files of `trust` cannot be used, or the token cannot be read.
    pub(crate) fn new(urls: &str, trust: &TrustArgs, login: &TokenArgs) -> Result<Self, ClientError> {
        Self::for_configured(server_addresses(urls)?, trust, login)
    }

    fn for_configured(addresses: Vec<Url>, trust: &TrustArgs, login: &TokenArgs) -> Result<Self, ClientError> {
        let credentials = login.find(addresses.iter().all(is_this_machine))?;
        Self::with_credentials(addresses, trust, credentials)
    }

    /// Creates a client for the server of a stream's URL. `configured` has the addresses of the flags or variables. If the
    /// server is one of them, the others stand in for it.
    pub(crate) fn for_stream_url(
        url: &str,
        configured: &str,
        trust: &TrustArgs,
        login: &TokenArgs,
    ) -> Result<Self, ClientError> {
        let named = server_address(url)?;
        let configured = server_addresses(configured).unwrap_or_default();
        let (same, mut others): (Vec<_>, Vec<_>) =
            configured.into_iter().partition(|node| is_same_server(&named, node));
        if same.is_empty() {
            return Self::with_credentials(vec![named], trust, login.find_for_other_server()?);
        }
        // Another path of a proxy may lead to another cluster.
        let root = |url: &Url| url.path().trim_end_matches('/').to_owned();
        if !same.iter().any(|node| root(node) == root(&named)) {
            others.clear();
        }
        Self::for_configured([vec![named], others].concat(), trust, login)
    }

    /// Creates a client for the admin ports at `url`. It stays with the first node that serves it, because downloads,
    /// reports and recoveries are about the node that responds.
    pub(crate) fn for_admin(url: &str, trust: &TrustArgs, login: &TokenArgs) -> Result<Self, ClientError> {
        Ok(Self {
            is_admin: true,
            ..Self::new(url, trust, login)?
        })
    }

    /// Creates a client that sends this token or none, whatever the environment has.
    pub(crate) fn at(base: Url, trust: &TrustArgs, token: Option<Secret<String>>) -> Result<Self, ClientError> {
        let is_empty = token.as_ref().is_some_and(|token| token.expose().is_empty());
        let credentials = Credentials {
            token: if is_empty { None } else { token },
            unreadable: is_empty.then(|| "the token file is empty".to_owned()),
        };
        Self::with_credentials(vec![base], trust, credentials)
    }

    fn with_credentials(addresses: Vec<Url>, trust: &TrustArgs, credentials: Credentials) -> Result<Self, ClientError> {
        let token = credentials.token.map(bearer_header).transpose()?;
        Ok(Self {
            unreadable: credentials.unreadable,
            ..Self::with_token(addresses, trust, token)?
        })
    }

    fn with_token(addresses: Vec<Url>, trust: &TrustArgs, token: Option<HeaderValue>) -> Result<Self, ClientError> {
        let tls = if addresses.iter().any(|address| address.scheme() == "https") {
            trust.config(&["h2", "http/1.1"])?
        } else {
            // Reading the system's CAs takes a while.
            weir_tls::trust_nobody()
        };
        let is_local = addresses.iter().any(is_this_machine);
        let with_token = || {
            let headers = token.iter().map(|token| (AUTHORIZATION, token.clone())).collect();
            reqwest::Client::builder().default_headers(headers)
        };
        let build = |builder: reqwest::ClientBuilder| {
            // Proxies from the environment are for other machines: a proxy would connect to its own loopback address.
            let builder = if is_local { builder.no_proxy() } else { builder };
            builder
                .user_agent(concat!("weir/", env!("CARGO_PKG_VERSION")))
                .tls_backend_preconfigured(tls.clone())
                .connect_timeout(CONNECT_TIMEOUT)
                .tcp_keepalive(KEEP_ALIVE_INTERVAL)
                .tcp_keepalive_interval(KEEP_ALIVE_INTERVAL)
                .tcp_keepalive_retries(KEEP_ALIVE_PROBES)
                .build()
                .map_err(|cause| ClientError::Setup(cause.to_string()))
        };
        let http = with_token().read_timeout(READ_TIMEOUT);
        // The default would end a request that a busy server has not read for 30 s.
        #[cfg(target_os = "linux")]
        let http = http.tcp_user_timeout(READ_TIMEOUT);
        let http = build(http)?;
        let nodes = addresses.into_iter().map(|address| Node::new(address, &http)).collect();
        Ok(Self {
            http,
            live: build(with_token())?,
            probes: build(reqwest::Client::builder())?,
            nodes: Arc::new(Nodes::new(nodes)),
            is_admin: false,
            trust: trust.clone(),
            token,
            unreadable: None,
        })
    }

    /// A client with the same token for another port of the same cluster, given as `host:port`.
    pub(crate) fn for_address(&self, address: &str) -> Result<Self, ClientError> {
        let base = server_address(&format!("{}://{address}", self.current().url.scheme()))?;
        Self::with_token(vec![base], &self.trust, self.token.clone())
    }

    fn current(&self) -> &Node {
        &self.nodes.all()[self.nodes.current().index]
    }

    /// The current node's address, for messages.
    pub(crate) fn url(&self) -> &str {
        self.current().name()
    }

    /// All addresses without their logins, as a flag takes them.
    pub(crate) fn urls(&self) -> String {
        Vec::from_iter(self.nodes.all().iter().map(Node::name)).join(",")
    }

    fn resource(&self, path: &str) -> Url {
        self.nodes.first().resource(path)
    }

    /// A request for a stream.
    pub(crate) fn stream(&self, method: Method, name: &StreamName) -> RequestBuilder {
        self.http.request(method, self.stream_url(name))
    }

    /// A request for the import of a stream.
    pub(crate) fn import(&self, method: Method, name: &StreamName) -> RequestBuilder {
        let url = self.resource(&format!("{IMPORT_ROOT}/{}", name.to_url_path()));
        self.http.request(method, url)
    }

    /// A request for a URL that need not follow Weir's layout. Only for a client of [`Self::at`].
    pub(crate) fn request(&self, method: Method, url: Url) -> RequestBuilder {
        self.http.request(method, url)
    }

    /// A catch-up read.
    pub(crate) fn read(&self, name: &StreamName, offset: &str, tail: Option<usize>) -> RequestBuilder {
        let mut url = self.stream_url(name);
        url.query_pairs_mut().append_pair("offset", offset);
        if let Some(count) = tail {
            url.query_pairs_mut().append_pair("tail", &count.to_string());
        }
        self.http.get(url)
    }

    /// A long-poll.
    pub(crate) fn long_poll(&self, name: &StreamName, offset: &str, cursor: Option<&str>) -> RequestBuilder {
        let mut url = self.stream_url(name);
        url.query_pairs_mut()
            .append_pair("offset", offset)
            .append_pair("live", "long-poll");
        if let Some(cursor) = cursor {
            url.query_pairs_mut().append_pair("cursor", cursor);
        }
        self.live.get(url)
    }

    /// A request to the admin API.
    pub(crate) fn admin(&self, method: Method, path: &str) -> RequestBuilder {
        self.http.request(method, self.resource(path))
    }

    /// A POST to the admin API whose response may take any time.
    pub(crate) fn long_post(&self, path: &str) -> RequestBuilder {
        self.live.post(self.resource(path))
    }

    /// A request for a subscription, or for something below it. Each part is one segment of the path.
    pub(crate) fn subscription(&self, method: Method, parts: &[&str]) -> RequestBuilder {
        self.subscription_below("", method, parts)
    }

    /// A request for a subscription, sent below the root that its id begins with, if any. Stream names in the request and
    /// the response are then relative to that root.
    pub(crate) fn subscription_in_root(&self, method: Method, id: &str, action: Option<&str>) -> RequestBuilder {
        let (root_path, id) = match Root::of_id(id) {
            Some((root, id)) => (root.path().to_url_path() + "/", id),
            None => (String::new(), id),
        };
        match action {
            Some(action) => self.subscription_below(&root_path, method, &[id, action]),
            None => self.subscription_below(&root_path, method, &[id]),
        }
    }

    fn subscription_below(&self, root: &str, method: Method, parts: &[&str]) -> RequestBuilder {
        let mut url = self.resource(&format!("{}/{root}__ds/subscriptions", STREAM_ROOT));
        // An HTTP address always has segments.
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.extend(parts);
        }
        self.http.request(method, url)
    }

    /// A bulk request.
    pub(crate) fn bulk(&self) -> RequestBuilder {
        self.http.post(self.resource("/v1/bulk"))
    }

    /// A request for a page of a list.
    pub(crate) fn list(&self, path: &str, query: &[(&str, &str)]) -> RequestBuilder {
        let mut url = self.resource(path);
        url.query_pairs_mut().extend_pairs(query);
        self.http.get(url)
    }

    fn stream_url(&self, name: &StreamName) -> Url {
        // Below a root, a plain `__ds` would address its subscriptions instead.
        let path = name.to_url_path().replace("/__ds", "/%5F_ds");
        self.resource(&format!("{}/{path}", STREAM_ROOT))
    }

    /// The stream that a request is for, if any.
    fn stream_of(&self, url: &Url) -> Option<StreamName> {
        let (_, path) = url.path().split_once(STREAM_ROOT)?;
        StreamName::from_url_path(path.strip_prefix('/')?).ok()
    }

    /// Sends a request and receives the complete response. No node gets it more than once.
    ///
    /// # Errors
    /// When there is no response, or one without a success status.
    pub(crate) async fn send(&self, request: RequestBuilder) -> Result<FullResponse, ClientError> {
        let attempt = |http, request, node| async move {
            let mut response = self.begin_at(http, request, node).await?;
            let status = response.status();
            let headers = std::mem::take(response.headers_mut());
            let body = response.bytes().await.map_err(|error| self.error_at(node, &error))?;
            Ok(FullResponse { status, headers, body })
        };
        self.dispatch(request, attempt).await
    }

    /// Like [`Self::send`], but returns the response before its body has arrived.
    pub(crate) async fn begin(&self, request: RequestBuilder) -> Result<Response, ClientError> {
        let attempt = |http, request, node| self.begin_at(http, request, node);
        self.dispatch(request, attempt).await
    }

    /// Chooses the nodes at which a request is attempted.
    async fn dispatch<T, F: Future<Output = Result<T, ClientError>>>(
        &self,
        request: RequestBuilder,
        attempt: impl Fn(reqwest::Client, Request, usize) -> F,
    ) -> Result<T, ClientError> {
        let (http, request) = request.build_split();
        let request = request.map_err(|error| unsendable(&error))?;
        let attempt = |request, node| attempt(http.clone(), request, node);
        let current = self.nodes.current();
        if self.nodes.all().len() == 1 || (self.is_admin && current.has_served) {
            return attempt(request, current.index).await;
        }
        let failover = Failover {
            nodes: &self.nodes,
            probes: &self.probes,
            is_admin: self.is_admin,
        };
        // Boxed, so that it does not enlarge the future of every request.
        Box::pin(failover.send(&request, attempt)).await
    }

    async fn begin_at(&self, http: reqwest::Client, request: Request, node: usize) -> Result<Response, ClientError> {
        let broken = |error: reqwest::Error| self.error_at(node, &error);
        let offset = request.url().query_pairs().find(|(key, _)| key == "offset");
        let requested = RequestInfo {
            stream: self.stream_of(request.url()),
            offset: offset.map(|(_, value)| value.into_owned()),
            headers: request.headers().clone(),
        };
        let head_url = (request.method() == Method::HEAD).then(|| request.url().clone());
        let mut response = http.execute(self.nodes.direct(request, node)).await.map_err(broken)?;
        if response.status().is_success() {
            self.nodes.record_success(node);
            return Ok(response);
        }
        let status = response.status();
        let headers = std::mem::take(response.headers_mut());
        let body = response.bytes().await.map_err(broken)?;
        let refusal = problem::from_response(status, &headers, &body, &requested);
        let may_be_misdirected = self.is_admin
            && !self.nodes.current().has_served
            && matches!(status, StatusCode::NOT_FOUND | StatusCode::UNAUTHORIZED);
        if may_be_misdirected && self.is_client_port(node).await {
            return Err(ClientError::ErrorResponse {
                status,
                code: None,
                title: format!("{} is a client port", self.nodes.all()[node].name()),
                detail: "--admin-url and WEIR_ADMIN_URL take the admin port, by default 4439".to_owned(),
                retry_after: None,
            });
        }
        let refusal = match &self.unreadable {
            Some(unreadable) if status == StatusCode::UNAUTHORIZED => refusal.and(unreadable),
            _ => refusal,
        };
        if let Some(url) = head_url
            && !problem::is_unambiguous(status)
            && !refusal.is_transient()
        {
            return Err(self.explain_head_error(url, node).await.unwrap_or(refusal));
        }
        Err(refusal)
    }

    /// Whether the address is a client port. Both ports return the same errors, but each serves its own OpenAPI document
    /// without authentication.
    async fn is_client_port(&self, node: usize) -> bool {
        let describe = async {
            let request = self.http.get(self.resource("/openapi.json")).timeout(CONNECT_TIMEOUT);
            let request = self.nodes.direct(request.build().ok()?, node);
            let body = self.http.execute(request).await.ok()?.bytes().await.ok()?;
            serde_json::from_slice::<Value>(&body).ok()
        };
        describe
            .await
            .is_some_and(|api| api["info"]["title"] == "Weir client API")
    }

    /// Finds out why a stream's HEAD was refused. A HEAD response has no body, so this takes another request.
    async fn explain_head_error(&self, mut url: Url, node: usize) -> Option<ClientError> {
        url.query_pairs_mut().append_pair("offset", "now");
        let refusal = Box::pin(self.begin_at(self.http.clone(), Request::new(Method::GET, url), node))
            .await
            .err();
        refusal.filter(|error| matches!(error, ClientError::ErrorResponse { .. }))
    }

    /// Converts the error of a missing or incomplete response.
    pub(crate) fn transport_error(&self, error: &reqwest::Error) -> ClientError {
        ClientError::unreachable(self.url(), error)
    }

    fn error_at(&self, node: usize, error: &reqwest::Error) -> ClientError {
        ClientError::unreachable(self.nodes.all()[node].name(), error)
    }
}

impl FullResponse {
    /// The status and headers of a response whose body is still to come.
    pub(super) fn head_of(response: &Response) -> Self {
        Self {
            status: response.status(),
            headers: response.headers().clone(),
            body: Bytes::new(),
        }
    }

    #[cfg(test)]
    pub(super) fn with_headers<'a>(headers: impl Iterator<Item = (&'static str, &'a str)>) -> Self {
        let parse = |(name, value): (&str, &str)| (name.parse().unwrap(), value.parse().unwrap());
        Self {
            status: StatusCode::OK,
            headers: headers.map(parse).collect(),
            body: Bytes::new(),
        }
    }

    /// A header's value.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Whether a header's value is `true`.
    pub(crate) fn is_true(&self, name: &str) -> bool {
        self.header(name)
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// The offset of the next read or write.
    ///
    /// # Errors
    /// When the response has none, so it does not come from a Durable Streams server.
    pub(crate) fn next_offset(&self) -> Result<String, ClientError> {
        self.header(headers::STREAM_NEXT_OFFSET)
            .map(ToOwned::to_owned)
            .ok_or(ClientError::NoStreamServer("Stream-Next-Offset"))
    }

    /// The position of [`Self::next_offset`], which only Weir's offsets have.
    pub(crate) fn next_position(&self) -> Result<u64, ClientError> {
        match Offset::parse(&self.next_offset()?) {
            Ok(offset) => Ok(offset.position()),
            Err(_) => Err(ClientError::NoStreamServer("Stream-Next-Offset")),
        }
    }

    /// Checks that this acknowledges a request that has no result, such as a DELETE.
    ///
    /// # Errors
    /// When it is another success, such as a web server's page at a wrong URL.
    pub(crate) fn confirm_no_content(&self) -> Result<(), ClientError> {
        match self.status {
            StatusCode::NO_CONTENT => Ok(()),
            _ => Err(ClientError::NoStreamServer("acknowledgement (status 204)")),
        }
    }

    /// The stream's incarnation, which only Weir reports.
    pub(crate) fn incarnation(&self) -> Option<&str> {
        self.header(headers::STREAM_INCARNATION)
    }

    /// Whether the stream is closed.
    pub(crate) fn closed(&self) -> bool {
        self.is_true(headers::STREAM_CLOSED)
    }

    /// Whether the stream was closed by its writer timeout.
    pub(crate) fn abandoned(&self) -> bool {
        self.is_true(headers::WEIR_ABANDONED)
    }

    /// Whether messages of this content type are JSON values.
    pub(crate) fn is_json(&self) -> bool {
        self.content_type().is_some_and(|kind| is_json(&kind))
    }

    /// The stream's content type.
    pub(crate) fn content_type(&self) -> Option<String> {
        self.header(CONTENT_TYPE.as_str()).map(str::to_ascii_lowercase)
    }
}

/// Makes a request fail with 412 if the stream was re-created or restored, which invalidates old offsets.
pub(crate) fn in_incarnation(request: RequestBuilder, incarnation: Option<&str>) -> RequestBuilder {
    match incarnation {
        Some(incarnation) => request.header(headers::STREAM_INCARNATION, incarnation),
        None => request,
    }
}

/// The value of the `Authorization` header for a token, marked as sensitive.
fn bearer_header(token: Secret<String>) -> Result<HeaderValue, ClientError> {
    let defect = if token.expose().contains('\n') {
        "the token has several lines"
    } else {
        "the token contains invalid characters"
    };
    let value = HeaderValue::from_bytes(format!("Bearer {}", token.expose()).as_bytes());
    let mut value = value.map_err(|_| ClientError::BadInput(defect.to_owned()))?;
    value.set_sensitive(true);
    Ok(value)
}

/// The error for an argument that cannot be sent, such as a content type with control characters.
fn unsendable(error: &reqwest::Error) -> ClientError {
    let cause = error.source().map_or_else(|| error.to_string(), ToString::to_string);
    ClientError::Argument(format!("an argument has characters that cannot be sent: {cause}"))
}

/// Whether a content type is `application/json`, whatever its parameters.
pub(crate) fn is_json(content_type: &str) -> bool {
    media_type(content_type) == "application/json"
}

/// Whether a content type is text.
pub(crate) fn is_text(content_type: &str) -> bool {
    media_type(content_type).starts_with("text/")
}

fn media_type(content_type: &str) -> &str {
    content_type.split(';').next().unwrap_or_default().trim()
}
