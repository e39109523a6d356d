//! Adds and removes explicit links.

use std::collections::BTreeMap;

use weir_protocol::StreamName;
use weir_storage::features::subscriptions::Selection;
use weir_subscription::{Action, Linked, StreamPositions, SubscriptionFailure, Unlink};

use super::Service;
use super::positions::Policy;

/// The most bytes of names in one command, unless a create needs more. Every replica holds several copies to apply it.
const MAX_NAMES_BYTES: usize = 4 << 20;

/// What a name takes in a command.
fn name_bytes(stream: &str, spellings: &BTreeMap<String, String>) -> usize {
    let spelled = spellings
        .get(stream)
        .map_or(0, |spelling| stream.len() + spelling.len());
    stream.len() + spelled
}

/// Whether the names are too long for one command.
pub(super) fn needs_pages(streams: &[String], spellings: &BTreeMap<String, String>) -> bool {
    let bytes = streams.iter().map(|stream| name_bytes(stream, spellings));
    bytes.sum::<usize>() > MAX_NAMES_BYTES
}

/// Cuts names and their positions into commands.
fn pages(named: StreamPositions) -> impl Iterator<Item = StreamPositions> {
    let mut spellings = named.spellings;
    let mut rest = named.streams.into_iter().zip(named.seen).peekable();
    let mut is_first = true;
    std::iter::from_fn(move || {
        // A request without names still finds out whether its subscription exists.
        if !std::mem::take(&mut is_first) {
            rest.peek()?;
        }
        let mut page = StreamPositions::default();
        let mut bytes = 0;
        while bytes < MAX_NAMES_BYTES
            && let Some((stream, seen)) = rest.next()
        {
            bytes += name_bytes(&stream, &spellings);
            page.spellings.extend(spellings.remove_entry(&stream));
            page.streams.push(stream);
            page.seen.push(seen);
        }
        Some(page)
    })
}

impl Service {
    pub(super) async fn link(&self, id: &str, requested: StreamPositions) -> Result<(), SubscriptionFailure> {
        self.check(id)?;
        let named = StreamPositions {
            spellings: requested.spellings,
            ..self.positions(requested.streams, None, Policy::Required).await?
        };
        let _admitted = self.admit_links(id, &named.streams).await?;
        self.link_in_pages(id, named).await
    }

    pub(super) async fn link_in_pages(&self, id: &str, named: StreamPositions) -> Result<(), SubscriptionFailure> {
        for page in pages(named) {
            self.command(id, Action::Link(page)).await?;
        }
        Ok(())
    }

    pub(super) async fn unlink(&self, id: &str, stream: &StreamName) -> Result<(), SubscriptionFailure> {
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
            self.unwatch(&subscription, vec![(stream.to_string(), link.seen.clone())])
                .await;
        }
        Ok(())
    }
}
