//! Deduplication table: results of recent proposals, so that a retry is applied once.
//!
//! Each process that proposes to a group is a *client* with a session (Raft thesis, section 6.3). It numbers its
//! proposals, and sends its low watermark with each batch: the lowest id still in flight. A proposal that is retried
//! after a change of leader has a known id. Results below the low watermark are dropped.
//!
//! The table is part of the replicated state: all replicas have the same table after the same entry.
//!
//! An idle session keeps its last results indefinitely. Results with users' text would survive an erasure, so they are stored
//! as lost.

use std::collections::{BTreeMap, VecDeque};

use prost::Message as _;
use weir_proto::{entry, raft as pb};
use weir_protocol::{AppendError, ContentType, CreateError, Fault, Feature};
use weir_storage::RulesVersion;
use weir_storage::command::Reply;
use weir_subscription::Response;

use crate::base::codec::{Malformed, reply_from_pb, reply_to_pb};

/// A session that proposed nothing for this long expires, as its process has ended. The time is the log's own. It comes
/// from leaders' clocks, and one that jumps must not expire sessions with proposals in flight. So the latest
/// [`KEPT_SESSIONS`] never expire.
const SESSION_IDLE_TIMEOUT_MS: u64 = 60 * 60 * 1000;

/// Sessions that are kept however long they are idle. More than any cluster has nodes.
const KEPT_SESSIONS: usize = 64;

/// Interval between checks for expired sessions, by the log's own time.
const EXPIRY_INTERVAL_MS: u64 = 60 * 1000;

/// A session keeps room for a few times this many results.
const USUAL_RESULTS: usize = 32;

/// The sessions of all clients.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct DedupTable {
    sessions: BTreeMap<u64, ClientSession>,
    /// Time of the last command.
    last_at: u64,
}

#[derive(Debug, Clone, Default, PartialEq)]
struct ClientSession {
    low_watermark: u64,
    last_at: u64,
    /// Results, sorted by request id. `None` if the result was lost with the process that applied the proposal.
    results: VecDeque<(u64, Option<Reply>)>,
}

impl ClientSession {
    /// Where a request's result is, or else where it belongs. Only a retry does not belong at the end.
    fn index_of(&self, id: u64) -> Result<usize, usize> {
        match self.results.back() {
            Some((last, _)) if id <= *last => self.results.binary_search_by_key(&id, |(id, _)| *id),
            _ => Err(self.results.len()),
        }
    }

    fn insert(&mut self, id: u64, reply: Option<Reply>) {
        match self.index_of(id) {
            Ok(index) => self.results[index] = (id, reply),
            Err(index) if index == self.results.len() => self.results.push_back((id, reply)),
            Err(index) => self.results.insert(index, (id, reply)),
        }
    }

    fn drop_results_below(&mut self, id: u64) {
        let (Ok(count) | Err(count)) = self.index_of(id);
        self.results.drain(..count);
        // The room for a burst would otherwise stay taken, in every group.
        let needed = self.results.len().max(USUAL_RESULTS);
        if self.results.capacity() > 4 * needed {
            self.results.shrink_to(2 * needed);
        }
    }
}

/// What the table has for a proposal.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Lookup {
    /// Unknown: apply it.
    New,
    /// Already applied, with this result.
    Answered(Reply),
    /// Must not be applied: no caller waits for it, or its result is lost.
    Forgotten,
}

impl DedupTable {
    /// Returns the time of a batch stamped `at`, which never runs backwards, whatever the leaders' clocks do. Also
    /// expires idle sessions; when that happens depends on the log alone.
    pub(crate) fn advance(&mut self, at: u64) -> u64 {
        let before = self.last_at;
        self.last_at = before.max(at);
        if self.last_at / EXPIRY_INTERVAL_MS != before / EXPIRY_INTERVAL_MS {
            self.expire_sessions();
        }
        self.last_at
    }

    /// Switches to another clock, which may be behind.
    pub(crate) fn change_clock(&mut self, at: u64) {
        self.last_at = at;
    }

    fn expire_sessions(&mut self) {
        let oldest = self.last_at.saturating_sub(SESSION_IDLE_TIMEOUT_MS);
        let mut by_age: Vec<(u64, u64)> = self
            .sessions
            .iter()
            .map(|(id, session)| (session.last_at, *id))
            .collect();
        by_age.sort_unstable();
        let excess = by_age.len().saturating_sub(KEPT_SESSIONS);
        for (_, id) in by_age.iter().take(excess).take_while(|(last_at, _)| *last_at < oldest) {
            self.sessions.remove(id);
        }
    }

    /// Records that a client proposed a batch, at the time of the last [`DedupTable::advance`]. Returns true if its
    /// session is new.
    pub(crate) fn touch_session(&mut self, client: u64) -> bool {
        let count_before = self.sessions.len();
        self.sessions.entry(client).or_default().last_at = self.last_at;
        self.sessions.len() > count_before
    }

    pub(crate) fn last_at(&self) -> u64 {
        self.last_at
    }

    /// Raises a client's low watermark, and drops the results below it.
    pub(crate) fn raise_low_watermark(&mut self, client: u64, low_watermark: u64) {
        if let Some(session) = self.sessions.get_mut(&client)
            && low_watermark > session.low_watermark
        {
            session.low_watermark = low_watermark;
            session.drop_results_below(low_watermark);
        }
    }

    pub(crate) fn lookup(&self, client: u64, id: u64) -> Lookup {
        match self.sessions.get(&client) {
            Some(session) if id < session.low_watermark => Lookup::Forgotten,
            Some(session) => match session.index_of(id).map(|index| &session.results[index]) {
                Ok((_, Some(reply))) => Lookup::Answered(reply.clone()),
                Ok((_, None)) => Lookup::Forgotten,
                Err(_) => Lookup::New,
            },
            None => Lookup::New,
        }
    }

    /// Whether the table shows that a proposal was applied.
    pub(crate) fn has_result(&self, client: u64, id: u64) -> bool {
        self.sessions
            .get(&client)
            .is_some_and(|session| session.index_of(id).is_ok())
    }

    /// Records a result, unless it is below the low watermark. A later entry of the same chunk may have raised that
    /// already, and chunks differ from replica to replica.
    pub(crate) fn record_result(&mut self, client: u64, id: u64, reply: Reply) {
        if let Some(session) = self.sessions.get_mut(&client)
            && id >= session.low_watermark
        {
            session.insert(id, Some(reply));
        }
    }

    /// Encodes the table. The `pending` proposals, given by client and request id, are included as applied with a lost
    /// result.
    pub(crate) fn sessions_to_pb(
        &self,
        pending: impl IntoIterator<Item = (u64, u64)>,
        rules: RulesVersion,
    ) -> Vec<pb::ClientSession> {
        let is_stored = |reply: &&Reply| !rules.has(Feature::NameErasure) || !has_user_text(reply);
        let result_to_pb = |(id, reply): &(u64, Option<Reply>)| pb::Answered {
            id: *id,
            outcome: reply_to_pb(reply.as_ref().filter(is_stored)).encode_to_vec().into(),
        };
        let session_to_pb = |(client, session): (&u64, &ClientSession)| pb::ClientSession {
            client: *client,
            low_watermark: session.low_watermark,
            last_at: session.last_at,
            answered: session.results.iter().map(result_to_pb).collect(),
        };
        let mut sessions: Vec<pb::ClientSession> = self.sessions.iter().map(session_to_pb).collect();
        for (client, id) in pending {
            if let Ok(index) = sessions.binary_search_by_key(&client, |session| session.client)
                && id >= sessions[index].low_watermark
            {
                sessions[index].answered.push(pb::Answered {
                    id,
                    outcome: reply_to_pb(None).encode_to_vec().into(),
                });
            }
        }
        sessions
    }

    /// Decodes a table.
    ///
    /// # Errors
    /// [`Malformed`] unless it was encoded by [`DedupTable::sessions_to_pb`].
    pub(crate) fn from_pb(last_at: u64, sessions: Vec<pb::ClientSession>) -> Result<Self, Malformed> {
        let mut dedup_table = Self {
            last_at,
            sessions: BTreeMap::new(),
        };
        for client in sessions {
            let mut session = ClientSession {
                low_watermark: client.low_watermark,
                last_at: client.last_at,
                results: VecDeque::new(),
            };
            for answered in client.answered {
                let reply = reply_from_pb(entry::Outcome::decode(answered.outcome)?)?;
                session.insert(answered.id, reply);
            }
            dedup_table.sessions.insert(client.client, session);
        }
        Ok(dedup_table)
    }
}

/// Whether a result has users' text. This is part of the replicated rules, as it decides what replicas store.
fn has_user_text(reply: &Reply) -> bool {
    let is_custom = |content_type: &ContentType| {
        !["application/json", "application/octet-stream", "text/plain"].contains(&content_type.as_str())
    };
    let is_quota = |fault: &Fault| matches!(fault, Fault::QuotaExceeded { .. });
    let is_in_error = |error: &CreateError| {
        matches!(error, CreateError::SourceTypeMismatch(content_type) if is_custom(content_type))
            || matches!(error, CreateError::Fault(fault) if is_quota(fault))
    };
    match reply {
        Reply::Create(write) => match &write.result {
            Ok(created) => is_custom(&created.content_type),
            Err(error) => is_in_error(error),
        },
        Reply::Append(write) => match &write.result {
            Err(AppendError::ContentTypeMismatch(content_type)) => is_custom(content_type),
            Err(AppendError::Fault(fault)) => is_quota(fault),
            Ok(_) | Err(_) => false,
        },
        Reply::Import(write) => write.result.as_ref().is_err_and(is_in_error),
        Reply::CancelImport(Err(error)) | Reply::Retain(Err(error)) => is_in_error(error),
        Reply::Retain(Ok(_)) => true,
        Reply::Subscription(reply) => {
            matches!(reply.response, Some(Response::Subscription(_) | Response::Refused(_)))
        }
        Reply::Delete(_) | Reply::Trim(_) | Reply::CancelImport(Ok(())) | Reply::Touch(()) | Reply::Expire(_) => false,
        Reply::Release(()) | Reply::Acknowledge(()) | Reply::Probe(_) | Reply::Attach(_) | Reply::Detach(()) => false,
        Reply::Retention(_) | Reply::Install(_) | Reply::Tier(()) | Reply::Bucket(()) | Reply::Split(()) => false,
        Reply::Upgrade(()) | Reply::Refused(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use weir_storage::command::Target;

    use super::*;

    /// The table of a replica after these batches of (time, client, id, low watermark), applied in chunks of `size`.
    fn replay(batches: &[(u64, u64, u64, u64)], size: usize) -> DedupTable {
        let mut dedup_table = DedupTable::default();
        for piece in batches.chunks(size) {
            for (at, client, _, low_watermark) in piece {
                dedup_table.advance(*at);
                dedup_table.touch_session(*client);
                dedup_table.raise_low_watermark(*client, *low_watermark);
            }
            // Results are known once the chunk is committed.
            for (_, client, id, _) in piece {
                dedup_table.record_result(*client, *id, Reply::Release(()));
            }
        }
        dedup_table
    }

    #[test]
    fn table_is_independent_of_chunk_size() {
        let minute = 60_000_u64;
        let busy = (1_u64..200).map(|number| (minute + number, 1 + number % 3, number, number.saturating_sub(4)));
        // Many clients that end, a long idle period, and a last client.
        let ended = (0_u64..100).map(|number| (10 * minute + number, 1000 + number, 1, 1));
        let last = (0_u64..3).map(|number| (200 * minute + number, 1, 300 + number, 300));
        let batches: Vec<_> = busy.chain(ended).chain(last).collect();
        let one_by_one = replay(&batches, 1);
        for size in [2, 7, 64, batches.len()] {
            assert_eq!(replay(&batches, size), one_by_one, "pieces of {size}");
        }
        // One more session began after the last check.
        assert_eq!(one_by_one.sessions.len(), KEPT_SESSIONS + 1);
        assert_eq!(one_by_one.lookup(1, 299), Lookup::Forgotten);
        assert_eq!(one_by_one.lookup(1, 301), Lookup::Answered(Reply::Release(())));
        assert_eq!(one_by_one.lookup(1000, 1), Lookup::New);
        let last_at = one_by_one.last_at();
        let sessions = one_by_one.sessions_to_pb([], RulesVersion::NEWEST);
        assert_eq!(DedupTable::from_pb(last_at, sessions).unwrap(), one_by_one);
        // Two were being written to the store. One of them is below the low watermark.
        let sessions = one_by_one.sessions_to_pb([(1, 299), (1, 303)], RulesVersion::NEWEST);
        let reopened = DedupTable::from_pb(last_at, sessions).unwrap();
        assert_eq!(reopened.lookup(1, 301), Lookup::Answered(Reply::Release(())));
        assert_eq!(
            (reopened.lookup(1, 303), reopened.lookup(1, 304)),
            (Lookup::Forgotten, Lookup::New)
        );
        assert!(reopened.sessions[&1].index_of(299).is_err());
    }

    #[test]
    fn user_text_is_stored_as_lost_from_version_7() {
        let mismatch = |text| {
            let error = AppendError::ContentTypeMismatch(ContentType::parse(text).unwrap());
            Reply::Append(Target::Unchecked.reply(Err(error)))
        };
        let mut dedup_table = replay(&[(1000, 1, 1, 1)], 1);
        dedup_table.record_result(1, 2, mismatch("text/plain"));
        dedup_table.record_result(1, 3, mismatch("text/x-erika"));
        for (version, third) in [(6, Lookup::Answered(mismatch("text/x-erika"))), (7, Lookup::Forgotten)] {
            let rules = RulesVersion::new(version).unwrap();
            let stored = dedup_table.sessions_to_pb([], rules);
            let reopened = DedupTable::from_pb(1000, stored.clone()).unwrap();
            assert_eq!(reopened.lookup(1, 2), Lookup::Answered(mismatch("text/plain")));
            assert_eq!(reopened.lookup(1, 3), third);
            // A replica that has restarted has the same hash as one that has not.
            assert_eq!(reopened.sessions_to_pb([], rules), stored);
        }
    }

    #[test]
    fn clock_jump_expires_no_session() {
        let mut dedup_table = replay(&[(1000, 1, 1, 1)], 1);
        dedup_table.advance(1000 + 10 * SESSION_IDLE_TIMEOUT_MS);
        assert_eq!(dedup_table.lookup(1, 1), Lookup::Answered(Reply::Release(())));
    }

    #[test]
    fn results_may_be_recorded_in_any_order() {
        let table_of = |ids: [u64; 4]| {
            let mut table = DedupTable::default();
            table.touch_session(1);
            ids.into_iter()
                .for_each(|id| table.record_result(1, id, Reply::Touch(())));
            table.raise_low_watermark(1, 2);
            table
        };
        let table = table_of([5, 1, 6, 3]);
        assert_eq!(table, table_of([1, 3, 5, 6]));
        let new = Vec::from_iter((1..8).filter(|id| table.lookup(1, *id) == Lookup::New));
        assert_eq!(new, [2, 4, 7]);
        assert_eq!(table.sessions[&1].results.len(), 3);
    }
}
