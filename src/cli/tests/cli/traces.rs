//! Following one request: its id, the access log, and its trace.

use std::collections::BTreeSet;
use std::net::TcpListener;

use serde_json::{Value, json};

use crate::http::{header, send, succeed};
use crate::logins::{client, create, token_file};
use crate::support::{ANY, LONG, Server, eventually, weir};

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
const PARENT: &str = "b7ad6b7169203331";

fn log_of(mut server: Server) -> String {
    server.signal("-TERM");
    let (status, log) = server.wait(LONG);
    assert!(status.success(), "{log}");
    log
}

#[test]
fn every_response_has_an_id() {
    let (server, client) = (Server::start(), client());
    let mut ids = BTreeSet::new();
    for url in [&server.url, &server.admin] {
        for path in ["/openapi.json", "/nothing"].repeat(150) {
            assert!(ids.insert(header(
                &client.get(format!("{url}{path}")).send().unwrap(),
                "x-request-id"
            )));
        }
        let id = |sent: &str| header(&send("GET", url, &[("x-request-id", sent)], ""), "x-request-id");
        assert_eq!(id("my-id.1"), "my-id.1");
        for unsafe_id in ["", "a status=200", "<b>", &"x".repeat(129)] {
            assert_eq!(id(unsafe_id).len(), 16);
        }
    }
    assert!(header(&server.send("POST", "a", &[], "1"), "access-control-expose-headers").contains("x-request-id"));
    assert!(!log_of(server).contains("my-id.1"));
}

#[test]
fn the_access_log_names_logins_and_has_no_secrets() {
    let home = tempfile::tempdir().unwrap();
    let file = token_file(home.path());
    let args = [
        "--storage=memory",
        "--access-log=on",
        "--log-format=json",
        "--log-filter=warn,weir_http::bearer=debug",
        "--auth=on",
        "--auth-token-file",
        file.to_str().unwrap(),
    ];
    let server = Server::start_with(home.path(), &args);
    let token = create(&server.admin, "chat", "all:chat");
    let (bearer, parent) = (format!("Bearer {token}"), format!("00-{TRACE}-{PARENT}-01"));
    let headers = [("authorization", &*bearer), ("traceparent", &*parent)];
    let created = succeed("PUT", &format!("{}/v1/streams/chat/a%20b", server.url), &headers, "");
    let refused = send("GET", &format!("{}/v1/cluster", server.admin), &headers[..1], "");
    for target in ["a?link=SIGNATURE", "a%3Flink%3DSIGNATURE", "a&link=SIGNATURE"] {
        assert_eq!(server.send("GET", target, &[], "").status(), 401);
    }
    let log = log_of(server);
    assert!(
        !log.contains(&token) && !log.contains("SIGNATURE") && !log.contains("/readyz"),
        "{log}"
    );
    let lines: Vec<Value> = log.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let fields = |response| {
        let line = lines
            .iter()
            .find(|line| line["request_id"] == header(response, "x-request-id"))
            .unwrap();
        assert!(
            line["duration_ms"].is_number() && line["client"] == "127.0.0.1",
            "{line}"
        );
        json!(["port", "stream", "login", "status", "trace_id"].map(|field| &line[field]))
    };
    assert_eq!(fields(&created), json!(["client", "chat/a b", "chat", 201, TRACE]));
    assert_eq!(fields(&refused), json!(["admin", null, "chat", 403, null]));
    // The line with the reason.
    assert!(
        lines
            .iter()
            .any(|line| line["span"]["request_id"] == header(&refused, "x-request-id"))
    );
}

#[test]
fn a_silent_collector_or_wrong_variables_stop_nothing() {
    for (variable, value, logged) in [
        ("OTEL_EXPORTER_OTLP_TIMEOUT", "600000", "exporting traces"),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc", "must be http/protobuf"),
        ("OTEL_SDK_DISABLED", "TRUE", "ended"),
    ] {
        let (home, collector) = (tempfile::tempdir().unwrap(), TcpListener::bind(ANY).unwrap());
        collector.set_nonblocking(true).unwrap();
        let mut command = weir(&[
            "dev",
            "--storage=memory",
            "--listen",
            ANY,
            "--admin-listen",
            ANY,
            "--peer-listen",
            ANY,
        ]);
        command.env(
            "OTEL_EXPORTER_OTLP_ENDPOINT",
            format!("http://{}", collector.local_addr().unwrap()),
        );
        command.envs([("OTEL_BSP_MAX_QUEUE_SIZE", "2"), (variable, value)]);
        let server = Server::spawn_command(command, home.path());
        for _ in 0..20 {
            succeed("PUT", &format!("{}/v1/stream/a", server.url), &[], "");
        }
        let mut held = None;
        if variable.ends_with("TIMEOUT") {
            eventually("an export hangs", || held.insert(collector.accept()).is_ok());
        }
        assert!(log_of(server).contains(logged), "{variable}");
        assert!(collector.accept().is_err(), "{variable}");
    }
}
