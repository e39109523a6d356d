//! A server on a real socket, and a client that sends exactly the given bytes.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use http::HeaderMap;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use weir_http::{ConnectionLimits, FrontEnd, Settings, serve};

use crate::support::{Answer, Front};

/// Far longer than any step of a test takes, but short enough to stop a hanging test.
pub(crate) const PATIENCE: Duration = Duration::from_secs(20);

/// The short timeouts of [`Server::hurried`].
pub(crate) const HURRIED: Duration = Duration::from_millis(400);

/// How long a client may read nothing where stalls are tested. A busy machine may keep it from reading for seconds.
pub(crate) const STALLED: Duration = Duration::from_secs(5);

pub(crate) struct Server {
    pub(crate) front: Front,
    pub(crate) address: SocketAddr,
    pub(crate) task: JoinHandle<io::Result<()>>,
}

impl Server {
    /// A server with long timeouts.
    pub(crate) async fn start() -> Self {
        Self::with(Settings::default(), PATIENCE, PATIENCE * 2).await
    }

    /// A server with short timeouts for heads and bodies.
    pub(crate) async fn hurried() -> Self {
        let settings = Settings {
            request_timeout: HURRIED,
            ..Settings::default()
        };
        Self::with(settings, PATIENCE, HURRIED).await
    }

    pub(crate) async fn with(settings: Settings, drain: Duration, head: Duration) -> Self {
        let limits = ConnectionLimits {
            max_connections: usize::MAX,
            header_timeout: head,
            // Some tests let clients stall while others are served, which may take long on a busy machine.
            stall_timeout: PATIENCE * 10,
            drain_timeout: drain,
            tells_address: true,
        };
        Self::limited(settings, limits).await
    }

    /// A server with few connections.
    pub(crate) async fn crowded(front: Front, max_connections: usize) -> Self {
        let limits = ConnectionLimits {
            max_connections,
            header_timeout: PATIENCE * 2,
            stall_timeout: PATIENCE,
            drain_timeout: PATIENCE,
            tells_address: true,
        };
        let front_end = front.front_end.clone();
        Self::serve(front, front_end, limits).await
    }

    /// A server that soon cuts clients that do not read.
    pub(crate) async fn impatient(settings: Settings) -> Self {
        let limits = ConnectionLimits {
            max_connections: usize::MAX,
            header_timeout: PATIENCE * 2,
            stall_timeout: STALLED,
            drain_timeout: PATIENCE,
            tells_address: true,
        };
        Self::limited(settings, limits).await
    }

    async fn limited(settings: Settings, limits: ConnectionLimits) -> Self {
        let front = Front::with(settings);
        let front_end = front.front_end.clone();
        Self::serve(front, front_end, limits).await
    }

    /// A server that clients reach through another front end than the test itself.
    pub(crate) async fn over(front: Front, front_end: FrontEnd) -> Self {
        let limits = ConnectionLimits {
            max_connections: usize::MAX,
            header_timeout: PATIENCE * 2,
            stall_timeout: PATIENCE * 10,
            drain_timeout: PATIENCE,
            tells_address: true,
        };
        Self::serve(front, front_end, limits).await
    }

    async fn serve(front: Front, front_end: FrontEnd, limits: ConnectionLimits) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let served = serve(listener, None, front_end, front.shutdown.clone(), limits);
        Self {
            front,
            address,
            task: tokio::spawn(served),
        }
    }

    pub(crate) async fn connect(&self) -> Client {
        Client {
            stream: TcpStream::connect(self.address).await.unwrap(),
            buffer: Vec::new(),
        }
    }
}

/// One HTTP/1.1 connection.
pub(crate) struct Client {
    stream: TcpStream,
    buffer: Vec<u8>,
}

impl Client {
    pub(crate) async fn write(&mut self, bytes: impl AsRef<[u8]>) {
        self.stream.write_all(bytes.as_ref()).await.unwrap();
    }

    /// Sends a whole request.
    pub(crate) async fn request(&mut self, method: &str, target: &str, headers: &str, body: &str) {
        let length = body.len();
        let head = format!("{method} {target} HTTP/1.1\r\nhost: h\r\ncontent-length: {length}\r\n{headers}\r\n");
        self.write(head + body).await;
    }

    /// Closes the sending side.
    pub(crate) async fn finish(&mut self) {
        self.stream.shutdown().await.unwrap();
    }

    /// Receives a response's head.
    pub(crate) async fn head(&mut self) -> Answer {
        let end = loop {
            if let Some(at) = self.buffer.windows(4).position(|four| four == b"\r\n\r\n") {
                break at + 4;
            }
            assert!(self.more().await, "the connection ended within a head");
        };
        let head: Vec<u8> = self.buffer.drain(..end).collect();
        let head = String::from_utf8(head).unwrap();
        let mut lines = head.split("\r\n").take_while(|line| !line.is_empty());
        let status = lines.next().unwrap().split(' ').nth(1).unwrap().parse().unwrap();
        let mut headers = HeaderMap::new();
        for line in lines {
            let (name, value) = line.split_once(": ").unwrap();
            headers.append(http::HeaderName::try_from(name).unwrap(), value.parse().unwrap());
        }
        Answer {
            status,
            headers,
            body: bytes::Bytes::new(),
        }
    }

    /// Receives a response with a `Content-Length`.
    pub(crate) async fn response(&mut self) -> Answer {
        let mut response = self.head().await;
        let length: usize = response.header("content-length").parse().unwrap_or(0);
        while self.buffer.len() < length {
            assert!(self.more().await, "the connection ended within a body");
        }
        response.body = self.buffer.drain(..length).collect();
        response
    }

    /// Receives everything until the server closes the connection.
    pub(crate) async fn rest(&mut self) -> String {
        while self.more().await {}
        String::from_utf8(std::mem::take(&mut self.buffer)).unwrap()
    }

    /// Receives data up to and including `end`, which must come last.
    pub(crate) async fn until(&mut self, end: &str) -> String {
        while !self.buffer.ends_with(end.as_bytes()) {
            assert!(self.more().await, "the connection ended");
        }
        String::from_utf8(std::mem::take(&mut self.buffer)).unwrap()
    }

    /// Receives some data. Returns false at the end of the connection.
    async fn more(&mut self) -> bool {
        let read = timeout(PATIENCE, self.stream.read_buf(&mut self.buffer)).await;
        match read.expect("the server says nothing") {
            Ok(count) => count > 0,
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => false,
            Err(error) => panic!("{error}"),
        }
    }
}
