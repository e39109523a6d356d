//! Backups and restores through proxies that fail, and backups that race.
//!
//! `WEIR_TEST_SEEDS=FIRST..END` runs other and more random networks than the one that CI does.

use std::ops::Range;
use std::process::Output;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;

use bytes::Bytes;
use weir_test_kit::paths::scratch;
use weir_test_kit::process::program;
use weir_test_kit::proxy::{Decide, Fate, Proxy};
use weir_test_kit::s3::{BUCKET, S3};
use weir_test_kit::server::{Server, Storage};

use super::operator::client;

type Variables = Vec<(&'static str, String)>;

/// A node with one group, whose streams have this many MiB of random bytes. From 17 on, its file needs several parts.
fn node(mib: usize) -> (Server, Vec<Vec<u8>>) {
    let weir = Server::start_with(Storage::Redb, &["--groups", "1"]);
    let mut rng = fastrand::Rng::with_seed(1);
    let mut streams = vec![vec![0; 1 << 20]; mib];
    for (number, data) in streams.iter_mut().enumerate() {
        rng.fill(data);
        let request = client().put(weir.stream_url(&number.to_string()));
        assert_eq!(request.body(data.clone()).send().unwrap().status(), 201);
    }
    (weir, streams)
}

fn run(admin_url: &str, variables: &Variables, args: &[&str]) -> Output {
    let mut command = program();
    command
        .args(["cluster", "--admin-url", admin_url])
        .args(args)
        .envs(variables.clone())
        .output()
        .unwrap()
}

/// Returns the command's stderr.
#[track_caller]
fn exits(code: i32, output: &Output) -> String {
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(code), "{said}");
    said
}

/// Parts of a request's head, and the fate of the next such request.
type Step = (&'static [&'static str], Fate);

#[derive(Clone, Default)]
struct Script(Arc<Mutex<Vec<Step>>>);

impl Script {
    fn add(&self, times: usize, parts: &'static [&'static str], fate: Fate) {
        self.0.lock().unwrap().extend(vec![(parts, fate); times]);
    }

    fn decide(&self) -> impl Decide + use<> {
        let script = self.clone();
        move |head: &str| {
            let mut script = script.0.lock().unwrap();
            let next = script
                .iter()
                .position(|(parts, _)| parts.iter().all(|part| head.contains(part)));
            next.map_or(Fate::Passes, |index| script.remove(index).1)
        }
    }

    #[track_caller]
    fn assert_done(&self) {
        assert_eq!(*self.0.lock().unwrap(), []);
    }
}

/// Fails a third of the requests whose head has `part`.
fn random(seed: u64, part: &'static str, mut stalls: usize) -> impl Decide {
    let mut rng = fastrand::Rng::with_seed(seed);
    let next = Mutex::new(move || match rng.u8(..18) {
        0 => Fate::RequestLost,
        1 | 2 => Fate::ResponseLost,
        3 => Fate::Breaks(rng.usize(..100)),
        4 => Fate::Refused(503, "SlowDown"),
        // Each costs seconds.
        5 if stalls > 0 => {
            stalls -= 1;
            Fate::Stalls(rng.usize(..100))
        }
        _ => Fate::Passes,
    });
    move |head: &str| {
        if head.contains(part) {
            next.lock().unwrap()()
        } else {
            Fate::Passes
        }
    }
}

fn seeds() -> Range<u64> {
    std::env::var("WEIR_TEST_SEEDS").map_or(0..1, |seeds| {
        let (first, end) = seeds.split_once("..").unwrap();
        first.parse().unwrap()..end.parse().unwrap()
    })
}

#[test]
fn backup_and_restore_survive_random_network_faults() {
    let (s3, (weir, streams)) = (S3::start(), node(20));
    let series = s3.url("series");
    exits(
        0,
        &run(&weir.admin_url, &s3.variables(), &["backup", &series, "--keep", "1"]),
    );
    for seed in seeds() {
        println!("seed {seed}");
        let admin = Proxy::start(&weir.admin_url, random(seed, "/backup", 0));
        let (_proxy, variables) = s3.behind(random(seed, "", 2));
        let (before, home) = (s3.keys("series"), scratch());
        exits(0, &run(&admin.url, &variables, &["backup", &series, "--keep", "1"]));
        let after = s3.keys("series");
        assert!(after.len() == 3 && after.is_disjoint(&before), "{after:?}");
        exits(
            0,
            &run(
                &admin.url,
                &variables,
                &["restore", &series, "--data-dir", home.path().to_str().unwrap()],
            ),
        );
        let mut restored = Server::start_in(home.path(), &["--storage", "redb"]);
        for (number, data) in streams.iter().enumerate() {
            let response = client().get(restored.stream_url(&number.to_string())).send().unwrap();
            assert!(response.bytes().unwrap() == *data, "stream {number}");
        }
        // A kill would count as a fault, and excuse the errors of the next seeds.
        restored.stop();
    }
}

#[test]
fn transient_fault_repeats_one_request_not_transfer() {
    let (s3, (weir, _), at_bucket, at_node) = (S3::start(), node(20), Script::default(), Script::default());
    let (_proxy, variables) = s3.behind(at_bucket.decide());
    let (begun, decide) = (Arc::new(AtomicUsize::new(0)), at_node.decide());
    let counter = Arc::clone(&begun);
    let admin = Proxy::start(&weir.admin_url, move |head: &str| {
        counter.fetch_add(usize::from(head.contains("/groups/1/backup")), Ordering::SeqCst);
        decide(head)
    });
    let series = s3.url("series");
    s3.bucket().is_locked = true;
    for foreign in ["/notes", "../notes", "2026-01-01T00-00-00Z-1a2b3c4d//notes"] {
        let key = format!("{}/{foreign}", series.split_once(&format!("{BUCKET}/")).unwrap().1);
        s3.bucket().objects.insert(key, Bytes::new());
    }
    at_node.add(12, &["GET", "/downloads/"], Fate::Breaks(30));
    at_node.add(2, &["GET", "/downloads/"], Fate::ResponseLost);
    at_bucket.add(1, &["PUT", "partNumber=1"], Fate::ResponseLost);
    at_bucket.add(1, &["PUT", "partNumber=2"], Fate::Refused(400, "RequestTimeout"));
    at_bucket.add(1, &["POST", "uploadId="], Fate::Refused(200, "ServiceUnavailable"));
    s3.bucket().replaces_part = true;
    at_bucket.add(1, &["POST", "uploadId="], Fate::Passes);
    at_bucket.add(1, &["POST", "uploadId="], Fate::ResponseLost);
    at_bucket.add(1, &["PUT", "/backup.json "], Fate::ResponseLost);
    at_bucket.add(1, &["GET", "/group-1 "], Fate::Stalls(10));
    at_bucket.add(12, &["GET", "/group-1 "], Fate::Breaks(10));
    let said = exits(0, &run(&admin.url, &variables, &["backup", &series, "--keep", "1"]));
    assert!(!said.contains("continued with"), "{said}");
    assert_eq!((begun.load(Ordering::SeqCst), s3.bucket().completed_uploads), (1, 1));
    at_node.assert_done();
    at_bucket.assert_done();

    // A refusal is no passing fault, and is not taken for damage.
    at_bucket.add(1, &["GET", "/group-1 "], Fate::Breaks(10));
    at_bucket.add(1, &["GET", "/group-1 "], Fate::Refused(403, "AccessDenied"));
    let said = exits(1, &run(&admin.url, &variables, &["verify", &series]));
    assert!(said.contains("group-1: AccessDenied"), "{said}");
}

/// The proxies are load balancers.
#[test]
fn backup_supports_proxies_and_basic_buckets() {
    let (s3, (weir, _), script) = (S3::start(), node(1), Script::default());
    let (admin, (_proxy, variables)) = (
        Proxy::start(&weir.admin_url, script.decide()),
        s3.behind(script.decide()),
    );
    for (name, request, status) in [
        ("balanced", &["GET", "/downloads/"][..], 404),
        ("unconditional", &["PUT", "if-none-match"], 501),
    ] {
        script.add(1, request, Fate::Refused(status, "Unknown"));
        let said = exits(0, &run(&admin.url, &variables, &["backup", &s3.url(name)]));
        assert!(!said.contains("continued with"), "{name}: {said}");
        script.assert_done();
        exits(0, &run(&admin.url, &variables, &["verify", &s3.url(name)]));
    }

    // Keys that may read and not list.
    script.add(99, &["list-type"], Fate::Refused(403, "AccessDenied"));
    let said = exits(0, &run(&admin.url, &variables, &["verify", &s3.url("balanced")]));
    assert!(said.contains("may have later backups"), "{said}");
    let said = exits(1, &run(&admin.url, &variables, &["verify", &s3.url("series")]));
    assert!(said.contains("AccessDenied"), "{said}");
}

#[test]
fn series_ignores_folders_of_removed_backups() {
    let s3 = S3::start();
    let (weir, _) = node(0);
    s3.bucket().keeps_folders = true;
    let series = s3.url("series");
    let cluster = |args: &[&str]| {
        let output = run(&weir.admin_url, &s3.variables(), args);
        exits(0, &output) + &String::from_utf8_lossy(&output.stdout)
    };
    for removed in [0, 1, 1] {
        let said = cluster(&["backup", &series, "--keep", "1"]);
        assert_eq!(said.matches("removed").count(), removed, "{said}");
    }
    for command in ["backups", "verify"] {
        let said = cluster(&[command, &series]);
        assert!(!said.contains("unfinished"), "{said}");
    }
    // What is left of a series does not keep a single backup out.
    s3.bucket().objects.clear();
    cluster(&["backup", &series]);
    assert_eq!(s3.bucket().hasty_keys.first(), None);
}

#[test]
fn superseded_backup_fails_and_damages_nothing() {
    let (s3, (weir, _)) = (S3::start(), node(1));
    let admin_url = weir.admin_url.clone();
    for (name, file) in [("group", "/group-1 "), ("manifest", "/backup.json ")] {
        // The first backup's request is held up until the second backup is done.
        let (url, gate, (arrival, arrived)) = (s3.url(name), Arc::new(Mutex::new(())), mpsc::channel());
        let passage = Arc::clone(&gate);
        let (_proxy, variables) = s3.behind(move |head: &str| {
            if head.starts_with("PUT") && head.contains(file) {
                let _ = arrival.send(());
                drop(passage.lock());
            }
            Fate::Passes
        });
        thread::scope(|scope| {
            let closed = gate.lock().unwrap();
            let first = scope.spawn(|| run(&admin_url, &variables, &["backup", &url]));
            arrived.recv_timeout(std::time::Duration::from_secs(120)).unwrap();
            assert_eq!(client().put(weir.stream_url(name)).send().unwrap().status(), 201);
            exits(0, &run(&admin_url, &s3.variables(), &["backup", &url]));
            drop(closed);
            let said = exits(1, &first.join().unwrap());
            assert!(said.contains("another backup is being written"), "{name}: {said}");
        });
        exits(0, &run(&admin_url, &s3.variables(), &["verify", &url]));
    }

    // A file that vanishes after its verification, as under another backup's `--keep`.
    let s3 = Arc::new(s3);
    let bucket = Arc::clone(&s3);
    let admin = Proxy::start(&admin_url, move |head: &str| {
        if head.starts_with("GET /v1/cluster/backup ") {
            bucket
                .bucket()
                .objects
                .retain(|key, _| !key.ends_with("pruned/group-1"));
        }
        Fate::Passes
    });
    let said = exits(1, &run(&admin.url, &s3.variables(), &["backup", &s3.url("pruned")]));
    assert!(said.contains("group-1 is missing"), "{said}");
}
