//! Fuzzes the scanner against hyper. If the two disagreed about where a request begins, the wrong request would be refused.
//!
//! hyper does not report which targets had a fragment. So it gets each input twice, the second time with `~` for every `#`. The
//! two characters are alike everywhere but in a target, which keeps the `~`.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;

use super::{FragmentDropped, Fragments, Scanner};
use crate::connection::http::builder;

const CASES: u64 = 20_000;

const TARGETS: [&str; 5] = ["/a", "/a#b", "/a?b#", "http://h/a#b", "/%23"];

/// Ways to announce a body, right and wrong.
const FRAMINGS: [&str; 14] = [
    "",
    "content-length: @\r\n",
    "Content-Length:\t@ \r\n",
    "content-length: @\r\ncontent-length: @\r\n",
    "content-length: @, @\r\n",
    "content-length: +@\r\n",
    "content-length: 00@\r\n",
    "content-length : @\r\n",
    "x: 1\r\n content-length: @\r\n",
    "transfer-encoding: chunked\r\n",
    "Transfer-Encoding: gzip, Chunked\r\n",
    "content-length: x\r\ntransfer-encoding: chunked\r\n",
    "transfer-encoding: chunked\r\ncontent-length: @\r\n",
    "transfer-encoding: chunked\r\ntransfer-encoding: identity\r\n",
];

const SPLICES: [&str; 12] = ["\r", "\n", "\r\n", "\r\n\r\n", " ", "\t", "#", ";", "0", "f", ":", "\""];

fn request(rng: &mut Rng) -> String {
    let method = rng.choice(["GET", "POST", "DELETE", "HEAD"]).unwrap();
    let version = rng
        .choice(["1.1", "1.1", "1.1", "1.0\r\nconnection: keep-alive"])
        .unwrap();
    let target = rng.choice(TARGETS).unwrap();
    let framing = rng.choice(FRAMINGS).unwrap();
    let data = rng.choice(["x", "#\r\n", "\r\n\r\nGET /c#d HTTP/1.1\r\n\r\n"]).unwrap();
    let body = if framing.to_ascii_lowercase().contains("chunked") {
        let extension = rng.choice(["", " ", ";a=#", ";a=\"\r\n\""]).unwrap();
        let trailer = rng.choice(["", "", "a: #\r\n", "GET /e#f HTTP/1.1\r\n"]).unwrap();
        format!("{:X}{extension}\r\n{data}\r\n0\r\n{trailer}\r\n", data.len())
    } else if framing.is_empty() {
        String::new()
    } else {
        data.to_owned()
    };
    let framing = framing.replace('@', &data.len().to_string());
    format!("{method} {target} HTTP/{version}\r\nhost: h\r\n{framing}\r\n{body}")
}

/// Some requests in a row, with a few bytes changed.
fn connection(rng: &mut Rng) -> Vec<u8> {
    let mut bytes = Vec::new();
    for _ in 0..rng.usize(2..5) {
        bytes.extend(request(rng).bytes());
    }
    for _ in 0..rng.usize(..4) {
        // Most of the grammar is at the ends of lines.
        let line_ends = Vec::from_iter(memchr::memchr2_iter(b'\r', b'\n', &bytes));
        let at = if rng.bool() {
            rng.choice(line_ends).unwrap()
        } else {
            rng.usize(..bytes.len())
        };
        let inserted = if rng.bool() { rng.choice(SPLICES).unwrap() } else { "" };
        bytes.splice(at..at + rng.usize(..2), inserted.bytes());
    }
    bytes
}

/// The targets of the requests that hyper finds.
async fn targets(bytes: &[u8]) -> Vec<String> {
    let targets = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&targets);
    let service = service_fn(move |request: Request<Incoming>| {
        seen.lock().push(request.uri().to_string());
        async move {
            let _ = request.into_body().collect().await;
            Ok::<_, Infallible>(Response::new(String::new()))
        }
    });
    let mut builder = builder(Duration::from_secs(60));
    builder.http1().timer(TokioTimer::new());
    let io = TokioIo::new(tokio::io::join(std::io::Cursor::new(bytes.to_vec()), tokio::io::sink()));
    let _ = builder.serve_connection(io, service).await;
    targets.lock().clone()
}

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().unwrap())
}

#[tokio::test]
async fn scan_agrees_with_hyper_on_fragments() {
    let seed = variable("WEIR_TEST_SEED").unwrap_or(1);
    let cases = variable("WEIR_TEST_CASES").unwrap_or(CASES);
    let mut rng = Rng::with_seed(seed);
    let mut later_cuts = 0;
    for _ in 0..cases {
        let bytes = connection(&mut rng);
        let visible = Vec::from_iter(bytes.iter().map(|byte| if *byte == b'#' { b'~' } else { *byte }));
        let mut scanner = Scanner::default();
        let found = Fragments::default();
        for piece in bytes.chunks(rng.usize(1..200)) {
            scanner.scan(piece, &found);
        }
        let served = targets(&bytes).await.len();
        for (number, target) in targets(&visible).await.iter().take(served).enumerate() {
            let mut request = Request::new(());
            found.mark(&mut request);
            let is_marked = request.extensions().get::<FragmentDropped>().is_some();
            let input = bytes.escape_ascii();
            assert_eq!(
                is_marked,
                target.contains('~'),
                "seed {seed}: request {number} of {input}"
            );
            later_cuts += u64::from(is_marked && number > 0);
        }
    }
    assert!(later_cuts > cases / 20, "few inputs got beyond their first request");
}
