//! Shares a large entry among all who need it at the same time.
//!
//! Such an entry does not fit into the journal's cache. Without this, the stream to each follower and the state machine would
//! each read a copy of their own.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use weir_budget::hold;
use weir_journal::{Entry, LogId};

/// The large entries of one replica that are in memory. It keeps none of them there.
#[derive(Default)]
pub(super) struct LargeEntries {
    payloads: Mutex<Vec<(LogId, Weak<Bytes>)>>,
    /// Held while one is read from the disk, so that the next reader finds it.
    pub(super) reading: tokio::sync::Mutex<()>,
}

impl LargeEntries {
    /// Makes an entry known for as long as any part of its payload is used.
    pub(super) fn share(&self, entry: &mut Entry) {
        let payload = Arc::new(entry.payload.clone());
        let mut payloads = self.payloads.lock();
        payloads.retain(|(_, payload)| payload.strong_count() > 0);
        payloads.push((entry.id, Arc::downgrade(&payload)));
        entry.payload = hold(entry.payload.clone(), payload);
    }

    pub(super) fn get(&self, id: LogId) -> Option<Entry> {
        let payloads = self.payloads.lock();
        let mut copies = payloads.iter().filter(|(known, _)| *known == id);
        let shared = copies.find_map(|(_, payload)| payload.upgrade())?;
        let payload = hold(Bytes::clone(&shared), shared);
        Some(Entry { id, payload })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entry_is_found_while_any_part_of_it_is_used() {
        let entries = LargeEntries::default();
        let id = LogId::new(1, 1, 7);
        let payload = Bytes::from(b"large".to_vec());
        let mut entry = Entry { id, payload };
        entries.share(&mut entry);
        let part = entry.payload.slice(1..3);
        drop(entry);
        let found = entries.get(id).unwrap();
        assert_eq!(found.payload[1..].as_ptr(), part.as_ptr());
        assert!(entries.get(LogId::new(2, 1, 7)).is_none());
        drop(part);
        assert!(entries.get(id).is_some());
        drop(found);
        assert!(entries.get(id).is_none());
    }
}
