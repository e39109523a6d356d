//! Adds and removes explicit links.

use weir_protocol::StreamName;
use weir_storage::subscriptions::Selection;
use weir_subscription::{Action, Linked, Refusal, StreamPositions, Unlink};

use super::Service;
use super::positions::Policy;

impl Service {
    pub(super) async fn link(&self, id: &str, requested: StreamPositions) -> Result<(), Refusal> {
        self.check(id)?;
        let link = StreamPositions {
            spellings: requested.spellings,
            ..self.positions(requested.streams, None, Policy::Required).await?
        };
        self.command(id, Action::Link(link)).await.map(drop)
    }

    pub(super) async fn unlink(&self, id: &str, stream: &StreamName) -> Result<(), Refusal> {
        let subscription = self.load(id, Selection::Named(vec![stream.to_string()])).await?;
        let unlink = Unlink {
            stream: stream.to_string(),
        };
        self.command(id, Action::Unlink(unlink)).await?;
        // Other watches are removed at the stream's next change, but a deleted stream may never change again. This is
        // safe: a later link does not know the old incarnation, so its watch does not match.
        let link = subscription.links.get(stream.as_str());
        let is_watched_and_deleted = |link: &&Linked| link.watched && link.seen.incarnation > 0 && link.seen.gone;
        if let Some(link) = link.filter(is_watched_and_deleted) {
            self.unwatch(&subscription, vec![(stream.to_string(), link.seen)]).await;
        }
        Ok(())
    }
}
