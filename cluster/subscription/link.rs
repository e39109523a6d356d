//! Adds and removes explicit links.

use std::collections::BTreeMap;

use weir_protocol::StreamName;
use weir_storage::subscriptions::Selection;
use weir_subscription::{Action, Code, Linked, Refusal, StreamPositions, Unlink};

use super::Service;
use super::positions::Policy;

/// A command's names may take one part in so many of a node's working memory. Every replica holds several copies to apply it.
const MEMORY_PARTS_FOR_NAMES: u64 = 3;

impl Service {
    /// Refuses a request whose command the nodes could not apply within their memory.
    pub(super) fn require_memory_for(
        &self,
        streams: &[String],
        spellings: &BTreeMap<String, String>,
    ) -> Result<(), Refusal> {
        let names = streams.iter().chain(spellings.keys()).chain(spellings.values());
        let bytes: u64 = names.map(|name| name.len() as u64).sum();
        let max_bytes = self.router().context().working_memory.limit() / MEMORY_PARTS_FOR_NAMES;
        if bytes <= max_bytes {
            return Ok(());
        }
        let text = format!(
            "the names take {bytes} bytes, and this node's memory allows {max_bytes} in one request: link them in several"
        );
        Err(Refusal::new(Code::TooLarge, text))
    }

    pub(super) async fn link(&self, id: &str, requested: StreamPositions) -> Result<(), Refusal> {
        self.check(id)?;
        self.require_memory_for(&requested.streams, &requested.spellings)?;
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
