//! Secrets, key sets and the rules for JWTs, as operators configure them.

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use rcgen::{KeyPair, PKCS_ED25519, SigningKey as _};
use serde_json::json;
use weir_test_kit::alarms::{Injected, declare};
use weir_test_kit::commands::run;
use weir_test_kit::process::Signal;
use weir_test_kit::server::Server;
use weir_test_kit::wait::{LONG, eventually};

use crate::logins::{OPERATOR, client, get, sign};

const READER: &str = r#"{"exp":253402300000,"iss":"us","weir":"read:/"}"#;

fn write(dir: &Path, name: &str, content: impl AsRef<[u8]>) -> String {
    fs::write(dir.join(name), content).unwrap();
    dir.join(name).to_str().unwrap().to_owned()
}

/// Starts a server with logins. Its token file is as Notepad saves it.
fn start(dir: &Path, flags: &[&str]) -> Server {
    let token = write(dir, "token", format!("\u{feff}{OPERATOR}\r\n"));
    let auth = ["--storage", "memory", "--auth", "true", "--auth-token-file", &token];
    Server::start_in(dir, &[&auth, flags].concat())
}

fn log_of(mut server: Server) -> String {
    server.signal(Signal::TERM);
    server.wait(LONG).1
}

pub(crate) fn is_refused(server: &Server, source: &str) -> bool {
    let metrics = client()
        .get(format!("{}/metrics", server.admin_url))
        .bearer_auth(OPERATOR);
    let metrics = metrics.send().unwrap().error_for_status().unwrap().text().unwrap();
    metrics.contains(&format!("weir_auth_source_refused{{source=\"{source}\"}} 1"))
}

#[test]
fn jwt_secret_works_trimmed_and_untrimmed() {
    let binary = [b" ", &[0x81; 31][..]].concat();
    let (line, longer) = ([&binary[..], b"\n"].concat(), binary.repeat(2));
    let marked = format!("\u{feff}{OPERATOR}\r\n");
    for (file, secret) in [
        (&line[..], &binary[..]),
        (&longer, &longer[1..]),
        (marked.as_bytes(), OPERATOR.as_bytes()),
    ] {
        let home = tempfile::tempdir().unwrap();
        let server = start(
            home.path(),
            &["--auth-jwt-secret-file", &write(home.path(), "secret", file)],
        );
        let status = |key| get(&format!("{}/v1/streams", server.url), &sign(key, READER));
        assert_eq!([file, secret, &secret[1..]].map(status), [200, 200, 401]);
    }
}

/// The response and the log give the reason for a refused JWT.
#[test]
fn jwt_without_weir_claim_gets_configured_grants() {
    let home = tempfile::tempdir().unwrap();
    let flags = [
        ["--auth-jwt-secret-file", &write(home.path(), "secret", [b's'; 32])],
        ["--auth-jwt-issuer", "ours"],
        ["--auth-jwt-grants", "all:users/{sub}"],
        ["--log-filter", "weir_http=debug"],
    ];
    let server = start(home.path(), &flags.concat());
    let jwt = |issuer: &str| {
        sign(
            &[b's'; 32],
            &json!({"exp": 253_402_300_000_u64, "iss": issuer, "sub": 42}).to_string(),
        )
    };
    let status = |user| get(&format!("{}/v1/stream/users/{user}/a", server.url), &jwt("ours"));
    assert_eq!([42, 43].map(status), [404, 403]);
    for url in [&server.url, &server.admin_url] {
        let refused = client()
            .get(format!("{url}/v1/subscriptions"))
            .bearer_auth(jwt("theirs"))
            .send()
            .unwrap();
        assert_eq!(refused.status(), 401);
        assert!(
            refused.headers()["www-authenticate"]
                .to_str()
                .unwrap()
                .contains("(iss) 'theirs'")
        );
    }
    let log = log_of(server);
    assert!(
        log.matches("(iss) 'theirs'").count() == 2 && !log.contains(&jwt("theirs")),
        "{log}"
    );
}

#[test]
fn token_create_refuses_expiry_in_milliseconds() {
    let home = tempfile::tempdir().unwrap();
    let server = start(home.path(), &[]);
    let order =
        json!({"name": "late", "hash": "0".repeat(64), "grants": ["read:a"], "expires_at": 1_800_000_000_000_u64});
    let request = client()
        .post(format!("{}/v1/tokens", server.admin_url))
        .bearer_auth(OPERATOR);
    let refused = request
        .header("content-type", "application/json")
        .body(order.to_string())
        .send()
        .unwrap();
    assert!(refused.status() == 400 && refused.text().unwrap().contains("milliseconds"));
    let file = home.path().join("token");
    let list = run(&[
        "token",
        "list",
        "--admin-url",
        &server.admin_url,
        "--token-file",
        file.to_str().unwrap(),
    ]);
    assert!(!list.ok().contains("late"));
}

#[test]
fn invalid_jwks_keeps_keys_and_empty_jwks_drops_them() {
    declare(Injected::Fault);
    let home = tempfile::tempdir().unwrap();
    let server = start(
        home.path(),
        &[
            "--auth-jwt-issuer=us",
            "--auth-jwks",
            home.path().join("keys").to_str().unwrap(),
        ],
    );
    let key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
    let message = [r#"{"alg":"EdDSA"}"#, READER].map(|part| BASE64.encode(part)).join(".");
    let jwt = format!("{message}.{}", BASE64.encode(key.sign(message.as_bytes()).unwrap()));
    let list = format!("{}/v1/streams", server.url);
    let state = || (is_refused(&server, "jwks"), get(&list, &jwt).as_u16());
    assert_eq!(state(), (true, 401));
    let keys = json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": BASE64.encode(key.public_key_raw())}]});
    for (text, expected) in [
        (&*format!("\u{feff}{keys}"), (false, 200)),
        ("<html>", (true, 200)),
        (r#"{"keys":[]}"#, (true, 401)),
    ] {
        write(home.path(), "keys", text);
        // An unknown key has the set read again early.
        assert_eq!(get(&list, &sign(b"unknown", READER)), 401);
        eventually(text, || state() == expected);
    }
    assert!(log_of(server).contains("its JWTs are refused until the keys have been loaded"));
}

#[test]
fn logged_error_fails_test_without_declared_fault() {
    let home = tempfile::tempdir().unwrap();
    let missing = home.path().join("keys");
    let server = start(
        home.path(),
        &["--auth-jwt-issuer=us", "--auth-jwks", missing.to_str().unwrap()],
    );
    let failure = catch_unwind(AssertUnwindSafe(|| log_of(server))).unwrap_err();
    let said = failure.downcast::<String>().unwrap();
    assert!(said.starts_with("false alarms") && said.contains("auth_jwks"), "{said}");
}
