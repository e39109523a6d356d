//! Sends one webhook request: no redirects, no proxy, a size limit on the response.

use std::error::Error;
use std::iter::successors;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http::Request;
use http::header::{ACCEPT, CONNECTION, CONTENT_TYPE, HeaderName, HeaderValue, USER_AGENT};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper_util::client::legacy::Client as HttpClient;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::{ClientConfig, RootCertStore};
use weir_budget::{Client, Governor, Memory};
use weir_subscription::{Code, Headers, MAX_RESPONSE_BYTES, Networks, Refusal, Target, Transport, Webhook};

use crate::connect::Connector;
use crate::resolve::{CheckedResolver, Resolver};
use crate::tasks::Tasks;

/// The limit of a response's head, and of a connection's buffer. reqwest allows 400 KiB, and has no setting for it.
const MAX_HEAD_BYTES: usize = 32 * 1024;

/// A larger webhook has a connection of its own, which ends with it. A receiver may respond without ever reading the body.
const MAX_POOLED_BYTES: usize = 32 * 1024;

/// How long a receiver may go on reading such a body after its response.
const LATE_READ_TIMEOUT: Duration = Duration::from_secs(10);

/// How long an idle connection is kept for the next webhook.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Posts webhooks.
pub struct Poster {
    /// It knows neither proxies nor redirects, which could reach an address that was never checked.
    client: HttpClient<Connector, Full<Bytes>>,
    connector: Connector,
    resolver: CheckedResolver,
}

impl Poster {
    /// Creates a poster that only reaches `networks`. It trusts the `extra` CAs and the system's, which it reads once.
    ///
    /// # Errors
    /// If the HTTPS client cannot be set up.
    pub fn new(
        networks: Networks,
        resolver: Arc<dyn Resolver>,
        extra: Option<RootCertStore>,
    ) -> Result<Self, rustls::Error> {
        let resolver = CheckedResolver {
            resolver,
            networks,
            senders: Arc::default(),
        };
        let connector = Connector::new(resolver.clone(), tls(extra.unwrap_or_else(RootCertStore::empty))?);
        let client = HttpClient::builder(TokioExecutor::new())
            .http1_max_buf_size(MAX_HEAD_BYTES)
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .build(connector.clone());
        Ok(Self {
            client,
            connector,
            resolver,
        })
    }

    fn client_for(&self, webhook: &Webhook, tasks: &Tasks) -> HttpClient<Connector, Full<Bytes>> {
        if webhook.body.len() <= MAX_POOLED_BYTES {
            return self.client.clone();
        }
        HttpClient::builder(tasks.spawner())
            .http1_max_buf_size(MAX_HEAD_BYTES)
            .pool_max_idle_per_host(0)
            .build(self.connector.clone())
    }

    /// Sets `status` as soon as it is known, so that the caller has it even if the body times out.
    async fn exchange(
        &self,
        client: &Client,
        webhook: Webhook,
        headers: &Headers,
        tasks: &Tasks,
        status: &mut u32,
    ) -> Result<Vec<u8>, String> {
        // This also checks IP literals, which never reach the resolver.
        let target = Target::parse(&webhook.url, self.resolver.networks).map_err(|refusal| refusal.to_string())?;
        let _sending = self
            .resolver
            .senders
            .begin(client, target.url.host_str().unwrap_or_default());
        let http = self.client_for(&webhook, tasks);
        let request = request(&target, webhook, headers).map_err(|error| error.to_string())?;
        let response = http.request(request).await.map_err(|error| describe(&error))?;
        *status = response.status().as_u16().into();
        if !response.status().is_success() {
            return Err(format!("the receiver answered {}", response.status()));
        }
        // A 2xx status accepts the wake. An oversized or broken body only means that the work is not reported done.
        Ok(read_body(response.into_body()).await.unwrap_or_default())
    }
}

fn request(target: &Target, webhook: Webhook, headers: &Headers) -> http::Result<Request<Full<Bytes>>> {
    let mut request = Request::post(target.url.as_str())
        .header(CONTENT_TYPE, "application/json")
        .header("webhook-signature", webhook.signature)
        .header(ACCEPT, "*/*")
        // Firewalls in front of some providers refuse requests without it.
        .header(USER_AGENT, concat!("weir/", env!("CARGO_PKG_VERSION")))
        .body(Full::from(webhook.body))?;
    for (name, value) in headers.iter() {
        let mut value = HeaderValue::from_bytes(value.as_bytes())?;
        value.set_sensitive(true);
        request
            .headers_mut()
            .insert(HeaderName::from_bytes(name.as_bytes())?, value);
    }
    // The pool has no limit on the number of hosts.
    if Governor::of_process().memory() >= Memory::Short {
        request
            .headers_mut()
            .insert(CONNECTION, HeaderValue::from_static("close"));
    }
    Ok(request)
}

fn describe(error: &dyn Error) -> String {
    let causes = successors(error.source(), |&cause| cause.source());
    causes.fold(format!("error sending request: {error}"), |text, cause| {
        format!("{text}: {cause}")
    })
}

/// Returns `None` if the body is incomplete or larger than [`MAX_RESPONSE_BYTES`].
async fn read_body(mut response: Incoming) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    while let Some(frame) = response.frame().await {
        let chunk = frame.ok()?.into_data().unwrap_or_default();
        if body.len() + chunk.len() > MAX_RESPONSE_BYTES {
            return None;
        }
        body.extend_from_slice(&chunk);
    }
    Some(body)
}

/// Trusts `roots` and the system's CAs.
fn tls(mut roots: RootCertStore) -> Result<ClientConfig, rustls::Error> {
    let native = rustls_native_certs::load_native_certs();
    roots.add_parsable_certificates(native.certs);
    if roots.is_empty() {
        tracing::warn!(errors = ?native.errors, "no system CA certificates found; HTTPS webhooks will fail");
    }
    #[expect(deprecated, reason = "the whole server uses ring")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(config.with_root_certificates(roots).with_no_client_auth())
}

#[async_trait]
impl Transport for Poster {
    async fn check(&self, client: &Client, url: &str) -> Result<(), Refusal> {
        let target = Target::parse(url, self.resolver.networks)?;
        if !target.has_name() {
            return Ok(());
        }
        let addresses = self.resolver.addresses(client, &target).await;
        addresses
            .map(drop)
            .map_err(|why| Refusal::new(Code::WebhookUrlRejected, why))
    }

    async fn post(&self, client: &Client, webhook: Webhook, headers: &Headers) -> (u32, Result<Vec<u8>, String>) {
        let timeout = webhook.timeout;
        let mut status = 0;
        let tasks = Tasks::default();
        let result = tokio::time::timeout(timeout, self.exchange(client, webhook, headers, &tasks, &mut status)).await;
        if matches!(result, Ok(Ok(_))) {
            let _ = tokio::time::timeout(timeout.min(LATE_READ_TIMEOUT), tasks.finished()).await;
        }
        let result = result.unwrap_or_else(|_| Err(format!("the receiver did not answer within {timeout:?}")));
        (status, result)
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::net::IpAddr;
    use std::process::Command;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio::task::JoinHandle;

    use super::*;

    /// Resolves every name to these addresses, without a real lookup.
    struct Fixed(Vec<IpAddr>);

    #[async_trait]
    impl Resolver for Fixed {
        async fn resolve(&self, _: &Client, _: &str) -> io::Result<Vec<IpAddr>> {
            Ok(self.0.clone())
        }
    }

    fn poster(addresses: &[&str]) -> Poster {
        let addresses = addresses.iter().map(|text| text.parse().unwrap()).collect();
        Poster::new(Networks::Loopback, Arc::new(Fixed(addresses)), None).unwrap()
    }

    /// Sends one response, and returns the request.
    async fn receiver(response: &str) -> (u16, JoinHandle<String>) {
        let response = response.to_owned();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let serve = async move {
            let (mut socket, _) = listener.accept().await.unwrap();
            let mut request = Vec::new();
            while !request.ends_with(b"{}") {
                assert!(socket.read_buf(&mut request).await.unwrap() > 0);
            }
            socket.write_all(response.as_bytes()).await.unwrap();
            String::from_utf8(request).unwrap()
        };
        (port, tokio::spawn(serve))
    }

    fn webhook(url: String) -> Webhook {
        Webhook {
            url,
            body: b"{}".to_vec(),
            signature: "t=1,kid=a,ed25519=b".to_owned(),
            timeout: Duration::from_secs(20),
        }
    }

    /// Posts to an address, which needs no look-up.
    async fn post(webhook: Webhook) -> Result<Vec<u8>, String> {
        poster(&[]).post(Client::node(), webhook, &Headers::default()).await.1
    }

    #[tokio::test]
    async fn post_sends_body_and_signature_and_returns_response() {
        let (port, request) = receiver("HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\ndone").await;
        let response = poster(&["127.0.0.1"])
            .post(
                Client::node(),
                webhook(format!("http://localhost:{port}/in")),
                &Headers::default(),
            )
            .await;
        assert_eq!(response, (200, Ok(b"done".to_vec())));
        let request = request.await.unwrap();
        assert!(request.starts_with("POST /in HTTP/1.1"), "{request}");
        assert!(request.contains("webhook-signature: t=1,kid=a,ed25519=b"), "{request}");
    }

    #[tokio::test]
    async fn post_fails_on_redirect_or_no_response() {
        let (port, _request) = receiver("HTTP/1.1 302 Found\r\nlocation: /other\r\ncontent-length: 0\r\n\r\n").await;
        let failure = post(webhook(format!("http://127.0.0.1:{port}/"))).await.unwrap_err();
        assert!(failure.contains("302"), "{failure}");
        let (port, _request) = receiver("").await;
        let silent = Webhook {
            timeout: Duration::from_millis(500),
            ..webhook(format!("http://127.0.0.1:{port}/"))
        };
        assert!(post(silent).await.is_err());
    }

    /// Reads the socket's option, as its effect would take more than 30 s to show.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn busy_receiver_is_not_cut_off_by_tcp_user_timeout() {
        use rustix::process::{PidfdFlags, PidfdGetfdFlags, getpid, pidfd_getfd, pidfd_open};

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let _post = tokio::spawn(post(webhook(url)));
        let (_connection, address) = listener.accept().await.unwrap();

        let process = pidfd_open(getpid(), PidfdFlags::empty()).unwrap();
        let sender = std::fs::read_dir("/proc/self/fd").unwrap().find_map(|entry| {
            let number = entry.ok()?.file_name().to_str()?.parse().ok()?;
            let socket = socket2::Socket::from(pidfd_getfd(&process, number, PidfdGetfdFlags::empty()).ok()?);
            (socket.local_addr().ok()?.as_socket()? == address).then_some(socket)
        });
        assert_eq!(sender.unwrap().tcp_user_timeout().unwrap(), None);
    }

    #[tokio::test]
    async fn host_resolving_to_internal_address_is_refused() {
        let inwards = poster(&["127.0.0.1"]);
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let url = &format!("https://hooks.example.org:{}/in", listener.local_addr().unwrap().port());
        assert_eq!(
            inwards.check(Client::node(), url).await.unwrap_err().code,
            Code::WebhookUrlRejected
        );
        let failure = inwards
            .post(Client::node(), webhook(url.to_owned()), &Headers::default())
            .await
            .1
            .unwrap_err();
        assert!(failure.contains("may not reach"), "{failure}");
        assert_eq!(listener.accept().unwrap_err().kind(), io::ErrorKind::WouldBlock);
        assert!(poster(&["1.1.1.1"]).check(Client::node(), url).await.is_ok());
    }

    #[tokio::test]
    async fn lookup_counts_for_the_client_of_its_webhook() {
        struct NamesClient;

        #[async_trait]
        impl Resolver for NamesClient {
            async fn resolve(&self, client: &Client, _: &str) -> io::Result<Vec<IpAddr>> {
                Err(io::Error::other(client.name()))
            }
        }

        let poster = Poster::new(Networks::Loopback, Arc::new(NamesClient), None).unwrap();
        let client = Client::named("a tenant");
        let url = "http://localhost/";
        let refusal = poster.check(&client, url).await.unwrap_err();
        assert!(refusal.message.contains("a tenant"), "{refusal}");
        let (_, result) = poster.post(&client, webhook(url.to_owned()), &Headers::default()).await;
        assert!(result.unwrap_err().contains("a tenant"));
        assert_eq!(&poster.resolver.senders.latest("localhost"), Client::node());
    }

    #[tokio::test]
    async fn oversized_response_body_is_dropped() {
        for (sent, kept) in [(MAX_RESPONSE_BYTES, MAX_RESPONSE_BYTES), (MAX_RESPONSE_BYTES + 1, 0)] {
            let body = "x".repeat(sent);
            let (port, _request) = receiver(&format!("HTTP/1.1 200 OK\r\ncontent-length: {sent}\r\n\r\n{body}")).await;
            let response = post(webhook(format!("http://127.0.0.1:{port}/"))).await;
            assert_eq!(response.unwrap().len(), kept);
        }
    }

    #[tokio::test]
    async fn oversized_response_head_fails_the_webhook() {
        for (bytes, is_accepted) in [(MAX_HEAD_BYTES - 100, true), (3 * MAX_HEAD_BYTES, false)] {
            let (port, _request) = receiver(&format!("HTTP/1.1 204 OK\r\nx: {}\r\n\r\n", "x".repeat(bytes))).await;
            let response = post(webhook(format!("http://127.0.0.1:{port}/"))).await;
            assert_eq!(response.is_ok(), is_accepted, "{response:?}");
        }
    }

    #[tokio::test]
    async fn receiver_that_responds_first_gets_the_body_only_if_it_reads_soon() {
        const BYTES: u64 = 32 << 20;
        for reads_soon in [true, false] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let large = Webhook {
                body: vec![0; BYTES as usize],
                ..webhook(format!("http://{}/", listener.local_addr().unwrap()))
            };
            let posting = tokio::spawn(post(large));
            let (mut socket, _) = listener.accept().await.unwrap();
            socket.read_u8().await.unwrap();
            socket.write_all(b"HTTP/1.1 204 OK\r\n\r\n").await.unwrap();
            if !reads_soon {
                assert_eq!(posting.await.unwrap(), Ok(Vec::new()));
            }
            let received = tokio::io::copy(&mut socket, &mut tokio::io::sink()).await.unwrap();
            assert_eq!(received > BYTES, reads_soon, "{received}");
        }
    }

    #[tokio::test]
    async fn custom_headers_replace_defaults() {
        let (port, request) = receiver("HTTP/1.1 204 No Content\r\n\r\n").await;
        let mut headers = Headers::default();
        headers.insert("User-Agent", "mine").unwrap();
        let webhook = webhook(format!("http://127.0.0.1:{port}/"));
        assert_eq!(poster(&[]).post(Client::node(), webhook, &headers).await.0, 204);
        let request = request.await.unwrap();
        let agents: Vec<_> = request.lines().filter(|line| line.starts_with("user-agent")).collect();
        assert_eq!(agents, ["user-agent: mine"]);
    }

    /// Runs itself in a child process, because a test cannot change its own environment safely.
    #[tokio::test]
    async fn proxy_in_environment_is_ignored() {
        const CHILD: &str = "WEBHOOK_TEST_HAS_PROXY";
        if std::env::var_os(CHILD).is_some() {
            let (port, _request) = receiver("HTTP/1.1 200 OK\r\ncontent-length: 6\r\n\r\ndirect").await;
            let response = post(webhook(format!("http://127.0.0.1:{port}/"))).await;
            assert_eq!(response, Ok(b"direct".to_vec()));
            return;
        }
        let (proxy, _request) = receiver("HTTP/1.1 502 Bad Gateway\r\ncontent-length: 0\r\n\r\n").await;
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.arg("proxy_in_environment_is_ignored").env(CHILD, "1");
        child.envs(["HTTP_PROXY", "http_proxy"].map(|name| (name, format!("http://127.0.0.1:{proxy}"))));
        child.env_remove("NO_PROXY").env_remove("no_proxy");
        let output = tokio::task::spawn_blocking(move || child.output()).await;
        let report = String::from_utf8(output.unwrap().unwrap().stdout).unwrap();
        assert!(report.contains("ok. 1 passed"), "{report}");
    }
}
