//! Over real sockets: HTTP/1.1 and HTTP/2 on one port, and persistent connections.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, Version};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};
use weir_http::Settings;

use crate::socket::{PATIENCE, Server};
use crate::support::{fed, offset, path};

const TEXT: &str = "content-type: text/plain\r\n";

pub(crate) struct H2(http2::SendRequest<Full<Bytes>>);

impl H2 {
    pub(crate) async fn connect(server: &Server) -> Self {
        let stream = TcpStream::connect(server.address).await.unwrap();
        let (sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream))
            .await
            .unwrap();
        tokio::spawn(connection);
        Self(sender)
    }

    pub(crate) async fn send(&mut self, method: &str, target: &str, body: &'static str) -> Response<Incoming> {
        let request = Request::builder()
            .method(method)
            .uri(format!("http://weir.example{target}"))
            .header("content-type", "text/plain")
            .body(Full::new(Bytes::from_static(body.as_bytes())))
            .unwrap();
        self.0.send_request(request).await.unwrap()
    }
}

#[tokio::test]
async fn http_1_and_http_2_share_port() {
    let server = Server::start().await;
    let mut one = server.connect().await;
    let mut two = H2::connect(&server).await;
    one.request("PUT", &path("s"), TEXT, "one,").await;
    assert_eq!(one.response().await.status, 201);
    let appended = two.send("POST", &path("s"), "two").await;
    assert_eq!((appended.status().as_u16(), appended.version()), (204, Version::HTTP_2));
    let read = two.send("GET", &path("s"), "").await;
    assert_eq!(read.headers()["content-length"], "7");
    assert_eq!(read.into_body().collect().await.unwrap().to_bytes(), "one,two");
    one.request("GET", &path("s"), "", "").await;
    assert_eq!(one.response().await.text(), "one,two");
    let created = two.send("PUT", &path("t"), "").await;
    assert_eq!(created.headers()["location"], "http://weir.example/v1/stream/t");
}

#[tokio::test]
async fn many_responses_share_one_http_2_connection() {
    let server = Server::start().await;
    server.front.create("s", "text/plain", "").await;
    let mut client = H2::connect(&server).await;
    let mut live = client.send("GET", &(path("s") + "?offset=now&live=sse"), "").await;
    let first = live.body_mut().frame().await.unwrap().unwrap().into_data().unwrap();
    assert!(first.starts_with(b"event: control\n"), "{first:?}");
    assert_eq!(client.send("POST", &path("s"), "news").await.status(), 204);
    let event = live.body_mut().frame().await.unwrap().unwrap().into_data().unwrap();
    assert!(
        event.starts_with(b"event: data\ndata:news\nid:0000000000000000_0000000000000004\n\nevent: control\n"),
        "{event:?}"
    );
}

#[tokio::test]
async fn connection_survives_error_responses() {
    let server = Server::start().await;
    server.front.create("s", "text/plain", "").await;
    let mut client = server.connect().await;
    for _ in 0..3 {
        // Refused before its body is read.
        client
            .request("POST", &path("a/../b"), TEXT, &"x".repeat(100_000))
            .await;
        client.response().await.is_problem(400, "invalid-name");
        client.request("POST", &path("s"), "stream-seq:\r\n", "x").await;
        client.response().await.is_problem(400, "invalid-stream-seq");
        client.request("PATCH", &path("s"), "", "x").await;
        client.response().await.is_problem(405, "method-not-allowed");
        client.request("GET", &path("missing"), "", "").await;
        client.response().await.is_problem(404, "stream-not-found");
        client.request("POST", &path("s"), TEXT, "x").await;
        assert_eq!(client.response().await.status, 204);
    }
    assert_eq!(server.front.get(&path("s")).await.text(), "xxx");
}

/// The parser drops what follows a `#`, and the rest is another stream's name.
#[tokio::test]
async fn target_with_fragment_reaches_no_stream() {
    let server = Server::start().await;
    server.front.create("team", "text/plain", "").await;
    let mut client = server.connect().await;
    client.request("POST", &path("team"), TEXT, "Hello").await;
    assert_eq!(client.response().await.status, 204);
    for fragment in ["#secret", &format!("#{}", "x".repeat(9000))] {
        client.request("DELETE", &(path("team") + fragment), "", "").await;
        client.response().await.is_problem(400, "invalid-target");
    }
    client
        .write("DELETE /v1/stream/team#secret HTTP/1.1\nhost: h\n\n")
        .await;
    client.response().await.is_problem(400, "invalid-target");
    let append = format!("POST /v1/stream/team HTTP/1.1\r\nhost: h\r\n{TEXT}content-length: 5\r\n\r\nHello");
    let delete = "DELETE /v1/stream/team#secret HTTP/1.1\r\nhost: h\r\n\r\n";
    client.write(append + delete).await;
    assert_eq!(client.response().await.status, 204);
    client.response().await.is_problem(400, "invalid-target");
    client.request("GET", &path("team"), "", "").await;
    assert_eq!(client.response().await.text(), "HelloHello");
}

#[tokio::test]
async fn bodiless_responses_have_no_content_length() {
    let settings = Settings {
        long_poll_timeout: Duration::from_millis(50),
        ..Settings::default()
    };
    let server = Server::with(settings, PATIENCE, PATIENCE).await;
    server.front.create("s", "application/octet-stream", "hello").await;
    let mut client = server.connect().await;
    client.request("GET", &path("s"), "", "").await;
    let read = client.response().await;
    assert_eq!((read.text(), read.header("content-length")), ("hello", "5"));
    let known = format!("if-none-match: {}\r\n", read.header("etag"));
    let close = "stream-closed: true\r\n";
    for (method, target, headers, status) in [
        ("HEAD", path("s"), "", 200),
        ("HEAD", path("missing"), "", 404),
        ("HEAD", "/v1/streams".to_owned(), "", 200),
        ("GET", path("s"), &known, 304),
        ("GET", path("s") + "?offset=now&live=long-poll", "", 204),
        ("OPTIONS", path("s"), "", 204),
        ("POST", path("s"), close, 204),
        ("DELETE", path("s"), "", 204),
    ] {
        client.request(method, &target, headers, "").await;
        let head = client.head().await;
        assert_eq!(head.status, status, "{method} {target}");
        assert_eq!(head.header("content-length"), "", "{method} {target}");
        assert_eq!(head.header("transfer-encoding"), "", "{method} {target}");
    }
    client.request("PUT", &path("new"), TEXT, "").await;
    let created = client.response().await;
    assert_eq!((created.status.as_u16(), created.header("content-length")), (201, "0"));
}

#[tokio::test]
async fn event_stream_is_chunked_and_terminated() {
    let server = Server::start().await;
    server.front.create("s", "text/plain", "x").await;
    server.front.close("s").await;
    let mut client = server.connect().await;
    client
        .request("GET", &(path("s") + "?offset=-1&live=sse"), "", "")
        .await;
    let head = client.head().await;
    assert_eq!(
        (head.header("transfer-encoding"), head.header("content-length")),
        ("chunked", "")
    );
    let body = client.until("0\r\n\r\n").await;
    let id = offset(1);
    assert!(
        body.contains(&format!("event: data\ndata:x\nid:{id}\n\nevent: control\n")),
        "{body}"
    );
    client.request("GET", &path("s"), "", "").await;
    assert_eq!(client.response().await.text(), "x");
}

#[tokio::test]
async fn expect_continue_is_refused_before_body() {
    let server = Server::start().await;
    server.front.create("s", "text/plain", "").await;
    let mut client = server.connect().await;
    let head = |length: u64| {
        format!(
            "POST /v1/stream/s HTTP/1.1\r\nhost: h\r\n{TEXT}expect: 100-continue\r\ncontent-length: {length}\r\n\r\n"
        )
    };
    client.write(head(2)).await;
    assert_eq!(client.head().await.status, 100);
    client.write("ok").await;
    assert_eq!(client.response().await.status, 204);
    client.write(head(1 << 40)).await;
    client.response().await.is_problem(413, "body-too-large");
}

/// How long the server waits for the body of a client that expects `100 Continue`.
const CONTINUE_PATIENCE: Duration = Duration::from_secs(2);

/// The server cannot send `100 Continue` over HTTP/2. Most clients stop waiting after a second; the others get 417.
#[tokio::test]
async fn expect_continue_over_http_2_gets_response() {
    let server = Server::start().await;
    server.front.create("s", "text/plain", "").await;
    let stream = TcpStream::connect(server.address).await.unwrap();
    let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
    let (mut client, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    // The status, and after how long the client sent the body.
    let mut ask = async |pause: Duration| {
        let (sender, body) = fed();
        let request = Request::post(format!("http://weir.example{}", path("s")))
            .header("content-type", "text/plain")
            .header("expect", "100-continue")
            .body(body)
            .unwrap();
        let (began, waited) = (Instant::now(), Cell::new(Duration::MAX));
        let sending = async {
            sleep(pause).await;
            waited.set(began.elapsed());
            sender.send(Bytes::from_static(b"x")).await.unwrap();
            drop(sender);
            std::future::pending::<()>().await;
        };
        let response = tokio::select! {
            response = client.send_request(request) => response.unwrap(),
            () = sending => unreachable!(),
        };
        (response.status().as_u16(), waited.get())
    };
    let (mut status, mut waited) = ask(Duration::from_millis(500)).await;
    // A busy machine may let the client run too late.
    while status == 417 && waited > CONTINUE_PATIENCE / 2 {
        (status, waited) = ask(Duration::from_millis(500)).await;
    }
    assert_eq!(status, 204);
    assert_eq!(ask(PATIENCE).await.0, 417);
    assert_eq!(server.front.fake.message_count(), 1);
}

#[tokio::test]
async fn oversized_body_is_refused_while_being_sent() {
    let settings = Settings {
        max_body_bytes: 1000,
        ..Settings::default()
    };
    let server = Server::with(settings, PATIENCE, PATIENCE).await;
    server.front.create("s", "text/plain", "").await;
    let mut client = server.connect().await;
    client.request("POST", &path("s"), TEXT, &"x".repeat(2_000_000)).await;
    client.response().await.is_problem(413, "body-too-large");
    assert_eq!(server.front.fake.message_count(), 0);
}

#[tokio::test]
async fn large_responses_arrive_complete() {
    let server = Server::start().await;
    server.front.create("s", "application/octet-stream", "").await;
    let mut client = server.connect().await;
    let block = "0123456789abcdef".repeat(40_000);
    for _ in 0..3 {
        client
            .request("POST", &path("s"), "content-type: application/octet-stream\r\n", &block)
            .await;
        assert_eq!(client.response().await.status, 204);
    }
    client.request("GET", &path("s"), "", "").await;
    let response = client.response().await;
    assert_eq!(response.header("stream-next-offset"), offset(3 * 640_000));
    assert!(response.text() == block.repeat(3));
}
