//! Recognises alarms in a node's log.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Words of a warning or an error that reports damage.
const DAMAGE: [&str; 3] = ["damage", "is lost", "object of the cold tier cannot be read"];

/// Words of a message that reports a repair.
const REPAIR: [&str; 2] = ["repaired", "rebuilding"];

/// What a line of a node's log reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Alarm {
    /// Any other line at the level `error`.
    Error,
    /// A repair has begun, succeeded or failed.
    Repair,
    /// Stored bytes are wrong or missing.
    Damage,
    /// A replica has found a bug, which no fault excuses.
    Violation,
}

impl Alarm {
    /// Reads a line in either log format, also with the prefix that `weir dev --nodes` adds.
    pub fn of(line: &str) -> Option<Self> {
        let prefixed = line.strip_prefix("node-").and_then(|rest| rest.split_once(" | "));
        let line = prefixed.map_or(line, |(_, line)| line);
        let (level, text) = parse_json(line).or_else(|| parse_text(line))?;
        let has_any = |words: &[&str]| words.iter().any(|word| text.contains(word));
        match level.as_str() {
            "ERROR" if text.contains("invariant violated: ") => Some(Self::Violation),
            "WARN" | "ERROR" if has_any(&DAMAGE) => Some(Self::Damage),
            "INFO" | "WARN" | "ERROR" if has_any(&REPAIR) => Some(Self::Repair),
            "ERROR" => Some(Self::Error),
            _ => None,
        }
    }
}

/// Returns the level, and the message with its fields.
fn parse_json(line: &str) -> Option<(String, String)> {
    let fields: Value = serde_json::from_str(line).ok()?;
    Some((fields["level"].as_str()?.to_owned(), line.to_owned()))
}

/// Parses `TIME LEVEL TARGET: MESSAGE FIELDS`.
fn parse_text(line: &str) -> Option<(String, String)> {
    let (time, rest) = line.split_once(' ')?;
    let (level, rest) = rest.trim_start().split_once(' ')?;
    let (_target, text) = rest.split_once(": ")?;
    time.ends_with('Z').then(|| (level.to_owned(), text.to_owned()))
}
