//! Kinds of values: parsing and checking.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use axum::http::HeaderValue;
use config::ValueKind;
use reqwest::Url;
use weir_auth::Grants;
use weir_auth::jwt::GrantTemplate;
use weir_bucket::BucketUrl;
use weir_cluster::meta::{Address, Zone};
use weir_protocol::name::STREAM_ROOT;
use weir_protocol::time::format_duration;

use crate::config::{directory, log_filter, units};

/// The kind of a key's value. All values are handled as text. In a file, numbers may also be TOML numbers, and lists TOML
/// arrays; as text, a list has commas.
#[derive(Debug)]
pub(crate) enum Kind {
    /// An IP address and a port.
    Address,
    /// An IP address and a port, or nothing.
    OptionalAddress,
    /// A DNS name or an IP address that others can connect to, and a port; or nothing.
    HostPort,
    /// Any number of hosts with ports, without duplicates.
    HostPorts,
    /// The name of a zone, or nothing.
    Zone,
    /// A path.
    Directory,
    /// A file's path, or nothing.
    File,
    /// A DNS name.
    DnsName,
    /// Any number of DNS names.
    DnsNames,
    /// The path of a file or the address of a web resource, or nothing.
    FileOrUrl,
    /// A path in a bucket, or nothing.
    Bucket,
    /// A path in a bucket, a directory's path, or nothing.
    DirectoryOrBucket,
    /// Any number of grants: permissions below a path.
    Grants,
    /// Any number of grants whose paths may name claims.
    GrantTemplates,
    /// Paths with a `__ds` of their own.
    Roots,
    /// Any text on one line, or nothing.
    Text,
    /// One of the listed words.
    OneOf(&'static [&'static str]),
    /// A number.
    Integer {
        /// The smallest.
        min: u64,
        /// The largest.
        max: u64,
    },
    /// A size in bytes.
    Bytes {
        /// The smallest.
        min: u64,
        /// The largest.
        max: u64,
    },
    /// A length of time.
    Duration {
        /// The shortest.
        min: Duration,
        /// The longest.
        max: Duration,
    },
    /// `*`, or a list of origins.
    Origins,
    /// An address of a server, or nothing.
    PublicUrl,
    /// Any number of IP addresses and networks.
    Proxies,
    /// Directives of `tracing_subscriber`.
    LogFilter,
}

impl Kind {
    /// The allowed values, for messages and help texts.
    pub(crate) fn allowed(&self) -> String {
        match self {
            Self::Address => "an IP address and a port, such as 127.0.0.1:4437 or [::]:4437".to_owned(),
            Self::OptionalAddress => "an IP address and a port, such as 127.0.0.1:4436 or [::]:4436".to_owned(),
            Self::HostPort => format!("{HOST_PORT}, but not {WILDCARDS}"),
            Self::HostPorts => {
                format!("{HOST_PORT}, but not {WILDCARDS}; comma-separated, without duplicates")
            }
            Self::Zone => "up to 63 letters, digits, '-', '_' and '.'".to_owned(),
            Self::Directory => "a directory's path, such as /var/lib/weir or ~/weir".to_owned(),
            Self::File => "a file's path".to_owned(),
            Self::DnsName => "a DNS name, such as weir-node or nodes.weir.example".to_owned(),
            Self::DnsNames => "a DNS name, such as weir.example, without a port; comma-separated".to_owned(),
            Self::FileOrUrl => "a file's path, or an address such as https://example.org/jwks.json".to_owned(),
            Self::Bucket => "s3://bucket/path, without a host or keys".to_owned(),
            Self::DirectoryOrBucket => "a directory's path, or s3://bucket/path".to_owned(),
            Self::Grants => "grants such as read:public or read+append:chat/lobby; comma-separated".to_owned(),
            Self::Roots => "paths such as acme or teams/*, none below another; comma-separated".to_owned(),
            Self::GrantTemplates => {
                "grants such as all:users/{sub}, with at most one claim in a path segment, and without administer; \
             comma-separated"
                    .to_owned()
            }
            Self::Text => "any text on one line".to_owned(),
            Self::OneOf(words) => words.join(", "),
            Self::Integer { min, max } => format!("an integer from {min} to {max}"),
            Self::Bytes { min, max } => format!(
                "a size from {} to {}, such as 67108864 or 64MiB",
                units::format_bytes(*min),
                units::format_bytes(*max)
            ),
            Self::Duration { min, max } => format!(
                "a duration from {} to {}, such as 500ms, 1s or 2m",
                format_duration(*min),
                format_duration(*max)
            ),
            Self::Origins => {
                "'*' or an origin, such as https://example.org or https://*.example.org; comma-separated".to_owned()
            }
            Self::PublicUrl => "an address such as https://example.org/streams, or empty".to_owned(),
            Self::Proxies => "IP addresses or networks, such as 10.0.0.7 or 10.1.0.0/16; comma-separated".to_owned(),
            Self::LogFilter => {
                "off, error, warn, info, debug, trace, or directives such as info,weir_http=debug".to_owned()
            }
        }
    }

    /// Parses a value and returns it in its canonical spelling; `None` if it is not allowed. `written` is the original
    /// text, with any quotes and comments.
    pub(crate) fn read(&self, value: &str, written: &str) -> Option<String> {
        let accept_if = |allowed: bool| allowed.then(|| value.to_owned());
        match self {
            Self::Address => address(value),
            Self::OptionalAddress if value.is_empty() => accept_if(true),
            Self::OptionalAddress => address(value),
            Self::HostPort => accept_if(value.is_empty() || is_reachable(value)),
            Self::HostPorts => {
                let value = value.strip_suffix(',').unwrap_or(value);
                let mut seen = BTreeSet::new();
                let all = items(value).all(|item| is_reachable(item) && seen.insert(item.to_ascii_lowercase()));
                all.then(|| value.to_owned())
            }
            Self::Zone => accept_if(value.parse::<Zone>().is_ok()),
            Self::Directory => directory::read(written, value),
            Self::File | Self::FileOrUrl | Self::Bucket | Self::DirectoryOrBucket if value.is_empty() => {
                accept_if(true)
            }
            Self::DirectoryOrBucket if !value.contains("://") => directory::read(written, value),
            Self::Bucket | Self::DirectoryOrBucket => value.parse::<BucketUrl>().ok().map(|url| url.to_string()),
            Self::File => directory::read(written, value),
            Self::DnsName => accept_if(weir_tls::is_dns_name(value)),
            Self::DnsNames => {
                let value = value.strip_suffix(',').unwrap_or(value);
                items(value).all(weir_tls::is_dns_name).then(|| value.to_owned())
            }
            Self::FileOrUrl if value.contains("://") => {
                let url = Url::parse(value).ok();
                accept_if(url.is_some_and(|url| matches!(url.scheme(), "http" | "https")))
            }
            Self::FileOrUrl => directory::read(written, value),
            Self::Grants => accept_if(Grants::parse(items(value)).is_ok()),
            Self::GrantTemplates => accept_if(items(value).all(|item| item.parse::<GrantTemplate>().is_ok())),
            Self::Roots => accept_if(value.parse::<weir_http::Roots>().is_ok()),
            Self::Text => accept_if(!value.contains(char::is_control)),
            Self::OneOf(words) => one_of(words, value),
            Self::Integer { min, max } => in_range(units::integer(value)?, *min, *max),
            Self::Bytes { min, max } => in_range(units::bytes(value).ok()?, *min, *max),
            Self::Duration { min, max } => {
                let duration = units::duration(value).ok()?;
                if !(*min..=*max).contains(&duration) {
                    return None;
                }
                // Keeps the original spelling if it is a usual one.
                Some(match humantime::parse_duration(value) {
                    Ok(_) => value.to_owned(),
                    Err(_) => humantime::format_duration(duration).to_string(),
                })
            }
            Self::Origins => {
                let value = value.strip_suffix(',').unwrap_or(value);
                let origins = items(value).map(origin).collect::<Option<Vec<String>>>()?;
                // `*` includes every origin, so it must be the only one.
                let mixes_wildcard = origins.len() > 1 && origins.iter().any(|origin| origin == "*");
                if (origins.is_empty() && !written.is_empty()) || mixes_wildcard {
                    return None;
                }
                Some(origins.join(","))
            }
            Self::PublicUrl if value.is_empty() => accept_if(true),
            Self::PublicUrl => {
                let url = Url::parse(value).ok()?;
                let is_http = matches!(url.scheme(), "http" | "https");
                if !is_http || url.query().is_some() || url.fragment().is_some() {
                    return None;
                }
                // People copy the stream root from the URLs that clients use, but the server appends it itself.
                let base = value.trim_end_matches('/').strip_suffix(STREAM_ROOT);
                Some(base.unwrap_or(value).to_owned())
            }
            Self::Proxies => {
                let value = value.strip_suffix(',').unwrap_or(value);
                let is_proxy = |item: &str| !item.is_empty() && weir_http::TrustedProxies::parse(item).is_ok();
                items(value).all(is_proxy).then(|| value.to_owned())
            }
            Self::LogFilter => log_filter::read(value),
        }
    }

    /// Converts a value from a file to text; `None` if it has the wrong type.
    pub(crate) fn text_of(&self, value: &ValueKind) -> Option<String> {
        match (self, value) {
            (Self::Integer { .. } | Self::Bytes { .. }, ValueKind::I64(number)) => Some(number.to_string()),
            (Self::Integer { .. } | Self::Bytes { .. }, ValueKind::Float(number)) => {
                units::float_to_integer(*number).map(|number| number.to_string())
            }
            // An empty value means the default, which allows every origin if there is authentication.
            (Self::Origins, ValueKind::Array(values)) if values.is_empty() => None,
            (
                Self::HostPorts
                | Self::DnsNames
                | Self::Grants
                | Self::GrantTemplates
                | Self::Roots
                | Self::Proxies
                | Self::Origins,
                ValueKind::Array(values),
            ) => {
                let texts = values.iter().map(|value| match &value.kind {
                    ValueKind::String(text) if !text.trim().is_empty() => Some(text.as_str()),
                    _ => None,
                });
                Some(texts.collect::<Option<Vec<_>>>()?.join(","))
            }
            // Zero needs no unit, as in a flag or a variable.
            (Self::Duration { .. }, ValueKind::I64(0)) => Some("0s".to_owned()),
            (Self::OneOf(words), ValueKind::Boolean(_) | ValueKind::I64(_)) => one_of(words, &value.to_string()),
            (_, ValueKind::String(text)) => Some(text.clone()),
            _ => None,
        }
    }

    /// Converts a value to TOML.
    pub(crate) fn to_toml(&self, text: &str) -> toml::Value {
        match self {
            Self::Integer { .. } | Self::Bytes { .. } => text
                .parse()
                .map_or_else(|_| toml::Value::from(text), toml::Value::Integer),
            Self::HostPorts | Self::DnsNames | Self::Grants | Self::GrantTemplates | Self::Roots | Self::Proxies => {
                toml::Value::Array(items(text).map(toml::Value::from).collect())
            }
            _ => toml::Value::from(text),
        }
    }
}

const HOST_PORT: &str = "a host and a port, such as node-1.example:4436, 10.0.0.1:4436 or [::1]:4436";
const WILDCARDS: &str = "0.0.0.0 or [::]";

/// The items of a list. Empty text has none.
pub(crate) fn items(text: &str) -> impl Iterator<Item = &str> {
    let parts = (!text.trim().is_empty()).then(|| text.split(','));
    parts.into_iter().flatten().map(str::trim)
}

/// Whether others can connect to this address. `0.0.0.0` and `[::]` stand for all addresses of a machine, and nobody can
/// connect to them.
fn is_reachable(text: &str) -> bool {
    let host = text.rsplit_once(':').map(|(host, _)| host.trim_matches(['[', ']']));
    let is_wildcard = host
        .and_then(|host| host.parse().ok())
        .is_some_and(|ip: IpAddr| ip.is_unspecified());
    text.parse::<Address>().is_ok() && !is_wildcard
}

/// The word that `value` means. The usual words for on and off stand for each other.
fn one_of(words: &[&str], value: &str) -> Option<String> {
    let value = value.to_ascii_lowercase();
    let synonyms = [["on", "yes", "true", "1"], ["off", "no", "false", "0"]];
    let synonyms = synonyms.iter().find(|group| group.contains(&value.as_str()));
    let is_match = |word: &&&str| **word == value || synonyms.is_some_and(|group| group.contains(word));
    words.iter().find(is_match).map(ToString::to_string)
}

fn in_range(number: u64, min: u64, max: u64) -> Option<String> {
    (min..=max).contains(&number).then(|| number.to_string())
}

/// Parses an address to listen on. `localhost` is the only name allowed, as no other one means the same on every machine.
fn address(text: &str) -> Option<String> {
    let text = match text.rsplit_once(':') {
        Some((host, port)) if host.eq_ignore_ascii_case("localhost") => format!("127.0.0.1:{port}"),
        _ => text.to_owned(),
    };
    text.parse::<SocketAddr>().is_ok().then_some(text)
}

/// Parses `*`, or a scheme and an authority. Browsers send origins in one spelling and compare them byte by byte, so this
/// returns that spelling. An origin with a path would never match.
fn origin(text: &str) -> Option<String> {
    let text = text.strip_suffix('/').unwrap_or(text);
    if text == "*" {
        return Some(text.to_owned());
    }
    let (_, authority) = text.split_once("://")?;
    if authority.is_empty() || authority.contains(['/', ' ', ',']) || HeaderValue::from_str(text).is_err() {
        return None;
    }
    match Url::parse(text).map(|url| url.origin()) {
        Ok(origin) if origin.is_tuple() => Some(origin.ascii_serialization()),
        _ => Some(text.to_owned()),
    }
}
