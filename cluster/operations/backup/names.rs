//! The names of the folders and files of a series. No other module builds or parses them.
//!
//! ```text
//! .folder-12-2026-12-30T03-00-00Z-1a2b3c4d          the index: the series should have this folder
//! .folder-keep-7-518400s-1a2b3c4d                   a copy of this cluster's retention
//! 2026-12-30T03-00-00Z-1a2b3c4d/                    a member: when it began, and the start of its cluster's id
//!     number-12                                     its place in the series, as clocks may be wrong
//!     backup.json                                   written last
//!     group-1                                       only in a full backup; the rest only in a chain
//!     keep-7-518400s                                the retention of its job
//!     damaged                                       `verify` has found that its last point cannot be restored
//!     points/0000002-2026-12-30T03-01-02Z-9f3a      number, time of completion, random digits
//!     last-0000002-2026-12-30T03-01-02Z-9f3a        shows the loss of the last point's file
//!     packs/0000002-5c1e77ab
//! ```
//!
//! These facts are names because a listing shows them even if a backup is unfinished, damaged or archived.

use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use weir_bucket::Folder;

pub(super) const FILE: &str = "backup.json";
pub(super) const UNFINISHED_FILE: &str = "backup.json.new";
pub(super) const POINTS: &str = "points";
pub(super) const PACKS: &str = "packs";

/// The pattern of the time in a member's name, with 0 for each digit.
const TIME_PATTERN: &str = "0000-00-00T00-00-00Z-";

/// How many digits of the cluster's id a member's name has.
pub(super) const CLUSTER_DIGITS: usize = 8;

const NUMBER_DIGITS: usize = 7;
const RANDOM_DIGITS: usize = 4;

/// What a series with points keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Retention {
    /// How many full copies. A wrong clock cannot remove these.
    pub copies: usize,
    /// How far back any time can be restored. Full copies after recoveries do not shorten this.
    pub time: Duration,
}

impl Retention {
    /// Keeps whatever either keeps.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self {
            copies: self.copies.max(other.copies),
            time: self.time.max(other.time),
        }
    }

    fn parse(file: &str) -> Option<Self> {
        let (copies, seconds) = file.strip_prefix("keep-")?.strip_suffix('s')?.split_once('-')?;
        Some(Self {
            copies: copies.parse().ok()?,
            time: Duration::from_secs(seconds.parse().ok()?),
        })
    }

    fn file(self) -> String {
        format!("keep-{}-{}s", self.copies, self.time.as_secs())
    }
}

/// A folder that the index names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Indexed {
    pub(super) number: u64,
    pub(super) name: String,
}

/// A small file whose name states a fact.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Mark {
    Number(u64),
    Retention(Retention),
    Damaged,
    LastPoint(ListedPoint),
    /// In the series' own folder.
    Indexed(Indexed),
    /// In the series' own folder, for the cluster whose id begins with the text.
    RetentionCopy(Retention, String),
}

impl Mark {
    pub(super) fn parse(file: &str) -> Option<Self> {
        match file.split_once('-') {
            None if file == "damaged" => Some(Self::Damaged),
            Some(("number", number)) => number.parse().ok().map(Self::Number),
            Some(("keep", _)) => Retention::parse(file).map(Self::Retention),
            Some(("last", point)) => ListedPoint::parse(point).map(Self::LastPoint),
            Some((".folder", rest)) if rest.starts_with("keep-") => {
                let (record, cluster) = rest.rsplit_once('-')?;
                Some(Self::RetentionCopy(Retention::parse(record)?, cluster.to_owned()))
            }
            Some((".folder", rest)) => {
                let (number, name) = rest.split_once('-')?;
                cluster_of(name)?;
                Some(Self::Indexed(Indexed {
                    number: number.parse().ok()?,
                    name: name.to_owned(),
                }))
            }
            _ => None,
        }
    }

    pub(super) fn file(&self) -> String {
        match self {
            Self::Number(number) => format!("number-{number}"),
            Self::Retention(retention) => retention.file(),
            Self::Damaged => "damaged".to_owned(),
            Self::LastPoint(point) => format!("last-{}", point.name),
            Self::Indexed(folder) => format!(".folder-{}-{}", folder.number, folder.name),
            Self::RetentionCopy(retention, cluster) => format!(".folder-{}-{cluster}", retention.file()),
        }
    }

    /// The file has a content because some tools do not copy empty files.
    pub(super) fn write(&self, folder: &Folder) -> io::Result<()> {
        let text = match self {
            Self::Number(_) => "The name of this file orders the backup within its series.\n",
            Self::Retention(_) | Self::RetentionCopy(..) => {
                "The name of this file says how many full copies the series keeps, and for how long.\n"
            }
            Self::Damaged => "The last point here cannot be restored, so the next one is a full copy.\n",
            Self::LastPoint(_) => "The name of this file says which point was taken last.\n",
            Self::Indexed(_) => {
                "The name of this file says that the series has this folder. If you remove one, remove both.\n"
            }
        };
        folder.write(&self.file(), text.as_bytes())
    }
}

/// A point in a listing. Points sort in the order in which they were taken.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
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
        let time = humantime::format_rfc3339_seconds(completed_at)
            .to_string()
            .replace(':', "-");
        let random = uuid::Uuid::new_v4().to_string();
        Self {
            number,
            completed_at,
            name: format!("{number:0NUMBER_DIGITS$}-{time}-{random:.RANDOM_DIGITS$}"),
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
            completed_at: humantime::parse_rfc3339(&time_of(rest)?).ok()?,
            name: name.to_owned(),
        })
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
}

/// The chain and the point, if a path leads to a point's file.
pub(super) fn chain_of(location: &Folder) -> Option<(Folder, ListedPoint)> {
    let point = ListedPoint::parse(location.path().file_name()?.to_str()?)?;
    let points = location.parent()?;
    if !points.path().ends_with(POINTS) {
        return None;
    }
    Some((points.parent()?, point))
}

/// The folder of the chain, if a path leads to one of its points or packs.
#[must_use]
pub fn chain_of_file(file: &Path) -> Option<&Path> {
    let folder = file.parent()?;
    if folder.ends_with(POINTS) || folder.ends_with(PACKS) {
        folder.parent()
    } else {
        None
    }
}

/// A name for a pack of this point that no other writer chooses.
pub(super) fn new_pack_name(point: u64) -> String {
    format!("{point:0NUMBER_DIGITS$}-{:.8}", uuid::Uuid::new_v4().to_string())
}

/// Whether Weir has written this file among the points or the packs of a chain.
pub(super) fn is_point_or_pack(file: &str) -> bool {
    file.split_once('-')
        .is_some_and(|(number, _)| number.len() >= NUMBER_DIGITS && number.parse::<u64>().is_ok())
}

/// The name of a member that begins at an RFC 3339 time in UTC.
pub(super) fn member_name(cluster: &str, begun_at: &str) -> String {
    format!("{}-{cluster:.CLUSTER_DIGITS$}", begun_at.replace(':', "-"))
}

/// The start of the cluster's id in a member's name; `None` for any other name.
pub(super) fn cluster_of(name: &str) -> Option<&str> {
    let (time, cluster) = name.split_at_checked(TIME_PATTERN.len())?;
    let fits = |(letter, wanted): (char, char)| letter == wanted || (wanted == '0' && letter.is_ascii_digit());
    (time.chars().zip(TIME_PATTERN.chars()).all(fits) && cluster.len() == CLUSTER_DIGITS).then_some(cluster)
}

/// The time in a member's name, in RFC 3339.
pub(super) fn time_of(name: &str) -> Option<String> {
    let (timestamp, _) = name.split_once('Z')?;
    let (date, time) = timestamp.split_once('T')?;
    Some(format!("{date}T{}Z", time.replace('-', ":")))
}

pub(super) fn begun_at(name: &str) -> Option<SystemTime> {
    humantime::parse_rfc3339(&time_of(name)?).ok()
}

pub(super) fn number_of(file: &str) -> Option<u64> {
    match Mark::parse(file)? {
        Mark::Number(number) => Some(number),
        _ => None,
    }
}

pub(super) fn last_point_of(file: &str) -> Option<ListedPoint> {
    match Mark::parse(file)? {
        Mark::LastPoint(point) => Some(point),
        _ => None,
    }
}

pub(super) fn group_name(group: u64) -> String {
    format!("group-{group}")
}

pub(super) fn group_of(file: &str) -> Option<u64> {
    file.strip_prefix("group-")?.parse().ok()
}

/// Whether Weir writes this file into a member's folder.
pub(super) fn is_backup_file(file: &str) -> bool {
    match Mark::parse(file) {
        Some(Mark::Indexed(_) | Mark::RetentionCopy(..)) => false,
        Some(_) => true,
        None => group_of(file).is_some() || file == FILE || file == UNFINISHED_FILE,
    }
}

/// Whether a file says that others are there, and so must be removed before those.
pub(super) fn marks_finished(file: &str) -> bool {
    file == FILE || last_point_of(file).is_some()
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

    #[test]
    fn marks_keep_released_names() {
        for file in [
            "number-12",
            "keep-7-518400s",
            "damaged",
            "last-0000002-2026-12-30T03-01-02Z-9f3a",
            ".folder-12-2026-12-30T03-00-00Z-1a2b3c4d",
            ".folder-keep-7-518400s-1a2b3c4d",
        ] {
            assert_eq!(Mark::parse(file).unwrap().file(), file);
        }
        for file in ["number-one", "keep-this", "last-week", ".folder-1-notes", "damaged-2"] {
            assert!(Mark::parse(file).is_none() && !is_backup_file(file), "{file}");
        }
    }
}
