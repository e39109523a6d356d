//! The exact bytes of responses, and that the server understands every field of the requests' types.

use std::collections::BTreeMap;

use serde::Serialize;
use weir_protocol::{Offset, StreamName, Timestamp};
use weir_subscription::{
    Acknowledgement, Answer, Code, Config, Headers, Linked, Owner, Refusal, StreamPosition, Subscription, Update, Wake,
    claimed, described, event, json, parse_claim, parse_streams, refused, webhook_body,
};

fn text(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap()
}

fn headers() -> Headers {
    let mut headers = Headers::default();
    headers.insert("x-key", "secret").unwrap();
    headers
}

/// Has every optional field.
fn subscription() -> Subscription {
    let link = Linked {
        explicit: true,
        cursor: Some(2),
        seen: StreamPosition {
            incarnation: 1,
            tail: 5,
            ..StreamPosition::default()
        },
        sent: Some(4),
        trimmed_bytes: 1,
        ..Linked::default()
    };
    Subscription {
        id: "r//a b".to_owned(),
        config: Config {
            pattern: Some("r/*".to_owned()),
            webhook_url: Some("u".to_owned()),
            webhook_headers: Some(headers()),
            wake_stream: Some("r/w".to_owned()),
            lease_ttl_ms: 1000,
            description: Some("d".to_owned()),
            pending_only: true,
            ..Config::default()
        },
        base_url: "b".to_owned(),
        generation: 7,
        wake: Some(Wake {
            id: "w".to_owned(),
            stream: "r/s".to_owned(),
            deliver_at: Some(1),
            lease_until: Some(2),
            holder: Some("h".to_owned()),
            ..Wake::default()
        }),
        failures: 3,
        last_failure: "f".to_owned(),
        links: BTreeMap::from([("r/s".to_owned(), link)]),
        links_apart: 2,
        last_answer: Some(Answer {
            status: 500,
            at: 3,
            failure: "f".to_owned(),
        }),
        owner: Some(Owner::default()),
        is_full: true,
        suspended: Some("s".to_owned()),
        wake_limit: Some(4),
        warnings: vec!["w".to_owned()],
        ..Subscription::default()
    }
}

#[test]
fn description_keeps_its_bytes() {
    let expected = concat!(
        r#"{"condition":"awake","created_at":"1970-01-01T00:00:00.000Z","created_by":{"subject":null},"#,
        r#""delivery":{"failures":3,"last_failure":"f","next_attempt_at":"1970-01-01T00:00:00.001Z"},"#,
        r#""description":"d","id":"r//a b","last_answer":{"at":"1970-01-01T00:00:00.003Z","failure":"f","status":500},"#,
        r#""lease_ttl_ms":1000,"linked_streams":3,"more_streams":2,"pattern":"r/*","pending_bytes":3,"#,
        r#""pending_only":true,"pending_streams":1,"status":"failed","#,
        r#""streams":[{"acked_offset":"0000000000000000_0000000000000002","link_type":"explicit","path":"r/s","#,
        r#""pending_bytes":3,"tail_offset":"0000000000000000_0000000000000005","trimmed_bytes":1}],"#,
        r#""streams_left_out":true,"subscription_id":"r//a b","suspended":"s","type":"webhook","#,
        r#""wake":{"generation":7,"holder":"h","lease_expires_at":"1970-01-01T00:00:00.002Z","stream":"r/s"},"#,
        r#""wake_limit":4,"wake_stream":"r/w","warnings":["w"],"webhook":{"header_names":["x-key"],"#,
        r#""signing":{"alg":"ed25519","jwks_url":"b/__ds/jwks.json","kid":"k"},"url":"u"}}"#,
    );
    let time_of_day = |at| Some(Timestamp::from_millis(at));
    assert_eq!(text(&described(&subscription(), "k", 10, time_of_day)), expected);
}

#[test]
fn wakes_keep_their_bytes() {
    let subscription = subscription();
    let wake = subscription.wake.as_ref().unwrap();
    let webhook = concat!(
        r#"{"callback_token":"t","callback_url":"b/r/__ds/subscriptions/a%20b/callback","generation":7,"root":"r","#,
        r#""streams":[{"acked_offset":"0000000000000000_0000000000000002","has_pending":true,"link_type":"explicit","#,
        r#""path":"s","tail_offset":"0000000000000000_0000000000000004","trimmed_bytes":1}],"#,
        r#""subscription_id":"a b","wake_id":"w"}"#,
    );
    assert_eq!(text(&webhook_body(&subscription, wake, "t")), webhook);
    let claim = concat!(
        r#"{"generation":7,"lease_ttl_ms":1000,"#,
        r#""streams":[{"acked_offset":"0000000000000000_0000000000000002","has_pending":true,"link_type":"explicit","#,
        r#""path":"s","tail_offset":"0000000000000000_0000000000000005","trimmed_bytes":1}],"token":"t","wake_id":"w"}"#,
    );
    assert_eq!(text(&claimed(&subscription, wake, "t")), claim);
    assert_eq!(
        text(&event(&subscription, wake, Timestamp::from_millis(9))),
        r#"{"generation":7,"stream":"s","subscription_id":"a b","ts":9,"type":"wake"}"#
    );
}

#[test]
fn only_a_refused_claim_names_the_holder() {
    let refusal = |code| Refusal {
        holder: Some(("h".to_owned(), 7)),
        ..Refusal::new(code, "m")
    };
    assert_eq!(
        text(&refused(&refusal(Code::AlreadyClaimed))),
        r#"{"error":{"code":"ALREADY_CLAIMED","current_holder":"h","generation":7,"message":"m"}}"#
    );
    assert_eq!(
        text(&refused(&refusal(Code::Fenced))),
        r#"{"error":{"code":"FENCED","message":"m"}}"#
    );
}

#[test]
fn every_field_of_a_subscription_is_understood() {
    let sent_headers = Some(BTreeMap::from([("x-key".to_owned(), "secret".to_owned())]));
    let request = json::SubscriptionRequest {
        kind: "webhook".to_owned(),
        pattern: Some("r/*".to_owned()),
        streams: vec!["s".to_owned()],
        webhook: Some(json::WebhookRequest {
            url: "u".to_owned(),
            headers: sent_headers.clone(),
        }),
        wake_stream: Some("r/w".to_owned()),
        lease_ttl_ms: Some(1000),
        pending_only: true,
        start: Some("beginning".to_owned()),
        description: Some("d".to_owned()),
    };
    let mut config = Config::parse(text(&request).as_bytes()).unwrap();
    assert_eq!(
        config.lints.take().unwrap().into_warnings(),
        ["wake_stream is not used: a webhook subscription appends nothing to it"]
    );
    let streams = request.streams;
    assert_eq!(
        config,
        Config {
            streams,
            from_start: true,
            ..subscription().config
        }
    );

    let request = json::UpdateRequest {
        webhook: Some(json::WebhookUpdate {
            url: Some("u".to_owned()),
            headers: sent_headers,
        }),
        pending_only: Some(false),
    };
    let update = Update::parse(text(&request).as_bytes()).unwrap();
    assert_eq!(update.webhook_url.as_deref(), Some("u"));
    assert_eq!(update.webhook_headers, Some(headers()));
    assert_eq!(update.pending_only, Some(false));

    let streams = vec!["s".to_owned()];
    let linked = parse_streams(text(&json::LinkRequest { streams }).as_bytes()).unwrap();
    assert_eq!(linked.streams, ["s"]);
}

#[test]
fn every_field_of_a_worker_is_understood() {
    let worker = "me".to_owned();
    assert_eq!(
        parse_claim(text(&json::ClaimRequest { worker }).as_bytes()).unwrap(),
        "me"
    );
    let offset = Offset::new(5).unwrap();
    let request = json::Acknowledgement {
        wake_id: "w".to_owned(),
        generation: 7,
        acks: vec![json::Ack {
            stream: "s".to_owned(),
            offset: offset.to_string(),
        }],
        done: true,
    };
    let expected = Acknowledgement {
        wake_id: "w".to_owned(),
        generation: 7,
        acks: vec![(StreamName::new("s").unwrap(), offset)],
        done: true,
    };
    assert_eq!(Acknowledgement::parse(text(&request).as_bytes()).unwrap(), expected);
}
