//! Timestamps, the clock that the other crates read them from, and durations as text.

use std::time::Duration;

use chrono::{DateTime, SecondsFormat, Utc};
use serde::{Deserialize, Serialize};

/// Milliseconds since the Unix epoch, UTC.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Timestamp(u64);

/// 9999-12-31T23:59:59.999Z.
const LAST_RFC3339_MS: u64 = 253_402_300_799_999;

impl Timestamp {
    /// Later than every instant that the protocol can express.
    pub const MAX: Self = Self(u64::MAX);

    /// From milliseconds since the Unix epoch.
    #[must_use]
    pub const fn from_millis(millis: u64) -> Self {
        Self(millis)
    }

    /// Milliseconds since the Unix epoch.
    #[must_use]
    pub const fn as_millis(self) -> u64 {
        self.0
    }

    /// This instant plus `seconds`, at most [`Timestamp::MAX`].
    #[must_use]
    pub const fn plus_seconds(self, seconds: u64) -> Self {
        Self(self.0.saturating_add(seconds.saturating_mul(1000)))
    }

    /// Parses an RFC 3339 timestamp, and cuts off fractions of a millisecond.
    ///
    /// Returns `None` if the text is not an RFC 3339 timestamp, or if the instant is before 1970 or after 9999 in UTC.
    /// A time zone can name an instant after 9999, but [`Timestamp::to_rfc3339`] could not return it.
    #[must_use]
    pub fn parse_rfc3339(text: &str) -> Option<Self> {
        // Chrono accepts the Unicode minus sign, but RFC 3339 is ASCII.
        if !text.is_ascii() {
            return None;
        }
        let parsed = DateTime::parse_from_rfc3339(text).ok()?;
        u64::try_from(parsed.timestamp_millis())
            .ok()
            .map(Self)
            .filter(|instant| instant.fits_rfc3339())
    }

    pub(crate) fn fits_rfc3339(self) -> bool {
        self.0 <= LAST_RFC3339_MS
    }

    /// RFC 3339 in UTC with milliseconds, such as `2026-11-23T14:48:50.000Z`.
    ///
    /// Years have four digits in RFC 3339, so any later instant becomes the last one of 9999.
    #[must_use]
    pub fn to_rfc3339(self) -> String {
        i64::try_from(self.0.min(LAST_RFC3339_MS))
            .ok()
            .and_then(DateTime::<Utc>::from_timestamp_millis)
            .unwrap_or(DateTime::<Utc>::MAX_UTC)
            .to_rfc3339_opts(SecondsFormat::Millis, true)
    }
}

/// Formats a duration for people, such as `6d 12h`, and cuts off fractions of a millisecond. Flags and settings accept the
/// result. The largest unit is the day, because months and years have no fixed length.
#[must_use]
pub fn format_duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let terms = [
        (seconds / 86_400, "d"),
        (seconds / 3600 % 24, "h"),
        (seconds / 60 % 60, "m"),
        (seconds % 60, "s"),
        (u64::from(duration.subsec_millis()), "ms"),
    ];
    let shown = terms.into_iter().filter(|(count, _)| *count > 0);
    let shown: Vec<String> = shown.map(|(count, unit)| format!("{count}{unit}")).collect();
    if shown.is_empty() {
        "0s".to_owned()
    } else {
        shown.join(" ")
    }
}

/// The source of time. Processes use the system's clock; tests and simulations have their own.
pub trait Clock: Send + Sync + 'static {
    /// The current wall time.
    fn now(&self) -> Timestamp;

    /// Milliseconds of a clock that never steps. `None` to use the machine's own monotonic clock.
    fn monotonic_ms(&self) -> Option<u64> {
        None
    }
}
