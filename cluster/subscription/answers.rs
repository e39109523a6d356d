//! A receiver's last responses. The state has only the very last, and the node that has posted remembers some more.

use prost::Message as _;
use weir_storage::subscriptions::Links;
use weir_subscription::{Answer, Refusal, Subscription};

use super::Service;
use crate::control::in_use;
use crate::recent::{Entry, Query};

const KEPT: usize = 10;

fn topic(subscription: &Subscription) -> String {
    format!("answers {} {}", subscription.number, subscription.id)
}

impl Service {
    pub(super) fn note_answer(&self, subscription: &Subscription, answer: &Answer) {
        let at = answer.at;
        let value = answer.encode_to_vec().into();
        self.router()
            .context()
            .recent
            .push(topic(subscription), Entry { at, value }, KEPT);
    }

    pub(super) async fn last_answers(&self, id: &str) -> Result<Vec<Answer>, Refusal> {
        self.check(id)?;
        let subscription = self.load(id, Links::None).await?;
        let topic = topic(&subscription);
        let nodes = in_use(&self.states.borrow()).map(|(node, _)| node).collect();
        let found = self.router().context().gather(nodes, &Query { topic, after: 0 }).await;
        let entries = found.into_values().flatten();
        let mut answers = Vec::from_iter(entries.filter_map(|entry| Answer::decode(entry.value).ok()));
        // Its node may be down.
        answers.extend(
            subscription
                .last_answer
                .filter(|last| answers.iter().all(|answer| answer.at < last.at)),
        );
        answers.sort_by_key(|answer| std::cmp::Reverse(answer.at));
        answers.truncate(KEPT);
        Ok(answers)
    }
}
