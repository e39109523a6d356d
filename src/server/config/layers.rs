//! The layers of the configuration: defaults, a file, the environment, flags.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use config::{Environment, File, FileFormat, Map, Source as _, Value, ValueKind};
use encoding_rs::UTF_8;
use thiserror::Error;
use weir_auth::secret::{HIDDEN, Redacted, is_given_for_path, looks_like_secret, redact};

use crate::config::keys::{ENV_PREFIX, KEYS, Key, OTHER_VARIABLES};
use crate::config::kind::Kind;
use crate::config::{mistakes, print};
use crate::text::{self, Place};

/// The layer that a value comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// The default.
    Default,
    /// The configuration file.
    File(PathBuf),
    /// This variable.
    Environment(String),
    /// This flag.
    Flag(String),
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("the defaults"),
            Self::File(path) => write!(f, "file {}", path.display()),
            Self::Environment(name) => write!(f, "environment variable {name}"),
            Self::Flag(name) => write!(f, "flag --{name}"),
        }
    }
}

/// Errors in the configuration.
#[derive(Debug, Error)]
pub enum ConfigError {
    /// The key does not exist.
    #[error("unknown key '{key}' in {source_of}; allowed keys: {}", key_names())]
    UnknownKey {
        /// As it was written.
        key: String,
        /// Where.
        source_of: Source,
    },
    /// The variable does not exist.
    #[error("unknown environment variable {name}; allowed: {}", variable_names())]
    UnknownVariable {
        /// As it was written.
        name: String,
    },
    /// The variable's value is not UTF-8.
    #[error("the value of environment variable {name} is not UTF-8")]
    NotText {
        /// Its name.
        name: String,
    },
    /// The key does not allow this value.
    #[error("{key}: invalid value {value} in {source_of}; allowed: {allowed}")]
    Impossible {
        /// The key.
        key: &'static str,
        /// The value as it was written, without secrets.
        value: String,
        /// Where.
        source_of: Source,
        /// The allowed values, and the right spelling if it is known.
        allowed: String,
    },
    /// The file cannot be read.
    #[error("the configuration file {} cannot be read: {cause}", path.display())]
    Unreadable {
        /// Its path.
        path: PathBuf,
        /// Why.
        cause: std::io::Error,
    },
    /// The file is not TOML.
    #[error("the configuration file {} is not valid TOML: {cause}", path.display())]
    NotToml {
        /// Its path.
        path: PathBuf,
        /// Where it is wrong.
        cause: config::ConfigError,
    },
    /// The table of keys does not match [`Config`](super::Config), which is a bug.
    #[error("the configuration is inconsistent: {0}")]
    Inconsistent(#[from] config::ConfigError),
}

fn key_names() -> String {
    let names: Vec<&str> = KEYS.iter().map(|key| key.name).collect();
    names.join(", ")
}

fn variable_names() -> String {
    let keys = KEYS.iter().map(Key::env_name);
    let names: Vec<String> = OTHER_VARIABLES.iter().map(ToString::to_string).chain(keys).collect();
    names.join(", ")
}

/// A key's value, and the layer it comes from.
#[derive(Clone, PartialEq, Eq)]
pub struct Setting {
    pub(crate) text: String,
    pub(crate) source: Source,
}

impl fmt::Debug for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} from {}", print::redacted(&self.text), self.source)
    }
}

/// The merged layers: every key has a value.
pub type Settings = BTreeMap<&'static str, Setting>;

/// The default of every key.
pub(crate) fn defaults() -> Settings {
    let default = |key: &Key| Setting {
        text: key.default.to_owned(),
        source: Source::Default,
    };
    KEYS.iter().map(|key| (key.name, default(key))).collect()
}

/// Applies a file on top of `settings`.
///
/// # Errors
/// When the file cannot be read, or has an unknown key or an invalid value.
pub(crate) fn apply_file(settings: &mut Settings, path: &Path) -> Result<(), ConfigError> {
    let unreadable = |cause| ConfigError::Unreadable {
        path: path.to_owned(),
        cause,
    };
    let bytes = std::fs::read(path).map_err(unreadable)?;
    let (text, _, false) = UTF_8.decode(&bytes) else {
        let cause = "it is not UTF-8; save it as UTF-8";
        return Err(unreadable(io::Error::new(io::ErrorKind::InvalidData, cause)));
    };
    let values = File::from_str(&text, FileFormat::Toml)
        .collect()
        .map_err(|_| ConfigError::NotToml {
            path: path.to_owned(),
            cause: syntax_error(&text),
        })?;
    for (name, value) in sorted(values) {
        let source = Source::File(path.to_owned());
        let Some(key) = Key::find(&name) else {
            let key = if looks_like_secret(&name) {
                HIDDEN.to_owned()
            } else {
                name
            };
            return Err(ConfigError::UnknownKey { key, source_of: source });
        };
        let Some(text) = key.kind.text_of(&value.kind) else {
            let advice = match value.kind {
                ValueKind::I64(number) => mistakes::find(&key.kind, &number.to_string()),
                _ => None,
            };
            return Err(invalid_value(key, as_written(&key.kind, &value), source, advice));
        };
        set(settings, key, &text, source)?;
    }
    Ok(())
}

/// Applies the environment on top of `settings`. An empty variable counts as absent.
///
/// # Errors
/// For a variable with the prefix that is not a key or not UTF-8, and for an invalid value.
pub(crate) fn apply_environment(
    settings: &mut Settings,
    variables: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<(), ConfigError> {
    let mut weir_variables = Map::new();
    for (name, value) in variables {
        let name = name.to_string_lossy().into_owned();
        if !name.starts_with(ENV_PREFIX) || OTHER_VARIABLES.contains(&name.as_str()) {
            continue;
        }
        match value.into_string() {
            Ok(value) if is_service_link(&name, &value) => {}
            Ok(value) => {
                weir_variables.insert(name, value);
            }
            Err(_) => return Err(ConfigError::NotText { name }),
        }
    }
    let values = Environment::with_prefix(ENV_PREFIX.trim_end_matches('_'))
        .prefix_separator("_")
        .ignore_empty(true)
        .source(Some(weir_variables))
        .collect()?;
    for (name, value) in sorted(values) {
        let variable = format!("{ENV_PREFIX}{}", name.to_ascii_uppercase());
        let Some(key) = Key::find(&name) else {
            return Err(ConfigError::UnknownVariable { name: variable });
        };
        set(settings, key, &value.into_string()?, Source::Environment(variable))?;
    }
    Ok(())
}

/// Applies flags on top of `settings`, as pairs of key and value.
///
/// # Errors
/// For an invalid value.
pub(crate) fn apply_flags(settings: &mut Settings, flags: &[(&'static str, String)]) -> Result<(), ConfigError> {
    for (name, text) in flags {
        let Some(key) = Key::find(name) else { continue };
        set(settings, key, text, Source::Flag(key.flag()))?;
    }
    Ok(())
}

/// Adjusts the defaults that depend on `compat`, after all layers are applied.
pub(crate) fn apply_compat(settings: &mut Settings) {
    /// Electric Agents allows attachments of 25 MiB.
    const REFERENCE_BODY_BYTES: u64 = 32 << 20;
    if settings.get("compat").is_some_and(|compat| compat.text == "reference")
        && let Some(setting) = settings.get_mut("max_body_bytes")
        && setting.source == Source::Default
    {
        setting.text = REFERENCE_BODY_BYTES.to_string();
    }
}

/// Parses and stores a value. All layers use this function.
fn set(settings: &mut Settings, key: &'static Key, written: &str, source: Source) -> Result<(), ConfigError> {
    let place = match source {
        Source::Environment(_) => Place::Environment,
        _ => Place::Elsewhere,
    };
    let value = text::value(written, place);
    let refuse = |source, advice| invalid_value(key, format!("'{}'", shown(&key.kind, written)), source, advice);
    if !value.is_empty()
        && let Some(advice) = mistakes::find(&key.kind, value)
    {
        return Err(refuse(source, Some(advice)));
    }
    let text = match (value, place) {
        ("", Place::Environment) => return Ok(()),
        ("", Place::Elsewhere) => Some(key.default.to_owned()),
        _ => key.kind.read(value, written),
    };
    let Some(text) = text else {
        return Err(refuse(source, None));
    };
    settings.insert(key.name, Setting { text, source });
    Ok(())
}

fn invalid_value(key: &Key, value: String, source_of: Source, advice: Option<String>) -> ConfigError {
    let mut allowed = key.kind.allowed();
    // Advice quotes parts of the value, which may be a secret.
    let is_quotable = !value.contains(HIDDEN) || matches!(key.kind, Kind::File | Kind::FileOrUrl);
    if let Some(advice) = advice
        && is_quotable
    {
        allowed = format!("{allowed}. Hint: {}", text::shown(&redact(&advice)));
    }
    ConfigError::Impossible {
        key: key.name,
        value,
        source_of,
        allowed,
    }
}

/// A refused value for a message, without secrets and control characters.
fn shown(kind: &Kind, written: &str) -> String {
    let is_file = matches!(kind, Kind::File | Kind::FileOrUrl);
    let path = Path::new(text::value(written, Place::Environment));
    if is_file && is_given_for_path(path) {
        return HIDDEN.to_owned();
    }
    text::shown(&Redacted::new(written).to_string()).into_owned()
}

fn as_written(kind: &Kind, value: &Value) -> String {
    match &value.kind {
        ValueKind::Table(_) => "(a table)".to_owned(),
        ValueKind::Array(items) => {
            let items: Vec<String> = items.iter().map(|item| as_written(kind, item)).collect();
            format!("[{}]", items.join(", "))
        }
        ValueKind::String(text) => format!("\"{}\"", shown(kind, text)),
        other => other.to_string(),
    }
}

/// The position of a TOML syntax error. The parser's own message quotes the line, which may have a secret.
fn syntax_error(text: &str) -> config::ConfigError {
    let Err(error) = text.parse::<toml::Table>() else {
        return config::ConfigError::Message("it is not a table of keys".to_owned());
    };
    let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
    let line = before.split('\n').count();
    let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    config::ConfigError::Message(format!("line {line}, column {column}: {}", error.message()))
}

/// Sorted, so that of several errors always the same one is reported.
fn sorted(values: Map<String, Value>) -> BTreeMap<String, Value> {
    values.into_iter().collect()
}

/// Whether Kubernetes set the variable. It gives every pod the addresses of all services, and for services named `weir` or
/// `weir-...` these variables have the same prefix.
fn is_service_link(name: &str, value: &str) -> bool {
    let is_service_address =
        name.ends_with("_SERVICE_HOST") || name.ends_with("_SERVICE_PORT") || name.contains("_SERVICE_PORT_");
    let is_port_url = name.ends_with("_PORT") && value.contains("://");
    let has_port_number = name
        .split_once("_PORT_")
        .is_some_and(|(_, rest)| rest.starts_with(|first: char| first.is_ascii_digit()));
    is_service_address || is_port_url || has_port_number
}
