//! Replaying the records of the live segments, in order.

use std::{
    collections::HashMap,
    path::Path,
    sync::{Arc, atomic::Ordering},
};

use crate::{
    disk::Disk,
    error::{Damage, OpenError},
    format::{
        record::{Kind, Meta},
        summary::{self, Frames, Item},
    },
    index::RecordLocation,
    recover::{Loaded, scan::Scanner},
    replica_log::LogState,
    segment::{Segment, summary_path_of},
    types::ReplicaKey,
};

type Logs = HashMap<ReplicaKey, LogState>;

/// Replays each live segment into `loaded.logs`.
pub(crate) fn replay(dir: &Path, disk: &dyn Disk, loaded: &mut Loaded, scanner: &mut Scanner) -> Result<(), OpenError> {
    let segments: Vec<Arc<Segment>> = loaded.segments.values().cloned().collect();
    let mut expected: Option<u64> = None;
    let logs = &mut loaded.logs;
    for segment in &segments {
        let is_tail = segment.number == loaded.tail.number;
        let summary = if is_tail {
            None
        } else {
            read_summary(dir, disk, segment)
        };
        let frames = match replay_summary(logs, segment, summary.as_deref(), expected)? {
            Some(frames) => {
                loaded.summarized.insert(segment.number);
                frames
            }
            None => replay_segment(logs, segment, scanner, expected)?,
        };
        if frames.count > 0 {
            expected = Some(frames.first + frames.count);
        } else if !is_tail {
            return Err(Damage {
                path: segment.path.clone(),
                offset: frames.end,
                expected: expected.map_or("a frame".into(), |number| format!("frame {number}")),
                found: format!("none, although segment {} has frames", segment.number + 1),
            }
            .into());
        }
        segment.synced_bytes.store(frames.end, Ordering::Release);
        loaded.frames += frames.count;
    }
    for (key, inner) in logs.iter() {
        check_log(dir, *key, inner)?;
    }
    Ok(())
}

fn replay_segment(
    logs: &mut Logs,
    segment: &Segment,
    scanner: &mut Scanner,
    expected: Option<u64>,
) -> Result<Frames, OpenError> {
    let walk = scanner.walk(segment, expected, |_, records| {
        records
            .iter()
            .try_for_each(|record| apply(logs, segment, record.into()))
    })?;
    Ok(walk.found())
}

fn read_summary(dir: &Path, disk: &dyn Disk, segment: &Segment) -> Option<Vec<u8>> {
    let file = disk.open(&summary_path_of(dir, segment.number)).ok()?;
    let size = file.size().ok()?.min(segment.bytes);
    let mut bytes = vec![0; size as usize];
    file.read_at(&mut bytes, 0).ok()?;
    Some(bytes)
}

/// Returns `None`, and replays nothing, unless the summary is intact and continues the previous segment.
fn replay_summary(
    logs: &mut Logs,
    segment: &Segment,
    summary: Option<&[u8]>,
    expected: Option<u64>,
) -> Result<Option<Frames>, OpenError> {
    let Some((frames, items)) = summary.and_then(|bytes| summary::decode(bytes, segment.seed)) else {
        return Ok(None);
    };
    if expected.is_some_and(|number| number != frames.first) {
        return Ok(None);
    }
    for item in items {
        apply(logs, segment, item)?;
    }
    Ok(Some(frames))
}

fn apply(logs: &mut Logs, segment: &Segment, item: Item<'_>) -> Result<(), OpenError> {
    let header = item.header;
    let damage = |expected: &str, found: String| Damage {
        path: segment.path.clone(),
        offset: item.offset.into(),
        expected: expected.to_string(),
        found,
    };
    if header.kind == Kind::Removed {
        logs.remove(&header.key);
        return Ok(());
    }
    let disk = &mut logs.entry(header.key).or_default().disk;
    match header.kind {
        Kind::Entry | Kind::Moved => {
            // Gaps are allowed here: entries of a freed segment were moved forward, and follow later.
            if header.kind == Kind::Entry && disk.index.last().is_some_and(|last| last >= header.id.index) {
                let found = format!("entry {} after entry {:?}", header.id.index, disk.index.last());
                return Err(damage("an entry at the end of the log", found).into());
            }
            disk.set_location(
                header.id,
                RecordLocation {
                    segment: segment.number,
                    offset: item.offset,
                    length: item.length,
                },
            );
        }
        Kind::TruncateAfter => disk.truncate(Some(header.id.index)),
        Kind::TruncateAll => disk.truncate(None),
        Kind::State => {
            let meta = Meta::decode(item.state).ok_or_else(|| damage("a replica's state", "other bytes".into()))?;
            disk.set_meta(meta, segment.number);
        }
        Kind::Committed => {
            let meta = Meta::decode(item.state).ok_or_else(|| damage("a position", "other bytes".into()))?;
            disk.meta.committed = meta.committed;
        }
        Kind::Removed => {}
    }
    Ok(())
}

/// Checks that a log has no holes, and starts at its purge point.
fn check_log(dir: &Path, key: ReplicaKey, inner: &LogState) -> Result<(), OpenError> {
    let index = &inner.disk.index;
    let (Some(first), Some(last)) = (index.first(), index.last()) else {
        return Ok(());
    };
    let purged = inner.disk.meta.purged;
    let misplaced = purged.is_some_and(|purged| purged.index + 1 != first);
    if misplaced || last - first + 1 != index.count() {
        return Err(Damage {
            path: dir.to_path_buf(),
            offset: 0,
            expected: format!(
                "the entries of group {} replica {} without a hole",
                key.group, key.replica
            ),
            found: format!(
                "{} entries from {first} to {last}, purged up to {purged:?}",
                index.count()
            ),
        }
        .into());
    }
    Ok(())
}
