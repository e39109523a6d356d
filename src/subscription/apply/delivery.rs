//! The results of posting webhooks, and of appending events to wake streams.

use super::Context;
use super::wake::pause_ms;
use crate::command::{Deliver, Delivery};
use crate::error::Refusal;
use crate::limits::LONGEST_RETRY_MS;
use crate::state::{Answer, Subscription};

impl Subscription {
    /// An attempt to deliver a wake has ended. The result counts for that very wake only: another one had another
    /// snapshot.
    pub(super) fn delivered(&mut self, deliver: Deliver, context: &Context) -> Result<(), Refusal> {
        self.note_answer(&deliver, context);
        self.check_fence(&deliver.fence, context.now)?;
        let lease = self.config.lease_ttl_ms;
        let Some(wake) = &mut self.wake else {
            return Ok(());
        };
        wake.deliveries = wake.deliveries.saturating_add(1);
        if deliver.delivery() == Delivery::Failed {
            // A worker that has called back has it all the same.
            if wake.lease_until.is_none() {
                self.failures = self.failures.saturating_add(1);
                let pause = pause_ms(self.failures, LONGEST_RETRY_MS);
                wake.deliver_at = Some(context.now + jittered(pause, context.draws.1));
                self.last_failure = deliver.failure;
            }
            // A stream that it tells of may have gone during the attempt.
            self.revise_wake(context);
            return Ok(());
        }
        self.failures = 0;
        self.last_failure.clear();
        if !self.config.is_webhook() {
            // Nobody may have read the event who still lives: it is told again, with growing pauses.
            wake.announced += u32::from(context.rules.tracks_progress());
            let pause = lease.saturating_mul(1 << (wake.announcements() - 1).min(6));
            wake.deliver_at = wake.deliver_at.map(|_| context.now + pause);
            if wake.holder.is_none() && self.pending().is_none() {
                self.end_wake();
            }
            return Ok(());
        }
        if deliver.delivery() == Delivery::Done {
            for link in self.links.values_mut() {
                link.cursor = link.cursor.max(link.sent.filter(|sent| *sent > 0));
            }
            self.releases = 0;
            self.next_wake(context);
        } else {
            wake.deliver_at = None;
            wake.lease_until = wake.lease_until.or(Some(context.now + lease));
        }
        Ok(())
    }

    /// Keeps what the webhook answered, also where its worker has ended the wake before that.
    fn note_answer(&mut self, deliver: &Deliver, context: &Context) {
        if let Some(status) = deliver.status
            && context.rules.records_answers()
            && deliver.fence.number == self.number
        {
            self.last_answer = Some(Answer {
                status,
                at: context.wall,
                failure: deliver.failure.clone(),
            });
        }
    }
}

/// A pause, a fifth longer or shorter, so that what failed together does not come again together.
fn jittered(pause_ms: u64, draw: u64) -> u64 {
    pause_ms * 4 / 5 + draw % (pause_ms * 2 / 5 + 1)
}
