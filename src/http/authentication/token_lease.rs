//! Bounds how stale a node's copy of the simple tokens may be.
//!
//! A node that is paused or cut off misses revocations. So it honours simple tokens, and their links, only for a short time
//! after the cluster last confirmed its copy. The lease is not part of the policy, as each policy change wakes all live reads.

use std::ops::Range;
use std::time::Duration;

use http::request::Parts;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use weir_auth::{Login, Principal};
use weir_protocol::Fault;
use weir_protocol::reason::FaultReason;

use super::login::has_simple_token;

/// How long a request waits for a renewal: longer than an election.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The time in which this node may rely on its simple tokens. Clones share it.
#[derive(Debug, Clone)]
pub struct TokenLease(watch::Sender<State>);

#[derive(Debug)]
struct State {
    period: Range<Instant>,
    expects_renewal: bool,
}

impl State {
    fn holds(&self) -> bool {
        Instant::now() < self.period.end
    }
}

impl TokenLease {
    /// A lease that waits for its first renewal.
    #[must_use]
    pub fn lapsed() -> Self {
        let now = Instant::now();
        Self(watch::Sender::new(State {
            period: now..now,
            expects_renewal: true,
        }))
    }

    /// Extends the lease. The policy must have the confirmed tokens already.
    pub fn renew(&self, until: Instant) {
        self.0.send_modify(|state| {
            let start = if state.holds() {
                state.period.start
            } else {
                Instant::now()
            };
            state.period = start..until;
            state.expects_renewal = true;
        });
    }

    /// Says whether the next renewal is worth waiting for. If not, requests fail as soon as the lease has lapsed, so that their
    /// clients try another node.
    pub fn expect_renewal(&self, is_expected: bool) {
        self.0.send_modify(|state| state.expects_renewal = is_expected);
    }

    /// Waits until the lease holds, if the login rests on a simple token. Check the login against the policy afterwards.
    ///
    /// # Errors
    /// When no renewal comes in time.
    pub async fn check(&self, login: &Login) -> Result<(), Fault> {
        if !matches!(login.principal, Principal::Token(..)) || self.holds() {
            return Ok(());
        }
        self.renewed().await
    }

    /// Checks that a failed login may be answered with 401, which clients take as final. `logs_in` repeats the login.
    ///
    /// # Errors
    /// If this node may have missed the creation of the request's token, so that the client should retry.
    pub async fn check_failed_login(&self, request: &Parts, logs_in: impl FnOnce() -> bool) -> Result<(), Fault> {
        if self.holds() || !has_simple_token(request) {
            return Ok(());
        }
        self.renewed().await?;
        if logs_in() {
            return Err(FaultReason::TokenIsNew.fault());
        }
        Ok(())
    }

    pub(crate) fn holds(&self) -> bool {
        self.0.borrow().holds()
    }

    pub(crate) async fn renewed(&self) -> Result<(), Fault> {
        let mut states = self.0.subscribe();
        let decided = states.wait_for(|state| state.holds() || !state.expects_renewal);
        // Boxed, so that the rare wait does not enlarge the future of every request.
        let renewed = Box::pin(timeout(RENEWAL_TIMEOUT, decided)).await;
        if !matches!(renewed, Ok(Ok(state)) if state.holds()) {
            return Err(FaultReason::TokensAreStale.fault());
        }
        Ok(())
    }

    /// Whether the lease has held without a gap since `start`.
    pub(crate) fn has_held_since(&self, start: Instant) -> bool {
        let state = self.0.borrow();
        state.period.start <= start && state.holds()
    }
}
