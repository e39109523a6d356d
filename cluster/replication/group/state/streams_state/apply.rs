//! Applies log entries: their proposals become one batch of storage commands.

use std::io;

use bytes::Bytes;
use prost::Message as _;
use weir_consensus::raft::{ApplyResult, LogEntry, Position, Topics};
use weir_mutant::Breach;
use weir_proto::entry::{self as pb, proposal};
use weir_protocol::invariant::APPLIED_ONCE;
use weir_protocol::{Feature, Timestamp};
use weir_storage::command::{Applied, Batch, Command, Reply};
use weir_storage::{Moment, RulesVersion, StorageError};

use super::replicated::{Replicated, encode, malformed};
use super::{Replies, StreamsState};
use crate::base::codec::proposal_from_pb;
use crate::replication::group::state::cascades::Release;
use crate::replication::group::state::dedup_table::Lookup;
use crate::replication::group::state::snapshot::io_error;
use crate::replication::group::trace::Spans;

/// Estimates the number of proposals in an entry: one per `USUAL_PROPOSAL_BYTES`, and at most `USUAL_PROPOSALS`.
const USUAL_PROPOSAL_BYTES: usize = 256;
const USUAL_PROPOSALS: usize = 64;

/// Entries that are being written to the store.
#[derive(Default)]
struct PendingCommands {
    commands: Vec<(Moment, Command)>,
    /// The result of each proposal, by entry. `None` for Raft's own entries.
    results: Vec<Option<Vec<ProposalResult>>>,
    /// Proposals that are not applied yet, by client and request id, with the number of their command.
    pending: indexmap::IndexMap<(u64, u64), usize, foldhash::fast::FixedState>,
    /// The `apply` spans, which end with the chunk.
    spans: Spans,
}

/// The result of one proposal.
enum ProposalResult {
    /// The reply of the command with this number in the batch.
    Command(usize),
    /// The reply from the deduplication table.
    Deduplicated(Option<Reply>),
}

/// Whether a command may have deleted a stream that was a fork from another group.
fn may_release(reply: &Reply) -> bool {
    match reply {
        Reply::Delete(write) => write.result.is_ok(),
        Reply::Release(()) | Reply::Retention(_) | Reply::Install(_) => true,
        Reply::Expire(expired) => expired.removed > 0,
        _ => false,
    }
}

impl StreamsState {
    pub(super) fn apply_entries(&self, entries: Vec<LogEntry>, position: Position) -> io::Result<Vec<ApplyResult>> {
        let mut replicated = self.replicated();
        let mut chunk = PendingCommands::default();
        for entry in entries {
            match entry.command {
                Some(command) => {
                    self.add(&mut replicated, &mut chunk, command)?;
                    replicated.stamped_by = Some(entry.leader);
                    replicated.is_stamp_stored = false;
                }
                None => chunk.results.push(None),
            }
        }
        let results = self.commit(&mut replicated, chunk, &position)?;
        replicated.position = position;
        self.publish(&replicated);
        Ok(results)
    }

    /// Applies the commands and records their replies. Returns the result of each entry.
    fn commit(
        &self,
        replicated: &mut Replicated,
        chunk: PendingCommands,
        position: &Position,
    ) -> io::Result<Vec<ApplyResult>> {
        // A store that snapshots cannot replace has a log of its own, and after a crash its state is used as it is. So
        // each of its batches includes the whole deduplication table.
        let dedup_table = match self.mark {
            Some(_) => Vec::new(),
            None => replicated
                .dedup_table
                .sessions_to_pb(chunk.pending.keys().copied(), replicated.rules),
        };
        let is_append = |(_, command): &(Moment, Command)| matches!(command, Command::Append(_));
        if chunk.results.iter().any(Option::is_none) || !chunk.commands.iter().all(is_append) {
            // Followers act on other entries without a watch.
            self.watchers.changed.insert(Topics::ALL);
        }
        let batch = Batch {
            commands: chunk.commands,
            is_divisible: self.mark.is_some(),
            applied: Some(encode(position, replicated.dedup_table.last_at(), dedup_table)),
            ..Batch::default()
        };
        let store = self.store();
        let has_split = batch
            .commands
            .iter()
            .any(|(_, command)| matches!(command, Command::Split(_)));
        let ownership_before = has_split.then(|| store.ownership());
        let releases = Vec::from_iter(
            batch
                .commands
                .iter()
                .filter_map(|(_, command)| Release::of(command, &*store)),
        );
        let Applied {
            mut replies,
            changes,
            has_work,
            ..
        } = store.apply(batch).map_err(io_error)?;
        self.watchers.notify(changes);
        for release in &releases {
            replicated.cascades.note(release, &*store, position.index());
        }
        if let Some(before) = ownership_before {
            let after = store.ownership();
            if after.foreign != before.foreign {
                self.watchers.end_unless(&|name| after.owns(name.as_str()));
            }
        }
        if let Some(triggers) = self.triggers.get() {
            if replies.iter().any(may_release) {
                triggers.releases.raise(triggers.group);
            }
            if has_work {
                triggers.subscription_work.raise(triggers.group);
            }
        }
        let reply = |result| match result {
            ProposalResult::Command(number) => replies.get(number).cloned(),
            ProposalResult::Deduplicated(reply) => reply,
        };
        let entry_result = |proposals: Vec<_>| ApplyResult::new(proposals.into_iter().map(reply).collect::<Replies>());
        let results = chunk
            .results
            .into_iter()
            .map(|proposals| proposals.map_or_else(ApplyResult::nothing, entry_result))
            .collect();
        // The map keeps the order of the log, which is the cheapest for the table. Each reply is moved out once.
        for ((client, id), number) in chunk.pending {
            if let Some(reply) = replies.get_mut(number) {
                let reply = std::mem::replace(reply, Reply::Acknowledge(()));
                replicated.dedup_table.record_result(client, id, reply);
            }
        }
        Ok(results)
    }

    /// Adds an entry's proposals to the chunk.
    fn add(&self, replicated: &mut Replicated, chunk: &mut PendingCommands, entry: Bytes) -> io::Result<()> {
        // Proposals are large, so a list that grows from empty would copy them several times.
        let mut batch = pb::Batch::default();
        batch
            .proposals
            .reserve((entry.len() / USUAL_PROPOSAL_BYTES).min(USUAL_PROPOSALS));
        batch.merge(entry).map_err(|error| malformed(error.into()))?;
        chunk.spans.add(self.commits.apply(&batch));
        let at = replicated.dedup_table.advance(batch.at);
        let client = batch.client;
        if client != 0 && replicated.dedup_table.touch_session(client) {
            // Its pending proposals belong to a session that has expired, so the new one must not get their results.
            chunk.pending.retain(|(proposer, _), _| *proposer != client);
        }
        let mut results = Vec::with_capacity(batch.proposals.len());
        chunk.commands.reserve(batch.proposals.len());
        chunk.pending.reserve(batch.proposals.len());
        for proposal in batch.proposals {
            let id = proposal.id;
            let lookup = match client {
                0 => Lookup::New,
                client => Breach::ApplyRetry.instead(replicated.dedup_table.lookup(client, id), || Lookup::New),
            };
            let pending_number = chunk.pending.get(&(client, id)).copied();
            let result = match (lookup, pending_number) {
                (Lookup::Answered(reply), _) => ProposalResult::Deduplicated(Some(reply)),
                (Lookup::Forgotten, _) => ProposalResult::Deduplicated(None),
                // A retry within the same chunk. It gets the same result.
                (Lookup::New, Some(number)) => ProposalResult::Command(number),
                (Lookup::New, None) => {
                    if let Some(proposal::Op::Upgrade(upgrade)) = &proposal.op {
                        self.upgrade(replicated, upgrade.version, batch.at)?;
                    }
                    let steady = proposal.at.unwrap_or(at).min(at);
                    let wall = batch.wall.unwrap_or(steady);
                    let at = Moment {
                        steady: Timestamp::from_millis(steady),
                        wall: Timestamp::from_millis(wall),
                        settled: Timestamp::from_millis(batch.settled.unwrap_or(wall)),
                    };
                    let command = proposal_from_pb(proposal).map_err(malformed)?;
                    chunk.commands.push((at, command));
                    let number = chunk.commands.len() - 1;
                    if client != 0 {
                        let earlier = chunk.pending.insert((client, id), number);
                        let is_first = earlier.is_none() && !replicated.dedup_table.has_result(client, id);
                        APPLIED_ONCE.check(is_first, || format!("proposal {id} of client {client} came again"))?;
                    }
                    ProposalResult::Command(number)
                }
            };
            results.push(result);
        }
        chunk.results.push(Some(results));
        if client != 0 {
            replicated.dedup_table.raise_low_watermark(client, batch.low_watermark);
        }
        Ok(())
    }

    /// Switches to the rules of `version` for all later commands. `at` is the batch's time.
    fn upgrade(&self, replicated: &mut Replicated, version: u32, at: u64) -> io::Result<()> {
        let rules = RulesVersion::new(version).map_err(io_error)?;
        if rules > self.newest {
            return Err(io_error(StorageError::Newer(version)));
        }
        if rules.has(Feature::SteadyClock) && !replicated.rules.has(Feature::SteadyClock) {
            // The time so far came from a wall clock, which may have been wrong.
            replicated.dedup_table.change_clock(at);
        }
        replicated.rules = replicated.rules.max(rules);
        Ok(())
    }
}
