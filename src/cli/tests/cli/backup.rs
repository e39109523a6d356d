//! Backups of a running cluster restore into a new cluster. Incomplete and damaged backups are refused.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use reqwest::blocking::Client;
use weir_test_kit::commands::{Done, cluster, cluster_json, replicas_are_equal, run, weir};
use weir_test_kit::dev_cluster::{DevPorts, dev_nodes};
use weir_test_kit::ports::ANY;
use weir_test_kit::printed::Printed;
use weir_test_kit::process::Signal;
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::{LONG, eventually};

/// How many streams are appended to while the backup is written.
const STREAMS: usize = 6;

fn line(number: u64) -> String {
    format!("message {number}\n")
}

/// The first `count` messages of every stream.
fn lines(count: u64) -> String {
    (0..count).map(line).collect()
}

fn stream(url: &str, name: &str) -> String {
    format!("{url}/v1/stream/{name}")
}

fn client() -> Client {
    weir_tls::install_provider();
    Client::builder().no_proxy().build().unwrap()
}

/// Sends a request until it gets a response other than 503. Returns whether it succeeded.
fn insist(request: impl Fn() -> reqwest::blocking::RequestBuilder) -> bool {
    // On a busy machine there may have been an election.
    let response = eventually("there is a leader", || {
        request().send().ok().filter(|response| response.status() != 503)
    });
    response.status().is_success()
}

/// Appends messages to a stream until `stop` is set.
fn append(url: &str, number: usize, acknowledged: &AtomicU64, stop: &AtomicBool) {
    let client = client();
    while !stop.load(Ordering::SeqCst) {
        let next = acknowledged.load(Ordering::SeqCst);
        let is_done = insist(|| {
            let request = client.post(stream(url, &format!("load/{number}")));
            let request = request.header("producer-id", "one").header("producer-epoch", "0");
            let request = request
                .header("producer-seq", next)
                .header("content-type", "text/plain");
            request.body(line(next))
        });
        assert!(is_done, "message {next} of stream {number}");
        acknowledged.store(next + 1, Ordering::SeqCst);
    }
}

/// Forks streams into other groups, and deletes all but every third fork, until `stop` is set.
fn fork(url: &str, stop: &AtomicBool) {
    let client = client();
    for number in 0_usize.. {
        if stop.load(Ordering::SeqCst) {
            return;
        }
        let name = stream(url, &format!("forks/{number}"));
        let source = format!("/v1/stream/load/{}", number % STREAMS);
        assert!(insist(|| client.put(&name).header("stream-forked-from", &source)));
        if number % 3 != 0 {
            insist(|| client.delete(&name));
        }
    }
}

fn restore(backup: &Path, dir: &Path) -> Done {
    run(&["cluster", "restore", text(backup), "--data-dir", text(dir)])
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

#[test]
fn restore_has_writes_acknowledged_before_backup() {
    let (home, ports) = (tempfile::tempdir().unwrap(), DevPorts::choose());
    let dir = |name: &str| home.path().join(name);
    let nodes = dev_nodes(&ports, &dir("old"), &["--groups", "4"]);
    let (url, admin) = (ports.client(1), ports.admin(2));
    cluster(&admin, &["status", "--wait"]).ok();
    let client = client();
    for number in 0..STREAMS {
        let name = stream(&url, &format!("load/{number}"));
        assert!(insist(|| client.put(&name).header("content-type", "text/plain")));
    }
    let kept = stream(&url, "kept");
    assert!(insist(|| client
        .put(&kept)
        .header("stream-forked-from", "/v1/stream/load/0")));

    let (stop, acknowledged) = (AtomicBool::new(false), [const { AtomicU64::new(0) }; STREAMS]);
    let before = thread::scope(|scope| {
        for (number, acknowledged) in acknowledged.iter().enumerate() {
            let (url, stop) = (&url, &stop);
            scope.spawn(move || append(url, number, acknowledged, stop));
        }
        scope.spawn(|| fork(&url, &stop));
        let count = || {
            acknowledged
                .iter()
                .map(|count| count.load(Ordering::SeqCst))
                .collect::<Vec<_>>()
        };
        eventually("every stream has messages", || count().iter().all(|count| *count > 20));
        let before = count();
        let backup = cluster(&admin, &["backup", text(&dir("backup"))]);
        stop.store(true, Ordering::SeqCst);
        backup.ok();
        before
    });
    drop(nodes);

    restore(&dir("backup"), &dir("new")).ok();
    let first = Server::serve(&dir("new"), &[]);
    for (number, before) in before.iter().enumerate() {
        let read = first.stream(&["read", &format!("load/{number}")]).ok();
        let count = read.lines().count() as u64;
        assert!(count >= *before, "stream {number} has {count} of {before} messages");
        assert_eq!(read, lines(count), "stream {number}");
        // The producer resumes where the backup ends.
        let (url, stop) = (&first.url, AtomicBool::new(false));
        let next = AtomicU64::new(count);
        thread::scope(|scope| {
            scope.spawn(|| append(url, number, &next, &stop));
            eventually("a message is appended", || next.load(Ordering::SeqCst) > count);
            stop.store(true, Ordering::SeqCst);
        });
    }
    let forks = first.stream(&["list", "forks/"]).ok();
    assert!(forks.lines().count() > 0);
    for name in forks
        .lines()
        .skip(1)
        .filter_map(|line| line.split_whitespace().last())
        .chain(["kept"])
    {
        let read = first.stream(&["read", name]).ok();
        assert_eq!(read, lines(read.lines().count() as u64), "{name}");
    }

    let nodes = cluster_json(&first.admin_url, &["nodes", "--json"]);
    let peer = nodes["nodes"][0]["peer_address"].as_str().unwrap().to_owned();
    let second = Server::serve(&dir("second"), &["--join", &peer]);
    second.cluster(&["status", "--wait", "--nodes", "2"]).ok();
    assert_eq!(
        second.stream(&["read", "load/1"]).ok(),
        first.stream(&["read", "load/1"]).ok()
    );
    replicas_are_equal(&first.admin_url);
}

#[test]
fn restore_refuses_damaged_backup_and_cleans_up() {
    let home = tempfile::tempdir().unwrap();
    let dir = |name: &str| home.path().join(name);
    let server = Server::start_in(&dir("old"), &["--groups", "2"]);
    server
        .stream(&["create", "a", "--content-type", "text/plain", "--data", "one"])
        .ok();
    let backup = dir("backup");
    server.cluster(&["backup", text(&backup)]).ok();
    let again = server.cluster(&["backup", text(&backup)]).refused(1);
    assert!(again.contains("it is not empty"), "{again}");
    let refused = |name: &str, expected: &str| {
        let complaint = restore(&backup, &dir("new")).refused(1);
        assert!(complaint.contains(expected), "{name}: {complaint}");
        assert_eq!(complaint.lines().count(), 1, "{complaint}");
        assert_eq!(run(&["cluster", "verify", text(&backup)]).refused(1), complaint);
    };
    let with = |file: &str, change: &dyn Fn(&mut Vec<u8>), expected: &str| {
        let path = backup.join(file);
        let whole = fs::read(&path).unwrap();
        let mut changed = whole.clone();
        change(&mut changed);
        fs::write(&path, changed).unwrap();
        refused(file, expected);
        fs::write(&path, whole).unwrap();
    };
    with(
        "group-1",
        &|file| file[100] ^= 1,
        "group-1 is damaged: a checksum is wrong",
    );
    with(
        "group-2",
        &|file| file.truncate(file.len() - 1),
        "group-2 is damaged: it is truncated",
    );
    with(
        "group-2",
        &|file| file.truncate(file.len() - 8),
        "group-2 is damaged: it is truncated",
    );
    with("backup.json", &|file| file[60] ^= 1, "backup.json is damaged");
    let newer = |file: &mut Vec<u8>| *file = br#"{"format":3,"something":"new"}"#.to_vec();
    with("backup.json", &newer, "was written by a newer Weir: it has format 3");
    let first = fs::read(backup.join("group-1")).unwrap();
    with(
        "group-2",
        &|file| file.clone_from(&first),
        "it does not belong to group 2",
    );
    fs::rename(backup.join("group-2"), dir("away")).unwrap();
    refused("without a group", "group-2 is damaged: it is missing");
    fs::rename(dir("away"), backup.join("group-2")).unwrap();
    fs::rename(backup.join("backup.json"), dir("away")).unwrap();
    refused("cut short", "is not a complete backup");
    fs::rename(dir("away"), backup.join("backup.json")).unwrap();

    // The failed restores have left nothing in the directory.
    restore(&backup, &dir("new")).ok();
    let complaint = restore(&backup, &dir("new")).refused(11);
    assert!(complaint.contains("is not empty"), "{complaint}");
    // The restored cluster is a separate one, so it can run next to the original.
    let new = Server::start_in(&dir("new"), &[]);
    assert_eq!(new.stream(&["read", "a"]).ok(), "one");
}

#[test]
fn restore_keeps_tokens() {
    const OPERATOR: &str = "the operator of a cluster with a backup";
    let home = tempfile::tempdir().unwrap();
    let dir = |name: &str| home.path().join(name);
    fs::write(dir("operator"), OPERATOR).unwrap();
    let auth = ["--auth", "on", "--auth-token-file", text(&dir("operator"))].map(str::to_owned);
    let auth = auth.each_ref().map(String::as_str);
    let with = |token: &str, args: &[&str]| Done::of(weir(args).env("WEIR_TOKEN", token).output().unwrap());
    let old = Server::start_in(&dir("old"), &auth);
    let create = |name: &str| {
        let args = [
            "token",
            "create",
            name,
            "--allow",
            "all:chat",
            "--admin-url",
            &old.admin_url,
        ];
        with(OPERATOR, &args).ok().trim().to_owned()
    };
    let (chat, revoked) = (create("chat"), create("revoked"));
    with(&chat, &["stream", "--url", &old.url, "create", "chat/a"]).ok();
    with(OPERATOR, &["token", "revoke", "revoked", "--admin-url", &old.admin_url]).ok();
    let backup = dir("backup");
    let args = [
        "cluster",
        "--admin-url",
        &old.admin_url,
        "--json",
        "backup",
        text(&backup),
    ];
    let told = with(OPERATOR, &args).ok();
    assert!(!told.contains("hash"), "{told}");

    let serve = |dir: &Path| {
        let ports = ["--listen", ANY, "--admin-listen", ANY, "--peer-listen", ANY];
        run(&[&["serve", "--log-filter", "off", "--data-dir", text(dir)][..], &ports].concat())
    };
    let advice = Printed::find(&serve(&backup).refused(11), "weir cluster restore");
    // Like a backup of an earlier release, it shows its authentication only by its tokens.
    let mut manifest = weir_cluster::Manifest::read(&weir_bucket::Folder::directory(&backup)).unwrap();
    manifest.provenance = weir_cluster::Provenance::default();
    manifest.write(&backup).unwrap();
    let said = run(&advice.fill("NEW", dir("new")).args()).ok();
    assert!(said.contains("--auth-token-file"), "{said}");
    let complaint = serve(&dir("new")).refused(12);
    assert!(complaint.contains("authentication"), "{complaint}");
    let read = |server: &Server, token: &str| with(token, &["stream", "--url", &server.url, "read", "chat/a"]);
    let mut new = Server::start_in(&dir("new"), &auth);
    read(&new, &chat).ok();
    read(&new, &revoked).refused(6);
    // A revoked token does not come back at the next start.
    with(OPERATOR, &["token", "revoke", "chat", "--admin-url", &new.admin_url]).ok();
    new.signal(Signal::TERM);
    assert!(new.wait(LONG).0.success());
    new.restart();
    read(&new, &chat).refused(6);
}

#[test]
fn backups_lists_subdirectories() {
    let home = tempfile::tempdir().unwrap();
    let server = Server::start_in(&home.path().join("data"), &[]);
    let all = home.path().join("backups");
    let monday = all.join("monday");
    server.cluster(&["backup", text(&monday)]).ok();
    let in_series = server
        .cluster(&["backup", text(&all.join("daily")), "--keep", "1", "--json"])
        .json();
    fs::create_dir(all.join("empty")).unwrap();

    let listed = run(&["cluster", "backups", text(&all), "--json"]).json();
    let column = |field: &str| {
        Vec::from_iter(
            listed["backups"]
                .as_array()
                .unwrap()
                .iter()
                .map(|row| row[field].clone()),
        )
    };
    assert_eq!(
        column("location"),
        [in_series["location"].as_str().unwrap(), text(&monday)]
    );
    assert_eq!(column("latest"), [false, false]);
    let refusal = run(&["cluster", "verify", text(&all)]).refused(1);
    assert!(refusal.contains(&format!("such as {}", text(&monday))), "{refusal}");
}

#[test]
fn series_lists_backups_and_reports_latest_with_age() {
    let home = tempfile::tempdir().unwrap();
    let (server, series) = (
        Server::start_in(&home.path().join("old"), &[]),
        home.path().join("series"),
    );
    let list = || run(&["cluster", "backups", text(&series), "--json"]).json()["backups"].clone();
    let back_up = || {
        let location = server
            .cluster(&["backup", text(&series), "--keep", "2", "--json"])
            .json()["location"]
            .clone();
        PathBuf::from(location.as_str().unwrap())
    };
    assert!(
        run(&["cluster", "backups", text(&series)])
            .refused(4)
            .contains("has no backup")
    );
    server.cluster(&["backup", text(&series)]).ok();
    // Rename the backup as if a clock had been far ahead.
    let first = back_up();
    let name = first.file_name().unwrap().to_str().unwrap();
    let ahead = series.join(format!("2999{}", &name[4..]));
    fs::rename(&first, &ahead).unwrap();
    let broken = back_up();
    fs::remove_file(broken.join("group-1")).unwrap();
    let refusal = run(&["cluster", "verify", text(&series)]).refused(1);
    assert!(refusal.contains("group-1 is damaged: it is missing"), "{refusal}");
    server
        .stream(&["create", "a", "--content-type", "text/plain", "--data", "last"])
        .ok();
    let last = back_up();

    let listed = list();
    let column = |field: &str| Vec::from_iter(listed.as_array().unwrap().iter().map(|backup| backup[field].clone()));
    let plain = series.join("backup.json");
    assert_eq!(
        column("location"),
        [&plain, &ahead, &broken, &last].map(|path| text(path))
    );
    assert_eq!(column("state"), ["complete", "complete", "damaged", "complete"]);
    assert_eq!(column("latest"), [false, false, false, true]);
    let table = run(&["cluster", "backups", text(&series)]).ok();
    assert!(
        table.contains("damaged: group-1 is missing") && table.ends_with("complete, latest\n"),
        "{table}"
    );

    for done in [
        run(&["cluster", "verify", text(&series)]),
        restore(&series, &home.path().join("new")),
    ] {
        assert!(done.err.contains("a clock was wrong"), "{}", done.err);
        let said = done.ok();
        assert!(said.contains(text(&last)) && said.contains(" ago"), "{said}");
    }
    assert_eq!(
        Server::start_in(&home.path().join("new"), &[])
            .stream(&["read", "a"])
            .ok(),
        "last"
    );
    assert_eq!(
        run(&["cluster", "verify", text(&plain), "--json"]).json()["location"],
        text(&series)
    );

    // The command's stdout is closed, as after `| head -0`.
    let mut unread = weir(&[
        "cluster",
        "--admin-url",
        &server.admin_url,
        "backup",
        text(&series),
        "--keep",
        "1",
    ]);
    assert!(
        unread
            .stdout(std::io::pipe().unwrap().1)
            .output()
            .unwrap()
            .status
            .success()
    );
    assert_eq!(list().as_array().unwrap().len(), 2);
}

#[test]
fn verify_does_not_choose_between_unrelated_clusters() {
    let (home, series) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let warns = ["original", "copy"].map(|name| {
        let server = Server::start_in(&home.path().join(name), &[]);
        server.cluster(&["backup", text(series.path()), "--keep", "2"]).ok();
        run(&["cluster", "verify", text(series.path())])
            .err
            .contains("began empty")
    });
    assert_eq!(warns, [false, true]);
}

#[test]
fn start_refuses_backup_directory_without_changes() {
    let home = tempfile::tempdir().unwrap();
    let backup = home.path().join("backup");
    // A new file system has this directory.
    fs::create_dir_all(backup.join("lost+found")).unwrap();
    Server::start_in(&home.path().join("old"), &[])
        .cluster(&["backup", text(&backup)])
        .ok();
    let files = || {
        let names = fs::read_dir(&backup).unwrap().map(|entry| entry.unwrap().file_name());
        names.collect::<BTreeSet<_>>()
    };
    let before = files();
    let complaint = run(&["dev", "--listen", ANY, "--data-dir", text(&backup)]).refused(11);
    assert!(complaint.contains("weir cluster restore"), "{complaint}");
    assert_eq!(files(), before);
}

#[test]
fn backup_requires_redb() {
    let server = Server::start(Storage::Memory);
    let home = tempfile::tempdir().unwrap();
    let complaint = server
        .cluster(&["backup", text(&home.path().join("backup"))])
        .refused(5);
    assert!(complaint.contains("only storage 'redb' can be copied"), "{complaint}");
}

#[test]
fn start_refuses_torn_store_copy_without_panic() {
    let home = tempfile::tempdir().unwrap();
    let mut server = Server::start_in(home.path(), &[]);
    server
        .stream(&["create", "a", "--content-type", "text/plain", "--data", "one"])
        .ok();
    server.signal(Signal::TERM);
    assert!(server.wait(LONG).0.success());
    let groups = fs::read_dir(home.path().join("groups")).unwrap();
    for group in groups {
        let path = group.unwrap().path().join("streams.redb");
        let mut file = fs::read(&path).unwrap();
        // The header is unchanged, but the pages that it points to have been overwritten.
        file[4096..].fill(53);
        fs::write(&path, file).unwrap();
    }
    let mut command = weir(&[
        "dev",
        "--listen",
        ANY,
        "--admin-listen",
        ANY,
        "--peer-listen",
        ANY,
        "--data-dir",
    ]);
    let output = command.arg(home.path()).env("RUST_BACKTRACE", "1").output().unwrap();
    let log = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(12), "{log}");
    assert!(!log.contains("panicked") && !log.contains("backtrace"), "{log}");
    let last = log.lines().last().unwrap();
    assert!(
        last.starts_with("error: the storage could not be opened: the store in "),
        "{last}"
    );
    assert!(last.contains("weir cluster backup"), "{last}");
}
