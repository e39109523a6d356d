//! Random writes that are cut off at every byte, in every way that a client or a network can. None may have an effect.

use std::sync::atomic::Ordering;
use std::time::Duration;

use fastrand::Rng;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use weir_http::Settings;

use crate::socket::{PATIENCE, Server};
use crate::support::{path, seeded};

const H2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const CONTINUATION: u8 = 9;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// The error codes of RFC 9113 section 7, from NO_ERROR on, and an unknown one.
const ERROR_CODES: std::ops::RangeInclusive<u32> = 0..=14;

/// A write to the stream `old`, which exists, or to `new`.
#[derive(Debug)]
struct Write {
    method: &'static str,
    target: String,
    headers: Vec<(&'static str, String)>,
    body: Vec<u8>,
}

impl Write {
    /// One of each kind.
    fn all(rng: &mut Rng) -> Vec<Self> {
        let closed = [("stream-closed", "true")];
        let producer = [("producer-id", "p"), ("producer-epoch", "0"), ("producer-seq", "0")];
        vec![
            Self::new(rng, "POST", "old", &[], true),
            Self::new(rng, "POST", "old", &producer, true),
            Self::new(rng, "POST", "old", &closed, true),
            Self::new(rng, "POST", "old", &closed, false),
            Self::new(rng, "PUT", "new", &[], true),
            Self::new(rng, "PUT", "new", &[], false),
            Self::new(rng, "DELETE", "old", &[], true),
            Self::new(rng, "DELETE", "old", &[], false),
        ]
    }

    fn new(rng: &mut Rng, method: &'static str, name: &str, more: &[(&'static str, &str)], has_body: bool) -> Self {
        let mut headers = vec![("content-type", "application/json".to_owned())];
        headers.extend(more.iter().map(|(name, value)| (*name, (*value).to_owned())));
        // Every prefix of a number is valid JSON too.
        let length = if has_body { rng.usize(2..12) } else { 0 };
        Self {
            method,
            target: path(name),
            headers,
            body: (0..length).map(|_| rng.u8(b'1'..=b'9')).collect(),
        }
    }

    /// The body in pieces of random sizes.
    fn pieces(&self, rng: &mut Rng) -> Vec<&[u8]> {
        let mut pieces = Vec::new();
        let mut rest = &self.body[..];
        while !rest.is_empty() {
            let (piece, later) = rest.split_at(rng.usize(1..=rest.len()));
            pieces.push(piece);
            rest = later;
        }
        pieces
    }

    fn http_1(&self, rng: &mut Rng, has_length: bool) -> Vec<u8> {
        let version = if has_length && rng.u8(..4) == 0 { "1.0" } else { "1.1" };
        let mut text = format!("{} {} HTTP/{version}\r\nhost: h\r\n", self.method, self.target);
        for (name, value) in &self.headers {
            text += &format!("{name}: {value}\r\n");
        }
        if rng.bool() {
            text += "expect: 100-continue\r\n";
        }
        if has_length {
            text += &format!("content-length: {}\r\n\r\n", self.body.len());
            return [text.as_bytes(), &self.body].concat();
        }
        text += "transfer-encoding: chunked\r\n\r\n";
        for piece in self.pieces(rng) {
            let extension = if rng.bool() { ";a=b" } else { "" };
            text += &format!("{:x}{extension}\r\n{}\r\n", piece.len(), String::from_utf8_lossy(piece));
        }
        text += if rng.bool() { "0\r\nsum: 1\r\n\r\n" } else { "0\r\n\r\n" };
        text.into_bytes()
    }

    /// The frames of the request. Only the last one has END_STREAM.
    fn http_2(&self, rng: &mut Rng, has_length: bool) -> Vec<Vec<u8>> {
        let mut fields = vec![
            (":method", self.method.to_owned()),
            (":scheme", "http".to_owned()),
            (":authority", "h".to_owned()),
            (":path", self.target.clone()),
        ];
        fields.extend(self.headers.clone());
        if has_length {
            fields.push(("content-length", self.body.len().to_string()));
        }
        let block = header_block(&fields);
        let (first, second) = block.split_at(rng.usize(..=block.len()));
        // No other frame may come between these two.
        let mut frames = vec![[frame(HEADERS, 0, 1, first), frame(CONTINUATION, END_HEADERS, 1, second)].concat()];
        frames.extend(self.body.chunks(1).map(|byte| frame(DATA, 0, 1, byte)));
        if rng.bool() {
            let trailers = header_block(&[("sum", "1".to_owned())]);
            frames.push(frame(HEADERS, END_HEADERS | END_STREAM, 1, &trailers));
        } else {
            frames.push(frame(DATA, END_STREAM, 1, b""));
        }
        frames
    }
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Literal fields (RFC 7541 section 6.2.2), each name and value below 127 bytes.
fn header_block(fields: &[(&str, String)]) -> Vec<u8> {
    let mut block = Vec::new();
    for (name, value) in fields {
        block.push(0);
        for text in [name, value.as_str()] {
            block.push(u8::try_from(text.len()).unwrap());
            block.extend_from_slice(text.as_bytes());
        }
    }
    block
}

fn h2_connection(frames: &[Vec<u8>]) -> Vec<u8> {
    [H2_PREFACE, &frame(SETTINGS, 0, 0, b""), &frames.concat()].concat()
}

/// What happens to a connection after its last byte.
#[derive(Debug, Clone, Copy)]
enum End {
    /// The client closes its sending side, and still reads.
    Fin,
    Reset,
    /// Nothing arrives any more, until a timeout of the server ends the request or the connection.
    Silence,
    /// The server shuts down.
    Shutdown,
}

/// A server with the stream `old`.
async fn start(request_timeout: Duration) -> Server {
    let settings = Settings {
        request_timeout,
        ..Settings::default()
    };
    let server = Server::with(settings, Duration::from_millis(10), PATIENCE).await;
    server.front.create("old", "application/json", "").await;
    server
}

fn writes(server: &Server) -> u64 {
    server.front.fake.writes.load(Ordering::Relaxed) - 1
}

/// Lets the server's tasks, which run on this thread, handle what has arrived.
async fn settle() {
    for _ in 0..4 {
        sleep(Duration::from_millis(1)).await;
    }
}

async fn send(server: &Server, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    stream.set_nodelay(true).unwrap();
    stream.write_all(bytes).await.unwrap();
    stream
}

/// Sends each of the prefixes on a connection of its own, then `last`, and ends all connections. Returns the number of writes.
async fn writes_after(rng: &mut Rng, beginnings: &[Vec<u8>], last: &[u8], end: End) -> u64 {
    // The longer timeout lets the ping of HTTP/2 fail first.
    let server = start(Duration::from_secs(if rng.bool() { 10 } else { 600 })).await;
    let mut streams = Vec::new();
    for beginning in beginnings {
        streams.push(send(&server, beginning).await);
        // The listener's queue is short.
        tokio::task::yield_now().await;
    }
    // Mostly the handlers already wait for the rest.
    if rng.u8(..4) > 0 {
        settle().await;
    }
    for stream in &mut streams {
        // The server may have closed the connection.
        let _ = stream.write_all(last).await;
    }
    settle().await;
    match end {
        End::Fin => {
            for stream in &mut streams {
                let _ = stream.shutdown().await;
            }
            for stream in &mut streams {
                let _ = timeout(PATIENCE, stream.read_to_end(&mut Vec::new())).await.unwrap();
            }
        }
        End::Reset => {
            for stream in streams.drain(..) {
                let _ = socket2::SockRef::from(&stream).set_linger(Some(Duration::ZERO));
            }
        }
        End::Silence => {
            tokio::time::pause();
            sleep(Duration::from_secs(700)).await;
            tokio::time::resume();
        }
        End::Shutdown => {}
    }
    settle().await;
    server.front.trigger.fire();
    while !server.task.is_finished() {
        settle().await;
    }
    writes(&server)
}

const ENDS: [End; 4] = [End::Fin, End::Reset, End::Silence, End::Shutdown];

/// Checks every proper prefix of a connection's bytes, and that the complete request is applied.
async fn check_prefixes(rng: &mut Rng, whole: &[u8]) {
    let shown = whole.escape_ascii();
    let prefixes = Vec::from_iter((0..whole.len()).map(|length| whole[..length].to_vec()));
    for end in ENDS {
        assert_eq!(
            writes_after(rng, &prefixes, b"", end).await,
            0,
            "{end:?} within {shown}"
        );
    }
    let server = start(PATIENCE).await;
    let _stream = send(&server, whole).await;
    let applied = async {
        while writes(&server) == 0 {
            settle().await;
        }
    };
    assert!(timeout(PATIENCE, applied).await.is_ok(), "{shown} was not applied");
}

#[tokio::test]
async fn http_1_cut_at_any_byte() {
    let mut rng = seeded();
    for write in Write::all(&mut rng) {
        for has_length in [true, false] {
            let whole = write.http_1(&mut rng, has_length);
            check_prefixes(&mut rng, &whole).await;
        }
    }
}

#[tokio::test]
async fn http_2_cut_at_any_byte() {
    let mut rng = seeded();
    for write in Write::all(&mut rng) {
        for has_length in [true, false] {
            let whole = h2_connection(&write.http_2(&mut rng, has_length));
            check_prefixes(&mut rng, &whole).await;
        }
    }
}

#[tokio::test]
async fn http_2_cancelled_with_any_code() {
    let mut rng = seeded();
    let mut beginnings = Vec::new();
    for write in Write::all(&mut rng) {
        for has_length in [true, false] {
            let frames = write.http_2(&mut rng, has_length);
            beginnings.extend((1..frames.len()).map(|count| h2_connection(&frames[..count])));
        }
    }
    for code in ERROR_CODES {
        let reset = frame(RST_STREAM, 0, 1, &code.to_be_bytes());
        let go_away = frame(GOAWAY, 0, 0, &[[0; 4], code.to_be_bytes()].concat());
        for last in [reset, go_away] {
            let end = rng.choice(ENDS).unwrap();
            let count = writes_after(&mut rng, &beginnings, &last, end).await;
            assert_eq!(count, 0, "{end:?} after {}", last.escape_ascii());
        }
    }
}

#[tokio::test]
async fn http_2_ended_before_content_length() {
    let mut rng = seeded();
    let mut beginnings = Vec::new();
    for write in Write::all(&mut rng) {
        let frames = write.http_2(&mut rng, true);
        beginnings.extend((1..=write.body.len()).map(|count| h2_connection(&frames[..count])));
    }
    let trailers = header_block(&[("sum", "1".to_owned())]);
    for last in [
        frame(DATA, END_STREAM, 1, b""),
        frame(HEADERS, END_HEADERS | END_STREAM, 1, &trailers),
    ] {
        assert_eq!(writes_after(&mut rng, &beginnings, &last, End::Fin).await, 0);
    }
}

/// A proxy that accepts the bare LF sees a second append, whose body is not a request.
#[tokio::test]
async fn bare_line_feed_does_not_run_next_body() {
    let head = "POST /v1/stream/old HTTP/1.1\r\nhost: h\r\ncontent-type: application/json\r\n";
    let body = "DELETE /v1/stream/old HTTP/1.1\r\nhost: h\r\n\r\n";
    for ending in ["0\r\n\n", "0\n\n", "0\n\r\n", "0\r\nsum: 1\n\n", "0\r\nsum: 1\r\n\n"] {
        let server = start(PATIENCE).await;
        let mut client = server.connect().await;
        let first = format!("{head}transfer-encoding: chunked\r\n\r\n1\r\n7\r\n{ending}");
        let second = format!("{head}content-length: {}\r\n\r\n{body}", body.len());
        client.write(first + &second).await;
        client.finish().await;
        client.rest().await;
        assert_eq!(server.front.get(&path("old")).await.status, 200, "{ending:?}");
    }
}

#[tokio::test]
async fn http_2_empty_frames_keep_connection() {
    const APPENDS: u32 = 300;
    let server = start(PATIENCE).await;
    let mut stream = send(&server, &h2_connection(&[])).await;
    let fields = [
        (":method", "POST"),
        (":scheme", "http"),
        (":authority", "h"),
        (":path", "/v1/stream/old"),
        ("content-type", "application/json"),
    ];
    let block = header_block(&fields.map(|(name, value)| (name, value.to_owned())));
    for number in 0..APPENDS {
        let id = 2 * number + 1;
        let frames = [
            frame(HEADERS, END_HEADERS, id, &block),
            frame(DATA, 0, id, b"1"),
            frame(DATA, 0, id, b""),
            frame(DATA, END_STREAM, id, b""),
        ];
        stream.write_all(&frames.concat()).await.unwrap();
        while writes(&server) <= u64::from(number) {
            let read = timeout(PATIENCE, stream.read(&mut [0; 4096])).await.unwrap();
            assert!(read.unwrap() > 0, "the connection ended at append {number}");
        }
    }
}

#[tokio::test]
async fn http_2_preface_may_arrive_in_pieces() {
    let server = start(PATIENCE).await;
    let opening = h2_connection(&[]);
    for cut in 1..H2_PREFACE.len() {
        let mut stream = send(&server, &opening[..cut]).await;
        sleep(Duration::from_millis(10)).await;
        stream.write_all(&opening[cut..]).await.unwrap();
        let mut head = [0; 9];
        timeout(PATIENCE, stream.read_exact(&mut head)).await.unwrap().unwrap();
        assert_eq!(head[3], SETTINGS, "{cut}");
    }
}

#[tokio::test]
async fn head_limit_is_exact_also_after_large_body() {
    const LIMIT: usize = 64 << 10;
    let server = start(PATIENCE).await;
    let body = "1".repeat(300_000);
    let append = format!(
        "POST /v1/stream/old HTTP/1.1\r\nhost: h\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    for (bytes, status) in [(LIMIT, "HTTP/1.1 200"), (LIMIT + 1, "HTTP/1.1 431")] {
        let start = "HEAD /v1/stream/old HTTP/1.1\r\nhost: h\r\nconnection: close\r\nx: ";
        let head = format!("{start}{}\r\n\r\n", "x".repeat(bytes - start.len() - 4));
        let mut stream = send(&server, format!("{append}{head}").as_bytes()).await;
        let mut responses = Vec::new();
        // A refusal may end with a reset.
        let _ = timeout(PATIENCE, stream.read_to_end(&mut responses)).await.unwrap();
        assert!(String::from_utf8(responses).unwrap().contains(status), "{bytes}");
    }
}
