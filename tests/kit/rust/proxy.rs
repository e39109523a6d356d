//! An HTTP/1.1 proxy that breaks, stalls and loses responses. It serves one request per connection.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

/// What happens to a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    Passes,
    /// The connection breaks before the server has the request.
    RequestLost,
    /// The server executes it, and the connection breaks.
    ResponseLost,
    /// The connection breaks after this many hundredths of the response's body.
    Breaks(usize),
    /// As `Breaks`, but the connection stays open and silent.
    Stalls(usize),
    /// The proxy responds with this status and S3 error code.
    Refused(u16, &'static str),
}

/// Decides by a request's head. It runs on the connection's thread, so it may hold the request up.
pub trait Decide: Fn(&str) -> Fate + Send + Sync + 'static {}

impl<F: Fn(&str) -> Fate + Send + Sync + 'static> Decide for F {}

pub struct Proxy {
    pub url: String,
    is_stopped: Arc<AtomicBool>,
}

impl Proxy {
    pub fn start(server_url: &str, decide: impl Decide) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let shared = Arc::new((server_url.trim_start_matches("http://").to_owned(), decide));
        let is_stopped = Arc::new(AtomicBool::new(false));
        let stops = Arc::clone(&is_stopped);
        thread::spawn(move || {
            for client in listener
                .incoming()
                .flatten()
                .take_while(|_| !stops.load(Ordering::SeqCst))
            {
                let shared = Arc::clone(&shared);
                thread::spawn(move || serve(client, &shared.0, &shared.1));
            }
        });
        Self { url, is_stopped }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::SeqCst);
        let _ = TcpStream::connect(self.url.trim_start_matches("http://"));
    }
}

fn serve(mut client: TcpStream, server: &str, decide: &impl Decide) -> io::Result<()> {
    let (mut reader, mut head) = (BufReader::new(client.try_clone()?), String::new());
    while !head.ends_with("\r\n\r\n") {
        if reader.read_line(&mut head)? == 0 {
            return Ok(());
        }
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
    let fate = decide(&head);
    // A failed test shows this.
    println!("{fate:?}: {}", head.lines().next().unwrap_or_default());
    if fate == Fate::RequestLost {
        return Ok(());
    }
    reader.read_exact(&mut body)?;
    if let Fate::Refused(status, code) = fate {
        let error = format!("<Error><Code>{code}</Code></Error>");
        let head = format!(
            "HTTP/1.1 {status} Refused\r\nconnection: close\r\ncontent-length: {}",
            error.len()
        );
        return write!(client, "{head}\r\n\r\n{error}");
    }
    let (mut server, mut response) = (TcpStream::connect(server)?, Vec::new());
    server.write_all(head.replacen("\r\n", "\r\nconnection: close\r\n", 1).as_bytes())?;
    server.write_all(&body)?;
    server.read_to_end(&mut response)?;
    let body_start = response
        .windows(4)
        .position(|bytes| bytes == b"\r\n\r\n")
        .map_or(0, |end| end + 4);
    let sent = match fate {
        Fate::ResponseLost => 0,
        Fate::Breaks(share) | Fate::Stalls(share) => body_start + (response.len() - body_start) * share / 100,
        _ => response.len(),
    };
    client.write_all(&response[..sent])?;
    if matches!(fate, Fate::Stalls(_)) {
        io::copy(&mut reader, &mut io::sink())?;
    }
    Ok(())
}
