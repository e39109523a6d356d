//! Converts the state of a subscription to the JSON that clients and receivers get.

use std::cmp::Reverse;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use weir_protocol::{Incarnation, StreamName, Timestamp};

use crate::error::{Code, Refusal};
use crate::json;
use crate::limits::MAX_TOLD;
use crate::state::{Answer, Linked, Owner, Subscription, Wake};

/// What JavaScript's `encodeURIComponent` escapes.
const URI_COMPONENT: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'!')
    .remove(b'~')
    .remove(b'*')
    .remove(b'\'')
    .remove(b'(')
    .remove(b')');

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

/// The fields that a link has in both descriptions and wakes.
fn linked(subscription: &Subscription, stream: &str, link: &Linked) -> json::Link {
    json::Link {
        acked_offset: link.acked_offset(),
        failure: None,
        has_pending: None,
        holder: None,
        link_type: if link.explicit { "explicit" } else { "glob" }.to_owned(),
        path: linked_path(subscription, stream),
        pending_bytes: None,
        tail_offset: None,
        trimmed_bytes: (link.trimmed_bytes > 0).then_some(link.trimmed_bytes),
    }
}

/// The subscription as it is described to clients, with at most `max_streams` streams, and with the times that `time_of_day`
/// can convert from the steady clock. `key_id` names the key that signs its webhooks.
///
/// The totals are those of the links that were loaded. [`crate::api::SubscriptionApi::pending`] has those of all.
#[must_use]
pub fn described(
    subscription: &Subscription,
    key_id: &str,
    max_streams: usize,
    time_of_day: impl Fn(u64) -> Option<Timestamp>,
) -> json::Subscription {
    let Subscription { id, config, wake, .. } = subscription;
    let time = |steady: Option<u64>| Some(time_of_day(steady?)?.to_rfc3339());
    let links = most_pending(subscription, max_streams.min(MAX_TOLD));
    let more = subscription.link_count() - links.len();
    let streams = links.into_iter().map(|(stream, link)| json::Link {
        failure: link.work.as_ref().and_then(|work| {
            Some(json::Failure {
                attempts: work.attempts,
                error: work.error.clone()?,
                next_attempt_at: if work.lease.is_some() {
                    None
                } else {
                    time(work.ready_at)
                },
            })
        }),
        holder: link
            .work
            .as_ref()
            .and_then(|work| Some(work.lease.as_ref()?.holder.clone())),
        pending_bytes: Some(link.pending_bytes()),
        tail_offset: link.seen.exists().then(|| link.seen.offset(link.seen.tail)),
        ..linked(subscription, stream, link)
    });
    let pending = || subscription.links.values().filter(|link| link.is_pending());
    let is_failing = subscription.failures > 0;
    json::Subscription {
        condition: subscription.condition().name().to_owned(),
        created_at: Timestamp::from_millis(subscription.created_at).to_rfc3339(),
        created_by: subscription.owner.as_ref().map(creator),
        delivery: is_failing.then(|| json::FailedDelivery {
            failures: subscription.failures,
            last_failure: subscription.last_failure.clone(),
            next_attempt_at: time(subscription.deliver_at()),
        }),
        description: config.description.clone(),
        failing_streams: subscription.queue.map(|queue| queue.failing_streams),
        id: id.clone(),
        last_answer: subscription.last_answer.as_ref().map(answered),
        lease_ttl_ms: config.lease_ttl_ms,
        linked_streams: subscription.link_count(),
        missed_streams: (subscription.missed_streams > 0).then_some(subscription.missed_streams),
        more_streams: (more > 0).then_some(more),
        pattern: config.pattern.clone(),
        pending_bytes: pending().map(Linked::pending_bytes).sum(),
        pending_only: subscription.is_pending_only(),
        pending_streams: pending().count() as u64,
        start: config.from_start.then(|| "beginning".to_owned()),
        status: if is_failing { "failed" } else { "active" }.to_owned(),
        streams: streams.collect(),
        streams_left_out: subscription.is_full || (subscription.catches_up && subscription.match_at.is_some()),
        subscription_id: id.clone(),
        suspended: subscription.suspended.clone(),
        kind: config.kind().to_owned(),
        wake: wake.as_ref().map(|wake| json::CurrentWake {
            generation: subscription.generation,
            holder: wake.holder.clone(),
            lease_expires_at: time(wake.lease_until),
            stream: linked_path(subscription, &wake.stream),
        }),
        wake_limit: subscription.wake_limit.map(|limit| MAX_TOLD.min(limit as usize)),
        wake_stream: config.wake_stream.as_deref().map(path),
        warnings: subscription.warnings.clone(),
        webhook: webhook(subscription, key_id),
    }
}

/// All links by name, or if they are more than `limit`, those that fail and those that lag most.
fn most_pending(subscription: &Subscription, limit: usize) -> Vec<(&String, &Linked)> {
    let mut links: Vec<_> = subscription.links.iter().collect();
    if links.len() > limit {
        links.sort_by_key(|(_, link)| Reverse((link.is_failing(), link.pending_bytes())));
        links.truncate(limit);
    }
    links
}

fn creator(owner: &Owner) -> json::Creator {
    let expires_at = owner
        .expires_at
        .map(|seconds| Timestamp::from_millis(0).plus_seconds(seconds));
    json::Creator {
        expires_at: expires_at.map(Timestamp::to_rfc3339),
        subject: owner.token.is_none().then(|| owner.subject.clone()),
        token: owner.token.clone(),
    }
}

fn webhook(Subscription { config, base_url, .. }: &Subscription, key_id: &str) -> Option<json::Webhook> {
    let url = config.webhook_url.clone()?;
    let headers = config.webhook_headers.as_ref();
    Some(json::Webhook {
        header_names: headers.map(|headers| headers.iter().map(|(name, _)| name.to_owned()).collect()),
        signing: json::Signing {
            alg: "ed25519",
            jwks_url: format!("{base_url}/__ds/jwks.json"),
            kid: key_id.to_owned(),
        },
        url,
    })
}

/// A receiver's response to a webhook.
#[must_use]
pub fn answered(Answer { status, at, failure }: &Answer) -> json::Answer {
    json::Answer {
        at: Timestamp::from_millis(*at).to_rfc3339(),
        failure: (!failure.is_empty()).then(|| failure.clone()),
        status: (*status > 0).then_some(*status),
    }
}

/// The streams of a wake, each with the tail that `tail` returns. Above the limit, those without pending data are
/// omitted.
fn streams(subscription: &Subscription, mut tail: impl FnMut(&Linked) -> Option<u64>) -> Vec<json::Link> {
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
    let line = |(stream, link, tail): (&String, &Linked, u64)| json::Link {
        has_pending: Some(tail > link.position()),
        tail_offset: Some(link.seen.offset(tail)),
        ..linked(subscription, stream, link)
    };
    links.into_iter().filter(is_listed).map(line).collect()
}

/// The body of a webhook: the same for all attempts to deliver one wake.
#[must_use]
pub fn webhook_body(subscription: &Subscription, wake: &Wake, token: &str) -> json::Wake {
    let root = crate::Root::of_id(&subscription.id);
    let subscription = &*subscription.relative();
    let id = utf8_percent_encode(&subscription.id, URI_COMPONENT);
    json::Wake {
        callback_token: token.to_owned(),
        callback_url: format!("{}/__ds/subscriptions/{id}/callback", subscription.base_url),
        generation: subscription.generation,
        // All roots share the signing keys, and their ids may be equal.
        root: root.map(|(root, _)| root.path().as_str().to_owned()),
        streams: streams(subscription, |link| link.sent),
        subscription_id: subscription.id.clone(),
        wake_id: wake.id.clone(),
    }
}

/// The response to a claim.
#[must_use]
pub fn claimed(subscription: &Subscription, wake: &Wake, token: &str) -> json::Claim {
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
    json::Claim {
        generation: subscription.generation,
        lease_ttl_ms: subscription.config.lease_ttl_ms,
        streams: streams(subscription, tail),
        token: token.to_owned(),
        wake_id: wake.id.clone(),
    }
}

/// The response to a take.
#[must_use]
pub fn taken(subscription: &Subscription) -> json::Taken {
    let stream = |(stream, link): (&String, &Linked)| {
        let work = link.work.as_ref()?;
        let lease = work.lease.as_ref()?;
        let incarnation = link.seen.details.map(|details| Incarnation {
            id: link.seen.incarnation,
            created_at: Timestamp::from_millis(details.created_at),
        });
        Some(json::TakenStream {
            attempt: work.attempts,
            closed: link.seen.gone && link.has_unhandled_close(),
            deleted: link.seen.gone,
            epoch: lease.epoch,
            incarnation: incarnation.map(|incarnation| incarnation.to_string()),
            missed: lease.has_missed,
            offset: link.seen.offset(link.resumes_at()),
            path: path(&subscription.relative_name(stream)),
        })
    };
    json::Taken {
        fence: format!("worker/{}", path(&subscription.id)),
        idle: subscription.watches_all() && subscription.queue.is_some_and(|queue| queue.ready_at.is_none()),
        lease_ttl_ms: subscription.config.lease_ttl_ms,
        streams: subscription.links.iter().filter_map(stream).collect(),
    }
}

/// The response to a report to the subscription `id`.
#[must_use]
pub fn reported(id: &str, lost: &[String]) -> json::Reported {
    let root = crate::Root::of_id(id).map(|(root, _)| root);
    let relative = |stream: &String| {
        root.as_ref()
            .map_or_else(|| path(stream), |root| path(&root.relative(stream)))
    };
    json::Reported {
        lost: lost.iter().map(relative).collect(),
    }
}

/// The event for the wake stream.
#[must_use]
pub fn event(subscription: &Subscription, wake: &Wake, now: Timestamp) -> json::WakeEvent {
    let stream = subscription.relative_name(&wake.stream);
    let subscription = &*subscription.relative();
    json::WakeEvent {
        generation: subscription.generation,
        stream: linked_path(subscription, &stream),
        subscription_id: subscription.id.clone(),
        ts: now.as_millis(),
        kind: "wake",
    }
}

/// The error envelope of the control paths.
#[must_use]
pub fn refused(refusal: &Refusal) -> json::ErrorEnvelope {
    let (current_holder, generation) = if refusal.code == Code::AlreadyClaimed {
        refusal.holder.clone().unzip()
    } else {
        (None, None)
    };
    json::ErrorEnvelope {
        error: json::Error {
            code: refusal.code.name().to_owned(),
            current_holder,
            generation,
            message: crate::wording::message(refusal),
        },
    }
}
