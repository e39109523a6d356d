//! A persistent HTTP/1.1 connection.
//!
//! It is simpler than a general client. It sends requests as they are, keeps only the response headers that the caller
//! needs, and passes on the body as it arrives. An operation mostly takes one write and one read.

use std::io;

use super::chunked::{Chunked, Malformed};
use super::stream::Stream;

/// Largest head of a response.
const MAX_HEAD_BYTES: usize = 16 * 1024;
const MAX_HEADERS: usize = 64;

/// A connection with its read buffer.
#[derive(Debug)]
pub(super) struct Connection {
    stream: Stream,
    /// The first `filled` bytes were read, and the first `used` of them processed.
    buffer: Box<[u8]>,
    used: usize,
    filled: usize,
}

/// What the head of a response says about its body and the connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct Head {
    pub(super) status: u16,
    framing: Framing,
    /// Whether the server closes the connection after the response.
    pub(super) closes: bool,
}

/// What marks the end of a body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Framing {
    Length(u64),
    Chunked,
    /// The end of the connection.
    Close,
}

/// Why a connection cannot be used any more.
#[derive(Debug)]
pub(super) enum Broken {
    /// The server closed it instead of responding.
    Closed,
    /// A system call failed.
    Io(io::ErrorKind),
    /// The response is not valid HTTP.
    Malformed,
}

impl From<io::Error> for Broken {
    fn from(error: io::Error) -> Self {
        Self::Io(error.kind())
    }
}

impl From<Malformed> for Broken {
    fn from(Malformed: Malformed) -> Self {
        Self::Malformed
    }
}

impl Connection {
    /// Connects to a host and port. One read returns at most `buffer_bytes`.
    pub(super) async fn open(address: &str, buffer_bytes: usize) -> io::Result<Self> {
        Ok(Self {
            stream: Stream::open(address).await?,
            buffer: vec![0; buffer_bytes.max(MAX_HEAD_BYTES)].into(),
            used: 0,
            filled: 0,
        })
    }

    /// Sends a request and receives the response. Passes each header to `on_header`, and the body to `on_body` as it arrives.
    pub(super) async fn exchange(
        &mut self,
        request: &[u8],
        on_header: impl FnMut(&str, &[u8]),
        on_body: impl FnMut(&[u8]),
    ) -> Result<Head, Broken> {
        self.send(request).await?;
        let head = self.head(on_header).await?;
        self.body(&head, on_body).await?;
        Ok(head)
    }

    /// Sends a request.
    pub(super) async fn send(&mut self, request: &[u8]) -> Result<(), Broken> {
        Ok(self.stream.write_all(request).await?)
    }

    /// Receives the head of a response.
    pub(super) async fn head(&mut self, mut on_header: impl FnMut(&str, &[u8])) -> Result<Head, Broken> {
        loop {
            // Parsed from the beginning each time, as a head rarely arrives in parts.
            if self.filled > self.used
                && let Some((bytes, head)) = parse_head(&self.buffer[self.used..self.filled], &mut on_header)?
            {
                self.used += bytes;
                // Informational responses such as 100 precede the real one.
                if head.status >= 200 {
                    return Ok(head);
                }
            } else {
                self.fill().await?;
            }
        }
    }

    /// Receives the body of a response, in pieces.
    pub(super) async fn body(&mut self, head: &Head, mut on_body: impl FnMut(&[u8])) -> Result<(), Broken> {
        let take_all = |piece: &[u8]| {
            on_body(piece);
            true
        };
        self.body_while(head, take_all).await
    }

    /// Receives the body of a response, in pieces, until `on_body` returns false. After that the connection cannot be used
    /// any more.
    pub(super) async fn body_while(
        &mut self,
        head: &Head,
        mut on_body: impl FnMut(&[u8]) -> bool,
    ) -> Result<(), Broken> {
        match head.framing {
            Framing::Length(length) => self.sized(length, on_body).await,
            Framing::Chunked => {
                let mut chunked = Chunked::default();
                let mut more = true;
                while more && !chunked.is_complete() {
                    if self.used == self.filled {
                        self.fill().await?;
                    }
                    self.used += chunked.read(&self.buffer[self.used..self.filled], |piece| more &= on_body(piece))?;
                }
                Ok(())
            }
            Framing::Close => loop {
                if !on_body(&self.buffer[self.used..self.filled]) {
                    return Ok(());
                }
                self.used = self.filled;
                match self.fill().await {
                    Ok(()) => {}
                    Err(Broken::Closed) => return Ok(()),
                    Err(broken) => return Err(broken),
                }
            },
        }
    }

    async fn sized(&mut self, length: u64, mut on_body: impl FnMut(&[u8]) -> bool) -> Result<(), Broken> {
        let mut left = length;
        let mut more = true;
        while more && left > 0 {
            if self.used == self.filled {
                self.fill().await?;
            }
            let available = self.filled - self.used;
            let piece = usize::try_from(left).map_or(available, |left| left.min(available));
            more = on_body(&self.buffer[self.used..self.used + piece]);
            self.used += piece;
            left -= piece as u64;
        }
        Ok(())
    }

    /// Reads more bytes into the buffer, after the unprocessed ones.
    async fn fill(&mut self) -> Result<(), Broken> {
        self.buffer.copy_within(self.used..self.filled, 0);
        self.filled -= self.used;
        self.used = 0;
        if self.filled == self.buffer.len() {
            // Only an oversized head can fill the buffer.
            return Err(Broken::Malformed);
        }
        match self.stream.read(&mut self.buffer[self.filled..]).await? {
            0 => Err(Broken::Closed),
            bytes => {
                self.filled += bytes;
                Ok(())
            }
        }
    }
}

/// Parses the head at the beginning of `bytes` and returns it with its length; `None` while it is incomplete.
fn parse_head(bytes: &[u8], on_header: &mut impl FnMut(&str, &[u8])) -> Result<Option<(usize, Head)>, Broken> {
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut response = httparse::Response::new(&mut headers);
    let Ok(parsed) = response.parse(bytes) else {
        return Err(Broken::Malformed);
    };
    let (httparse::Status::Complete(length), Some(status)) = (parsed, response.code) else {
        return Ok(None);
    };
    let mut framing = if status < 200 || matches!(status, 204 | 304) {
        Framing::Length(0)
    } else {
        Framing::Close
    };
    let mut closes = false;
    for header in response.headers.iter() {
        let has_name = |name: &str| header.name.eq_ignore_ascii_case(name);
        if has_name("content-length") && !matches!(status, 204 | 304) {
            framing = Framing::Length(number(header.value).ok_or(Broken::Malformed)?);
        } else if has_name("transfer-encoding") {
            framing = Framing::Chunked;
        } else if has_name("connection") {
            closes = header.value.eq_ignore_ascii_case(b"close");
        } else {
            on_header(header.name, header.value);
        }
    }
    closes |= framing == Framing::Close;
    Ok(Some((
        length,
        Head {
            status,
            framing,
            closes,
        },
    )))
}

fn number(digits: &[u8]) -> Option<u64> {
    std::str::from_utf8(digits).ok()?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    /// Receives these bytes in two parts, split at `cut`. Returns status, headers and body.
    async fn response(bytes: &'static [u8], cut: usize) -> Result<(u16, String, Vec<u8>), Broken> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = tokio::spawn(async move {
            let (mut socket, _) = listener.accept().await.unwrap();
            socket.set_nodelay(true).unwrap();
            let mut request = [0; 3];
            socket.read_exact(&mut request).await.unwrap();
            socket.write_all(&bytes[..cut]).await.unwrap();
            tokio::task::yield_now().await;
            socket.write_all(&bytes[cut..]).await.unwrap();
        });
        let mut connection = Connection::open(&address, 0).await.unwrap();
        let mut seen = String::new();
        let mut body = Vec::new();
        let on_header = |name: &str, value: &[u8]| seen += &format!("{name}={} ", String::from_utf8_lossy(value));
        let head = connection
            .exchange(b"GET", on_header, |piece| body.extend_from_slice(piece))
            .await;
        server.await.unwrap();
        Ok((head?.status, seen, body))
    }

    #[tokio::test]
    async fn response_parses_at_any_split() {
        let responses: [(&[u8], u16, &str, &[u8]); 5] = [
            (
                b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\nx: y\r\n\r\nhello",
                200,
                "x=y ",
                b"hello",
            ),
            (b"HTTP/1.1 204 No Content\r\n\r\n", 204, "", b""),
            (
                b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 201 Created\r\ncontent-length: 0\r\n\r\n",
                201,
                "",
                b"",
            ),
            (
                b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\nA;x=1\r\n0123456789\r\n0\r\n\r\n",
                200,
                "",
                b"abc0123456789",
            ),
            (
                b"HTTP/1.1 500 No\r\nconnection: close\r\n\r\nall of it",
                500,
                "",
                b"all of it",
            ),
        ];
        for (bytes, status, seen, body) in responses {
            for cut in 0..bytes.len() {
                let (got, headers, read) = response(bytes, cut).await.unwrap();
                assert_eq!(
                    (got, headers.as_str(), read.as_slice()),
                    (status, seen, body),
                    "cut at {cut}"
                );
            }
        }
    }

    #[tokio::test]
    async fn malformed_or_truncated_response_fails() {
        let bytes: [&[u8]; 4] = [
            b"SSH-2.0-OpenSSH\r\n",
            b"HTTP/1.1 200 OK\r\nContent-Length: many\r\n\r\n",
            b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nxyz\r\n",
            b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nab\r\n",
        ];
        for bytes in bytes {
            assert!(matches!(response(bytes, 0).await, Err(Broken::Malformed)));
        }
        let short = response(b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhell", 0).await;
        assert!(matches!(short, Err(Broken::Closed)));
    }
}
