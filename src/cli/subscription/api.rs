//! Requests about subscriptions, and how their responses are shown.

use reqwest::{Method, RequestBuilder};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use weir_protocol::StreamName;
use weir_subscription::Root;
use weir_subscription::json::{Answer, Creator, Subscription};

use crate::client::{ApiClient, ClientError};

/// The subscription's condition, or its status if the server reports no condition.
pub(super) fn condition(subscription: &Subscription) -> &str {
    match subscription.condition.as_str() {
        "" => &subscription.status,
        condition => condition,
    }
}

/// Names a stream that fails, with its error.
pub(super) fn stream_failure(subscription: &Subscription) -> Option<String> {
    let mut links = subscription.streams.iter();
    let (link, failure) = links.find_map(|link| Some((link, link.failure.as_ref()?)))?;
    let others = subscription.failing_streams.unwrap_or(1).saturating_sub(1);
    let others = (others > 0).then(|| format!(" and {others} more"));
    Some(format!(
        "{}{}: {}",
        shown(&link.path),
        others.unwrap_or_default(),
        failure.error
    ))
}

/// How many streams are linked. Other servers give no total.
pub(super) fn linked_streams(subscription: &Subscription) -> usize {
    subscription.linked_streams.max(subscription.streams.len())
}

/// The webhook's last response, and its time.
pub(super) fn last_response(subscription: &Subscription) -> Option<String> {
    let Answer { status, at, failure } = subscription.last_answer.as_ref()?;
    let what = match (status, failure) {
        (Some(status), _) => status.to_string(),
        (None, Some(_)) => "none".to_owned(),
        (None, None) => "accepted".to_owned(),
    };
    Some(format!("{what} at {at}"))
}

/// The token or JWT subject that created the subscription.
pub(super) fn created_by(subscription: &Subscription) -> Option<String> {
    let creator: &Creator = subscription.created_by.as_ref()?;
    let token = creator.token.as_ref().map(|name| format!("token {name}"));
    let end = creator.expires_at.as_ref().map(|end| format!(", valid until {end}"));
    token.or_else(|| {
        Some(format!(
            "JWT of {}{}",
            creator.subject.as_ref()?.as_ref()?,
            end.unwrap_or_default()
        ))
    })
}

/// Describes the last delivery attempts, if they failed.
pub(super) fn delivery_failure(subscription: &Subscription) -> Option<String> {
    let failed = subscription.delivery.as_ref()?;
    Some(format!(
        "{} (failures in a row: {})",
        failed.last_failure, failed.failures
    ))
}

/// Decodes a stream's name, which servers send as a URL path.
pub(super) fn name(path: &str) -> Result<StreamName, ClientError> {
    StreamName::from_url_path(path).map_err(|_| ClientError::NoStreamServer("valid name of a stream"))
}

/// Decodes a stream's name that is relative to the root of the subscription `id`.
pub(super) fn full_name(id: &str, path: &str) -> Result<StreamName, ClientError> {
    match Root::of_id(id) {
        Some((root, _)) => name(&format!("{}/{path}", root.path().to_url_path())),
        None => name(path),
    }
}

/// Decodes a stream's name for display. An invalid one is shown as it is.
pub(super) fn shown(path: &str) -> String {
    name(path).map_or_else(|_| path.to_owned(), |name| name.to_string())
}

pub(super) fn with_body(request: RequestBuilder, body: &impl Serialize) -> RequestBuilder {
    // Serialising plain structs to memory cannot fail.
    request.body(serde_json::to_vec(body).unwrap_or_default())
}

/// Sends a request. Returns the response as JSON and as its type.
pub(super) async fn request_json<T: DeserializeOwned>(
    client: &ApiClient,
    request: RequestBuilder,
) -> Result<(Value, T), ClientError> {
    parse(&client.send(request).await?.body)
}

/// Parses a response.
pub(super) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<(Value, T), ClientError> {
    let value: Option<Value> = serde_json::from_slice(body).ok();
    let parsed = value.and_then(|value| Some((value.clone(), serde_json::from_value(value).ok()?)));
    parsed.ok_or(ClientError::NoStreamServer("description of a subscription"))
}

/// Fetches a subscription.
pub(super) async fn get(client: &ApiClient, id: &str) -> Result<(Value, Subscription), ClientError> {
    request_json(client, client.subscription(Method::GET, &[id])).await
}

/// Fetches a subscription as the clients of its root see it.
pub(super) async fn get_in_root(client: &ApiClient, id: &str) -> Result<Subscription, ClientError> {
    let request = client.subscription_in_root(Method::GET, id, None);
    Ok(request_json(client, request).await?.1)
}

/// Creates or confirms a subscription as a client of its root.
pub(super) async fn put_in_root(client: &ApiClient, id: &str, settings: &Value) -> Result<Subscription, ClientError> {
    let request = client.subscription_in_root(Method::PUT, id, None);
    Ok(request_json(client, with_body(request, settings)).await?.1)
}
