//! The configuration: defaults, then a TOML file, then `WEIR_...` variables, then flags. Later layers win.
//!
//! | file | contents |
//! |---|---|
//! | `keys` | the table of all keys |
//! | `kind` | kinds of values: parsing and checking |
//! | `units`, `directory`, `log_filter` | kinds with more complex rules |
//! | `mistakes` | values that are certainly mistakes, and their corrections |
//! | `layers` | the layers, each checked by itself |
//! | `flags` | command-line flags, generated from the keys |
//! | `access` | who may call, as it follows from the settings |
//! | `advertise` | the addresses that a node advertises |
//! | `memory`, `memory_limit` | the memory budget; the limit of the container or machine |
//! | `shared` | the settings that all nodes should have in common |
//! | `print` | `weir config` |

mod access;
mod advertise;
mod directory;
mod flags;
mod keys;
mod kind;
mod layers;
mod log_filter;
mod memory;
mod memory_limit;
mod mistakes;
mod print;
pub(crate) mod shared;
#[cfg(test)]
mod tests;
mod units;

use std::fmt::Display;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use config::builder::DefaultState;
use config::{Config as Layered, ConfigBuilder};
use serde::{Deserialize, Deserializer, de};
use weir_auth::secret::Redacted;
use weir_bucket::BucketUrl;
use weir_subscription::Networks;

pub use access::AccessError;
pub(crate) use access::PeerCertificates;
use access::{Auth, PeerTls};
pub(crate) use advertise::Advertised;
pub use advertise::{Bound, Unreachable};
pub use flags::ConfigArgs;
pub use layers::{ConfigError, Setting, Settings, Source};
pub(crate) use log_filter::without_noise;
pub use memory_limit::memory_limit;
pub use print::{to_json, to_toml};
pub use units::{bytes, duration};

use crate::key_set::KeySet;

/// The kind of storage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Storage {
    /// In memory only.
    Memory,
    /// A log per stream.
    File,
    /// A redb database.
    Redb,
}

impl Storage {
    /// Its name in the configuration.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::File => "file",
            Self::Redb => "redb",
        }
    }
}

/// The value of a yes-or-no key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Wanted {
    /// No.
    No,
    /// Yes.
    Yes,
}

/// Whether groups are split without a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum AutoSplit {
    /// If the cluster has chosen its number of groups itself.
    Auto,
    No,
    Yes,
}

/// Where webhooks may go.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum WebhookNetworks {
    /// Depends on the [`Mode`].
    Auto,
    /// See [`Networks`].
    Public,
    /// See [`Networks`].
    Loopback,
    /// See [`Networks`].
    Private,
}

/// Whether something is on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Switch {
    /// Off.
    Off,
    /// On.
    On,
}

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

/// The text of each key's value.
pub(crate) type ShownSettings = std::collections::BTreeMap<&'static str, String>;

/// The effective configuration. `keys` describes each field.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    #[serde(skip)]
    pub(crate) shown: ShownSettings,
    /// The address of the client port.
    pub listen: SocketAddr,
    /// The address of the admin port.
    pub admin_listen: SocketAddr,
    #[serde(deserialize_with = "optional")]
    peer_listen: Option<SocketAddr>,
    #[serde(deserialize_with = "optional")]
    peer_advertise: Option<String>,
    #[serde(deserialize_with = "optional")]
    client_advertise: Option<String>,
    #[serde(deserialize_with = "optional")]
    admin_advertise: Option<String>,
    #[serde(deserialize_with = "list")]
    pub(crate) admin_hosts: Vec<String>,
    /// The certificate of the client port and the admin port.
    #[serde(deserialize_with = "optional")]
    pub tls_cert: Option<PathBuf>,
    #[serde(deserialize_with = "optional")]
    pub(crate) tls_key: Option<PathBuf>,
    #[serde(deserialize_with = "optional")]
    pub(crate) tls_client_ca: Option<PathBuf>,
    peer_tls: PeerTls,
    #[serde(deserialize_with = "optional")]
    pub(crate) peer_tls_cert: Option<PathBuf>,
    #[serde(deserialize_with = "optional")]
    pub(crate) peer_tls_key: Option<PathBuf>,
    #[serde(deserialize_with = "optional")]
    pub(crate) peer_tls_ca: Option<PathBuf>,
    pub(crate) peer_tls_name: String,
    #[serde(deserialize_with = "list")]
    pub(crate) nodes: Vec<String>,
    #[serde(deserialize_with = "list")]
    pub(crate) join: Vec<String>,
    #[serde(deserialize_with = "list")]
    pub(crate) discover: Vec<String>,
    pub(crate) force_new_cluster: Wanted,
    pub(crate) zone: String,
    groups: u64,
    auto_split: AutoSplit,
    pub(crate) replication_factor: u32,
    #[serde(deserialize_with = "length_of_time")]
    pub(crate) heartbeat_interval: Duration,
    #[serde(deserialize_with = "length_of_time")]
    pub(crate) election_timeout: Duration,
    #[serde(deserialize_with = "length_of_time")]
    scrub_interval: Duration,
    #[serde(deserialize_with = "length_of_time")]
    erase_within: Duration,
    #[serde(deserialize_with = "length_of_time")]
    replace_after: Duration,
    #[serde(deserialize_with = "length_of_time")]
    pub(crate) upgrade_after: Duration,
    /// Where streams are stored.
    pub data_dir: PathBuf,
    /// The storage backend.
    pub storage: Storage,
    memory_bytes: u64,
    pub(crate) cache_bytes: u64,
    pub(crate) keep_log_bytes: u64,
    #[serde(deserialize_with = "optional")]
    pub(crate) tier_url: Option<BucketUrl>,
    #[serde(deserialize_with = "length_of_time")]
    pub(crate) tier_after: Duration,
    #[serde(deserialize_with = "optional")]
    pub(crate) restore_from: Option<PathBuf>,
    pub(crate) max_connections: u64,
    max_body_bytes: u64,
    max_inflight_body_bytes: u64,
    max_inflight_answer_bytes: u64,
    max_read_bytes: u64,
    pub(crate) compat: weir_http::Compat,
    #[serde(deserialize_with = "list")]
    stream_roots: Vec<String>,
    #[serde(deserialize_with = "length_of_time")]
    long_poll_timeout: Duration,
    #[serde(deserialize_with = "length_of_time")]
    sse_max_duration: Duration,
    #[serde(deserialize_with = "length_of_time")]
    sse_keep_alive: Duration,
    #[serde(deserialize_with = "length_of_time")]
    request_timeout: Duration,
    #[serde(deserialize_with = "length_of_time")]
    pub(crate) header_timeout: Duration,
    /// How long requests in flight may take on shutdown.
    #[serde(deserialize_with = "length_of_time")]
    pub drain_timeout: Duration,
    auth: Auth,
    /// The file with the operator's token.
    #[serde(deserialize_with = "optional")]
    pub auth_token_file: Option<PathBuf>,
    #[serde(deserialize_with = "list_as_written")]
    pub(crate) auth_anonymous: Vec<String>,
    #[serde(deserialize_with = "optional")]
    pub(crate) auth_jwt_secret_file: Option<PathBuf>,
    #[serde(deserialize_with = "optional")]
    auth_jwks: Option<Redacted<String>>,
    #[serde(deserialize_with = "optional")]
    auth_jwks_ca: Option<PathBuf>,
    #[serde(deserialize_with = "optional")]
    pub(crate) auth_jwt_audience: Option<String>,
    #[serde(deserialize_with = "optional")]
    pub(crate) auth_jwt_issuer: Option<String>,
    #[serde(deserialize_with = "list_as_written")]
    pub(crate) auth_jwt_grants: Vec<String>,
    #[serde(deserialize_with = "length_of_time")]
    pub(crate) auth_token_staleness: Duration,
    #[serde(deserialize_with = "length_of_time")]
    pub(crate) auth_jwt_leeway: Duration,
    client_max_requests: u32,
    client_max_bytes: u64,
    client_max_live_reads: u32,
    client_max_creates: u32,
    cors_allow_origin: String,
    cache_control: weir_http::CacheControl,
    public_url: String,
    #[serde(deserialize_with = "proxies")]
    pub(crate) trusted_proxies: weir_http::TrustedProxies,
    webhook_networks: WebhookNetworks,
    #[serde(deserialize_with = "optional")]
    pub(crate) webhook_ca_file: Option<PathBuf>,
    pub(crate) log_filter: String,
    pub(crate) log_format: LogFormat,
    pub(crate) access_log: Switch,
}

impl Config {
    /// The configuration of a server with this process's environment, for commands that run beside it. `None` if it cannot be
    /// loaded.
    pub fn of_local_server() -> Option<Self> {
        let file = std::env::var_os("WEIR_CONFIG").filter(|path| !path.is_empty());
        let args = ConfigArgs {
            file: file.map(PathBuf::from),
            flags: Vec::new(),
        };
        args.load().ok().map(|(config, _)| config)
    }

    /// The settings of the HTTP front end.
    pub(crate) fn http(&self) -> weir_http::Settings {
        weir_http::Settings {
            max_body_bytes: self.max_body_bytes,
            max_inflight_body_bytes: self.max_inflight_body_bytes,
            max_inflight_answer_bytes: self.max_inflight_answer_bytes,
            max_read_bytes: match self.max_read_bytes {
                0 => weir_http::Settings::default().max_read_bytes,
                bytes => bytes,
            },
            response_limit: match self.max_read_bytes {
                0 => weir_http::ResponseLimit::Auto,
                _ => weir_http::ResponseLimit::Fixed,
            },
            compat: self.compat,
            long_poll_timeout: self.long_poll_timeout,
            sse_max_duration: self.sse_max_duration,
            sse_keep_alive: self.sse_keep_alive,
            request_timeout: self.request_timeout,
            callers: self.callers(),
            hosts: self.own_hosts(),
            cors_allow_origin: self.cors_allow_origin.clone(),
            cache_control: self.cache_control,
            public_url: self.public_url.clone(),
            is_encrypted: self.tls_cert.is_some(),
            roots: self.roots(),
            console_url: None,
            is_admin_port: false,
        }
    }

    /// The settings of the admin port's front end. URLs in its responses, and the callbacks of subscriptions that it creates, lead
    /// to `client_url`.
    pub(crate) fn admin_http(&self, client_url: String) -> weir_http::Settings {
        weir_http::Settings {
            response_limit: weir_http::ResponseLimit::Fixed,
            compat: weir_http::Compat::Off,
            public_url: client_url,
            is_admin_port: true,
            ..self.http()
        }
    }

    /// Where clients reach this node, without a final slash.
    pub(crate) fn client_url(&self, advertised: &Advertised) -> String {
        match self.public_url.trim_end_matches('/') {
            "" => format!("{}://{}", self.scheme(), advertised.client),
            url => url.to_owned(),
        }
    }

    /// The rate limits per client.
    pub(crate) fn limits(&self) -> weir_auth::Limits {
        weir_auth::Limits {
            requests: self.client_max_requests,
            bytes: self.client_max_bytes,
            live_reads: self.client_max_live_reads,
            creates: self.client_max_creates,
        }
    }

    /// Converts the layers' settings to their types.
    ///
    /// # Errors
    /// When two valid values contradict each other.
    pub(crate) fn new(settings: &Settings) -> Result<Self, ConfigError> {
        let mut builder = ConfigBuilder::<DefaultState>::default();
        for (name, setting) in settings {
            builder = builder.set_override(*name, setting.text.as_str())?;
        }
        let mut config: Self = Layered::try_deserialize(builder.build()?)?;
        config.shown = print::without_secrets(settings);
        if let Err(error) = config.http().validate() {
            return Err(conflict(settings, error.key, error.allowed));
        }
        if (1..memory::MIN_MEMORY_BYTES).contains(&config.memory_bytes) {
            return Err(conflict(settings, "memory_bytes", "0, or at least 128MiB"));
        }
        if config.election_timeout < config.heartbeat_interval * ELECTION_HEARTBEATS {
            return Err(conflict(
                settings,
                "election_timeout",
                "at least 3 times heartbeat_interval",
            ));
        }
        if !config.auth_token_staleness.is_zero() && config.auth_token_staleness < Duration::from_secs(1) {
            return Err(conflict(settings, "auth_token_staleness", "0s, or at least 1s"));
        }
        let has_other_nodes = !config.nodes.is_empty() || !config.join.is_empty();
        if config.storage != Storage::Redb && has_other_nodes {
            return Err(conflict(
                settings,
                "storage",
                "redb, since nodes or join is set and no other storage is replicated",
            ));
        }
        Ok(config)
    }

    /// Where the keys that sign JWTs are.
    pub(crate) fn key_set(&self) -> Option<KeySet> {
        self.auth_jwks.clone().map(|location| KeySet {
            location,
            authorities: self.auth_jwks_ca.clone(),
        })
    }

    /// How clients and operators connect.
    pub fn scheme(&self) -> &'static str {
        if self.tls_cert.is_some() { "https" } else { "http" }
    }

    /// Which networks webhooks may reach.
    pub fn webhook_networks(&self, mode: Mode) -> Networks {
        match (self.webhook_networks, mode) {
            (WebhookNetworks::Auto, Mode::Serve) | (WebhookNetworks::Public, _) => Networks::Public,
            (WebhookNetworks::Auto, Mode::Dev) | (WebhookNetworks::Loopback, _) => Networks::Loopback,
            (WebhookNetworks::Private, _) => Networks::Private,
        }
    }

    pub(crate) fn repairs(&self) -> weir_cluster::RepairOptions {
        weir_cluster::RepairOptions {
            scrub_interval: self.scrub_interval,
            replace_after: self.replace_after,
            erase_within: self.erase_within,
        }
    }

    /// The stream roots. Parsing cannot fail, as they were validated with the configuration.
    pub(crate) fn roots(&self) -> weir_http::Roots {
        self.stream_roots.join(",").parse().unwrap_or_default()
    }

    pub(crate) fn splits(&self) -> weir_cluster::SplitOptions {
        weir_cluster::SplitOptions {
            chooses_groups: self.groups == 0,
            automatic: match self.auto_split {
                AutoSplit::Auto if self.groups == 0 => None,
                AutoSplit::Auto | AutoSplit::No => Some(false),
                AutoSplit::Yes => Some(true),
            },
            ..weir_cluster::SplitOptions::default()
        }
    }

    /// Warns if `groups` asks for another number than the cluster began with.
    pub(crate) fn warn_of_ignored_groups(&self, actual: u64) {
        if self.groups != 0 && self.groups != actual {
            tracing::warn!(
                configured = self.groups,
                actual,
                "the setting `groups` is ignored, except that it turns automatic splits off: see `weir cluster split`"
            );
        }
    }

    /// How many groups a new cluster has, unless it chooses the number itself.
    pub fn groups(&self, mode: Mode) -> u64 {
        match (self.groups, mode) {
            (0, Mode::Serve) => SERVE_GROUPS,
            (0, Mode::Dev) => DEV_GROUPS,
            (groups, _) => groups,
        }
    }
}

/// How the server was started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// `weir serve`: a cluster of several machines.
    Serve,
    /// `weir dev`: one machine.
    Dev,
}

/// A group must not lose its leader because of one slow heartbeat.
const ELECTION_HEARTBEATS: u32 = 3;

/// The number of groups of a cluster that is bootstrapped together with nodes that cannot split groups.
const SERVE_GROUPS: u64 = 16;
const DEV_GROUPS: u64 = 2;

fn conflict(settings: &Settings, key: &'static str, allowed: &str) -> ConfigError {
    let setting = settings.get(key);
    ConfigError::Impossible {
        key,
        value: setting.map_or_else(String::new, |setting| format!("'{}'", print::redacted(&setting.text))),
        source_of: setting.map_or(Source::Default, |setting| setting.source.clone()),
        allowed: allowed.to_owned(),
    }
}

/// `None` for empty text.
fn optional<'de, D, T>(deserializer: D) -> Result<Option<T>, D::Error>
where
    D: Deserializer<'de>,
    T: FromStr<Err: Display>,
{
    let text = String::deserialize(deserializer)?;
    let value = (!text.is_empty()).then(|| text.parse().map_err(de::Error::custom));
    value.transpose()
}

/// In lower case, as the cluster stores addresses.
fn list<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    let text = String::deserialize(deserializer)?;
    Ok(kind::items(&text).map(str::to_ascii_lowercase).collect())
}

fn list_as_written<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    let text = String::deserialize(deserializer)?;
    Ok(kind::items(&text).map(ToOwned::to_owned).collect())
}

fn proxies<'de, D: Deserializer<'de>>(deserializer: D) -> Result<weir_http::TrustedProxies, D::Error> {
    let text = String::deserialize(deserializer)?;
    weir_http::TrustedProxies::parse(&text).map_err(de::Error::custom)
}

fn length_of_time<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    let text = String::deserialize(deserializer)?;
    humantime::parse_duration(&text).map_err(de::Error::custom)
}
