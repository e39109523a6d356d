//! A leader's own commands: removing expired streams, and logging the time.

use std::sync::Arc;
use std::time::Duration;

use weir_budget::Client;
use weir_protocol::Timestamp;
use weir_storage::Moment;
use weir_storage::command::{Expire, Expired};
use weir_storage::features::{retention, subscriptions};

use super::Writer;
use crate::base::limits::{
    EXPIRED_PER_COMMAND, EXPIRY_GRACE_MS, HOUSEKEEPING_INTERVAL, IDLE_STEADY_LOG_INTERVAL, STEADY_LOG_INTERVAL,
    WRITERS_RETURN_TIME,
};
use crate::replication::group::host::replica::LocalReplica;
use crate::replication::group::host::store::peek;

impl Writer {
    /// A leader's round: switches to the cluster's version, and removes expired streams.
    pub(crate) async fn expire_streams(self: Arc<Self>) -> Duration {
        if let Some(local) = self.host.local()
            && self.upgrade(&local).await.is_ok()
            && local.lead_clock(&self.host.context.time).await.is_ok()
        {
            expire(&self, &local).await;
        }
        HOUSEKEEPING_INTERVAL
    }

    /// Writes the steady clock's time to the log. After a restart, the clock resumes from there.
    pub(crate) async fn log_steady(&self) {
        let no_op = Expire::new(Moment::default(), 0);
        // If this fails, durations end later after a restart.
        let _ = self.propose(Client::node(), no_op).await;
    }
}

/// Removes expired streams. Whatever fails is retried in the next round.
async fn expire(writer: &Writer, local: &LocalReplica) {
    writer.host.context.time.until_compared().await;
    let now = local.now(&writer.host.context.time);
    let minus_grace = |at: Timestamp| Timestamp::from_millis(at.as_millis().saturating_sub(EXPIRY_GRACE_MS));
    let wall = minus_grace(writer.host.context.time.safe_expiry_time().min(now.wall));
    let mut cutoff = Moment {
        steady: minus_grace(now.steady),
        wall,
        settled: wall,
    };
    // Writers could not renew their timeouts during an outage. They get the time to return.
    if local.availability.since(writer.host.lacks_majority()) < WRITERS_RETURN_TIME {
        cutoff.steady = Timestamp::default();
    }
    let unlogged = local.unlogged(&writer.host.context.time);
    let must_log_clock =
        unlogged >= IDLE_STEADY_LOG_INTERVAL || (unlogged >= STEADY_LOG_INTERVAL && has_deadlines(local).await);
    if must_log_clock {
        writer.log_steady().await;
    }
    let limit = EXPIRED_PER_COMMAND;
    let due_by = Moment {
        wall: minus_grace(now.wall),
        ..cutoff
    };
    // An idle group must not write to its log every second.
    let has_due = peek(local.machine.store(), move |store| store.has_due(due_by)).await;
    if has_due != Ok(true) {
        return;
    }
    while let Ok(Expired { more: true, .. }) = writer.propose(Client::node(), Expire::new(cutoff, limit)).await {}
}

/// Whether a TTL, an age limit or a subscription has a deadline on the steady clock.
async fn has_deadlines(local: &LocalReplica) -> bool {
    let end_of_time = Moment {
        steady: Timestamp::MAX,
        ..Moment::default()
    };
    let has_any = peek(local.machine.store(), move |store| {
        let has_sweeps = || retention::due(store, Timestamp::MAX, 1).map(|due| !due.is_empty());
        Ok(store.has_due(end_of_time)? || has_sweeps()? || subscriptions::has_work(store)?)
    });
    has_any.await.unwrap_or(true)
}
