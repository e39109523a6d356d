//! TTL renewals caused by reads. They are collected and proposed in batches, so that a read does not cost a write.

use std::sync::{Arc, Weak};

use weir_budget::Client;
use weir_protocol::reason::FaultReason;
use weir_protocol::{Consistency, Fault, Read, StreamName, Timestamp};
use weir_storage::command::Touch;

use super::Reader;
use crate::base::limits::{HOUSEKEEPING_INTERVAL, MAX_BATCH_COMMANDS, RENEWAL_INTERVAL, RENEWAL_URGENT_MS};
use crate::replication::group::host::replica::ReadTime;
use crate::replication::group::renewals::Renewal;

impl Reader {
    /// Proposes the pending TTL renewals. On the leader, also writes the steady clock's time to the log.
    pub(crate) async fn propose_renewals(&self) {
        propose_collected(self).await;
        let unlogged = self.host.local().map(|local| local.unlogged(&self.host.context.time));
        let is_due = unlogged.is_some_and(|unlogged| unlogged >= HOUSEKEEPING_INTERVAL);
        if self.host.leads() && is_due && !self.host.lacks_majority() {
            self.writer.log_steady().await;
        }
    }

    async fn touch(&self, client: &Client, renewal: Renewal, name: &StreamName) -> Result<(), Fault> {
        self.writer
            .propose_at(client, &Touch::new(name.clone()).into(), Some(renewal.at))
            .await?;
        if !renewal.is_binding {
            // The leader's clock may be far ahead of the read's. Its TTL must not count from before the read.
            self.writer.propose(client, Touch::new(name.clone())).await?;
        }
        Ok(())
    }
}

/// Renews a stream after a `read` at time `at`, if such a read renews. Without the renewal, the stream expires at
/// `deadline`.
///
/// Close to the deadline, the read waits until the renewal is durable, as a later read must not find the stream gone.
/// An eventually consistent read does not wait for other nodes, unless too many renewals are pending. Its renewal is
/// proposed when that is possible.
pub(super) async fn renew(
    client: &Client,
    reader: &Reader,
    name: &StreamName,
    read: Read,
    at: ReadTime,
    deadline: Option<Timestamp>,
) -> Result<(), Fault> {
    if !read.renews {
        return Ok(());
    }
    let Some(deadline) = deadline else {
        return Ok(());
    };
    let left_ms = deadline.as_millis().saturating_sub(at.now.wall.as_millis());
    let may_wait = left_ms > RENEWAL_URGENT_MS || read.consistency == Consistency::Eventual;
    let renewal = Renewal {
        at: at.now.steady,
        is_binding: at.is_binding,
    };
    // By the clock of a later leader, the deadline may be close. This leader's first command rules that out.
    let needs_first_command = !at.is_binding && read.consistency == Consistency::Linearizable;
    if may_wait && needs_first_command && reader.touch(client, renewal, name).await.is_ok() {
        return Ok(());
    }
    if may_wait && reader.renewals.collect(name, renewal) {
        return Ok(());
    }
    reader.touch(client, renewal, name).await
}

/// Proposes the collected renewals periodically, until the group is dropped.
pub(crate) async fn run(reader: Weak<Reader>) {
    let Some(collected) = reader.upgrade().map(|reader| Arc::clone(&reader.renewals.collected)) else {
        return;
    };
    loop {
        collected.notified().await;
        tokio::time::sleep(RENEWAL_INTERVAL).await;
        let Some(reader) = reader.upgrade() else {
            return;
        };
        propose_collected(&reader).await;
    }
}

/// Proposes the collected renewals in batches, so that writes can interleave. Renewals that fail are collected again:
/// none must be lost.
pub(crate) async fn propose_collected(reader: &Reader) {
    let waiting: Vec<_> = reader.renewals.take().into_iter().collect();
    let propose = async |(name, renewal): &(StreamName, Renewal)| {
        let proposed = reader.touch(Client::node(), *renewal, name).await;
        if proposed.is_err() {
            // A split may have moved the stream. The clock of its new group continues this one's.
            let owner = reader
                .host
                .context
                .routing
                .owner(weir_protocol::slot::of_name(name.as_str()));
            let renewals = owner.and_then(|owner| reader.host.context.renewals.of(owner));
            renewals.as_ref().unwrap_or(&reader.renewals).collect(name, *renewal);
        }
        // A stream that has moved to another group must not delay the remaining renewals.
        FaultReason::WrongGroup.failed(&proposed) || proposed.is_ok()
    };
    let mut chunks = waiting.chunks(MAX_BATCH_COMMANDS);
    for chunk in &mut chunks {
        let succeeded = futures_util::future::join_all(chunk.iter().map(&propose)).await;
        // If all of them failed, the remaining ones wait for the next round.
        if !succeeded.contains(&true) {
            break;
        }
    }
    for (name, renewal) in chunks.flatten() {
        reader.renewals.collect(name, *renewal);
    }
}
