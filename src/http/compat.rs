//! Released items that the product itself does not use.

use std::sync::Arc;

use http::Uri;
use serde_json::Value;
use weir_budget::Client;
use weir_protocol::{Clock, Streams};
use weir_subscription::{Refusal, Subscriptions};

use crate::connection::shutdown::ShutdownSignal;
use crate::handlers::subscriptions::list::page_below;
use crate::service::front_end::FrontEnd;
use crate::settings::Settings;

impl FrontEnd {
    /// Does not check `settings`: call [`Settings::validate`] first.
    #[must_use]
    pub fn new(streams: Arc<dyn Streams>, clock: Arc<dyn Clock>, settings: Settings, shutdown: ShutdownSignal) -> Self {
        Self::from_api(streams.into_api(), clock, settings, shutdown)
    }

    /// Serves subscriptions, too.
    #[must_use]
    pub fn with_subscriptions(self, subscriptions: Arc<dyn Subscriptions>) -> Self {
        self.with_subscription_api(subscriptions.into_api())
    }
}

/// The page of subscriptions that the query of `uri` asks for.
///
/// # Errors
/// [`Refusal`] if the query is invalid, or the subscriptions cannot be read.
pub async fn page(subscriptions: &dyn Subscriptions, uri: &Uri) -> Result<Value, Refusal> {
    Ok(page_below(Client::node(), &*subscriptions.to_api(), None, uri).await?)
}
