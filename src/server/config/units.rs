//! Numbers with units.

use std::time::Duration;

use bytesize::ByteSize;

/// The smallest whole number that may be written as a float. In a smaller one, such as `1.000`, the point could separate
/// thousands.
const SMALLEST_FLOAT: f64 = 1000.0;

/// Larger floats cannot represent every whole number.
const LARGEST_FLOAT: f64 = 9_007_199_254_740_992.0;

/// Parses a whole number. Some programs write all numbers as floats, such as Helm, which writes `5.36870912e+08`.
pub(super) fn integer(text: &str) -> Option<u64> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse().ok();
    }
    if !text.starts_with(|first: char| first.is_ascii_digit()) {
        return None;
    }
    float_to_integer(text.parse::<f64>().ok()?)
}

/// Converts a float that is a whole number.
pub(super) fn float_to_integer(number: f64) -> Option<u64> {
    let is_whole = number.fract() == 0.0 && (SMALLEST_FLOAT..=LARGEST_FLOAT).contains(&number);
    // The range was checked, so the cast is exact.
    is_whole.then_some(number as u64)
}

/// Parses a size: a number of bytes, or a number with a unit. `k`, `M` and `G` are powers of 1000, and `Ki`, `Mi` and `Gi`
/// of 1024, as in Kubernetes. A `B` may follow.
///
/// # Errors
/// A text with the allowed formats.
pub fn bytes(text: &str) -> Result<u64, String> {
    let text = text.trim();
    // Without a unit, the library would read `1.000` as one byte.
    let has_unit = text.starts_with(|first: char| first.is_ascii_digit()) && text.ends_with(char::is_alphabetic);
    let size = if has_unit {
        text.parse().ok().map(|ByteSize(bytes)| bytes)
    } else {
        integer(text)
    };
    size.ok_or_else(|| "a size is a number of bytes, or has a unit such as 64KiB or 16MiB".to_owned())
}

/// Formats a size exactly, in the largest binary unit that divides it. [`bytes`] parses the result.
pub(super) fn format_bytes(bytes: u64) -> String {
    let units = [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")];
    let fits = |(shift, _): &(u32, &str)| bytes > 0 && bytes.trailing_zeros() >= *shift;
    match units.into_iter().find(fits) {
        Some((shift, unit)) => format!("{}{unit}", bytes >> shift),
        None => bytes.to_string(),
    }
}

/// Parses a duration, such as `1m 30s`.
///
/// # Errors
/// A text that says what is wrong. `M` would mean months, but people who write it mean minutes.
pub fn duration(text: &str) -> Result<Duration, String> {
    if text.split(|char: char| !char.is_alphabetic()).any(|unit| unit == "M") {
        return Err("M could mean months or minutes: write 30m or 30min for minutes, 1month for months".to_owned());
    }
    if overflows(&text.to_lowercase()) {
        return Err(humantime::DurationError::NumberOverflow.to_string());
    }
    humantime::parse_duration(text)
        .or_else(|error| humantime::parse_duration(&text.to_lowercase()).map_err(|_| error))
        .map_err(|error| error.to_string())
}

/// Whether the terms of a duration add up to more than it can hold. The library panics at a sum of exactly 2^64 seconds.
fn overflows(text: &str) -> bool {
    let terms = text
        .as_bytes()
        .chunk_by(|byte, next| !byte.is_ascii_alphabetic() || next.is_ascii_alphabetic());
    let mut durations = terms.filter_map(|term| humantime::parse_duration(&String::from_utf8_lossy(term)).ok());
    durations.try_fold(Duration::ZERO, Duration::checked_add).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_bytes_round_trips() {
        for (size, text) in [(0, "0"), (1000, "1000"), (1536 << 10, "1536KiB"), (1 << 40, "1TiB")] {
            assert_eq!((format_bytes(size).as_str(), bytes(text)), (text, Ok(size)));
        }
    }

    #[test]
    fn bytes_parses_units() {
        for (text, expected) in [
            ("0", 0),
            ("536870912", 536_870_912),
            ("512MiB", 536_870_912),
            ("512Mi", 536_870_912),
            ("512 mib", 536_870_912),
            ("5.36870912e+08", 536_870_912),
            ("64k", 64_000),
            ("64KB", 64_000),
            ("64KiB", 65_536),
            ("1.5GiB", 1_610_612_736),
        ] {
            assert_eq!(bytes(text), Ok(expected), "{text}");
        }
        for text in [
            "",
            "many",
            "-1",
            "+1",
            "1.5",
            "1.000",
            "268.435.456",
            "1,5GiB",
            "1 2",
            "64 sheep",
            "inf",
            "1e400",
        ] {
            assert!(bytes(text).is_err(), "{text}");
        }
    }

    #[test]
    fn duration_requires_unambiguous_unit() {
        for (text, seconds) in [
            ("90s", 90),
            ("1m 30s", 90),
            ("90S", 90),
            ("2 Min", 120),
            ("1month", 2_630_016),
        ] {
            assert_eq!(duration(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        assert_eq!(duration("500MS"), Ok(Duration::from_millis(500)));
        for text in ["", "30", "30M", "1h 30M", "soon", "-1s", "18446744073709551615s 1000ms"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }
}
