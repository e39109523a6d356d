//! Times on the command line. The parser is part of a program, so its files are compiled here again.

#[path = "../../src/cli/time/syntax.rs"]
mod syntax;
#[allow(dead_code, unreachable_pub)]
#[path = "../../src/server/config/units.rs"]
mod units;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chrono::{DateTime, FixedOffset};
use weir_protocol::Timestamp;

use self::syntax::{is_relative, parse_at};
use self::units::duration;

/// How programs print a time with its zone.
const FORMATS: [&str; 7] = [
    "%Y-%m-%dT%H:%M:%S%:z",
    "%Y%m%dT%H%M%S%z",
    "%a, %d %b %Y %H:%M:%S %z",
    "%a %b %e %H:%M:%S %z %Y",
    "%a %d %b %Y %I:%M:%S %p %z",
    "%a %b %d %Y %H:%M:%S GMT%z",
    "[%d/%b/%Y:%H:%M:%S %z]",
];

/// Parses the bytes as a time, and prints and parses an instant that is made of them.
///
/// # Panics
/// When an absolute time depends on the clock or differs from its reading by RFC 3339, when an age lies in the future, when a
/// printed instant is read as another one, or when a zone is guessed.
pub fn times(data: &[u8]) {
    let now = UNIX_EPOCH + Duration::from_secs(1_800_000_000);
    let text = String::from_utf8_lossy(data);
    let parsed = parse_at(&text, now);
    if let Some(strict) = Timestamp::parse_rfc3339(&text) {
        assert_eq!(
            parsed,
            Ok(UNIX_EPOCH + Duration::from_millis(strict.as_millis())),
            "{text:?}"
        );
    }
    if let Ok(time) = parsed {
        let hour = Duration::from_secs(3600);
        let later = parse_at(&text, now + hour);
        if is_relative(&text) {
            assert!(
                time <= now && (time == UNIX_EPOCH || later == Ok(time + hour)),
                "{text:?}"
            );
        } else {
            assert_eq!(later, Ok(time), "{text:?}");
            let shown = humantime::format_rfc3339_millis(time).to_string();
            assert_eq!(parse_at(&shown, now), Ok(time), "{text:?}");
        }
    }
    printed_instant_is_read(crc32c::crc32c(data), now);
}

fn printed_instant_is_read(seconds: u32, now: SystemTime) {
    let quarters = (seconds % 105).cast_signed() - 48;
    let zone = FixedOffset::east_opt(quarters * 900).expect("it is less than a day");
    let time = DateTime::from_timestamp(seconds.into(), 0).expect("it is before 2107");
    let format = FORMATS[seconds as usize / 105 % FORMATS.len()];
    let print = |format: &str| time.with_timezone(&zone).format(format).to_string();
    let text = print(format);
    assert_eq!(parse_at(&text, now), Ok(time.into()), "{text}");
    let without_zone = print(&format.replace("GMT", "").replace("%:z", "").replace("%z", ""));
    assert!(parse_at(&without_zone, now).is_err(), "{without_zone}");
}
