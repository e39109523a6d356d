//! `weir subscription show`.

use std::time::Duration;

use weir_auth::secret::Redacted;
use weir_server::text;
use weir_subscription::json::{Link, Subscription};

use super::api::{self, shown};
use crate::client::{ApiClient, ClientError, report};
use crate::format::{count, duration, size, table};

pub(super) async fn run(client: &ApiClient, id: &str, json: bool) -> Result<(), ClientError> {
    let (value, subscription) = api::get(client, id).await?;
    report(json, &value, &text::shown_lines(&describe(&subscription)))
}

fn describe(subscription: &Subscription) -> String {
    let destination = match (&subscription.webhook, &subscription.wake_stream) {
        (Some(webhook), _) => Some(format!("posted to {}", Redacted::new(&webhook.url))),
        (None, stream) => stream.as_ref().map(|stream| format!("announced in {}", shown(stream))),
    };
    let wake = subscription.wake.as_ref().map(|wake| {
        let holder = wake.holder.as_ref().map(|holder| format!(", held by {holder}"));
        let number = wake.generation;
        let cause = shown(&wake.stream);
        format!("{number}, caused by {cause}{}", holder.unwrap_or_default())
    });
    let behind = format!(
        "{} in {} of {}",
        size(subscription.pending_bytes),
        subscription.pending_streams,
        count(api::linked_streams(subscription) as u64, "stream")
    );
    let left_out = "some streams that match the pattern, because there are too many";
    let lease = Duration::from_millis(subscription.lease_ttl_ms);
    let headers = subscription
        .webhook
        .as_ref()
        .and_then(|webhook| webhook.header_names.as_ref());
    let wake_contents = match subscription.wake_limit {
        Some(limit) => Some(format!(
            "up to {limit} pending streams, since the receiver responded with 413"
        )),
        None => subscription.pending_only.then(|| "pending streams only".to_owned()),
    };
    let missed = |streams| {
        format!(
            "{} lost messages before they were acknowledged",
            count(streams, "stream")
        )
    };
    let fields = [
        ("id", Some(subscription.id.clone())),
        ("description", subscription.description.clone()),
        ("type", Some(subscription.kind.clone())),
        ("wakes are", destination),
        ("headers", headers.map(|names| names.join(", "))),
        ("wakes name", wake_contents),
        ("pattern", subscription.pattern.clone()),
        ("lease", Some(duration(lease))),
        ("created", Some(subscription.created_at.clone())),
        ("created by", api::created_by(subscription)),
        ("suspended", subscription.suspended.clone()),
        ("condition", Some(api::condition(subscription).to_owned())),
        ("delivery", api::delivery_failure(subscription)),
        ("last response", api::last_response(subscription)),
        ("wake", wake),
        ("behind", Some(behind)),
        (
            "failing",
            subscription
                .failing_streams
                .filter(|streams| *streams > 0)
                .map(|streams| count(streams, "stream")),
        ),
        ("missed", subscription.missed_streams.map(missed)),
        ("left out", subscription.streams_left_out.then(|| left_out.to_owned())),
    ];
    let lines = fields
        .iter()
        .filter_map(|(name, value)| Some(format!("{name:<13} {}", value.as_ref()?)));
    let mut text = lines.collect::<Vec<_>>().join("\n");
    if !subscription.streams.is_empty() {
        let is_worker = subscription.kind == "worker";
        let rows = Vec::from_iter(subscription.streams.iter().map(|link| row(link, is_worker)));
        text += "\n\n";
        let second = if is_worker { "WORKER" } else { "LINK" };
        text += &table(["STREAM", second, "ACKNOWLEDGED", "TAIL", "BEHIND"], &rows);
    }
    // They come last, so that they stay in view after a long list.
    let failing = Vec::from_iter(subscription.streams.iter().filter_map(failure_row));
    if !failing.is_empty() {
        text += "\n\n";
        text += &table(
            ["FAILING", "AFTER OFFSET", "ATTEMPTS", "NEXT ATTEMPT", "ERROR"],
            &failing,
        );
    }
    text
}

fn failure_row(link: &Link) -> Option<[String; 5]> {
    let failure = link.failure.as_ref()?;
    Some([
        shown(&link.path),
        link.acked_offset.clone(),
        failure.attempts.to_string(),
        failure.next_attempt_at.clone().unwrap_or_else(|| "running".to_owned()),
        text::shown(&failure.error).into_owned(),
    ])
}

fn row(link: &Link, is_worker: bool) -> [String; 5] {
    let holder = text::shown(link.holder.as_deref().unwrap_or("-")).into_owned();
    [
        shown(&link.path),
        if is_worker { holder } else { link.link_type.clone() },
        link.acked_offset.clone(),
        link.tail_offset.clone().unwrap_or_default(),
        size(link.pending_bytes.unwrap_or(0)),
    ]
}
