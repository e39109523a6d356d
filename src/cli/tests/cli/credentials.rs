//! Credentials go only where they were meant to go, allow no more than they name, and last no longer than they do.

use std::sync::mpsc;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};
use weir_test_kit::commands::{Done, weir};
use weir_test_kit::paths::scratch;
use weir_test_kit::proxy::{Fate, Proxy};
use weir_test_kit::requests::{get_json, succeed};
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::{eventually, with_enough_time};

use crate::logins::{OPERATOR, create, sign, token_file, with_token};

#[test]
fn token_of_the_environment_goes_only_to_its_server() {
    let home = scratch();
    let file = token_file(home.path());
    let server = Server::start_with(Storage::Memory, &["--auth-token-file", file.to_str().unwrap()]);
    let (sender, heads) = mpsc::channel();
    let other = Proxy::start(&server.url, move |head: &str| {
        sender.send(head.to_owned()).unwrap();
        Fate::Passes
    });
    let create = |url: &str, flags: &[&str]| {
        let mut command = weir(&["stream", "create", &format!("{url}/v1/stream/s")]);
        command.env("WEIR_URL", &server.url).env("WEIR_TOKEN_FILE", &file);
        Done::of(command.args(flags).output().unwrap())
    };
    create(&server.url.replace("127.0.0.1", "localhost"), &[]).ok();
    let refused = create(&other.url, &[]);
    assert!(
        refused.code != 0 && refused.err.contains("--token-file"),
        "{}",
        refused.err
    );
    assert!(!heads.recv().unwrap().contains(OPERATOR));
    create(&other.url, &["--token-file", file.to_str().unwrap()]).ok();
}

#[test]
fn guest_who_may_append_cannot_close() {
    let home = scratch();
    let file = token_file(home.path());
    let server = Server::start_with(Storage::Memory, &["--auth-token-file", file.to_str().unwrap()]);
    let bearer = |name, grant| format!("Bearer {}", create(&server.admin_url, name, grant));
    let guest = bearer("guest", "read+append:lobby");
    let host = bearer("host", "create+append:lobby");
    succeed("PUT", &server.stream_url("lobby"), &[("authorization", &host)], "");
    let post = |login: &str, closes, body| {
        let headers = [("authorization", login), ("stream-closed", closes)];
        server.send("POST", "lobby", &headers, body).status()
    };
    assert_eq!([post(&guest, "true", ""), post(&guest, "true", "1")], [403, 403]);
    assert_eq!([post(&guest, "false", "1"), post(&host, "true", "")], [204, 204]);
}

#[test]
fn subscription_ends_with_its_jwt_unless_a_later_one_renews_it() {
    let home = scratch();
    let file = token_file(home.path());
    let file = file.to_str().unwrap();
    let flags = [
        "--auth-token-file",
        file,
        "--auth-jwt-secret-file",
        file,
        "--auth-jwt-leeway",
        "0s",
    ];
    let server = Server::start_with(Storage::Memory, &flags);
    let operator = format!("Bearer {OPERATOR}");
    let operator = [("authorization", operator.as_str())];
    succeed("PUT", &server.stream_url("wakes"), &operator, "");
    let subscribe = |id: &str, seconds: u64| {
        let end = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() + seconds;
        let claims = json!({"sub": "ada", "exp": end, "weir": "all:/"}).to_string();
        let bearer = format!("Bearer {}", sign(OPERATOR.as_bytes(), &claims));
        let config = json!({"type": "pull-wake", "pattern": "in/*", "wake_stream": "wakes"}).to_string();
        let response = server.send(
            "PUT",
            &format!("__ds/subscriptions/{id}"),
            &[("authorization", &bearer)],
            &config,
        );
        let created: Option<Value> = response
            .status()
            .is_success()
            .then(|| serde_json::from_reader(response).unwrap());
        created.map(|created| created["created_by"]["expires_at"].as_str().unwrap().to_owned())
    };
    let suspended =
        |id: &str| get_json(&server.stream_url(&format!("__ds/subscriptions/{id}")), &operator)["suspended"].clone();

    let first_end = with_enough_time(2, |seconds| subscribe("ended", seconds));
    eventually("it is suspended", || suspended("ended").is_string());
    assert!(subscribe("ended", 1000).unwrap() > first_end);
    assert_eq!(suspended("ended"), Value::Null);

    let ends = [1000, 3000, 2000].map(|seconds| subscribe("renewed", seconds).unwrap());
    assert!(ends[0] < ends[1] && ends[1] == ends[2], "{ends:?}");

    // A later JWT that may not read a linked stream renews nothing.
    let url = server.stream_url("__ds/subscriptions/renewed");
    succeed(
        "POST",
        &format!("{url}/streams"),
        &operator,
        r#"{"streams":["secret"]}"#,
    );
    let grants = ["subscribe:renewed", "read:in", "append:wakes"];
    let claims = json!({"sub": "ada", "exp": 253_402_300_000_u64, "weir": grants}).to_string();
    let bearer = format!("Bearer {}", sign(OPERATOR.as_bytes(), &claims));
    let config = json!({"type": "pull-wake", "pattern": "in/*", "wake_stream": "wakes"}).to_string();
    let response = server.send(
        "PUT",
        "__ds/subscriptions/renewed",
        &[("authorization", &bearer)],
        &config,
    );
    assert_eq!(response.status(), 403);
}

#[test]
fn new_token_of_the_same_name_resumes_no_subscription() {
    let home = scratch();
    let file = token_file(home.path());
    let server = Server::start_with(Storage::Memory, &["--auth-token-file", file.to_str().unwrap()]);
    let url = server.stream_url("__ds/subscriptions/s");
    let config = json!({"type": "pull-wake", "pattern": "in/*", "wake_stream": "wakes"}).to_string();
    let leaked = format!("Bearer {}", create(&server.admin_url, "web", "all:/"));
    succeed("PUT", &url, &[("authorization", &leaked)], &config);
    with_token(OPERATOR, &["token", "revoke", "web", "--admin-url", &server.admin_url]).ok();
    let renewed = format!("Bearer {}", create(&server.admin_url, "web", "all:/"));
    let renewed = [("authorization", renewed.as_str())];
    assert!(
        get_json(&url, &renewed)["suspended"]
            .as_str()
            .unwrap()
            .contains("revoked")
    );
    succeed("PUT", &url, &renewed, &config);
    assert_eq!(get_json(&url, &renewed)["suspended"], Value::Null);
}
