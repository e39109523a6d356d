//! What an operator can configure.

use std::time::Duration;

use thiserror::Error;
use weir_protocol::name::STREAM_ROOT;

use crate::request::public_url::PublicUrl;
use crate::request::roots::Roots;
use crate::response::caching::CacheControl;
use crate::response::cors::Cors;
use crate::response::reference::Compat;

/// Whom a node serves, on all of its ports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Callers {
    /// Those whose credentials allow it.
    Authenticated,
    /// Those on this machine.
    Local,
    /// All that reach it.
    Anybody,
}

/// The front end's settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// The largest request body, in bytes. The server refuses larger ones with 413.
    pub max_body_bytes: u64,
    /// Memory for the bodies of all requests in flight, in bytes. Requests beyond it get 429.
    pub max_inflight_body_bytes: u64,
    /// Memory for all unsent responses, in bytes. The fuller it is, the smaller the chunks in which they are read.
    pub max_inflight_answer_bytes: u64,
    /// The most stored bytes in one catch-up response. A larger single message is sent whole.
    pub max_read_bytes: u64,
    /// Whether a catch-up response may be longer than that.
    pub response_limit: ResponseLimit,
    /// Which other server the responses to reads imitate.
    pub compat: Compat,
    /// How long a long-poll waits for data before its 204.
    pub long_poll_timeout: Duration,
    /// The longest SSE response. The client then reconnects (protocol section 5.8 advises 60 s).
    pub sse_max_duration: Duration,
    /// How long an SSE response may be silent. Then the server sends a comment line, which keeps proxies from closing
    /// the connection.
    pub sse_keep_alive: Duration,
    /// How long a request's body may pause. After that the server responds with 408.
    pub request_timeout: Duration,
    /// Who is served. [`Callers::Authenticated`] needs [`crate::FrontEnd::with_logins`].
    pub callers: Callers,
    /// The server's own host names, under which browsers may use it without authentication.
    pub hosts: Vec<String>,
    /// The origins whose pages may read responses: `*`, or a list separated by commas. Listed origins may send cookies
    /// and other credentials. If it is empty, all pages may with authentication, and only local ones without.
    pub cors_allow_origin: String,
    /// Which caches may keep responses that never change.
    pub cache_control: CacheControl,
    /// The URL by which clients know this server, such as `https://example.org/streams`. Empty if they connect
    /// directly.
    pub public_url: String,
    /// Whether this server itself speaks HTTPS.
    pub is_encrypted: bool,
    /// The paths that have a `__ds` of their own.
    pub roots: Roots,
    /// The console's address, if the page at `/` may link to it. Anybody can read that page.
    pub console_url: Option<String>,
    /// The admin port sends no CORS headers, and leaves its requests out of the metrics, which describe the clients' load.
    pub is_admin_port: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            max_body_bytes: 16 * 1024 * 1024,
            max_inflight_body_bytes: 512 * 1024 * 1024,
            max_inflight_answer_bytes: 512 * 1024 * 1024,
            max_read_bytes: 4 * 1024 * 1024,
            response_limit: ResponseLimit::Fixed,
            compat: Compat::Off,
            long_poll_timeout: Duration::from_secs(20),
            sse_max_duration: Duration::from_secs(60),
            sse_keep_alive: Duration::from_secs(15),
            request_timeout: Duration::from_secs(30),
            callers: Callers::Local,
            hosts: Vec::new(),
            cors_allow_origin: String::new(),
            cache_control: CacheControl::default(),
            public_url: String::new(),
            is_encrypted: false,
            roots: Roots::default(),
            console_url: None,
            is_admin_port: false,
        }
    }
}

/// How long a catch-up response may be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResponseLimit {
    /// At most [`crate::Settings::max_read_bytes`].
    Fixed,
    /// Beyond that size, up to 64 MiB and 100,000 JSON messages. Unlimited with [`crate::Compat::Reference`].
    Auto,
}

/// A setting with an invalid value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("{key} must be {allowed}")]
pub struct SettingsError {
    /// The setting's name, as in [`Settings`].
    pub key: &'static str,
    /// The valid values.
    pub allowed: &'static str,
}

/// A read from another node has to fit into one message, with room for its envelope.
const READ_CEILING_BYTES: u64 = 64 << 20;

/// The largest body whose messages 32-bit lengths can frame, with room for JSON's commas.
const BODY_CEILING_BYTES: u64 = 1 << 30;

impl Settings {
    /// The public URL of the root of all streams, if `public_url` is set.
    #[must_use]
    pub fn base_url(&self) -> Option<String> {
        PublicUrl::parse(&self.public_url).map(|url| url.url_of(STREAM_ROOT))
    }

    /// How clients that come without a proxy connect.
    pub(crate) fn scheme(&self) -> &'static str {
        if self.is_encrypted { "https" } else { "http" }
    }

    /// Checks every setting.
    ///
    /// # Errors
    /// The first invalid setting.
    pub fn validate(&self) -> Result<(), SettingsError> {
        let rules = [
            (
                "max_body_bytes",
                (1..=BODY_CEILING_BYTES).contains(&self.max_body_bytes),
                "from 1 to 1073741824 bytes",
            ),
            (
                "max_inflight_body_bytes",
                self.max_inflight_body_bytes >= self.max_body_bytes,
                "at least max_body_bytes",
            ),
            (
                "max_inflight_answer_bytes",
                self.max_inflight_answer_bytes >= self.max_read_bytes,
                "at least max_read_bytes",
            ),
            (
                "max_read_bytes",
                (1..=READ_CEILING_BYTES).contains(&self.max_read_bytes),
                "from 1 to 67108864 bytes",
            ),
            ("long_poll_timeout", !self.long_poll_timeout.is_zero(), "longer than 0"),
            ("sse_max_duration", !self.sse_max_duration.is_zero(), "longer than 0"),
            ("sse_keep_alive", !self.sse_keep_alive.is_zero(), "longer than 0"),
            ("request_timeout", !self.request_timeout.is_zero(), "longer than 0"),
            (
                "cors_allow_origin",
                Cors::parse(&self.cors_allow_origin).is_some(),
                "'*', or origins such as 'https://example.org' with commas between them",
            ),
            (
                "public_url",
                self.public_url.is_empty() || PublicUrl::parse(&self.public_url).is_some(),
                "an address such as 'https://example.org/streams', or empty",
            ),
        ];
        match rules.into_iter().find(|(_, holds, _)| !holds) {
            Some((key, _, allowed)) => Err(SettingsError { key, allowed }),
            None => Ok(()),
        }
    }
}
