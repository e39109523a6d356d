//! Reads the pages that entries will need, while those are still being written to the journal and replicated.
//!
//! Entries are applied one after the other, so a page that is not cached would hold up all later writes of its group. A read takes
//! about as long as the journal's write, and begins before it. Several run at once, which also speeds up a replay. Nothing
//! depends on this: whatever was not read, or has failed, is read again when the entry is applied.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use tokio::sync::Semaphore;
use weir_consensus::blocking::blocking;
use weir_proto::entry::{self as pb, proposal::Op};
use weir_protocol::{StreamName, Timestamp};
use weir_storage::StorageError;
use weir_storage::contract::Replication;

use crate::base::limits::EXPIRED_PER_COMMAND;

/// How many threads of a node may read. With more, the journal's writes would queue behind them.
const MAX_READERS: usize = 8;

/// A thread takes longer to wake than to find this many streams in the cache.
const STREAMS_PER_READER: usize = 4;

/// A leader removes expired streams about once a second. Each removal prepares for those that follow within this time.
const EXPIRY_AHEAD_SECONDS: u64 = 3;

/// What an entry will read.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    Stream {
        name: String,
        producer: Option<String>,
    },
    /// The streams that expire soon after this time.
    Expiry(Timestamp),
}

/// The readers that all stores of a node share.
#[derive(Clone)]
pub(crate) struct Prefetcher(Arc<Semaphore>);

impl Prefetcher {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Semaphore::new(MAX_READERS)))
    }

    /// Begins to read, unless all readers are busy. Does not block.
    pub(super) fn prefetch(&self, needs: Vec<Need>, read: impl Fn(&Need) + Clone + Send + 'static) {
        let turns = std::iter::from_fn(|| Arc::clone(&self.0).try_acquire_owned().ok());
        let turns = Vec::from_iter(turns.take(needs.len().div_ceil(STREAMS_PER_READER)));
        let readers = turns.len();
        for (reader, turn) in turns.into_iter().enumerate() {
            // All readers go through the entries in the order in which they will be applied.
            let share = Vec::from_iter(needs.iter().skip(reader).step_by(readers).cloned());
            let read = read.clone();
            drop(blocking(move || {
                share.iter().for_each(read);
                drop(turn);
            }));
        }
    }
}

/// What these commands need from the file, each thing once.
pub(super) fn needs_of(commands: &mut dyn Iterator<Item = Bytes>, is_in_memory: impl Fn(&str) -> bool) -> Vec<Need> {
    let batches = commands.filter_map(|command| pb::Batch::decode(command).ok());
    let mut needs = Vec::new();
    for proposal in batches.flat_map(|batch| batch.proposals) {
        let (name, producer) = match proposal.op {
            Some(Op::Create(create)) => (create.name, None),
            Some(Op::Append(append)) => (append.name, append.producer.map(|producer| producer.id)),
            Some(Op::Delete(pb::Delete { name }) | Op::Touch(pb::Touch { name }) | Op::Trim(pb::Trim { name, .. })) => {
                (name, None)
            }
            Some(Op::Expire(expire)) if expire.limit > 0 => {
                let cutoffs = expire.wall_cutoff.into_iter().chain([expire.cutoff]);
                needs.extend(cutoffs.map(Timestamp::from_millis).map(Need::Expiry));
                continue;
            }
            _ => continue,
        };
        if !is_in_memory(&name) {
            needs.push(Need::Stream { name, producer });
        }
    }
    let mut seen = BTreeSet::new();
    needs.retain(|need| seen.insert(need.clone()));
    needs
}

pub(super) fn read(store: &dyn Replication, need: &Need) -> Result<(), StorageError> {
    match need {
        Need::Stream { name, producer } => {
            StreamName::new(name).map_or(Ok(()), |name| store.prefetch(&name, producer.as_deref()))
        }
        Need::Expiry(cutoff) => {
            let soon = (*cutoff, cutoff.plus_seconds(EXPIRY_AHEAD_SECONDS));
            let due = store.scan(|view| view.due(soon, EXPIRED_PER_COMMAND))?;
            due.iter().try_for_each(|(_, name)| store.prefetch(name, None))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_need_each_stream_once_unless_it_is_in_memory() {
        let touch = |name: &str| Op::Touch(pb::Touch { name: name.to_owned() });
        let expire = |limit| {
            Op::Expire(pb::Expire {
                cutoff: 5,
                limit,
                wall_cutoff: None,
            })
        };
        let ops = [touch("old"), touch("running"), expire(0), touch("old"), expire(9)];
        let proposals = ops.map(|op| pb::Proposal {
            op: Some(op),
            ..pb::Proposal::default()
        });
        let batch = pb::Batch {
            proposals: proposals.into(),
            ..pb::Batch::default()
        };
        let commands = [Bytes::from_static(&[0xff]), batch.encode_to_vec().into()];
        let old = Need::Stream {
            name: "old".to_owned(),
            producer: None,
        };
        assert_eq!(
            needs_of(&mut commands.into_iter(), |name| name == "running"),
            [old, Need::Expiry(Timestamp::from_millis(5))]
        );
    }
}
