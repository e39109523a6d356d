//! Adds and removes explicit links.

use weir_protocol::StreamName;
use weir_storage::subscriptions::Links;
use weir_subscription::{Action, Refusal, StreamPositions, Unlink};

use super::Service;
use super::positions::Policy;

impl Service {
    pub(super) async fn link(&self, id: &str, named: StreamPositions) -> Result<(), Refusal> {
        self.check(id)?;
        let link = StreamPositions {
            spellings: named.spellings,
            ..self.positions(named.streams, None, Policy::Required).await?
        };
        self.command(id, Action::Link(link)).await.map(drop)
    }

    pub(super) async fn unlink(&self, id: &str, stream: &StreamName) -> Result<(), Refusal> {
        let known = self.load(id, Links::Named(vec![stream.to_string()])).await?;
        let unlink = Unlink {
            stream: stream.to_string(),
        };
        self.command(id, Action::Unlink(unlink)).await?;
        // Other watches are removed at the stream's next change, but a deleted stream may never change again. This is
        // safe: a later link does not know the old incarnation, so its watch does not match.
        let link = known.links.get(stream.as_str());
        if let Some(link) = link.filter(|link| link.watched && link.seen.incarnation > 0 && link.seen.gone) {
            self.unwatch(&known, vec![(stream.to_string(), link.seen)]).await;
        }
        Ok(())
    }
}
