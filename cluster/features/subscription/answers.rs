//! The last responses of a webhook receiver. The replicated state has only the latest one. The node that posted the webhooks
//! keeps a few more in memory.

use prost::Message as _;
use weir_storage::features::subscriptions::Selection;
use weir_subscription::{Answer, Subscription, SubscriptionFailure};

use super::Service;
use crate::base::recent::{Entry, Query};
use crate::control::in_use;

const KEPT_RESPONSES: usize = 10;

fn topic(subscription: &Subscription) -> String {
    format!("answers {} {}", subscription.number, subscription.id)
}

impl Service {
    pub(super) fn record_response(&self, subscription: &Subscription, answer: &Answer) {
        let at = answer.at;
        let value = answer.encode_to_vec().into();
        self.router()
            .context()
            .recent
            .push(topic(subscription), Entry { at, value }, KEPT_RESPONSES);
    }

    pub(super) async fn last_responses(&self, id: &str) -> Result<Vec<Answer>, SubscriptionFailure> {
        self.check(id)?;
        let mut subscription = self.load(id, Selection::Head).await?;
        let topic = topic(&subscription);
        let stored = subscription.last_answer.take();
        // A head has no reservation, and other nodes may be slow.
        drop(subscription);
        let nodes = in_use(&self.states.borrow()).map(|(node, _)| node).collect();
        let by_node = self.router().context().gather(nodes, &Query { topic, after: 0 }).await;
        let entries = by_node.into_values().flatten();
        let mut answers = Vec::from_iter(entries.filter_map(|entry| Answer::decode(entry.value).ok()));
        // The node that received the latest response may be down.
        if let Some(last) = stored
            && answers.iter().all(|answer| answer.at < last.at)
        {
            answers.push(last);
        }
        answers.sort_by_key(|answer| std::cmp::Reverse(answer.at));
        answers.truncate(KEPT_RESPONSES);
        Ok(answers)
    }
}
