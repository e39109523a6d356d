//! State shared by all handlers.

use std::hash::{BuildHasher, RandomState};
use std::ops::Deref;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::Semaphore;
use weir_auth::{Right, Use};
use weir_protocol::{Clock, Create, Fault, StreamName, Streams, cursor};
use weir_subscription::Subscriptions;

use crate::body::Allowance;
use crate::budget::Budget;
use crate::catch_up::{DamagedStreams, ResponseLimit};
use crate::compat::Compat;
use crate::connection::shutdown::ShutdownSignal;
use crate::cors::Cors;
use crate::guard::{self, Guard};
use crate::limits::{COMPRESSOR_SHARES, JSON_SPLITS};
use crate::live::broadcast::SubscriberGroups;
use crate::live::read_cache::ReadCache;
use crate::login::Session;
use crate::public_url::PublicUrl;
use crate::request_metrics::RequestMetrics;
use crate::settings::Settings;
use crate::subscription_guard::SubscriptionGuard;
use crate::token_lease::TokenLease;

/// What a request works with: the streams as far as its login allows, and the state shared by all requests.
pub(crate) struct App {
    pub(crate) streams: Arc<dyn Streams>,
    /// `None` without logins.
    session: Option<Arc<Session>>,
    common: Arc<Common>,
}

/// State shared by all requests of one front end.
pub(crate) struct Common {
    /// All streams, whatever the login.
    all_streams: Arc<dyn Streams>,
    /// All subscriptions, whatever the login. Nothing where they are not served.
    all_subscriptions: OnceLock<Arc<dyn Subscriptions>>,
    /// Unset if simple tokens may be stale for any time.
    pub(crate) token_lease: OnceLock<TokenLease>,
    /// Set on the admin port, which has no CORS and is not counted in the request metrics.
    pub(crate) on_admin_port: OnceLock<()>,
    /// The address of the console, if the welcome page may link to it.
    pub(crate) console_url: OnceLock<String>,
    /// Unset if none is declared.
    pub(crate) roots: OnceLock<crate::Roots>,
    reads: OnceLock<(ResponseLimit, Compat)>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) settings: Settings,
    pub(crate) shutdown: ShutdownSignal,
    pub(crate) damaged_streams: DamagedStreams,
    pub(crate) read_cache: ReadCache,
    pub(crate) subscriber_groups: SubscriberGroups,
    pub(crate) meters: RequestMetrics,
    body_budget: Arc<Budget>,
    pub(crate) response_budget: Arc<Budget>,
    pub(crate) compressor_budget: Arc<Budget>,
    /// Permits to parse large JSON bodies.
    pub(crate) splits: Arc<Semaphore>,
    pub(crate) cors: Cors,
    pub(crate) public_url: Option<PublicUrl>,
    jitter: RandomState,
    draws: AtomicU64,
}

/// The handle on [`App`] that handlers get.
pub(crate) type Shared = Arc<App>;

impl Deref for App {
    type Target = Common;

    fn deref(&self) -> &Common {
        &self.common
    }
}

impl App {
    pub(crate) fn new(
        streams: Arc<dyn Streams>,
        clock: Arc<dyn Clock>,
        settings: Settings,
        shutdown: ShutdownSignal,
    ) -> Shared {
        let response_budget = Budget::new(settings.max_inflight_answer_bytes);
        let common = Common {
            read_cache: ReadCache::new(Arc::clone(&streams), Arc::clone(&response_budget)),
            subscriber_groups: SubscriberGroups::new(),
            all_streams: Arc::clone(&streams),
            all_subscriptions: OnceLock::new(),
            damaged_streams: DamagedStreams::new(),
            on_admin_port: OnceLock::new(),
            console_url: OnceLock::new(),
            roots: OnceLock::new(),
            reads: OnceLock::new(),
            token_lease: OnceLock::new(),
            clock,
            shutdown,
            meters: RequestMetrics::default(),
            body_budget: Budget::new(settings.max_inflight_body_bytes),
            compressor_budget: Budget::new(response_budget.limit() / COMPRESSOR_SHARES),
            response_budget,
            splits: Arc::new(Semaphore::new(JSON_SPLITS)),
            // [`Settings::validate`] has refused invalid values.
            cors: Cors::parse(&settings.cors_allow_origin).unwrap_or(Cors::Only(Vec::new())),
            public_url: PublicUrl::parse(&settings.public_url),
            settings,
            jitter: RandomState::new(),
            draws: AtomicU64::new(0),
        };
        Arc::new(Self {
            streams,
            session: None,
            common: Arc::new(common),
        })
    }

    /// The same state for a request with this login.
    pub(crate) fn for_session(&self, session: Session) -> Shared {
        let session = Arc::new(session);
        let guard = Guard {
            streams: Arc::clone(&self.all_streams),
            session: Arc::clone(&session),
        };
        Arc::new(Self {
            streams: Arc::new(guard),
            session: Some(session),
            common: Arc::clone(&self.common),
        })
    }

    /// The same state for a task that serves several clients, each of which has its own login and leaves when that ends.
    pub(crate) fn for_many(&self) -> Shared {
        Arc::new(Self {
            streams: Arc::clone(&self.all_streams),
            session: None,
            common: Arc::clone(&self.common),
        })
    }

    /// The state for the rest of a response whose extent the guard has admitted. It may outlast the login's expiry, or a slow
    /// client with short-lived logins could never finish. A revocation ends it. The token lease is not needed here:
    /// all of the data was stored before [`App::confirm_login`] let the headers pass.
    pub(crate) fn for_admitted_read(&self) -> Result<Shared, Fault> {
        if self.session.as_ref().is_some_and(|session| session.is_revoked()) {
            return Err(Fault::LoginNeeded);
        }
        Ok(self.for_many())
    }

    /// Whether the login has ended only because its time is over.
    pub(crate) fn login_has_expired(&self) -> bool {
        self.session
            .as_ref()
            .is_some_and(|session| session.has_ended() && !session.is_revoked())
    }

    /// The subscriptions as far as the request's login allows. `None` where they are not served.
    pub(crate) fn subscriptions(&self) -> Option<Arc<dyn Subscriptions>> {
        let subscriptions = Arc::clone(self.all_subscriptions.get()?);
        Some(match &self.session {
            None => subscriptions,
            Some(session) => Arc::new(SubscriptionGuard {
                subscriptions,
                session: Arc::clone(session),
            }),
        })
    }

    /// Asks the guard about a create before its body arrives. The create itself asks again.
    pub(crate) fn check_create(&self, name: &StreamName, create: &Create) -> Result<(), Fault> {
        let session = self.session.as_ref();
        session.map_or(Ok(()), |session| guard::check_create(session, name, create))
    }

    /// As [`App::check_create`], for an append.
    pub(crate) fn check_append(&self, name: &StreamName) -> Result<(), Fault> {
        let session = self.session.as_ref();
        session.map_or(Ok(()), |session| guard::check_append(session, name))
    }

    /// As [`App::check_create`], for a trim.
    pub(crate) fn check_delete(&self, name: &StreamName) -> Result<(), Fault> {
        let session = self.session.as_ref();
        session.map_or(Ok(()), |session| guard::check_delete(session, name))
    }

    /// As [`App::check_create`], for an operation on a subscription.
    pub(crate) fn check_subscribe(&self, id: &str) -> Result<(), Fault> {
        self.session()
            .map_or(Ok(()), |session| session.require(Right::Subscribe, id))
    }

    /// Refuses a client that is beyond its byte limit, before any work is done for it.
    pub(crate) fn check_bytes(&self) -> Result<(), Fault> {
        self.session().map_or(Ok(()), Session::check_bytes)
    }

    /// Checks that the login still holds, by tokens that are recent enough. Data may be sent only if this succeeds after it
    /// was read: the process may have been paused at any point before.
    pub(crate) async fn confirm_login(&self) -> Result<(), Fault> {
        let Some(session) = self.session() else { return Ok(()) };
        if let Some(lease) = self.token_lease.get() {
            lease.covers(session.login()).await?;
        }
        session.check()
    }

    /// The request's login. `None` without logins and limits.
    pub(crate) fn session(&self) -> Option<&Session> {
        self.session.as_deref()
    }

    /// Counts the creation of a subscription, and refuses it beyond the limit.
    pub(crate) fn spend_create(&self) -> Result<(), Fault> {
        self.session().map_or(Ok(()), |session| session.spend(Use::Create))
    }

    /// Counts the messages of a response, once per request, and refuses them beyond the limit. Nobody knows before the
    /// read how much there is.
    pub(crate) fn spend(&self, bytes: u64) -> Result<(), Fault> {
        let session = self.session.as_ref();
        session.map_or(Ok(()), |session| session.spend(Use::Bytes(bytes)))
    }

    /// Counts messages that the client gets in any case.
    pub(crate) fn charge(&self, bytes: u64) {
        if let Some(session) = &self.session {
            session.charge(bytes);
        }
    }

    /// How long the client has to wait until it may read again.
    pub(crate) fn pause(&self) -> Duration {
        let session = self.session.as_ref();
        session.map_or(Duration::ZERO, |session| session.pause())
    }

    /// Whether a live read has to end: the server shuts down, or the login has ended.
    pub(crate) fn has_ended(&self) -> bool {
        self.shutdown.has_fired() || self.session.as_ref().is_some_and(|session| session.has_ended())
    }

    /// Returns when [`App::has_ended`] is true.
    pub(crate) fn ended(&self) -> impl Future<Output = ()> + Send + 'static {
        let shutdown = self.shutdown.clone();
        let session = self.session.clone();
        async move {
            match session {
                None => shutdown.fired().await,
                Some(session) => tokio::select! {
                    () = shutdown.fired() => {}
                    () = session.ended() => {}
                },
            }
        }
    }
}

impl Common {
    /// Sets how reads are served. The first call counts.
    pub(crate) fn serve_reads(&self, limit: ResponseLimit, compat: Compat) {
        let _ = self.reads.set((limit, compat));
    }

    pub(crate) fn response_limit(&self) -> ResponseLimit {
        self.reads.get().copied().unwrap_or_default().0
    }

    pub(crate) fn compat(&self) -> Compat {
        self.reads.get().copied().unwrap_or_default().1
    }

    /// Serves these subscriptions. The first ones stay.
    pub(crate) fn serve_subscriptions(&self, subscriptions: Arc<dyn Subscriptions>) {
        let _ = self.all_subscriptions.set(subscriptions);
    }

    /// Limits for one request's body.
    pub(crate) fn allowance(&self) -> Allowance<'_> {
        Allowance {
            max_bytes: self.settings.max_body_bytes,
            silence: self.settings.request_timeout,
            budget: &self.body_budget,
            shutdown: &self.shutdown,
        }
    }

    /// The cursor for a live response that is sent now (protocol section 10.1).
    pub(crate) fn cursor(&self, client: Option<u64>) -> u64 {
        let now = self.clock.now();
        let draw = self.draws.fetch_add(1, Ordering::Relaxed);
        cursor::next(now, client, self.jitter.hash_one((now, draw)))
    }
}
