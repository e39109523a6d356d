//! The producer table is the fold of the log.
//!
//! This module folds the proposals and their results, with other code than the state machine's. An accepted tuple must be
//! the next one of its producer, and the table must have the last accepted one.
//!
//! Reading a table makes a checkpoint and reads much of a store. So only the replayed log's table is checked, at intervals
//! and at the end. Each replica's table equals it, because their states are equal ([`super::state`]).

use std::collections::{BTreeMap, BTreeSet};

use weir_cluster::ReplayedProposal;
use weir_protocol::CreateStreamResult;
use weir_protocol::producer::{ProducerHeaders, ProducerState};
use weir_storage::command::{Command, Reply, WriteReply};
use weir_storage::contract::ProducerTable;

use super::{Checked, violated};

/// The fold of one group.
#[derive(Default)]
pub(super) struct Producers {
    table: ProducerTable,
    /// Proposals that are already folded. A retry has the same result and changes nothing.
    folded: BTreeSet<(u64, u64)>,
}

impl Producers {
    /// The fold with which the child of a split begins.
    pub(super) fn inherited(&self) -> Self {
        Self {
            table: self.table.clone(),
            folded: BTreeSet::new(),
        }
    }

    /// Folds an entry.
    pub(super) fn fold(&mut self, group: u64, proposals: &[ReplayedProposal]) -> Checked {
        for proposal in proposals {
            let is_new = proposal.origin == 0 || self.folded.insert((proposal.origin, proposal.id));
            if let (true, Some(reply)) = (is_new, &proposal.reply) {
                self.take(group, &proposal.command, reply)?;
            }
        }
        Ok(())
    }

    fn take(&mut self, group: u64, command: &Command, reply: &Reply) -> Checked {
        match (command, reply) {
            (
                Command::Create(create),
                Reply::Create(WriteReply {
                    result: Ok(created), ..
                }),
            ) if created.status == CreateStreamResult::Created => {
                self.table.insert(create.name.clone(), BTreeMap::new());
            }
            (Command::Delete(delete), Reply::Delete(WriteReply { result: Ok(()), .. })) => {
                self.table.remove(&delete.name);
            }
            (
                Command::Append(append),
                Reply::Append(WriteReply {
                    result: Ok(appended), ..
                }),
            ) => {
                let name = &append.name;
                let is_new = appended.producer.as_ref().is_some_and(|ack| !ack.duplicate);
                if let Some(producer) = append.request.producer.as_ref().filter(|_| is_new) {
                    let of_stream = self.table.entry(name.clone()).or_default();
                    let before = of_stream.get(&*producer.id).copied();
                    if !follows(before, producer) {
                        let seen = format!("group {group}, {name}: {producer:?} was accepted after {before:?}");
                        return Err(violated("producers' tuples are accepted once and in order", seen));
                    }
                    let state = ProducerState {
                        epoch: producer.epoch,
                        last_seq: producer.seq,
                    };
                    of_stream.insert(producer.id.to_string(), state);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Compares the fold with a store's table. Returns the number of producers. The fold still contains expired streams.
    pub(super) fn compare(&self, group: u64, table: &ProducerTable) -> Result<u64, super::Violation> {
        let mut compared = 0;
        for (name, has) in table {
            let due = self.table.get(name);
            if due.is_none_or(|due| due != has) {
                let seen = format!("group {group}, {name}: the table has {has:?}, its log gives {due:?}");
                return Err(violated("the producer table is the fold of the log", seen));
            }
            compared += has.len() as u64;
        }
        Ok(compared)
    }
}

fn follows(before: Option<ProducerState>, now: &ProducerHeaders) -> bool {
    match before {
        Some(before) if before.epoch == now.epoch => now.seq == before.last_seq + 1,
        Some(before) => now.epoch > before.epoch && now.seq == 0,
        None => now.seq == 0,
    }
}

#[cfg(test)]
mod tests {
    use weir_protocol::producer::ProducerAck;
    use weir_protocol::{Append, Appended, Offset, StreamName};
    use weir_storage::command::{self, Target};

    use super::*;

    fn appended(id: u64, epoch: u64, seq: u64, duplicate: bool) -> ReplayedProposal {
        let append = Append {
            producer: Some(ProducerHeaders {
                id: "p".into(),
                epoch,
                seq,
            }),
            ..Append::close()
        };
        let answer = Appended {
            next_offset: Offset::MAX,
            closed: false,
            producer: Some(ProducerAck {
                epoch,
                highest_seq: seq,
                duplicate,
            }),
        };
        ReplayedProposal {
            origin: 1,
            id,
            command: command::Append::new(name(), append).into(),
            reply: Some(Reply::Append(Target::Unchecked.reply(Ok(answer)))),
        }
    }

    fn name() -> StreamName {
        StreamName::new("s").unwrap()
    }

    fn table(epoch: u64, last_seq: u64) -> ProducerTable {
        let producers = BTreeMap::from([("p".to_owned(), ProducerState { epoch, last_seq })]);
        BTreeMap::from([(name(), producers)])
    }

    #[test]
    fn table_has_last_accepted_tuple() {
        let mut producers = Producers::default();
        let entry = [
            appended(1, 0, 0, false),
            appended(2, 0, 1, false),
            appended(3, 0, 1, true),
            appended(4, 2, 0, false),
            // A retried proposal.
            appended(1, 0, 0, false),
        ];
        producers.fold(7, &entry).unwrap();
        assert_eq!(producers.compare(7, &table(2, 0)).unwrap(), 1);
    }

    #[test]
    fn incomplete_or_lagging_table_is_found() {
        let mut producers = Producers::default();
        producers
            .fold(7, &[appended(1, 0, 0, false), appended(2, 0, 1, false)])
            .unwrap();
        let forgot = BTreeMap::from([(name(), BTreeMap::new())]);
        for table in [forgot, table(0, 0), table(1, 1)] {
            let found = producers.compare(7, &table).unwrap_err();
            assert_eq!(found.invariant, "the producer table is the fold of the log");
        }
    }

    #[test]
    fn duplicate_or_skipped_tuples_are_found() {
        for (epoch, seq) in [(0, 0), (0, 2), (1, 1)] {
            let mut producers = Producers::default();
            producers.fold(7, &[appended(1, 0, 0, false)]).unwrap();
            let found = producers.fold(7, &[appended(2, epoch, seq, false)]).unwrap_err();
            assert_eq!(found.invariant, "producers' tuples are accepted once and in order");
        }
    }
}
