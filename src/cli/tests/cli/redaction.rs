//! No secret is printed: a marker is given as every secret, in the right place and in wrong ones, and all output is searched.

use std::path::Path;
use std::sync::{Arc, Mutex};

use axum::extract::Request;
use axum::http::StatusCode;
use serde_json::json;
use tokio::runtime::Runtime;
use weir_test_kit::alarms::{Injected, declare};
use weir_test_kit::commands::{Done, run, weir};
use weir_test_kit::ports::ANY;
use weir_test_kit::process::Signal;
use weir_test_kit::requests::send;
use weir_test_kit::server::Server;
use weir_test_kit::wait::{LONG, eventually};

const MARKER: &str = "Zq7Marker";

/// A secret without a recognizable form. As the operator's token, it is also a valid name for a token.
const OPAQUE: &str = "Zq7Marker0123456789abcdef0123456789abcdef";
const TOKEN: &str = "weir_web_Zq7Marker0123456789abcdef0123456789abcdef01";
const JWT: &str = "eyJhbGciOiJIUzI1NiJ9.eyJleHAiOjF9.Zq7Marker";
const PRIVATE_KEY: &str = "-----BEGIN PRIVATE KEY-----\nZq7Marker\n-----END PRIVATE KEY-----";

fn assert_clean(what: &str, output: &str) {
    let leak = output
        .lines()
        .find(|line| line.to_lowercase().contains(&MARKER.to_lowercase()));
    assert_eq!(leak, None, "{what}");
}

/// Runs a command, and searches its output.
fn check(args: &[&str], variables: &[(&str, &str)]) -> Done {
    let done = Done::of(weir(args).envs(variables.iter().copied()).output().unwrap());
    assert_clean(&format!("{args:?} {variables:?}"), &format!("{}{}", done.out, done.err));
    done
}

/// Runs a command line whose arguments have no spaces, and searches its output.
fn check_line(line: &str, variables: &[(&str, &str)]) -> Done {
    check(&Vec::from_iter(line.split(' ')), variables)
}

fn write(dir: &Path, name: &str, content: &str) -> String {
    std::fs::write(dir.join(name), content).unwrap();
    dir.join(name).to_str().unwrap().to_owned()
}

fn with_login(url: &str) -> String {
    url.replacen("://", &format!("://ada:{MARKER}@"), 1)
}

/// Stands in for a JWKS provider, a collector, a bucket, a receiver of webhooks and a source of copies. It takes spans, and
/// refuses all else.
struct Service {
    url: String,
    /// Each request's target and headers.
    heads: Arc<Mutex<Vec<String>>>,
    spans: Arc<Mutex<String>>,
    _runtime: Runtime,
}

impl Service {
    fn start() -> Self {
        let runtime = Runtime::new().unwrap();
        let heads = Arc::<Mutex<Vec<String>>>::default();
        let spans = Arc::<Mutex<String>>::default();
        let receive = {
            let heads = Arc::clone(&heads);
            let spans = Arc::clone(&spans);
            move |request: Request| async move {
                let (head, body) = request.into_parts();
                heads.lock().unwrap().push(format!("{} {:?}", head.uri, head.headers));
                if head.uri.path() != "/v1/traces" {
                    return StatusCode::FORBIDDEN;
                }
                let body = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
                spans.lock().unwrap().push_str(&String::from_utf8_lossy(&body));
                StatusCode::OK
            }
        };
        let listener = runtime.block_on(tokio::net::TcpListener::bind(ANY)).unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        runtime.spawn(axum::serve(listener, axum::Router::new().fallback(receive)).into_future());
        Self {
            url,
            heads,
            spans,
            _runtime: runtime,
        }
    }

    /// Waits until the marker was really sent to this path.
    fn expect_secret(&self, path: &str) {
        eventually(&format!("the secret is sent to {path}"), || {
            let heads = self.heads.lock().unwrap();
            heads.iter().any(|head| head.starts_with(path) && head.contains(MARKER))
        });
    }

    fn s3_variables(&self) -> [(&str, &str); 4] {
        [
            ("AWS_ENDPOINT_URL", &self.url),
            ("AWS_ACCESS_KEY_ID", "test"),
            ("AWS_SECRET_ACCESS_KEY", OPAQUE),
            ("AWS_SESSION_TOKEN", OPAQUE),
        ]
    }
}

#[test]
fn settings_print_no_secret() {
    let home = tempfile::tempdir().unwrap();
    let url = format!("https://ada:{MARKER}@example.org/keys?key={MARKER}");
    let malformed = format!("s3://ada:a/ {MARKER}@bucket");
    let keys = run(&["config", "--json"]).json();
    let mut files = 0;
    for (number, key) in keys.as_object().unwrap().keys().enumerate() {
        let flag = format!("--{}", key.replace('_', "-"));
        let variable = format!("WEIR_{}", key.to_uppercase());
        // All layers share their parser, so each value takes only one of them.
        let set = |layer: usize, value: &str| match (number + layer) % 3 {
            0 => check(&["config", &format!("{flag}={value}")], &[]),
            1 => check(&["config", "--json"], &[(&variable, value)]),
            _ => {
                let file = write(home.path(), "weir.toml", &format!("{key} = {}", json!(value)));
                check(&["config", "--config", &file], &[])
            }
        };
        set(0, &url);
        set(1, TOKEN);
        if set(2, &malformed).err.contains("a file's path") {
            files += 1;
            set(0, OPAQUE).refused(2);
            set(1, PRIVATE_KEY).refused(2);
        }
    }
    assert!(files >= 11, "{files}");

    for json in [&[][..], &["--json"]] {
        let printed = check(
            &[&["config", "--auth-jwt-issuer=us", "--auth-jwks", &url], json].concat(),
            &[],
        )
        .ok();
        assert!(printed.contains("https://***@example.org/keys?***"), "{printed}");
    }
    for (line, reason) in [
        (format!("auth_jwks = \"{url}"), "line 2"),
        (format!("auth_token_file = {OPAQUE}"), "line 2, column 19"),
        (OPAQUE.to_owned(), "line 2"),
        (format!("{OPAQUE} = 1"), "unknown key"),
        (format!("auth_token = '{OPAQUE}'"), "unknown key 'auth_token'"),
        (format!("auth_token_file = ['{OPAQUE}']"), "invalid value"),
    ] {
        let file = write(home.path(), "weir.toml", &format!("zone = 'a'\n{line}\n"));
        let refusal = check(&["config", "--config", &file], &[]).refused(2);
        assert!(refusal.contains(reason), "{refusal}");
    }
    check(&["config"], &[("WEIR_AUTH_TOKEN", OPAQUE)]).refused(2);
}

#[test]
fn arguments_print_no_secret() {
    let home = tempfile::tempdir().unwrap();
    let service = Service::start();
    let url = with_login(&service.url);
    let tls = url.replace("http:", "https:");
    let bare = url.replace("http://", "");
    let token = write(home.path(), "token", TOKEN);
    let lines = write(home.path(), "lines", &format!("{TOKEN}\n{TOKEN}"));
    let data = home.path().join("data").display().to_string();
    // No command may fall back on a default address.
    let mut variables = vec![("WEIR_URL", &*url), ("WEIR_ADMIN_URL", &url), ("WEIR_TOKEN", TOKEN)];
    variables.extend(service.s3_variables());
    for line in [
        "stream info a".to_owned(),
        "subscription rotate-key --admin-url=".to_owned(),
        "cluster status".to_owned(),
        format!("stream info a --url {tls}"),
        format!("stream info a --url {bare}?key={MARKER}"),
        format!("stream info {url}/v1/stream/a?key={MARKER}"),
        format!("stream fork {url}/v1/stream/a {tls}/v1/stream/b"),
        format!("stream info {TOKEN}"),
        format!("stream copy {url}/v1/stream/a?key={MARKER}"),
        format!("stream copy {url}/v1/stream/a?key={MARKER}&offset=-1"),
        format!("stream copy {url}/v1/stream/a --source-token-file {OPAQUE}"),
        format!("stream copy {tls}/v1/stream/a --source-cert {token} --source-key {OPAQUE}"),
        format!("stream copy {bare}/v1/stream/a"),
        format!("stream list --token-file {OPAQUE}"),
        format!("stream list --token-file {JWT}"),
        format!("stream list --token-file {lines}"),
        format!("stream list --token={OPAQUE}"),
        format!("stream list a {OPAQUE}"),
        format!("stream list --limit {OPAQUE}"),
        format!("stream list --url {tls} --cert {token} --key {OPAQUE}"),
        format!("cluster status --admin-url ftp://{bare}"),
        format!("cluster backups s3://ada:{MARKER}@bucket"),
        "cluster backups s3://bucket/backups".to_owned(),
        format!("cluster restore {data} --data-dir {data} --tier-url s3://ada:{MARKER}@bucket"),
        format!("token create {TOKEN} --allow read:a"),
        format!("token create a --allow {OPAQUE}"),
        format!("token {OPAQUE}"),
        format!("bench append --url {url}/path"),
    ] {
        assert_ne!(check_line(&line, &variables).code, 0, "{line}");
    }
    service.expect_secret("/v1/stream/a?key=");
    service.expect_secret("/bucket");
    let header = format!("X-Key: {MARKER}");
    check(&["subscription", "update", "a", "--headers-file", &header], &variables).refused(2);
    check(&["stream", "list", "--key", PRIVATE_KEY], &variables).refused(2);
    variables.push(("AWS_ENDPOINT_URL", &url));
    check_line("cluster backups s3://bucket/backups", &variables).refused(2);

    let link = check_line("token link a", &variables).ok();
    assert!(
        link.starts_with(&format!("{}/v1/stream/a?link=web_", service.url)),
        "{link}"
    );

    for name in [
        "WEIR_CONFIG",
        "WEIR_TOKEN_FILE",
        "WEIR_KEY",
        "WEIR_TIER_URL",
        "WEIR_AUTH_JWKS",
    ] {
        variables.push((name, OPAQUE));
    }
    for command in [
        "serve",
        "stream",
        "token link",
        "cluster restore",
        "subscription rotate-key",
    ] {
        check_line(&format!("{command} --help"), &variables).ok();
    }
}

#[test]
fn node_prints_no_secret() {
    declare(Injected::Fault);
    let home = tempfile::tempdir().unwrap();
    let service = Service::start();
    let data = home.path().join("data");
    let operator = write(home.path(), "operator", OPAQUE);
    let mut command = weir(&["dev", "--listen", ANY, "--admin-listen", ANY, "--peer-listen", ANY]);
    command.args([
        "--log-filter=trace",
        "--access-log=on",
        "--auth=on",
        "--tier-url=s3://bucket/tier",
    ]);
    command.args(["--auth-token-file", &operator, "--auth-jwt-secret-file", &operator]);
    command.arg("--auth-jwt-issuer=us");
    command.arg(format!("--auth-jwks={}/keys?key={MARKER}", with_login(&service.url)));
    command.arg("--data-dir").arg(&data);
    command.envs(service.s3_variables()).envs([
        (
            "OTEL_EXPORTER_OTLP_ENDPOINT",
            format!("{}?key={MARKER}", with_login(&service.url)),
        ),
        (
            "OTEL_EXPORTER_OTLP_HEADERS",
            format!("x-key={MARKER},{MARKER},x-odd=%0A{MARKER}"),
        ),
        ("OTEL_BSP_SCHEDULE_DELAY", "20".to_owned()),
    ]);
    let mut server = Server::spawn_command(command, &data);
    let variables = [
        ("WEIR_URL", &*server.url),
        ("WEIR_ADMIN_URL", &server.admin_url),
        ("WEIR_TOKEN", OPAQUE),
    ];
    let run = |line: &str| check_line(line, &variables);
    eventually("the node has a leader", || run("token list").code == 0);

    let headers = write(home.path(), "headers", &format!("X-Key: {MARKER}"));
    let webhook = format!("{}/in?key={MARKER}", service.url);
    run(&format!(
        "subscription create b --pattern a --webhook {}",
        with_login(&webhook)
    ))
    .refused(6);
    run(&format!(
        "subscription create s --pattern a --webhook {webhook} --headers-file {headers}"
    ))
    .ok();
    run("stream create a --data 1").ok();
    service.expect_secret("/in");
    eventually("the delivery has failed", || {
        run("subscription show s").ok().contains("403")
    });
    run("subscription list").ok();

    let bearer = format!("Bearer {OPAQUE}");
    let request = |method: &str, url: String, body: &str| {
        let response = send(method, &url, &[("authorization", &bearer)], body);
        let status = response.status();
        assert_clean(&url, &format!("{:?}", response.headers()));
        assert_clean(&url, &response.text().unwrap());
        status
    };
    for secret in [OPAQUE, TOKEN, JWT] {
        run(&format!("token revoke {secret}")).refused(4);
        let revoke = format!("{}/v1/tokens/{secret}/revoke", server.admin_url);
        assert_eq!(request("POST", revoke, "{}"), 404);
    }
    for name in [OPAQUE, TOKEN] {
        let token = json!({"name": name, "hash": "0".repeat(64), "grants": ["read:a"]});
        let created = request("POST", format!("{}/v1/tokens", server.admin_url), &token.to_string());
        assert!(created.is_client_error(), "{created}");
    }
    for token in [TOKEN, JWT] {
        check_line("stream list", &[variables[0], ("WEIR_TOKEN", token)]).refused(6);
    }
    assert_eq!(request("HEAD", format!("{}/v1/stream/{TOKEN}", server.url), ""), 404);
    assert_eq!(
        server.send("GET", &format!("a?link=web_1_{OPAQUE}"), &[], "").status(),
        401
    );
    for path in ["/v1/node", "/v1/cluster", "/metrics"] {
        assert_eq!(request("GET", format!("{}{path}", server.admin_url), ""), 200);
    }
    assert!(run("cluster report -").ok().contains("/keys?***"));
    for path in ["/keys", "/v1/traces"] {
        service.expect_secret(path);
    }
    eventually("the spans are exported", || {
        service.spans.lock().unwrap().contains("/v1/node")
    });

    server.signal(Signal::TERM);
    let log = server.wait(LONG).1;
    assert_clean("the log", &log);
    assert_clean("the spans", &service.spans.lock().unwrap());
    assert!(log.contains("TRACE") && log.contains(r#"path="/v1/tokens/***/revoke" arguments"#));
}
