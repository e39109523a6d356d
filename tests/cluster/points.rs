//! Backup points: restores by time, damage, the job, and bringing streams back.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::SystemTime;

use rustix::process::Signal;
use serde_json::{Value, json};
use weir_test_kit::alarms::Injected;
use weir_test_kit::cluster::{Cluster, NODES};
use weir_test_kit::noise;
use weir_test_kit::paths::scratch;
use weir_test_kit::printed::Printed;
use weir_test_kit::process::{Process, program};
use weir_test_kit::s3::{Fault, S3};
use weir_test_kit::wait::eventually;

use super::history::copy_dir;
use super::operator::{
    admin, append, assert_holds, client, command, create, delete, metric, offset, read_from, status, stream,
};
use super::tier::{fork, usage, wait_until_tiered};

/// The JSON on stdout, whether the command has succeeded or not.
pub(super) fn json_of(said: Result<String, String>) -> Value {
    let text = said.unwrap_or_else(|text| text);
    let first = serde_json::Deserializer::from_str(&text).into_iter().next();
    first.and_then(Result::ok).unwrap_or_else(|| panic!("{text}"))
}

pub(super) fn add_point(cluster: &Cluster, series: &str) -> Value {
    json_of(Ok(
        command(cluster, 0, &["backup", series, "--point", "--json"]).unwrap()
    ))
}

pub(super) fn add_full_copy(cluster: &Cluster, series: &str) -> Value {
    let args = ["backup", series, "--point", "--full-every", "1s", "--json"];
    json_of(Ok(command(cluster, 0, &args).unwrap()))
}

pub(super) fn location(point: &Value) -> &str {
    point["location"].as_str().unwrap()
}

fn chain(point: &Value) -> &Path {
    Path::new(location(point)).ancestors().nth(2).unwrap()
}

fn remove_from_index(point: &Value) {
    let suffix = format!("-{}", chain(point).file_name().unwrap().display());
    let mut files = fs::read_dir(chain(point).parent().unwrap())
        .unwrap()
        .map(|entry| entry.unwrap().path());
    fs::remove_file(files.find(|file| file.to_str().unwrap().ends_with(&suffix)).unwrap()).unwrap();
}

pub(super) fn now() -> String {
    chrono::DateTime::<chrono::Utc>::from(SystemTime::now()).to_rfc3339()
}

pub(super) fn trim(url: &str, position: usize) {
    let request = client().post(url).header("weir-trim-before", offset(url, position));
    assert!(request.send().unwrap().status().is_success());
}

pub(super) fn head_status(url: &str) -> u16 {
    client().head(url).send().unwrap().status().as_u16()
}

/// Replaces a cluster by one that is restored with these arguments.
pub(super) fn restore(cluster: &mut Cluster, args: &[&str]) -> Value {
    cluster.stop_all();
    (0..NODES).for_each(|node| fs::remove_dir_all(cluster.data_dir(node)).unwrap());
    let dir = cluster.data_dir(0).to_str().unwrap();
    let said = command(cluster, 0, &[&["restore", "--json", "--data-dir", dir], args].concat());
    let restored = json_of(Ok(said.unwrap()));
    cluster.start_all();
    cluster.wait_until_settled();
    restored
}

#[test]
fn points_store_only_changes_and_restore_by_time_without_dropped_bytes() {
    let s3 = S3::start();
    let tier_url = s3.url("tier");
    let flags = ["--groups", "2", "--tier-url", &tier_url, "--tier-after", "1s"];
    let mut cluster = Cluster::start_with_variables(&flags, s3.variables());
    let series = s3.url("backups");
    let url = |cluster: &Cluster, name| stream(cluster, 0, name);
    let large = noise("large", 3 << 20);
    let secret = noise("secret", 4000);
    let before = now();
    create(&url(&cluster, "large"), &large);
    create(&url(&cluster, "deleted"), &secret);
    create(&url(&cluster, "trimmed"), &secret);
    create(&url(&cluster, "again"), "old");
    let small = Vec::from_iter((0..8).map(|number| format!("small/{number}")));
    small.iter().for_each(|name| create(&stream(&cluster, 0, name), name));
    let first = add_point(&cluster, &series);
    let after_first = now();

    // What the tier does with old bytes costs nothing.
    wait_until_tiered(&cluster);
    append(&url(&cluster, "trimmed"), "rest");
    trim(&url(&cluster, "trimmed"), secret.len());
    delete(&url(&cluster, "deleted"));
    delete(&url(&cluster, "again"));
    create(&url(&cluster, "again"), "new, and longer");
    fork(&url(&cluster, "fork"), "large", 0, 1000);
    append(&url(&cluster, "fork"), "own");
    wait_until_tiered(&cluster);
    let second = add_point(&cluster, &series);
    assert!(second["added_bytes"].as_u64().unwrap() < 3000, "{second}");
    assert_eq!(chain(&second), chain(&first));
    let after_second = now();
    command(&cluster, 0, &["erase", "--wait"]).unwrap();
    append(&url(&cluster, "large"), "late");
    assert!(add_point(&cluster, &series)["added_bytes"].as_u64().unwrap() < 3000);
    wait_until_tiered(&cluster);
    add_point(&cluster, &series);
    assert_eq!(add_point(&cluster, &series)["added_bytes"], 0);
    assert!(status(&cluster, 0)["last_point"]["age_seconds"].is_u64());
    assert!(
        command(&cluster, 0, &["backups", &series])
            .unwrap()
            .contains("5 points from")
    );
    let early = command(&cluster, 0, &["verify", &series, "--at", &before]).unwrap_err();
    assert!(early.contains("was complete by that time"), "{early}");

    let restored = restore(&mut cluster, &[&series, "--at", &after_second, "--tier-url", &tier_url]);
    assert_eq!(restored["backup"]["location"], second["location"]);
    let id = restored["cluster"].as_str().unwrap();
    let objects = Vec::from_iter(
        s3.bucket()
            .objects
            .iter()
            .filter(|(key, _)| key.contains(id))
            .map(|(_, data)| data.clone()),
    );
    // Nodes cache blocks by the names of their objects alone.
    let keys = s3.keys(&format!("tier/{id}"));
    let names = Vec::from_iter(keys.iter().filter_map(|key| Some(key.split_once('/')?.1)));
    assert!(
        names.len() > 1 && BTreeSet::from_iter(&names).len() == names.len(),
        "{keys:?}"
    );
    let has = |text: &str| {
        objects
            .iter()
            .any(|object| memchr::memmem::find(object, &text.as_bytes()[..100]).is_some())
    };
    assert_eq!((has(&large), has(&secret)), (true, false));
    let (all, tiered) = usage(&cluster);
    assert_eq!(tiered, all);
    assert_holds(&url(&cluster, "large"), &large);
    assert_holds(&url(&cluster, "fork"), &format!("{}own", &large[..1000]));
    assert_holds(&url(&cluster, "trimmed"), "rest");
    assert_holds(&url(&cluster, "again"), "new, and longer");
    small
        .iter()
        .for_each(|name| assert_holds(&stream(&cluster, 0, name), name));
    assert_eq!(head_status(&url(&cluster, "deleted")), 404);
    command(&cluster, 0, &["scrub"]).unwrap();

    // A point also mends a tier.
    s3.bucket()
        .objects
        .retain(|key, data| !key.contains(id) || data.len() < 1 << 20);
    cluster.declare(Injected::Damage);
    command(&cluster, 0, &["tier", "repair", "--from", location(&second)]).unwrap();
    assert_holds(&url(&cluster, "large"), &large);

    restore(&mut cluster, &[&series, "--at", &after_first, "--tier-url", &tier_url]);
    assert_holds(&url(&cluster, "deleted"), &secret);
    assert_holds(&url(&cluster, "again"), "old");
}

fn pack_of(point: &Value) -> PathBuf {
    let name = Path::new(location(point)).file_name().unwrap().to_str().unwrap();
    let packs = fs::read_dir(chain(point).join("packs"))
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let mut own = packs.filter(|pack| pack.file_name().unwrap().to_str().unwrap().starts_with(&name[..8]));
    own.next().unwrap()
}

#[test]
fn verify_names_points_that_damage_affects_and_next_point_is_whole() {
    let cluster = Cluster::start(&["--groups", "1"]);
    let home = scratch();
    let series = home.path().to_str().unwrap();
    let url = |name| stream(&cluster, 0, name);
    (0..50).for_each(|number| create(&stream(&cluster, 0, &format!("idle/{number}")), "x"));
    let mut points = vec![add_point(&cluster, series)];
    create(&url("passing"), &noise("passing", 10_000));
    points.push(add_point(&cluster, series));
    append(&url("passing"), "more");
    points.push(add_point(&cluster, series));
    delete(&url("passing"));
    points.push(add_point(&cluster, series));
    let intact = |point: &Value| {
        let verified = json_of(command(&cluster, 0, &["verify", location(point), "--json"]));
        Vec::from_iter(
            verified["points"]
                .as_array()
                .unwrap()
                .iter()
                .map(|point| point["intact"] == true),
        )
    };
    let restores = |point: &Value| {
        let dir = scratch();
        command(
            &cluster,
            0,
            &["restore", location(point), "--data-dir", dir.path().to_str().unwrap()],
        )
        .is_ok()
    };
    assert_eq!(intact(&points[3]), [true; 4]);

    let pack = pack_of(&points[1]);
    let mut data = fs::read(&pack).unwrap();
    data[5000] ^= 1;
    fs::write(&pack, data).unwrap();
    assert_eq!(intact(&points[3]), [true, false, false, true]);
    assert_eq!(Vec::from_iter(points.iter().map(restores)), [true, false, false, true]);

    fs::remove_file(&pack).unwrap();
    fs::remove_file(location(&points[0])).unwrap();
    let said = command(&cluster, 0, &["verify", series]).unwrap_err();
    for expected in [
        "it is missing",
        "point 1 cannot be restored",
        "points 2 (",
        "to 3 (",
        "3 of 4 points",
    ] {
        assert!(said.contains(expected), "{said}");
    }
    let next = add_point(&cluster, series);
    assert_ne!(chain(&next), chain(&points[0]));
    let said = command(&cluster, 0, &["verify", series]).unwrap();
    assert!(said.contains("all intact") && said.contains("too: packs/"), "{said}");

    fs::write(location(&add_point(&cluster, series)), "garbage").unwrap();
    assert_eq!(intact(&next), [true, false]);
    add_point(&cluster, series);
    assert_eq!(intact(&next), [true, false, true]);

    // Only `verify` reads old packs, so it tells the job.
    let pack = pack_of(&next);
    let mut data = fs::read(&pack).unwrap();
    data[50] ^= 1;
    fs::write(&pack, &data).unwrap();
    assert_eq!(intact(&next), [false; 3]);
    let listed = command(&cluster, 0, &["backups", series]).unwrap();
    assert!(listed.contains("verification has found damage"), "{listed}");
    let whole = add_point(&cluster, series);
    assert_eq!(intact(&whole), [true]);

    data[50] ^= 1;
    fs::write(&pack, data).unwrap();
    assert_eq!(intact(&next), [true, false, true]);
    assert!(!chain(&next).join("damaged").exists());

    fs::remove_file(chain(&next).join("number-2")).unwrap();
    let last = add_point(&cluster, series);
    assert_eq!(chain(&last), chain(&whole));

    // No later number shows that the last point is gone.
    fs::remove_file(location(&last)).unwrap();
    assert_eq!(intact(&whole), [true, false]);
    assert!(!restores(&json!({ "location": series })));
    assert!(restores(&add_point(&cluster, series)));
    let said = command(
        &cluster,
        0,
        &["verify", series, "--at", last["completed_at"].as_str().unwrap()],
    )
    .unwrap_err();
    assert!(
        said.contains("point 2 cannot be restored") && said.contains("may not be the last"),
        "{said}"
    );
}

#[test]
fn point_without_keep_removes_nothing_that_series_has_kept() {
    let cluster = Cluster::start(&["--groups", "1"]);
    let home = scratch();
    let series = home.path().to_str().unwrap();
    let back_up = |args: &[&str]| command(&cluster, 0, &[&["backup", series], args].concat());
    let count = || {
        fs::read_dir(home.path())
            .unwrap()
            .flatten()
            .filter(|entry| entry.path().is_dir())
            .count()
    };
    for _ in 0..8 {
        back_up(&["--keep", "30"]).unwrap();
    }
    let refusal = back_up(&["--point"]).unwrap_err();
    assert!(refusal.contains("has 8 backups"), "{refusal}");
    back_up(&Printed::flag(&refusal, "--keep", 0).with(&["30", "--point"]).args()).unwrap();
    let said = back_up(&["--keep", "1"]).unwrap();
    assert!(said.contains("keeps 30 full copies"), "{said}");
    back_up(&["--point", "--full-every", "1ms"]).unwrap();
    assert_eq!(count(), 11);
    // The names of backups in quick succession run ahead of the clock.
    eventually("an explicit --keep removes the others", || {
        back_up(&["--point", "--keep", "1"]).unwrap();
        count() == 1
    });
}

#[test]
fn next_run_reports_loss_of_latest_point() {
    let cluster = Cluster::start(&["--groups", "1"]);
    let home = scratch();
    let args = ["backup", home.path().to_str().unwrap(), "--point", "--json"];
    command(&cluster, 0, &args).unwrap();
    let latest = json_of(command(&cluster, 0, &args));
    fs::remove_file(latest["location"].as_str().unwrap()).unwrap();
    let mut run = program();
    run.arg("cluster").args(args);
    let output = run.args(["--admin-url", &cluster.admin_urls()[0]]).output().unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{stderr}");
    assert!(stderr.contains("continuing from an earlier point"), "{stderr}");
}

#[test]
fn job_without_keep_follows_recorded_retention() {
    let mut cluster = Cluster::start(&["--groups", "1"]);
    let home = scratch();
    let series = home.path().to_str().unwrap();
    let keep = |copies| {
        let args = [
            "backup",
            series,
            "--point",
            "--full-every",
            "1h",
            "--keep",
            copies,
            "--json",
        ];
        json_of(command(&cluster, 0, &args))
    };
    let first = keep("2");
    let mut job = program();
    job.args(["cluster", "backup", series, "--every", "100ms", "--json"]);
    let job = Process::start(job.args(["--admin-url", &cluster.admin_urls()[0]]), Stdio::inherit());
    await_point(&job);
    assert!(chain(&first).join("keep-2-3600s").exists());
    keep("3");
    await_point(&job);
    assert!(chain(&first).join("keep-3-7200s").exists());
    keep("11");
    restore(&mut cluster, &[location(&first)]);
    // The default time is longer than the inherited one.
    assert!(chain(&await_point(&job)).join("keep-11-518400s").exists());
    let archive = scratch();
    fs::rename(series, archive.path().join("series")).unwrap();
    await_point(&job);
    assert!(chain(&await_point(&job)).join("keep-11-518400s").exists());
}

/// The second point from now on has begun after this call.
fn await_point(job: &Process) -> Value {
    while job.out().try_recv().is_ok() {}
    let mut lines = Vec::new();
    eventually("the job takes points", || {
        lines.extend(job.out().try_recv());
        lines.len() >= 2
    });
    json_of(Ok(lines.remove(1)))
}

/// The volumes go back without a recovery, and the stream grows beyond its old tail with other bytes.
#[test]
fn rollback_and_recovery_begin_new_chain() {
    let mut cluster = Cluster::start(&["--groups", "1"]);
    let home = scratch();
    let series = home.path().join("series");
    let series = series.to_str().unwrap();
    create(&stream(&cluster, 0, "a"), "old ");
    cluster.stop_all();
    let snapshot = |node: usize| home.path().join(node.to_string());
    (0..NODES).for_each(|node| copy_dir(cluster.data_dir(node), &snapshot(node)));
    cluster.start_all();
    append(&stream(&cluster, 0, "a"), "lost");
    let first = add_point(&cluster, series);
    cluster.stop_all();
    for node in 0..NODES {
        fs::remove_dir_all(cluster.data_dir(node)).unwrap();
        copy_dir(&snapshot(node), cluster.data_dir(node));
    }
    cluster.start_all();
    for text in ["ke", "pt", "!"] {
        append(&stream(&cluster, 0, "a"), text);
    }
    let second = add_point(&cluster, series);
    assert_ne!(chain(&second), chain(&first));
    cluster.wait_until_settled();
    command(&cluster, 0, &["recover", "--yes"]).unwrap();
    cluster.wait_until_settled();
    assert_ne!(chain(&add_point(&cluster, series)), chain(&second));
    restore(&mut cluster, &[location(&second)]);
    assert_holds(&stream(&cluster, 1, "a"), "old kept!");
}

#[test]
fn two_jobs_outlast_outages_and_splits_and_keep_whole_chains() {
    let s3 = S3::start();
    let mut cluster = Cluster::start_with_variables(&["--groups", "1"], s3.variables());
    let series = s3.url("backups");
    let start_job = || {
        let mut job = program();
        job.args([
            "cluster",
            "backup",
            &series,
            "--every",
            "300ms",
            "--full-every",
            "3s",
            "--keep",
            "2",
            "--json",
        ]);
        job.args(["--admin-url", &cluster.admin_urls()[0]]).envs(s3.variables());
        Process::start(&mut job, Stdio::inherit())
    };
    let mut jobs = [start_job(), start_job()];
    (0..20).for_each(|number| create(&stream(&cluster, 1, &format!("s/{number}")), "before "));
    let first = await_point(&jobs[0]);
    await_point(&jobs[1]);
    assert_eq!(metric(&cluster, 0, "weir_backup_point_interval_seconds"), 1);
    command(&cluster, 0, &["split", "1", "--wait"]).unwrap();
    cluster.kill(0);
    s3.bucket().fault = Fault::Flaky;
    await_point(&jobs[0]);
    s3.bucket().fault = Fault::None;
    cluster.start_all();
    (0..20).for_each(|number| append(&stream(&cluster, 1, &format!("s/{number}")), "after"));
    let first_chain = chain(&first).file_name().unwrap().to_str().unwrap();
    eventually("the first chain is removed", || {
        !s3.keys("backups").iter().any(|key| key.starts_with(first_chain))
    });
    for job in &mut jobs {
        await_point(job);
        job.signal(Signal::TERM);
        eventually("the job ends", || !job.is_running());
    }
    add_point(&cluster, &series);
    let listed = json_of(command(&cluster, 1, &["backups", &series, "--json"]));
    for backup in listed["backups"].as_array().unwrap() {
        // The end of a job may have interrupted a removal.
        if backup["points"][0]["location"]
            .as_str()
            .is_some_and(|first| first.contains("/0000001-"))
        {
            command(&cluster, 1, &["verify", backup["location"].as_str().unwrap()]).unwrap();
        }
    }
    restore(&mut cluster, &[&series]);
    (0..20).for_each(|number| assert_holds(&stream(&cluster, 2, &format!("s/{number}")), "before after"));
}

/// Everything that a list says of the streams below a prefix, except for their names and times.
fn describe(cluster: &Cluster, prefix: &str) -> Vec<Value> {
    let listed: Value = serde_json::from_str(&admin(cluster, 0, &format!("/v1/streams?prefix={prefix}")).1).unwrap();
    let describe = |listed: &Value| {
        let url = stream(cluster, 0, listed["name"].as_str().unwrap());
        let head = client().head(&url).send().unwrap();
        let headers = [
            "content-type",
            "stream-closed",
            "stream-ttl",
            "weir-retain-bytes",
            "stream-snapshot-offset",
        ];
        let headers = headers.map(|name| head.headers().get(name).map(|value| value.to_str().unwrap().to_owned()));
        let last_two = client()
            .get(format!("{url}?offset=-1&tail=2"))
            .send()
            .unwrap()
            .text()
            .unwrap();
        let (text, _) = read_from(&url, "-1");
        json!([headers, last_two.len(), text.len(), crc32c::crc32c(text.as_bytes())])
    };
    listed["streams"].as_array().unwrap().iter().map(describe).collect()
}

#[test]
fn restore_streams_creates_missing_ones_and_overwrites_none() {
    let cluster = Cluster::start(&["--groups", "2"]);
    let home = scratch();
    let series = home.path().join("series");
    let series = series.to_str().unwrap();
    let url = |name: &str| stream(&cluster, 0, &format!("chat/{name}"));
    let write = |method: &str, name: &str, headers: &[(&str, &str)], body: &str| {
        let mut request = client()
            .request(method.parse().unwrap(), url(name))
            .body(body.to_owned());
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        assert!(request.send().unwrap().status().is_success(), "{name}");
    };
    let json_type = ("content-type", "application/json");
    let text_type = ("content-type", "text/plain");
    let parts = [noise("one", 700_000), noise("two", 700_000), noise("three", 2_000_000)];
    create(&url("large"), "");
    parts.iter().for_each(|part| append(&url("large"), part));
    create(&url("empty"), "");
    write(
        "PUT",
        "json",
        &[json_type, ("stream-ttl", "5000")],
        r#"[{"a": 1}, [2]]"#,
    );
    write(
        "POST",
        "json",
        &[
            json_type,
            ("weir-snapshot", "true"),
            ("stream-expected-offset", &offset(&url("json"), 13)),
            ("stream-closed", "true"),
        ],
        "[3, 4]",
    );
    write(
        "PUT",
        "text",
        &[
            text_type,
            ("weir-retain-bytes", "999999"),
            ("weir-message-lengths", "1,2,3"),
        ],
        "abbccc",
    );
    fork(&url("fork"), "chat/text", 3, 1);
    append(&url("fork"), "own");
    write("PUT", "state", &[json_type], "");
    write(
        "POST",
        "state",
        &[
            json_type,
            ("weir-snapshot", "true"),
            ("stream-expected-offset", &offset(&url("state"), 0)),
        ],
        "[1, 2]",
    );
    create(&stream(&cluster, 0, "other"), "untouched");
    add_point(&cluster, series);
    let plain = home.path().join("plain");
    command(&cluster, 0, &["backup", plain.to_str().unwrap()]).unwrap();
    let expected = describe(&cluster, "chat/");
    let before_delete = now();
    for name in ["fork", "large", "empty", "json", "state", "text"] {
        delete(&url(name));
    }
    add_point(&cluster, series);

    let bring_back = |args: &[&str]| {
        command(
            &cluster,
            0,
            &[&["restore-streams", series, "--at", &before_delete, "--json"], args].concat(),
        )
    };
    let results = |said| {
        Vec::from_iter(
            json_of(said)["streams"]
                .as_array()
                .unwrap()
                .iter()
                .map(|stream| stream["result"].clone()),
        )
    };
    let too_late = command(&cluster, 0, &["restore-streams", series, "--prefix", "chat/"]).unwrap_err();
    assert!(too_late.contains("a time from before it was deleted"), "{too_late}");
    assert_eq!(results(bring_back(&["--prefix", "chat/", "--dry-run"])), ["created"; 6]);
    assert!(describe(&cluster, "chat/").is_empty());
    // An interrupted run of an earlier release has left a beginning, and its mark.
    create(&url("large"), &parts[0]);
    let mark = format!("weir-restore-streams/{:08x}-10", crc32c::crc32c(b"chat/large"));
    create(&stream(&cluster, 0, &mark), "");
    add_point(&cluster, series);
    for (to, is_deleted) in [("chat/large", false), ("half", false), ("chat/large", true)] {
        if is_deleted {
            delete(&url("large"));
        }
        let half = command(
            &cluster,
            0,
            &["restore-streams", series, "chat/large", "--to", to, "--dry-run"],
        )
        .unwrap_err();
        assert!(half.contains("had begun, but not finished"), "{half}");
    }
    create(&url("large"), &parts[0]);
    assert_eq!(results(Ok(bring_back(&["--prefix", "chat/"]).unwrap())), ["created"; 6]);
    assert_eq!(describe(&cluster, "chat/"), expected);
    assert!(describe(&cluster, "weir-restore-streams/").is_empty());
    let grown = command(&cluster, 0, &["restore-streams", series, "chat/large", "--dry-run"]).unwrap_err();
    assert!(grown.contains("chat/large was unfinished"), "{grown}");
    assert_eq!(
        results(Ok(bring_back(&["--prefix", "chat/"]).unwrap())),
        ["unchanged"; 6]
    );

    append(&url("empty"), "new");
    trim(&url("large"), parts[0].len());
    delete(&url("text"));
    create(&url("text"), "abbcXc");
    delete(&url("fork"));
    create(&url("fork"), "other");
    let changed = describe(&cluster, "chat/");
    let said = bring_back(&["--prefix", "chat/"]).unwrap_err();
    assert!(said.contains("from byte 4 on"), "{said}");
    assert_eq!(
        results(Err(said)),
        ["grown", "different", "unchanged", "different", "unchanged", "different"]
    );
    assert_eq!(describe(&cluster, "chat/"), changed);

    bring_back(&["--prefix", "chat/", "--to", "copy/"]).unwrap();
    assert_eq!(describe(&cluster, "copy/"), expected);
    let from_plain = [
        "restore-streams",
        plain.to_str().unwrap(),
        "--prefix",
        "chat/",
        "--to",
        "plain/",
    ];
    command(&cluster, 0, &from_plain).unwrap();
    assert_eq!(describe(&cluster, "plain/"), expected);

    // A trimmed stream comes back with what it had left.
    add_point(&cluster, series);
    for result in ["created", "unchanged"] {
        let said = command(
            &cluster,
            0,
            &[
                "restore-streams",
                series,
                "chat/large",
                "--at",
                &now(),
                "--to",
                "rest",
                "--json",
            ],
        );
        assert_eq!(results(Ok(said.unwrap())), [result]);
    }
    assert_holds(&stream(&cluster, 0, "rest"), &parts[1..].concat());
}

#[test]
fn points_that_are_lost_between_chains_are_reported() {
    let cluster = Cluster::start(&["--groups", "1"]);
    let home = scratch();
    let series = home.path().to_str().unwrap();
    let [oldest, _, middle, last] = [(); 4].map(|()| add_full_copy(&cluster, series));
    add_point(&cluster, series);
    let said = |args: &[&str]| command(&cluster, 0, args).unwrap_or_else(|text| text);
    fs::remove_dir_all(chain(&oldest)).unwrap();
    assert!(!said(&["verify", series]).contains("are lost"));

    let assert_reported = |lost: &Value, cause: &str| {
        let time = lost["completed_at"].as_str().unwrap();
        for text in [said(&["backups", series]), said(&["verify", series])] {
            assert!(text.contains(&format!("are lost ({cause}")), "{text}");
        }
        let text = command(&cluster, 0, &["verify", series, "--at", time]).unwrap_err();
        assert!(text.contains("may not be the last"), "{text}");
    };
    fs::remove_file(location(&last)).unwrap();
    assert_reported(&last, "files of");
    fs::remove_dir_all(chain(&middle)).unwrap();
    assert_reported(&middle, "the folder");

    // As if its job was killed before it had named the folder.
    let newest = add_full_copy(&cluster, series);
    remove_from_index(&newest);
    add_point(&cluster, series);
    let outdated = said(&["verify", chain(&last).to_str().unwrap(), "--at", &now()]);
    assert!(outdated.contains("may have later points"), "{outdated}");
    fs::remove_dir_all(chain(&newest)).unwrap();
    let refusal = command(&cluster, 0, &["verify", series]).unwrap_err();
    assert!(refusal.contains("To use the last backup before this gap"), "{refusal}");
    let next = add_point(&cluster, series);
    assert_ne!(chain(&next), chain(&last));
    assert_reported(&newest, "the folder");

    // Its points and packs suffice.
    for entry in fs::read_dir(chain(&next)).unwrap() {
        let _ = fs::remove_file(entry.unwrap().path());
    }
    let verified = json_of(Ok(command(&cluster, 0, &["verify", series, "--json"]).unwrap()));
    assert_eq!(verified["location"], next["location"]);
    assert_eq!(verified["gaps"].as_array().unwrap().len(), 3, "{verified}");
}

#[test]
fn loss_of_newest_folder_is_reported_whatever_precedes_it() {
    let clusters = [(); 2].map(|()| Cluster::start(&["--groups", "1"]));
    let [cluster, other] = &clusters;
    let (full, point) = (&["--keep", "3"][..], &["--point"][..]);
    for (maker, first, second) in [
        (cluster, full, point),
        (cluster, &[][..], point),
        (cluster, point, full),
        (other, point, point),
    ] {
        let home = scratch();
        let series = home.path().to_str().unwrap();
        command(maker, 0, &[&["backup", series], first].concat()).unwrap();
        command(cluster, 0, &[&["backup", series], second].concat()).unwrap();
        let listed = json_of(command(cluster, 0, &["backups", series, "--json"]));
        assert_eq!(listed["gaps"], json!([]));
        let newest = location(&listed["backups"][1]);
        let nested = command(cluster, 0, &["backup", newest, "--point"]);
        assert!(nested.unwrap_err().contains("a folder of a series"));
        fs::remove_dir_all(newest).unwrap();
        let refusal = command(cluster, 0, &["verify", series]).unwrap_err();
        let (_, advised) = refusal
            .split_once("To use the last backup before this gap, give ")
            .expect(&refusal);
        command(cluster, 0, &["verify", advised.trim()]).unwrap();

        // Later points do not hide the loss, and pruning them adds none.
        add_point(cluster, series);
        let gaps = || json_of(command(cluster, 0, &["backups", series, "--json"]))["gaps"].clone();
        assert!(gaps().to_string().contains("and before"), "{first:?} {second:?}");
        command(
            cluster,
            0,
            &["backup", series, "--point", "--keep", "1", "--full-every", "1s"],
        )
        .unwrap();
        assert!(gaps().as_array().unwrap().len() <= 1, "{first:?} {second:?}");
        fs::remove_dir_all(chain(&add_point(cluster, series))).unwrap();
        assert!(
            command(cluster, 0, &["verify", series]).is_err(),
            "{first:?} {second:?}"
        );
    }
}

#[test]
fn series_of_two_clusters_never_yields_the_wrong_one() {
    let clusters = [(); 2].map(|()| Cluster::start(&["--groups", "1"]));
    let [original, copy] = &clusters;
    let home = scratch();
    let series = home.path().to_str().unwrap();
    create(&stream(original, 0, "a"), "original");
    create(&stream(copy, 0, "a"), "copy");
    add_point(original, series);
    // A recovery brings no streams back.
    command(copy, 0, &["recover", "--yes"]).unwrap();
    copy.wait_until_settled();
    add_point(copy, series);
    for next in [&["--keep", "9"][..], &["--point"]] {
        let refusal = command(original, 0, &["verify", series]).unwrap_err();
        assert!(refusal.contains("began empty"), "{refusal}");
        command(copy, 0, &[&["backup", series], next].concat()).unwrap();
    }
    // The names of backups in quick succession run ahead of the clock.
    add_point(original, series);
    // So far, this looks like a start without the volumes.
    for args in [&["backup", series, "--point"][..], &["verify", series]] {
        let said = command(original, 0, args).unwrap();
        assert!(said.contains("a restore passes over"), "{said}");
    }
    for _ in 0..2 {
        add_full_copy(copy, series);
        let refusal = command(original, 0, &["verify", series]).unwrap_err();
        assert!(refusal.contains("two clusters"), "{refusal}");
    }
    for (cluster, text) in [(original, "original"), (copy, "copy")] {
        command(
            cluster,
            0,
            &["restore-streams", series, "a", "--at", &now(), "--to", "b"],
        )
        .unwrap();
        assert_holds(&stream(cluster, 0, "b"), text);
    }
}

#[test]
fn stray_cluster_blocks_restores_until_its_folder_is_removed() {
    let clusters = [(); 2].map(|()| Cluster::start(&["--groups", "1"]));
    let [original, stray] = &clusters;
    let homes = [scratch(), scratch()];
    let [plain, series] = homes.each_ref().map(|home| home.path().to_str().unwrap());
    command(original, 0, &["backup", plain]).unwrap();
    add_point(stray, plain);
    let refusal = command(original, 0, &["verify", plain]).unwrap_err();
    assert!(refusal.contains("began empty"), "{refusal}");

    add_point(original, series);
    let point = add_point(stray, series);
    add_point(original, series);
    fs::remove_dir_all(chain(&point)).unwrap();
    let refusal = command(original, 0, &["verify", series]).unwrap_err();
    assert!(refusal.contains("if that is intended, remove .folder-2-"), "{refusal}");
    remove_from_index(&point);
    command(original, 0, &["verify", series]).unwrap();
}

#[test]
fn neither_lost_number_nor_stray_folder_hides_later_points() {
    let clusters = [(); 2].map(|()| Cluster::start(&["--groups", "1"]));
    let [cluster, stray] = &clusters;
    let home = scratch();
    let series = home.path().to_str().unwrap();
    create(&stream(cluster, 0, "a"), "old");
    let full = json_of(command(cluster, 0, &["backup", series, "--keep", "3", "--json"]));
    let first = add_point(cluster, series);
    fs::remove_file(Path::new(location(&full)).join("number-1")).unwrap();
    add_point(stray, series);
    let last = add_point(cluster, series);
    assert_eq!(chain(&last), chain(&first));

    fs::remove_dir_all(chain(&last)).unwrap();
    let said = command(cluster, 0, &["restore-streams", series, "a", "--at", &now()]).unwrap();
    assert!(said.contains("may not be the last"), "{said}");
    let refusal = command(cluster, 0, &["restore-streams", series, "a", "--dry-run"]).unwrap_err();
    assert!(refusal.contains("are lost"), "{refusal}");
}

#[test]
fn index_orders_full_backup_that_has_lost_its_number() {
    let cluster = Cluster::start(&["--groups", "1"]);
    let home = scratch();
    let series = home.path().to_str().unwrap();
    add_point(&cluster, series);
    let back_up = |()| json_of(command(&cluster, 0, &["backup", series, "--keep", "3", "--json"]));
    let [earlier, later] = [(); 2].map(back_up);
    fs::remove_file(Path::new(location(&earlier)).join("number-2")).unwrap();
    let verified = json_of(command(&cluster, 0, &["verify", series, "--json"]));
    assert_eq!(verified["location"], later["location"]);
}

#[test]
fn restore_streams_refuses_time_that_moves() {
    let cluster = Cluster::start(&["--groups", "1"]);
    let home = scratch();
    let series = home.path().to_str().unwrap();
    let url = stream(&cluster, 0, "a");
    create(&url, "deleted");
    let point = add_point(&cluster, series);
    let time = point["completed_at"].as_str().unwrap();
    delete(&url);
    let bring_back = |args: &[&str]| command(&cluster, 0, &[&["restore-streams", series, "a"], args].concat());
    let soon = SystemTime::now() + std::time::Duration::from_secs(280);
    let soon = chrono::DateTime::<chrono::Utc>::from(soon).to_rfc3339();
    for args in [&[][..], &["--at", "1ms ago"], &["--at", &soon]] {
        let refusal = bring_back(args).unwrap_err();
        let plan = bring_back(&[args, &["--dry-run"]].concat()).unwrap();
        assert!(refusal.contains(&format!("--at {time}")), "{refusal}");
        assert!(plan.contains(&format!("--at {time}")), "{plan}");
    }
    assert_eq!(head_status(&url), 404);
    bring_back(&["--at", time]).unwrap();
    assert_holds(&url, "deleted");
}

#[test]
fn point_repairs_partly_trimmed_block() {
    let s3 = S3::start();
    let flags = ["--groups", "1", "--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    let mut cluster = Cluster::start_with_variables(&flags, s3.variables());
    let home = scratch();
    let series = home.path().to_str().unwrap();
    let url = stream(&cluster, 0, "a");
    let text = noise("a", 100_000);
    let lengths = format!("1000,{}", text.len() - 1000);
    let request = client().put(&url).header("weir-message-lengths", lengths);
    assert_eq!(request.body(text.clone()).send().unwrap().status(), 201);
    wait_until_tiered(&cluster);
    trim(&url, 1000);
    // The trim has left the block in a cache, from which all nodes would get it.
    cluster.stop_all();
    cluster.start_all();
    cluster.wait_until_settled();
    add_point(&cluster, series);
    cluster.declare(Injected::Damage);
    s3.bucket().objects.retain(|_, data| data.len() < 10_000);
    command(&cluster, 0, &["tier", "lost"]).unwrap();
    let said = command(&cluster, 1, &["restore-streams", series, "a", "--dry-run"]).unwrap_err();
    assert!(said.contains("1 failed"), "{said}");
    let repaired = command(&cluster, 0, &["tier", "repair", "--from", series, "--json"]).unwrap();
    assert_eq!(json_of(Ok(repaired))["restored_bytes"], text.len() - 1000);
    assert_holds(&stream(&cluster, 1, "a"), &text[1000..]);
    command(&cluster, 0, &["scrub"]).unwrap();
}
