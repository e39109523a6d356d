//! Delays a follower's acknowledgements that tell its leader nothing new.
//!
//! After each round, a leader sends its commit index in a request without entries, so that the follower's readers get the
//! messages. The response to that repeats the previous one, and nothing waits for it. So it is sent with the next response, which
//! saves one of the round's four packets.

use std::pin::pin;
use std::time::Duration;

use tokio::time::timeout;

use super::types::LogId;

/// How long a repeated acknowledgement waits for another response: longer than a model pauses between tokens, and far shorter
/// than the leader's timeout.
const MAX_DELAY: Duration = Duration::from_millis(100);

/// Sends the responses to one leader, in order. Awaiting an `R` sends one.
pub(super) struct Acks<R> {
    /// The entry that the last response has acknowledged.
    acknowledged: Option<LogId>,
    delayed: Option<R>,
}

impl<R: Future<Output = ()>> Acks<R> {
    pub(super) fn new() -> Self {
        Self {
            acknowledged: None,
            delayed: None,
        }
    }

    /// Sends or delays a response that acknowledges the log up to `matched`. A refusal has `None`.
    pub(super) async fn send(&mut self, matched: Option<LogId>, response: R) {
        let is_repeated = matched.is_some() && matched == self.acknowledged;
        self.acknowledged = matched;
        if is_repeated && self.delayed.is_none() {
            self.delayed = Some(response);
            return;
        }
        self.flush().await;
        response.await;
    }

    /// Waits for `next`, and sends the delayed response if that takes too long.
    pub(super) async fn during<T>(&mut self, next: impl Future<Output = T>) -> T {
        let mut next = pin!(next);
        if self.delayed.is_some() {
            if let Ok(output) = timeout(MAX_DELAY, &mut next).await {
                return output;
            }
            self.flush().await;
        }
        next.await
    }

    async fn flush(&mut self) {
        if let Some(response) = self.delayed.take() {
            response.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use tokio::time::{Instant, sleep};

    use super::*;
    use crate::raft::types::LeaderId;

    #[tokio::test(start_paused = true)]
    async fn only_repeated_ack_waits_for_next_response() {
        let began = Instant::now();
        let sent = &RefCell::new(Vec::new());
        let mut acks = Acks::new();
        for index in [Some(1), Some(1), Some(2), Some(2), None, None, Some(3), Some(3)] {
            acks.during(sleep(Duration::from_millis(10))).await;
            let matched = index.map(|index| LogId::new(LeaderId::decode(1, 1), index));
            acks.send(matched, async move {
                sent.borrow_mut()
                    .push((index.unwrap_or(0), began.elapsed().as_millis()))
            })
            .await;
        }
        acks.during(sleep(Duration::from_secs(1))).await;
        assert_eq!(
            *sent.borrow(),
            [(1, 10), (1, 30), (2, 30), (2, 50), (0, 50), (0, 60), (3, 70), (3, 180)]
        );
    }
}
