//! Evicts a stream's idle producers, with the clock algorithm.
//!
//! From version 4 on, a stream that has more than [`MAX_PRODUCERS`] evicts some. Each new producer advances a cursor over a few
//! stored ones. The cursor marks them, and a write clears the mark. A producer that is still marked when the cursor reaches it
//! again is evicted. So the limit is exceeded by at most a third, unless more producers keep writing.

use weir_protocol::producer::ProducerState;

use crate::overlay::Overlay;
use crate::types::error::StorageError;
use crate::types::limits::MAX_PRODUCERS;
use crate::types::record::StreamRecord;

/// How many producers the cursor passes for each new one. With fewer, the excess would be larger; with more, producers would
/// be evicted sooner.
const CURSOR_STEP: usize = 4;

/// The mark is this bit of the stored sequence number. No real one has it ([`weir_protocol::producer::MAX_SAFE_INTEGER`]).
const MARK: u64 = 1 << 63;

/// A producer's state without its mark.
pub(crate) fn unmarked(stored: ProducerState) -> ProducerState {
    ProducerState {
        last_seq: stored.last_seq & !MARK,
        ..stored
    }
}

/// Counts a new producer that is about to be stored, and evicts another one if there are too many.
pub(super) fn count(overlay: &mut Overlay<'_>, record: &mut StreamRecord) -> Result<(), StorageError> {
    record.producers = record.producers.saturating_add(1);
    if record.producers <= MAX_PRODUCERS {
        return Ok(());
    }
    let mut passed = overlay.producers(record.id, &record.producer_cursor, CURSOR_STEP)?;
    if passed.is_empty() {
        passed = overlay.producers(record.id, "", CURSOR_STEP)?;
    }
    for (producer, state) in passed {
        if record.producers <= MAX_PRODUCERS {
            break;
        }
        let is_marked = state.last_seq & MARK != 0;
        if is_marked {
            overlay.set_producer(record.id, &producer, None);
            record.producers -= 1;
        } else {
            let marked = ProducerState {
                last_seq: state.last_seq | MARK,
                ..state
            };
            overlay.set_producer(record.id, &producer, Some(marked));
        }
        record.producer_cursor = producer.to_string();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use weir_protocol::{Append, AppendError, ContentType, Create, Lifetime, Payload, ProducerHeaders, StreamName};

    use super::*;
    use crate::backends::file::{FileOptions, FileStorage};
    use crate::backends::memory::MemoryStorage;
    use crate::backends::redb::{RedbOptions, RedbStorage};
    use crate::contract::{Queries as _, Storage};
    use crate::types::command::{self, Batch, Command, Reply, Target, WriteReply};
    use crate::types::version::RulesVersion;

    fn create(rules: RulesVersion) -> Vec<Command> {
        let create = Create {
            content_type: Some(ContentType::parse("text/plain").unwrap()),
            lifetime: Lifetime::Forever,
            payload: Payload::empty(),
            closed: false,
            fork: None,
        };
        vec![
            command::Upgrade::new(rules).into(),
            command::Create::new(StreamName::new("a").unwrap(), create).into(),
        ]
    }

    fn append(producer: &str, seq: u64) -> Command {
        let append = Append {
            content_type: Some(ContentType::parse("text/plain").unwrap()),
            payload: Payload::single(Bytes::from_static(b"x")).unwrap(),
            close: false,
            stream_seq: None,
            producer: Some(ProducerHeaders {
                id: producer.into(),
                epoch: 0,
                seq,
            }),
        };
        command::Append::new(StreamName::new("a").unwrap(), append).into()
    }

    fn apply(storage: &dyn Storage, ops: &[Command]) -> Vec<Reply> {
        let batch = Batch::of(ops.to_vec(), weir_protocol::Timestamp::from_millis(1).into());
        storage.apply(batch).unwrap().replies
    }

    fn is_taken(reply: &Reply) -> bool {
        matches!(reply, Reply::Append(WriteReply { result: Ok(_), .. }))
    }

    #[test]
    fn eviction_keeps_active_and_drops_idle_producers() {
        let storage = MemoryStorage::new();
        apply(&storage, &create(RulesVersion::NEWEST));
        for number in 0..MAX_PRODUCERS * 10 {
            let ops = [append(&session(number), 0), append("steady", number.into())];
            assert!(apply(&storage, &ops).iter().all(is_taken));
        }
        // The first session was evicted, and begins again like a new producer.
        let expected = Err(AppendError::SequenceGap {
            expected: 0,
            received: 1,
        });
        assert_eq!(
            apply(&storage, &[append("00000000", 1)]),
            [Reply::Append(Target::Unchecked.reply(expected))]
        );
        assert!(
            apply(&storage, &[append("00000000", 0), append("00000000", 1)])
                .iter()
                .all(is_taken)
        );
    }

    #[test]
    fn no_eviction_before_version_4() {
        let storage = MemoryStorage::new();
        apply(&storage, &create(RulesVersion::new(3).unwrap()));
        for seq in 0..2 {
            let ops: Vec<Command> = (0..MAX_PRODUCERS * 10)
                .map(|number| append(&number.to_string(), seq))
                .collect();
            assert!(apply(&storage, &ops).iter().all(is_taken));
        }
    }

    /// The id of a session, in no order.
    fn session(number: u32) -> String {
        format!("{:08x}", number.wrapping_mul(0x9E37_79B9))
    }

    /// Sessions of two writes. After every third one, an earlier session writes again, which may have been evicted.
    fn history() -> Vec<Command> {
        let mut ops = create(RulesVersion::NEWEST);
        for number in 0..MAX_PRODUCERS * 30 {
            ops.extend([append(&session(number), 0), append(&session(number), 1)]);
            if number % 3 == 0 {
                ops.push(append(&session(number - number * 7 % 50 % (number + 1)), 2));
            }
        }
        ops
    }

    #[test]
    fn all_backends_evict_same_producers() {
        let dir = tempfile::tempdir().unwrap();
        let ops = history();
        let expected = apply(&MemoryStorage::new(), &ops);
        let gaps = expected.iter().filter(|reply| {
            matches!(
                reply,
                Reply::Append(WriteReply {
                    result: Err(AppendError::SequenceGap { expected: 0, .. }),
                    ..
                })
            )
        });
        let forgotten = gaps.count();
        let came_back = MAX_PRODUCERS as usize * 10;
        assert!(
            (came_back / 4..came_back * 3 / 4).contains(&forgotten),
            "{forgotten} of {came_back}"
        );

        let mut replies = Vec::new();
        let options = FileOptions {
            dir: dir.path().join("files"),
        };
        for ops in ops.chunks(300) {
            let storage = FileStorage::open(&options).unwrap();
            replies.extend(apply(&storage, ops));
        }
        assert_eq!(replies, expected);

        let redb = |name: &str, size: usize| {
            let options = RedbOptions {
                path: dir.path().join(name),
                cache_bytes: 1 << 20,
                waits_for_space: false,
            };
            let storage = RedbStorage::open(&options).unwrap();
            let mut replies = Vec::new();
            for ops in ops.chunks(size) {
                replies.extend(apply(&storage, ops));
                // An export flushes.
                storage.replica().unwrap().export().unwrap();
            }
            assert_eq!(replies, expected);
            let export = storage.replica().unwrap().export().unwrap();
            let remembered: usize = export
                .producers()
                .unwrap()
                .values()
                .map(|of_stream| of_stream.len())
                .sum();
            assert!(remembered <= MAX_PRODUCERS as usize * 3 / 2, "{remembered}");
            export.digest().unwrap()
        };
        assert_eq!(redb("often", 10), redb("once", ops.len()));
    }
}
