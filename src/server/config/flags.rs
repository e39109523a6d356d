//! Command-line flags for the configuration, generated from the table of keys.

use std::ffi::{OsStr, OsString};
use std::fmt;
use std::path::PathBuf;

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use weir_auth::secret::Redacted;

use crate::config::keys::KEYS;
use crate::config::{Config, ConfigError, Settings, directory, layers};
use crate::text::{self, Place};

/// `--config` and one flag per key.
#[derive(Clone, Default)]
pub struct ConfigArgs {
    /// The configuration file.
    pub file: Option<PathBuf>,
    /// The keys that flags set, with their values.
    pub flags: Vec<(&'static str, String)>,
}

impl fmt::Debug for ConfigArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let flags = self.flags.iter().map(|(key, value)| (key, Redacted::new(value)));
        f.debug_struct("ConfigArgs")
            .field("file", &self.file)
            .field("flags", &Vec::from_iter(flags))
            .finish()
    }
}

const FILE: &str = "config";

/// The headings in help pages, each with the first of its consecutive keys.
const HEADINGS: [(&str, &str); 11] = [
    ("listen", "Addresses"),
    ("tls_cert", "TLS"),
    ("nodes", "Cluster"),
    ("data_dir", "Storage"),
    ("tier_url", "Object storage"),
    ("max_connections", "Requests and responses"),
    ("auth", "Authentication"),
    ("client_max_requests", "Limits per client"),
    ("cors_allow_origin", "Browsers, caches and proxies"),
    ("webhook_networks", "Webhooks"),
    ("log_filter", "Logging"),
];

impl ConfigArgs {
    /// Merges all layers, with the process's environment.
    pub fn load(&self) -> Result<(Config, Settings), ConfigError> {
        let mut settings = layers::defaults();
        if let Some(path) = &self.file {
            layers::apply_file(&mut settings, path)?;
        }
        layers::apply_environment(&mut settings, std::env::vars_os())?;
        layers::apply_flags(&mut settings, &self.flags)?;
        layers::apply_compat(&mut settings);
        super::memory::apply_budget(&mut settings);
        Ok((Config::new(&settings)?, settings))
    }
}

impl ConfigArgs {
    /// Adds `--config`, and the flags of all keys that are `wanted`.
    pub fn augment(command: Command, wanted: impl Fn(&str) -> bool) -> Command {
        let file = Arg::new(FILE)
            .long("config")
            .env("WEIR_CONFIG")
            .hide_env_values(true)
            .value_name("FILE")
            .value_parser(clap::value_parser!(OsString))
            .help("The configuration file, in TOML");
        let mut heading = "";
        let flags = KEYS.iter().map(|key| {
            if let Some((_, next)) = HEADINGS.iter().find(|(first, _)| *first == key.name) {
                heading = next;
            }
            let default = if key.default.is_empty() { "none" } else { key.default };
            let allowed = key.kind.allowed();
            Arg::new(key.name)
                .help_heading(heading)
                .long(key.flag())
                .value_name("VALUE")
                .help(key.help)
                .long_help(format!("{}.\nAllowed: {allowed}. Default: {default}", key.help))
        });
        command
            .arg(file)
            .args(flags.filter(|flag| wanted(flag.get_id().as_str())))
    }
}

impl Args for ConfigArgs {
    fn augment_args(command: Command) -> Command {
        Self::augment(command, |_| true)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for ConfigArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut args = Self::default();
        args.update_from_arg_matches(matches)?;
        Ok(args)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        let file: Option<&OsString> = matches.get_one(FILE);
        self.file = file.and_then(|written| path(written));
        self.flags.clear();
        for key in KEYS {
            // Some commands lack the flags of certain keys.
            if let Ok(Some(value)) = matches.try_get_one::<String>(key.name) {
                self.flags.push((key.name, value.clone()));
            }
        }
        Ok(())
    }
}

/// The path of the configuration file. If a file with exactly this name exists, it is used. Otherwise the name is cleaned
/// up like any other value. Empty counts as absent, as for every variable.
fn path(written: &OsStr) -> Option<PathBuf> {
    let as_written = PathBuf::from(written);
    let Some(text) = written.to_str() else {
        return Some(as_written);
    };
    if as_written.exists() {
        return Some(as_written);
    }
    let value = text::value(text, Place::Environment);
    if value.is_empty() {
        return None;
    }
    Some(directory::read(text, value).map_or(as_written, PathBuf::from))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn config_path_is_cleaned_unless_file_exists() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("weir.toml");
        let quoted = format!("\"{}\"\r", file.display());
        assert_eq!(path(quoted.as_ref()), Some(file));
        let odd = dir.path().join("weir.toml ");
        std::fs::write(&odd, "").unwrap();
        assert_eq!(path(odd.as_os_str()), Some(odd));
        let home = std::env::home_dir().unwrap();
        assert_eq!(path("~/no such file".as_ref()), Some(home.join("no such file")));
        assert_eq!(path("".as_ref()), None);
        assert_eq!(path("''".as_ref()), None);
    }
}
