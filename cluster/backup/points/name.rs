//! The names of points: `0000002-2026-12-30T03-01-02Z-9f3a`. A listing gives their order and their times without reading them.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use weir_bucket::Folder;

use super::super::BackupError;
use super::super::manifest::failed;
use super::{POINTS, subfolder};

const RANDOM_DIGITS: usize = 4;

/// Begins the name of a file that repeats the last point's name. No gap in the numbers would show the loss of that point.
const LAST_PREFIX: &str = "last-";

/// A point in a listing. Points sort in the order in which they were taken.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct ListedPoint {
    /// Counts from 1 within a chain. Two jobs that run at once may use a number twice.
    pub number: u64,
    /// A whole second by which it was complete, by the clock of its job.
    pub completed_at: SystemTime,
    /// Its file's name.
    pub name: String,
}

impl ListedPoint {
    /// The time is rounded up, so that a point never has a change that was made after its time.
    pub(super) fn new(number: u64, now: SystemTime) -> Self {
        let seconds = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let completed_at = UNIX_EPOCH + Duration::from_secs(seconds + 1);
        let time = humantime::format_rfc3339_seconds(completed_at).to_string();
        let random = uuid::Uuid::new_v4().to_string();
        Self {
            number,
            completed_at,
            name: format!("{number:07}-{}-{random:.RANDOM_DIGITS$}", time.replace(':', "-")),
        }
    }

    pub(super) fn parse(name: &str) -> Option<Self> {
        let (number, rest) = name.split_once('-')?;
        let (_, random) = rest.rsplit_once('-')?;
        if random.len() != RANDOM_DIGITS {
            return None;
        }
        Some(Self {
            number: number.parse().ok()?,
            completed_at: humantime::parse_rfc3339(&super::super::member::time_of(rest)?).ok()?,
            name: name.to_owned(),
        })
    }

    /// The file that marks it as its chain's last one.
    pub(super) fn last_mark(&self) -> String {
        format!("{LAST_PREFIX}{}", self.name)
    }

    pub(in super::super) fn of_last_mark(file: &str) -> Option<Self> {
        Self::parse(file.strip_prefix(LAST_PREFIX)?)
    }

    /// Its time in RFC 3339.
    #[must_use]
    pub fn time(&self) -> String {
        humantime::format_rfc3339_seconds(self.completed_at).to_string()
    }

    /// Its path below its chain's folder.
    #[must_use]
    pub fn path(&self) -> String {
        format!("{POINTS}/{}", self.name)
    }

    /// The path by which other functions are given this point of a chain.
    pub(in super::super) fn location(&self, chain: &Folder) -> Result<Folder, BackupError> {
        subfolder(&subfolder(chain, POINTS)?, &self.name)
    }
}

/// The chain and the point, if a path leads to a point's file.
pub(in super::super) fn chain_of(location: &Folder) -> Option<(Folder, ListedPoint)> {
    let point = ListedPoint::parse(location.path().file_name()?.to_str()?)?;
    let points = location.parent()?;
    if !points.path().ends_with(POINTS) {
        return None;
    }
    Some((points.parent()?, point))
}

/// The points of a chain, in order: all of them, with the last one even if its file is missing, or those after a known one.
pub(in super::super) fn list(chain: &Folder, after: Option<&ListedPoint>) -> Result<Vec<ListedPoint>, BackupError> {
    let folder = subfolder(chain, POINTS)?;
    let entries = folder.entries_after(after.map_or("", |point| &point.name));
    let entries = entries.map_err(|source| failed(folder.path(), source))?;
    let mut points = Vec::from_iter(entries.iter().filter_map(|entry| ListedPoint::parse(&entry.name)));
    if after.is_none() {
        let files = super::super::member::entries(chain)?;
        points.extend(files.iter().filter_map(|file| ListedPoint::of_last_mark(&file.name)));
    }
    points.sort();
    points.dedup();
    Ok(points)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_has_number_and_time_rounded_up() {
        let now = humantime::parse_rfc3339("2026-12-30T03:01:01.001Z").unwrap();
        let point = ListedPoint::new(2, now);
        assert!(
            point.name.starts_with("0000002-2026-12-30T03-01-02Z-"),
            "{}",
            point.name
        );
        assert_eq!(ListedPoint::parse(&point.name).as_ref(), Some(&point));
        assert_eq!(ListedPoint::parse(&format!("{}.new", point.name)), None);
    }
}
