//! Objects of the cold tier that are lost, damaged or stalled: scrubs, readers, backups and repairs.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, sleep};
use std::time::Duration;

use serde_json::{Value, json};
use weir_protocol::Offset;
use weir_test_kit::alarms::{Injected, declare};
use weir_test_kit::cluster::{Cluster, NODES};
use weir_test_kit::noise;
use weir_test_kit::paths::scratch;
use weir_test_kit::printed::Printed;
use weir_test_kit::proxy::Fate;
use weir_test_kit::s3::{Fault, S3};
use weir_test_kit::wait::eventually;

use super::operator::{
    append, assert_holds, client, command, create, delete, follow, metric, offset, read_from, status, stream,
};
use super::tier::{fork, restart_all, tier, usage, wait_until_tiered};

/// Changes the objects that contain `marker`. `None` deletes one.
pub(super) fn change_objects(s3: &S3, marker: &str, change: impl Fn(Vec<u8>, usize) -> Option<Vec<u8>>) {
    let objects = &mut s3.bucket().objects;
    let before = objects.clone();
    for (key, object) in &before {
        if let Some(at) = object
            .windows(marker.len())
            .position(|bytes| bytes == marker.as_bytes())
        {
            objects.remove(key);
            objects.extend(change(object.to_vec(), at).map(|object| (key.clone(), object.into())));
        }
    }
    assert!(*objects != before, "no object has {marker}");
}

fn flip(mut object: Vec<u8>, at: usize) -> Option<Vec<u8>> {
    object[at] ^= 1;
    Some(object)
}

/// Tests can find its marker in an object, and know that object's size.
pub(super) fn content(name: &str, bytes: usize) -> String {
    format!("<{name}>{}", noise(name, bytes))
}

fn lost(cluster: &Cluster) -> Vec<String> {
    let listed: Value = serde_json::from_str(&command(cluster, 1, &["tier", "lost", "--json"]).unwrap()).unwrap();
    let mut names = Vec::from_iter(
        listed["streams"]
            .as_array()
            .unwrap()
            .iter()
            .map(|lost| lost["stream"].to_string()),
    );
    names.sort();
    names.iter().map(|name| name.trim_matches('"').to_owned()).collect()
}

fn wait_until_healthy(cluster: &Cluster) {
    eventually("no node reports a problem", || {
        status(cluster, 0)["tier_warnings"] == json!([])
            && (0..NODES).all(|node| metric(cluster, node, "weir_tier_problem") == 0)
    });
}

#[test]
fn scrub_reports_lost_objects_and_backup_restores_them() {
    let (s3, home) = (S3::start(), scratch());
    let backup = |name: &str| home.path().join(name).to_str().unwrap().to_owned();
    let mut cluster = Cluster::start_with_variables(&["--groups", "2"], s3.variables());
    let url = |cluster: &Cluster, name: &str| stream(cluster, 0, name);
    let names = ["early-1", "early-2", "early-3", "late", "unsaved"];
    names[..3]
        .iter()
        .for_each(|name| create(&url(&cluster, name), &content(name, 1_500_000)));
    command(&cluster, 0, &["backup", &backup("rows")]).unwrap();
    let flags = ["--groups", "2", "--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    restart_all(&mut cluster, &flags);
    create(&url(&cluster, "late"), &content("late", 1_500_000));
    wait_until_tiered(&cluster);
    command(&cluster, 0, &["backup", &backup("objects")]).unwrap();
    create(&url(&cluster, "unsaved"), &content("unsaved", 1_500_000));
    wait_until_tiered(&cluster);
    let said = command(&cluster, 0, &["scrub"]).unwrap();
    assert!(
        said.replace("objects", "object").contains(" object (") && said.contains("0 damaged"),
        "{said}"
    );

    change_objects(&s3, "weirtier", |_, _| None);
    let said = command(&cluster, 2, &["scrub"]).unwrap_err();
    let range = format!(
        "from offset {} to {}",
        Offset::ZERO,
        offset(&url(&cluster, "late"), content("late", 1_500_000).len())
    );
    assert!(
        names.iter().all(|name| said.contains(name)) && said.contains(&range),
        "{said}"
    );
    assert_eq!(lost(&cluster), names);
    eventually("the status and the metrics show the loss", || {
        let lost_bytes = (0..NODES).map(|node| metric(&cluster, node, "weir_tier_lost_bytes"));
        lost_bytes.sum::<u64>() == usage(&cluster).0 && command(&cluster, 1, &["status"]).unwrap().contains(&range)
    });
    let warning = command(&cluster, 1, &["status"]).unwrap();
    let listed = follow(&cluster, 1, &Printed::find(&warning, "weir cluster tier lost")).unwrap();
    assert!(names.iter().all(|name| listed.contains(name)), "{listed}");
    let said = command(&cluster, 0, &["backup", &backup("failed")]).unwrap_err();
    assert!(
        said.contains("have lost data") && said.contains("tier repair"),
        "{said}"
    );
    // The record outlives the nodes, and they upload again as soon as they have found any object.
    restart_all(&mut cluster, &flags);
    let (_, error) = read_from(&url(&cluster, "late"), "-1");
    assert!(error.unwrap().contains("data-damaged"));

    let repair = Printed::find(&said, "weir cluster tier repair").fill("BACKUP", backup("rows"));
    let said = follow(&cluster, 0, &repair).unwrap_err();
    assert!(said.contains("of 2 streams are still lost"), "{said}");
    assert_eq!(lost(&cluster), ["late", "unsaved"]);
    let listed = follow(&cluster, 0, &Printed::find(&said, "weir cluster tier lost")).unwrap();
    assert!(listed.contains("unsaved") && !listed.contains("early"), "{listed}");
    command(&cluster, 1, &["tier", "repair", "--from", &backup("objects")]).unwrap_err();
    assert_eq!(lost(&cluster), ["unsaved"]);
    for (node, name) in (0..NODES).cycle().zip(&names[..4]) {
        assert_holds(&stream(&cluster, node, name), &content(name, 1_500_000));
    }

    delete(&url(&cluster, "unsaved"));
    command(&cluster, 0, &["backup", &backup("healed")]).unwrap();
    for advice in [follow(&cluster, 0, &repair), command(&cluster, 0, &["tier", "lost"])] {
        follow(&cluster, 0, &Printed::find(&advice.unwrap(), "weir cluster scrub")).unwrap();
    }
    create(&url(&cluster, "new"), "new");
    wait_until_tiered(&cluster);
    wait_until_healthy(&cluster);
    cluster.assert_replicas_equal();
}

#[test]
fn repair_goes_on_after_its_upload_was_fenced() {
    let (s3, home) = (S3::start(), scratch());
    let backup = |name: &str| home.path().join(name).to_str().unwrap().to_owned();
    let (uploads, gate) = (Arc::new(AtomicUsize::new(0)), Arc::new(Mutex::new(())));
    let (counted, awaited) = (Arc::clone(&uploads), Arc::clone(&gate));
    let (_proxy, variables) = s3.behind(move |head: &str| {
        if head.starts_with("PUT") && head.lines().next().unwrap().contains("/1/") {
            counted.fetch_add(1, Ordering::SeqCst);
            drop(awaited.lock());
        }
        Fate::Passes
    });
    let flags = ["--groups", "1", "--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    let cluster = Cluster::start_with_variables(&flags, variables);
    create(&stream(&cluster, 0, "saved"), &content("saved", 50_000));
    wait_until_tiered(&cluster);
    command(&cluster, 0, &["backup", &backup("whole")]).unwrap();
    declare(Injected::Damage);
    change_objects(&s3, "<saved>", |_, _| None);
    command(&cluster, 0, &["scrub"]).unwrap_err();

    uploads.store(0, Ordering::SeqCst);
    let closed = gate.lock();
    thread::scope(|scope| {
        let repair = scope.spawn(|| command(&cluster, 0, &["tier", "repair", "--from", &backup("whole")]));
        eventually("the repair uploads", || uploads.load(Ordering::SeqCst) == 1);
        // It fences the uploads in flight before it fails for the lost data.
        command(&cluster, 1, &["backup", &backup("failed")]).unwrap_err();
        drop(closed);
        repair.join().unwrap().unwrap();
    });
    assert_eq!(uploads.load(Ordering::SeqCst), 2);
    assert_holds(&stream(&cluster, 2, "saved"), &content("saved", 50_000));
}

#[test]
fn damage_in_shared_object_loses_only_damaged_blocks() {
    let (s3, home) = (S3::start(), scratch());
    let mut cluster = Cluster::start_with_variables(&["--groups", "1"], s3.variables());
    let (names, url) = (
        ["cut", "flipped", "kept", "long", "zz-last"],
        |cluster: &Cluster, name: &str| stream(cluster, 1, name),
    );
    let messages = Vec::from_iter((0..10).map(|number| content(&format!("message-{number}"), 400_000)));
    for name in names {
        create(
            &url(&cluster, name),
            &if name == "long" {
                String::new()
            } else {
                content(name, 50_000)
            },
        );
    }
    messages
        .iter()
        .for_each(|message| append(&url(&cluster, "long"), message));
    let flags = ["--groups", "1", "--tier-url", &s3.url("tier"), "--tier-after", "2s"];
    // All streams are due at once, and so share an object.
    sleep(Duration::from_secs(2));
    restart_all(&mut cluster, &flags);
    wait_until_tiered(&cluster);
    fork(&url(&cluster, "heir"), "flipped", content("flipped", 50_000).len(), 0);
    for marker in ["<flipped>", "<message-4>"] {
        change_objects(&s3, marker, flip);
    }
    change_objects(&s3, "<zz-last>", |object, at| Some(object[..at].to_vec()));
    restart_all(&mut cluster, &flags);

    // Readers find it without a scrub, and get all messages that have no byte in a lost block.
    // The first response meets the damage after its headers, and is aborted.
    let first = client().get(url(&cluster, "long")).send();
    first.and_then(|response| response.bytes()).unwrap_err();
    let (before, error) = read_from(&url(&cluster, "long"), "-1");
    let error = error.unwrap();
    let resume = error
        .split_once("the next intact message is at offset ")
        .expect(&error)
        .1;
    let (after, rest) = read_from(&url(&cluster, "long"), &resume[..Offset::ZERO.to_string().len()]);
    assert!(error.contains("data-damaged") && rest.is_none(), "{error} {rest:?}");
    assert!(
        before == messages[..2].concat() && after == messages[6..].concat(),
        "{} and {}",
        before.len(),
        after.len()
    );
    assert_eq!(lost(&cluster), ["flipped", "long", "zz-last"]);
    for name in ["cut", "kept"] {
        assert_holds(&url(&cluster, name), &content(name, 50_000));
    }

    let trim = client()
        .post(url(&cluster, "long"))
        .header("weir-trim-before", &resume[..Offset::ZERO.to_string().len()]);
    assert!(trim.send().unwrap().status().is_success());
    ["flipped", "zz-last"]
        .iter()
        .for_each(|name| delete(&url(&cluster, name)));
    let said = command(&cluster, 0, &["scrub"]).unwrap_err();
    assert!(
        said.contains(r#"kept for the forks ["heir"]"#) && !said.contains("long"),
        "{said}"
    );
    delete(&url(&cluster, "heir"));
    let backup = |name: &str| command(&cluster, 0, &["backup", home.path().join(name).to_str().unwrap()]).unwrap();
    backup("first");
    wait_until_healthy(&cluster);

    // Damage in a part that no stream needs stops no backup, and loses nothing.
    delete(&url(&cluster, "cut"));
    change_objects(&s3, "<kept>", |object, _| flip(object, 20));
    backup("second");
    command(&cluster, 0, &["scrub"]).unwrap();
    assert_holds(&url(&cluster, "long"), &messages[6..].concat());
}

#[test]
fn periodic_scrubs_detect_damage_and_returned_objects() {
    let s3 = S3::start();
    let flags = [
        "--groups",
        "1",
        "--tier-url",
        &s3.url("tier"),
        "--tier-after",
        "1s",
        "--scrub-interval",
        "2s",
    ];
    let cluster = Cluster::start_with_variables(&flags, s3.variables());
    create(&stream(&cluster, 0, "old"), &content("old", 100_000));
    wait_until_tiered(&cluster);
    change_objects(&s3, "<old>", flip);
    eventually("a scrub finds the flipped bit", || tier(&cluster, "lost_streams") == 1);
    // Other streams go on to the bucket, and the lost object is not copied again and again.
    create(&stream(&cluster, 0, "new"), "new");
    wait_until_tiered(&cluster);
    change_objects(&s3, "=old>", flip);
    wait_until_healthy(&cluster);
    assert_holds(&stream(&cluster, 2, "old"), &content("old", 100_000));
}

#[test]
fn replica_lagging_behind_repack_reports_no_loss() {
    let s3 = S3::start();
    let flags = ["--groups", "1", "--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    let mut cluster = Cluster::start_with_variables(&flags, s3.variables());
    create(&stream(&cluster, 0, "old"), &content("old", 50_000));
    wait_until_tiered(&cluster);
    let away = (cluster.leader_of(1) + 1) % NODES;
    let others = Vec::from_iter((0..NODES).filter(|node| *node != away));
    // A read makes the replica current.
    assert_eq!(
        client().head(stream(&cluster, away, "old")).send().unwrap().status(),
        200
    );
    cluster.pause(away);
    let before = s3.keys("tier");
    // The others give up their connections to it, so that no entry waits in its socket.
    sleep(Duration::from_secs(8));
    create(&stream(&cluster, others[0], "later"), "later");
    eventually("the object is merged and deleted", || {
        s3.keys("tier").is_disjoint(&before)
    });
    others.iter().for_each(|node| cluster.pause(*node));
    cluster.resume(away);
    let early = client()
        .get(stream(&cluster, away, "old?offset=-1&consistency=eventual"))
        .send()
        .unwrap();
    assert!(matches!(early.status().as_u16(), 200 | 503), "{early:?}");
    others.iter().for_each(|node| cluster.resume(*node));
    cluster.wait_until_settled();
    eventually("the node has caught up", || {
        read_from(&stream(&cluster, away, "old"), "-1") == (content("old", 50_000), None)
    });
    assert_eq!(metric(&cluster, away, "weir_tier_problem"), 0);
    cluster.stop_all();
}

#[test]
fn stalled_request_is_retried() {
    let s3 = S3::start();
    let flags = ["--groups", "1", "--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    let cluster = Cluster::start_with_variables(&flags, s3.variables());
    declare(Injected::Fault);
    // Each kind of request that an upload, a read and a scrub send stalls once, for ever.
    s3.bucket().stalls = vec!["PUT /1/".to_owned()];
    create(&stream(&cluster, 0, "old"), &content("old", 100_000));
    wait_until_tiered(&cluster);
    s3.bucket().stalls.push("GET /1/".to_owned());
    eventually("the stream is readable", || {
        read_from(&stream(&cluster, 1, "old"), "-1").1.is_none()
    });
    s3.bucket().stalls.push("GET list-type".to_owned());
    command(&cluster, 0, &["scrub"]).unwrap();
    assert_eq!(s3.bucket().stalls, [""; 0]);
    assert!(
        tier(&cluster, "failures") <= 1,
        "only a read on a busy machine may have timed out"
    );
}

#[test]
fn retention_trims_lost_data_away() {
    let s3 = S3::start();
    let flags = ["--groups", "1", "--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    let cluster = Cluster::start_with_variables(&flags, s3.variables());
    let url = stream(&cluster, 0, "log");
    create(&url, &content("old", 3_000_000));
    wait_until_tiered(&cluster);
    ["one", "two", "six"].iter().for_each(|message| append(&url, message));
    wait_until_tiered(&cluster);
    change_objects(&s3, "<old>", |_, _| None);
    assert_eq!(lost(&cluster), ["log"]);
    let policy = client().post(format!("{}/v1/policies", cluster.admin_urls()[0]));
    let policy = policy.header("content-type", "application/json");
    let policy = policy.body(json!({"prefix": "log", "retain_bytes": 6}).to_string());
    assert_eq!(policy.send().unwrap().status(), 200);
    eventually("the stream is trimmed", || {
        read_from(&url, "-1") == ("twosix".to_owned(), None)
    });
    wait_until_healthy(&cluster);
}

#[test]
fn refused_object_hides_no_damage_in_others() {
    let s3 = S3::start();
    let flags = ["--groups", "1", "--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    let cluster = Cluster::start_with_variables(&flags, s3.variables());
    for name in ["a", "b"] {
        create(&stream(&cluster, 0, name), &content(name, 3_000_000));
        wait_until_tiered(&cluster);
    }
    // A scrub reads them in this order.
    let objects = s3.bucket().objects.clone().into_iter();
    let [(first, _), (second, object)] = Vec::from_iter(objects.filter(|(key, _)| key.contains("/1/")))
        .try_into()
        .unwrap();
    s3.bucket()
        .objects
        .insert(second, flip(object.to_vec(), 1000).unwrap().into());
    s3.bucket().archived.insert(first.clone());
    let said = command(&cluster, 0, &["scrub"]).unwrap_err();
    assert!(
        said.contains(&format!("{first} cannot be read: InvalidObjectState")),
        "{said}"
    );
    assert_eq!(lost(&cluster).len(), 1);
}

#[test]
fn merge_sources_are_kept_and_repair_damaged_result() {
    declare(Injected::Damage);
    let s3 = S3::start();
    let flags = ["--groups", "1", "--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    let mut cluster = Cluster::start_with_variables(&flags, s3.variables());
    cluster.wait_until_settled();
    cluster.stop(2);
    for name in ["a", "b"] {
        create(&stream(&cluster, 0, name), &content(name, 50_000));
        wait_until_tiered(&cluster);
    }
    // Only a follower finds out, and the object stays in listings.
    change_objects(&s3, "<b>", |object, _| Some(vec![0; object.len()]));
    // It cannot even compare its bucket with the others'.
    s3.bucket().fault = Fault::OverQuota;
    let fails = || {
        read_from(&stream(&cluster, 1 - cluster.leader_of(1), "a"), "-1")
            .1
            .is_some()
    };
    eventually("the follower cannot read", fails);
    // The grace period passes.
    sleep(Duration::from_secs(11));
    s3.bucket().fault = Fault::default();
    eventually("the loss waits for the node", || {
        fails()
            && status(&cluster, 0)["tier_warnings"]
                .to_string()
                .contains("counts as lost once")
    });
    assert!(command(&cluster, 0, &["tier", "lost"]).is_err());
    assert_eq!(s3.keys("tier").iter().filter(|key| key.contains("/1/")).count(), 2);
    cluster.start_all();
    eventually("only the other stream is lost", || {
        read_from(&stream(&cluster, 0, "a"), "-1").1.is_none() && tier(&cluster, "lost_streams") == 1
    });
    assert_holds(&stream(&cluster, 0, "a"), &content("a", 50_000));
    assert_eq!(lost(&cluster), ["b"]);
    delete(&stream(&cluster, 0, "b"));
    wait_until_healthy(&cluster);
}
