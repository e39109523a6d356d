//! Limits that differ between clients, and who is refused: a token's own limits, `max_subscriptions`, and the metrics.

use std::path::Path;

use reqwest::blocking::Response;
use serde_json::{Value, json};
use weir_test_kit::commands::{Done, run};
use weir_test_kit::dev_cluster::{DevPorts, dev_nodes};
use weir_test_kit::printed::Printed;
use weir_test_kit::process::Signal;
use weir_test_kit::requests::send;
use weir_test_kit::server::Server;
use weir_test_kit::wait::{LONG, eventually};

use crate::logins::{OPERATOR, get, sign, token_file, with_token};

const LIMITS: [&str; 4] = ["max-requests", "max-bytes", "max-live-reads", "max-creates"];

fn operate(admin: &str, args: &str) -> Done {
    let args = Vec::from_iter(args.split_whitespace().chain(["--admin-url", admin]));
    with_token(OPERATOR, &args)
}

fn start(home: &Path, dir: &str, more: &[&str]) -> Server {
    let file = token_file(home);
    let auth = ["--auth=on", "--auth-token-file", file.to_str().unwrap()];
    Server::start_in(&home.join(dir), &[&auth, more].concat())
}

/// Creates a token for all streams, and waits until the node knows it.
fn create(admin: &str, name: &str, flags: &str) -> String {
    let printed = operate(admin, &format!("token create {name} --allow all:/ {flags}")).ok();
    let token = printed.trim().to_owned();
    eventually("the token works", || get(&format!("{admin}/metrics"), &token) == 200);
    token
}

fn request(method: &str, url: &str, token: &str, body: &str) -> Response {
    send(method, url, &[("authorization", &format!("Bearer {token}"))], body)
}

/// Whether a node refuses any of 20 requests, which count against every limit: they create streams and follow them.
fn is_refused(url: &str, token: &str) -> bool {
    let body = json!("x".repeat(1000)).to_string();
    let mut responses = Vec::new();
    for _ in 0..10 {
        let stream = format!("{url}/v1/stream/{}", fastrand::u64(..));
        for (method, query, body) in [("PUT", "", &*body), ("GET", "?offset=now&live=sse", "")] {
            let response = request(method, &format!("{stream}{query}"), token, body);
            if response.status() == 429 {
                return true;
            }
            assert!(response.status().is_success(), "{:?}", response.text());
            responses.push(response);
        }
    }
    false
}

/// The client, reason and node of each refusal in the status, sorted.
fn refusals(admin: &str) -> Vec<String> {
    let status = operate(admin, "cluster status --json").json();
    let describe = |refused: &Value| {
        assert!(refused["requests"].as_u64() > Some(0), "{refused}");
        let text = |field: &str| refused[field].as_str().unwrap().to_owned();
        format!("{}: {} on {}", text("client"), text("reason"), refused["node"])
    };
    let mut refusals = Vec::from_iter(status["refused"].as_array().unwrap().iter().map(describe));
    refusals.sort();
    refusals
}

fn subscribe(server: &Server, id: &str) -> Done {
    let args = format!("subscription create {id} --pattern a/* --wake-stream wakes");
    let args = Vec::from_iter(args.split(' ').chain(["--url", &server.url]));
    with_token(OPERATOR, &args)
}

/// Waits until the node has read a policy that allows no subscription with this id, as it does once a second.
fn wait_until_refused(server: &Server, id: &str) {
    eventually("the subscription is refused", || {
        let done = subscribe(server, id);
        if done.code != 0 {
            return done.refused(5).contains("may have at most");
        }
        with_token(OPERATOR, &["subscription", "delete", id, "--url", &server.url]).ok();
        false
    });
}

#[test]
fn own_limit_replaces_only_its_setting_and_status_names_the_rest() {
    let home = tempfile::tempdir().unwrap();
    let settings = [
        "--storage=memory",
        "--client-max-requests=1",
        "--client-max-bytes=100",
        "--client-max-live-reads=1",
        "--client-max-creates=1",
    ];
    let server = start(home.path(), "data", &settings);
    let lift_all_but = |kept: &str| {
        let lifted = LIMITS.iter().filter(|limit| **limit != kept);
        String::from_iter(lifted.map(|limit| format!("--{limit} 0 ")))
    };
    let backend = create(&server.admin_url, "backend", &lift_all_but(""));
    assert!(!is_refused(&server.url, &backend));
    assert_eq!(refusals(&server.admin_url), [""; 0]);

    let mut expected = Vec::new();
    for limit in LIMITS {
        let token = create(&server.admin_url, limit, &lift_all_but(limit));
        eventually("the node's limit applies", || is_refused(&server.url, &token));
        let reason = limit.replace('-', "_");
        let metrics = request("GET", &format!("{}/metrics", server.admin_url), &token, "");
        let metrics = metrics.text().unwrap();
        let counter = format!("\nweir_http_refusals_total{{reason=\"{reason}\"}} 1\n");
        assert!(metrics.contains(&counter), "{metrics}");
        expected.push(format!("token {limit}: {reason} on 1"));
    }
    expected.sort();
    eventually("the status names them", || refusals(&server.admin_url) == expected);
    let status = operate(&server.admin_url, "cluster status").ok();
    let line = "\nrefused       node 1: 1 request of token max-bytes (max_bytes)\n";
    assert!(status.contains(line), "{status}");
}

#[test]
fn token_limit_reaches_all_nodes() {
    let home = tempfile::tempdir().unwrap();
    let ports = DevPorts::choose();
    let file = token_file(home.path());
    let auth = ["--auth=on", "--auth-token-file", file.to_str().unwrap()];
    let _nodes = dev_nodes(&ports, &home.path().join("data"), &auth);
    // An election would fail the requests below.
    operate(&ports.admin(1), "cluster status --wait --nodes 3").ok();
    let token = create(&ports.admin(1), "web", "");
    let is_refused_by = |node| {
        let stream = format!("{}/v1/stream/{}", ports.client(node), fastrand::u64(..));
        request("PUT", &stream, &token, "").status() == 429
    };

    operate(&ports.admin(2), "token limit web --max-creates 1").ok();
    for node in 1..=3 {
        eventually("the limit applies", || is_refused_by(node));
    }
    let expected = [1, 2, 3].map(|node| format!("token web: max_creates on {node}"));
    eventually("the status has all nodes", || refusals(&ports.admin(3)) == expected);

    operate(&ports.admin(3), "token limit web").ok();
    for node in 1..=3 {
        eventually("the limit is gone", || !(0..5).any(|_| is_refused_by(node)));
    }
}

#[test]
fn token_limit_replaces_all_limits_and_keeps_grants() {
    let home = tempfile::tempdir().unwrap();
    let server = start(home.path(), "data", &["--storage=memory"]);
    let operate = |args: &str| operate(&server.admin_url, args);
    let token = create(&server.admin_url, "web", "--max-requests 100 --max-live-reads 0");
    let list = operate("token list").ok();
    let row = "\nweb   never    all:/ (100 requests/s, unlimited live reads)\n";
    assert!(list.ends_with(row), "{list}");

    let printed = operate("token limit web --max-bytes 2MB --max-creates 60").ok();
    assert_eq!(printed, "web has 2.0 MB/s, 60 creates/min\n");
    let limits = json!({"max_requests": null, "max_bytes": 2_000_000, "max_live_reads": null, "max_creates": 60});
    let listed = json!({"tokens": [{"name": "web", "grants": ["all:/"], "expires_at": null, "limits": limits}]});
    assert_eq!(operate("token list --json").json(), listed);

    let unknown = operate("token limit wbe").refused(4);
    assert!(unknown.starts_with("error: there is no token 'wbe'"), "{unknown}");
    let secret = operate(&format!("token limit {token}"));
    assert!(secret.code != 0 && !secret.err.contains(&token), "{}", secret.err);
    let advice = Printed::find(&secret.err, "weir token list");
    assert!(operate(&advice.args().join(" ")).ok().contains("web"));
    let url = format!("{}/v1/tokens/web/limits", server.admin_url);
    for body in [r#"{"max_request": 1}"#, r#"{"max_requests": -1}"#, "[1, 2, 3, 4]", "{"] {
        assert_eq!(request("POST", &url, OPERATOR, body).status(), 400, "{body}");
    }
    assert_eq!(request("POST", &url, &token, "{}").status(), 403);
    // Limits are stored beside the grants, but are none.
    let disguised = json!({"name": "other", "hash": "0".repeat(64), "grants": ["max_requests=0"]}).to_string();
    let created = request("POST", &format!("{}/v1/tokens", server.admin_url), OPERATOR, &disguised);
    assert_eq!(created.status(), 400);
    assert_eq!(operate("token list --json").json(), listed);

    assert_eq!(operate("token limit web").ok(), "web has the limits of each node\n");
    assert!(operate("token list").ok().ends_with("\nweb   never    all:/\n"));
}

#[test]
fn limits_survive_restart_and_restore() {
    let home = tempfile::tempdir().unwrap();
    let path = |name: &str| home.path().join(name).to_str().unwrap().to_owned();
    let settings = ["--client-max-live-reads=1"];
    let mut server = start(home.path(), "old", &settings);
    let backend = create(&server.admin_url, "backend", "--max-live-reads 0");
    let web = create(&server.admin_url, "web", "");
    operate(&server.admin_url, "token limit web --max-live-reads 0 --max-creates 1").ok();
    operate(&server.admin_url, "policy set closed --max-subscriptions 0").ok();
    let tokens = operate(&server.admin_url, "token list --json").json();
    operate(&server.admin_url, &format!("cluster backup {}", path("backup"))).ok();
    run(&["cluster", "restore", &path("backup"), "--data-dir", &path("new")]).ok();

    for dir in ["old", "new"] {
        server.signal(Signal::TERM);
        assert!(server.wait(LONG).0.success());
        server = start(home.path(), dir, &settings);
        assert_eq!(operate(&server.admin_url, "token list --json").json(), tokens, "{dir}");
        assert!(!is_refused(&server.url, &backend), "{dir}");
        assert!(is_refused(&server.url, &web), "{dir}");
        wait_until_refused(&server, "closed/a");
    }
}

#[test]
fn max_subscriptions_counts_each_child_and_all_together() {
    let home = tempfile::tempdir().unwrap();
    let server = start(home.path(), "data", &["--groups=3", "--stream-roots=users/*"]);
    let operate = |args: &str| operate(&server.admin_url, args);
    operate("policy set users/* --max-streams 9 --max-subscriptions 1").ok();
    let own = operate("policy set users/ada --max-subscriptions 2");
    let old = "old: at most 9 streams, at most 1 subscription (from users/*)\n";
    let new = "new: at most 2 subscriptions; at most 9 streams (from users/*)\n";
    assert!(own.err.contains(old) && own.err.contains(new), "{}", own.err);
    own.ok();
    operate("policy set users --max-subscriptions 4").ok();
    operate("policy set closed --max-subscriptions 0").ok();
    wait_until_refused(&server, "closed");

    for (id, refused_by) in [
        ("users/ada//1", None),
        ("users/ada//2", None),
        ("users/ada//3", Some("users/ada")),
        ("users/ada//1", None),
        ("users/bob//1", None),
        ("users/bob//2", Some("users/bob")),
        ("users/bob/outside-the-root", Some("users/bob")),
        ("users/bobby//1", None),
        ("users/eve//1", Some("users")),
        ("users-too", None),
    ] {
        let done = subscribe(&server, id);
        match refused_by {
            Some(prefix) => assert!(done.refused(5).contains(&format!("'{prefix}' may have")), "{id}"),
            None => assert_eq!(done.code, 0, "{id}: {}", done.err),
        }
    }
    eventually("the status names the quota", || {
        refusals(&server.admin_url) == ["operator: quota on 1"]
    });
    with_token(
        OPERATOR,
        &["subscription", "delete", "users/bob//1", "--url", &server.url],
    )
    .ok();
    subscribe(&server, "users/eve//1").ok();

    let list = operate("policy list").ok();
    let rows = Vec::from_iter(
        list.lines()
            .map(|line| Vec::from_iter(line.split_whitespace()).join(" ")),
    );
    for row in ["users/* - - 9 each 1 each ", "users/ada - - - 2 "] {
        assert!(rows.iter().any(|line| line.starts_with(row)), "{list}");
    }
    let refused = operate("policy set users/* --max-streams 10").refused(2);
    assert!(refused.contains("This ends --max-subscriptions"), "{refused}");
}

#[test]
fn metrics_need_a_token_or_a_jwt_for_all_streams() {
    const SECRET: &str = "the secret that signs the JWTs of this test";
    let home = tempfile::tempdir().unwrap();
    let secret = home.path().join("secret");
    std::fs::write(&secret, SECRET).unwrap();
    let flags = [
        "--storage=memory",
        "--auth-anonymous=read:/",
        "--auth-jwt-grants=all:users/{sub}",
        "--auth-jwt-secret-file",
        secret.to_str().unwrap(),
    ];
    let server = start(home.path(), "data", &flags);
    let metrics = format!("{}/metrics", server.admin_url);
    for (claims, status) in [
        (r#""sub": "ada""#, 403),
        (r#""sub": "operator""#, 403),
        (r#""weir": "all:users""#, 403),
        (r#""weir": "append:/""#, 403),
        (r#""weir": "read:/""#, 200),
        (r#""weir": "administer:/""#, 200),
    ] {
        let jwt = sign(SECRET.as_bytes(), &format!(r#"{{"exp": 253402300000, {claims}}}"#));
        assert_eq!(get(&metrics, &jwt), status, "{claims}");
    }
    assert_eq!(get(&metrics, ""), 401);
    assert_eq!(get(&metrics, OPERATOR), 200);
    let scraper = crate::logins::create(&server.admin_url, "prometheus", "read:metrics");
    eventually("the token works", || get(&metrics, &scraper) == 200);
}
