//! Startup and shutdown of a server.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use weir_test_kit::alarms::{Injected, Log, declare};
use weir_test_kit::commands::{run, weir};
use weir_test_kit::noise;
use weir_test_kit::ports::ANY;
use weir_test_kit::process::{Process, Signal};
use weir_test_kit::requests::get;
use weir_test_kit::server::{ANY_PORTS, Server, Storage, wait_until_ready};
use weir_test_kit::wait::{LONG, eventually, within};

fn start_refused(dir: &Path, listen: &str, admin_listen: &str, code: i32) -> String {
    let dir = dir.to_str().unwrap();
    run(&[
        "dev",
        "--log-filter",
        "off",
        "--data-dir",
        dir,
        "--listen",
        listen,
        "--admin-listen",
        admin_listen,
        "--peer-listen",
        ANY,
    ])
    .refused(code)
}

#[test]
fn admin_port_serves_health_and_metrics() {
    let server = Server::start(Storage::Memory);
    server.stream(&["create", "a-name-that-no-label-may-have"]).ok();
    server.stream(&["append", "a-name-that-no-label-may-have", "data"]).ok();
    assert_eq!(server.admin("/livez").0, 200);
    eventually("it is ready", || server.admin("/readyz").0 == 200);
    assert_eq!(server.admin("/nothing").0, 404);
    let (status, metrics) = server.admin("/metrics");
    assert_eq!(status, 200);
    for expected in [
        "content-type: text/plain; version=0.0.4",
        "weir_build_info{version=\"",
        "weir_http_requests_total{operation=\"append\",status=\"200\"} 1\n",
        "weir_http_request_duration_seconds_bucket{operation=\"create\",le=\"",
        "# TYPE weir_http_request_duration_seconds histogram",
        "process_resident_memory_bytes ",
        "process_open_fds ",
        "process_start_time_seconds ",
    ] {
        assert!(metrics.contains(expected), "{metrics}\nlacks {expected}");
    }
    assert!(!metrics.contains("a-name-that-no-label-may-have"));
    // The client port does not serve metrics.
    assert_eq!(get(&server.url, "/metrics").unwrap().0, 404);
}

#[test]
fn start_refuses_locked_data_directory() {
    let home = tempfile::tempdir().unwrap();
    let mut server = Server::start_in(home.path(), &[]);
    let complaint = start_refused(home.path(), "127.0.0.1:0", "127.0.0.1:0", 11);
    let expected = format!(
        "error: the data directory {} is in use by another process",
        home.path().display()
    );
    assert!(complaint.starts_with(&expected), "{complaint}");
    server.kill();
    Server::start_in(home.path(), &[]);
}

#[test]
fn start_refuses_changed_storage_kind() {
    let home = tempfile::tempdir().unwrap();
    Server::start_in(home.path(), &["--storage", "redb"]).kill();
    let complaint = run(&[
        "dev",
        "--log-filter",
        "off",
        "--storage",
        "file",
        "--data-dir",
        home.path().to_str().unwrap(),
        "--listen",
        ANY,
        "--admin-listen",
        ANY,
        "--peer-listen",
        ANY,
    ])
    .refused(11);
    assert!(
        complaint.ends_with("holds streams with storage 'redb', not 'file'\n"),
        "{complaint}"
    );
}

/// All files under a directory.
fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let (dirs, mut files): (Vec<_>, Vec<_>) = entries.partition(|path| path.is_dir());
    files.extend(dirs.iter().flat_map(|dir| self::files(dir)));
    files
}

#[test]
fn start_refuses_damaged_store() {
    for part in ["identity.json", "journal/", "groups/"] {
        let home = tempfile::tempdir().unwrap();
        Server::start_in(home.path(), &[]).kill();
        let files = files(home.path());
        let is_meant = |path: &&PathBuf| path.strip_prefix(home.path()).unwrap().starts_with(part);
        let damaged: Vec<_> = files.iter().filter(is_meant).collect();
        assert!(!damaged.is_empty(), "{files:?}");
        for path in damaged {
            std::fs::write(path, [b'x'; 100_000]).unwrap();
        }
        let complaint = start_refused(home.path(), ANY, ANY, 12);
        assert!(
            complaint.starts_with("error: the storage could not be opened: "),
            "{part}: {complaint}"
        );
    }
}

#[test]
fn storage_failure_exits_without_data_loss() {
    let home = tempfile::tempdir().unwrap();
    declare(Injected::Fault);
    // A journal segment has 64 MiB. The limit is a little higher, so that a write beyond it fails, with an error instead of
    // a signal.
    let mut server = Server::start_limited(home.path(), "trap '' XFSZ; ulimit -f 140000");
    server.stream(&["create", "log", "--content-type", "text/plain"]).ok();
    let input = noise("log", 1_000_000).repeat(150).into_bytes();
    // Short, as the server does not respond after the failure. A busy machine may still refuse a request before it.
    let append = ["append", "log", "--retry-for", "3s"];
    let complaint = server.stream_with(&input, &append).err;
    let (status, log) = server.wait(LONG);
    assert_eq!(status.code(), Some(13), "{log}");
    let last = log.lines().last().unwrap();
    assert!(
        last.starts_with("error: the storage failed, and the process stopped: "),
        "{log}"
    );

    let (_, told) = complaint.split_once("(the first ").unwrap();
    let acknowledged: usize = told.split(' ').next().unwrap().parse().unwrap();
    let server = Server::start_in(home.path(), &[]);
    let stored = server.stream(&["read", "log"]).ok();
    assert!(
        stored.len() >= acknowledged && input.starts_with(stored.as_bytes()),
        "{acknowledged}, {}",
        stored.len()
    );
}

#[test]
fn start_raises_open_file_limit() {
    let home = tempfile::tempdir().unwrap();
    let server = Server::start_limited(home.path(), "ulimit -Sn 64");
    let (_, metrics) = server.admin("/metrics");
    let value = metrics
        .lines()
        .find_map(|line| line.strip_prefix("process_max_fds "))
        .unwrap();
    assert!(value.parse::<f64>().unwrap() > 64.0, "{value}");
}

#[test]
fn server_survives_closed_stderr() {
    let home = tempfile::tempdir().unwrap();
    let log = Log::anonymous();
    let mut command = weir(&["dev", "--storage", "memory", "--log-filter", "debug", "--data-dir"]);
    let mut node = Process::start(command.arg(home.path()).args(ANY_PORTS), Stdio::piped());
    // The end of this loop closes the pipe.
    for line in BufReader::new(node.take_stderr()).lines().map(Result::unwrap) {
        writeln!(log.writer(), "{line}").unwrap();
        if line.contains(": serving") {
            break;
        }
    }
    let urls = node.urls().unwrap();
    wait_until_ready(&urls.admin);
    let stream = |args: &[&str]| run(&[&["stream", "--url", &urls.client], args].concat()).ok();
    stream(&["create", "log", "--content-type", "text/plain", "--data", "served"]);
    assert_eq!(stream(&["read", "log"]), "served");
    node.signal(Signal::TERM);
    assert_eq!(node.wait_at_most(LONG).unwrap().code(), Some(0));
}

#[test]
fn start_reports_port_in_use() {
    let home = tempfile::tempdir().unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let complaint = start_refused(home.path(), &address, "127.0.0.1:0", 10);
    assert!(complaint.starts_with(&format!(
        "error: listen: cannot listen on {address}: the port is in use"
    )));
    let complaint = start_refused(home.path(), "127.0.0.1:0", &address, 10);
    assert!(
        complaint.starts_with(&format!("error: admin_listen: cannot listen on {address}")),
        "{complaint}"
    );
}

#[test]
fn start_reports_unusable_data_directory() {
    let complaint = start_refused(Path::new("/dev/null/weir"), "127.0.0.1:0", "127.0.0.1:0", 11);
    assert!(
        complaint.starts_with("error: the data directory /dev/null/weir cannot be used: "),
        "{complaint}"
    );
}

#[test]
fn signal_exits_cleanly_without_data_loss() {
    for (signal, storage) in [
        (Signal::TERM, "redb"),
        (Signal::INT, "redb"),
        (Signal::TERM, "file"),
        (Signal::INT, "memory"),
    ] {
        let home = tempfile::tempdir().unwrap();
        let args = [
            "--storage",
            storage,
            "--sse-max-duration",
            "1h",
            "--drain-timeout",
            "1h",
        ];
        let mut server = Server::start_in(home.path(), &args);
        server
            .stream(&["create", "log", "--content-type", "text/plain", "--data", "kept"])
            .ok();
        // A live read that would last an hour, as would a shutdown that waits for it.
        let mut live = TcpStream::connect(server.url.trim_start_matches("http://")).unwrap();
        write!(
            live,
            "GET /v1/stream/log?offset=-1&live=sse HTTP/1.1\r\nHost: weir\r\n\r\n"
        )
        .unwrap();
        let mut first = [0; 16];
        live.read_exact(&mut first).unwrap();
        assert_eq!(&first, b"HTTP/1.1 200 OK\r");
        server.signal(signal);
        let (status, log) = server.wait(LONG);
        assert_eq!(status.code(), Some(0), "{log}");
        assert!(!log.contains("ERROR"), "{log}");
        if storage != "memory" {
            server.restart();
            assert_eq!(server.stream(&["read", "log"]).ok(), "kept");
        }
    }
}

#[test]
fn sighup_shuts_down_gracefully_unless_ignored() {
    let home = tempfile::tempdir().unwrap();
    let mut server = Server::start_in(home.path(), &[]);
    server
        .stream(&["create", "log", "--content-type", "text/plain", "--data", "kept"])
        .ok();
    // The terminal and its shell both send SIGHUP.
    server.signal(Signal::HUP);
    server.signal(Signal::HUP);
    let (status, log) = server.wait(LONG);
    assert_eq!(status.code(), Some(0), "{log}");
    assert!(log.contains("signal=\"SIGHUP\""), "{log}");

    let mut server = Server::start_limited(home.path(), "trap '' HUP");
    server.signal(Signal::HUP);
    assert_eq!(server.stream(&["read", "log"]).ok(), "kept");
    server.signal(Signal::TERM);
    let (status, log) = server.wait(LONG);
    assert_eq!(status.code(), Some(0), "{log}");
    assert!(
        log.contains("signal=\"SIGTERM\"") && !log.contains("signal=\"SIGHUP\""),
        "{log}"
    );
}

#[test]
fn failed_start_does_not_pin_storage_kind() {
    let home = tempfile::tempdir().unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    start_refused(home.path(), &taken.local_addr().unwrap().to_string(), ANY, 10);
    Server::start_in(home.path(), &["--storage", "file"]);
}

#[test]
fn log_filter_for_one_module_enables_no_others() {
    let home = tempfile::tempdir().unwrap();
    let mut server = Server::start_in(home.path(), &["--log-filter", "info,weir_http=debug"]);
    server.signal(Signal::TERM);
    let (_, log) = server.wait(LONG);
    assert!(log.contains("serving") && !log.contains("openraft"), "{log}");
}

/// Sends a part of a request, after the server has begun to read it.
fn stuck_request(server: &Server) -> TcpStream {
    server.stream(&["create", "log", "--content-type", "text/plain"]).ok();
    let mut stuck = TcpStream::connect(server.url.trim_start_matches("http://")).unwrap();
    let head = "POST /v1/stream/log HTTP/1.1\r\nHost: weir\r\nContent-Type: text/plain\r\nContent-Length: 9\r\n\
                Expect: 100-continue\r\n\r\n";
    stuck.write_all(head.as_bytes()).unwrap();
    let go_on = b"HTTP/1.1 100 Continue\r\n\r\n";
    let mut response = vec![0; go_on.len()];
    stuck.read_exact(&mut response).unwrap();
    assert_eq!(response, go_on);
    stuck.write_all(b"abc").unwrap();
    stuck
}

/// Waits until the server has received the signal.
fn until_draining(server: &Server) {
    within(LONG, "the server is not ready", || server.admin("/readyz").0 == 503);
}

/// Waits until the server refuses connections, which it does a moment after it stopped being ready.
fn until_refusing(server: &Server) {
    // The kernel ignores a client that connects at the last moment, which would try again after a second.
    within(LONG, "the server refuses connections", || {
        TcpStream::connect_timeout(&server.address(), Duration::from_millis(50)).is_err()
    });
}

#[test]
fn shutdown_waits_for_request_in_flight() {
    let home = tempfile::tempdir().unwrap();
    let mut server = Server::start_in(home.path(), &["--drain-timeout", "1h", "--storage", "memory"]);
    let mut finishing = stuck_request(&server);
    server.signal(Signal::TERM);
    until_draining(&server);
    until_refusing(&server);
    finishing.write_all(b"defghi").unwrap();
    let mut response = String::new();
    finishing.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 204 "), "{response}");
    // Nothing is left to wait for.
    assert_eq!(server.wait(LONG).0.code(), Some(0));
}

#[test]
fn shutdown_aborts_stuck_request_at_drain_timeout() {
    let home = tempfile::tempdir().unwrap();
    let args = [
        "--drain-timeout",
        "3s",
        "--request-timeout",
        "1h",
        "--storage",
        "memory",
    ];
    let mut server = Server::start_in(home.path(), &args);
    let mut stuck = stuck_request(&server);
    let begin = Instant::now();
    server.signal(Signal::TERM);
    assert_eq!(server.wait(LONG).0.code(), Some(0));
    let took = begin.elapsed();
    assert!(took >= Duration::from_secs(3), "it took {took:?}");
    let mut response = String::new();
    stuck.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 503 "), "{response}");
}

#[test]
fn second_signal_exits_immediately() {
    let home = tempfile::tempdir().unwrap();
    let mut server = Server::start_in(home.path(), &["--drain-timeout", "1h", "--storage", "memory"]);
    let _stuck = stuck_request(&server);
    server.signal(Signal::TERM);
    until_draining(&server);
    server.signal(Signal::INT);
    let (status, log) = server.wait(LONG);
    assert_eq!((status.code(), status.signal()), (Some(130), None), "{log}");
    assert!(
        log.ends_with("error: a second signal (SIGINT) ended the process at once\n"),
        "{log}"
    );
}

#[test]
fn log_format_json_writes_json_lines() {
    let home = tempfile::tempdir().unwrap();
    let mut server = Server::start_in(home.path(), &["--storage", "memory", "--log-format", "json"]);
    server.signal(Signal::TERM);
    let (_, log) = server.wait(LONG);
    let lines: Vec<serde_json::Value> = log.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(
        lines
            .iter()
            .any(|line| line["message"] == "serving" && line["level"] == "INFO"),
        "{log}"
    );
}
