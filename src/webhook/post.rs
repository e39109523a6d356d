//! One request: no redirect, no proxy, a bounded answer.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http::header::{CONTENT_TYPE, USER_AGENT};
use http::{HeaderName, HeaderValue, Request, Uri};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::{ClientConfig, RootCertStore};
use weir_subscription::{Code, Headers, MAX_RESPONSE_BYTES, Networks, Refusal, Target, Transport, Webhook};

use crate::resolve::{Judge, Resolver};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a connection waits for the next webhook.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Posts webhooks.
pub struct Poster {
    client: Client<HttpsConnector<HttpConnector<Judge>>, Full<Bytes>>,
    judge: Judge,
}

impl Poster {
    /// One that reaches `networks` only. The system's certificates are read once, here.
    ///
    /// # Errors
    /// When the library for TLS does not work.
    pub fn new(networks: Networks, resolver: Arc<dyn Resolver>) -> Result<Self, rustls::Error> {
        Self::trusting(networks, resolver, RootCertStore::empty())
    }

    /// As [`Poster::new`], and trusts the `extra` CAs besides the system's.
    ///
    /// # Errors
    /// As [`Poster::new`].
    pub fn trusting(
        networks: Networks,
        resolver: Arc<dyn Resolver>,
        extra: RootCertStore,
    ) -> Result<Self, rustls::Error> {
        let judge = Judge { resolver, networks };
        let mut http = HttpConnector::new_with_resolver(judge.clone());
        http.enforce_http(false);
        http.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls(extra)?)
            .https_or_http()
            .enable_http1()
            .wrap_connector(http);
        let mut builder = Client::builder(TokioExecutor::new());
        builder.pool_timer(TokioTimer::new()).pool_idle_timeout(IDLE_TIMEOUT);
        Ok(Self {
            client: builder.build(connector),
            judge,
        })
    }

    /// Notes the status in `answered`, as soon as there is one.
    async fn exchange(&self, webhook: Webhook, headers: &Headers, answered: &mut u32) -> Result<Vec<u8>, String> {
        let target = Target::parse(&webhook.url, self.judge.networks).map_err(|refusal| refusal.to_string())?;
        let uri: Uri = target.url.as_str().parse().map_err(|error| format!("{error}"))?;
        let request = Request::post(uri)
            .header(CONTENT_TYPE, "application/json")
            .header(USER_AGENT, concat!("weir/", env!("CARGO_PKG_VERSION")))
            .header("webhook-signature", webhook.signature)
            .body(Full::from(webhook.body));
        let mut request = request.map_err(|error| error.to_string())?;
        for (name, value) in headers.iter() {
            let name = HeaderName::try_from(name).map_err(|error| error.to_string())?;
            let mut value = HeaderValue::try_from(value).map_err(|error| error.to_string())?;
            value.set_sensitive(true);
            request.headers_mut().insert(name, value);
        }
        let response = self.client.request(request).await.map_err(|error| causes(&error))?;
        let status = response.status();
        *answered = status.as_u16().into();
        if !status.is_success() {
            return Err(format!("the receiver answered {status}"));
        }
        // A longer one says nothing that is asked for.
        let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await;
        Ok(body.map(|body| body.to_bytes().to_vec()).unwrap_or_default())
    }
}

/// Trusts `roots` and the system's CAs.
fn tls(mut roots: RootCertStore) -> Result<ClientConfig, rustls::Error> {
    let found = rustls_native_certs::load_native_certs();
    roots.add_parsable_certificates(found.certs);
    if roots.is_empty() {
        tracing::warn!(errors = ?found.errors, "this system has no certificates: webhooks by HTTPS will fail");
    }
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(config.with_root_certificates(roots).with_no_client_auth())
}

/// An error with what led to it.
fn causes(error: &dyn Error) -> String {
    let causes = std::iter::successors(error.source(), |error| (*error).source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

#[async_trait]
impl Transport for Poster {
    async fn check(&self, url: &str) -> Result<(), Refusal> {
        let target = Target::parse(url, self.judge.networks)?;
        if !target.has_name() {
            return Ok(());
        }
        let addresses = self.judge.addresses(&target).await;
        addresses
            .map(drop)
            .map_err(|why| Refusal::new(Code::WebhookUrlRejected, why))
    }

    async fn post(&self, webhook: Webhook) -> Result<Vec<u8>, String> {
        self.post_for_status(webhook).await.1
    }

    async fn post_for_status(&self, webhook: Webhook) -> (u32, Result<Vec<u8>, String>) {
        self.post_with_headers(webhook, &Headers::default()).await
    }

    async fn post_with_headers(&self, webhook: Webhook, headers: &Headers) -> (u32, Result<Vec<u8>, String>) {
        let (timeout, mut status) = (webhook.timeout, 0);
        let answered = tokio::time::timeout(timeout, self.exchange(webhook, headers, &mut status)).await;
        let answered = answered.unwrap_or_else(|_| Err(format!("the receiver did not answer within {timeout:?}")));
        (status, answered)
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::net::IpAddr;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio::task::JoinHandle;

    use super::*;

    /// Leads every name to these, and no look-up leaves the process.
    struct Fixed(Vec<IpAddr>);

    #[async_trait]
    impl Resolver for Fixed {
        async fn resolve(&self, _: &str) -> io::Result<Vec<IpAddr>> {
            Ok(self.0.clone())
        }
    }

    fn poster(addresses: &[&str]) -> Poster {
        let addresses = addresses.iter().map(|text| text.parse().unwrap()).collect();
        Poster::new(Networks::Loopback, Arc::new(Fixed(addresses))).unwrap()
    }

    /// Gives one answer, and returns the request.
    async fn receiver(response: &'static str) -> (u16, JoinHandle<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let answering = async move {
            let (mut socket, _) = listener.accept().await.unwrap();
            let mut request = Vec::new();
            while !request.ends_with(b"{}") {
                assert!(socket.read_buf(&mut request).await.unwrap() > 0);
            }
            socket.write_all(response.as_bytes()).await.unwrap();
            String::from_utf8(request).unwrap()
        };
        (port, tokio::spawn(answering))
    }

    fn webhook(url: String) -> Webhook {
        Webhook {
            url,
            body: b"{}".to_vec(),
            signature: "t=1,kid=a,ed25519=b".to_owned(),
            timeout: Duration::from_secs(20),
        }
    }

    #[tokio::test]
    async fn a_receiver_gets_body_and_signature_and_its_answer_comes_back() {
        let (port, request) = receiver("HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\ndone").await;
        let response = poster(&["127.0.0.1"])
            .post_for_status(webhook(format!("http://localhost:{port}/in")))
            .await;
        assert_eq!(response, (200, Ok(b"done".to_vec())));
        let request = request.await.unwrap();
        assert!(request.starts_with("POST /in HTTP/1.1"), "{request}");
        assert!(request.contains("webhook-signature: t=1,kid=a,ed25519=b"), "{request}");
    }

    #[tokio::test]
    async fn redirects_are_failures_and_so_is_silence() {
        let (port, _request) = receiver("HTTP/1.1 302 Found\r\nlocation: /other\r\ncontent-length: 0\r\n\r\n").await;
        let failure = poster(&[])
            .post(webhook(format!("http://127.0.0.1:{port}/")))
            .await
            .unwrap_err();
        assert!(failure.contains("302"), "{failure}");
        let (port, _request) = receiver("").await;
        let silent = Webhook {
            timeout: Duration::from_millis(500),
            ..webhook(format!("http://127.0.0.1:{port}/"))
        };
        assert!(poster(&[]).post(silent).await.is_err());
    }

    #[tokio::test]
    async fn a_name_that_leads_inwards_is_not_called() {
        let inwards = poster(&["127.0.0.1"]);
        let url = "https://hooks.example.org/in";
        assert_eq!(inwards.check(url).await.unwrap_err().code, Code::WebhookUrlRejected);
        let failure = inwards.post(webhook(url.to_owned())).await.unwrap_err();
        assert!(failure.contains("may not reach"), "{failure}");
        assert!(poster(&["1.1.1.1"]).check(url).await.is_ok());
    }
}
