//! Logins: every route and operation with every right, lists, and live reads that outlive their login.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tower::ServiceExt as _;
use weir_auth::token::{SecretHash, Token};
use weir_auth::{Grants, Limiter, Limits, Policy, Right, link};
use weir_http::{Logins, Settings};
use weir_protocol::Offset;

use crate::broadcast::subscribe_as;
use crate::fake::NOW;
use crate::socket::{PATIENCE, Server};
use crate::support::{Events, Front, fed, path};

/// A token for each grant, named by its number.
pub(crate) fn policy(grants: &[&str]) -> Policy {
    let tokens = grants.iter().enumerate().map(|(number, grants)| {
        let token = Token {
            hash: SecretHash::of(&secret(number)),
            grants: Grants::parse(grants.split(',')).unwrap(),
            expires_at: None,
        };
        (number.to_string(), token)
    });
    Policy {
        anonymous: Grants::parse(["read:public"]).unwrap(),
        tokens: tokens.collect(),
        ..Policy::default()
    }
}

fn secret(number: usize) -> String {
    format!("weir_{number}_secret")
}

pub(crate) fn bearer(number: usize) -> String {
    format!("Bearer {}", secret(number))
}

/// Adds logins to a front end with streams.
pub(crate) async fn guarded(grants: &[&str], streams: &[&str]) -> (Front, watch::Sender<Arc<Policy>>) {
    let front = Front::new();
    for name in streams {
        front.create(name, "text/plain", "text").await;
    }
    guard(front, grants)
}

pub(crate) fn guard(mut front: Front, grants: &[&str]) -> (Front, watch::Sender<Arc<Policy>>) {
    let (sender, policies) = watch::channel(Arc::new(policy(grants)));
    front.front_end = front.front_end.with_logins(Logins {
        policies,
        limiter: None,
    });
    (front, sender)
}

/// The paths of all routes that need a login.
fn routes() -> Vec<&'static str> {
    let variants = include_str!("../request/route.rs")
        .split_once("enum Route {")
        .unwrap()
        .1;
    let variants = variants
        .split_once(
            "
}",
        )
        .unwrap()
        .0
        .lines();
    let variants = variants.filter(|line| line.ends_with(',') && !line.contains("///"));
    assert_eq!(variants.count(), 17, "add the path of a new route here");
    vec![
        "/v1/stream",
        "/v1/stream/",
        "/v1/stream/{*name}",
        "/v1/streams",
        "/v1/usage",
        "/v1/bulk",
        "/v1/import/{*name}",
        "/v1/stream/__ds",
        "/v1/stream/__ds/",
        "/v1/stream/__ds/{*rest}",
        "/v1/subscriptions",
    ]
}

/// Method, query and headers.
type Sent = (&'static str, &'static str, &'static [(&'static str, &'static str)]);

/// All that a request to a route may do.
const REQUESTS: &[Sent] = &[
    ("GET", "", &[]),
    ("GET", "?offset=-1&live=sse", &[]),
    ("GET", "?offset=-1&live=long-poll", &[]),
    ("HEAD", "", &[]),
    ("PUT", "", &[("content-type", "text/plain")]),
    ("PUT", "", &[("stream-forked-from", "source")]),
    ("POST", "", &[("content-type", "text/plain")]),
    ("POST", "", &[("content-type", "text/plain"), ("stream-closed", "true")]),
    ("DELETE", "", &[]),
    ("PATCH", "", &[]),
];

/// The rights that each allow a request. Empty if nothing is served there.
fn needed(route: &str, method: &str, headers: &[(&str, &str)]) -> &'static [Right] {
    let is_fork = headers.iter().any(|(name, _)| *name == "stream-forked-from");
    match (route, method) {
        ("/v1/stream/{*name}", "GET") | ("/v1/streams" | "/v1/usage", "GET" | "HEAD") => &[Right::Read],
        ("/v1/stream/{*name}", "HEAD") => &[Right::Read, Right::Append, Right::Create],
        // A fork also needs the right to read its source, so no single right allows it.
        ("/v1/stream/{*name}", "PUT") if is_fork => &[],
        ("/v1/stream/{*name}", "PUT") => &[Right::Create],
        // So does a close need the right to create or to delete.
        ("/v1/stream/{*name}", "POST") if headers.contains(&("stream-closed", "true")) => &[],
        ("/v1/stream/{*name}", "POST") => &[Right::Append],
        ("/v1/stream/{*name}", "DELETE") => &[Right::Delete],
        ("/v1/stream/{*name}" | "/v1/streams" | "/v1/usage", "PATCH" | "PUT" | "POST" | "DELETE") => &[],
        // None of these requests has items: `bulk` has those.
        ("/v1/bulk", _) => &[],
        // An import needs two rights. The command line's `import` tests send whole requests with each one alone.
        ("/v1/import/{*name}", _) => &[],
        // Without subscriptions: `logins_of_subscriptions` has the others.
        ("/v1/subscriptions", _) => &[],
        ("/v1/stream" | "/v1/stream/" | "/v1/stream/__ds" | "/v1/stream/__ds/" | "/v1/stream/__ds/{*rest}", _) => &[],
        _ => panic!("say here which right {method} {route} needs"),
    }
}

#[tokio::test]
async fn trim_needs_delete_right() {
    let (front, _policy) = guarded(&["read+append+create:/", "delete:other", "delete:s"], &["s"]).await;
    // The fake refuses the trim that reaches it.
    for (number, status) in [403, 403, 400].into_iter().enumerate() {
        let authorization = bearer(number);
        let headers = [("authorization", authorization.as_str()), ("weir-trim-before", "now")];
        assert_eq!(front.start("POST", "/v1/stream/s", &headers, "").await.status(), status);
    }
}

#[tokio::test]
async fn every_operation_needs_matching_right() {
    let grants = Right::ALL.map(|right| format!("{}:/", right.word()));
    let grants: Vec<&str> = grants.iter().map(String::as_str).collect();
    let mut checked = 0;
    for route in routes() {
        for &(method, query, headers) in REQUESTS {
            let needed = needed(route, method, headers);
            let target = format!("{}{query}", route.replace("{*name}", "s").replace("{*rest}", "s"));
            for (number, right) in Right::ALL.into_iter().enumerate() {
                let (front, _policy) = guarded(&grants, &["s", "source"]).await;
                let authorization = bearer(number);
                let headers = [headers, &[("authorization", authorization.as_str())]].concat();
                let response = front
                    .start(method, &target, &headers, if method == "POST" { "x" } else { "" })
                    .await;
                let status = response.status();
                let what = format!("{method} {target} with {right:?}: {status}");
                if needed.contains(&right) {
                    // A body where there may be none, or a stream that is there already.
                    assert!(status.is_success() || status == 409, "{what}");
                } else {
                    assert!(status.is_client_error() || status == 501, "{what}");
                    assert!(needed.is_empty() || status == 403, "{what}");
                    assert_eq!(front.fake.message_count(), 2, "{what}");
                }
                checked += 1;
            }
            let (front, policy) = guarded(&grants, &["s", "source"]).await;
            policy.send_modify(|policy| Arc::make_mut(policy).anonymous = Grants::default());
            let status = front.start(method, &target, headers, "").await.status();
            assert_eq!(status, 401, "{method} {target}");
        }
    }
    assert_eq!(checked, routes().len() * REQUESTS.len() * Right::ALL.len());
}

#[tokio::test]
async fn fork_needs_read_right_on_source() {
    let (front, _policy) = guarded(&["create:own,read:shared"], &["shared/a", "secret/a"]).await;
    let fork = async |source| {
        let headers = [("authorization", &*bearer(0)), ("stream-forked-from", source)];
        front.send("PUT", &path("own/fork"), &headers, "").await
    };
    fork("secret/a").await.is_problem(403, "forbidden");
    // The refusal does not reveal which streams exist.
    fork("secret/none").await.is_problem(403, "forbidden");
    assert_eq!(fork("shared/a").await.status, 201);
}

#[tokio::test]
async fn unauthorized_write_refused_before_body() {
    let (front, _policy) = guarded(&["read:/,create:new"], &["s"]).await;
    let authorization = bearer(0);
    let text = ("content-type", "text/plain");
    let login = ("authorization", authorization.as_str());
    for (method, name, headers, status, code) in [
        ("POST", "s", vec![text], 401, "login-needed"),
        ("PUT", "t", vec![text], 401, "login-needed"),
        ("POST", "s", vec![text, login], 403, "forbidden"),
        ("PUT", "t", vec![text, login], 403, "forbidden"),
    ] {
        // This body never ends.
        let (_sender, body) = fed();
        front
            .send(method, &path(name), &headers, body)
            .await
            .is_problem(status, code);
    }
}

#[tokio::test]
async fn invalid_login_is_refused() {
    let (front, policy) = guarded(&["all:/"], &["s", "public/a"]).await;
    let get = async |name: &str, authorization: &str| {
        let headers = [("authorization", authorization)];
        front
            .send("GET", &format!("{}?offset=-1", path(name)), &headers, "")
            .await
    };
    let response = get("s", &bearer(0)).await;
    assert_eq!(
        (response.status.as_u16(), response.header("cache-control")),
        (200, "private, no-cache")
    );
    let anonymous = front.get("/v1/stream/public/a?offset=-1").await;
    assert_eq!(
        (anonymous.status.as_u16(), anonymous.header("cache-control")),
        (200, "no-cache")
    );
    let refused = front.get("/v1/stream/s").await;
    refused.is_problem(401, "login-needed");
    assert_eq!(refused.header("www-authenticate"), "Bearer");
    for wrong in ["Bearer", "Bearer x", "Basic eDp5", &secret(0), &bearer(1)] {
        get("public/a", wrong).await.is_problem(401, "login-needed");
    }
    policy.send_replace(Arc::default());
    get("s", &bearer(0)).await.is_problem(401, "login-needed");
    // A preflight has no credentials.
    assert_eq!(front.send("OPTIONS", "/v1/stream/s", &[], "").await.status, 204);
}

#[tokio::test]
async fn list_shows_only_readable_streams() {
    let streams = ["a", "a-b", "a/1", "a/2", "a/3", "b", "c/1", "d"];
    let (front, _policy) = guarded(&["read:a,read:c", "append:a", "read:d"], &streams).await;
    let list = async |number, query: &str| {
        let headers = [("authorization", &*bearer(number))];
        let page = front.send("GET", &format!("/v1/streams?{query}"), &headers, "").await;
        assert_eq!(page.status, 200, "{page:?}");
        let page: serde_json::Value = serde_json::from_slice(&page.body).unwrap();
        let names = page["streams"]
            .as_array()
            .unwrap()
            .iter()
            .map(|stream| stream["name"].as_str().unwrap());
        (names.collect::<Vec<_>>().join(" "), page["more"].as_bool().unwrap())
    };
    for (query, names, more) in [
        ("", "a a/1 a/2 a/3 c/1", false),
        ("limit=2", "a a/1", true),
        ("limit=4", "a a/1 a/2 a/3", true),
        ("limit=5", "a a/1 a/2 a/3 c/1", false),
        ("after=a/2", "a/3 c/1", false),
        ("prefix=a/", "a/1 a/2 a/3", false),
        ("prefix=a/3", "a/3", false),
        ("prefix=b", "", false),
        ("prefix=c&limit=1", "c/1", false),
    ] {
        assert_eq!(list(0, query).await, (names.to_owned(), more), "{query}");
    }
    assert_eq!(list(2, "").await, ("d".to_owned(), false));
}

#[tokio::test]
async fn link_only_reads_one_stream() {
    let (front, policy) = guarded(&["all:/"], &["s", "other"]).await;
    let now = NOW.as_millis() / 1000;
    let sign = |until| format!("link={}", link::sign("0", &SecretHash::of(&secret(0)), "s", until));
    let query = sign(now + 10);
    let response = front.get(&format!("/v1/stream/s?offset=-1&{query}")).await;
    assert_eq!(
        (response.text(), response.header("cache-control")),
        ("text", "private, no-cache")
    );
    for (method, target, query) in [
        ("GET", "/v1/stream/other", &query),
        ("GET", "/v1/streams", &query),
        ("GET", "/v1/stream/s", &sign(now)),
        ("GET", "/v1/stream/s", &query.replace("link=0", "link=1")),
        ("DELETE", "/v1/stream/s", &query),
    ] {
        let refused = front.send(method, &format!("{target}?{query}"), &[], "").await;
        refused.is_problem(401, "login-needed");
    }
    let mut events = Events::of(
        front
            .start("GET", &format!("/v1/stream/s?offset=-1&live=sse&{query}"), &[], "")
            .await,
    );
    assert_eq!(events.data().await, "text");
    events.control().await;
    policy.send_replace(Arc::default());
    assert_eq!(timeout(PATIENCE, events.next()).await.unwrap(), None);
}

/// One client waits alone, and several share a broadcast.
#[tokio::test]
async fn live_read_ends_with_login() {
    for clients in [1, 5] {
        let front = Front::new();
        front.create("s", "text/plain", "").await;
        let (sender, policies) = watch::channel(Arc::new(policy(&["read:s", "read:s,append:s"])));
        let guarded = front.front_end.clone().with_logins(Logins {
            policies,
            limiter: None,
        });
        let server = Server::over(front, guarded).await;
        let subscribe = async |number| {
            let mut events = subscribe_as(&server, "s", "offset=now", &bearer(number)).await;
            events.control().await;
            events
        };
        let mut revoked = subscribe(0).await;
        let mut others = Vec::new();
        for _ in 0..clients {
            others.push(subscribe(1).await);
        }
        server.front.append("s", "text/plain", "first").await;
        assert_eq!(revoked.data().await, "first");
        revoked.control().await;
        sender.send_modify(|policy| drop(Arc::make_mut(policy).tokens.remove("0")));
        assert_eq!(timeout(PATIENCE, revoked.next()).await.unwrap(), None);
        server.front.append("s", "text/plain", "second").await;
        for other in &mut others {
            assert_eq!(other.data().await, "first");
            other.control().await;
            assert_eq!(other.data().await, "second");
        }
    }
}

#[tokio::test]
async fn long_poll_ends_with_login() {
    let (front, policy) = guarded(&["read:s"], &["s"]).await;
    let authorization = bearer(0);
    let headers = [("authorization", authorization.as_str())];
    let poll = front.send("GET", "/v1/stream/s?offset=now&live=long-poll", &headers, "");
    let revoke = async {
        tokio::task::yield_now().await;
        policy.send_replace(Arc::default());
    };
    let (refused, ()) = tokio::join!(poll, revoke);
    refused.is_problem(401, "login-needed");
}

#[tokio::test]
async fn client_limits_are_enforced() {
    let mut front = Front::new();
    front.create("s", "text/plain", "").await;
    front.create("binary", "application/octet-stream", "").await;
    for _ in 0..2 {
        front
            .append("binary", "application/octet-stream", &"x".repeat(90))
            .await;
    }
    // The second request is refused if it comes within a minute.
    let limits = Limits {
        bytes: 1,
        live_reads: 1,
        ..Limits::default()
    };
    let policies = watch::channel(Arc::new(policy(&["all:/"; 4]))).1;
    let limiter = Limiter::new(limits);
    front.front_end = front.front_end.with_logins(Logins { policies, limiter });
    let append = async |number| {
        let headers = [("authorization", &*bearer(number)), ("content-type", "text/plain")];
        front.send("POST", "/v1/stream/s", &headers, "x".repeat(90)).await
    };
    assert_eq!(append(0).await.status, 204);
    let refused = append(0).await;
    refused.is_problem(429, "limit-reached");
    let seconds: u32 = refused.header("retry-after").parse().unwrap();
    assert!((1..=89).contains(&seconds), "{seconds}");
    assert_eq!(append(1).await.status, 204);
    // The server reads before the offset to find the beginning of a message. That does not count against the limit.
    for (number, offset) in [(2, 90), (3, 100)] {
        let target = format!("/v1/stream/binary?offset={}", Offset::new(offset).unwrap());
        let headers = [("authorization", &*bearer(number))];
        let page = front.send("GET", &target, &headers, "").await;
        assert_eq!((page.status.as_u16(), page.body.len()), (200, 90), "{offset}");
    }
    let subscribe = async |number| {
        let headers = [("authorization", &*bearer(number))];
        front
            .start("GET", "/v1/stream/s?offset=now&live=sse", &headers, "")
            .await
    };
    let first = subscribe(0).await;
    assert_eq!(first.status(), 200);
    assert_eq!(subscribe(0).await.status(), 429);
    assert_eq!(subscribe(1).await.status(), 200);
    drop(first);
    assert_eq!(subscribe(0).await.status(), 200);
}

/// The limit holds per second, so a slow machine may need several attempts to reach it.
#[tokio::test]
async fn failed_logins_count_per_address() {
    let mut front = Front::new();
    front.create("s", "text/plain", "").await;
    let limits = Limits {
        requests: 1,
        ..Limits::default()
    };
    let policies = watch::channel(Arc::new(policy(&["all:/"]))).1;
    let limiter = Limiter::new(limits);
    front.front_end = front.front_end.with_logins(Logins { policies, limiter });
    let get = async |authorization: &str| {
        let headers = [("authorization", authorization)];
        front.send("GET", "/v1/stream/s", &headers, "").await
    };
    get("Bearer wrong").await.is_problem(401, "login-needed");
    let mut refused = get("Bearer wrong").await;
    for _ in 0..10_000 {
        if refused.status == 429 {
            break;
        }
        refused = get("Bearer wrong").await;
    }
    refused.is_problem(429, "limit-reached");
    assert_eq!(get(&bearer(0)).await.status, 200);
    // Anonymous clients at the same address have a limit of their own.
    assert_eq!(front.get("/v1/streams").await.status, 200);
}

#[tokio::test]
async fn refusal_includes_reason() {
    let (front, _policy) = guard(Front::with_subscriptions(Settings::default()), &["all:a/*"]);
    for target in ["/v1/stream/a/b", "/v1/stream/__ds/subscriptions/a"] {
        for (authorization, status, error, reason) in [
            ("Basic eDp5", 401, "invalid_token", "Authorization: Bearer"),
            ("Bearer a.b.c", 401, "invalid_token", "header is malformed"),
            (&bearer(0), 403, "insufficient_scope", "write all:a"),
        ] {
            let refused = front.send("GET", target, &[("authorization", authorization)], "").await;
            let challenge = refused.header("www-authenticate");
            assert_eq!(refused.status, status);
            assert!(
                challenge.starts_with(&format!("Bearer error=\"{error}\", ")),
                "{challenge}"
            );
            assert!(
                challenge.contains(reason) && refused.text().contains(reason),
                "{refused:?}"
            );
        }
    }
}

/// After a megabyte, this limit lets clients read nothing for ten minutes.
#[tokio::test(start_paused = true)]
async fn live_read_history_counts_against_byte_limit() {
    let front = Front::with(Settings {
        sse_keep_alive: Duration::from_millis(1),
        ..Settings::default()
    });
    let (text, megabyte) = (&[("content-type", "text/plain")], "x".repeat(1 << 20));
    for name in ["s", "t"] {
        front.create(name, "text/plain", "").await;
    }
    for _ in 0..2 {
        front.send("POST", "/v1/stream/s", text, megabyte.clone()).await;
    }
    let limits = Limits {
        bytes: 1,
        ..Limits::default()
    };
    let policies = watch::channel(Arc::new(policy(&["all:/", "all:/"]))).1;
    let limiter = Limiter::new(limits);
    let limited = front.front_end.clone().with_logins(Logins { policies, limiter });
    let get = async |number, target: &str| {
        let request = http::Request::get(target).header("host", "h");
        let request = request.header("authorization", bearer(number)).body(Body::empty());
        limited.clone().oneshot(request.unwrap()).await.unwrap()
    };
    let mut events = Events::of(get(0, "/v1/stream/s?offset=-1&live=sse").await);
    assert_eq!(events.data().await.len(), megabyte.len());
    events.control().await;
    assert_eq!(events.next().await.unwrap().kind, "comment");

    let poll = get(1, "/v1/stream/t?offset=now&live=long-poll");
    let append = async {
        sleep(Duration::from_millis(20)).await;
        front.send("POST", "/v1/stream/t", text, megabyte.clone()).await
    };
    let (polled, _) = tokio::join!(poll, append);
    assert_eq!(polled.status(), 200);
    assert_eq!(get(1, "/v1/stream/t").await.status(), 429);
    let mut waiting = Events::of(get(1, "/v1/stream/t?offset=-1&live=sse").await);
    let position = waiting.next().await.unwrap();
    assert_eq!(
        (position.kind, position.id),
        ("control".to_owned(), Offset::ZERO.to_string())
    );
    assert_eq!(waiting.next().await.unwrap().kind, "comment");
}

#[tokio::test]
async fn sse_beyond_byte_limit_is_delayed() {
    let mut front = Front::new();
    front.create("s", "text/plain", "").await;
    let policies = watch::channel(Arc::new(policy(&["all:/"]))).1;
    let limiter = Limiter::new(Limits {
        bytes: 100,
        ..Limits::default()
    });
    front.front_end = front.front_end.with_logins(Logins { policies, limiter });
    let (login, text) = (("authorization", &*bearer(0)), "x".repeat(250));
    let headers = [login, ("content-type", "text/plain")];
    assert_eq!(
        front.send("POST", "/v1/stream/s", &headers, text.clone()).await.status,
        204
    );
    let seen = Offset::ZERO.to_string();
    let headers = [login, ("last-event-id", seen.as_str())];
    let resumed = front
        .start("GET", "/v1/stream/s?offset=-1&live=sse", &headers, "")
        .await;
    let mut events = Events::of(resumed);
    let message = async {
        loop {
            let event = events.next().await.unwrap();
            if event.kind == "data" {
                return event.data;
            }
        }
    };
    assert_eq!(timeout(PATIENCE, message).await.unwrap(), text);
}

#[tokio::test]
async fn links_from_one_address_share_their_limits_only_within_a_stream() {
    let (mut front, policy) = guarded(&["read:replies"], &["replies/1", "replies/2"]).await;
    let limiter = Limiter::new(Limits {
        live_reads: 1,
        ..Limits::default()
    });
    let policies = policy.subscribe();
    front.front_end = front.front_end.with_logins(Logins { policies, limiter });
    let mut reads = Vec::new();
    for (name, status) in [("replies/1", 200), ("replies/2", 200), ("replies/1", 429)] {
        // Each link differs, if only by its expiry.
        let until = NOW.as_millis() / 1000 + 60 + reads.len() as u64;
        let link = link::sign("0", &SecretHash::of(&secret(0)), name, until);
        let target = format!("{}?offset=-1&live=sse&link={link}", path(name));
        let read = front.start("GET", &target, &[], "").await;
        assert_eq!(read.status(), status, "{name}");
        reads.push(read);
    }
}
