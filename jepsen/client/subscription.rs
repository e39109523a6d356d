//! Requests to the control paths of subscriptions.

use bytes::Bytes;
use http::{Method, Request};
use serde_json::{Value, json};
use weir_protocol::Offset;

use super::http::Http;
use super::perform::{answer, request, written};
use crate::history::{Ack, Answer, Failure, Link, Op, Told};

/// The wake stream of a pull subscription.
pub(super) fn wake_stream(subscription: &str) -> String {
    format!("wakes/{subscription}")
}

/// Performs an operation on a subscription.
///
/// # Errors
/// As `perform::perform`.
pub(super) async fn perform(http: &mut Http, op: &Op) -> Result<Answer, Failure> {
    match op {
        Op::Subscribe {
            subscription,
            pattern,
            streams,
            webhook,
            lease_ms,
        } => {
            let mut body = json!({"lease_ttl_ms": lease_ms, "pattern": pattern, "streams": streams});
            match webhook {
                Some(url) => {
                    body["type"] = json!("webhook");
                    body["webhook"] = json!({ "url": url });
                }
                None => {
                    let stream = wake_stream(subscription);
                    let create = request(Method::PUT, &stream, "").header("content-type", "application/json");
                    answer(http, create, Bytes::new()).await?;
                    body["type"] = json!("pull-wake");
                    body["wake_stream"] = json!(stream);
                }
            }
            send(http, Method::PUT, subscription, "", "", &body).await
        }
        Op::Inspect { subscription } => send(http, Method::GET, subscription, "", "", &Value::Null).await,
        Op::Claim { subscription } => {
            let body = json!({"worker": "worker"});
            send(http, Method::POST, subscription, "/claim", "", &body).await
        }
        Op::Acknowledge {
            subscription,
            generation,
            wake,
            acks,
            done,
            callback,
            token,
        } => {
            let ack = |ack: &Ack| json!({"stream": ack.stream, "offset": http.tags.offset(&ack.stream, ack.position)});
            let acks: Vec<Value> = acks.iter().map(ack).collect();
            let body = json!({"wake_id": wake, "generation": generation, "acks": acks, "done": done});
            let path = if *callback { "/callback" } else { "/ack" };
            send(http, Method::POST, subscription, path, token, &body).await
        }
        Op::Release {
            subscription,
            generation,
            wake,
            token,
        } => {
            let body = json!({"wake_id": wake, "generation": generation});
            send(http, Method::POST, subscription, "/release", token, &body).await
        }
        Op::Events { subscription, from } => {
            let query = format!("?offset={}", http.tags.start(&wake_stream(subscription), *from));
            let whole = answer(
                http,
                request(Method::GET, &wake_stream(subscription), &query),
                Bytes::new(),
            )
            .await?;
            let events: Vec<Value> = serde_json::from_slice(&whole.body).unwrap_or_default();
            let generations = events.iter().filter_map(|event| event["generation"].as_u64());
            let told = Told {
                events: generations.collect(),
                ..Told::default()
            };
            let mut answer = written(&whole);
            answer.garbage += (events.len() - told.events.len()) as u64;
            answer.told = Some(told);
            Ok(answer)
        }
        // All others concern a stream, and nobody sends a webhook to a node.
        _ => Err(Failure::transport("not-a-request-of-a-subscription")),
    }
}

async fn send(
    http: &mut Http,
    method: Method,
    subscription: &str,
    path: &str,
    token: &str,
    body: &Value,
) -> Result<Answer, Failure> {
    let mut request = Request::builder()
        .method(method)
        .uri(format!("/v1/stream/__ds/subscriptions/{subscription}{path}"))
        .header("host", "weir")
        .header("content-type", "application/json");
    if !token.is_empty() {
        request = request.header("authorization", format!("Bearer {token}"));
    }
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    let whole = answer(http, request, body.into()).await?;
    let body: Value = serde_json::from_slice(&whole.body).unwrap_or_default();
    let told = told(&body);
    Ok(Answer {
        garbage: u64::from(told.is_none()),
        told,
        ..written(&whole)
    })
}

/// What a response or a webhook says. `None` if some of it is none of the protocol's.
pub(crate) fn told(body: &Value) -> Option<Told> {
    let streams = body["streams"].as_array().map_or(&[][..], Vec::as_slice);
    let text = |name: &str| body[name].as_str().unwrap_or_default().to_owned();
    let tokens = [text("token"), text("callback_token")];
    Some(Told {
        generation: body["generation"].as_u64().unwrap_or_default(),
        wake: text("wake_id"),
        links: streams.iter().map(link).collect::<Option<_>>()?,
        token: tokens.concat(),
        ..Told::default()
    })
}

fn link(stream: &Value) -> Option<Link> {
    let position = |text: &str| match text {
        "-1" => Some(0),
        text => Offset::parse(text).ok().map(|offset| offset.position()),
    };
    Some(Link {
        stream: stream["path"].as_str()?.to_owned(),
        acked: position(stream["acked_offset"].as_str()?)?,
        tail: match stream["tail_offset"].as_str() {
            Some(text) => Some(position(text)?),
            None => None,
        },
    })
}
