//! Creates a subscription, or confirms an existing one.

use std::collections::BTreeMap;

use tokio::time::Instant;
use weir_budget::Held;
use weir_protocol::Feature;
use weir_storage::features::subscriptions::Selection;
use weir_subscription::{
    Action, Code, Command, Config, Create, Created, Owner, Refusal, StreamPosition, StreamPositions, Subscription,
    SubscriptionFailure,
};

use super::Service;
use super::link::needs_pages;
use super::positions::Policy;
use super::service::subscription_of;
use crate::base::limits::LEFTOVERS_TIMEOUT;

/// The streams that have a spelling, with their positions.
fn spelled(streams: &[String], seen: &[StreamPosition], spellings: BTreeMap<String, String>) -> StreamPositions {
    let all = streams.iter().zip(seen);
    let spelled = all.filter(|(stream, _)| spellings.contains_key(*stream));
    let positions: StreamPositions = spelled.map(|(stream, seen)| (stream.clone(), seen.clone())).collect();
    StreamPositions { spellings, ..positions }
}

impl Service {
    pub(super) async fn create(
        &self,
        owner: Option<Owner>,
        id: &str,
        mut config: Config,
        base_url: &str,
    ) -> Result<Held<Created>, SubscriptionFailure> {
        let owner = owner.map(|owner| self.identified(owner));
        let mut spellings = std::mem::take(&mut config.spellings);
        let lints = config.lints.take().unwrap_or_default();
        if (config.is_worker || config.from_start) && !self.has_workers() {
            return Err(Refusal::new(Code::NotSupported, Feature::WorkerSubscriptions.refusal()).into());
        }
        // Any link may be the reason why it is suspended. But every worker repeats its create, and has no use for the links.
        let links = if config.is_worker {
            Selection::Head
        } else {
            Selection::All
        };
        let existing = self.find(id, links.clone()).await?;
        if existing.is_none() {
            lints.check()?;
        }
        // A delete may overtake a confirmation, which then creates the subscription. So that is checked too, and counted.
        if existing
            .as_ref()
            .is_none_or(|existing| existing.config.webhook_url != config.webhook_url)
        {
            self.check_url(config.webhook_url.as_deref()).await?;
        }
        let base_url = self.base_url_to_store(base_url, existing.as_deref());
        // Repeating the create with sufficient permissions resumes a suspended subscription, and a later JWT extends it.
        let takes_over = existing.as_ref().is_some_and(|existing| {
            let owners = owner.as_ref().zip(existing.owner.as_ref());
            self.suspended(existing).is_some() || owners.is_some_and(|(new, old)| new.renews(old))
        });
        let mut seen = Vec::new();
        if existing.is_none() {
            seen = self
                .positions(config.streams.clone(), None, Policy::Required)
                .await?
                .seen;
            self.admit_links(id, &config.streams).await?;
        }
        let memory = existing.and_then(|existing| existing.memory);
        // The configuration needs all names, but their spellings can follow.
        let late_spellings = needs_pages(&config.streams, &spellings).then(|| std::mem::take(&mut spellings));
        let late_spellings = late_spellings.map(|spellings| spelled(&config.streams, &seen, spellings));
        let admitted = self.admit(id).await?;
        let create = Create {
            config,
            base_url_is_node: self.node_at(&base_url).is_some(),
            base_url,
            seen,
            owner,
            takes_over,
            spellings,
        };
        let command = super::ops::command(id, Action::Create(create));
        let number = command.draw;
        let value = self.propose_create(command).await?;
        let mut subscription = Held { value, memory };
        drop(admitted);
        let is_new = subscription.number == number;
        if let Some(spelled) = late_spellings
            && is_new
            && !spelled.streams.is_empty()
        {
            subscription.links_apart += std::mem::take(&mut subscription.links).len() as u64;
            self.link_in_pages(id, spelled).await?;
        }
        // This also finishes an interrupted create, so that no stream created after the response is missed.
        if subscription.match_at.is_some() {
            subscription.memory = None;
            self.register_pattern(&subscription).await?;
            subscription = self.load(id, links).await?;
        } else if subscription.links.is_empty() && subscription.links_apart > 0 {
            subscription.memory = None;
            let complete = self.find(id, links).await?;
            if let Some(complete) = complete.filter(|complete| complete.number == subscription.number) {
                subscription = complete;
            }
        }
        self.resolve_base_url(&mut subscription);
        subscription.warnings = lints.into_warnings();
        Ok(subscription.map(|subscription| Created { is_new, subscription }))
    }

    /// Proposes a create, again and again while that removes the links of a deleted subscription with its id.
    async fn propose_create(&self, command: Command) -> Result<Subscription, SubscriptionFailure> {
        let slot = weir_protocol::slot::of_control_path(&command.key);
        let deadline = Instant::now() + LEFTOVERS_TIMEOUT;
        loop {
            match self.propose_to(slot, command.clone()).await {
                Err(SubscriptionFailure::StillDeleting) if Instant::now() < deadline => {}
                response => return subscription_of(response?),
            }
        }
    }
}
