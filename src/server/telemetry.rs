//! Logs and metrics.

use std::ffi::OsString;
use std::io::{self, IsTerminal as _, Write};
use std::sync::Arc;

use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder, PrometheusHandle};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::MakeWriter;
use weir_auth::secret::redact;
use weir_budget::{Client, Cost, compute};

use crate::config::{self, Config, LogFormat, Switch};
use crate::log_writer::{DROPPED_LINES, LogWriter};
use crate::{process_metrics, systemd};

/// Reading the metrics is heavy on a busy node: it sorts each request since the last time into its bucket, and a scrape counts the
/// open files.
const METRICS_COST: Cost = Cost::listing(1000);

/// Histogram buckets for durations, in seconds: from a read of cached bytes to a long-poll that timed out.
const DURATION_BUCKETS: [f64; 16] = [
    0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 30.0,
];

/// Histogram buckets for counts and sizes.
const COUNT_BUCKETS: [f64; 13] = [
    1.0,
    2.0,
    4.0,
    8.0,
    16.0,
    64.0,
    256.0,
    1024.0,
    4096.0,
    16384.0,
    65536.0,
    262_144.0,
    1_048_576.0,
];

/// Starts logging to stderr, as stdout is for the results of commands. Panics are logged in the same format.
pub(crate) fn start_logs(config: &Config) {
    let mut directives = config::without_noise(&config.log_filter);
    if config.access_log == Switch::On {
        directives = format!("{directives},{}=info", weir_http::ACCESS_LOG_TARGET).into();
    }
    let directives = format!("{directives},{}=info", crate::admin::audit::TARGET);
    // The configuration was checked already, so this filter can be parsed.
    let filter = EnvFilter::try_new(directives).unwrap_or_default();
    let stderr = RedactingStderr {
        writer: LogWriter::start(io::stderr()).ok(),
        waits: true,
        priority: "",
    };
    let logs = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(stderr)
        // It would report failed writes on stderr, and panic if that is closed. The process outlives the reader of its log.
        .log_internal_errors(false)
        .with_ansi(io::stderr().is_terminal() && wants_colour(std::env::var_os("NO_COLOR")));
    match config.log_format {
        LogFormat::Text => logs.init(),
        LogFormat::Json => logs.json().flatten_event(true).init(),
    }
    std::panic::set_hook(Box::new(|panic| {
        let location = panic.location().map(ToString::to_string).unwrap_or_default();
        let payload = panic.payload();
        let text = payload.downcast_ref::<&str>().copied();
        let cause = text
            .or(payload.downcast_ref::<String>().map(String::as_str))
            .unwrap_or("a panic without a message");
        if is_redb(&location) {
            // redb panics on an invalid page. The store's caller reports the consequences.
            tracing::error!(%cause, place = %location, "a store is damaged");
            return;
        }
        tracing::error!(%cause, place = %location, backtrace = %std::backtrace::Backtrace::capture(), "a thread panicked");
    }));
}

/// Hides the secrets in log lines, whichever crate wrote them. The subscriber writes each line with one call.
#[derive(Clone)]
struct RedactingStderr {
    /// `None` if its thread could not be started.
    writer: Option<Arc<LogWriter>>,
    waits: bool,
    /// See [`systemd::priority_prefix`].
    priority: &'static str,
}

impl MakeWriter<'_> for RedactingStderr {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        self.clone()
    }

    fn make_writer_for(&self, event: &tracing::Metadata<'_>) -> Self {
        // Waiting takes two thread switches, which is too much for every request.
        let waits = event.target() != weir_http::ACCESS_LOG_TARGET;
        let priority = systemd::priority_prefix(*event.level());
        Self {
            waits,
            priority,
            ..self.clone()
        }
    }
}

impl Write for RedactingStderr {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line);
        let mut redacted = redact(&text);
        if !self.priority.is_empty() {
            redacted.to_mut().insert_str(0, self.priority);
        }
        match &self.writer {
            Some(writer) => writer.write_line(redacted.as_bytes(), self.waits),
            None => io::stderr().write_all(redacted.as_bytes())?,
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Whether a source location is in redb, wherever cargo fetched it from.
fn is_redb(location: &str) -> bool {
    location.contains("/redb-") || location.contains("/redb/src/")
}

/// Follows no-color.org: any non-empty `NO_COLOR` disables colours.
fn wants_colour(no_color: Option<OsString>) -> bool {
    no_color.is_none_or(|value| value.is_empty())
}

/// The process's metrics.
#[derive(Clone)]
pub(crate) struct Metrics {
    recorder: PrometheusHandle,
}

impl Metrics {
    /// Installs the process's metrics recorder.
    ///
    /// # Errors
    /// When there is one already.
    pub(crate) fn install() -> Result<Self, BuildError> {
        let recorder = PrometheusBuilder::new()
            .set_buckets(&COUNT_BUCKETS)?
            .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), &DURATION_BUCKETS)?
            .install_recorder()?;
        metrics::describe_gauge!("weir_build_info", "Always 1. The labels describe this build.");
        metrics::gauge!("weir_build_info", "version" => env!("CARGO_PKG_VERSION")).set(1.0);
        metrics::describe_counter!(
            DROPPED_LINES,
            "Log lines that were dropped because the log's output had stalled."
        );
        metrics::counter!(DROPPED_LINES).increment(0);
        Ok(Self { recorder })
    }

    /// All current metrics in Prometheus' text format.
    pub(crate) async fn render(&self) -> String {
        let recorder = self.recorder.clone();
        compute(Client::node(), METRICS_COST, move || {
            recorder.render() + &process_metrics::render()
        })
        .await
    }

    /// The recorder's metrics in Prometheus' text format, without the standard process metrics.
    pub(crate) async fn render_recorded(&self) -> String {
        let recorder = self.recorder.clone();
        compute(Client::node(), METRICS_COST, move || recorder.render()).await
    }

    /// Drains the histograms' buffers, which otherwise grow until the next scrape. There may be no scraper.
    pub(crate) async fn upkeep(&self) {
        let recorder = self.recorder.clone();
        compute(Client::node(), METRICS_COST, move || recorder.run_upkeep()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::wants_colour;

    #[test]
    fn no_color_disables_colour() {
        assert!(wants_colour(None) && wants_colour(Some("".into())));
        assert!(!wants_colour(Some("1".into())));
    }
}
