//! The list of subscriptions. This is Weir's own extension of the protocol, on the clients' port and on the admin port.

use http::{HeaderMap, Uri};
use weir_budget::{Client, Cost};
use weir_protocol::{Consistency, StreamName};
use weir_subscription::api::SubscriptionApi;
use weir_subscription::{Code, ListOptions, Refusal, Root, SubscriptionFailure, json};

use super::description::Description;
use crate::handlers::list::{DEFAULT_LIST_LIMIT, MAX_LIST_LIMIT};
use crate::request::{self, Query};
use crate::response::problem::Problem;

/// The requested page of the subscriptions below `root`, as `finish` converts it. The top level lists the subscriptions of all roots too.
///
/// # Errors
/// If the query is invalid, or the subscriptions cannot be read.
pub async fn list_subscriptions<T: Send + 'static>(
    client: &Client,
    subscriptions: &dyn SubscriptionApi,
    root: Option<&Root>,
    uri: &Uri,
    finish: fn(json::Subscriptions) -> T,
) -> Result<T, SubscriptionFailure> {
    let query = Query::of(uri);
    let one = |name| query.one(name).map_err(malformed);
    let limit = one("limit")?.map_or(Some(DEFAULT_LIST_LIMIT), |text| text.parse().ok());
    let limit = limit.filter(|limit| (1..=MAX_LIST_LIMIT).contains(limit));
    let limit = limit.ok_or_else(|| invalid(format!("limit must be from 1 to {MAX_LIST_LIMIT}")))?;
    let prefix = one("prefix")?.unwrap_or_default();
    let max_streams = max_streams(uri)?;
    let mut options = ListOptions::default();
    let stream = one("stream")?.map(StreamName::new).transpose();
    options.linked_to = stream.map_err(|error| invalid(format!("stream: {error}")))?;
    options.consistency = request::consistency(&HeaderMap::new(), &query).map_err(malformed)?;
    if let Some((root, stream)) = root.zip(options.linked_to.as_mut()) {
        *stream = root.name(stream.as_str())?;
    }
    let full_id = |id: &str| root.map_or_else(|| id.to_owned(), |root| root.id(id));
    let after = one("after")?.map(full_id);
    let page = subscriptions
        .list(client, &full_id(prefix), after.as_deref(), limit, &options)
        .await?;
    let keys = match options.consistency {
        Consistency::Linearizable => subscriptions.keys(client).await?,
        // Reading the keys may need a quorum.
        Consistency::Eventual => Vec::new(),
    };
    let mut descriptions = Vec::new();
    let mut entries = 0;
    for subscription in &page.subscriptions {
        let mut description = Description::new(subscriptions, root, subscription, &keys, max_streams);
        if options.consistency == Consistency::Linearizable {
            description.read_totals(client, subscriptions, subscription).await;
        }
        descriptions.push(description);
        entries += 1 + subscription.links.len();
    }
    let rendered = page.compute(client, Cost::listing(entries), move |page| {
        let pairs = descriptions.iter().zip(&page.subscriptions);
        let described = pairs.map(|(description, subscription)| description.render(subscription));
        finish(json::Subscriptions {
            more: page.more,
            subscriptions: described.collect(),
        })
    });
    Ok(rendered.await.release())
}

/// How many streams of each subscription the query asks for.
pub(crate) fn max_streams(uri: &Uri) -> Result<usize, Refusal> {
    let number = Query::of(uri)
        .one("max_streams")
        .map_err(malformed)?
        .map_or(Ok(usize::MAX), str::parse);
    number.map_err(|_| invalid("max_streams must be 0 or a positive integer".to_owned()))
}

fn invalid(text: String) -> Refusal {
    Refusal::new(Code::InvalidRequest, text)
}

fn malformed(problem: Problem) -> Refusal {
    invalid(problem.message())
}
