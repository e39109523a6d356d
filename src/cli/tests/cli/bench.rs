//! `weir bench`: every workload against a server, and against servers with wrong responses.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};
use weir_test_kit::commands::{Done, run, weir};
use weir_test_kit::server::{Server, Storage};

fn bench(work: &str, urls: &[&str], args: &[&str]) -> Done {
    let mut command = weir(&["bench", work, "--json"]);
    for url in urls {
        command.args(["--url", url]);
    }
    Done::of(command.args(args).output().unwrap())
}

fn report(done: Done) -> Value {
    serde_json::from_str(&done.ok()).unwrap()
}

/// A second of measurement shows that the workload runs, unless the machine stalls for that long.
const SECONDS: [u32; 3] = [1, 5, 25];

const NOTHING_DONE: &str = "error: no operation succeeded\n";

const LATE: &str = "not sent in time";

/// How many seconds were measured.
fn seconds(report: &Value) -> f64 {
    report["seconds"].as_f64().unwrap()
}

/// How many operations were due.
fn due(report: &Value, done: &Value) -> u64 {
    done.as_u64().unwrap() + report["errors"][LATE].as_u64().unwrap_or(0)
}

fn briefly(work: &str, server: &Server, args: &[&str]) -> Value {
    let measure = |seconds: u32| {
        let duration = format!("{seconds}s");
        let time = ["--duration", &duration, "--warm-up", "100ms"];
        (seconds, bench(work, &[&server.url], &[args, &time].concat()))
    };
    let mut measured = SECONDS.into_iter().map(measure);
    let (seconds, done) = measured
        .find(|(_, done)| !done.err.starts_with(NOTHING_DONE.trim_end()))
        .unwrap();
    let report = report(done);
    let errors = report["errors"].as_object().unwrap();
    // The last operations are due shortly before the end, which a busy machine may miss.
    assert!(errors.keys().all(|error| error == LATE), "{report}");
    assert_eq!(report["errors_in_warm_up"], 0);
    assert_eq!(report["work"], work);
    assert_eq!(report["seconds"], f64::from(seconds));
    let latency = |name: &str| report["latency_us"][name].as_u64().unwrap();
    let ascending = ["p50", "p90", "p99", "p99_9", "max"].map(latency);
    assert!(ascending[0] > 0 && ascending.is_sorted(), "{report}");
    assert!(report["client_cpu_seconds"].as_f64().unwrap() > 0.0);
    report
}

#[test]
fn append_is_measured_and_stored() {
    let server = Server::start(Storage::Memory);
    let closed = briefly(
        "append",
        &server,
        &["--connections", "4", "--streams", "3", "--threads", "2"],
    );
    assert_eq!(closed["loop"], "closed");
    let operations = closed["operations"].as_u64().unwrap();
    assert_eq!(closed["bytes_per_second"], (operations * 256) as f64 / seconds(&closed));

    let counted = ["--count", "50", "--size", "10", "--streams", "3", "--prefix", "counted"];
    let counted = report(bench("append", &[&server.url], &counted));
    assert_eq!(counted["operations"], 50);
    let stored = (0..3).map(|number| server.stream(&["read", &format!("counted-{number}")]).ok().len());
    assert_eq!(stored.sum::<usize>(), 500);

    let json = [
        "--count",
        "5",
        "--size",
        "10",
        "--streams",
        "1",
        "--prefix",
        "json",
        "--content-type",
    ];
    report(bench(
        "append",
        &[&server.url],
        &[&json[..], &["application/json"]].concat(),
    ));
    let lines = server.stream(&["read", "json-0"]).ok();
    assert!(
        lines.lines().count() == 5 && lines.lines().all(|line| line.len() == 10),
        "{lines}"
    );
}

#[test]
fn append_keeps_fixed_rate() {
    let server = Server::start(Storage::Memory);
    let open = briefly("append", &server, &["--connections", "3", "--rate", "50"]);
    assert_eq!(open["loop"], "open");
    assert_eq!(due(&open, &open["operations"]) as f64, 50.0 * seconds(&open), "{open}");
}

#[test]
fn catch_up_reads_entire_streams() {
    let server = Server::start(Storage::Memory);
    let streams = [
        "--connections",
        "3",
        "--streams",
        "2",
        "--stream-bytes",
        "100001",
        "--size",
        "30000",
    ];
    let report = briefly("catch-up", &server, &streams);
    let operations = report["operations"].as_u64().unwrap();
    let bytes = (operations * 100_001) as f64;
    assert_eq!(report["bytes_per_second"], bytes / seconds(&report));
}

#[test]
fn fan_out_delivers_every_message_to_every_reader() {
    let server = Server::start(Storage::Memory);
    for work in ["sse", "long-poll"] {
        let readers = ["--connections", "6", "--streams", "2", "--rate", "40", "--size", "100"];
        let report = briefly(work, &server, &readers);
        let written = &report["counts"]["written"];
        assert_eq!(due(&report, written) as f64, 40.0 * seconds(&report), "{report}");
        assert_eq!(report["operations"], written.as_u64().unwrap() * 3, "{report}");
    }
}

#[test]
fn readers_skip_messages_of_earlier_run() {
    let server = Server::start(Storage::Memory);
    for (work, rate) in [("tokens", "--stream-rate"), ("sse", "--rate"), ("long-poll", "--rate")] {
        let prefix = format!("same-{work}");
        let mut args = vec!["--streams", "1", "--prefix", &prefix];
        args.extend((work != "tokens").then_some("--connections=1"));
        briefly(work, &server, &[&args[..], &[rate, "5"]].concat());
        let report = briefly(work, &server, &[&args[..], &[rate, "20"]].concat());
        assert_eq!(report["operations"], report["counts"]["written"], "{report}");
    }
}

#[test]
fn tokens_are_delivered_once() {
    let server = Server::start(Storage::Memory);
    let report = briefly("tokens", &server, &["--streams", "5", "--prefix", "tokens"]);
    assert_eq!(
        report["operations"].as_f64(),
        Some(100.0 * seconds(&report)),
        "{report}"
    );
    assert_eq!(report["operations"], report["counts"]["written"]);
    let stored = server.stream(&["read", "tokens-4"]).ok();
    let first = stored.lines().next().unwrap();
    assert_eq!(first.len(), 64);
    // The last of five writers is first due 40 ms into the period of 50 ms.
    assert!(first.starts_with(r#"{"token":"00000000000040000000 "#), "{first}");
}

#[test]
fn tokens_are_read_at_next_node_and_loss_is_counted() {
    let silent = |request: &str, _| match request.split(' ').next() {
        Some("PUT") => CREATED.to_owned(),
        Some("POST") => APPENDED.to_owned(),
        _ => "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n".to_owned(),
    };
    let nodes = [Fake::start(silent), Fake::start(silent)];
    let args = ["--streams=1", "--duration=100ms", "--warm-up=0s", "--timeout=2s"];
    let done = bench("tokens", &[&nodes[0].url, &nodes[1].url], &args);
    assert_eq!((done.code, done.err.as_str()), (1, NOTHING_DONE));
    let report: Value = serde_json::from_str(&done.out).unwrap();
    assert_eq!(report["errors"]["the last message did not come"], 1);
    assert_eq!(
        (nodes[0].count("GET"), nodes[1].count("GET"), nodes[1].count("POST")),
        (0, 1, 0)
    );
}

#[test]
fn catch_up_reads_streams_round_robin() {
    let fake =
        Fake::start(|_, _| "HTTP/1.1 200 OK\r\nStream-Up-To-Date: true\r\nContent-Length: 1\r\n\r\nx".to_owned());
    let args = [
        "--connections=1",
        "--streams=40",
        "--stream-bytes=1",
        "--count=80",
        "--prefix=turn",
    ];
    report(bench("catch-up", &[&fake.url], &args));
    assert_eq!(fake.count("POST"), 40);
    for stream in 0..40 {
        assert_eq!(fake.count(&format!("GET /v1/stream/turn-{stream}?")), 2);
    }
}

#[test]
fn create_workload_creates_streams() {
    let server = Server::start(Storage::Memory);
    briefly("create", &server, &["--connections", "4"]);
    let counted = ["--count", "20", "--size", "5", "--prefix", "made"];
    assert_eq!(report(bench("create", &[&server.url], &counted))["operations"], 20);
    assert_eq!(server.stream(&["list", "made-", "--json"]).ok().lines().count(), 20);
    assert_eq!(server.stream(&["read", "made-19"]).ok().len(), 5);
}

/// A server with predefined responses, which records the requests.
struct Fake {
    url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Fake {
    /// `response` gets the first line of a request and the number of requests before it.
    fn start(response: impl Fn(&str, usize) -> String + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::new(Mutex::new(Vec::new()));
        let (seen, response) = (Arc::clone(&requests), Arc::new(response));
        thread::spawn(move || {
            for connection in listener.incoming() {
                let (seen, response) = (Arc::clone(&seen), Arc::clone(&response));
                thread::spawn(move || serve(connection.unwrap(), &seen, &*response));
            }
        });
        Self { url, requests }
    }

    fn count(&self, method: &str) -> usize {
        let requests = self.requests.lock();
        requests.iter().filter(|line| line.starts_with(method)).count()
    }
}

/// Responds to requests until the client disconnects.
fn serve(connection: TcpStream, seen: &Mutex<Vec<String>>, response: &dyn Fn(&str, usize) -> String) -> Option<()> {
    let mut writer = connection.try_clone().ok()?;
    let mut reader = BufReader::new(connection);
    loop {
        let mut first = String::new();
        reader.read_line(&mut first).ok().filter(|bytes| *bytes > 0)?;
        let mut length = 0;
        loop {
            let mut line = String::new();
            reader.read_line(&mut line).ok()?;
            if line == "\r\n" {
                break;
            }
            if let Some(value) = line.strip_prefix("Content-Length: ") {
                length = value.trim().parse().ok()?;
            }
        }
        reader.read_exact(&mut vec![0; length]).ok()?;
        let before = {
            let mut seen = seen.lock();
            seen.push(first.clone());
            seen.len() - 1
        };
        writer.write_all(response(&first, before).as_bytes()).ok()?;
    }
}

const CREATED: &str = "HTTP/1.1 201 Created\r\nContent-Length: 0\r\n\r\n";
const APPENDED: &str = "HTTP/1.1 204 No Content\r\n\r\n";
const BUSY: &str = "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 4\r\n\r\nbusy";

#[test]
fn errors_are_counted_by_kind() {
    let fake = Fake::start(|request, before| match before % 3 {
        _ if request.starts_with("PUT") => CREATED.to_owned(),
        0 => BUSY.to_owned(),
        1 => "nonsense\r\n\r\n".to_owned(),
        _ => APPENDED.to_owned(),
    });
    let args = ["--connections", "1", "--streams", "3", "--count", "9"];
    let some = report(bench("append", &[&fake.url], &args));
    assert_eq!(some["operations"], 3);
    assert_eq!(some["errors"], json!({"503": 3, "malformed answer": 3}));

    let fake = Fake::start(|request, _| if request.starts_with("PUT") { CREATED } else { BUSY }.to_owned());
    let done = bench("append", &[&fake.url], &args);
    assert_eq!((done.code, done.err.as_str()), (1, "error: no operation succeeded\n"));
    let report: Value = serde_json::from_str(&done.out).unwrap();
    assert_eq!(
        (&report["operations"], &report["errors"]),
        (&json!(0), &json!({"503": 9}))
    );
}

#[test]
fn fixed_rate_latency_includes_server_stall() {
    let stall = |request: &str, before: usize| {
        if before == 10 {
            thread::sleep(Duration::from_millis(600));
        }
        if request.starts_with("PUT") { CREATED } else { APPENDED }.to_owned()
    };
    // However busy the machine is, all operations are sent.
    let args = ["--connections", "1", "--streams", "1", "--count", "100"];
    // About 60 of them wait for the slow response.
    let open = [&args[..], &["--rate", "100"]].concat();
    let open = report(bench("append", &[&Fake::start(stall).url], &open));
    assert!(open["latency_us"]["p50"].as_u64().unwrap() > 20_000, "{open}");
    let closed = report(bench("append", &[&Fake::start(stall).url], &args));
    assert!(closed["latency_us"]["max"].as_u64().unwrap() >= 600_000, "{closed}");
    assert!(closed["latency_us"]["p50"].as_u64().unwrap() < 300_000, "{closed}");
}

#[test]
fn fixed_rate_counts_unsent_operations_as_errors() {
    let slow = |request: &str, _: usize| {
        if request.starts_with("PUT") {
            return CREATED.to_owned();
        }
        thread::sleep(Duration::from_millis(50));
        APPENDED.to_owned()
    };
    let args = [
        "--connections",
        "1",
        "--streams",
        "1",
        "--duration",
        "1s",
        "--warm-up",
        "0s",
        "--rate",
        "100",
    ];
    let report = report(bench("append", &[&Fake::start(slow).url], &args));
    let (done, late) = (&report["operations"], &report["errors"]["not sent in time"]);
    assert_eq!(done.as_u64().unwrap() + late.as_u64().unwrap(), 100, "{report}");
    assert!(done.as_u64().unwrap() <= 21, "{report}");
}

#[test]
fn append_to_ursula_goes_to_leader() {
    let leader = Fake::start(|request, _| if request.starts_with("PUT") { CREATED } else { APPENDED }.to_owned());
    let elsewhere = leader.url.clone();
    let follower = Fake::start(move |request, _| {
        let path = request.split(' ').nth(1).unwrap();
        format!("HTTP/1.1 307 Temporary Redirect\r\nLocation: {elsewhere}{path}\r\nContent-Length: 0\r\n\r\n")
    });
    let args = [
        "--target",
        "ursula",
        "--connections",
        "4",
        "--streams",
        "4",
        "--count",
        "12",
    ];
    let report = report(bench("append", &[&follower.url, &leader.url], &args));
    assert_eq!((&report["operations"], &report["errors"]), (&json!(12), &json!({})));
    assert_eq!((leader.count("POST"), follower.count("POST")), (12, 0));
}

#[test]
fn invalid_options_and_server_errors_are_reported() {
    let cases: [(&[&str], i32, &str); 9] = [
        (
            &["append", "--duration", "18446744073709551615s 1000ms"],
            2,
            "error: invalid value",
        ),
        (
            &["append", "--warm-up", "18446744073709551615s"],
            2,
            "error: invalid value",
        ),
        (
            &["append", "--url", "ftp://127.0.0.1"],
            2,
            "error: 'ftp://127.0.0.1' is not a server's address",
        ),
        (
            &["append", "--count", "5", "--duration", "3s"],
            2,
            "error: the argument '--count <OPERATIONS>' cannot be used",
        ),
        (
            &["append", "--rate", "0"],
            2,
            "error: invalid value '0' for '--rate <PER_SECOND>'",
        ),
        (
            &["append", "--prefix", "a/b/c"],
            2,
            "error: invalid value 'a/b/c' for '--prefix <NAME>'",
        ),
        (
            &["sse", "--count", "5"],
            2,
            "error: --count cannot be used with long-poll, sse or tokens; use --duration",
        ),
        // Nothing listens on port 9 of a machine that runs tests; a privileged port is never given out by chance.
        (
            &["append", "--url", "http://127.0.0.1:9"],
            3,
            "error: no response from 127.0.0.1:9: ",
        ),
        (
            &["create", "--url", "http://127.0.0.1:9"],
            3,
            "error: no response from 127.0.0.1:9: ",
        ),
    ];
    for (args, code, start) in cases {
        let complaint = run(&[&["bench"], args].concat()).refused(code);
        assert!(complaint.starts_with(start), "{args:?}: {complaint}");
    }
    let refusing = Fake::start(|_, _| "HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n".to_owned());
    let complaint = bench("append", &[&refusing.url], &["--prefix", "mine"]).refused(1);
    assert!(
        complaint.ends_with(" cannot be created: the server responded with 403\n"),
        "{complaint}"
    );
}
