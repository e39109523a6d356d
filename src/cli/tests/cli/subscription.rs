//! `weir subscription` against a server.

use std::io::{Read, Write as _};
use std::net::TcpListener;
use std::process::Command;
use std::sync::{Arc, mpsc};
use std::thread;

use serde_json::Value;
use tokio_rustls::rustls::{self, ServerConfig, ServerConnection, StreamOwned};
use weir_test_kit::commands::{Done, Running, weir};
use weir_test_kit::ports::ANY;
use weir_test_kit::process::Signal;
use weir_test_kit::requests::get;
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::{LONG, eventually};

fn command(server: &Server, args: &[&str]) -> Command {
    let mut command = weir(&["subscription", "--url", &server.url]);
    command.args(args);
    command
}

fn run(server: &Server, args: &[&str]) -> Done {
    Done::of(command(server, args).output().unwrap())
}

fn json(server: &Server, args: &[&str]) -> Value {
    let mut args = args.to_vec();
    args.push("--json");
    serde_json::from_str(&run(server, &args).ok()).unwrap()
}

/// A server with a stream for wakes.
fn start() -> Server {
    let server = Server::start(Storage::Memory);
    server
        .stream(&["create", "wakes", "--content-type", "application/json"])
        .ok();
    server
}

fn write(server: &Server, stream: &str, text: &str) {
    server.stream(&["create", stream, "--content-type", "text/plain"]).ok();
    server.stream(&["append", stream, text]).ok();
}

#[test]
fn list_and_show_follow_subscription_lifecycle() {
    let server = start();
    let id = "bills/für 7%";
    let create = [
        "create",
        id,
        "--pattern",
        "in/*",
        "--stream",
        "a b",
        "--wake-stream",
        "wakes",
        "--lease",
        "5m",
    ];
    assert_eq!(
        run(&server, &create).ok(),
        format!("{id}: created, pull-wake, linked streams: 1\n")
    );
    assert_eq!(
        run(&server, &create).ok(),
        format!("{id}: exists, pull-wake, linked streams: 1\n")
    );
    let listed = run(&server, &["list"]).ok();
    assert!(
        listed == format!("CONDITION  TYPE       STREAMS  BEHIND  ID\nidle       pull-wake  1        0 B     {id}\n"),
        "{listed}"
    );
    assert_eq!(run(&server, &["list", "x"]).ok(), "");

    write(&server, "a b", "one\n");
    let held = json(&server, &["claim", id, "--worker", "me"]);
    assert_eq!(held["streams"][0]["path"], "a%20b");
    let complaint = run(&server, &["claim", id]).refused(5);
    assert_eq!(complaint, "error: 'me' holds the lease\n");
    // A subscription is not notified of appends during its wake, but `show` must still report them.
    server.stream(&["append", "a b", "three\n"]).ok();
    let shown = json(&server, &["show", id]);
    assert_eq!(
        (&shown["condition"], &shown["wake"]["holder"]),
        (&"awake".into(), &"me".into())
    );
    assert_eq!(shown["streams"][0]["pending_bytes"], 10);
    let shown = run(&server, &["show", id]).ok();
    for line in [
        "wake          1, caused by a b, held by me",
        "behind        10 B in 1 of 1 stream",
    ] {
        assert!(shown.lines().any(|own| own == line), "{line} in\n{shown}");
    }
    run(&server, &["delete", id]).ok();
    run(&server, &["delete", id]).refused(4);
    assert_eq!(run(&server, &["list"]).ok(), "");
}

#[test]
fn list_is_served_on_both_ports() {
    let server = start();
    for id in ["a", "b"] {
        run(&server, &["create", id, "--stream", "x", "--wake-stream", "wakes"]).ok();
    }
    let list = |url: &str, query: &str| -> Value {
        let (status, response) = get(url, &format!("/v1/subscriptions{query}")).unwrap();
        assert_eq!(status, 200, "{response}");
        serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
    };
    for (query, count, more) in [("", 2, false), ("?limit=1", 1, true), ("?prefix=b", 1, false)] {
        let page = list(&server.admin_url, query);
        assert_eq!(page, list(&server.url, query));
        let found = page["subscriptions"].as_array().unwrap().len();
        assert_eq!((found, &page["more"]), (count, &more.into()), "{query}");
    }
    assert_eq!(server.admin("/v1/subscriptions?limit=x").0, 400);
}

#[test]
fn claim_with_ack_skips_pending_data() {
    let server = start();
    run(
        &server,
        &["create", "s", "--pattern", "in/**", "--wake-stream", "wakes"],
    )
    .ok();
    write(&server, "in/1", "one");
    let done = run(&server, &["claim", "s", "--ack"]).ok();
    assert!(done.contains(", acknowledged\nin/1  from -1 to "), "{done}");
    assert_eq!(
        run(&server, &["claim", "s"]).refused(5),
        "error: there is no work to claim: no linked stream has unacknowledged data\n"
    );
    assert_eq!(json(&server, &["show", "s"])["streams"][0]["pending_bytes"], 0);
}

#[test]
fn tail_processes_wakes_and_releases_lease() {
    let server = start();
    let create = [
        "create",
        "s",
        "--pattern",
        "in/*",
        "--wake-stream",
        "wakes",
        "--lease",
        "10m",
    ];
    run(&server, &create).ok();
    write(&server, "in/1", "before\n");
    let mut tail = Running::start(command(&server, &["tail", "s"]));
    assert_eq!(tail.out().recv_timeout(LONG).unwrap(), "before");
    assert_eq!(tail.err.recv_timeout(LONG).unwrap(), "==> in/1 <==");
    for round in 0..5 {
        let (stream, line) = (format!("in/{round}"), format!("line {round}"));
        write(&server, &stream, &format!("{line}\n"));
        assert_eq!(tail.out().recv_timeout(LONG).unwrap(), line);
    }
    eventually("all of it is acknowledged", || {
        let shown = json(&server, &["show", "s"]);
        shown["streams"]
            .as_array()
            .unwrap()
            .iter()
            .all(|stream| stream["pending_bytes"] == 0)
    });
    tail.signal(Signal::INT);
    assert_eq!(tail.wait(), 0);
    assert!(tail.out().recv().is_err(), "it has printed something twice");
    write(&server, "in/new", "more");
    run(&server, &["claim", "s"]).ok();
}

/// A receiver that refuses everything.
fn refusing_receiver() -> String {
    let listener = TcpListener::bind(ANY).unwrap();
    let url = format!("http://{}/in", listener.local_addr().unwrap());
    thread::spawn(move || {
        for mut connection in listener.incoming().map_while(Result::ok) {
            read_webhook(&mut connection);
            let _ = connection.write_all(b"HTTP/1.1 418 No\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
        }
    });
    url
}

#[test]
fn webhook_response_is_shown_and_counted() {
    let server = start();
    let url = refusing_receiver();
    run(&server, &["create", "hook", "--stream", "x", "--webhook", &url]).ok();
    run(&server, &["create", "quiet", "--stream", "y", "--webhook", &url]).ok();
    write(&server, "x", "news");
    eventually("the failure is listed", || {
        let listed = run(&server, &["list", "hook"]).ok();
        listed.contains("\nfailing ") && listed.contains("the receiver answered 418")
    });
    let shown = run(&server, &["show", "hook"]).ok();
    assert!(shown.contains(&format!("posted to {url}\n")) && shown.contains("  the receiver answered 418"));
    assert!(shown.contains("\nlast response 418 at 2"), "{shown}");
    eventually("it is counted", || {
        let (_, metrics) = server.admin("/metrics");
        let has = |line: &str| metrics.lines().any(|own| own.starts_with(line));
        has("weir_subscriptions{condition=\"failing\"} 1")
            && has("weir_subscriptions{condition=\"idle\"} 1")
            && has("weir_subscription_wakes_total{type=\"webhook\"} 1")
            && has("weir_subscription_deliveries_total{type=\"webhook\",result=\"failed\"} ")
    });
    let complaint = run(&server, &["tail", "hook"]).refused(1);
    assert_eq!(
        complaint,
        "error: the subscription 'hook' has its wakes posted to its webhook; this command needs a worker or pull-wake subscription\n"
    );
}

/// Receives webhooks by HTTPS, and refuses those that name an idle stream as too large. Returns its URL, its certificate and
/// the requests that it accepts.
fn private_receiver() -> (String, String, mpsc::Receiver<String>) {
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = rcgen::CertificateParams::new(["127.0.0.1".to_owned()])
        .unwrap()
        .self_signed(&key)
        .unwrap();
    #[expect(deprecated, reason = "the whole server uses ring")]
    let config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let config = config
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth();
    let config = Arc::new(
        config
            .with_single_cert(vec![certificate.der().clone()], key.serialize_der().try_into().unwrap())
            .unwrap(),
    );
    let listener = TcpListener::bind(ANY).unwrap();
    let url = format!("https://{}/in", listener.local_addr().unwrap());
    let (sender, accepted) = mpsc::channel();
    thread::spawn(move || {
        for socket in listener.incoming().map_while(Result::ok) {
            let mut connection = StreamOwned::new(ServerConnection::new(Arc::clone(&config)).unwrap(), socket);
            let request = read_webhook(&mut connection);
            let is_accepted = request.ends_with('}') && !request.contains(r#""has_pending":false"#);
            let status = if is_accepted { 200 } else { 413 };
            let _ = write!(
                connection,
                "HTTP/1.1 {status} X\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
            );
            if is_accepted {
                let _ = sender.send(request);
            }
        }
    });
    (url, certificate.pem(), accepted)
}

fn read_webhook(connection: &mut impl Read) -> String {
    let (mut request, mut part) = (Vec::new(), [0; 4096]);
    while !request.ends_with(b"}") {
        match connection.read(&mut part) {
            Ok(count @ 1..) => request.extend_from_slice(&part[..count]),
            _ => break,
        }
    }
    String::from_utf8(request).unwrap()
}

#[test]
fn update_moves_webhook_to_private_ca_with_secret() {
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        std::fs::write(dir.path().join(name), text).unwrap();
        dir.path().join(name).display().to_string()
    };
    let (url, certificate, accepted) = private_receiver();
    let server = Server::start_in(
        &dir.path().join("data"),
        &["--webhook-ca-file", &file("ca.pem", &certificate)],
    );
    write(&server, "in/idle", "old");
    run(
        &server,
        &["create", "hook", "--pattern", "in/*", "--webhook", &refusing_receiver()],
    )
    .ok();
    write(&server, "in/busy", "news");
    let update = |url: &str, headers: &str| {
        run(
            &server,
            &[
                "update",
                "hook",
                "--webhook",
                url,
                "--headers-file",
                &file("headers", headers),
            ],
        )
    };
    let fails_with = |reason: &str| eventually(reason, || run(&server, &["show", "hook"]).ok().contains(reason));
    fails_with("answered 418");
    update("ftp://127.0.0.1/", "A: b").refused(6);
    update(&private_receiver().0, "A: b").ok();
    fails_with("invalid peer certificate");

    update(&url, "\u{feff}# staging\r\nAuthorization: Bearer hush:1 \r\n\r\n").ok();
    let request = accepted.recv_timeout(LONG).unwrap();
    assert!(
        request.contains("\r\nauthorization: Bearer hush:1\r\n") && request.contains(r#""acked_offset":"-1""#),
        "{request}"
    );
    let shown = run(&server, &["show", "hook"]).ok();
    assert!(
        shown.contains("headers       authorization\n") && shown.contains("since the receiver responded with 413"),
        "{shown}"
    );
    assert!(!server.admin("/v1/subscriptions").1.contains("hush"));
}

#[test]
fn rotate_key_publishes_next_signing_key() {
    let server = start();
    let rotate = ["rotate-key", "--admin-url", &server.admin_url, "--json"];
    let ordered: Value = serde_json::from_str(&run(&server, &rotate).ok()).unwrap();
    let next = ordered["next_key"].as_str().unwrap();
    assert!(
        (300..=360).contains(&ordered["signs_in_seconds"].as_u64().unwrap()),
        "{ordered}"
    );
    // Again, with text output: the next key stays the same.
    let said = run(&server, &rotate[..3]).ok();
    assert!(
        said.starts_with(&format!("{next} is published, and starts signing in 5m")) || said.ends_with("in 6m\n"),
        "{said}"
    );
    eventually("both keys are published, and the old one signs", || {
        let (_, response) = get(&server.url, "/v1/stream/__ds/jwks.json").unwrap();
        let (_, keys) = response.split_once("\r\n\r\n").unwrap();
        let keys: Value = serde_json::from_str(keys).unwrap();
        keys["keys"].as_array().unwrap().len() == 2 && keys["keys"][1]["kid"] == next
    });
}

#[test]
fn errors_have_messages_and_exit_codes() {
    let server = start();
    let cases: &[(&[&str], i32, &str)] = &[
        (&["show", "nothing"], 4, "error: there is no subscription 'nothing'\n"),
        (&["claim", "nothing"], 4, "error: there is no subscription 'nothing'\n"),
        (&["tail", "nothing"], 4, "error: there is no subscription 'nothing'\n"),
        (&["create", "s", "--wake-stream", "wakes"], 2, "error: "),
        (&["create", "s"], 2, "error: "),
        (&["rotate-key"], 2, "error: this command also needs the admin port"),
        (
            &[
                "create",
                "s",
                "--pattern",
                "*",
                "--wake-stream",
                "wakes",
                "--lease",
                "1ms",
            ],
            6,
            "error: lease_ttl_ms must be ",
        ),
    ];
    for (args, code, start) in cases {
        let complaint = run(&server, args).refused(*code);
        assert!(complaint.starts_with(start), "{args:?}: {complaint}");
    }
    let created = run(&server, &["create", "s", "--pattern", "*", "--wake-stream", "later"]);
    let advice = format!("weir stream create {}/v1/stream/later ", server.url);
    assert!(created.err.contains(&advice), "{}", created.err);
    created.ok();
    assert!(run(&server, &["tail", "s"]).refused(4).contains("'later'"));
    let other = ["create", "s", "--pattern", "**", "--wake-stream", "later"];
    run(&server, &other).refused(5);
}

#[test]
fn tail_of_a_worker_subscription_begins_at_the_beginning_and_says_how_streams_end() {
    let server = start();
    write(&server, "in/1", "before\n");
    let mut tail = Running::start(command(&server, &["tail", "s", "--pattern", "in/*"]));
    assert_eq!(tail.out().recv_timeout(LONG).unwrap(), "before");
    run(&server, &["delete", "s"]).ok();
    assert_eq!(tail.out().recv_timeout(LONG).unwrap(), "before");
    server.stream(&["close", "in/1"]).ok();
    tail.until_it_says("in/1 is closed");
    server.stream(&["delete", "in/1"]).ok();
    tail.until_it_says("in/1 was deleted");
    tail.signal(Signal::TERM);
    assert_eq!(tail.wait(), 0);

    write(&server, "in/2", "missed\n");
    server.stream(&["delete", "in/2"]).ok();
    write(&server, "in/3", "later\n");
    assert!(run(&server, &["tail", "s"]).refused(1).contains("belongs to workers"));
    let done = run(&server, &["tail", "s", "--pattern", "in/*", "--until-idle"]);
    assert!(
        done.err.contains("messages of in/2 were trimmed or deleted"),
        "{}",
        done.err
    );
    assert_eq!(done.ok(), "later\n");
    let other_pattern = run(&server, &["tail", "s", "--pattern", "out/*"]).refused(1);
    assert!(other_pattern.contains("another pattern"), "{other_pattern}");
}

#[test]
fn failing_stream_is_shown_and_its_message_can_be_skipped() {
    let server = start();
    write(&server, "in/1", "poison\n");
    write(&server, "in/1", "good\n");
    run(&server, &["create", "s", "--pattern", "in/*"]).ok();
    assert!(
        run(&server, &["skip", "s", "in/1"])
            .refused(5)
            .contains("is not failing")
    );
    let post = |operation: &str, body: Value| -> Value {
        let path = format!("__ds/subscriptions/s/{operation}");
        serde_json::from_reader(server.send("POST", &path, &[], &body.to_string())).unwrap()
    };
    let epoch = &post("take", serde_json::json!({"worker": "holder-1"}))["streams"][0]["epoch"];
    assert!(run(&server, &["show", "s"]).ok().contains("in/1    holder-1"));
    let report = |offset: &str| serde_json::json!({"streams": [{"path": "in/1", "epoch": epoch, "offset": offset, "error": "no amount"}]});
    let beyond_tail = post("report", report("0000000000000000_0000000000000999"));
    assert_eq!(beyond_tail["error"]["code"], "INVALID_OFFSET");
    post("report", report("-1"));
    assert!(run(&server, &["list"]).ok().contains("s: in/1: no amount"));
    let shown = run(&server, &["show", "s"]).ok();
    assert!(
        shown.contains("failing       1 stream") && shown.ends_with("no amount\n"),
        "{shown}"
    );
    run(&server, &["retry", "s"]).ok();
    run(&server, &["skip", "s", "in/1", "--offset", "-1"]).ok();
    assert_eq!(
        run(&server, &["tail", "s", "--pattern", "in/*", "--until-idle"]).ok(),
        "good\n"
    );
}

#[test]
fn pull_wake_subscription_can_begin_at_the_beginning() {
    let server = start();
    write(&server, "in/1", "one");
    write(&server, "named", "two");
    let create = [
        "create",
        "s",
        "--pattern",
        "in/*",
        "--stream",
        "named",
        "--wake-stream",
        "wakes",
        "--start",
        "beginning",
    ];
    run(&server, &create).ok();
    eventually("both streams are pending", || {
        json(&server, &["show", "s"])["pending_bytes"] == 6
    });
    assert!(run(&server, &["claim", "s"]).ok().contains("named  from -1"));
}
