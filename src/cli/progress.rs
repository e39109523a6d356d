//! Progress of a long command, on stderr: one line that is redrawn on a terminal, and occasional lines in a log.

use std::fmt;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};

use crate::client::print_stderr;
use crate::format::{duration, size};

const LOG_INTERVAL: Duration = Duration::from_secs(2);

/// A log gets figures less often the longer a command runs, but at least this often.
const MAX_LOG_INTERVAL: Duration = Duration::from_secs(60);

const BAR_TEMPLATE: &str = "[{bar:20}] {wide_msg}";

/// How far some work has come. Every command writes that in the same form: `1.2 GB of 4.0 GB (30%), 2m 10s left`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Figures {
    pub(crate) done_bytes: u64,
    pub(crate) total_bytes: u64,
    pub(crate) seconds_left: Option<u64>,
}

impl Figures {
    /// Work that goes on although it has reached its total has no estimate, or has outgrown it.
    pub(crate) fn has_estimate(self) -> bool {
        self.done_bytes < self.total_bytes
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let done = size(self.done_bytes);
        if !self.has_estimate() {
            return write!(out, "{done} so far");
        }
        let percent = u128::from(self.done_bytes) * 100 / u128::from(self.total_bytes);
        write!(out, "{done} of {} ({percent}%)", size(self.total_bytes))?;
        let Some(seconds) = self.seconds_left else {
            return Ok(());
        };
        // Seconds would claim a precision that a long estimate does not have.
        let unit = if seconds > 600 { 60 } else { 1 };
        write!(out, ", {} left", duration(Duration::from_secs(seconds / unit * unit)))
    }
}

/// A clone draws on the same line.
#[derive(Clone)]
pub(crate) struct ProgressLine {
    bar: ProgressBar,
    logged_at: Instant,
    logged: String,
}

impl ProgressLine {
    pub(crate) fn new() -> Self {
        Self {
            bar: ProgressBar::new_spinner().with_finish(ProgressFinish::AndClear),
            logged_at: Instant::now(),
            logged: String::new(),
        }
    }

    /// Does nothing while the line has figures.
    pub(crate) fn show(&mut self, text: String) {
        if self.has_figures() {
            return;
        }
        if !self.bar.is_hidden() {
            self.bar.set_message(text);
        } else if self.logged_at.elapsed() >= LOG_INTERVAL {
            self.note(&text);
            self.logged_at = Instant::now();
            self.logged = text;
        }
    }

    /// Like [`Self::show`], but does not repeat a line in a log. For commands that may be idle for hours.
    pub(crate) fn show_if_changed(&mut self, text: String) {
        if text != self.logged {
            self.show(text);
        }
    }

    /// Shows figures, on a terminal with a bar.
    pub(crate) fn show_figures(&mut self, label: &str, figures: Figures) {
        let text = format!("{label}: {figures}");
        let style = match ProgressStyle::with_template(BAR_TEMPLATE) {
            Ok(style) if figures.has_estimate() => style.progress_chars("=> "),
            _ => ProgressStyle::default_spinner(),
        };
        self.bar.set_style(style);
        self.bar.update(|state| {
            state.set_len(figures.total_bytes);
            state.set_pos(figures.done_bytes);
        });
        let log_interval = (self.bar.elapsed() / 4).clamp(LOG_INTERVAL, MAX_LOG_INTERVAL);
        if !self.bar.is_hidden() {
            self.bar.set_message(text);
        } else if self.logged_at.elapsed() >= log_interval {
            self.note(&text);
            self.logged_at = Instant::now();
        }
    }

    pub(crate) fn hide_figures(&self) {
        if self.has_figures() {
            self.bar.set_style(ProgressStyle::default_spinner());
            self.bar.set_message("");
            self.bar.unset_length();
        }
    }

    fn has_figures(&self) -> bool {
        self.bar.length().is_some()
    }

    /// Prints a line that is not redrawn.
    pub(crate) fn note(&self, text: &str) {
        self.bar.suspend(|| print_stderr(format_args!("weir: {text}")));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_claim_no_more_than_is_known() {
        for (done_bytes, total_bytes, seconds_left, text) in [
            (999, 1000, Some(130), "999 B of 1.0 kB (99%), 2m 10s left"),
            (1, 1000, Some(7325), "1 B of 1.0 kB (0%), 2h 2m left"),
            (500, 1000, None, "500 B of 1.0 kB (50%)"),
            (700, 700, None, "700 B so far"),
        ] {
            let figures = Figures {
                done_bytes,
                total_bytes,
                seconds_left,
            };
            assert_eq!(figures.to_string(), text);
        }
    }
}
