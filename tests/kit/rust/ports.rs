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

/// Port 0: the system chooses one.
pub const ANY: &str = "127.0.0.1:0";

/// An address that no other test gets, also while nothing listens there.
pub fn own_address() -> String {
    format!("127.0.0.1:{}", port())
}

/// A free port of 127.0.0.1 that no other test gets, in any process, and no outgoing connection.
pub fn port() -> u16 {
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

/// Ports for three nodes, laid out as `weir dev --nodes 3` does. They are below the system's ephemeral range, so a
/// restarting node finds its own ports free.
#[derive(Debug)]
pub struct Ports {
    base: u16,
    /// Reserves the ports, so that no other test chooses the same ones.
    _claim: TcpListener,
}

/// The range of ports for three nodes, including the one before the base and the reservation.
const SPAN: u16 = 30;
const SPANS: u16 = 400;
const CLAIM: u16 = 5;

impl Ports {
    pub fn choose() -> Self {
        let start = fastrand::u16(..SPANS);
        for span in start..start + SPANS {
            let base = 8_001 + span % SPANS * SPAN;
            let bind = |port: u16| TcpListener::bind(("127.0.0.1", port));
            let Ok(claim) = bind(base + CLAIM) else { continue };
            let all = (0..3).flat_map(|node| [9, 10, 12].map(|port| base + node * 10 + port - 10));
            if all.map(bind).all(|bound| bound.is_ok()) {
                return Self { base, _claim: claim };
            }
        }
        panic!("no ports are free");
    }

    /// The client address of a node. Nodes count from 0.
    pub fn client(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.base + node as u16 * 10)
    }

    pub fn admin(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.base + node as u16 * 10 + 2)
    }

    /// Where other nodes connect.
    pub fn peer(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.base + node as u16 * 10 - 1)
    }

    /// The value for `--base-port`.
    pub fn base(&self) -> u16 {
        self.base
    }
}
