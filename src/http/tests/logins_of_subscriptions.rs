//! Logins on the paths of subscriptions.

use async_trait::async_trait;
use serde_json::{Value, json};
use weir_auth::Right;
use weir_budget::{Client, Held};
use weir_http::Settings;
use weir_protocol::{StreamName, Timestamp};
use weir_subscription::api::{Patience, SubscriptionApi};
use weir_subscription::json::PublicKey;
use weir_subscription::{
    Acknowledgement, Claimed, Code, Config, Created, FailingStream, ListOptions, Owner, Page, Pending, Refusal, Report,
    StreamPositions, Subscription, SubscriptionFailure, Take, Update,
};

use crate::logins::{bearer, guard};
use crate::support::{Answer, Front};

/// Has a subscription for every id that is asked for but `none`, and lists three.
pub(crate) struct Fake;

fn subscription(id: &str) -> Subscription {
    Subscription {
        id: id.to_owned(),
        config: Config {
            pattern: Some("a/*".to_owned()),
            ..Config::default()
        },
        ..Subscription::default()
    }
}

#[async_trait]
impl SubscriptionApi for Fake {
    async fn create(
        &self,
        _: &Client,
        owner: Option<Owner>,
        id: &str,
        config: Config,
        base_url: &str,
    ) -> Result<Held<Created>, SubscriptionFailure> {
        let subscription = Subscription {
            config,
            owner,
            base_url: base_url.to_owned(),
            ..subscription(id)
        };
        Ok(Held::from(Created {
            is_new: true,
            subscription,
        }))
    }

    async fn get(&self, _: &Client, id: &str) -> Result<Held<Subscription>, SubscriptionFailure> {
        match id {
            "none" => Err(Refusal::new(Code::NotFound, "there is none").into()),
            "many" => Ok(Held::from(Subscription {
                links_apart: 2,
                ..subscription(id)
            })),
            id => Ok(subscription(id).into()),
        }
    }

    async fn pending(&self, _: &Client, _: &str) -> Result<Option<Pending>, SubscriptionFailure> {
        Ok(None)
    }

    async fn page_of_links(
        &self,
        _: &Client,
        id: &str,
        after: &str,
    ) -> Result<Held<Subscription>, SubscriptionFailure> {
        let mut page = subscription(id);
        if let Some(stream) = ["a/first", "b/second"].into_iter().find(|stream| *stream > after) {
            page.links.entry(stream.to_owned()).or_default().explicit = true;
        }
        Ok(page.into())
    }

    async fn update(&self, _: &Client, id: &str, _: Update) -> Result<Held<Subscription>, SubscriptionFailure> {
        Ok(subscription(id).into())
    }

    async fn delete(&self, _: &Client, _: &str) -> Result<(), SubscriptionFailure> {
        Ok(())
    }

    async fn link(&self, _: &Client, _: &str, _: StreamPositions) -> Result<(), SubscriptionFailure> {
        Ok(())
    }

    async fn unlink(&self, _: &Client, _: &str, _: &StreamName) -> Result<(), SubscriptionFailure> {
        Ok(())
    }

    async fn claim(
        &self,
        _: &Client,
        _: Option<Owner>,
        _: Option<u64>,
        id: &str,
        _: String,
    ) -> Result<Held<Claimed>, SubscriptionFailure> {
        Ok(Held::from(Claimed {
            subscription: subscription(id),
            token: "wake".to_owned(),
        }))
    }

    /// Every token but `forged` is valid, and each subscription has an owner of its own.
    async fn authenticate(&self, id: &str, token: &str) -> Result<Option<Owner>, SubscriptionFailure> {
        if token == "forged" {
            return Err(Refusal::new(Code::TokenInvalid, "it is forged").into());
        }
        Ok(Some(Owner {
            token: Some(id.to_owned()),
            ..Owner::default()
        }))
    }

    async fn acknowledge(
        &self,
        _: &Client,
        _: &str,
        _: &str,
        _: Acknowledgement,
        _: bool,
    ) -> Result<bool, SubscriptionFailure> {
        Ok(false)
    }

    async fn release(&self, _: &Client, _: &str, _: &str, _: Acknowledgement) -> Result<(), SubscriptionFailure> {
        Ok(())
    }

    async fn take(
        &self,
        _: &Client,
        id: &str,
        _: Take,
        _: Option<Patience<'_>>,
    ) -> Result<Subscription, SubscriptionFailure> {
        Ok(subscription(id))
    }

    async fn report(&self, _: &Client, _: &str, _: Report) -> Result<Vec<String>, SubscriptionFailure> {
        Ok(Vec::new())
    }

    async fn retry(&self, _: &Client, _: &str, _: FailingStream) -> Result<(), SubscriptionFailure> {
        Ok(())
    }

    async fn skip(&self, _: &Client, _: &str, _: FailingStream) -> Result<(), SubscriptionFailure> {
        Ok(())
    }

    async fn list(
        &self,
        _: &Client,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
        _: &ListOptions,
    ) -> Result<Held<Page>, SubscriptionFailure> {
        let ids = ["a", "a/1", "b"].into_iter().filter(|id| id.starts_with(prefix));
        let ids: Vec<&str> = ids.filter(|id| after.is_none_or(|after| *id > after)).collect();
        Ok(Held::from(Page {
            subscriptions: ids.iter().take(limit).map(|id| subscription(id)).collect(),
            more: ids.len() > limit,
        }))
    }

    fn time_of_day(&self, _: &str, _: u64) -> Option<Timestamp> {
        None
    }

    async fn answers(&self, client: &Client, id: &str) -> Result<Vec<weir_subscription::Answer>, SubscriptionFailure> {
        Ok(Vec::from_iter(self.get(client, id).await?.value.last_answer))
    }

    async fn keys(&self, _: &Client) -> Result<Vec<PublicKey>, SubscriptionFailure> {
        Ok(Vec::new())
    }
}

fn front(grants: &[&str]) -> Front {
    guard(Front::with_subscriptions(Settings::default()), grants).0
}

async fn send(front: &Front, method: &str, rest: &str, authorization: &str, body: &Value) -> Answer {
    let headers = [("authorization", authorization), ("content-type", "application/json")];
    let headers = if authorization.is_empty() {
        &headers[1..]
    } else {
        &headers
    };
    front
        .send(method, &format!("/v1/stream/__ds/{rest}"), headers, body.to_string())
        .await
}

const PATHS: [&str; 15] = [
    "jwks.json",
    "subscriptions",
    "subscriptions/s",
    "subscriptions/s/streams",
    "subscriptions/s/streams/x",
    "subscriptions/s/update",
    "subscriptions/s/claim",
    "subscriptions/s/ack",
    "subscriptions/s/callback",
    "subscriptions/s/release",
    "subscriptions/s/answers",
    "subscriptions/s/take",
    "subscriptions/s/report",
    "subscriptions/s/retry",
    "subscriptions/s/skip",
];

/// How many kinds of paths the handler distinguishes.
fn kinds_of_paths() -> usize {
    let source = include_str!("../request/route.rs");
    let variants = source.split_once("enum Resource {").unwrap().1;
    let variants = variants.split_once("    Unknown,\n}").unwrap().0;
    let operations = source.split_once("enum QueueOperation {").unwrap().1;
    let operations = operations.split_once('}').unwrap().0;
    // The variant `Queue` stands for these.
    variants
        .lines()
        .chain(operations.lines())
        .filter(|line| line.ends_with(','))
        .count()
        - 1
}

/// All rights that a request needs, and whether it needs a login. `None` if nothing is served there.
fn needed(path: &str, method: &str) -> Option<(&'static [Right], bool)> {
    let own = path.strip_prefix("subscriptions/s");
    Some(match (own.unwrap_or(path), method) {
        ("jwks.json", "GET") | ("/ack" | "/callback" | "/release", "POST") => (&[], false),
        ("", "PUT") => (&[Right::Subscribe, Right::Read, Right::Append], true),
        ("/streams" | "/update", "POST") => (&[Right::Subscribe, Right::Read], true),
        ("subscriptions" | "/answers", "GET")
        | ("", "GET" | "DELETE")
        | ("/streams/x", "DELETE")
        | ("/claim" | "/take" | "/report" | "/retry" | "/skip", "POST") => (&[Right::Subscribe], true),
        _ => return None,
    })
}

#[tokio::test]
async fn every_subscription_operation_needs_matching_rights() {
    assert_eq!(
        PATHS.len(),
        kinds_of_paths(),
        "add the new path to PATHS, and say which rights it needs"
    );
    let words = |rights: &[Right]| rights.iter().map(|right| right.word()).collect::<Vec<_>>().join("+") + ":/";
    let others = |right| {
        Right::ALL
            .into_iter()
            .filter(|other| *other != right)
            .collect::<Vec<_>>()
    };
    let mut logins: Vec<Vec<Right>> = Right::ALL.map(|right| vec![right]).into();
    logins.extend(Right::ALL.map(others));
    logins.push(vec![Right::Subscribe, Right::Read, Right::Append]);
    let grants: Vec<String> = logins.iter().map(|rights| words(rights)).collect();
    let front = front(&grants.iter().map(String::as_str).collect::<Vec<_>>());
    // All that any of the requests needs.
    let body = json!({
        "type": "pull-wake", "pattern": "a/*", "wake_stream": "w", "streams": ["x"],
        "worker": "me", "wake_id": "1", "generation": 1,
    });
    for path in PATHS {
        let body = &match path.rsplit('/').next() {
            Some("update") => json!({"pending_only": true}),
            Some("take") => json!({"worker": "me"}),
            Some("report") => json!({"streams": []}),
            Some("retry" | "skip") => json!({"path": "x"}),
            _ => body.clone(),
        };
        for method in ["GET", "PUT", "POST", "DELETE", "PATCH"] {
            let needed = needed(path, method);
            for (number, rights) in logins.iter().enumerate() {
                let status = send(&front, method, path, &bearer(number), body).await.status;
                let what = format!("{method} {path} with {rights:?}: {status}");
                match needed {
                    None => assert_eq!(status, 405, "{what}"),
                    Some((needed, _)) if needed.iter().all(|right| rights.contains(right)) => {
                        assert!(status.is_success(), "{what}");
                    }
                    Some(_) => assert_eq!(status, 403, "{what}"),
                }
            }
            // A wake's token is not a login.
            let response = send(&front, method, path, "Bearer wake", body).await;
            match needed {
                Some((_, false)) => assert!(response.status.is_success(), "{method} {path}"),
                // The path itself needs no login.
                None if matches!(PATHS.iter().position(|each| *each == path), Some(0 | 7..10)) => {
                    assert_eq!(response.status, 405, "{method} {path}");
                }
                _ => {
                    assert_eq!(response.status, 401, "{method} {path}");
                    let refused: Value = serde_json::from_slice(&response.body).unwrap();
                    assert_eq!(refused["error"]["code"], "LOGIN_NEEDED");
                }
            }
        }
    }
}

#[tokio::test]
async fn subscription_covers_only_streams_owner_may_read() {
    let front = front(&["all:chat"]);
    let create = async |id: &str, more: Value| {
        let mut body = json!({"type": "pull-wake", "wake_stream": "chat/wakes"});
        body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        let path = format!("subscriptions/{id}");
        send(&front, "PUT", &path, &bearer(0), &body).await.status.as_u16()
    };
    for (id, more, status) in [
        ("chat", json!({"pattern": "chat/*"}), 201),
        ("chat%2Fmail", json!({"pattern": "chat/**", "streams": ["chat/a"]}), 201),
        ("mail", json!({"pattern": "chat/*"}), 403),
        ("chat", json!({"pattern": "**"}), 403),
        ("chat", json!({"pattern": "*/a"}), 403),
        ("chat", json!({"pattern": "chatter/*"}), 403),
        ("chat", json!({"streams": ["chat/a", "other"]}), 403),
        ("chat", json!({"pattern": "chat/*", "wake_stream": "other"}), 403),
    ] {
        assert_eq!(create(id, more.clone()).await, status, "{id} {more}");
    }
    let link = async |stream: &str| {
        let body = json!({ "streams": [stream] });
        send(&front, "POST", "subscriptions/chat/streams", &bearer(0), &body)
            .await
            .status
    };
    let body = json!({"type": "pull-wake", "wake_stream": "chat/wakes", "streams": ["chat/a"]});
    let created = send(&front, "PUT", "subscriptions/chat", &bearer(0), &body).await;
    let created: Value = serde_json::from_slice(&created.body).unwrap();
    assert_eq!(created["created_by"], json!({"token": "0"}));
    assert_eq!(link("chat/b").await, 204);
    assert_eq!(link("other").await, 403);
}

#[tokio::test]
async fn update_needs_rights_on_links_that_description_leaves_out() {
    for (grant, status) in [("read:b/other", 403), ("read:b/second", 200)] {
        let front = front(&[&format!("subscribe:many,read:a,{grant}")]);
        let body = json!({"pending_only": true});
        let updated = send(&front, "POST", "subscriptions/many/update", &bearer(0), &body).await;
        assert_eq!(updated.status, status, "{grant}");
    }
}

#[tokio::test]
async fn list_shows_only_permitted_subscriptions() {
    let front = front(&["subscribe:a", "subscribe:/", "subscribe:b"]);
    for (number, query, ids, more) in [
        (0, "", "a a/1", false),
        (0, "?limit=1", "a", true),
        (0, "?after=a", "a/1", false),
        (1, "", "a a/1 b", false),
        (2, "", "b", false),
        (2, "?prefix=a", "", false),
    ] {
        let get = async |path: &str| {
            let authorization = bearer(number);
            let headers = [("authorization", authorization.as_str())];
            let page = front.send("GET", &format!("{path}{query}"), &headers, "").await;
            serde_json::from_slice::<Value>(&page.body).unwrap()
        };
        let page = get("/v1/subscriptions").await;
        assert_eq!(page, get("/v1/stream/__ds/subscriptions").await);
        let found = page["subscriptions"].as_array().unwrap().iter();
        let found: Vec<&str> = found
            .map(|each| each["subscription_id"].as_str().unwrap_or("?"))
            .collect();
        assert_eq!(
            (found.join(" ").as_str(), &page["more"]),
            (ids, &json!(more)),
            "{number} {query}"
        );
    }
    let refused = front.send("GET", "/v1/subscriptions", &[], "").await;
    assert_eq!(refused.status, 401);
    let refused: Value = serde_json::from_slice(&refused.body).unwrap();
    assert_eq!(refused["error"]["code"], "LOGIN_NEEDED");
    let headers = [("authorization", &*bearer(1))];
    let refused = front.send("POST", "/v1/subscriptions", &headers, "").await;
    assert_eq!(
        (refused.status.as_u16(), refused.header("allow")),
        (405, "GET, HEAD, OPTIONS")
    );
}

#[tokio::test]
async fn webhook_receivers_get_scheme_used_by_client() {
    let (front, authorization) = (front(&["all:/"]), bearer(0));
    let body = r#"{"type":"webhook","pattern":"*","webhook":{"url":"https://hooks.example/"}}"#;
    for (forwarded, scheme) in [("https", "https"), ("HTTPS, http", "https"), ("ftp", "http")] {
        let headers = [
            ("authorization", authorization.as_str()),
            ("host", "weir.example"),
            ("x-forwarded-proto", forwarded),
        ];
        let created = front
            .send("PUT", "/v1/stream/__ds/subscriptions/s", &headers, body)
            .await;
        let created: Value = serde_json::from_slice(&created.body).unwrap();
        assert_eq!(
            created["webhook"]["signing"]["jwks_url"],
            format!("{scheme}://weir.example/v1/stream/__ds/jwks.json")
        );
    }
}
