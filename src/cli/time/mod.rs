//! The flags that take a time. `syntax` has the accepted forms.

mod syntax;

use std::time::SystemTime;

use weir_cluster::points::CLOCK_TOLERANCE;
use weir_server::config::duration;

pub(crate) use self::syntax::is_relative;
use self::syntax::parse_at;

/// Parses a time in the past or the future. A time without seconds means the beginning of its minute.
pub(crate) fn parse(text: &str) -> Result<SystemTime, String> {
    parse_at(text, SystemTime::now())
}

/// Like [`parse`], but refuses a time that is further in the future than clocks may differ.
pub(crate) fn parse_past(text: &str) -> Result<SystemTime, String> {
    let time = parse(text)?;
    let now = SystemTime::now();
    if time > now + CLOCK_TOLERANCE {
        let now = humantime::format_rfc3339_seconds(now);
        return Err(format!("it is in the future; the time is {now}"));
    }
    Ok(time)
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    fn instant() -> SystemTime {
        humantime::parse_rfc3339("2026-12-04T14:05:00Z").unwrap()
    }

    fn parse_an_hour_later(text: &str) -> Result<SystemTime, String> {
        parse_at(text, instant() + Duration::from_secs(3600))
    }

    #[test]
    fn parse_accepts_what_programs_print() {
        for (origin, text, millis) in [
            ("RFC 3339", "2026-12-04T14:05:00Z", 0),
            ("RFC 3339", "2026-12-04t14:05:07.1239999999z", 7123),
            ("RFC 3339", "2026-12-04T08:35:00-05:30", 0),
            ("RFC 3339", "2026-12-04T14:04:60-00:00", 0),
            ("ISO 8601", "20261204T140507Z", 7000),
            ("journalctl", "2026-12-04T14:05:00+0000", 0),
            ("systemd", "Fri 2026-12-04 14:05:00 UTC", 0),
            ("date", "Fri Dec  4 15:05:07 CET 2026", 7000),
            ("date", "Fri Dec  4 11:05:00 -03 2026", 0),
            ("date", "Fri Dec  4 09:05:00 AM EST 2026", 0),
            ("date", "Fri 04 Dec 2026 02:05:00 PM UTC", 0),
            ("date", "Fri  4 Dec 14:05:00 GMT 2026", 0),
            ("date -u", "Fri Dec  4 14:05:00 UTC 2026\n", 0),
            ("date -R", "Fri, 04 Dec 2026 15:05:00 +0100", 0),
            ("date -Ins", "2026-12-04T14:05:00,250000000+00:00", 250),
            ("date -Iminutes", "2026-12-04T15:05+01:00", 0),
            ("date +%s", "1796393100", 0),
            ("date -d", "@1796393100", 0),
            ("git", "Fri Dec 4 06:05:00 2026 -0800", 0),
            ("git", "2026-12-04 14:05:00 +0000", 0),
            ("PostgreSQL", "2026-12-04 15:05:00.25+01", 250),
            ("PostgreSQL", "2026-12-04 14:05:00.250 UTC", 250),
            ("Go", "2026-12-04 22:05:00.25 +0800 CST m=+0.000012", 250),
            ("Go", "2026-12-04 11:05:00 -0300 -03", 0),
            ("Go", "2026-12-04 10:35:00 -0330 NST", 0),
            ("Python", "2026-12-04 14:05:00.250000+00:00", 250),
            ("Python", "1796393100.25", 250),
            (
                "JavaScript",
                "Fri Dec 04 2026 15:05:00 GMT+0100 (Mitteleuropäische Zeit)",
                0,
            ),
            ("JavaScript", "\"2026-12-04T14:05:00.250Z\"", 250),
            ("JavaScript", "1796393100250", 250),
            ("HTTP", "Fri, 04 Dec 2026 14:05:00 GMT", 0),
            ("nginx", "[04/Dec/2026:15:05:00 +0100]", 0),
            ("a folder's time", "2026-12-04T14-05-07Z", 7000),
            ("a backup", "2026-12-04T14-05-00Z-1a2b3c4d/", 0),
            ("a point", "0000012-2026-12-04T14-05-00Z-1a2b3c4d", 0),
            ("a person", "2026/12/04 14:05 utc", 0),
            ("a person", "Friday, December 4, 2026, 2:05\u{202f}pm UTC", 0),
        ] {
            let expected = instant() + Duration::from_millis(millis);
            assert_eq!(parse_an_hour_later(text), Ok(expected), "{origin}: {text}");
            assert!(!is_relative(text), "{text}");
        }
    }

    #[test]
    fn parse_counts_ages_back_from_now() {
        for text in [
            "1h ago",
            "1hago",
            "59m 60s ago",
            "an hour ago",
            "60 minutes ago",
            " An Hour Ago ",
        ] {
            assert_eq!(parse_an_hour_later(text), Ok(instant()), "{text}");
            assert!(is_relative(text), "{text}");
        }
        assert_eq!(parse_at("now", instant()), Ok(instant()));
        assert!(is_relative("now"));
        assert_eq!(parse_an_hour_later("100years ago"), Ok(UNIX_EPOCH));
    }

    #[test]
    fn parse_refuses_ambiguity_with_spelling_to_paste() {
        for (text, expected) in [
            ("2026-12-04 14:05:00", "no time zone: write 2026-12-04T14:05:00Z"),
            ("Fri Dec  4 14:05:00 2026", "no time zone: write 2026-12-04T14:05:00Z"),
            (
                "Fri Dec  4 14:05:00 CST 2026",
                "CST: write 2026-12-04T14:05:00-06:00 or",
            ),
            ("2026-12-04 14:05 IST", "or 2026-12-04T14:05:00+05:30"),
            ("2026-12-04 14:05 XYZ", "zone is unknown"),
            ("2026-12-04 14:05 GMT+1", "zone is unknown"),
            ("2026-12-04 14:05 +0100 UTC", "zone is unknown"),
            ("2026-12-04 02:05 +0100 PM", "zone is unknown"),
            ("2026-12-04T14:05:00Z-0500", "zone is unknown"),
            ("2026-12-04", "no time of day: write 2026-12-04T00:00:00Z"),
            ("14:05", "T14:05:00Z for UTC"),
            ("2:05 pm CET", "T14:05:00+01:00"),
            ("01/02/2026", "order of day and month"),
            ("01/02/26 14:05:00 UTC", "order of day and month"),
            ("Dec 4 14:05:00 +1000", "valid date"),
            ("Mon, 04 Dec 2026 14:05:00 GMT", "valid date"),
            ("2026-02-30T14:05:00Z", "valid date"),
            ("20261204", "valid date"),
            ("20261204140500", "valid date"),
            ("yesterday", "valid date"),
            ("10m", "'10m ago'"),
            ("", "valid date"),
        ] {
            let error = parse_an_hour_later(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
            let spelling = error.split([' ', ',']).find(|word| word.starts_with("2026-"));
            assert!(parse(spelling.unwrap()).is_ok(), "{error}");
        }
    }

    #[test]
    fn parse_refuses_bad_ages_and_years() {
        for (text, expected) in [
            ("a while ago", "'10m ago'"),
            ("5M ago", "months or minutes"),
            ("1969-12-31T23:59:59Z", "1970 to 9999"),
            ("9999-12-31T23:59:59-01:00", "1970 to 9999"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn only_parse_past_refuses_future() {
        assert!(parse("9999-12-31T23:59:59Z").is_ok());
        assert!(parse_past("9999-12-31T23:59:59Z").unwrap_err().contains("future"));
        assert!(parse_past("now").is_ok());
    }
}
