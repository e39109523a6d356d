//! State shared by all handlers.
//!
//! | file | contents |
//! |---|---|
//! | `bodies` | receives, parses and sends bodies within the limits and the pools |
//! | `read_cache` | reads and encodings shared by all clients that wait on one stream |
//! | `text` | where those may cut text into events |
//! | `broadcast` | many SSE clients of one stream served by one task, bypassing hyper |
//! | `damage` | streams whose responses must end before a damaged range |

pub(crate) mod bodies;
pub(crate) mod broadcast;
pub(crate) mod damage;
pub(crate) mod read_cache;
mod text;

use std::hash::{BuildHasher, RandomState};
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http::request::Parts;
use weir_auth::{Right, Use};
use weir_budget::Client;
use weir_protocol::api::StreamApi;
use weir_protocol::{Append, Clock, Create, Fault, StreamName, cursor};
use weir_subscription::api::SubscriptionApi;

use self::broadcast::SubscriberGroups;
use self::damage::DamagedStreams;
use self::read_cache::ReadCache;
use crate::admission::body::BodyLimits;
use crate::admission::gate::Gate;
use crate::authentication::guard::{self, Guard};
use crate::authentication::session::Session;
use crate::authentication::subscription_guard::SubscriptionGuard;
use crate::authentication::token_lease::TokenLease;
use crate::connection::shutdown::ShutdownSignal;
use crate::observe::metrics::RequestMetrics;
use crate::request::public_url::{PublicUrl, absolute_url};
use crate::response::cors::Cors;
use crate::settings::Settings;

/// The state of one request: its client, the streams that its login may access, and the state shared by all requests.
#[derive(Clone)]
pub(crate) struct App {
    /// Whatever any layer reserves for the request counts for this one.
    pub(crate) client: Client,
    /// `None` without logins.
    guard: Option<Guard>,
    common: Arc<Common>,
}

/// What a node provides for its front ends.
pub struct Services {
    /// All streams, whatever the login.
    pub streams: Arc<dyn StreamApi>,
    /// All subscriptions, whatever the login. Without them, the control paths respond with 501.
    pub subscriptions: Option<Arc<dyn SubscriptionApi>>,
    /// Simple tokens and their links are honoured only while it holds. Without one, they may be stale for any time.
    pub token_lease: Option<TokenLease>,
    /// The time of day.
    pub clock: Arc<dyn Clock>,
    /// Ends live reads.
    pub shutdown: ShutdownSignal,
}

/// State shared by all requests of one front end.
pub(crate) struct Common {
    /// Private, so that a handler reaches both only through [`App`], with its login.
    all_streams: Arc<dyn StreamApi>,
    all_subscriptions: Option<Arc<dyn SubscriptionApi>>,
    pub(crate) token_lease: Option<TokenLease>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) settings: Settings,
    pub(crate) shutdown: ShutdownSignal,
    pub(crate) damaged_streams: DamagedStreams,
    pub(crate) read_cache: ReadCache,
    pub(crate) subscriber_groups: SubscriberGroups,
    pub(crate) request_metrics: RequestMetrics,
    pub(crate) gate: Arc<Gate>,
    pub(crate) cors: Cors,
    pub(crate) public_url: Option<PublicUrl>,
    jitter: RandomState,
    jitter_counter: AtomicU64,
}

impl Deref for App {
    type Target = Common;

    fn deref(&self) -> &Common {
        &self.common
    }
}

impl App {
    pub(crate) fn new(common: &Arc<Common>, client: Client) -> Self {
        Self {
            client,
            guard: None,
            common: Arc::clone(common),
        }
    }

    /// From now on, the request reaches the streams only through a [`Guard`].
    pub(crate) fn restrict_to(&mut self, session: Session) {
        self.guard = Some(Guard {
            streams: Arc::clone(&self.all_streams),
            session: Arc::new(session),
        });
    }

    /// The streams that the request's login may access.
    pub(crate) fn streams(&self) -> &dyn StreamApi {
        match &self.guard {
            Some(guard) => guard,
            None => &*self.all_streams,
        }
    }

    /// Unguarded state, for a task that serves several clients. Each client has its own login, and leaves when that ends.
    pub(crate) fn without_session(&self) -> Self {
        Self::new(&self.common, self.client.clone())
    }

    /// The state for the rest of a response whose extent the guard has admitted. It stays valid after the login expires,
    /// or a slow client with short-lived logins could never finish. A revocation ends it. The token lease is not
    /// needed here: all of the data was stored before [`App::confirm_login`] let the headers pass.
    pub(crate) fn for_admitted_read(&self) -> Result<Self, Fault> {
        if self.session().is_some_and(|session| session.is_revoked()) {
            return Err(Fault::LoginNeeded);
        }
        Ok(self.without_session())
    }

    /// Whether the login has ended only because it has expired.
    pub(crate) fn login_has_expired(&self) -> bool {
        self.session()
            .is_some_and(|session| session.has_ended() && !session.is_revoked())
    }

    /// The subscriptions that the request's login may access. `None` where they are not served.
    pub(crate) fn subscriptions(&self) -> Option<Arc<dyn SubscriptionApi>> {
        let subscriptions = self.all_subscriptions.clone()?;
        Some(match &self.guard {
            None => subscriptions,
            Some(Guard { session, .. }) => Arc::new(SubscriptionGuard {
                subscriptions,
                session: Arc::clone(session),
            }),
        })
    }

    /// Checks the permissions for a create before its body arrives. The create itself checks them again.
    pub(crate) fn check_create(&self, name: &StreamName, create: &Create) -> Result<(), Fault> {
        match self.session() {
            Some(session) => guard::check_create(session, name, create),
            None => Ok(()),
        }
    }

    /// Checks the permission for an append before its body arrives.
    pub(crate) fn check_append(&self, name: &StreamName, append: &Append) -> Result<(), Fault> {
        match self.session() {
            Some(session) => guard::check_append(session, name, append),
            None => Ok(()),
        }
    }

    /// Checks the permissions for a part of an import before its body arrives.
    pub(crate) fn check_import(&self, name: &StreamName) -> Result<(), Fault> {
        match self.session() {
            Some(session) => guard::check_import(session, name),
            None => Ok(()),
        }
    }

    /// Checks the permission for a trim before its body arrives.
    pub(crate) fn check_delete(&self, name: &StreamName) -> Result<(), Fault> {
        match self.session() {
            Some(session) => guard::check_delete(session, name),
            None => Ok(()),
        }
    }

    /// Checks the permission for an operation on a subscription before its body arrives.
    pub(crate) fn check_subscribe(&self, id: &str) -> Result<(), Fault> {
        match self.session() {
            Some(session) => session.require(Right::Subscribe, id),
            None => Ok(()),
        }
    }

    /// Refuses a client that is beyond its byte limit, before any work is done for it.
    pub(crate) fn check_bytes(&self) -> Result<(), Fault> {
        match self.session() {
            Some(session) => session.check_bytes(),
            None => Ok(()),
        }
    }

    /// Checks that the login still holds, by tokens that are recent enough. Data may be sent only if this succeeds after it
    /// was read: the process may have been paused at any point before.
    pub(crate) async fn confirm_login(&self) -> Result<(), Fault> {
        let Some(session) = self.session() else { return Ok(()) };
        if let Some(lease) = &self.token_lease {
            lease.check(session.login()).await?;
        }
        session.check()
    }

    /// Limits for the request's body.
    pub(crate) fn body_limits(&self) -> BodyLimits<'_> {
        BodyLimits {
            max_bytes: self.settings.max_body_bytes,
            idle_timeout: self.settings.request_timeout,
            client: &self.client,
            pool: &self.gate.bodies,
            session: self.session(),
            shutdown: &self.shutdown,
        }
    }

    /// The request's login. `None` without logins and limits.
    pub(crate) fn session(&self) -> Option<&Session> {
        self.guard.as_ref().map(|guard| &*guard.session)
    }

    /// Counts the creation of a subscription, and refuses it beyond the limit.
    pub(crate) fn spend_create(&self) -> Result<(), Fault> {
        match self.session() {
            Some(session) => session.spend(Use::Create),
            None => Ok(()),
        }
    }

    /// Counts the messages of a response, once per request, and refuses them beyond the limit. Their size is unknown before
    /// the read.
    pub(crate) fn spend(&self, bytes: u64) -> Result<(), Fault> {
        match self.session() {
            Some(session) => session.spend(Use::Bytes(bytes)),
            None => Ok(()),
        }
    }

    /// Counts messages that the client gets in any case.
    pub(crate) fn charge(&self, bytes: u64) {
        if let Some(session) = self.session() {
            session.charge(bytes);
        }
    }

    /// How long the client has to wait until it may read again.
    pub(crate) fn read_delay(&self) -> Duration {
        let session = self.session();
        session.map_or(Duration::ZERO, |session| session.read_delay())
    }

    /// Whether a live read has to end: the server shuts down, or the login has ended.
    pub(crate) fn has_ended(&self) -> bool {
        self.shutdown.has_fired() || self.session().is_some_and(|session| session.has_ended())
    }

    /// Returns when [`App::has_ended`] is true.
    pub(crate) fn ended(&self) -> impl Future<Output = ()> + Send + 'static {
        let shutdown = self.shutdown.clone();
        let session = self.guard.as_ref().map(|guard| Arc::clone(&guard.session));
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
    pub(crate) fn new(services: Services, settings: Settings, gate: Arc<Gate>) -> Arc<Self> {
        Arc::new(Self {
            read_cache: ReadCache::new(Arc::clone(&services.streams), Arc::clone(&gate.responses)),
            subscriber_groups: SubscriberGroups::new(),
            all_streams: services.streams,
            all_subscriptions: services.subscriptions,
            token_lease: services.token_lease,
            clock: services.clock,
            shutdown: services.shutdown,
            damaged_streams: DamagedStreams::new(),
            request_metrics: RequestMetrics::default(),
            gate,
            // [`Settings::validate`] has refused invalid values.
            cors: Cors::parse(&settings.cors_allow_origin).unwrap_or(Cors::Only(Vec::new())),
            public_url: PublicUrl::parse(&settings.public_url),
            settings,
            jitter: RandomState::new(),
            jitter_counter: AtomicU64::new(0),
        })
    }

    /// The state of another front end with the same services and gate.
    pub(crate) fn sibling(&self, settings: Settings) -> Arc<Self> {
        let services = Services {
            streams: Arc::clone(&self.all_streams),
            subscriptions: self.all_subscriptions.clone(),
            token_lease: self.token_lease.clone(),
            clock: Arc::clone(&self.clock),
            shutdown: self.shutdown.clone(),
        };
        Self::new(services, settings, Arc::clone(&self.gate))
    }

    /// The absolute URL of a path as the request's client sees it.
    pub(crate) fn absolute_url(&self, request: &Parts, path: &str) -> String {
        absolute_url(self.public_url.as_ref(), self.settings.scheme(), request, path)
    }

    /// The cursor for a live response that is sent now (protocol section 10.1).
    pub(crate) fn cursor(&self, client: Option<u64>) -> u64 {
        let now = self.clock.now();
        let draw = self.jitter_counter.fetch_add(1, Ordering::Relaxed);
        cursor::next(now, client, self.jitter.hash_one((now, draw)))
    }
}
