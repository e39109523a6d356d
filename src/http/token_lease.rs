//! Bounds how stale a node's copy of the simple tokens may be.
//!
//! A node that is paused or cut off misses revocations. So it honours simple tokens, and their links, only for a short time
//! after the cluster last confirmed its copy. The lease is not part of the policy, as each policy change wakes all live reads.

use std::ops::Range;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use weir_auth::{Login, Principal};
use weir_protocol::Fault;

/// How long a request waits for a renewal: longer than an election.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The time in which this node may rely on its simple tokens. Clones share it.
#[derive(Debug, Clone)]
pub struct TokenLease(watch::Sender<Range<Instant>>);

impl TokenLease {
    /// A lease that waits for its first renewal.
    #[must_use]
    pub fn lapsed() -> Self {
        let now = Instant::now();
        Self(watch::Sender::new(now..now))
    }

    /// Extends the lease. The policy must have the confirmed tokens already.
    pub fn renew(&self, until: Instant) {
        self.0.send_modify(|period| {
            let now = Instant::now();
            let start = if now < period.end { period.start } else { now };
            *period = start..until;
        });
    }

    /// Waits until the lease holds, if the login rests on a simple token. Check the login against the policy afterwards.
    ///
    /// # Errors
    /// When no renewal comes in time.
    pub async fn covers(&self, login: &Login) -> Result<(), Fault> {
        let holds = |period: &Range<Instant>| Instant::now() < period.end;
        if !matches!(login.principal, Principal::Token(..)) || holds(&self.0.borrow()) {
            return Ok(());
        }
        let mut periods = self.0.subscribe();
        // Boxed, so that the rare wait does not enlarge the future of every request.
        let renewed = Box::pin(timeout(RENEWAL_TIMEOUT, periods.wait_for(holds))).await;
        let reason = "this node cannot reach a majority, so it cannot tell whether the token was revoked";
        if renewed.is_err() {
            return Err(Fault::Unavailable(reason));
        }
        Ok(())
    }

    /// Whether the lease has held without a gap since `start`.
    pub(crate) fn has_held_since(&self, start: Instant) -> bool {
        let period = self.0.borrow();
        period.start <= start && Instant::now() < period.end
    }
}
