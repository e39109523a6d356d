//! The JSON that clients and receivers get.

use std::cmp::Reverse;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, Value, json};
use weir_protocol::{Offset, StreamName, Timestamp};

use crate::error::{Code, Refusal};
use crate::limits::MAX_TOLD;
use crate::state::{Answer, Linked, Owner, Subscription, Wake};

/// A stream's name in bodies: its URL path relative to the base URL.
fn path(stream: &str) -> String {
    StreamName::new(stream).map_or_else(|_| stream.to_owned(), |name| name.to_url_path())
}

/// A linked stream's name, in the client's spelling if that is a valid URL path.
fn linked_path(subscription: &Subscription, stream: &str) -> String {
    let link = subscription.links.get(stream);
    let spelling = link.and_then(|link| link.spelling.clone());
    spelling.unwrap_or_else(|| path(stream))
}

fn offset(position: u64) -> String {
    Offset::new(position).unwrap_or(Offset::MAX).to_string()
}

fn link_type(link: &Linked) -> &'static str {
    if link.explicit { "explicit" } else { "glob" }
}

fn with_trimmed_bytes(mut fields: Value, link: &Linked) -> Value {
    if link.trimmed_bytes > 0 {
        fields["trimmed_bytes"] = json!(link.trimmed_bytes);
    }
    fields
}

/// The subscription as clients see it, with at most `max_streams` streams, and with the times that `time_of_day` can convert from
/// the steady clock. `key_id` names the key that signs its webhooks.
#[must_use]
pub fn described(
    subscription: &Subscription,
    key_id: &str,
    max_streams: usize,
    time_of_day: impl Fn(u64) -> Option<Timestamp>,
) -> Value {
    let Subscription {
        id, config, base_url, ..
    } = subscription;
    let links = most_pending(subscription, max_streams.min(MAX_TOLD));
    let more = subscription.link_count() - links.len();
    let streams = links.into_iter().map(|(stream, link)| {
        let mut fields = json!({
            "path": linked_path(subscription, stream),
            "link_type": link_type(link),
            "acked_offset": link.acked_offset(),
            "pending_bytes": link.pending_bytes(),
        });
        if link.seen.exists() {
            fields["tail_offset"] = json!(offset(link.seen.tail));
        }
        with_trimmed_bytes(fields, link)
    });
    let mut fields = Map::new();
    let mut put = |name: &str, value: Value| {
        fields.insert(name.to_owned(), value);
    };
    put("id", json!(id));
    put("subscription_id", json!(id));
    put("type", json!(if config.is_webhook() { "webhook" } else { "pull-wake" }));
    if let Some(pattern) = &config.pattern {
        put("pattern", json!(pattern));
    }
    put("streams", streams.collect());
    if let Some(url) = &config.webhook_url {
        let jwks_url = format!("{base_url}/__ds/jwks.json");
        let signing = json!({"alg": "ed25519", "kid": key_id, "jwks_url": jwks_url});
        let mut webhook = json!({"url": url, "signing": signing});
        if let Some(headers) = &config.webhook_headers {
            webhook["header_names"] = headers.iter().map(|(name, _)| name).collect();
        }
        put("webhook", webhook);
    }
    if let Some(stream) = &config.wake_stream {
        put("wake_stream", json!(path(stream)));
    }
    put("lease_ttl_ms", json!(config.lease_ttl_ms));
    put(
        "created_at",
        json!(Timestamp::from_millis(subscription.created_at).to_rfc3339()),
    );
    put(
        "status",
        json!(if subscription.failures > 0 { "failed" } else { "active" }),
    );
    if let Some(description) = &config.description {
        put("description", json!(description));
    }
    if more > 0 {
        put("more_streams", json!(more));
    }
    put_totals(subscription, &mut put);
    put_extensions(subscription, |steady| Some(time_of_day(steady?)?.to_rfc3339()), put);
    Value::Object(fields)
}

/// All links by name, or if they are more than `limit`, those that lag most.
fn most_pending(subscription: &Subscription, limit: usize) -> Vec<(&String, &Linked)> {
    let mut links: Vec<_> = subscription.links.iter().collect();
    if links.len() > limit {
        links.sort_by_key(|(_, link)| Reverse(link.pending_bytes()));
        links.truncate(limit);
    }
    links
}

/// The totals of the links that were loaded. [`crate::api::SubscriptionApi::pending`] has those of all.
fn put_totals(subscription: &Subscription, mut put: impl FnMut(&str, Value)) {
    let pending = || subscription.links.values().filter(|link| link.is_pending());
    put("linked_streams", json!(subscription.link_count()));
    put("pending_streams", json!(pending().count()));
    put(
        "pending_bytes",
        json!(pending().map(Linked::pending_bytes).sum::<u64>()),
    );
}

/// Adds the fields of a description that the protocol does not have.
fn put_extensions(
    subscription: &Subscription,
    time: impl Fn(Option<u64>) -> Option<String>,
    mut put: impl FnMut(&str, Value),
) {
    if subscription.is_pending_only() {
        put("pending_only", json!(true));
    }
    if let Some(limit) = subscription.wake_limit {
        put("wake_limit", json!(MAX_TOLD.min(limit as usize)));
    }
    if !subscription.warnings.is_empty() {
        put("warnings", json!(subscription.warnings));
    }
    put("condition", json!(subscription.condition().name()));
    if let Some(wake) = &subscription.wake {
        let mut fields =
            json!({"stream": linked_path(subscription, &wake.stream), "generation": subscription.generation});
        if let Some(holder) = &wake.holder {
            fields["holder"] = json!(holder);
        }
        if let Some(at) = time(wake.lease_until) {
            fields["lease_expires_at"] = json!(at);
        }
        put("wake", fields);
    }
    if subscription.failures > 0 {
        let failures = subscription.failures;
        let last_failure = &subscription.last_failure;
        let mut fields = json!({"failures": failures, "last_failure": last_failure});
        if let Some(at) = time(subscription.wake.as_ref().and_then(|wake| wake.deliver_at)) {
            fields["next_attempt_at"] = json!(at);
        }
        put("delivery", fields);
    }
    if let Some(answer) = &subscription.last_answer {
        put("last_answer", answered(answer));
    }
    if let Some(Owner { token, subject }) = &subscription.owner {
        let (kind, name) = match token {
            Some(token) => ("token", Some(token)),
            None => ("subject", subject.as_ref()),
        };
        put("created_by", json!({ kind: name }));
    }
    if let Some(reason) = &subscription.suspended {
        put("suspended", json!(reason));
    }
    if subscription.is_full || (subscription.catches_up && subscription.match_at.is_some()) {
        put("streams_left_out", json!(true));
    }
}

/// A receiver's response to a webhook.
#[must_use]
pub fn answered(Answer { status, at, failure }: &Answer) -> Value {
    let mut fields = json!({"at": Timestamp::from_millis(*at).to_rfc3339()});
    if *status > 0 {
        fields["status"] = json!(status);
    }
    if !failure.is_empty() {
        fields["failure"] = json!(failure);
    }
    fields
}

/// The streams of a wake, each with the tail that `tail` returns. Above the limit, those without pending data are
/// omitted.
fn streams(subscription: &Subscription, mut tail: impl FnMut(&Linked) -> Option<u64>) -> Value {
    let links = subscription.links.iter();
    let links = links.filter_map(|(stream, link)| Some((stream, link, tail(link)?.max(link.position()))));
    let links: Vec<_> = links.collect();
    let has_pending = |(_, link, tail): &(&String, &Linked, u64)| *tail > link.position();
    let limit = if subscription.is_pending_only() { 0 } else { MAX_TOLD };
    let mut room = limit.saturating_sub(links.iter().filter(|link| has_pending(link)).count());
    let is_listed = |link: &(&String, &Linked, u64)| {
        let is_listed = has_pending(link) || room > 0;
        if is_listed && !has_pending(link) {
            room -= 1;
        }
        is_listed
    };
    let line = |(stream, link, tail): (&String, &Linked, u64)| {
        let fields = json!({
            "path": linked_path(subscription, stream),
            "link_type": link_type(link),
            "acked_offset": link.acked_offset(),
            "tail_offset": offset(tail),
            "has_pending": tail > link.position(),
        });
        with_trimmed_bytes(fields, link)
    };
    links.into_iter().filter(is_listed).map(line).collect()
}

/// The body of a webhook: the same for all attempts to deliver one wake.
#[must_use]
pub fn webhook_body(subscription: &Subscription, wake: &Wake, token: &str) -> Value {
    let root = crate::Root::of_id(&subscription.id);
    let subscription = &*subscription.relative();
    let id = utf8_percent_encode(&subscription.id, ESCAPED_IN_SEGMENT);
    let mut body = json!({
        "subscription_id": subscription.id,
        "wake_id": wake.id,
        "generation": subscription.generation,
        "streams": streams(subscription, |link| link.sent),
        "callback_url": format!("{}/__ds/subscriptions/{id}/callback", subscription.base_url),
        "callback_token": token,
    });
    // All roots share the signing keys, and their ids may be equal.
    if let Some((root, _)) = root {
        body["root"] = json!(root.path().as_str());
    }
    body
}

/// The response to a claim.
#[must_use]
pub fn claimed(subscription: &Subscription, wake: &Wake, token: &str) -> Value {
    let subscription = &*subscription.relative();
    let mut room = MAX_TOLD;
    // The remaining streams go into the next wake.
    let tail = |link: &Linked| {
        if link.is_pending() {
            room = room.checked_sub(1)?;
        }
        Some(if link.seen.gone {
            link.position()
        } else {
            link.seen.tail
        })
    };
    json!({
        "wake_id": wake.id,
        "generation": subscription.generation,
        "token": token,
        "streams": streams(subscription, tail),
        "lease_ttl_ms": subscription.config.lease_ttl_ms,
    })
}

/// The event for the wake stream.
#[must_use]
pub fn event(subscription: &Subscription, wake: &Wake, now: Timestamp) -> Value {
    let stream = subscription.relative_name(&wake.stream);
    let subscription = &*subscription.relative();
    json!({
        "type": "wake",
        "subscription_id": subscription.id,
        "stream": linked_path(subscription, &stream),
        "generation": subscription.generation,
        "ts": now.as_millis(),
    })
}

/// The error envelope of the control paths.
#[must_use]
pub fn refused(refusal: &Refusal) -> Value {
    let mut error = json!({"code": refusal.code.name(), "message": crate::wording::message(refusal)});
    if let (Code::AlreadyClaimed, Some((holder, generation))) = (refusal.code, &refusal.holder) {
        error["current_holder"] = json!(holder);
        error["generation"] = json!(generation);
    }
    json!({ "error": error })
}

/// What JavaScript's `encodeURIComponent` escapes.
const ESCAPED_IN_SEGMENT: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'!')
    .remove(b'~')
    .remove(b'*')
    .remove(b'\'')
    .remove(b'(')
    .remove(b')');
