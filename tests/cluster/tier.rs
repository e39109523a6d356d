//! The cold tier: the same responses from the bucket, a bucket that fails, deleting, backups, and the way back.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::Duration;

use serde_json::Value;
use weir_test_kit::cluster::{Cluster, NODES};
use weir_test_kit::paths::scratch;
use weir_test_kit::printed::Printed;
use weir_test_kit::proxy::Fate;
use weir_test_kit::s3::{Fault, S3};
use weir_test_kit::seeded;
use weir_test_kit::wait::eventually;

use super::operator::{
    admin, append, assert_holds, client, command, create, delete, follow, metric, offset, position, status, stream,
    text,
};

pub(super) fn tier(cluster: &Cluster, field: &str) -> u64 {
    status(cluster, 0)["tier"][field].as_u64().unwrap()
}

/// The bytes of all streams, and how many of them are tiered.
pub(super) fn usage(cluster: &Cluster) -> (u64, u64) {
    let usage: Value = serde_json::from_str(&admin(cluster, 0, "/v1/usage").1).unwrap();
    (
        usage["bytes"].as_u64().unwrap(),
        usage["tiered_bytes"].as_u64().unwrap(),
    )
}

pub(super) fn wait_until_tiered(cluster: &Cluster) {
    eventually(
        "everything is tiered",
        || matches!(usage(cluster), (all, tiered) if all == tiered),
    );
}

pub(super) fn fork(url: &str, source: &str, position: usize, sub_offset: usize) {
    let request = client()
        .put(url)
        .header("stream-forked-from", format!("/v1/stream/{source}"));
    let (root, _) = url.split_once("/v1/stream/").unwrap();
    let request = request.header(
        "stream-fork-offset",
        offset(&format!("{root}/v1/stream/{source}"), position),
    );
    assert_eq!(
        request
            .header("stream-fork-sub-offset", sub_offset)
            .send()
            .unwrap()
            .status(),
        201,
        "{url}"
    );
}

/// The status, the headers that do not change with time, and the body.
fn response(url: &str) -> (u16, BTreeMap<String, String>, Vec<u8>) {
    let response = client().get(url).send().unwrap();
    let headers = response
        .headers()
        .iter()
        .map(|(name, value)| (name.to_string(), value.to_str().unwrap().to_owned()));
    let headers = headers
        .filter(|(name, _)| !["date", "x-request-id", "stream-cursor"].contains(&name.as_str()))
        .collect();
    (response.status().as_u16(), headers, response.bytes().unwrap().to_vec())
}

/// The data of all events of a closed stream. Where they are cut is up to the server.
fn events(url: &str) -> String {
    let text = client()
        .get(format!("{url}?offset=-1&live=sse"))
        .send()
        .unwrap()
        .text()
        .unwrap();
    let data = text
        .split("\n\n")
        .filter_map(|event| event.split_once("event: data\ndata:"));
    Vec::from_iter(data.map(|(_, data)| data.lines().next().unwrap().trim_matches(['[', ']']))).join(",")
}

pub(super) fn restart_all(cluster: &mut Cluster, flags: &[&str]) {
    cluster.stop_all();
    cluster.set_flags(flags);
    cluster.start_all();
    cluster.wait_until_settled();
}

#[test]
fn responses_are_identical_from_bucket_and_after_recall() {
    let s3 = S3::start();
    let mut cluster = Cluster::start_with_variables(&["--groups", "2"], s3.variables());
    let url = |cluster: &Cluster, name: &str| stream(cluster, 0, name);
    // One message is larger than a block, and the stream larger than an object.
    create(&url(&cluster, "large"), &text(3 << 20));
    (0..30).for_each(|number| append(&url(&cluster, "large"), &text(200_000 + number)));
    let numbers = Vec::from_iter((100_000..130_000).map(|number| number.to_string())).join(",");
    let json = client()
        .put(url(&cluster, "json"))
        .header("content-type", "application/json");
    assert_eq!(
        json.header("stream-closed", "true")
            .body(format!("[{numbers}]"))
            .send()
            .unwrap()
            .status(),
        201
    );
    let mut names = vec!["large".to_owned(), "json".to_owned()];
    for number in 0..40 {
        names.push(format!("small-{number}"));
        create(&url(&cluster, &format!("small-{number}")), &text(number + 1));
    }
    // Some are in their source's group, and some are not.
    for number in 0..4 {
        let name = format!("fork-{number}");
        fork(&url(&cluster, &name), "small-39", 0, 10 + number);
        append(&url(&cluster, &name), "own");
        names.push(name);
    }
    delete(&url(&cluster, "small-39"));
    let queries = names.iter().map(|name| format!("{name}?offset=-1")).chain([
        format!("large?offset={}", offset(&url(&cluster, "large"), 3 << 20)),
        format!(
            "large?offset={}&live=long-poll",
            offset(&url(&cluster, "large"), (3 << 20) + 200_000)
        ),
        format!(
            "json?offset={}&max_bytes=70",
            offset(&url(&cluster, "json"), 7 * 20_000)
        ),
        format!("json?offset={}", offset(&url(&cluster, "json"), 3)),
    ]);
    let expected = Vec::from_iter(queries.map(|query| (response(&url(&cluster, &query)), query)));
    let assert_same = |cluster: &Cluster, node: usize| {
        for (expected, query) in &expected {
            let actual = response(&stream(cluster, node, query));
            assert_eq!((actual.0, &actual.1), (expected.0, &expected.1), "{query}");
            assert!(actual.2 == expected.2, "{query} has other data");
        }
        assert!(events(&stream(cluster, node, "json")) == numbers);
    };
    assert!(
        command(&cluster, 0, &["tier", "recall"])
            .unwrap_err()
            .contains("no node has a tier_url")
    );

    let tier_url = s3.url("tier");
    restart_all(&mut cluster, &["--tier-url", &tier_url, "--tier-after", "1s"]);
    wait_until_tiered(&cluster);
    let objects = Vec::from_iter(s3.keys("tier").into_iter().filter(|key| !key.contains("/0/")));
    assert!(objects.len() <= 6, "small streams share objects: {objects:?}");
    (0..NODES).for_each(|node| assert_same(&cluster, node));
    for number in 0..4 {
        let name = format!("late-fork-{number}");
        fork(&url(&cluster, &name), "json", 7, 2);
        assert_eq!(
            response(&url(&cluster, &format!("{name}?offset=-1"))).2,
            b"[100000,100001,100002]"
        );
    }
    command(&cluster, 0, &["scrub"]).unwrap();
    cluster.assert_replicas_equal();
    let said = command(&cluster, 1, &["status"]).unwrap();
    assert!(
        said.contains(&tier_url) && said.contains("requests per GiB") && !said.contains("cannot use"),
        "{said}"
    );
    eventually("the nodes' metrics add up to the usage", || {
        (0..NODES)
            .map(|node| metric(&cluster, node, "weir_tier_tiered_bytes"))
            .sum::<u64>()
            == usage(&cluster).1
    });

    restart_all(&mut cluster, &[]);
    assert_eq!(response(&url(&cluster, "json?offset=-1")).0, 503);
    assert!(
        command(&cluster, 0, &["status"])
            .unwrap()
            .contains("this node has no tier_url")
    );

    restart_all(&mut cluster, &["--tier-url", &tier_url, "--tier-after", "1s"]);
    let begun = command(&cluster, 2, &["tier", "recall"]).unwrap();
    follow(&cluster, 2, &Printed::find(&begun, "weir cluster tier")).unwrap();
    let leader = cluster.leader_of(1);
    cluster.kill(leader);
    cluster.start_all();
    command(&cluster, 2, &["tier", "recall", "--wait"]).unwrap();
    eventually("the bucket is empty", || s3.all_keys("tier").is_empty());
    // Its sweep writes a marker again.
    command(&cluster, 2, &["tier", "recall", "--wait"]).unwrap();
    eventually("the bucket is empty again", || s3.all_keys("tier").is_empty());
    restart_all(&mut cluster, &[]);
    s3.bucket().fault = Fault::Down;
    (0..NODES).for_each(|node| assert_same(&cluster, node));
    cluster.assert_replicas_equal();
}

#[test]
fn waiting_recall_fails_after_resume() {
    let s3 = S3::start();
    let flags = ["--groups", "1", "--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    let cluster = Cluster::start_with_variables(&flags, s3.variables());
    let url = stream(&cluster, 0, "old");
    create(&url, "payload");
    wait_until_tiered(&cluster);
    // The recall cannot end before it is withdrawn.
    s3.bucket().fault = Fault::Down;
    std::thread::scope(|scope| {
        let recall = scope.spawn(|| command(&cluster, 0, &["tier", "recall", "--wait"]));
        eventually("the recall has begun", || tier(&cluster, "recalling_groups") == 1);
        command(&cluster, 0, &["tier", "resume"]).unwrap();
        let said = recall.join().unwrap().unwrap_err();
        assert!(said.contains("the recall was ended"), "{said}");
    });
}

#[test]
fn failing_bucket_affects_only_cold_reads() {
    let s3 = S3::start();
    s3.bucket().fault = Fault::KeepsObjects;
    let flags = ["--groups", "1", "--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    let mut cluster = Cluster::start_with_variables(&flags, s3.variables());
    let has_problem = |cluster: &Cluster, node: usize| metric(cluster, node, "weir_tier_problem") == 1;
    eventually("the missing permission is reported", || has_problem(&cluster, 0));
    let log = fs::read_to_string(cluster.log_path(0)).unwrap();
    assert!(
        log.contains("cannot delete from") && log.contains("AccessDenied"),
        "{log}"
    );
    assert!(command(&cluster, 0, &["status"]).unwrap().contains("AccessDenied"));
    let warnings = status(&cluster, 0)["tier_warnings"].to_string();
    assert!(warnings.contains("AccessDenied"), "{warnings}");

    // Uploads that the bucket stores and does not confirm leave orphans, and no row is dropped for them.
    s3.bucket().fault = Fault::Unconfirmed;
    let data = text(100_000);
    create(&stream(&cluster, 0, "cold"), &data);
    let stored = || s3.keys("tier").iter().filter(|key| key.contains("/1/")).count();
    eventually("two attempts have left objects", || stored() >= 2);
    assert_eq!(usage(&cluster).1, 0);
    s3.bucket().fault = Fault::None;
    wait_until_tiered(&cluster);
    eventually("the orphans are swept", || stored() == 1);

    for fault in [Fault::Down, Fault::Hangs, Fault::Corrupts, Fault::Empty] {
        s3.bucket().fault = fault;
        let (hot, cold) = (
            stream(&cluster, 1, &format!("hot-{fault:?}")),
            stream(&cluster, 1, "cold"),
        );
        for query in ["offset=-1", "offset=-1&live=long-poll", "offset=-1&live=sse"] {
            let (status, headers, _) = response(&format!("{cold}?{query}"));
            assert!(
                status == 503 && headers.contains_key("retry-after"),
                "{fault:?}, {query}: {status}"
            );
        }
        assert!(has_problem(&cluster, 1), "{fault:?}");
        create(&hot, "young");
        assert_holds(&hot, "young");
        assert_eq!(client().head(&cold).send().unwrap().status(), 200);
        delete(&hot);
    }
    // A new replica needs the index only.
    s3.bucket().fault = Fault::Down;
    cluster.kill(2);
    fs::remove_dir_all(cluster.data_dir(2)).unwrap();
    cluster.start_all();
    eventually("the new node has a replica", || {
        admin(&cluster, 2, "/v1/cluster/groups/1/hash").0 == 200
    });

    s3.bucket().fault = Fault::None;
    (0..NODES).for_each(|node| assert_holds(&stream(&cluster, node, "cold"), &data));
    eventually("no node has a problem", || {
        !(0..NODES).any(|node| has_problem(&cluster, node))
    });
    let counts = || {
        let bucket = s3.bucket();
        (bucket.requests - bucket.marker_reads, bucket.marker_reads)
    };
    eventually(
        "an idle cluster only reads its marker, every 2.5 s on each node",
        || {
            let (others, reads) = counts();
            sleep(Duration::from_secs(5));
            let (others_now, reads_now) = counts();
            others_now == others && reads_now - reads <= 3 * NODES as u64
        },
    );
}

#[test]
fn slow_or_throttling_bucket_is_tolerated() {
    let s3 = S3::start();
    let puts = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&puts);
    let throttled_listings = Arc::new(AtomicUsize::new(0));
    let throttled = Arc::clone(&throttled_listings);
    let (_proxy, variables) = s3.behind(move |head: &str| {
        let line = head.lines().next().unwrap();
        if line.starts_with("PUT") && line.contains("/1/") {
            seen.lock().unwrap().push(line.to_owned());
            // The object is in the sockets' buffers meanwhile, as on a slow link.
            sleep(Duration::from_secs(3));
        }
        let take_one = |left: usize| left.checked_sub(1);
        if line.contains("list-type") && throttled.fetch_update(SeqCst, SeqCst, take_one).is_ok() {
            return Fate::Refused(429, "TooManyRequests");
        }
        Fate::Passes
    });
    let flags = ["--groups", "1", "--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    let cluster = Cluster::start_with_variables(&flags, variables);
    let mut data = vec![0; 1 << 20];
    seeded().fill(&mut data);
    let created = client().put(stream(&cluster, 0, "cold")).body(data).send().unwrap();
    assert_eq!(created.status(), 201);
    wait_until_tiered(&cluster);
    let puts = puts.lock().unwrap().clone();
    assert_eq!(BTreeSet::from_iter(&puts).len(), puts.len(), "{puts:?}");

    throttled_listings.store(4, SeqCst);
    command(&cluster, 0, &["scrub"]).unwrap();
    assert_eq!(throttled_listings.load(SeqCst), 0);
    assert_eq!(tier(&cluster, "failures"), 0);
    eventually("the nonces are deleted", || {
        !s3.keys("tier").iter().any(|key| key.contains("/0/"))
    });
    assert_eq!(s3.bucket().hasty_keys.first(), None);
}

#[test]
fn reads_of_local_bytes_bypass_bucket() {
    const BINARY: &str = "application/octet-stream";
    const JSON: &str = "application/json";
    let s3 = S3::start();
    let flags = ["--groups", "2", "--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    let cluster = Cluster::start_with_variables(&flags, s3.variables());
    let url = |target: &str| stream(&cluster, 0, target);
    let post = |name: &str, kind: &str, body: &str| {
        let request = client().post(url(name)).header("content-type", kind);
        assert_eq!(request.body(body.to_owned()).send().unwrap().status(), 204, "{name}");
    };
    let read = |target: &str| {
        let (status, _, body) = response(&url(target));
        assert_eq!(status, 200, "{target}");
        String::from_utf8(body).unwrap()
    };
    for (name, kind, old) in [
        ("binary", BINARY, "old"),
        ("chat", JSON, "[1,2,3]"),
        ("limited", JSON, "[1,2,3]"),
    ] {
        let mut request = client().put(url(name)).header("content-type", kind);
        if name == "limited" {
            request = request.header("weir-retain-bytes", 100);
        }
        assert_eq!(request.body(old).send().unwrap().status(), 201);
    }
    wait_until_tiered(&cluster);
    s3.bucket().fault = Fault::Hangs;

    for message in ["new", "newer"] {
        post("binary", BINARY, message);
    }
    // An offset inside a message stands for all of it.
    for query in [
        offset(&url("binary"), 3),
        offset(&url("binary"), 4),
        offset(&url("binary"), 3) + "&live=long-poll",
        "-1&tail=2".to_owned(),
    ] {
        assert_eq!(read(&format!("binary?offset={query}")), "newnewer");
    }
    assert_eq!(read("binary?offset=now"), "");
    post("chat", JSON, "[4,5,6,7]");
    assert_eq!(read("chat?offset=-1&tail=4"), "[4,5,6,7]");
    assert_eq!(read("chat?offset=-1&tail=2&live=long-poll"), "[6,7]");
    assert_eq!(
        read(&format!("chat?offset=-1&tail=2&before={}", offset(&url("chat"), 10))),
        "[4,5]"
    );
    // Some are in their source's group, and some are not.
    for number in 0..4 {
        let (of_chat, of_binary) = (format!("chat-{number}"), format!("binary-{number}"));
        fork(&url(&of_chat), "chat", 6, 2);
        post(&of_chat, JSON, "8");
        assert_eq!(read(&format!("{of_chat}?offset=-1&tail=3")), "[4,5,8]");
        fork(&url(&of_binary), "binary", 3, 0);
        post(&of_binary, BINARY, "own");
        assert_eq!(
            read(&format!("{of_binary}?offset={}", offset(&url("binary"), 3))),
            "own"
        );
    }
    let close = client().post(url("binary")).header("stream-closed", "true");
    assert_eq!(close.send().unwrap().status(), 204);
    assert!(read(&format!("binary?offset={}&live=sse", offset(&url("binary"), 3))).contains("bmV3bmV3ZXI="));
    assert_eq!(response(&url("chat?offset=-1&tail=5")).0, 503, "this one is tiered");

    let trim = client()
        .post(url("chat"))
        .header("weir-trim-before", offset(&url("chat"), 6));
    assert_eq!(trim.send().unwrap().status(), 204);
    post("limited", JSON, &format!("[{}]", ["100"; 500].join(",")));
    eventually("the size limit trims", || {
        let head = client().head(url("limited")).send().unwrap();
        let earliest = head.headers().get("stream-earliest-offset");
        earliest.is_some_and(|earliest| position(earliest) > 1000)
    });
}

#[test]
fn objects_are_freed_and_restored_cluster_keeps_its_own() {
    let s3 = S3::start();
    let (tier_url, backup) = (s3.url("tier"), s3.url("backup"));
    let flags = ["--groups", "1", "--tier-url", &tier_url, "--tier-after", "2s"];
    let cluster = Cluster::start_with_variables(&flags, s3.variables());
    let (data, names) = (text(1 << 20), ["kept", "deleted", "trimmed", "expired"]);
    for name in names {
        let request = client()
            .put(stream(&cluster, 0, name))
            .header("content-type", "text/plain");
        let request = if name == "expired" {
            request.header("stream-ttl", "20")
        } else {
            request
        };
        assert_eq!(request.body(data.clone()).send().unwrap().status(), 201);
    }
    wait_until_tiered(&cluster);
    command(&cluster, 0, &["backup", &backup]).unwrap();

    delete(&stream(&cluster, 0, "deleted"));
    let trim = client()
        .post(stream(&cluster, 0, "trimmed"))
        .header("weir-trim-before", offset(&stream(&cluster, 0, "trimmed"), data.len()));
    assert!(trim.send().unwrap().status().is_success());
    eventually("what is left is repacked", || {
        tier(&cluster, "object_bytes") < 2 * data.len() as u64 + 1000
    });
    assert_holds(&stream(&cluster, 1, "kept"), &data);
    delete(&stream(&cluster, 0, "kept"));
    eventually("all objects are deleted", || {
        s3.keys("tier").is_empty() && tier(&cluster, "objects") == 0
    });

    command(&cluster, 0, &["verify", &backup]).unwrap();
    let home = scratch();
    let dirs = Vec::from_iter((1..=NODES).map(|node| home.path().join(format!("node-{node}"))));
    let restore = [
        "restore",
        &backup,
        "--data-dir",
        dirs[0].to_str().unwrap(),
        "--tier-url",
        &tier_url,
    ];
    assert!(
        command(&cluster, 0, &restore[..4])
            .unwrap_err()
            .contains("needs a bucket")
    );
    command(&cluster, 0, &restore).unwrap();
    let restored = Cluster::start_in_with_variables(home, dirs, &flags, s3.variables());
    for name in &names[..3] {
        assert_holds(&stream(&restored, 2, name), &data);
    }
    // Both clusters use one path, and each sweeps once it leads.
    create(&stream(&cluster, 0, "kept"), "again");
    wait_until_tiered(&cluster);
    names[..3].iter().for_each(|name| delete(&stream(&restored, 0, name)));
    let id = status(&cluster, 0)["cluster"].as_str().unwrap().to_owned();
    eventually("the restored cluster has deleted its objects", || {
        s3.keys("tier").iter().all(|key| key.starts_with(&id))
    });
    assert_holds(&stream(&cluster, 2, "kept"), "again");
}
