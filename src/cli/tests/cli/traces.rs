//! Following one request: its id, the access log, and its trace.

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};

use axum::body::Bytes;
use axum::http::HeaderMap;
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTracePartialSuccess, ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message as _;
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use weir_test_kit::commands::weir;
use weir_test_kit::dev_cluster::{DevPorts, dev_nodes_with};
use weir_test_kit::ports::ANY;
use weir_test_kit::process::Signal;
use weir_test_kit::requests::{header, send, succeed};
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::{LONG, eventually};

use crate::logins::{client, create, token_file};

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
const PARENT: &str = "b7ad6b7169203331";

fn log_of(mut server: Server) -> String {
    server.signal(Signal::TERM);
    let (status, log) = server.wait(LONG);
    assert!(status.success(), "{log}");
    log
}

#[test]
fn every_response_has_request_id() {
    let (server, client) = (Server::start(Storage::Memory), client());
    let mut ids = BTreeSet::new();
    for url in [&server.url, &server.admin_url] {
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
fn access_log_names_logins_without_secrets() {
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
    let server = Server::start_in(home.path(), &args);
    let token = create(&server.admin_url, "chat", "all:chat");
    let (bearer, parent) = (format!("Bearer {token}"), format!("00-{TRACE}-{PARENT}-01"));
    let headers = [("authorization", &*bearer), ("traceparent", &*parent)];
    let created = succeed("PUT", &format!("{}/v1/streams/chat/a%20b", server.url), &headers, "");
    let refused = send("GET", &format!("{}/v1/cluster", server.admin_url), &headers[..1], "");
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
fn server_survives_hung_collector_or_invalid_variables() {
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

#[test]
fn otel_variables_and_headers_follow_specification() {
    let (home, runtime, (sender, exports)) = (tempfile::tempdir().unwrap(), Runtime::new().unwrap(), channel());
    let receive = move |headers: HeaderMap, body: Bytes| async move {
        let _ = sender.send((headers, ExportTraceServiceRequest::decode(body).unwrap()));
        let partial_success = Some(ExportTracePartialSuccess {
            rejected_spans: 1,
            error_message: "over quota".to_owned(),
        });
        ExportTraceServiceResponse { partial_success }.encode_to_vec()
    };
    let listener = runtime.block_on(tokio::net::TcpListener::bind(ANY)).unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    runtime.spawn(axum::serve(listener, axum::Router::new().fallback(receive)).into_future());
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
    command.envs([
        ("OTEL_EXPORTER_OTLP_ENDPOINT", &*endpoint),
        ("OTEL_EXPORTER_OTLP_HEADERS", "x-key=k"),
        ("OTEL_EXPORTER_OTLP_TRACES_HEADERS", ""),
        ("OTEL_RESOURCE_ATTRIBUTES", "team=a%2Cb"),
        ("OTEL_TRACES_SAMPLER", "ALWAYS_ON"),
        ("OTEL_BSP_SCHEDULE_DELAY", "20"),
    ]);
    let server = Server::spawn_command(command, home.path());
    // The second is exported only by `always_on`, and only after the response to the first export.
    for (parent, is_continued) in [
        ("00-abcdef-1-1", false),
        (&format!("00-{}-{PARENT}-00", "1".repeat(32)), true),
    ] {
        send(
            "GET",
            &format!("{}/nothing", server.url),
            &[("traceparent", parent)],
            "",
        );
        let (headers, export) = exports.recv_timeout(LONG).unwrap();
        assert_eq!(headers["x-key"], "k");
        let batch = &export.resource_spans[0];
        assert!(format!("{:?}", batch.resource).contains("\"a,b\""), "{batch:?}");
        assert_eq!(batch.scope_spans[0].spans[0].parent_span_id.is_empty(), !is_continued);
    }
    assert!(log_of(server).contains("over quota"));
}

/// Starts a collector. Returns its URL, and each span with the node that sent it.
fn collector(runtime: &Runtime) -> (String, Receiver<(String, Span)>) {
    let (sender, spans) = channel();
    let receive = move |headers: HeaderMap, body: Bytes| async move {
        assert_eq!(headers["x-key"], "a b");
        for batch in ExportTraceServiceRequest::decode(body).unwrap().resource_spans {
            let attributes = batch.resource.unwrap().attributes;
            let node = attributes
                .iter()
                .find(|pair| pair.key == "service.instance.id")
                .unwrap();
            for span in batch.scope_spans.into_iter().flat_map(|scope| scope.spans) {
                let _ = sender.send((format!("{node:?}"), span));
            }
        }
    };
    let listener = runtime.block_on(tokio::net::TcpListener::bind(ANY)).unwrap();
    let url = format!("http://{}/otlp/?tenant=1", listener.local_addr().unwrap());
    let routes = axum::Router::new().route("/otlp/v1/traces", axum::routing::post(receive));
    runtime.spawn(axum::serve(listener, routes).into_future());
    (url, spans)
}

/// The spans from the caller's child down to `span`, once all have arrived.
fn path_to<'a>(spans: &'a [(String, Span)], span: &'a (String, Span)) -> Option<Vec<&'a (String, Span)>> {
    let mut path = vec![span];
    while hex::encode(&path[0].1.parent_span_id) != PARENT {
        path.insert(
            0,
            spans
                .iter()
                .find(|(_, other)| other.span_id == path[0].1.parent_span_id)?,
        );
    }
    Some(path)
}

#[test]
fn trace_follows_append_to_leader() {
    let (home, ports, runtime) = (
        tempfile::tempdir().unwrap(),
        DevPorts::choose(),
        Runtime::new().unwrap(),
    );
    let (endpoint, received) = collector(&runtime);
    let variables = [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", &*endpoint),
        ("OTEL_EXPORTER_OTLP_HEADERS", "x-key=a%20b"),
        ("OTEL_BSP_SCHEDULE_DELAY", "20"),
    ];
    let _nodes = dev_nodes_with(&ports, home.path(), &["--groups=1"], &variables);
    let url = |node| format!("{}/v1/stream/a", ports.client(node));
    let unsampled = format!("00-{}-{PARENT}-00", "1".repeat(32));
    for node in 1..=3 {
        succeed("PUT", &url(node), &[("traceparent", &unsampled)], "");
        succeed(
            "POST",
            &url(node),
            &[("traceparent", &format!("00-{TRACE}-{PARENT}-01"))],
            "1",
        );
    }
    let mut spans = Vec::new();
    for step in ["commit", "apply"] {
        eventually(&format!("the {step} of a forwarded append is traced"), || {
            spans.extend(received.try_iter());
            spans.iter().filter_map(|span| path_to(&spans, span)).any(|path| {
                let names = path.iter().map(|(_, span)| span.name.as_str());
                let succeeded = path
                    .iter()
                    .all(|(_, span)| span.status.as_ref().is_none_or(|status| status.code == 0));
                names.eq(["append", "forward", "propose", step]) && path[0].0 != path[3].0 && succeeded
            })
        });
    }
    assert!(
        spans.iter().all(|(_, span)| hex::encode(&span.trace_id) == TRACE),
        "{spans:?}"
    );
}
