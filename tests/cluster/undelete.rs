//! `restore-streams` over several points, and beside what applications and earlier releases have left.

use std::fs;

use serde_json::{Value, json};
use weir_test_kit::cluster::Cluster;
use weir_test_kit::paths::scratch;
use weir_test_kit::printed::Printed;
use weir_test_kit::process::program;
use weir_test_kit::wait::eventually;

use super::operator::{append, assert_holds, client, command, create, delete, noise, read_from, stream};
use super::points::{add_full_copy, add_point, head_status, json_of, location, now, trim};
use super::tier::{fork, offset};

/// Runs the advised command. It must find the cluster without the environment.
fn follow(said: &str) -> Result<String, String> {
    let advice = Printed::find(said, "weir cluster restore-streams");
    assert!(advice.args().contains(&"--admin-url"), "{said}");
    advice.run("")
}

fn results(report: &Value) -> Vec<String> {
    let streams = report["streams"].as_array().unwrap().iter();
    streams
        .map(|stream| format!("{} {}", stream["source"], stream["result"]).replace('"', ""))
        .collect()
}

#[test]
fn deleted_streams_return_as_their_last_points_had_them() {
    let cluster = Cluster::start(&["--groups", "2"]);
    let home = scratch();
    let series = home.path().to_str().unwrap();
    let url = |name: &str| stream(&cluster, 0, &format!("a b/{name}"));
    let restore = |args: &[&str]| {
        command(
            &cluster,
            0,
            &[&["restore-streams", series, "--prefix", "a b/"], args].concat(),
        )
    };
    let mut policy = program();
    policy.args([
        "policy",
        "set",
        "a b/aging",
        "--retain-age",
        "2s",
        "--delete-when-empty",
        "--yes",
    ]);
    let output = policy.env("WEIR_ADMIN_URL", &cluster.admin_urls()[0]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let before_first = now();
    for name in ["early", "late", "emptied", "reused", "twice", "continued", "kept"] {
        create(&url(name), "one ");
    }
    create(&stream(&cluster, 0, "unselected"), "inherited ");
    fork(&url("fork"), "unselected", 10, 0);
    // With these, a point has differences rather than whole catalogs.
    (0..40).for_each(|number| create(&stream(&cluster, 0, &format!("other/{number}")), ""));
    add_point(&cluster, series);
    let since = now();
    for (name, text) in [
        ("emptied", ""),
        ("reused", "other"),
        ("twice", "second"),
        ("continued", "one more"),
    ] {
        delete(&url(name));
        create(&url(name), text);
    }
    delete(&url("early"));
    create(&url("brief"), "brief");
    let expiring = client().put(url("expiring")).header("stream-ttl", 2).body("gone");
    assert_eq!(expiring.send().unwrap().status(), 201);
    create(&url("aging"), "gone");
    let second = add_point(&cluster, series);
    eventually("the policy deletes", || head_status(&url("aging")) == 404);
    eventually("the TTL runs out", || head_status(&url("expiring")) == 404);
    // A write advances the clock of its group, even if no sweep has run yet.
    create(&url("expiring"), "");
    delete(&url("expiring"));
    delete(&url("brief"));
    delete(&url("fork"));
    add_point(&cluster, series);
    append(&url("late"), "two");
    append(&url("kept"), "two");
    trim(&url("kept"), 4);
    add_full_copy(&cluster, series);
    ["late", "twice", "continued"]
        .iter()
        .for_each(|name| delete(&url(name)));

    let said = restore(&["--at", &since, "--dry-run"]).unwrap_err();
    assert!(said.contains("contain more data for 4 deleted streams"), "{said}");
    let said = restore(&["--deleted-since", &since]).unwrap_err();
    assert!(said.contains("created 7 streams"), "{said}");
    assert!(said.contains("a b/early, may have been deleted just before"), "{said}");
    assert!(
        said.contains("2 different, 1 not deleted") && !said.contains("kept"),
        "{said}"
    );
    assert!(
        said.contains("the data reaches up to each stream's last point"),
        "{said}"
    );
    for (name, text) in [
        ("early", "one "),
        ("late", "one two"),
        ("emptied", "one "),
        ("reused", "other"),
        ("twice", "one "),
        ("continued", "one more"),
        ("brief", "brief"),
        ("fork", "inherited "),
    ] {
        assert_holds(&url(name), text);
    }
    let aside = follow(&said).unwrap();
    assert!(aside.contains("created 2 streams"), "{aside}");
    assert_holds(&stream(&cluster, 0, "diverged/a b/reused"), "one ");
    let (_, rest) = aside.split_once("a b/twice goes to ").unwrap();
    assert_holds(&stream(&cluster, 0, rest.split(',').next().unwrap()), "second");

    // A repetition changes nothing, although the application and the points have gone on.
    append(&url("late"), " three");
    trim(&url("late"), 4);
    add_point(&cluster, series);
    let repeated = follow(&said).unwrap();
    assert!(repeated.contains("created 0 streams"), "{repeated}");
    assert!(
        repeated.contains("a b/late: its first 4 B have been trimmed"),
        "{repeated}"
    );

    fs::write(location(&second), "damaged").unwrap();
    let said = restore(&["--deleted-since", &before_first, "--diverged-to", "diverged/"]).unwrap_err();
    for part in [
        "the first point is from",
        location(&second),
        "may be incomplete or missing",
    ] {
        assert!(said.contains(part), "{said}");
    }
}

#[test]
fn later_stream_that_only_overlaps_does_not_displace_the_first() {
    let cluster = Cluster::start(&["--groups", "1"]);
    let home = scratch();
    let series = home.path().to_str().unwrap();
    let url = stream(&cluster, 0, "log");
    create(&url, "first.");
    add_point(&cluster, series);
    let since = now();
    delete(&url);
    create(&url, "other");
    append(&url, ".more");
    trim(&url, 5);
    add_point(&cluster, series);
    delete(&url);
    let said = command(
        &cluster,
        0,
        &["restore-streams", series, "log", "--deleted-since", &since],
    )
    .unwrap_err();
    assert!(said.contains("1 different"), "{said}");
    assert_holds(&url, "first.");
}

#[test]
fn named_streams_keep_offsets_and_advice_gets_the_rest() {
    let cluster = Cluster::start(&["--groups", "2"]);
    let homes = [scratch(), scratch()];
    let series = homes[0].path().to_str().unwrap();
    let url = |name: &str| stream(&cluster, 0, name);
    let restore = |args: &[&str]| command(&cluster, 0, &[&["restore-streams", series], args].concat());
    let parts = [noise("one", 700_000), noise("two", 700_000)];
    let trimmed = ["emptied", "half", "missing", "shifted"];
    for name in trimmed {
        create(&url(name), "old");
        parts.iter().for_each(|part| append(&url(name), part));
        trim(&url(name), 3);
    }
    create(&url("growing"), "one ");
    create(&url("source"), "shared");
    let forks = ["fork/1", "fork/2", "fork/3"];
    forks.iter().for_each(|name| fork(&url(name), "source", 6, 0));
    add_point(&cluster, series);
    let since = now();
    append(&url("growing"), "two");
    add_point(&cluster, series);
    trimmed
        .iter()
        .chain(&["growing", "source"])
        .for_each(|name| delete(&url(name)));

    // An earlier release has brought one back at offset 0, and begun another.
    let mark = url(&format!("weir-restore-streams/{:08x}-4", crc32c::crc32c(b"half")));
    create(&url("shifted"), &parts.concat());
    create(&url("half"), &parts[0]);
    create(&mark, "");
    let emptied = client().put(url("emptied")).header("content-type", "text/plain");
    assert_eq!(emptied.header("stream-ttl", 9000).send().unwrap().status(), 201);
    let file = homes[1].path().join("names");
    fs::write(&file, trimmed.join("\r\n") + "\r\nunknown").unwrap();
    let said = restore(&["--names-from", file.to_str().unwrap(), "--at", &since, "--json"]).unwrap_err();
    let report = json_of(Err(said));
    assert_eq!(
        results(&report),
        [
            "emptied created",
            "half created",
            "missing created",
            "shifted unchanged"
        ]
    );
    assert_eq!(report["streams"][0]["other_limits"], json!(["stream-ttl: 9000"]));
    assert_eq!(report["not_found"], json!(["unknown"]));
    for (index, shift) in [0, 3, 0, 3].into_iter().enumerate() {
        assert_eq!(report["streams"][index]["offset_shift"], shift);
        assert!(
            read_from(&url(trimmed[index]), &offset(3 - shift)).0 == parts.concat(),
            "{index}"
        );
    }
    assert_eq!(head_status(&mark), 404);

    let said = restore(&["growing", "--at", &since]).unwrap();
    assert_holds(&url("growing"), "one ");
    follow(&said).unwrap();
    assert_holds(&url("growing"), "one two");

    let refusal = restore(&["source", "--deleted-since", "1h ago"]).unwrap_err();
    let time = Printed::flag(&refusal, "--deleted-since", 1);
    let undo = [&["source"][..], &forks, &time.args()].concat();
    let held = restore(&undo).unwrap_err();
    assert!(held.contains("hold its name (fork/1, fork/2, fork/3)"), "{held}");
    forks.iter().for_each(|name| delete(&url(name)));
    restore(&undo).unwrap();
    undo[..4].iter().for_each(|name| assert_holds(&url(name), "shared"));

    fs::write(
        &file,
        String::from_iter((0..100).map(|number| format!("unknown/{number}\n"))),
    )
    .unwrap();
    let said = restore(&["--names-from", file.to_str().unwrap(), "--deleted-since", &since]).unwrap_err();
    assert!(said.contains("and 90 more") && said.lines().count() < 30, "{said}");
}

#[test]
fn undo_across_a_restore_or_a_recovery_is_refused() {
    let mut cluster = Cluster::start(&["--groups", "1"]);
    let home = scratch();
    let series = home.path().to_str().unwrap();
    let url = stream(&cluster, 0, "log");
    let before_first = now();
    create(&url, "one ");
    add_point(&cluster, series);
    let first = now();
    append(&url, "two");
    add_point(&cluster, series);
    let second = now();
    super::points::restore(&mut cluster, &[series, "--at", &first]);
    add_point(&cluster, series);
    let after_restore = now();

    let restore = |flag, time| command(&cluster, 0, &["restore-streams", series, "log", flag, time]);
    let assert_refused = |time| {
        let said = restore("--deleted-since", time).unwrap_err();
        assert!(said.contains("from before a recovery or a restore"), "{said}");
    };
    assert_refused(&before_first);
    assert_refused(&first);
    let said = restore("--at", &first).unwrap();
    assert!(said.contains("later points may contain more"), "{said}");
    restore("--at", &second).unwrap();
    assert_holds(&url, "one two");

    let said = restore("--deleted-since", &after_restore).unwrap();
    assert!(!said.contains("before that recovery"), "{said}");
    command(&cluster, 0, &["recover", "--yes"]).unwrap();
    assert_refused(&after_restore);

    // A point of the recovered cluster has nothing to add, which must not look as if nothing was lost.
    add_point(&cluster, series);
    let said = command(&cluster, 0, &["restore-streams", series, "log", "--at", &now()]).unwrap();
    assert!(said.contains("only in backups from before that recovery"), "{said}");
}
