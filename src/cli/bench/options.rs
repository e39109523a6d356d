//! Flags that all workloads share.

use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use weir_auth::secret::Redacted;
use weir_server::config;

use super::error::BenchError;
use super::names::Names;
use super::stream;
use super::target::Target;
use crate::client::{SERVER_HEADING, TokenArgs, server_address};
use crate::trust::TrustArgs;

/// The flags of every workload.
#[derive(Debug, Args)]
pub(super) struct Options {
    /// A node's address; with several, the connections are distributed over them
    #[arg(long = "url", help_heading = SERVER_HEADING, value_name = "URL", default_value = "http://127.0.0.1:4437")]
    urls: Vec<String>,
    #[command(flatten)]
    trust: TrustArgs,
    /// The kind of server
    #[arg(long, help_heading = SERVER_HEADING, default_value = "weir", value_enum)]
    pub(super) target: Target,
    /// How long to measure
    #[arg(help_heading = "Measurement")]
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration)]
    pub(super) duration: Duration,
    /// How long to run before measuring
    #[arg(help_heading = "Measurement")]
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = duration)]
    pub(super) warm_up: Duration,
    /// Stop after this many operations instead of after a time, without a warm-up
    #[arg(help_heading = "Measurement")]
    #[arg(long, value_name = "OPERATIONS", conflicts_with_all = ["duration", "warm_up"],
          value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) count: Option<u64>,
    /// How long a response may take before the operation counts as failed
    #[arg(help_heading = "Measurement")]
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration)]
    pub(super) timeout: Duration,
    /// How many threads share the connections
    #[arg(long, default_value = "1", value_parser = clap::value_parser!(u16).range(1..=256))]
    pub(super) threads: u16,
    /// Name this run's streams NAME-0, NAME-1 and so on; by default, their names are random
    #[arg(long, value_name = "NAME", value_parser = prefix)]
    prefix: Option<String>,
    /// Print one JSON object
    #[arg(long)]
    pub(super) json: bool,
}

/// Operations per second, of all connections together.
#[derive(Debug, Args)]
pub(super) struct RateOption {
    /// Start this many operations per second, whether or not the server keeps up; by default, each connection waits for
    /// a response before its next operation
    #[arg(long, value_name = "PER_SECOND", value_parser = positive)]
    pub(super) rate: Option<f64>,
}

impl Options {
    /// Host and port of each node. From now on, connections are encrypted if the URLs are `https://` addresses.
    ///
    /// # Errors
    /// When a URL is not a server's address, or only some of them use TLS.
    pub(super) fn addresses(&self) -> Result<Vec<String>, BenchError> {
        let addresses: Vec<String> = self.urls.iter().map(|url| address(url)).collect::<Result<_, _>>()?;
        // Requests read the token later, where they cannot fail.
        let token = TokenArgs::default().find(false);
        token.map_err(|error| BenchError::Options(error.to_string()))?;
        let encrypted = self.urls.iter().filter(|url| url.starts_with("https:")).count();
        if encrypted == 0 {
            return Ok(addresses);
        }
        if encrypted < self.urls.len() {
            let reason = "http:// and https:// addresses cannot be mixed; use the same scheme for all servers";
            return Err(BenchError::Options(reason.to_owned()));
        }
        let config = self.trust.config(&["http/1.1"]);
        let config = config.map_err(|cause| BenchError::Options(cause.to_string()))?;
        stream::encrypt(Arc::new(config).into());
        Ok(addresses)
    }

    /// Refuses `--count`, for workloads that only end after a time.
    ///
    /// # Errors
    /// When `--count` is set.
    pub(super) fn reject_count(&self) -> Result<(), BenchError> {
        match self.count {
            None => Ok(()),
            Some(_) => Err(BenchError::Options(
                "--count cannot be used with long-poll, sse or tokens; use --duration".to_owned(),
            )),
        }
    }

    /// The names of this run's streams.
    pub(super) fn names(&self) -> Names {
        Names::new(self.target, self.prefix.clone())
    }
}

/// Host and port of a URL.
pub(super) fn address(url: &str) -> Result<String, BenchError> {
    let refused = || BenchError::Url(Redacted::new(url.to_owned()));
    let parsed = server_address(url).map_err(|_| refused())?;
    match (parsed.path() == "/", parsed.host_str(), parsed.port_or_known_default()) {
        (true, Some(host), Some(port)) => Ok(format!("{host}:{port}")),
        _ => Err(refused()),
    }
}

/// Parses a duration that is short enough to be added to the present time.
fn duration(text: &str) -> Result<Duration, String> {
    // Unlike the other commands, this one takes M for months.
    let duration = config::duration(text).or_else(|_| config::duration(&text.replace('M', "month")))?;
    if duration.as_secs() > 1 << 48 {
        return Err("it is too long".to_owned());
    }
    Ok(duration)
}

/// Parses a prefix. All targets accept its characters in names, and paths need no escaping.
fn prefix(text: &str) -> Result<String, String> {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if (4..=48).contains(&text.len()) && text.bytes().all(is_plain) {
        Ok(text.to_owned())
    } else {
        Err("4 to 48 lower-case letters, digits and '-' are allowed".to_owned())
    }
}

/// Parses a rate in operations per second.
pub(super) fn positive(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(number) if number.is_finite() && number >= 0.001 => Ok(number),
        _ => Err("it must be a number of at least 0.001".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_extracts_host_and_port() {
        assert_eq!(address("http://127.0.0.1:4437").unwrap(), "127.0.0.1:4437");
        assert_eq!(address("http://[::1]:4437/").unwrap(), "[::1]:4437");
        assert_eq!(address("http://node").unwrap(), "node:80");
        assert_eq!(address("https://node").unwrap(), "node:443");
        assert_eq!(address("node:4437").unwrap(), "node:4437");
        assert_eq!(address("http://node:4437/v1/stream").unwrap(), "node:4437");
        for url in ["ftp://node", "http://node/v1", "http://node/?x=1", ""] {
            assert!(matches!(address(url), Err(BenchError::Url(_))), "{url}");
        }
    }

    #[test]
    fn prefix_must_be_valid_on_all_targets() {
        assert_eq!(prefix("run-1").unwrap(), "run-1");
        for text in ["run", "Run-1", "a/bcd", "a b c", "__ds"] {
            assert!(prefix(text).is_err(), "{text}");
        }
    }

    #[test]
    fn rate_must_be_positive() {
        assert_eq!(positive("0.5").unwrap(), 0.5);
        for text in ["0", "-1", "NaN", "inf", "x"] {
            assert!(positive(text).is_err(), "{text}");
        }
    }
}
