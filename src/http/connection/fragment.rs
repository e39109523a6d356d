//! Detects request targets with a `#` on HTTP/1.1.
//!
//! A request target has no fragment (RFC 9112 section 3.2). A client that sends one forgot to percent-encode a stream's
//! name. The HTTP parser silently drops the fragment, so the request would reach another stream. This module therefore
//! inspects the request lines in the raw bytes. It tracks the framing of the requests, so that it neither misses a line
//! after a body nor mistakes one within a body for a request.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use http::{Request, Version};
use parking_lot::Mutex;

/// The largest head of an HTTP/1.1 request, in bytes. It is also the size of hyper's read buffer.
pub(crate) const MAX_HEAD_BYTES: usize = 64 * 1024;

/// Marks a request whose target lost its fragment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FragmentDropped;

/// Tracks the requests in the bytes of one connection.
#[derive(Debug, Default)]
pub(crate) struct Scanner {
    next: Next,
    /// The beginning of a line whose end has not arrived.
    partial_line: Vec<u8>,
    /// How many request lines have arrived.
    requests: u64,
    /// How much has arrived of a head that is not complete.
    head_bytes: usize,
}

/// What the next bytes are.
#[derive(Debug, Clone, Copy, Default)]
enum Next {
    #[default]
    RequestLine,
    /// A header line. The value is the body that the earlier header lines announced.
    Header(Body),
    /// Data of a body: the number of bytes left, and whether it is a chunk.
    Data(u64, bool),
    ChunkSize,
    /// The line end after a chunk's data.
    ChunkEnd,
    Trailer,
    /// Malformed input: the parser refuses it and closes the connection.
    Invalid,
}

#[derive(Debug, Clone, Copy)]
enum Body {
    Sized(u64),
    Chunked,
}

/// The requests with a `#` on one connection.
#[derive(Debug, Default)]
pub(crate) struct Fragments {
    has_any: AtomicBool,
    /// How many requests were served.
    served: AtomicU64,
    /// The numbers of such requests that are still to be served. The parser's buffer bounds them.
    pending: Mutex<Vec<u64>>,
}

impl Scanner {
    /// The most bytes that the parser may get next. It checks its limit only on incomplete heads, so it would accept a longer
    /// one that a single read completes.
    pub(crate) fn max_read_bytes(&self) -> usize {
        let body_bytes = match self.next {
            Next::Data(left, _) => usize::try_from(left).unwrap_or(usize::MAX),
            _ => 0,
        };
        body_bytes
            .saturating_add(MAX_HEAD_BYTES.saturating_sub(self.head_bytes))
            .max(1)
    }

    /// Scans further bytes.
    pub(crate) fn scan(&mut self, mut bytes: &[u8], fragments: &Fragments) {
        while !bytes.is_empty() {
            if let Next::Data(left, is_chunk) = self.next {
                let taken = usize::try_from(left).map_or(bytes.len(), |left| left.min(bytes.len()));
                bytes = &bytes[taken..];
                self.next = after_data(left - taken as u64, is_chunk);
                continue;
            }
            if matches!(self.next, Next::Invalid) {
                return;
            }
            let end = memchr::memchr(b'\n', bytes);
            if matches!(self.next, Next::RequestLine | Next::Header(_)) {
                self.head_bytes += end.map_or(bytes.len(), |end| end + 1);
            }
            let Some(end) = end else {
                self.partial_line.extend_from_slice(bytes);
                if self.partial_line.len() > MAX_HEAD_BYTES {
                    self.partial_line = Vec::new();
                    self.next = Next::Invalid;
                }
                return;
            };
            let (line, rest) = bytes.split_at(end);
            if self.partial_line.is_empty() {
                self.scan_line(line, fragments);
            } else {
                let mut complete_line = std::mem::take(&mut self.partial_line);
                complete_line.extend_from_slice(line);
                self.scan_line(&complete_line, fragments);
            }
            bytes = rest.get(1..).unwrap_or_default();
        }
    }

    /// Scans one complete line, without its LF.
    fn scan_line(&mut self, line: &[u8], fragments: &Fragments) {
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        if line.is_empty() && matches!(self.next, Next::Header(_)) {
            self.head_bytes = 0;
        }
        self.next = match self.next {
            // The parser skips empty lines before a request.
            Next::RequestLine if line.is_empty() => Next::RequestLine,
            Next::RequestLine => {
                if has_fragment(line) {
                    fragments.add(self.requests);
                }
                self.requests += 1;
                Next::Header(Body::Sized(0))
            }
            Next::Header(Body::Sized(bytes)) if line.is_empty() => after_data(bytes, false),
            Next::Header(Body::Chunked) if line.is_empty() => Next::ChunkSize,
            Next::Header(body) => announced(line, body).map_or(Next::Invalid, Next::Header),
            Next::ChunkSize => match chunk_size(line) {
                Some(0) => Next::Trailer,
                Some(bytes) => Next::Data(bytes, true),
                None => Next::Invalid,
            },
            Next::ChunkEnd => Next::ChunkSize,
            Next::Trailer if line.is_empty() => Next::RequestLine,
            Next::Trailer => Next::Trailer,
            Next::Data(..) | Next::Invalid => Next::Invalid,
        };
    }
}

fn has_fragment(request_line: &[u8]) -> bool {
    let target = || request_line.split(|byte| *byte == b' ').nth(1).unwrap_or_default();
    memchr::memchr(b'#', request_line).is_some() && target().contains(&b'#')
}

fn after_data(left: u64, is_chunk: bool) -> Next {
    match (left, is_chunk) {
        (0, false) => Next::RequestLine,
        (0, true) => Next::ChunkEnd,
        _ => Next::Data(left, is_chunk),
    }
}

/// The body that the headers up to this line announce. `None` if its length is malformed. A transfer coding overrides
/// the length (RFC 9112 section 6.3).
fn announced(line: &[u8], body: Body) -> Option<Body> {
    if header_value(line, b"transfer-encoding").is_some() {
        return Some(Body::Chunked);
    }
    let (Body::Sized(_), Some(value)) = (body, header_value(line, b"content-length")) else {
        return Some(body);
    };
    let add_digit = |length: u64, byte: &u8| {
        length
            .checked_mul(10)?
            .checked_add(char::from(*byte).to_digit(10)?.into())
    };
    let digits = Some(value.trim_ascii()).filter(|digits| !digits.is_empty())?;
    digits.iter().try_fold(0, add_digit).map(Body::Sized)
}

/// The value in a header line, if the header has this name.
fn header_value<'a>(line: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    // No space may precede the colon, so its position rules out most other names without a comparison.
    let (start, rest) = line.split_at_checked(name.len())?;
    let value = rest.strip_prefix(b":")?;
    (start == name || start.eq_ignore_ascii_case(name)).then_some(value)
}

fn chunk_size(line: &[u8]) -> Option<u64> {
    let end = line.iter().position(|byte| !byte.is_ascii_hexdigit());
    let digits = line.get(..end.unwrap_or(line.len()))?;
    u64::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
}

impl Fragments {
    fn add(&self, request: u64) {
        self.pending.lock().push(request);
        self.has_any.store(true, Ordering::Relaxed);
    }

    /// Marks the request if its target had a fragment. Must see each of the connection's requests once, in order.
    pub(crate) fn mark<B>(&self, request: &mut Request<B>) {
        if request.version() == Version::HTTP_2 {
            return;
        }
        let number = self.served.fetch_add(1, Ordering::Relaxed);
        if self.has_any.load(Ordering::Relaxed) && self.remove(number) {
            request.extensions_mut().insert(FragmentDropped);
        }
    }

    /// Removes a request from the pending ones. Returns whether it was among them.
    fn remove(&self, number: u64) -> bool {
        let mut pending = self.pending.lock();
        let Some(index) = pending.iter().position(|request| *request == number) else {
            return false;
        };
        pending.remove(index);
        true
    }
}

#[cfg(test)]
mod fuzz;

#[cfg(test)]
mod tests {
    use super::*;

    /// Which of the connection's requests are marked.
    fn cut(pieces: &[&[u8]], requests: usize) -> Vec<bool> {
        let mut scanner = Scanner::default();
        let fragments = Fragments::default();
        for piece in pieces {
            scanner.scan(piece, &fragments);
        }
        assert_eq!(scanner.requests, requests as u64, "{pieces:?}");
        let mark = |_| {
            let mut request = Request::new(());
            fragments.mark(&mut request);
            request.extensions().get::<FragmentDropped>().is_some()
        };
        (0..requests).map(mark).collect()
    }

    const CUT: &str = "DELETE /v1/stream/a#b HTTP/1.1\r\nhost: h\r\n\r\n";

    #[test]
    fn scan_finds_fragment_across_any_split() {
        let whole = [
            "POST /v1/stream/a HTTP/1.1\r\nContent-Length: 5\r\n\r\nHello",
            CUT,
            "POST /v1/stream/a HTTP/1.1\r\ntransfer-encoding: chunked\r\ncontent-length: 3\r\n\r\n",
            "b;x=y\r\nHello\r\nWorl\r\n1\r\nd\r\n0\r\nsum: #\r\n\r\n",
            &CUT.replace("\r\n", "\n"),
            "\r\nGET /v1/stream/a HTTP/1.1\r\n\r\n",
        ]
        .concat();
        let marked = [false, true, false, true, false];
        for at in 0..whole.len() {
            let (left, right) = whole.as_bytes().split_at(at);
            assert_eq!(cut(&[left, right], 5), marked, "{at}");
        }
        let bytes: Vec<&[u8]> = whole.as_bytes().chunks(1).collect();
        assert_eq!(cut(&bytes, 5), marked);
        let long = format!("DELETE http://h/v1/stream/a#{} HTTP/1.1\r\n", "b".repeat(9000));
        assert_eq!(cut(&[long.as_bytes()], 1), [true]);
    }

    #[test]
    fn scan_ignores_hash_outside_target() {
        for text in [
            "DELETE /v1/stream/a HTTP/1.1\r\nx: #\r\n\r\n",
            "DELETE /v1/stream/a%23b HTTP/1.1\r\n\r\n",
            "DEL#TE /v1/stream/a HTTP/1.1\r\n\r\n",
            &format!(
                "POST /v1/stream/a HTTP/1.1\r\ncontent-length: {}\r\n\r\n{CUT}",
                CUT.len()
            ),
        ] {
            assert_eq!(cut(&[text.as_bytes()], 1), [false], "{text}");
        }
    }

    #[test]
    fn scan_stops_at_malformed_framing() {
        for text in ["content-length: -1\r\n\r\n", "transfer-encoding: chunked\r\n\r\nx\r\n"] {
            let text = format!("POST /v1/stream/a HTTP/1.1\r\n{text}{CUT}");
            assert_eq!(cut(&[text.as_bytes()], 1), [false], "{text}");
        }
    }
}
