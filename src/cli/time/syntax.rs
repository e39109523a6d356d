//! The parser of times. `tests/properties` compiles this file too, so it uses nothing else of this crate.
//!
//! It accepts what other programs print, if that names one instant. It never guesses a zone or the order of day and month: the
//! time may come from another machine, and a wrong guess restores the wrong data.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chrono::format::{self, Parsed, StrftimeItems};
use chrono::{DateTime, Datelike as _, FixedOffset, Local, NaiveDate, NaiveDateTime, NaiveTime, SecondsFormat, Utc};
use weir_protocol::Timestamp;

use super::duration;

/// Dates without their commas. `{}` stands for one of [`CLOCKS`], and a weekday may come first.
const DATES: [&str; 10] = [
    "%Y-%m-%dT{}",
    "%Y-%m-%d {}",
    "%Y/%m/%d {}",
    "%Y-%m-%dT%H-%M-%S",
    "%Y%m%dT%H%M%S",
    "%d/%B/%Y:{}",
    "%d %B %Y {}",
    "%B %d %Y {}",
    "%B %d {} %Y",
    "%d %B {} %Y",
];

/// Times of day. The first match counts, so each comes before those that match its beginning.
const CLOCKS: [&str; 4] = ["%I:%M:%S%.f %p", "%I:%M %p", "%H:%M:%S%.f", "%H:%M"];

/// Offsets, with their abbreviations in the tz database. An abbreviation that appears twice is ambiguous.
const ZONES: [(&str, &[&str]); 22] = [
    ("-10:00", &["HST"]),
    ("-09:00", &["AKST"]),
    ("-08:00", &["AKDT", "PST"]),
    ("-07:00", &["MST", "PDT"]),
    ("-06:00", &["CST", "MDT"]),
    ("-05:00", &["CDT", "CST", "EST"]),
    ("-04:00", &["CDT", "EDT"]),
    ("+00:00", &["GMT", "UT", "UTC", "WET", "Z"]),
    ("+01:00", &["BST", "CET", "IST", "WAT", "WEST"]),
    ("+02:00", &["CAT", "CEST", "EET", "IST", "SAST"]),
    ("+03:00", &["EAT", "EEST", "IDT", "MSK"]),
    ("+05:00", &["PKT"]),
    ("+05:30", &["IST"]),
    ("+07:00", &["WIB"]),
    ("+08:00", &["AWST", "CST", "HKT", "PST"]),
    ("+09:00", &["JST", "KST"]),
    ("+09:30", &["ACST"]),
    ("+10:00", &["AEST"]),
    ("+10:30", &["ACDT"]),
    ("+11:00", &["AEDT"]),
    ("+12:00", &["NZST"]),
    ("+13:00", &["NZDT"]),
];

/// Whether the text means another instant each time that it is parsed, as `10m ago` does.
pub(crate) fn is_relative(text: &str) -> bool {
    age(&normalize(text)).is_some()
}

pub(super) fn parse_at(text: &str, now: SystemTime) -> Result<SystemTime, String> {
    let text = normalize(text);
    if let Some(age) = age(&text) {
        let age = duration(&age).map_err(|cause| format!("write it as '10m ago' or '2 hours ago' ({cause})"))?;
        let since_epoch = now.duration_since(UNIX_EPOCH).unwrap_or_default();
        return Ok(UNIX_EPOCH + since_epoch.saturating_sub(age));
    }
    let text = text.to_ascii_uppercase();
    let time = match unix_time(&text) {
        Some(time) => time,
        None => calendar_time(time_in_name(&text).unwrap_or(&text), now)?,
    };
    // The protocol's type sets the range and the precision.
    let time = Timestamp::parse_rfc3339(&time.to_rfc3339()).ok_or("it must be in the years 1970 to 9999")?;
    Ok(UNIX_EPOCH + Duration::from_millis(time.as_millis()))
}

/// Removes surrounding quotes and brackets, commas and repeated spaces. A decimal comma becomes a point.
fn normalize(text: &str) -> String {
    let text = text.trim().trim_matches(['"', '\'', '[', ']']);
    let words = text.split_whitespace().map(|word| word.trim_end_matches(','));
    words.collect::<Vec<_>>().join(" ").replace(',', ".")
}

/// The duration in a relative time.
fn age(text: &str) -> Option<String> {
    let lowercase = text.to_ascii_lowercase();
    if lowercase == "now" {
        return Some("0s".to_owned());
    }
    // The duration keeps its case, because `M` is ambiguous and `m` is not.
    let duration = text[..lowercase.strip_suffix("ago")?.len()].trim();
    match duration.split_once(' ') {
        Some(("a" | "an" | "A" | "An", unit)) => Some(format!("1{unit}")),
        _ => Some(duration.to_owned()),
    }
}

/// Seconds or milliseconds since 1970. Numbers of other lengths may be dates, such as 20261224, unless they follow an `@`.
fn unix_time(text: &str) -> Option<DateTime<Utc>> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let seconds = match digits {
        13 => return DateTime::from_timestamp_millis(text.parse().ok()?),
        10 => text,
        _ => text.strip_prefix('@')?,
    };
    Some(NaiveDateTime::parse_from_str(seconds, "%s%.f").ok()?.and_utc())
}

/// The time in the name of a backup, `TIME-ID`, or of a point, `NUMBER-TIME-ID`.
fn time_in_name(name: &str) -> Option<&str> {
    let (rest, id) = name.trim_end_matches('/').rsplit_once('-')?;
    let start = rest.len().checked_sub("2026-12-24T14-05-00Z".len())?;
    let (number, time) = rest.split_at_checked(start)?;
    let has_id = id.bytes().all(|byte| byte.is_ascii_hexdigit());
    let has_valid_number = number.trim_end_matches('-').bytes().all(|byte| byte.is_ascii_digit());
    let has_time = time.ends_with('Z') && !time.contains(':');
    (has_id && has_valid_number && has_time).then_some(time)
}

/// A date with a time of day and a zone.
fn calendar_time(text: &str, now: SystemTime) -> Result<DateTime<Utc>, String> {
    let text = with_zone_last(text);
    let Some((time, zone)) = split_zone(&text) else {
        return Err(explain_incomplete(&text, now));
    };
    let readings = readings(time, zone);
    match readings[..] {
        [only] => Ok(only.to_utc()),
        [] if zone.is_empty() => Err(format!("it has no time zone: write {}", suggest(time, zone))),
        [] => Err(format!("its time zone is unknown: write {}", suggest(time, zone))),
        _ => Err(format!(
            "several time zones are called {zone}: write {}",
            suggest(time, zone)
        )),
    }
}

/// Drops what JavaScript and Go print after the zone, and moves the zone that `date` prints before the year.
fn with_zone_last(text: &str) -> String {
    let is_comment = |word: &str| word.starts_with('(') || word.starts_with("M=");
    let mut words: Vec<&str> = text.split(' ').take_while(|word| !is_comment(word)).collect();
    if let [.., zone, year] = &mut words[..] {
        let is_zone = !zone.starts_with(|first: char| first.is_ascii_digit()) && !["AM", "PM"].contains(zone);
        let is_year = year.len() == 4 && year.bytes().all(|byte| byte.is_ascii_digit());
        if is_zone && is_year {
            std::mem::swap(zone, year);
        }
    }
    words.join(" ")
}

/// Parses the date and the time of day, and returns the rest too.
fn split_zone(text: &str) -> Option<(NaiveDateTime, &str)> {
    let formats = DATES
        .iter()
        .flat_map(|date| CLOCKS.map(|clock| date.replace("{}", clock)));
    formats
        .flat_map(|format| [format!("%A {format}"), format])
        .filter_map(|format| NaiveDateTime::parse_and_remainder(text, &format).ok())
        // `%Y` also matches a day or an offset.
        .find(|(time, _)| time.year() >= 1900)
        .map(|(time, zone)| (time, zone.trim()))
}

/// Every instant that a time in this zone may be.
fn readings(time: NaiveDateTime, zone: &str) -> Vec<DateTime<FixedOffset>> {
    // Go prints an offset, and then its name.
    let (zone, name) = zone.split_once(' ').unwrap_or((zone, zone));
    let named = offsets(name);
    let is_unknown_name = named.is_empty() && name.len() > 2 && name.bytes().all(|byte| byte.is_ascii_alphabetic());
    offsets(zone)
        .into_iter()
        .filter(|offset| is_unknown_name || named.contains(offset))
        .filter_map(|offset| time.and_local_timezone(offset).single())
        .collect()
}

/// The offsets that a zone such as `+01`, `GMT+0100` or `CET` may have.
fn offsets(zone: &str) -> Vec<FixedOffset> {
    let number = zone.strip_prefix("GMT").or(zone.strip_prefix("UTC")).unwrap_or(zone);
    if let Some(offset) = numeric_offset(number) {
        return vec![offset];
    }
    let named = ZONES.iter().filter(|(_, names)| names.contains(&zone));
    named.filter_map(|(offset, _)| numeric_offset(offset)).collect()
}

fn numeric_offset(text: &str) -> Option<FixedOffset> {
    let mut parsed = Parsed::new();
    format::parse(&mut parsed, text, StrftimeItems::new("%#z")).ok()?;
    parsed.to_fixed_offset().ok()
}

/// Spellings to paste for a time whose zone may be missing or ambiguous.
fn suggest(time: NaiveDateTime, zone: &str) -> String {
    let spell = |time: DateTime<FixedOffset>| time.to_rfc3339_opts(SecondsFormat::AutoSi, true);
    let spellings: Vec<String> = readings(time, zone).into_iter().map(spell).collect();
    if !spellings.is_empty() {
        return spellings.join(" or ");
    }
    let utc = time.and_utc().fixed_offset();
    match time.and_local_timezone(Local).single() {
        Some(local) if local != utc => {
            format!(
                "{} for UTC, or {} for this machine's zone",
                spell(utc),
                spell(local.fixed_offset())
            )
        }
        _ => format!("{} for UTC, or an offset such as +01:00 in place of the Z", spell(utc)),
    }
}

/// The error for a text that lacks a clear date or a time of day.
fn explain_incomplete(text: &str, now: SystemTime) -> String {
    let mut clocks = CLOCKS.iter();
    if let Some((clock, zone)) = clocks.find_map(|clock| NaiveTime::parse_and_remainder(text, clock).ok()) {
        let today = DateTime::<Local>::from(now).date_naive();
        return format!(
            "it has no date: for today, write {}",
            suggest(today.and_time(clock), zone.trim())
        );
    }
    if let Some((midnight, "")) = split_zone(&format!("{text} 00:00")) {
        return format!("it has no time of day: write {}", suggest(midnight, ""));
    }
    let example = humantime::format_rfc3339_seconds(now);
    let has_format = |format: &&str| NaiveDate::parse_and_remainder(text, format).is_ok();
    if ["%d/%m/%Y", "%m/%d/%Y", "%d.%m.%Y"].iter().any(has_format) {
        return format!("the order of day and month differs by country: write year, month and day, as in {example}");
    }
    format!("give a valid date, time and zone, as in {example}, or an age, as in '10m ago'")
}
