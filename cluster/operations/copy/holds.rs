//! Has the other replicas keep the log that follows a copy, from before it begins until the receiver has caught up. All of them
//! keep it, as any may lead by then.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use weir_consensus::raft::LogHold;
use weir_proto::control::{self as pb, copy_request::Request};

use super::source::Source;
use super::{CopyError, need_of};
use crate::base::work::WorkProgress;
use crate::replication::group::Group;

const TIMEOUT: Duration = Duration::from_secs(3);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);

/// How soon the end of catching up is noticed.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A replica that applies nothing for this long has another problem than the length of the log.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// One session with all other replicas of a group. Unless it is released, it times out there.
pub(crate) struct Holds {
    group: Arc<Group>,
    receiver: u64,
    pub(super) session: u64,
    /// A replica that is open may go on following its leader, and needs its own log behind the copy.
    _own: Option<LogHold>,
}

impl Holds {
    pub(super) fn new(group: &Arc<Group>, receiver: u64) -> Self {
        Self {
            group: Arc::clone(group),
            receiver,
            session: uuid::Uuid::new_v4().as_u64_pair().0,
            _own: group.host.local().map(|local| local.replica.checkpointer.hold_log()),
        }
    }

    fn others(&self) -> Vec<Source> {
        Source::all(&self.group.context().peers, &self.group)
    }

    /// Asks for the entries after an index. Returns the replicas that have responded.
    pub(super) async fn request(&self, after: u64) -> Vec<(Source, pb::CopyReply)> {
        let request = pb::CopyRequest {
            request: Some(Request::Estimate(true)),
            hold: Some(pb::CopyHold {
                session: self.session,
                receiver: self.receiver,
                after,
            }),
        };
        let calls = self.others().into_iter().map(|source| {
            let reply = source.ask(&request, TIMEOUT);
            async move { Some((source, reply.await.ok()?)) }
        });
        join_all(Vec::from_iter(calls)).await.into_iter().flatten().collect()
    }

    /// Renews the holds, and returns the leader's log if it has responded.
    async fn renew(&self, after: u64) -> Option<pb::HeldLog> {
        let replies = self.request(after).await;
        let mut logs = replies.into_iter().filter_map(|(_, reply)| reply.log);
        logs.find(|log| log.is_leader)
    }

    /// Keeps the log behind a copy at this position. Returns only when the copy has become useless.
    pub(super) async fn keep(&self, position: u64) -> CopyError {
        loop {
            let leader = self.renew(position).await;
            let own_end = self
                .group
                .host
                .local()
                .map(|local| local.replica.observer.progress().last_log);
            if leader.is_some_and(|log| log.begin > position.max(own_end.unwrap_or_default())) {
                return CopyError::LogPurged;
            }
            sleep(RENEWAL_INTERVAL).await;
        }
    }

    /// Keeps the log until the replica, which has its new store, has caught up.
    pub(crate) async fn until_caught_up(self, progress: &WorkProgress) {
        progress.step("catching up");
        progress.set(0, 0);
        let mut total_bytes = 0;
        let mut last_applied = 0;
        let mut advanced_at = Instant::now();
        let mut renew_at = Instant::now();
        while let Some(applied) = self.applied_while_behind()
            && advanced_at.elapsed() < STALL_TIMEOUT
        {
            if applied > last_applied {
                last_applied = applied;
                advanced_at = Instant::now();
            }
            if Instant::now() >= renew_at {
                renew_at = Instant::now() + RENEWAL_INTERVAL;
                if let Some(log) = self.renew(applied).await {
                    total_bytes = log.bytes_after.max(total_bytes);
                    progress.set(total_bytes - log.bytes_after, total_bytes);
                }
            }
            sleep(POLL_INTERVAL).await;
        }
        self.release().await;
    }

    /// The replica's last applied index, while the log can still bring it up to date, and has not yet.
    fn applied_while_behind(&self) -> Option<u64> {
        let local = self.group.host.local()?;
        let is_behind = local.replica.id() == self.receiver && !local.is_caught_up();
        (is_behind && need_of(&self.group).is_none()).then(|| local.replica.observer.progress().applied)
    }

    pub(super) async fn release(self) {
        let request = pb::CopyRequest {
            request: Some(Request::Release(self.session)),
            hold: None,
        };
        let calls = self.others().into_iter().map(|source| source.ask(&request, TIMEOUT));
        join_all(Vec::from_iter(calls)).await;
    }
}
