//! Logins: the operator's token, simple tokens, links and JWTs, on one node and on three.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use reqwest::StatusCode;
use reqwest::blocking::Client;
use ring::hmac;
use weir_auth::token::SecretHash;
use weir_test_kit::alarms::{Injected, declare};
use weir_test_kit::commands::{Done, Running, run, weir};
use weir_test_kit::dev_cluster::{DevPorts, dev_node_pid, dev_nodes};
use weir_test_kit::ports::{ANY, own_address};
use weir_test_kit::printed::Printed;
use weir_test_kit::process::{Signal, kill};
use weir_test_kit::server::Server;
use weir_test_kit::wait::{LONG, eventually, within};

pub(crate) const OPERATOR: &str = "an operator's token of this test";

pub(crate) fn token_file(dir: &Path) -> PathBuf {
    let file = dir.join("operator");
    std::fs::write(&file, format!("{OPERATOR}\n")).unwrap();
    file
}

/// Runs a `weir` command with this token.
pub(crate) fn with_token(token: &str, args: &[&str]) -> Done {
    let mut command = weir(args);
    Done::of(command.env("WEIR_TOKEN", token).output().unwrap())
}

pub(crate) fn create(admin: &str, name: &str, allow: &str) -> String {
    let args = ["token", "create", name, "--allow", allow, "--admin-url", admin];
    with_token(OPERATOR, &args).ok().trim().to_owned()
}

/// A client without TLS, whatever else this process has set up.
pub(crate) fn client() -> Client {
    let tls = weir_tls::trust_nobody();
    Client::builder()
        .no_proxy()
        .tls_backend_preconfigured(tls)
        .build()
        .unwrap()
}

/// The status of a plain GET with this token, or without one. While there is no leader, it is sent again.
pub(crate) fn get(url: &str, token: &str) -> StatusCode {
    let mut status = StatusCode::SERVICE_UNAVAILABLE;
    eventually("there is a leader", || {
        let request = client().get(url);
        let request = match token {
            "" => request,
            token => request.bearer_auth(token),
        };
        status = request.send().unwrap().status();
        status != StatusCode::SERVICE_UNAVAILABLE
    });
    status
}

#[test]
fn tokens_work_and_persist_on_every_storage() {
    for storage in ["memory", "file", "redb"] {
        let home = tempfile::tempdir().unwrap();
        let file = token_file(home.path());
        let data = home.path().join("data");
        let auth = [
            "--auth",
            "on",
            "--auth-token-file",
            file.to_str().unwrap(),
            "--storage",
            storage,
        ];
        let mut server = Server::start_in(&data, &[&auth[..], &["--auth-anonymous", "read:public"]].concat());
        let (url, admin) = (server.url.clone(), server.admin_url.clone());
        let chat = create(&admin, "chat", "create+append+read:chat");
        let mut unread = weir(&["token", "create", "unread", "--allow", "read:a", "--admin-url", &admin]);
        let (_, closed) = std::io::pipe().unwrap();
        let unread = Done::of(unread.env("WEIR_TOKEN", OPERATOR).stdout(closed).output().unwrap());
        assert!(unread.refused(1).contains("revoke it"));
        with_token(OPERATOR, &["token", "revoke", "unread", "--admin-url", &admin]).ok();
        let stream = |token: &str, args: &[&str]| with_token(token, &[&["stream", "--url", &url], args].concat());
        stream(&chat, &["create", "chat/a", "--content-type", "text/plain"]).ok();
        stream(&chat, &["append", "chat/a", "hello"]).ok();
        assert_eq!(stream(&chat, &["read", "chat/a"]).ok(), "hello");
        // 403 and 401.
        assert!(
            stream(&chat, &["delete", "chat/a"])
                .refused(5)
                .contains("permission to delete")
        );
        assert!(
            stream(&chat, &["create", "other"])
                .refused(5)
                .contains("permission to create")
        );
        for args in [&["read", "chat/a"][..], &["tail", "chat/a"], &["append", "chat/a", "x"]] {
            let refusal = stream("", args).refused(6);
            assert!(refusal.contains("Authentication is required: "), "{args:?}: {refusal}");
        }
        for args in [&["tail", "other"][..], &["append", "other", "x"]] {
            let refusal = stream(&chat, args).refused(5);
            assert!(refusal.contains("Permission denied: "), "{args:?}: {refusal}");
        }
        stream(OPERATOR, &["create", "public/a"]).ok();
        assert_eq!(stream("", &["read", "public/a"]).ok(), "");

        // The admin port.
        let with = |token: &str, args: &[&str]| with_token(token, &[&["token", "--admin-url", &admin], args].concat());
        with(&chat, &["list"]).refused(5);
        with("", &["list"]).refused(6);
        let list = with(OPERATOR, &["list"]).ok();
        assert!(list.contains("chat  never    read+append+create:chat"), "{list}");
        assert!(
            with(OPERATOR, &["create", "chat", "--allow", "read:/"])
                .refused(5)
                .contains("revoke it first")
        );
        with(OPERATOR, &["revoke", "none"]).refused(4);
        for (path, open) in [
            ("/livez", true),
            ("/readyz", true),
            ("/metrics", false),
            ("/v1/cluster", false),
        ] {
            assert_eq!(get(&format!("{admin}{path}"), "") == StatusCode::OK, open, "{path}");
        }
        assert_eq!(get(&format!("{admin}/metrics"), &chat), StatusCode::OK);
        assert_eq!(get(&format!("{admin}/v1/cluster"), &chat), StatusCode::FORBIDDEN);

        let link = with(&chat, &["link", "chat/a", "--url", &url]).ok();
        assert_eq!(get(link.trim(), ""), StatusCode::OK);
        assert_eq!(
            get(&link.trim().replace("chat/a", "chat/b"), ""),
            StatusCode::UNAUTHORIZED
        );

        server.signal(Signal::TERM);
        let log = server.wait(LONG).1;
        assert!(
            !log.contains(OPERATOR) && !log.contains(&chat) && !log.contains("NO AUTHENTICATION"),
            "{log}"
        );
        if storage != "memory" {
            server.restart_with(&auth);
            assert_eq!(get(&format!("{url}/v1/stream/chat/a"), &chat), StatusCode::OK);
            let admin = server.admin_url.clone();
            with_token(OPERATOR, &["token", "revoke", "chat", "--admin-url", &admin]).ok();
            eventually("the token is revoked", || {
                get(&format!("{url}/v1/stream/chat/a"), &chat) == 401
            });
            assert_eq!(get(link.trim(), ""), StatusCode::UNAUTHORIZED);
        }
    }
}

/// The paths of all routes of the admin port.
pub(crate) fn admin_routes() -> std::collections::BTreeSet<String> {
    let routes = weir_admin_api::routes::ALL.iter();
    routes.map(|route| with_parameters(route.path, "999")).collect()
}

/// The path with this value for each `{parameter}`.
pub(crate) fn with_parameters(path: &str, value: &str) -> String {
    let segments = path
        .split('/')
        .map(|part| if part.starts_with('{') { value } else { part });
    segments.collect::<Vec<_>>().join("/")
}

#[test]
fn every_admin_route_requires_permission() {
    let home = tempfile::tempdir().unwrap();
    let file = token_file(home.path());
    let auth = ["--auth", "on", "--auth-token-file", file.to_str().unwrap()];
    let server = Server::start_in(home.path(), &[&auth[..], &["--storage", "memory"]].concat());
    let others = create(&server.admin_url, "others", "all:/");
    let administer = create(&server.admin_url, "administer", "administer:/");
    let routes = admin_routes();
    assert!(routes.len() >= 19, "{routes:?}");
    for path in routes {
        for method in ["GET", "POST"] {
            let send = |token: &str| {
                let url = format!("{}{path}", server.admin_url);
                let request = client().request(method.parse().unwrap(), url);
                let request = if token.is_empty() {
                    request
                } else {
                    request.bearer_auth(token)
                };
                // No admin request has this field, so none takes effect.
                let request = request
                    .header("content-type", "application/json")
                    .body(r#"{"none": 1}"#);
                request.send().unwrap().status().as_u16()
            };
            let refused = ["", &others, &administer].map(|token| matches!(send(token), 401 | 403));
            let expected = match path.as_str() {
                "/livez" | "/readyz" | "/openapi.json" | "/" | "/console/999" | "/v1/whoami" => [false, false, false],
                // Usage needs the right to read its prefix instead.
                "/metrics" | "/v1/usage" => [true, false, false],
                _ => [true, true, false],
            };
            assert_eq!(
                refused, expected,
                "{method} {path}: without a login, with another right, with its right"
            );
        }
    }
}

#[test]
fn create_and_revoke_reach_all_nodes_within_one_second() {
    let home = tempfile::tempdir().unwrap();
    let ports = DevPorts::choose();
    let file = token_file(home.path());
    let auth = ["--auth", "on", "--auth-token-file", file.to_str().unwrap()];
    let _nodes = dev_nodes(&ports, &home.path().join("data"), &auth);
    // Returns when the last request was sent that missed the change. The test's own delays do not add to that.
    let until = |token: &str, expected: StatusCode| {
        let since = Instant::now();
        let mut stale_for = Duration::ZERO;
        for node in 1..=3 {
            let list = format!("{}/v1/streams", ports.client(node));
            within(LONG, &format!("node {node} answers {expected}"), || {
                let sent_after = since.elapsed();
                let has_changed = get(&list, token) == expected;
                if !has_changed {
                    stale_for = sent_after;
                }
                has_changed
            });
        }
        stale_for
    };
    let mut times = Vec::new();
    let is_fast = |time: &&Duration| **time < Duration::from_secs(1);
    // A busy machine may delay some of them, so there are more rounds until most are in time.
    while times.len() < 3 || times.iter().filter(is_fast).count() * 2 <= times.len() {
        assert!(times.len() < 30, "{times:?}");
        let round = times.len() as u16 % 3 + 1;
        let token = create(&ports.admin(round), "reader", "read:/");
        let known = until(&token, StatusCode::OK);
        let admin = ports.admin(round % 3 + 1);
        with_token(OPERATOR, &["token", "revoke", "reader", "--admin-url", &admin]).ok();
        let revoked = until(&token, StatusCode::UNAUTHORIZED);
        times.push(known.max(revoked));
    }
}

#[test]
fn node_without_quorum_stops_accepting_tokens() {
    let (home, ports) = (tempfile::tempdir().unwrap(), DevPorts::choose());
    let (file, data) = (token_file(home.path()), home.path().join("data"));
    let _nodes = dev_nodes(
        &ports,
        &data,
        &["--auth", "on", "--auth-token-file", file.to_str().unwrap()],
    );
    let token = create(&ports.admin(1), "reader", "read:/");
    let list = format!("{}/v1/streams?consistency=eventual", ports.client(1));
    let status = |url: &str, token: &str| client().get(url).bearer_auth(token).send().unwrap().status();
    eventually("the token works", || status(&list, &token) == 200);
    kill(Signal::KILL, dev_node_pid(&data, 3));
    kill(Signal::STOP, dev_node_pid(&data, 2));
    // By this time, the node must have stopped trusting its copy of the tokens.
    std::thread::sleep(Duration::from_secs(4));
    let metrics = format!("{}/metrics", ports.admin(1));
    let alone = [status(&list, &token), status(&list, OPERATOR), status(&metrics, &token)];
    kill(Signal::CONT, dev_node_pid(&data, 2));
    assert_eq!(alone, [503, 200, 200]);
    eventually("two of three are enough", || status(&list, &token) == 200);
}

/// A JWT that allows to read everything until 9999, signed with this secret.
fn jwt(secret: &str) -> String {
    sign(secret.as_bytes(), r#"{"exp":253402300000,"weir":"read:/"}"#)
}

pub(crate) fn sign(secret: &[u8], claims: &str) -> String {
    let parts = [r#"{"alg":"HS256"}"#, claims];
    let message = parts.map(|part| BASE64.encode(part)).join(".");
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), message.as_bytes());
    format!("{message}.{}", BASE64.encode(signature))
}

#[test]
fn secrets_reload_without_restart() {
    let home = tempfile::tempdir().unwrap();
    let (token, secret) = (token_file(home.path()), home.path().join("secret"));
    let [old, new] = [
        "the first secret that signs JWTs of this test",
        "the second secret that signs JWTs of this test",
    ];
    std::fs::write(&secret, old).unwrap();
    let files = [&token, &secret].map(|file| file.to_str().unwrap());
    let auth = [
        "--auth",
        "on",
        "--auth-token-file",
        files[0],
        "--auth-jwt-secret-file",
        files[1],
    ];
    let server = Server::start_in(home.path(), &[&auth[..], &["--storage", "memory"]].concat());
    let (list, nodes) = (
        format!("{}/v1/streams", server.url),
        format!("{}/v1/cluster", server.admin_url),
    );
    let answers = |operator: &str, secret: &str| [get(&nodes, operator), get(&list, &jwt(secret))];
    let (ok, refused) = ([StatusCode::OK; 2], [StatusCode::UNAUTHORIZED; 2]);
    let other = "another operator's token of this test";
    assert_eq!((answers(OPERATOR, old), answers(other, new)), (ok, refused));

    declare(Injected::Fault);
    // One file that cannot be used leaves both as they are.
    std::fs::write(&token, "short").unwrap();
    std::fs::write(&secret, new).unwrap();
    eventually("the alert is raised", || crate::secrets::is_refused(&server, "secrets"));
    assert_eq!((answers(OPERATOR, old), answers(other, new)), (ok, refused));
    std::fs::write(&token, other).unwrap();
    eventually("the new ones are in force", || answers(other, new) == ok);
    assert_eq!(answers(OPERATOR, old), refused);
}

#[test]
fn start_refuses_missing_or_invalid_credentials() {
    let home = tempfile::tempdir().unwrap();
    let short = home.path().join("short");
    std::fs::write(&short, "secret").unwrap();
    let data = home.path().join("data");
    let start = |args: &[&str]| {
        let common = [
            "dev",
            "--auth",
            "on",
            "--log-filter",
            "off",
            "--listen",
            ANY,
            "--admin-listen",
            ANY,
        ];
        let data = ["--peer-listen", ANY, "--data-dir", data.to_str().unwrap()];
        run(&[&common[..], &data, args].concat()).refused(2)
    };
    assert!(start(&[]).contains("no credentials are configured"));
    let short = short.to_str().unwrap();
    assert!(start(&["--auth-token-file", short]).contains("at least 32 characters"));
    assert!(start(&["--auth-jwt-secret-file", short]).contains("at least 32 bytes"));
    let public = rcgen::KeyPair::generate().unwrap().public_key_pem();
    for (flag, text, reason) in [
        ("--auth-jwt-secret-file", public.clone(), "is not a secret"),
        ("--auth-jwt-secret-file", " ".repeat(40), "at least 32 bytes"),
        ("--auth-token-file", public, "public key"),
        (
            "--auth-token-file",
            format!("{OPERATOR}\n{OPERATOR}\n"),
            "several lines",
        ),
        ("--auth-token-file", format!("“{OPERATOR}”"), "printable ASCII"),
    ] {
        std::fs::write(short, text).unwrap();
        assert!(start(&[flag, short]).contains(reason), "{reason}");
    }
    assert!(start(&["--auth-token-file", "/none"]).contains("/none cannot be read"));
}

#[test]
fn configured_token_file_is_relative_to_working_dir() {
    let home = tempfile::tempdir().unwrap();
    let file = token_file(home.path());
    let flags = ["--auth", "on", "--auth-token-file", file.to_str().unwrap()];
    let server = Server::start_in(&home.path().join("data"), &flags);
    std::fs::write(home.path().join("t.toml"), "auth_token_file = \"operator\"\n").unwrap();
    let below = home.path().join("below");
    std::fs::create_dir(&below).unwrap();
    let list = |dir: &Path, config: &str| {
        let mut command = weir(&["token", "list", "--admin-url", &server.admin_url]);
        command.env("WEIR_CONFIG", config).current_dir(dir);
        Done::of(command.output().unwrap())
    };
    list(home.path(), "t.toml").ok();
    let refused = list(&below, "../t.toml").refused(6);
    assert!(refused.contains("below/operator cannot be read"), "{refused}");
}

fn start_with_auth(home: &Path) -> Server {
    let file = token_file(home);
    let flags = [
        "--storage=memory",
        "--auth=on",
        "--auth-token-file",
        file.to_str().unwrap(),
    ];
    Server::start_in(&home.join("data"), &flags)
}

/// After 401, `weir cluster status --wait` would give up on a node that has only just been restarted.
#[test]
fn starting_node_does_not_call_a_token_invalid() {
    let home = tempfile::tempdir().unwrap();
    let (admin, absent) = (own_address(), own_address());
    let mut command = weir(&["serve", "--listen", ANY, "--peer-listen", ANY, "--admin-listen", &admin]);
    command.args(["--join", &absent, "--auth=on"]);
    command.arg("--auth-token-file").arg(token_file(home.path()));
    command.arg("--data-dir").arg(home.path().join("data"));
    let node = Running::start(command);
    node.until_it_says("joining a cluster");

    let url = format!("http://{admin}/metrics");
    let status_with = |token: &str| {
        let bearer = format!("Bearer {token}");
        weir_test_kit::requests::send("GET", &url, &[("authorization", &bearer)], "").status()
    };
    assert_eq!(status_with(&weir_auth::token::create("app").unwrap()), 503);
    assert_eq!(status_with(OPERATOR), 200);
}

#[test]
fn create_refuses_wildcard_grant() {
    let home = tempfile::tempdir().unwrap();
    let server = start_with_auth(home.path());
    let args = [
        "token",
        "create",
        "q",
        "--allow",
        "read:chat/*",
        "--admin-url",
        &server.admin_url,
    ];
    let refused = with_token(OPERATOR, &args).refused(2);
    assert!(refused.contains("write read:chat"), "{refused}");
    for (name, grant, reason) in [
        ("q", "read:chat/*", "write read:chat"),
        ("..", "read:chat", "cannot be named"),
    ] {
        let token = serde_json::json!({"name": name, "hash": "0".repeat(64), "grants": [grant]});
        let bearer = format!("Bearer {OPERATOR}");
        let url = format!("{}/v1/tokens", server.admin_url);
        let refused = weir_test_kit::requests::send("POST", &url, &[("authorization", &bearer)], &token.to_string());
        assert_eq!(refused.status(), 400);
        assert!(refused.text().unwrap().contains(reason), "{reason}");
    }
}

#[test]
fn revoke_takes_only_the_current_value() {
    let home = tempfile::tempdir().unwrap();
    let server = start_with_auth(home.path());
    let revoke = |given: &str| with_token(OPERATOR, &["token", "revoke", given, "--admin-url", &server.admin_url]);
    let list = format!("{}/v1/streams", server.url);
    let old = create(&server.admin_url, "web", "read:/");
    eventually("the token works", || get(&list, &old) == 200);
    assert_eq!(revoke(&old).ok(), "web is revoked\n");
    eventually("the token is revoked", || get(&list, &old) == 401);

    let new = create(&server.admin_url, "web", "read:/");
    eventually("its successor works", || get(&list, &new) == 200);
    let outdated = revoke(&old).refused(4);
    assert!(outdated.contains("nothing was revoked"));
    assert_eq!(get(&list, &new), 200);
    let unknown = revoke("wbe").refused(4);
    assert!(unknown.starts_with("error: there is no token 'wbe'"));

    let follow = |advice: Printed| with_token(OPERATOR, &advice.with(&["--admin-url", &server.admin_url]).args()).ok();
    assert!(follow(Printed::find(&unknown, "weir token list")).contains("web"));
    follow(Printed::find(&outdated, "weir token revoke"));
    eventually("its successor is revoked", || get(&list, &new) == 401);
}

#[test]
fn link_is_printed_unless_server_refuses() {
    let home = tempfile::tempdir().unwrap();
    let server = start_with_auth(home.path());
    let sign = ["token", "link", "news/1", "--url", &server.url];
    let refusal = with_token(OPERATOR, &sign).refused(1);
    let advice = Printed::find(&refusal, "weir token create")
        .fill("NAME", "signer")
        .fill("PREFIX", "news");
    let signer = with_token(OPERATOR, &advice.with(&["--admin-url", &server.admin_url]).args()).ok();
    assert_eq!(get(with_token(signer.trim(), &sign).ok().trim(), ""), 404);

    let token = create(&server.admin_url, "web", "read:chat,append:log");
    let link = |stream: &str, url: &str| with_token(&token, &["token", "link", stream, "--url", url]);
    let printed = link("chat/a b", &format!("{}/v1/stream", server.url)).ok();
    assert_eq!(get(printed.trim(), ""), 404);
    assert!(link("log", &server.url).refused(5).contains("may not read 'log'"));
    let offline = link("log", &own_address());
    assert!(offline.err.contains("not checked"), "{}", offline.err);
    assert!(offline.ok().contains("/v1/stream/log?link=web_"));
    let unknown = with_token("weir_web_other", &["token", "link", "chat", "--url", &server.url]);
    assert!(unknown.refused(6).contains("unknown, expired or revoked"));
}

#[test]
fn create_refuses_token_with_empty_secret() {
    let home = tempfile::tempdir().unwrap();
    let server = start_with_auth(home.path());
    for (token, status) in [
        ("", 400),
        ("\n", 400),
        ("weir_web_", 400),
        ("weir_web_\n", 400),
        ("weir_web_undefined", 400),
        ("null\n", 400),
        ("weir_web_secret", 200),
    ] {
        let digest = ring::digest::digest(&ring::digest::SHA256, token.as_bytes());
        let hash = hex::encode(digest);
        let body = serde_json::json!({"name": "web", "hash": hash, "grants": ["all:/"]});
        let request = client().post(format!("{}/v1/tokens", server.admin_url));
        let request = request.bearer_auth(OPERATOR).header("content-type", "application/json");
        assert_eq!(request.body(body.to_string()).send().unwrap().status(), status);
    }
}

#[test]
fn link_for_the_empty_name_opens_no_route() {
    let home = tempfile::tempdir().unwrap();
    let server = start_with_auth(home.path());
    let token = create(&server.admin_url, "web", "all:/");
    eventually("the token works", || {
        get(&format!("{}/v1/streams", server.url), &token) == 200
    });
    let link = weir_auth::link::sign("web", &SecretHash::of(&token), "", weir_auth::MAX_EXPIRY);
    for path in ["/v1/streams", "/v1/usage", "/v1/subscriptions"] {
        assert_eq!(get(&format!("{}{path}?link={link}", server.url), ""), 401, "{path}");
    }
}

#[test]
fn errors_name_an_empty_token_file_and_the_wrong_port() {
    let home = tempfile::tempdir().unwrap();
    let server = start_with_auth(home.path());
    let empty = home.path().join("app.token");
    std::fs::write(&empty, "\n").unwrap();
    let with_file = |file: &Path, args: &[&str]| {
        let mut command = weir(args);
        command
            .env("WEIR_URL", &server.url)
            .env("WEIR_TOKEN", OPERATOR)
            .env("WEIR_TOKEN_FILE", file);
        Done::of(command.output().unwrap())
    };
    assert!(
        with_file(&empty, &["stream", "list"])
            .refused(6)
            .contains("app.token is empty")
    );
    assert!(
        with_file(&empty, &["token", "link", "a"])
            .refused(1)
            .contains("app.token is empty")
    );
    with_file(Path::new(""), &["stream", "list"]).ok();

    for (token, command, code) in [(OPERATOR, ["token", "list"], 4), ("", ["cluster", "status"], 6)] {
        let refused = with_token(token, &[&command[..], &["--admin-url", &server.url]].concat()).refused(code);
        assert!(refused.contains("is a client port"), "{refused}");
    }
}
