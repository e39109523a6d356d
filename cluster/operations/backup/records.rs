//! The records of the streams in one backup. A point shares with the one before it whatever has not changed.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::BytesMut;
use prost::Message as _;
use weir_bucket::Folder;
use weir_proto::raft as pb;
use weir_protocol::{Retention, Timestamp};
use weir_storage::Moment;
use weir_storage::catalog::{Content, Record};
use weir_storage::features::retention::{Limits, pattern_of, prefixes};

use super::manifest::GroupReader;
use super::points::{Point, Sorted, SortedBuilder, WholeCatalogs};
use super::{BackupError, Manifest};

/// Selects streams by their names.
pub(super) type Selector<'a> = &'a dyn Fn(&str) -> bool;

/// A whole catalog, or a difference from one.
#[derive(Default)]
struct Layer {
    compressed: Sorted,
    /// The records of the selected streams, and their removals.
    selected: Vec<Record>,
    /// Those of all streams. Only a fork whose source is not selected needs them.
    all: OnceCell<Vec<Record>>,
    /// The group's steady clock, unless a difference has left it unchanged.
    steady: Option<Timestamp>,
}

fn key(record: &Record) -> &[u8] {
    record.sort_key().1
}

/// Whether it is a stream's record, or the removal of one. Only the first table comes before that of the streams.
fn is_of_stream(record: &Record) -> bool {
    record.sort_key().0 > 0 && !record.follows_streams()
}

fn search<'a>(records: &'a [Record], name: &[u8]) -> Option<&'a Record> {
    let index = records.binary_search_by(|record| key(record).cmp(name)).ok()?;
    records.get(index)
}

impl Layer {
    fn new(compressed: Sorted, is_selected: Selector<'_>) -> Self {
        // A record would keep its whole chunk in memory.
        let mut copies = BytesMut::new();
        let mut steady = None;
        for record in compressed.records().take_while(|record| !record.follows_streams()) {
            if is_of_stream(&record) && str::from_utf8(key(&record)).is_ok_and(is_selected) {
                record.put(&mut copies);
            } else if record.is_log_position()
                && let Ok(Content::Applied(applied)) = record.content()
            {
                let applied = pb::Applied::decode(applied).unwrap_or_default();
                steady = Some(Timestamp::from_millis(applied.last_at));
            }
        }
        let mut copies = copies.freeze();
        Self {
            compressed,
            selected: std::iter::from_fn(|| Record::take(&mut copies).ok()?).collect(),
            all: OnceCell::new(),
            steady,
        }
    }

    fn all(&self) -> &[Record] {
        self.all
            .get_or_init(|| self.compressed.records().filter(is_of_stream).collect())
    }
}

/// The records of a group's streams.
#[derive(Default)]
pub(super) struct GroupRecords {
    whole: Rc<Layer>,
    difference: Layer,
}

impl GroupRecords {
    fn find(&self, name: &[u8], records: fn(&Layer) -> &[Record]) -> Option<&Record> {
        let changed = search(records(&self.difference), name);
        let record = changed.or_else(|| search(records(&self.whole), name));
        record.filter(|record| !record.is_removal())
    }

    fn selected(&self, name: &[u8]) -> Option<&Record> {
        self.find(name, |layer| &layer.selected)
    }

    /// The selected records that `next` has changed or removed, each with its replacement.
    pub(super) fn changes<'a>(&'a self, next: &'a Self) -> impl Iterator<Item = (&'a Record, Option<&'a Record>)> {
        let others = if Rc::ptr_eq(&self.whole, &next.whole) {
            &next.difference
        } else {
            &*self.whole
        };
        let names = BTreeSet::from_iter(self.difference.selected.iter().chain(&others.selected).map(key));
        let pairs = names
            .into_iter()
            .filter_map(|name| Some((self.selected(name)?, next.selected(name))));
        pairs.filter(|(old, new)| Some(*old) != *new)
    }

    /// The group's time when it was copied, which was at `wall`.
    pub(super) fn moment(&self, wall: SystemTime) -> Moment {
        let wall_ms = wall.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        Moment {
            wall: Timestamp::from_millis(wall_ms as u64),
            steady: self.difference.steady.or(self.whole.steady).unwrap_or_default(),
            ..Moment::default()
        }
    }
}

/// The limits of a point's policies, by their prefixes and by whether they apply to each child.
pub(super) struct Policies(BTreeMap<(String, bool), Limits>);

impl Policies {
    /// Every group has all policies. They are not among the records that are read of a full backup.
    pub(super) fn of(group: &GroupRecords) -> Self {
        let mut states = BTreeMap::new();
        for record in group
            .whole
            .compressed
            .records()
            .chain(group.difference.compressed.records())
        {
            let place = || (record.sort_key().0, key(&record).to_vec());
            if let Some(state) = record.policy() {
                states.insert(place(), state);
            } else if record.is_removal() {
                states.remove(&place());
            }
        }
        let limits = states
            .into_values()
            .filter_map(|state| Some(((state.policy.prefix, state.each_child), state.policy.retention?)));
        Self(limits.collect())
    }

    /// The limits for a stream without its own.
    pub(super) fn retention(&self, name: &str) -> Retention {
        let found = prefixes(name).find_map(|prefix| {
            let exact = self.0.get(&(prefix.to_owned(), false));
            exact.or_else(|| self.0.get(&(pattern_of(prefix)?, true)))
        });
        let Limits { bytes, seconds } = found.copied().unwrap_or_default();
        Retention { bytes, seconds }
    }
}

/// The records of all groups.
#[derive(Default)]
pub(super) struct Records {
    /// In the order of their ids.
    pub(super) groups: Vec<GroupRecords>,
    wholes: WholeCatalogs,
    /// About how much was downloaded for them.
    pub(super) read_bytes: u64,
}

impl Records {
    /// `earlier` must be from the same [`Point`], or empty.
    pub(super) fn of_point(point: &Point, earlier: &Self, is_selected: Selector<'_>) -> Result<Self, BackupError> {
        let mut records = Self {
            wholes: point.whole_catalogs(),
            ..Self::default()
        };
        for (index, (whole, difference)) in point.read_catalogs(&earlier.wholes)?.into_iter().enumerate() {
            records.read_bytes += whole.as_ref().map_or(0, Sorted::bytes) + difference.bytes();
            let whole = match whole {
                Some(whole) => Rc::new(Layer::new(whole, is_selected)),
                None => Rc::clone(&earlier.groups[index].whole),
            };
            let difference = Layer::new(difference, is_selected);
            records.groups.push(GroupRecords { whole, difference });
        }
        Ok(records)
    }

    pub(super) fn of_full_backup(
        folder: &Folder,
        manifest: &Manifest,
        is_selected: Selector<'_>,
    ) -> Result<Self, BackupError> {
        let invalid = |error| BackupError::of_import(error, folder.path(), folder.path());
        let mut records = Self::default();
        for group in 1..=manifest.groups.len() as u64 {
            let mut whole = SortedBuilder::default();
            let mut file = GroupReader::open(folder, &manifest.cluster, group)?;
            'file: while let Some(mut chunk) = file.next_chunk()? {
                records.read_bytes += chunk.len() as u64;
                while let Some(record) = Record::take(&mut chunk).map_err(invalid)? {
                    if record.follows_streams() {
                        break 'file;
                    }
                    whole.push(&record);
                }
            }
            records.groups.push(GroupRecords {
                whole: Rc::new(Layer::new(whole.finish(), is_selected)),
                difference: Layer::default(),
            });
        }
        Ok(records)
    }

    /// The record of any stream, with the id of its group.
    pub(super) fn find(&self, name: &str) -> Option<(u64, &Record)> {
        let find_in = |records: fn(&Layer) -> &[Record]| {
            let mut groups = self.groups.iter().enumerate().rev();
            groups.find_map(|(index, group)| Some((index as u64 + 1, group.find(name.as_bytes(), records)?)))
        };
        find_in(|layer| &layer.selected).or_else(|| find_in(Layer::all))
    }
}
