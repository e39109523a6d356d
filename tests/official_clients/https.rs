//! Clients over HTTPS, with a certificate of `weir cert`.

use std::collections::BTreeSet;
use std::thread;

use weir_test_kit::certificates::Authority;
use weir_test_kit::packages;
use weir_test_kit::packages::chromium;
use weir_test_kit::process::{command, program};
use weir_test_kit::program::Program;
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::eventually;

use super::converse;

fn start(authority: &Authority, flags: &[&str]) -> Server {
    let [certificate, key] = authority.server();
    let tls = ["--tls-cert", &certificate, "--tls-key", &key];
    Server::start_with(Storage::Redb, &[&tls, flags].concat())
}

#[test]
fn official_clients_work_over_https() {
    let authority = Authority::generate();
    let mut weir = start(&authority, &["--long-poll-timeout", "2s"]);
    let ca = authority.file("ca.crt");
    let mut node = command("node");
    node.arg("client.mjs").current_dir(packages::npm("official_clients"));
    converse(
        Program::start("client.mjs", node.env("NODE_EXTRA_CA_CERTS", &ca).arg(&weir.url)),
        &mut weir,
        &super::NPM_STEPS,
    );
    let (directory, python) = packages::python("official_clients");
    let mut command = command(python);
    command.args(["-u", "client.py"]).current_dir(directory);
    converse(
        Program::start("client.py", command.env("SSL_CERT_FILE", &ca).arg(&weir.url)),
        &mut weir,
        &super::PYPI_STEPS,
    );
}

#[test]
fn browser_multiplexes_live_streams_on_one_connection() {
    let authority = Authority::generate();
    let mut weir = start(&authority, &[]);
    let directory = packages::npm("official_clients");
    let mut command = command("node");
    command.arg("many.mjs").arg(&weir.url).arg(chromium());
    let program = Program::start("many.mjs", command.current_dir(&directory));
    converse(program, &mut weir, &["20 live streams", "over one connection"]);
}

/// Runs `curl` and returns what it prints.
fn curl(args: &[&str]) -> String {
    let output = command("curl").args(["-sS"]).args(args).output().unwrap();
    assert!(output.status.success(), "{args:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn curl_and_commands_use_replaced_certificate() {
    let (authority, next) = (Authority::generate(), Authority::generate());
    let weir = start(&authority, &[]);
    let (ca, url) = (authority.text("ca.crt"), weir.stream_url("s"));
    let version = ["-o", "/dev/null", "-w", "%{http_version}", "--cacert", &ca];
    assert_eq!(
        curl(&[&version[..], &["-X", "PUT", "-H", "Content-Type: text/plain", &url]].concat()),
        "2"
    );
    assert_eq!(curl(&[&version[..], &["--http1.1", &url]].concat()), "1.1");
    let plain = curl(&[&url.replace("https:", "http:")]);
    assert!(plain.contains("https://"), "{plain}");
    let stream = |ca: &str, args: &[&str]| {
        let output = program()
            .arg("stream")
            .args(["--url", &weir.url, "--ca", ca])
            .args(args)
            .output();
        output.unwrap()
    };
    assert!(stream(&ca, &["append", "s", "one"]).status.success());
    let refused = stream(&next.text("ca.crt"), &["read", "s"]);
    assert_eq!(refused.status.code(), Some(3), "{refused:?}");
    let bench = program()
        .args([
            "bench",
            "append",
            "--url",
            &weir.url,
            "--ca",
            &ca,
            "--connections",
            "4",
            "--count",
            "200",
        ])
        .output()
        .unwrap();
    assert!(bench.status.success(), "{bench:?}");

    // A certificate of another CA, while somebody appends without a pause.
    next.server();
    let both = next.text("both.crt");
    let authorities = [&authority, &next].map(|one| std::fs::read_to_string(one.file("ca.crt")).unwrap());
    std::fs::write(&both, authorities.concat()).unwrap();
    let append_until_reload = || {
        eventually("the certificate is reloaded", || {
            let mut bench = program();
            bench.args(["bench", "append", "--url", &weir.url, "--ca", &both]);
            bench.args(["--connections", "4", "--warm-up", "0s", "--duration", "12s", "--json"]);
            let load = bench.output().unwrap();
            let report: serde_json::Value = serde_json::from_slice(&load.stdout).unwrap_or_else(|_| panic!("{load:?}"));
            assert_eq!(report["errors"], serde_json::json!({}), "{report}");
            weir.log().contains("reloaded certificates")
        });
    };
    let append_counters = || {
        let metrics = curl(&["--cacert", &ca, &format!("{}/metrics", weir.admin_url)]);
        let is_counter = |line: &&str| line.starts_with("weir_http_requests_total{operation=\"append\"");
        BTreeSet::from_iter(metrics.lines().filter(is_counter).map(str::to_owned))
    };
    let before = append_counters();
    thread::scope(|scope| {
        scope.spawn(append_until_reload);
        eventually("the load has begun", || append_counters() != before);
        for name in ["127.0.0.1.key", "127.0.0.1.crt"] {
            std::fs::copy(next.file(name), authority.file(name)).unwrap();
        }
    });
    eventually("the new certificate is in use", || {
        stream(&next.text("ca.crt"), &["read", "s"]).status.success()
    });
    assert_eq!(stream(&ca, &["read", "s"]).status.code(), Some(3));
}

/// As in a pod whose certificate is from a public CA.
#[test]
fn commands_beside_server_trust_its_certificate() {
    let (public, private) = (Authority::generate(), Authority::generate());
    public.make(&["client", "other"]);
    let weir = start(&public, &[]);
    for (certificate, code) in [("127.0.0.1.crt", 0), ("other.crt", 3)] {
        let mut command = program();
        command.args(["cluster", "nodes", "--admin-url", &weir.admin_url]);
        command
            .env("WEIR_CA", private.file("ca.crt"))
            .env("WEIR_TLS_CERT", public.file(certificate));
        let output = command.output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
    }
}
