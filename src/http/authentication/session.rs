//! A request's login: its rights, its limits, and its end when it expires or is revoked.

use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use http::HeaderValue;
use http::header::{CACHE_CONTROL, VARY};
use tokio::sync::watch;
use tokio::time::sleep;
use weir_auth::{LimitReached, Limiter, LiveRead, Login, Range, Right, Use};
use weir_budget::Client;
use weir_protocol::error::ClientLimit;
use weir_protocol::{Clock, Fault};

use super::login::{Caller, Logins, Policies, seconds};
use crate::response::errors::limit_reached;

/// The longest interval between checks of a live read's login. A change of the policy triggers a check as well.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(3600);

/// A request's login, and the state needed to check that it is still valid.
pub(crate) struct Session {
    login: Arc<Login>,
    policies: Policies,
    clock: Arc<dyn Clock>,
    limiter: Option<Arc<Limiter>>,
    /// The client's name for the limiter.
    client: String,
    /// For a producer's write, how long the limits delay it. They do not refuse it after that.
    delay: Option<Duration>,
}

impl Session {
    /// Counts a request against its caller's limit. Only a caller with a login has rights.
    pub(crate) fn open(
        logins: &Logins,
        clock: &Arc<dyn Clock>,
        caller: Caller,
        account: &Client,
    ) -> Result<Self, Fault> {
        let client = limited_as(&caller, account);
        let delay = match (&caller, &logins.limiter) {
            (Caller::Producer(_), Some(limiter)) => {
                let delay = limiter.enqueue(&client);
                Some(delay.map_err(|reached| limit_reached(ClientLimit::Requests, reached))?)
            }
            _ => None,
        };
        let is_counted = delay.is_some() || matches!(caller, Caller::Bulk(_));
        let (login, policies) = match caller {
            Caller::Client(login) | Caller::Producer(login) | Caller::Bulk(login) => (login, logins.policies.clone()),
            _ => (Arc::new(Login::of_nobody()), no_policies()),
        };
        let session = Self {
            login,
            policies,
            clock: Arc::clone(clock),
            limiter: logins.limiter.clone(),
            client,
            delay,
        };
        if !is_counted {
            session.spend(Use::Request)?;
        }
        Ok(session)
    }

    /// How long the request must wait for the rate limiter, if at all.
    pub(crate) fn delay(&self) -> Option<Duration> {
        self.delay.filter(|delay| !delay.is_zero())
    }

    /// What the login allows.
    pub(crate) fn login(&self) -> &Login {
        &self.login
    }

    /// The login, for the items of a bulk request.
    pub(crate) fn shared_login(&self) -> Arc<Login> {
        Arc::clone(&self.login)
    }

    /// Checks whether the login holds and has `right` on the stream `name`.
    pub(crate) fn require(&self, right: Right, name: &str) -> Result<(), Fault> {
        self.require_any(&[right], name)
    }

    /// Checks whether the login holds and has at least one of `rights` on the stream `name`.
    pub(crate) fn require_any(&self, rights: &[Right], name: &str) -> Result<(), Fault> {
        self.check()?;
        if rights.iter().any(|right| self.login.grants.allow(*right, name)) {
            return Ok(());
        }
        match rights.first() {
            Some(right) => Err(self.lacks(*right)),
            None => Err(Fault::LoginNeeded),
        }
    }

    /// Checks whether the login holds and has `right` on all streams at and below `path`.
    pub(crate) fn require_below(&self, right: Right, path: &str) -> Result<(), Fault> {
        self.check()?;
        if self.login.grants.allow_below(right, path) {
            Ok(())
        } else {
            Err(self.lacks(right))
        }
    }

    /// Checks whether the login holds.
    pub(crate) fn check(&self) -> Result<(), Fault> {
        match (self.has_ended(), self.login.is_known()) {
            (false, _) => Ok(()),
            (true, true) => Err(Fault::LoginEnded),
            (true, false) => Err(Fault::LoginNeeded),
        }
    }

    fn lacks(&self, right: Right) -> Fault {
        if !self.login.is_known() {
            return Fault::LoginNeeded;
        }
        Fault::Forbidden {
            right: right.word(),
            hint: self.login.hint().map(|hint| hint.to_string()),
        }
    }

    /// The names on which the login has `right`, for lists.
    pub(crate) fn ranges(&self, right: Right) -> Result<Vec<Range>, Fault> {
        self.check()?;
        let ranges = self.login.grants.ranges(right);
        if ranges.is_empty() {
            // Any name will do: the login has the right nowhere.
            self.require(right, "")?;
        }
        Ok(ranges)
    }

    /// Counts what the client does, and refuses it beyond a limit.
    pub(crate) fn spend(&self, what: Use) -> Result<(), Fault> {
        let Some(limiter) = &self.limiter else { return Ok(()) };
        let limit = match what {
            Use::Request => ClientLimit::Requests,
            Use::Bytes(_) => ClientLimit::Bytes,
            Use::Create => ClientLimit::Creates,
        };
        limiter
            .spend(&self.client, what)
            .map_err(|reached| limit_reached(limit, reached))
    }

    /// Counts a chunk of the body, after `counted` bytes. Only the first one can be refused, and not that of a producer.
    pub(crate) fn count_body(&self, counted: u64, bytes: u64) -> Result<(), LimitReached> {
        match &self.limiter {
            Some(limiter) if counted == 0 && self.delay.is_none() => {
                limiter.spend(&self.client, Use::Bytes(bytes))?;
            }
            Some(limiter) => limiter.charge_more(&self.client, counted, bytes),
            None => {}
        }
        Ok(())
    }

    /// Counts bytes that a live read sends in any case.
    pub(crate) fn charge(&self, bytes: u64) {
        if let Some(limiter) = &self.limiter {
            limiter.charge(&self.client, bytes);
        }
    }

    /// How long the client has to wait until it may read again.
    pub(crate) fn read_delay(&self) -> Duration {
        let limiter = self.limiter.as_ref();
        limiter.map_or(Duration::ZERO, |limiter| limiter.pause(&self.client))
    }

    /// Refuses a client that is beyond its byte limit.
    pub(crate) fn check_bytes(&self) -> Result<(), Fault> {
        let wait = self.read_delay();
        // The limits delay a producer's write instead.
        if wait.is_zero() || self.delay.is_some() {
            return Ok(());
        }
        Err(limit_reached(ClientLimit::Bytes, LimitReached::lasting(wait)))
    }

    /// Counts a live read for as long as the result exists.
    pub(crate) fn begin_live_read(&self) -> Result<Option<LiveRead>, Fault> {
        match &self.limiter {
            Some(limiter) => limiter
                .begin_live_read(&self.client)
                .map(Some)
                .map_err(|reached| limit_reached(ClientLimit::LiveReads, reached)),
            None => Ok(None),
        }
    }

    /// Whether the login has expired, or was revoked or changed.
    pub(crate) fn has_ended(&self) -> bool {
        !self.policies.borrow().still_holds(&self.login, seconds(&*self.clock))
    }

    /// Whether the login was revoked or changed, regardless of its expiry.
    pub(crate) fn is_revoked(&self) -> bool {
        !self.policies.borrow().still_holds(&self.login, 0)
    }

    /// Returns when [`Session::has_ended`] is true.
    pub(crate) async fn ended(&self) {
        let mut policies = self.policies.clone();
        loop {
            policies.mark_unchanged();
            if self.has_ended() {
                return;
            }
            let left = self
                .login
                .expires_at
                .map(|end| end.saturating_sub(seconds(&*self.clock)));
            // The cluster's clock may run differently from this machine's, so check again periodically.
            let left = Duration::from_secs(left.unwrap_or(u64::MAX).max(1)).min(MAX_CHECK_INTERVAL);
            tokio::select! {
                Ok(()) = policies.changed() => {}
                () = sleep(left) => {}
            }
        }
    }

    /// Keeps shared caches from storing a response to an authenticated client.
    pub(crate) fn make_private(&self, response: &mut Response) {
        if !self.login.is_known() {
            return;
        }
        let headers = response.headers_mut();
        // Another user may log in with the same browser.
        headers.append(VARY, HeaderValue::from_static("authorization"));
        let current = headers.get(CACHE_CONTROL).and_then(|value| value.to_str().ok());
        let private = match current {
            Some(current) if current.contains("no-store") || current.contains("private") => return,
            Some(current) if current.starts_with("public") => current.replacen("public", "private", 1),
            Some(current) => format!("private, {current}"),
            None => "private".to_owned(),
        };
        if let Ok(private) = HeaderValue::try_from(private) {
            headers.insert(CACHE_CONTROL, private);
        }
    }
}

/// The name under which the limits count a caller. Behind a proxy, all pages have one address, so links are told apart by their
/// streams as well. Their account stays one: whoever has a token could otherwise pose as a crowd, and take everybody's memory.
fn limited_as(caller: &Caller, account: &Client) -> String {
    if let Caller::Client(login) = caller
        && let Some(stream) = login.linked_stream()
    {
        return format!("{} {stream}", account.name());
    }
    account.name().to_owned()
}

/// The policy that allows nothing, for ever.
fn no_policies() -> Policies {
    let (_, policies) = watch::channel(Arc::default());
    policies
}
