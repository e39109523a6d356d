//! Finds out who sends a request.

use std::sync::Arc;

use http::Method;
use http::request::Parts;
use tokio::sync::watch;
use weir_auth::{Credentials, Limiter, Login, Policy, link, token};
use weir_protocol::{Clock, Fault};

use crate::request::{self, Query};
use crate::response::bearer::{Challenge, bearer_token};
use crate::response::problem::Problem;

/// The policy in force, which may change at any time.
pub type Policies = watch::Receiver<Arc<Policy>>;

/// How requests log in, and how much each client may do.
#[derive(Clone)]
pub struct Logins {
    /// The policy.
    pub policies: Policies,
    /// `None` without limits.
    pub limiter: Option<Arc<Limiter>>,
}

/// Who sends a request. Each kind has limits of its own, so that clients behind one proxy do not use up each other's.
pub(crate) enum Caller {
    /// A client that has logged in, or is anonymous.
    Client(Arc<Login>),
    /// A client that appends with producer headers. The official `IdempotentProducer` never retries a 429, and loses that
    /// batch and all later ones. So the limits delay it instead, and keep-alives with it.
    Producer(Arc<Login>),
    /// A client that sends a bulk request. Its items count against the limits in its place.
    Bulk(Arc<Login>),
    /// A worker with a valid wake token, named by the subscription's owner. It is counted apart from the owner's other
    /// requests, so that reading a large backlog does not cost it its lease.
    Worker(String),
    /// Any client on a public path.
    Public,
    /// A client whose credentials were refused.
    Refused,
}

impl Caller {
    pub(crate) fn login(&self) -> Option<&Login> {
        match self {
            Self::Client(login) | Self::Producer(login) | Self::Bulk(login) => Some(login),
            Self::Worker(_) | Self::Public | Self::Refused => None,
        }
    }

    /// The name of the caller's account.
    pub(crate) fn name(&self, address: &str) -> String {
        match self {
            Self::Client(login) | Self::Producer(login) | Self::Bulk(login) => login.client(address),
            Self::Worker(owner) => format!("workers of {owner}"),
            Self::Public => format!("public {address}"),
            Self::Refused => format!("refused {address}"),
        }
    }
}

pub(super) fn seconds(clock: &dyn Clock) -> u64 {
    clock.now().as_millis() / 1000
}

/// Checks a request's credentials. A request that has none and may do nothing is refused, too.
pub(crate) fn authenticate(policies: &Policies, clock: &dyn Clock, request: &Parts) -> Result<Login, Problem> {
    // A repeated or unreadable header is a malformed request, not a wrong token.
    request::header(&request.headers, "authorization")?;
    let query = Query::of(&request.uri);
    let link = match request.method {
        Method::GET | Method::HEAD => query.one(link::PARAMETER)?,
        _ => None,
    };
    // A path that names no stream gets the empty name, for which no link is valid.
    let stream = link.and_then(|_| request::stream_name(&request.uri).ok());
    let credentials = Credentials {
        bearer: bearer_token(&request.headers),
        link: link.map(|link| (link, stream.as_ref().map_or("", |stream| stream.as_str()))),
    };
    let login = policies.borrow().authenticate(credentials, seconds(clock));
    let login = login.map_err(|error| Problem::challenge(Challenge::InvalidToken, &error))?;
    if !login.is_known() && login.grants.is_empty() {
        return Err(Fault::LoginNeeded.into());
    }
    Ok(login)
}

/// Whether the credentials are a simple token or one of its links, which a node knows only if it is up to date.
pub(crate) fn has_simple_token(request: &Parts) -> bool {
    let has_link = || matches!(Query::of(&request.uri).one(link::PARAMETER), Ok(Some(_)));
    bearer_token(&request.headers).and_then(token::name_of).is_some() || has_link()
}
