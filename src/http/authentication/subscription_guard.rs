//! Checks the rights of every operation on subscriptions, as `guard` does for streams.
//!
//! A subscription's id counts as a path. The owner needs access to every stream that the subscription uses. Otherwise it
//! would disclose, or write to, streams that the owner's login does not cover.

use std::sync::Arc;

use async_trait::async_trait;
use weir_auth::{Login, Principal, Range, Right};
use weir_budget::{Client, Held};
use weir_protocol::{Fault, ListRequest, StreamName, Timestamp};
use weir_subscription::api::{Patience, SubscriptionApi};
use weir_subscription::json::PublicKey;
use weir_subscription::{
    Acknowledgement, Answer, Claimed, Code, Config, Created, FailingStream, ListOptions, Owner, Page, Pending, Reach,
    Report, StreamPositions, Subscription, SubscriptionFailure, Take, Update,
};

use super::guard::within;
use super::session::Session;

/// A page of subscriptions from several grants ends once it has this many links.
const MAX_MERGED_LINKS: usize = 1000;

/// The subscriptions, restricted to what a login allows.
pub(crate) struct SubscriptionGuard {
    pub(crate) subscriptions: Arc<dyn SubscriptionApi>,
    pub(crate) session: Arc<Session>,
}

impl SubscriptionGuard {
    fn require(&self, id: &str) -> Result<(), Fault> {
        self.session.require(Right::Subscribe, id)
    }

    fn require_reach(&self, id: &str, config: &Config) -> Result<(), Fault> {
        for reach in config.reach() {
            match reach {
                Reach::Itself => self.require(id)?,
                Reach::Stream(stream) => self.session.require(Right::Read, &stream)?,
                Reach::Below(path) => self.session.require_below(Right::Read, &path)?,
                Reach::WakeStream(stream) => self.session.require(Right::Append, &stream)?,
            }
        }
        Ok(())
    }

    /// Workers learn names and tails of linked streams.
    fn require_streams(&self, streams: &[String]) -> Result<(), Fault> {
        streams
            .iter()
            .try_for_each(|stream| self.session.require(Right::Read, stream))
    }

    /// Checks all streams that were linked by name, also those that the description has left out.
    async fn require_links(&self, client: &Client, described: Held<Subscription>) -> Result<(), SubscriptionFailure> {
        let require_page = |page: Held<Subscription>| {
            let explicit_links = page.value.links.into_iter().filter(|(_, link)| link.explicit);
            self.require_streams(&Vec::from_iter(explicit_links.map(|(stream, _)| stream)))
        };
        if described.links_apart == 0 {
            return Ok(require_page(described)?);
        }
        let id = described.id.clone();
        drop(described);
        let mut after = String::new();
        loop {
            let page = self.subscriptions.page_of_links(client, &id, &after).await?;
            let Some(last) = page.links.keys().next_back() else {
                return Ok(());
            };
            after.clone_from(last);
            require_page(page)?;
        }
    }
}

/// The owner that a subscription records for a login. Operators' logins are part of the nodes' configuration, and never revoked.
fn owner(login: &Login) -> Option<Owner> {
    match &login.principal {
        Principal::Token(name, _) => Some(Owner {
            token: Some(name.clone()),
            ..Owner::default()
        }),
        Principal::Subject(subject, _) => Some(Owner {
            subject: Some(subject.clone()),
            expires_at: login.expires_at,
            ..Owner::default()
        }),
        Principal::Anonymous | Principal::Operator(_) => None,
    }
}

#[async_trait]
impl SubscriptionApi for SubscriptionGuard {
    async fn create(
        &self,
        client: &Client,
        _: Option<Owner>,
        id: &str,
        config: Config,
        base_url: &str,
    ) -> Result<Held<Created>, SubscriptionFailure> {
        self.require_reach(id, &config)?;
        // The caller may become the owner of an existing subscription, with the links that were added since its create.
        match self.subscriptions.get(client, id).await {
            Ok(existing) => self.require_links(client, existing).await?,
            Err(failure) if failure.code() == Code::NotFound => {}
            Err(failure) => return Err(failure),
        }
        let owner = owner(self.session.login());
        self.subscriptions.create(client, owner, id, config, base_url).await
    }

    async fn get(&self, client: &Client, id: &str) -> Result<Held<Subscription>, SubscriptionFailure> {
        self.require(id)?;
        self.subscriptions.get(client, id).await
    }

    async fn pending(&self, client: &Client, id: &str) -> Result<Option<Pending>, SubscriptionFailure> {
        self.require(id)?;
        self.subscriptions.pending(client, id).await
    }

    async fn page_of_links(
        &self,
        client: &Client,
        id: &str,
        after: &str,
    ) -> Result<Held<Subscription>, SubscriptionFailure> {
        self.require(id)?;
        self.subscriptions.page_of_links(client, id, after).await
    }

    /// Redirecting wakes takes the same rights as creating the subscription.
    async fn update(
        &self,
        client: &Client,
        id: &str,
        update: Update,
    ) -> Result<Held<Subscription>, SubscriptionFailure> {
        let current = self.get(client, id).await?;
        self.require_reach(id, &current.config)?;
        self.require_links(client, current).await?;
        let login = owner(self.session.login());
        self.subscriptions.update(client, id, Update { login, ..update }).await
    }

    async fn delete(&self, client: &Client, id: &str) -> Result<(), SubscriptionFailure> {
        self.require(id)?;
        self.subscriptions.delete(client, id).await
    }

    async fn link(&self, client: &Client, id: &str, named: StreamPositions) -> Result<(), SubscriptionFailure> {
        self.require(id)?;
        self.require_streams(&named.streams)?;
        self.subscriptions.link(client, id, named).await
    }

    async fn unlink(&self, client: &Client, id: &str, stream: &StreamName) -> Result<(), SubscriptionFailure> {
        self.require(id)?;
        self.subscriptions.unlink(client, id, stream).await
    }

    async fn claim(
        &self,
        client: &Client,
        _: Option<Owner>,
        _: Option<u64>,
        id: &str,
        worker: String,
    ) -> Result<Held<Claimed>, SubscriptionFailure> {
        self.require(id)?;
        let login = self.session.login();
        self.subscriptions
            .claim(client, owner(login), login.expires_at, id, worker)
            .await
    }

    async fn authenticate(&self, id: &str, token: &str) -> Result<Option<Owner>, SubscriptionFailure> {
        self.subscriptions.authenticate(id, token).await
    }

    /// The wake's token is the login.
    async fn acknowledge(
        &self,
        client: &Client,
        id: &str,
        token: &str,
        report: Acknowledgement,
        is_callback: bool,
    ) -> Result<bool, SubscriptionFailure> {
        self.subscriptions
            .acknowledge(client, id, token, report, is_callback)
            .await
    }

    /// The wake's token is the login.
    async fn release(
        &self,
        client: &Client,
        id: &str,
        token: &str,
        report: Acknowledgement,
    ) -> Result<(), SubscriptionFailure> {
        self.subscriptions.release(client, id, token, report).await
    }

    async fn take(
        &self,
        client: &Client,
        id: &str,
        take: Take,
        patience: Option<Patience<'_>>,
    ) -> Result<Subscription, SubscriptionFailure> {
        self.require(id)?;
        self.subscriptions.take(client, id, take, patience).await
    }

    async fn report(&self, client: &Client, id: &str, report: Report) -> Result<Vec<String>, SubscriptionFailure> {
        self.require(id)?;
        self.subscriptions.report(client, id, report).await
    }

    async fn retry(&self, client: &Client, id: &str, failing: FailingStream) -> Result<(), SubscriptionFailure> {
        self.require(id)?;
        self.subscriptions.retry(client, id, failing).await
    }

    async fn skip(&self, client: &Client, id: &str, failing: FailingStream) -> Result<(), SubscriptionFailure> {
        self.require(id)?;
        self.subscriptions.skip(client, id, failing).await
    }

    async fn list(
        &self,
        client: &Client,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
        options: &ListOptions,
    ) -> Result<Held<Page>, SubscriptionFailure> {
        let ranges = self.session.ranges(Right::Subscribe)?;
        let request = ListRequest {
            prefix: prefix.to_owned(),
            after: after.map(ToOwned::to_owned),
            limit,
            with_expired: false,
        };
        let mut page = Held::from(Page::default());
        for range in ranges {
            // Only the memory of the last part is reserved.
            let links: usize = page
                .subscriptions
                .iter()
                .map(|subscription| subscription.links.len())
                .sum();
            let left = if links < MAX_MERGED_LINKS {
                limit - page.subscriptions.len()
            } else {
                0
            };
            let Some(part) = within(&request, &range, left.max(1)) else {
                continue;
            };
            let list = self
                .subscriptions
                .list(client, &part.prefix, part.after.as_deref(), part.limit, options);
            let mut listed = page.followed_by(list).await?;
            if let Range::Name(name) = &range {
                listed.subscriptions.retain(|subscription| subscription.id == *name);
                listed.more = false;
            }
            page.more = listed.more || (left == 0 && !listed.subscriptions.is_empty());
            if left > 0 {
                page.subscriptions.extend(listed.subscriptions);
            }
            if page.more {
                break;
            }
        }
        Ok(page)
    }

    fn time_of_day(&self, id: &str, steady_ms: u64) -> Option<Timestamp> {
        self.subscriptions.time_of_day(id, steady_ms)
    }

    async fn answers(&self, client: &Client, id: &str) -> Result<Vec<Answer>, SubscriptionFailure> {
        self.get(client, id).await?;
        self.subscriptions.answers(client, id).await
    }

    /// The keys are public.
    async fn keys(&self, client: &Client) -> Result<Vec<PublicKey>, SubscriptionFailure> {
        self.subscriptions.keys(client).await
    }
}
