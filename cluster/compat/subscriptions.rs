//! A node behind the trait [`Subscriptions`]. A call counts for the client that its task serves, or else for the node.

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::Value;
use weir_budget::compat::{begin_call, keep};
use weir_protocol::{StreamName, Timestamp};
use weir_subscription::api::SubscriptionApi;
use weir_subscription::{
    Acknowledgement, Answer, Claimed, Config, Created, ListOptions, Owner, Page, Pending, Refusal, StreamPositions,
    Subscription, Subscriptions, Update,
};

use crate::admin::Admin;
use crate::node::Node;
use crate::subscription::time_of_day;

impl Node {
    /// Subscriptions, for the front end.
    #[must_use]
    pub fn subscriptions(&self) -> Arc<dyn Subscriptions> {
        self.admin().subscriptions()
    }
}

impl Admin {
    /// Subscriptions, for operators: no login limits what they see.
    #[must_use]
    pub fn subscriptions(&self) -> Arc<dyn Subscriptions> {
        let service = Arc::clone(&self.subscriptions);
        Arc::new(NodeSubscriptions {
            api: self.subscriptions.clone(),
            time_of_day: Box::new(move |steady_ms| time_of_day(service.router().context().time.now(), steady_ms)),
        })
    }
}

/// It holds only trait objects. Otherwise the compiler would prove for each method that the whole node is `Sync`, which takes
/// a fifth of this crate's unoptimised build.
struct NodeSubscriptions {
    api: Arc<dyn SubscriptionApi>,
    time_of_day: Box<dyn Fn(u64) -> Option<Timestamp> + Send + Sync>,
}

#[async_trait]
impl Subscriptions for NodeSubscriptions {
    fn into_api(self: Arc<Self>) -> Arc<dyn SubscriptionApi> {
        Arc::clone(&self.api)
    }

    async fn claim(&self, id: &str, worker: String) -> Result<Claimed, Refusal> {
        self.claim_for(None, None, id, worker).await
    }

    async fn list(&self, prefix: &str, after: Option<&str>, limit: usize) -> Result<Page, Refusal> {
        self.list_with(prefix, after, limit, &ListOptions::default()).await
    }

    fn time_of_day(&self, steady_ms: u64) -> Option<Timestamp> {
        (self.time_of_day)(steady_ms)
    }

    async fn create_for(
        &self,
        owner: Option<Owner>,
        id: &str,
        config: Config,
        base_url: &str,
    ) -> Result<Created, Refusal> {
        Ok(keep(self.api.create(&begin_call(), owner, id, config, base_url).await?))
    }

    async fn get(&self, id: &str) -> Result<Subscription, Refusal> {
        Ok(keep(self.api.get(&begin_call(), id).await?))
    }

    async fn pending(&self, id: &str) -> Result<Option<Pending>, Refusal> {
        Ok(self.api.pending(&begin_call(), id).await?)
    }

    async fn page_of_links(&self, id: &str, after: &str) -> Result<Subscription, Refusal> {
        Ok(keep(self.api.page_of_links(&begin_call(), id, after).await?))
    }

    async fn update(&self, id: &str, update: Update) -> Result<Subscription, Refusal> {
        Ok(keep(self.api.update(&begin_call(), id, update).await?))
    }

    async fn delete(&self, id: &str) -> Result<(), Refusal> {
        Ok(self.api.delete(&begin_call(), id).await?)
    }

    async fn link(&self, id: &str, named: StreamPositions) -> Result<(), Refusal> {
        Ok(self.api.link(&begin_call(), id, named).await?)
    }

    async fn unlink(&self, id: &str, stream: &StreamName) -> Result<(), Refusal> {
        Ok(self.api.unlink(&begin_call(), id, stream).await?)
    }

    async fn claim_for(
        &self,
        login: Option<Owner>,
        expires_at: Option<u64>,
        id: &str,
        worker: String,
    ) -> Result<Claimed, Refusal> {
        Ok(keep(
            self.api.claim(&begin_call(), login, expires_at, id, worker).await?,
        ))
    }

    async fn authenticate(&self, id: &str, token: &str) -> Result<Option<Owner>, Refusal> {
        Ok(self.api.authenticate(id, token).await?)
    }

    async fn acknowledge(
        &self,
        id: &str,
        token: &str,
        report: Acknowledgement,
        is_callback: bool,
    ) -> Result<bool, Refusal> {
        Ok(self
            .api
            .acknowledge(&begin_call(), id, token, report, is_callback)
            .await?)
    }

    async fn release(&self, id: &str, token: &str, report: Acknowledgement) -> Result<(), Refusal> {
        Ok(self.api.release(&begin_call(), id, token, report).await?)
    }

    async fn list_with(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
        options: &ListOptions,
    ) -> Result<Page, Refusal> {
        Ok(keep(self.api.list(&begin_call(), prefix, after, limit, options).await?))
    }

    fn time_of_day_for(&self, id: &str, steady_ms: u64) -> Option<Timestamp> {
        self.api.time_of_day(id, steady_ms)
    }

    async fn answers(&self, id: &str) -> Result<Vec<Answer>, Refusal> {
        Ok(self.api.answers(&begin_call(), id).await?)
    }

    async fn keys(&self) -> Result<Vec<Value>, Refusal> {
        Ok(self.api.keys(&begin_call()).await?)
    }
}
