//! `restore-streams` over several points, and beside what applications and earlier releases have left.

use std::fs;
use std::ops::Range;

use serde_json::{Value, json};
use tempfile::TempDir;
use weir_test_kit::cluster::Cluster;
use weir_test_kit::noise;
use weir_test_kit::paths::scratch;
use weir_test_kit::printed::Printed;
use weir_test_kit::process::program;
use weir_test_kit::wait::{eventually, with_enough_time};

use super::operator::{append, assert_holds, client, command, create, delete, offset, position, read_from, stream};
use super::points::{add_full_copy, add_point, head_status, json_of, location, now, trim};
use super::tier::fork;

/// Runs the advised command. It must find the cluster without the environment.
fn follow(said: &str) -> Result<String, String> {
    let advice = Printed::find(said, "weir cluster restore-streams");
    assert!(advice.args().contains(&"--admin-url"), "{said}");
    advice.run("")
}

fn policy(cluster: &Cluster, args: &[&str]) {
    let mut policy = program();
    policy.arg("policy").args(args).arg("--yes");
    let output = policy.env("WEIR_ADMIN_URL", &cluster.admin_urls()[0]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

fn results(report: &Value) -> Vec<String> {
    let streams = report["streams"].as_array().unwrap().iter();
    streams
        .map(|stream| format!("{} {}", stream["source"], stream["result"]).replace('"', ""))
        .collect()
}

/// A cluster after two points. The second has two streams that are about to end by themselves.
struct TwoPoints {
    cluster: Cluster,
    home: TempDir,
    before_first: String,
    after_first: String,
    second: Value,
}

/// `None` if those streams, which last for `seconds`, may have ended before the second point.
fn take_two_points(seconds: u64) -> Option<TwoPoints> {
    let cluster = Cluster::start(&["--groups", "2"]);
    let home = scratch();
    let series = home.path().to_str().unwrap();
    let url = |name: &str| stream(&cluster, 0, &format!("a b/{name}"));
    policy(
        &cluster,
        &[
            "set",
            "a b/aging",
            "--retain-age",
            &format!("{seconds}s"),
            "--delete-when-empty",
        ],
    );
    let before_first = now();
    for name in ["early", "late", "emptied", "reused", "twice", "continued", "kept"] {
        create(&url(name), "one ");
    }
    create(&stream(&cluster, 0, "unselected"), "inherited ");
    fork(&url("fork"), "unselected", 10, 0);
    // With these, a point has differences rather than whole catalogs.
    (0..40).for_each(|number| create(&stream(&cluster, 0, &format!("other/{number}")), ""));
    add_point(&cluster, series);
    let after_first = now();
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
    let expiring = client().put(url("expiring")).header("stream-ttl", seconds).body("gone");
    assert_eq!(expiring.send().unwrap().status(), 201);
    create(&url("aging"), "gone");
    let second = add_point(&cluster, series);
    let is_in_time = head_status(&url("expiring")) == 200 && read_from(&url("aging"), "-1").0 == "gone";
    is_in_time.then_some(TwoPoints {
        cluster,
        home,
        before_first,
        after_first,
        second,
    })
}

#[test]
fn deleted_streams_return_as_their_last_points_had_them() {
    let TwoPoints {
        cluster,
        home,
        before_first,
        after_first: since,
        second,
    } = with_enough_time(4, take_two_points);
    let series = home.path().to_str().unwrap();
    let url = |name: &str| stream(&cluster, 0, &format!("a b/{name}"));
    let restore = |args: &[&str]| {
        command(
            &cluster,
            0,
            &[&["restore-streams", series, "--prefix", "a b/"], args].concat(),
        )
    };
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
    add_point(&cluster, series);
    let repeated = follow(&said).unwrap();
    assert!(repeated.contains("created 0 streams"), "{repeated}");
    trim(&url("late"), 4);
    let repeated = follow(&said).unwrap();
    assert!(
        repeated.contains("as it is trimmed, and lacks the first 4 B"),
        "{repeated}"
    );
    assert_holds(&stream(&cluster, 0, "diverged/a b/late"), "one two three");

    // Once the policy is corrected, its delete counts as a mistake.
    assert_eq!(head_status(&url("aging")), 404);
    policy(
        &cluster,
        &["set", "a b/aging", "--retain-age", "2d", "--delete-when-empty"],
    );
    let corrected = follow(&said).unwrap();
    assert!(corrected.contains("retention limits apply to 1 stream"), "{corrected}");
    assert_holds(&url("aging"), "gone");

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
            read_from(&url(trimmed[index]), &offset(&url(trimmed[index]), 3 - shift)).0 == parts.concat(),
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

#[test]
fn trimmed_messages_return_or_are_reported() {
    let cluster = Cluster::start(&["--groups", "2"]);
    let home = scratch();
    let series = home.path().to_str().unwrap();
    let url = |name: &str| stream(&cluster, 0, name);
    let restore = |args: &[&str]| command(&cluster, 0, &[&["restore-streams", series], args].concat());
    for name in ["source", "a/joined", "a/live", "a/gap", "a/just-now"] {
        create(&url(name), "one ");
    }
    fork(&url("a/fork"), "source", 4, 0);
    let sized = client().put(url("sized")).header("content-type", "text/plain");
    let sized = sized.header("weir-retain-bytes", 10).body("one ");
    assert_eq!(sized.send().unwrap().status(), 201);
    let joined = ["a/fork", "a/joined", "a/live", "sized"];
    joined.iter().for_each(|name| append(&url(name), "two "));
    add_point(&cluster, series);
    let since = now();
    for name in joined {
        append(&url(name), "six ");
        trim(&url(name), 4);
    }
    ["lost", "end"].iter().for_each(|text| append(&url("a/gap"), text));
    trim(&url("a/gap"), 8);
    add_full_copy(&cluster, series);
    joined.iter().for_each(|name| trim(&url(name), 12));
    add_point(&cluster, series);
    trim(&url("a/just-now"), 4);
    ["a/fork", "a/joined", "a/gap", "sized"]
        .iter()
        .for_each(|name| delete(&url(name)));

    let sized = restore(&["sized", "--deleted-since", &since]).unwrap();
    assert_holds(&url("sized"), "one two six ");
    assert!(sized.contains("may have been trimmed just before"), "{sized}");
    let late = restore(&["a/joined", "--at", &now(), "--dry-run"]).unwrap();
    assert!(late.contains("an earlier point may have the trimmed"), "{late}");
    let undo = ["--prefix", "a/", "--deleted-since", &since];
    let plan = json_of(Err(
        restore(&[&undo[..], &["--dry-run", "--json"]].concat()).unwrap_err()
    ));
    assert_eq!(
        results(&plan),
        [
            "a/fork created",
            "a/gap different",
            "a/gap created",
            "a/joined created",
            "a/just-now different",
            "a/live different"
        ]
    );
    assert_eq!(plan["streams"][2]["trimmed_bytes"], 8);
    let said = restore(&undo).unwrap_err();
    let aside = follow(&said).unwrap();
    restore(&["a/live", "--deleted-since", &since, "--to", "copy"]).unwrap();
    for name in ["a/fork", "a/joined", "diverged/a/live", "copy"] {
        assert_holds(&url(name), "one two six ");
    }
    assert_holds(&url("a/gap"), "end");
    let (_, rest) = aside.split_once("a/gap goes to ").unwrap();
    assert_holds(&url(rest.split(',').next().unwrap()), "one ");
    assert_holds(&url("diverged/a/just-now"), "one ");
    let repeated = follow(&said).unwrap();
    assert!(repeated.contains("created 0 streams"), "{repeated}");
}

#[test]
fn limit_that_will_trim_the_result_fails_the_command() {
    let cluster = Cluster::start(&["--groups", "1"]);
    let home = scratch();
    let series = home.path().to_str().unwrap();
    let url = |name: &str| stream(&cluster, 0, name);
    create(&url("log"), "one ");
    append(&url("log"), "two ");
    add_point(&cluster, series);
    let at = now();
    policy(&cluster, &["set", "small/*", "--retain-bytes", "4"]);
    policy(&cluster, &["set", "small/enough", "--retain-bytes", "5"]);
    policy(&cluster, &["set", "brief", "--retain-age", "1h"]);
    let own = client().put(url("own")).header("content-type", "text/plain");
    assert_eq!(own.header("weir-retain-bytes", 4).send().unwrap().status(), 201);
    // The second run finds `brief` unchanged.
    for (to, is_trimmed) in [
        ("small/a", true),
        ("small/enough", false),
        ("brief", true),
        ("brief", true),
        ("own", true),
    ] {
        for mode in [&["--dry-run"][..], &[]] {
            let args = ["restore-streams", series, "log", "--at", &at, "--to", to, "--json"];
            let said = command(&cluster, 0, &[&args[..], mode].concat());
            assert_eq!(said.is_err(), is_trimmed, "{said:?}");
            assert_eq!(
                json_of(said)["streams"][0]["will_be_trimmed"].is_string(),
                is_trimmed,
                "{to}"
            );
        }
    }
}

#[test]
fn only_trims_by_unchanged_limits_are_routine() {
    let cluster = Cluster::start(&["--groups", "1"]);
    let home = scratch();
    let series = home.path().to_str().unwrap();
    let url = |name: &str| stream(&cluster, 0, name);
    let header = |name: &str, header: &str| {
        let response = client().head(url(name)).send().unwrap();
        response
            .headers()
            .get(header)
            .map(|value| value.to_str().unwrap().to_owned())
    };
    let wait_for_trim = |name: &str, earliest: usize| {
        eventually("the limit trims", || {
            header(name, "stream-earliest-offset").map(position) == Some(earliest)
        });
    };
    policy(&cluster, &["set", "usual/size", "--retain-bytes", "8"]);
    policy(&cluster, &["set", "usual/age", "--retain-age", "2s"]);
    policy(&cluster, &["set", "manual", "--retain-age", "1d"]);
    let sized = ["usual/size/live", "usual/size/deleted"];
    let assert_names_trims = |said: &str| {
        for name in sized {
            let note = format!("{name}: what its unchanged retention limits have trimmed is left out; --at 2");
            assert!(said.contains(&note), "{said}");
        }
    };
    for name in sized.into_iter().chain(["manual", "wrong", "usual/age"]) {
        create(&url(name), "one ");
    }
    let snapshot = client().post(url("manual")).header("content-type", "text/plain");
    assert_eq!(
        snapshot
            .header("weir-snapshot", "true")
            .header("stream-expected-offset", offset(&url("manual"), 4))
            .body("two ")
            .send()
            .unwrap()
            .status(),
        204
    );
    add_point(&cluster, series);
    let since = now();
    let undo = |prefix: &str| {
        command(
            &cluster,
            0,
            &["restore-streams", series, "--prefix", prefix, "--deleted-since", &since],
        )
    };
    policy(&cluster, &["set", "wrong", "--retain-age", "1h"]);
    eventually("the policy applies", || {
        header("wrong", "weir-retain-seconds").is_some()
    });
    create(&url("wrong/new"), "one ");
    trim(&url("manual"), 8);
    for text in ["two ", "six "] {
        sized.iter().for_each(|name| append(&url(name), text));
    }
    sized.iter().for_each(|name| wait_for_trim(name, 4));
    wait_for_trim("usual/age", 4);
    let said = undo("usual/").unwrap();
    assert!(said.contains("3 not deleted"), "{said}");
    assert_names_trims(&said);
    let said = undo("manual").unwrap_err();
    assert!(said.contains("1 different"), "{said}");

    create(&url("late"), "one ");
    trim(&url("late"), 4);
    add_point(&cluster, series);
    let said = undo("late").unwrap();
    assert!(said.contains("late: its first messages cannot come back"), "{said}");
    for name in ["usual/size/deleted", "usual/age", "manual", "wrong", "wrong/new"] {
        delete(&url(name));
    }
    let said = undo("usual/").unwrap();
    assert!(said.contains("created 2 streams with 8 B"), "{said}");
    assert_names_trims(&said);
    append(&url("usual/size/deleted"), "ten ");
    wait_for_trim("usual/size/deleted", 8);
    undo("usual/").unwrap();
    undo("manual").unwrap();
    assert_holds(&url("manual"), "one two ");
    assert_eq!(header("manual", "stream-snapshot-offset").map(position), Some(4));

    // The last point has the new limit, which has trimmed nothing yet.
    for result in ["created 2 streams", "1 grown"] {
        let said = undo("wrong").unwrap_err();
        assert!(
            said.contains(result) && said.contains("2 streams will be trimmed again"),
            "{said}"
        );
        append(&url("wrong"), "more");
    }

    // A limit that has been lifted was a mistake, although the first point has it.
    policy(&cluster, &["delete", "usual/size"]);
    delete(&url("usual/size/deleted"));
    undo("usual/size/deleted").unwrap();
    assert_holds(&url("usual/size/deleted"), "one two six ");
}

#[test]
fn stream_whose_producer_may_resend_returns_under_another_name() {
    let cluster = Cluster::start(&["--groups", "1"]);
    let home = scratch();
    let series = home.path().to_str().unwrap();
    let url = |name: &str| stream(&cluster, 0, name);
    let send = |name: &str, numbers: Range<u64>| {
        for number in numbers {
            let request = client().post(url(name)).header("content-type", "text/plain");
            let request = request.header("producer-id", "shop").header("producer-epoch", 0);
            let request = request.header("producer-seq", number).body(number.to_string());
            assert_eq!(request.send().unwrap().status(), 200);
        }
    };
    for name in ["empty", "begun", "twice"] {
        create(&url(name), "");
        send(name, 0..3);
    }
    // Only the server knows of this one's producer.
    create(&url("plain"), "012");
    add_point(&cluster, series);
    let since = now();
    // The last point has this one without its producer.
    delete(&url("twice"));
    command(
        &cluster,
        0,
        &["restore-streams", series, "twice", "--deleted-since", &since],
    )
    .unwrap();
    add_point(&cluster, series);
    let resent = [("empty", 0), ("begun", 1), ("plain", 1), ("twice", 0)];
    for (name, count) in resent {
        delete(&url(name));
        create(&url(name), "");
        send(name, 0..count);
    }
    let undo = ["restore-streams", series, "--prefix", "", "--deleted-since", &since];
    let said = command(&cluster, 0, &undo).unwrap_err();
    assert!(said.contains("4 different") && said.contains("Producer-Id"), "{said}");
    follow(&said).unwrap();
    for (name, count) in resent {
        send(name, count..3);
        assert_holds(&url(name), "012");
        assert_holds(&url(&format!("diverged/{name}")), "012");
    }
}
