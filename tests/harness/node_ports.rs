//! Ports for a cluster, laid out as `weir dev --nodes 3` does.

use std::net::TcpListener;

/// Ports for three nodes. They are below the system's ephemeral range, so a restarting node finds its own ports free.
#[derive(Debug)]
pub(crate) struct Ports {
    base: u16,
    /// Reserves the ports, so that no other test chooses the same ones.
    _claim: TcpListener,
}

/// The range of ports for three nodes, including the one before the base and the reservation.
const SPAN: u16 = 30;
const SPANS: u16 = 400;
const CLAIM: u16 = 5;

impl Ports {
    pub(crate) fn choose() -> Self {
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
    pub(crate) fn client(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.base + node as u16 * 10)
    }

    pub(crate) fn admin(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.base + node as u16 * 10 + 2)
    }

    /// Where other nodes connect.
    pub(crate) fn peer(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.base + node as u16 * 10 - 1)
    }

    /// The value for `--base-port`.
    pub(crate) fn base(&self) -> u16 {
        self.base
    }
}
