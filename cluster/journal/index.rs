//! Index of one log's entries: their locations on disk, at 13 bytes an entry, in blocks.

use std::collections::BTreeMap;

use crate::types::Leader;

const BLOCK_ENTRIES: u64 = 128;

pub(crate) const INDEX_BYTES_PER_ENTRY: u64 = size_of::<Block>() as u64 / BLOCK_ENTRIES;

/// Location of an entry's record. Segment 0 does not exist, and marks a hole.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct RecordLocation {
    pub(crate) segment: u32,
    /// Offset of the record in the segment.
    pub(crate) offset: u32,
    /// Length of the payload.
    pub(crate) length: u32,
}

struct Block {
    locations: [RecordLocation; BLOCK_ENTRIES as usize],
    /// For each entry, the position of its leader in `leaders`.
    leader: [u8; BLOCK_ENTRIES as usize],
    leaders: Vec<Leader>,
    used: u32,
}

/// The index of one log. It has holes only during recovery, where records are replayed whose older neighbours were
/// moved forward.
#[derive(Default)]
pub(crate) struct Index {
    blocks: BTreeMap<u64, Box<Block>>,
    count: u64,
}

impl Block {
    fn new() -> Box<Self> {
        Box::new(Block {
            locations: [RecordLocation::default(); BLOCK_ENTRIES as usize],
            leader: [0; BLOCK_ENTRIES as usize],
            leaders: Vec::new(),
            used: 0,
        })
    }

    fn leader_slot(&mut self, leader: Leader) -> u8 {
        if let Some(slot) = self.leaders.iter().rposition(|known| *known == leader) {
            return slot as u8;
        }
        if self.leaders.len() > usize::from(u8::MAX) {
            // All slots are taken, some by leaders whose entries were overwritten. At most 128 are in use.
            let old = std::mem::take(&mut self.leaders);
            for (location, slot) in self.locations.iter().zip(&mut self.leader) {
                if location.segment != 0 {
                    let leader = old[usize::from(*slot)];
                    let existing = self.leaders.iter().position(|known| *known == leader);
                    if let Some(existing) = existing {
                        *slot = existing as u8;
                    } else {
                        *slot = self.leaders.len() as u8;
                        self.leaders.push(leader);
                    }
                }
            }
            return self.leader_slot(leader);
        }
        self.leaders.push(leader);
        (self.leaders.len() - 1) as u8
    }
}

fn split(index: u64) -> (u64, usize) {
    (index / BLOCK_ENTRIES, (index % BLOCK_ENTRIES) as usize)
}

impl Index {
    /// Number of entries.
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// Index of the first entry.
    pub(crate) fn first(&self) -> Option<u64> {
        let (number, block) = self.blocks.first_key_value()?;
        let at = block.locations.iter().position(|location| location.segment != 0)?;
        Some(number * BLOCK_ENTRIES + at as u64)
    }

    /// Index of the last entry.
    pub(crate) fn last(&self) -> Option<u64> {
        let (number, block) = self.blocks.last_key_value()?;
        let at = block.locations.iter().rposition(|location| location.segment != 0)?;
        Some(number * BLOCK_ENTRIES + at as u64)
    }

    /// The entry at `index`.
    pub(crate) fn get(&self, index: u64) -> Option<(RecordLocation, Leader)> {
        let (number, at) = split(index);
        let block = self.blocks.get(&number)?;
        let location = block.locations[at];
        (location.segment != 0).then(|| (location, block.leaders[usize::from(block.leader[at])]))
    }

    /// Sets the location of the entry at `index`. Returns the previous one.
    pub(crate) fn set(&mut self, index: u64, location: RecordLocation, leader: Leader) -> Option<RecordLocation> {
        let (number, at) = split(index);
        let block = self.blocks.entry(number).or_insert_with(Block::new);
        let slot = block.leader_slot(leader);
        block.leader[at] = slot;
        let old = std::mem::replace(&mut block.locations[at], location);
        if old.segment != 0 {
            return Some(old);
        }
        block.used += 1;
        self.count += 1;
        None
    }

    /// Removes the entries from `from` on, and calls `on_removed` for each.
    pub(crate) fn remove_from(&mut self, from: u64, mut on_removed: impl FnMut(RecordLocation)) {
        while let Some(mut last) = self.blocks.last_entry() {
            let start = *last.key() * BLOCK_ENTRIES;
            if start + (BLOCK_ENTRIES - 1) < from {
                break;
            }
            let block = last.get_mut();
            let at = from.saturating_sub(start) as usize;
            self.count -= clear(block, at..BLOCK_ENTRIES as usize, &mut on_removed);
            if block.used > 0 {
                break;
            }
            last.remove();
        }
    }

    /// Removes the entries up to and including `upto`, and calls `on_removed` for each.
    pub(crate) fn remove_upto(&mut self, upto: u64, mut on_removed: impl FnMut(RecordLocation)) {
        while let Some(mut first) = self.blocks.first_entry() {
            let start = *first.key() * BLOCK_ENTRIES;
            if start > upto {
                break;
            }
            let block = first.get_mut();
            let end = (upto - start).saturating_add(1).min(BLOCK_ENTRIES) as usize;
            self.count -= clear(block, 0..end, &mut on_removed);
            if block.used > 0 {
                break;
            }
            first.remove();
        }
    }

    /// The entries from `from` on, in order.
    pub(crate) fn iter_from(&self, from: u64) -> impl Iterator<Item = (u64, RecordLocation, Leader)> + '_ {
        let (number, _) = split(from);
        self.blocks.range(number..).flat_map(move |(number, block)| {
            let start = number * BLOCK_ENTRIES;
            block.locations.iter().enumerate().filter_map(move |(at, location)| {
                let index = start + at as u64;
                (location.segment != 0 && index >= from)
                    .then(|| (index, *location, block.leaders[usize::from(block.leader[at])]))
            })
        })
    }
}

fn clear(block: &mut Block, range: std::ops::Range<usize>, on_removed: &mut impl FnMut(RecordLocation)) -> u64 {
    let mut cleared = 0;
    for location in &mut block.locations[range] {
        if location.segment != 0 {
            on_removed(std::mem::take(location));
            cleared += 1;
        }
    }
    block.used -= cleared;
    u64::from(cleared)
}
