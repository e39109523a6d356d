//! The server's side of a handshake.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
use rustls::server::{Acceptor, NoServerSessionStorage};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, copy, sink};
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;
use tokio_rustls::{Accept, LazyConfigAcceptor, StartHandshake, TlsAcceptor};

/// How many bytes are drained from a rejected client.
const LINGER_BYTES: u64 = 64 * 1024;
/// How long a refused client may take to close its side. It is shorter than any deadline of a handshake, so that the log has
/// the reason of the refusal.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

/// A resumed session would skip verification of the client's certificate, and could be renewed indefinitely.
pub(crate) fn disable_resumption(config: &mut ServerConfig) {
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
}

/// Does the handshake. A refused client gets the reason. The caller sets a deadline.
pub(crate) async fn accept<IO>(config: Arc<ServerConfig>, io: IO) -> io::Result<TlsStream<IO>>
where
    IO: AsyncRead + AsyncWrite + Unpin,
{
    finish(TlsAcceptor::from(config).accept(io)).await
}

/// Reads the client's first message, for a server that chooses its configuration by it.
pub(crate) async fn read_hello<IO: AsyncRead + AsyncWrite + Unpin>(io: IO) -> io::Result<StartHandshake<IO>> {
    let mut acceptor = LazyConfigAcceptor::new(Acceptor::default(), io);
    let start = (&mut acceptor).await;
    if let Some(refused) = acceptor.take_io() {
        drain_and_close(refused).await;
    }
    start
}

/// Completes a handshake that has begun.
pub(crate) async fn finish<IO: AsyncRead + AsyncWrite + Unpin>(accept: Accept<IO>) -> io::Result<TlsStream<IO>> {
    match accept.into_fallible().await {
        Ok(stream) => Ok(stream),
        Err((error, io)) => {
            drain_and_close(io).await;
            Err(error)
        }
    }
}

/// Closes a connection after draining it. With TLS 1.3, a client sends its request before its certificate is checked.
/// Closing with that request unread would reset the connection, and the client could miss the alert.
pub(crate) async fn drain_and_close(mut io: impl AsyncRead + AsyncWrite + Unpin) {
    let drain = async {
        io.shutdown().await?;
        copy(&mut io.take(LINGER_BYTES), &mut sink()).await
    };
    // The client may have disconnected, or may never do so.
    let _ = timeout(LINGER_TIMEOUT, drain).await;
}
