//! Ports that a test may leave and take again.

use std::net::TcpListener;
use std::ops::Range;
use std::sync::Mutex;

/// The system gives out ports above 32768 only, and clusters of three nodes have ports from 8001 on.
const FIRST: u16 = 2_000;
const BLOCKS: u16 = 120;
const BLOCK_PORTS: u16 = 50;

/// The ports of our range that browsers and `fetch` refuse to connect to: <https://fetch.spec.whatwg.org/#port-blocking>.
const BLOCKED: [u16; 15] = [
    2049, 3659, 4045, 4190, 5060, 5061, 6000, 6566, 6665, 6666, 6667, 6668, 6669, 6679, 6697,
];

/// A free port of 127.0.0.1 that no other test gets, in any process, and no outgoing connection.
pub(crate) fn port() -> u16 {
    static UNUSED: Mutex<Range<u16>> = Mutex::new(0..0);
    let mut unused = UNUSED.lock().unwrap();
    loop {
        if let Some(port) =
            unused.find(|port| !BLOCKED.contains(port) && TcpListener::bind(("127.0.0.1", *port)).is_ok())
        {
            return port;
        }
        *unused = claim_block();
    }
}

/// Claims a block of ports by listening on its first one until the process ends. Returns the others.
fn claim_block() -> Range<u16> {
    let start = fastrand::u16(..BLOCKS);
    for block in start..start + BLOCKS {
        let first = FIRST + block % BLOCKS * BLOCK_PORTS;
        if let Ok(claim) = TcpListener::bind(("127.0.0.1", first)) {
            std::mem::forget(claim);
            return first + 1..first + BLOCK_PORTS;
        }
    }
    panic!("no ports are free");
}
