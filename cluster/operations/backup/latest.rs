//! The latest backup in a folder, with its age and warnings for the operator.

use std::fmt;
use std::time::{Duration, SystemTime};

use weir_bucket::Folder;
use weir_protocol::time::format_duration;

use super::{BackupError, Manifest, points};

/// How far the clock of a backup's job may be ahead of this machine's.
pub const CLOCK_TOLERANCE: Duration = Duration::from_secs(300);

/// The result of [`super::Series::find_latest`]. It displays as its location, cluster, time and age.
#[derive(Debug, Clone)]
pub struct Latest {
    /// The backup's folder.
    pub folder: Folder,
    /// The backup's manifest.
    pub manifest: Manifest,
    /// `None` if its date is in the future, or invalid.
    pub age: Option<Duration>,
    /// A time by which it was complete. Earlier releases record none.
    pub completed_at: Option<SystemTime>,
    /// Whether it is a point. Its `folder` is then the path of the point's file.
    pub is_point: bool,
    /// Reasons why it may not be the expected one.
    pub warnings: Vec<String>,
}

impl Latest {
    pub(super) fn read(folder: Folder, mut warnings: Vec<String>) -> Result<Self, BackupError> {
        let manifest = Manifest::read(&folder)?;
        let age = age(&manifest.begun_at, SystemTime::now());
        if age.is_none() {
            warnings.push("the backup's age is unknown, as its clock was ahead of this machine's".to_owned());
        }
        if manifest.provenance.is_of_survivors {
            warnings.push("this is a backup of survivors, so it may also lack writes from before it began".to_owned());
        }
        Ok(Self {
            completed_at: manifest.provenance.completed_at(),
            is_point: points::chain_of(&folder).is_some(),
            folder,
            manifest,
            age,
            warnings,
        })
    }

    /// The backup's start time and age, as in `2026-12-25T03:00:00Z, 5h 12m ago`.
    #[must_use]
    pub fn when(&self) -> String {
        let begun_at = &self.manifest.begun_at;
        match self.age {
            Some(age) => format!("{begun_at}, {} ago", format_duration(rounded(age))),
            None => format!("{begun_at}, in the future"),
        }
    }
}

impl fmt::Display for Latest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let location = self.folder.path().display();
        let cluster = &self.manifest.cluster;
        write!(f, "{location} (cluster {cluster}, begun {}", self.when())?;
        if let (true, Some(time)) = (self.is_point, self.completed_at) {
            write!(f, ", complete by {}", humantime::format_rfc3339_seconds(time))?;
        }
        write!(f, ")")
    }
}

fn age(begun_at: &str, now: SystemTime) -> Option<Duration> {
    let begun_at = humantime::parse_rfc3339(begun_at).ok()?;
    (begun_at <= now + CLOCK_TOLERANCE).then(|| now.duration_since(begun_at).unwrap_or_default())
}

/// Rounds an age down to seconds, minutes or hours, depending on its length.
fn rounded(age: Duration) -> Duration {
    let step = match age.as_secs() {
        ..60 => 1,
        60..86_400 => 60,
        _ => 3600,
    };
    Duration::from_secs(age.as_secs() / step * step)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_is_rounded_down_and_unknown_in_future() {
        let now = humantime::parse_rfc3339("2026-12-25T12:00:00Z").unwrap();
        for (begun_at, expected) in [
            ("2026-12-25T11:59:01Z", Some("59s")),
            ("2026-12-25T11:00:01Z", Some("59m")),
            ("2026-12-25T06:48:00Z", Some("5h 12m")),
            ("2025-12-25T09:30:00Z", Some("365d 2h")),
            ("2026-12-25T12:01:00Z", Some("0s")),
            ("2026-12-25T13:00:00Z", None),
        ] {
            assert_eq!(
                age(begun_at, now).map(rounded).map(format_duration).as_deref(),
                expected
            );
        }
    }
}
