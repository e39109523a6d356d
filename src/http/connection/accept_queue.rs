//! Accepts the last clients of a listener before it closes.
//!
//! The kernel completes TCP handshakes by itself, so clients may have sent requests before the server accepts their
//! connections. Closing the listener would reset all of these connections. So this module first blocks new handshakes in
//! the kernel, and then accepts the connections that are left.

use std::io;
use std::time::Duration;
use std::{net, thread};

use tokio::net::{TcpListener, TcpStream};

/// At shutdown, the time for handshakes that the kernel is completing on another processor. It is short, because a client
/// that connects meanwhile loses a second.
const LAST_HANDSHAKES_TIME: Duration = Duration::from_micros(200);

/// Makes the kernel ignore new connection attempts. These clients retry after a second, when the port is closed, and are
/// then refused.
#[cfg(any(target_os = "linux", target_os = "android"))]
fn block_handshakes(listener: &net::TcpListener) -> io::Result<()> {
    use socket2::{SockFilter, SockRef};

    // Classic BPF, applied to the TCP header. Byte 13 has the flags: the filter drops segments with SYN and without ACK.
    const LOAD_BYTE: u16 = 0x30;
    const AND: u16 = 0x54;
    const JUMP_IF_EQUAL: u16 = 0x15;
    const RETURN: u16 = 0x06;
    const SYN: u32 = 0x02;
    const ACK: u32 = 0x10;
    SockRef::from(listener).attach_filter(&[
        SockFilter::new(LOAD_BYTE, 0, 0, 13),
        SockFilter::new(AND, 0, 0, SYN | ACK),
        SockFilter::new(JUMP_IF_EQUAL, 0, 1, SYN),
        SockFilter::new(RETURN, 0, 0, 0),
        SockFilter::new(RETURN, 0, 0, u32::MAX),
    ])
}

/// Not supported on other systems: a client that connects just before the listener closes is cut off.
#[cfg(not(any(target_os = "linux", target_os = "android")))]
fn block_handshakes(_: &net::TcpListener) -> io::Result<()> {
    Ok(())
}

/// The connections that are still to be accepted. Dropping this closes the listener.
pub(crate) struct AcceptQueue(net::TcpListener);

impl AcceptQueue {
    pub(crate) fn of(listener: TcpListener) -> io::Result<Self> {
        // The runtime's listener would report an empty queue until the runtime has polled the socket.
        let listener = listener.into_std()?;
        match block_handshakes(&listener) {
            // A blocking pause, so that this thread does not start other work, which might take long.
            Ok(()) => thread::sleep(LAST_HANDSHAKES_TIME),
            Err(error) => tracing::debug!(%error, "clients that connect during shutdown may be reset"),
        }
        Ok(Self(listener))
    }
}

impl Iterator for AcceptQueue {
    type Item = TcpStream;

    fn next(&mut self) -> Option<TcpStream> {
        loop {
            let accepted = self.0.accept().and_then(|(stream, _)| {
                stream.set_nonblocking(true)?;
                TcpStream::from_std(stream)
            });
            match accepted {
                Ok(stream) => return Some(stream),
                // This client has disconnected. Others may follow in the queue.
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(_) => return None,
            }
        }
    }
}
