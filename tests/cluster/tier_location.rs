//! Whose objects are where: a wrong `tier_url`, another bucket, and a forced new cluster.

use std::collections::BTreeSet;
use std::fs;
use std::thread::sleep;
use std::time::Duration;

use weir_test_kit::alarms::{Injected, declare};
use weir_test_kit::cluster::{Cluster, NODES};
use weir_test_kit::paths::scratch;
use weir_test_kit::printed::Printed;
use weir_test_kit::s3::{Fault, S3};
use weir_test_kit::wait::eventually;

use super::operator::{
    append, assert_holds, client, command, create, delete, follow, metric, offset, read_from, status, stream,
};
use super::tier::{restart_all, tier, usage, wait_until_tiered};
use super::tier_loss::content;

/// The keys of the groups' objects, without those of the nodes' checks.
pub(super) fn objects(s3: &S3, path: &str) -> BTreeSet<String> {
    s3.keys(path).into_iter().filter(|key| !key.contains("/0/")).collect()
}

/// Returns all of the tier's warnings.
pub(super) fn wait_for_warning(cluster: &Cluster, node: usize, text: &str) -> String {
    let mut warnings = String::new();
    eventually(text, || {
        warnings = status(cluster, node)["tier_warnings"].to_string();
        warnings.contains(text)
    });
    warnings
}

/// Restarts a node with these flags beside the cluster's, and makes it lead group 1.
fn lead_with(cluster: &mut Cluster, node: usize, flags: &[&str]) {
    cluster.stop(node);
    assert_eq!(cluster.start_with(node, &[flags, &LOG_ROUNDS].concat()), None);
    cluster.wait_until_settled();
    let id = status(cluster, node)["answered_by"].to_string();
    eventually("the node leads", || {
        let _ = command(cluster, node, &["transfer", "1", "--to", &id]);
        cluster.leader_of(1) == node
    });
}

/// With these flags, a leader logs why a round of uploads has failed.
const LOG_ROUNDS: [&str; 2] = ["--log-filter", "info,weir_cluster::features::tier::lead=debug"];

/// The age at which even a small payload is due: twice `tier_after`.
const DUE_AGE: Duration = Duration::from_secs(2);

/// Waits until all payload is due, and then until a leader with [`LOG_ROUNDS`] has refused to upload it for one of these reasons.
fn wait_for_refused_upload(cluster: &Cluster, reasons: &[&str]) {
    let has_reason = |line: &str| reasons.iter().any(|reason| line.contains(reason));
    let refusals = || {
        let logs = String::from_iter((0..NODES).map(|node| cluster.log(node)));
        let is_refusal = |line: &&str| line.contains("DEBUG weir_cluster::features::tier::lead") && has_reason(line);
        logs.lines().filter(is_refusal).count()
    };
    sleep(DUE_AGE);
    let before = refusals();
    eventually(&format!("an upload is refused with {reasons:?}"), || {
        refusals() > before
    });
}

/// It names the right URL.
#[test]
fn node_with_wrong_url_uploads_nothing() {
    declare(Injected::Fault);
    let s3 = S3::start();
    let (right, typo, moved) = (s3.url("tier"), s3.url("tierr"), s3.url("moved"));
    let mut cluster = Cluster::start_with_variables(&["--groups", "1", "--tier-after", "1s"], s3.variables());
    let data = content("old", 100_000);
    create(&stream(&cluster, 0, "old"), &data);

    // The first node to have a URL does not decide.
    lead_with(&mut cluster, 2, &["--tier-url", &typo]);
    wait_for_warning(&cluster, 0, "uploads need the same tier_url on most nodes");
    wait_for_refused_upload(&cluster, &["uploads need the same tier_url on most nodes"]);
    assert_eq!((objects(&s3, "tierr").len(), usage(&cluster).1), (0, 0));
    lead_with(&mut cluster, 0, &["--tier-url", &right]);
    lead_with(&mut cluster, 1, &["--tier-url", &right]);
    wait_until_tiered(&cluster);

    for (flags, advice) in [
        (&["--tier-url", &typo][..], "but the cold tier is at"),
        (&[], "has no tier_url: set it to"),
    ] {
        lead_with(&mut cluster, 2, flags);
        wait_for_warning(&cluster, 0, &format!("{advice} {right}"));
        // The status compares the URLs itself, and may be a moment ahead of the node's own report.
        eventually("the node reports it", || metric(&cluster, 2, "weir_tier_problem") == 1);
        create(&stream(&cluster, 2, "new"), "new");
        // Another replica serves what this node cannot read.
        assert_holds(&stream(&cluster, 2, "old"), &data);
        if flags.is_empty() {
            // Without a bucket, the node has no rounds to wait for.
            sleep(Duration::from_secs(3));
        } else {
            wait_for_refused_upload(&cluster, &[advice]);
        }
        assert_eq!((objects(&s3, "tierr").len(), tier(&cluster, "lost_bytes")), (0, 0));
        delete(&stream(&cluster, 2, "new"));
    }

    // A bucket that has all objects is accepted.
    cluster.stop_all();
    let copies = s3.bucket().objects.clone().into_iter();
    s3.bucket().objects = copies
        .map(|(key, object)| (key.replace("/tier/", "/moved/"), object))
        .collect();
    cluster.set_flags(&["--groups", "1", "--tier-after", "1s", "--tier-url", &moved]);
    cluster.start_all();
    eventually("the tier has moved", || {
        status(&cluster, 0)["tier"]["url"] == moved.as_str()
    });
    (0..NODES).for_each(|node| assert_holds(&stream(&cluster, node, "old"), &data));

    // An empty one needs an operator's word, also if all nodes agree.
    restart_all(
        &mut cluster,
        &["--groups", "1", "--tier-after", "1s", "--tier-url", &typo],
    );
    let warning = wait_for_warning(&cluster, 0, "run `weir cluster tier relocate`");
    let relocate = Printed::find(&warning, "weir cluster tier relocate");
    assert!(
        read_from(&stream(&cluster, 0, "old"), "-1")
            .1
            .unwrap()
            .contains("unavailable")
    );
    assert!(
        command(&cluster, 0, &["scrub"])
            .unwrap_err()
            .contains("could not verify the bucket")
    );
    assert!(follow(&cluster, 0, &relocate).unwrap_err().contains("--yes"));
    declare(Injected::Damage);
    let said = follow(&cluster, 0, &relocate.with(&["--yes"])).unwrap();
    let listed = follow(&cluster, 0, &Printed::find(&said, "weir cluster tier lost")).unwrap();
    assert!(listed.contains("old"), "{listed}");
}

/// This holds even for a group without objects.
#[test]
fn leader_without_bucket_confirms_no_erasure() {
    let s3 = S3::start();
    let url = ["--tier-url", &s3.url("tier")];
    let mut cluster = Cluster::start_with_variables(&["--groups", "1"], s3.variables());
    // First without a majority for the URL, then with one.
    for node in 0..2 {
        lead_with(&mut cluster, node, &url);
        lead_with(&mut cluster, 2, &[]);
        let refusal = command(&cluster, 0, &["erase", "--wait"]).unwrap_err();
        assert!(refusal.contains("has no tier_url"), "{refusal}");
    }
    declare(Injected::Fault);
    let other = S3::start();
    cluster.variables = other.variables();
    lead_with(&mut cluster, 2, &url);
    let refusal = command(&cluster, 0, &["erase", "--wait"]).unwrap_err();
    assert!(refusal.contains("the same AWS_ENDPOINT_URL"), "{refusal}");
    cluster.variables = s3.variables();
    lead_with(&mut cluster, 2, &url);
    command(&cluster, 0, &["erase", "--wait"]).unwrap();
}

#[test]
fn server_responding_only_404_is_reported() {
    let s3 = S3::start();
    s3.bucket().fault = Fault::NotFound;
    let cluster = Cluster::start_with_variables(&["--groups", "1", "--tier-url", &s3.url("tier")], s3.variables());
    wait_for_warning(&cluster, 0, "404: check AWS_ENDPOINT_URL");
}

/// It finds its streams, and deletes nothing of the old cluster.
#[test]
fn forced_cluster_reads_and_keeps_old_objects() {
    let s3 = S3::start();
    let flags = ["--groups", "1", "--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    let mut cluster = Cluster::start_with_variables(&flags, s3.variables());
    // This one's object is too large to be merged.
    create(&stream(&cluster, 0, "large"), &content("large", 3_000_000));
    wait_until_tiered(&cluster);
    let (large, names) = (objects(&s3, "tier"), ["s0", "s1", "s2"]);
    names
        .iter()
        .for_each(|name| create(&stream(&cluster, 0, name), &content(name, 50_000)));
    wait_until_tiered(&cluster);
    cluster.stop(0);
    let known = &objects(&s3, "tier") - &large;
    create(&stream(&cluster, 1, "later"), &content("later", 50_000));
    eventually("the small objects are merged and deleted", || {
        objects(&s3, "tier").is_disjoint(&known)
    });
    for node in [1, 2] {
        cluster.kill(node);
        fs::remove_dir_all(cluster.data_dir(node)).unwrap();
    }
    let inherited = objects(&s3, "tier");

    declare(Injected::Damage);
    assert_eq!(cluster.start_with(0, &["--force-new-cluster", "yes"]), None);
    for name in names {
        eventually("the stream is readable, and never called lost", || {
            let (data, error) = read_from(&stream(&cluster, 0, name), "-1");
            assert!(!error.unwrap_or_default().contains("data-damaged"));
            data == content(name, 50_000)
        });
    }
    let warning = wait_for_warning(&cluster, 0, "`weir cluster tier prune` to delete its objects");
    let prune = Printed::find(&warning, "weir cluster tier prune");
    assert!(!fs::read_to_string(cluster.log_path(0)).unwrap().contains("is lost"));
    // While data is lost, the unknown objects may be its last copy.
    let (key, object) = (s3.bucket().objects.clone().into_iter())
        .find(|(_, object)| object.len() > 3_000_000)
        .unwrap();
    s3.bucket().objects.remove(&key);
    let said = command(&cluster, 0, &["tier", "prune", "--yes"]).unwrap_err();
    assert!(said.contains("last copy"), "{said}");
    let listed = follow(&cluster, 0, &Printed::find(&said, "weir cluster tier lost")).unwrap();
    assert!(listed.contains("large"), "{listed}");
    s3.bucket().objects.insert(key, object);
    // It deletes its own objects, after a grace period that also lets the first sweep pass.
    ["large", "s0", "s1", "s2"]
        .iter()
        .for_each(|name| delete(&stream(&cluster, 0, name)));
    eventually("only the old cluster's objects are left", || {
        tier(&cluster, "objects") == 0 && objects(&s3, "tier").is_subset(&inherited)
    });
    assert_eq!(objects(&s3, "tier"), inherited);

    assert!(follow(&cluster, 0, &prune).unwrap_err().contains("--yes"));
    assert_eq!(objects(&s3, "tier"), inherited);
    let said = follow(&cluster, 0, &prune.with(&["--yes"])).unwrap();
    assert!(said.contains(&format!("deleted {} object", inherited.len())), "{said}");
    assert_eq!(objects(&s3, "tier").len(), 0);
    eventually("the warning is gone", || {
        status(&cluster, 0)["tier_warnings"] == serde_json::json!([])
    });
}

#[test]
fn forced_survivor_reads_rest_of_block_after_missed_trim() {
    let s3 = S3::start();
    let flags = ["--groups", "1", "--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    let mut cluster = Cluster::start_with_variables(&flags, s3.variables());
    create(&stream(&cluster, 0, "a"), "<trimmed>");
    append(&stream(&cluster, 0, "a"), "<rest>");
    wait_until_tiered(&cluster);
    eventually("node 0 has applied the upload", || {
        read_from(&stream(&cluster, 0, "a"), "-1").1.is_none() && objects(&s3, "tier").len() == 1
    });
    cluster.stop(0);
    let known = objects(&s3, "tier");
    let originals = s3.bucket().objects.clone();
    let rest = offset(&stream(&cluster, 1, "a"), 9);
    let trim = client().post(stream(&cluster, 1, "a"));
    assert_eq!(trim.header("weir-trim-before", &rest).send().unwrap().status(), 204);
    // A backup cuts the block.
    let backup = scratch();
    command(&cluster, 1, &["backup", backup.path().to_str().unwrap()]).unwrap();
    s3.bucket()
        .objects
        .retain(|key, _| !known.iter().any(|id| key.ends_with(id)));
    for node in [1, 2] {
        cluster.kill(node);
    }

    declare(Injected::Damage);
    assert_eq!(cluster.start_with(0, &["--force-new-cluster", "yes"]), None);
    let url = stream(&cluster, 0, "a");
    eventually("the rest is readable, and never called lost", || {
        let (data, error) = read_from(&url, &rest);
        assert!(!error.unwrap_or_default().contains("data-damaged"));
        data == "<rest>"
    });
    let error = read_from(&url, "-1").1.unwrap();
    assert!(error.contains("data-damaged") && error.contains(&rest), "{error}");
    s3.bucket().objects.extend(originals);
    command(&cluster, 0, &["scrub"]).unwrap();
    assert_holds(&url, "<trimmed><rest>");
}

/// An empty node waits at the address of a lost one.
#[test]
fn waiting_node_is_not_said_to_lack_the_url() {
    let s3 = S3::start();
    let mut cluster = Cluster::start_with_variables(&["--groups", "1", "--tier-url", &s3.url("tier")], s3.variables());
    for node in [1, 2] {
        cluster.kill(node);
    }
    for node in [1, 2] {
        fs::remove_dir_all(cluster.data_dir(node)).unwrap();
        cluster.spawn(node);
    }
    eventually("the plan names both", || {
        let plan = command(&cluster, 0, &["recover", "--dry-run"]).unwrap_or_default();
        plan.matches("has an empty data directory").count() == 2
    });
    assert_eq!(status(&cluster, 0)["tier_warnings"], serde_json::json!([]));

    let log = || fs::read_to_string(cluster.log_path(1)).unwrap();
    eventually("it says what it waits for", || {
        log().contains("a node that has its data")
    });
    let advice = Printed::find(&log(), "weir cluster recover");
    follow(&cluster, 0, &advice.with(&["--yes"])).unwrap();
    [1, 2].into_iter().for_each(|node| cluster.wait_until_serving(node));
    cluster.wait_until_settled();
}

/// It also uploads nothing.
#[test]
fn node_with_wrong_server_records_no_loss() {
    declare(Injected::Fault);
    let (s3, other) = (S3::start(), S3::start());
    let flags = ["--groups", "1", "--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    let mut cluster = Cluster::start_with_variables(&flags, s3.variables());
    let has_no_objects = || other.bucket().objects.keys().all(|key| key.contains("/0/"));
    cluster.variables = other.variables();
    lead_with(&mut cluster, 2, &[]);
    create(&stream(&cluster, 0, "old"), &content("old", 100_000));
    wait_for_warning(&cluster, 0, "all nodes need the same AWS_ENDPOINT_URL");
    assert!(has_no_objects());
    cluster.variables = s3.variables();
    lead_with(&mut cluster, 0, &[]);
    wait_until_tiered(&cluster);

    // The node that has the objects is right, even against two.
    cluster.variables = other.variables();
    lead_with(&mut cluster, 1, &[]);
    create(&stream(&cluster, 0, "new"), "new");
    for node in 0..NODES {
        eventually("another replica serves it", || {
            let (data, error) = read_from(&stream(&cluster, node, "old"), "-1");
            assert!(!error.unwrap_or_default().contains("data-damaged"));
            data == content("old", 100_000)
        });
    }
    assert_eq!(metric(&cluster, 1, "weir_tier_problem"), 1);
    assert!(tier(&cluster, "lost_bytes") == 0 && has_no_objects());

    // Nor do the two decide while it is down, also after they have forgotten what they knew.
    cluster.stop_all();
    (1..NODES).for_each(|node| assert_eq!(cluster.start_with(node, &LOG_ROUNDS), None));
    declare(Injected::Damage);
    wait_for_warning(&cluster, 1, "counts as lost once node");
    let error = read_from(&stream(&cluster, 1, "old"), "-1").1.unwrap();
    assert!(error.contains("unavailable"), "{error}");
    assert!(has_no_objects());
    cluster.variables = s3.variables();
    assert_eq!(cluster.start_with(0, &[]), None);
    wait_for_warning(&cluster, 0, "give this node the same AWS_ENDPOINT_URL");
    assert!(tier(&cluster, "lost_bytes") == 0 && has_no_objects());
}

#[test]
fn nodes_with_stale_bucket_copy_record_no_loss() {
    declare(Injected::Fault);
    let (s3, copy) = (S3::start(), S3::start());
    let flags = ["--groups", "1", "--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    let mut cluster = Cluster::start_with_variables(&flags, s3.variables());
    create(&stream(&cluster, 0, "old"), &content("old", 3_000_000));
    wait_until_tiered(&cluster);
    copy.bucket().objects = s3.bucket().objects.clone();
    create(&stream(&cluster, 0, "new"), &content("new", 100_000));
    wait_until_tiered(&cluster);

    cluster.variables = copy.variables();
    lead_with(&mut cluster, 1, &[]);
    lead_with(&mut cluster, 2, &[]);
    wait_for_warning(&cluster, 0, "give this node the same AWS_ENDPOINT_URL");
    eventually("another replica serves it", || {
        let (data, error) = read_from(&stream(&cluster, 2, "new"), "-1");
        assert!(!error.unwrap_or_default().contains("data-damaged"));
        data == content("new", 100_000)
    });

    // Without the node that has all objects, they still upload nothing.
    let copied = objects(&copy, "tier");
    cluster.stop_all();
    declare(Injected::Damage);
    (1..NODES).for_each(|node| assert_eq!(cluster.start_with(node, &LOG_ROUNDS), None));
    wait_for_warning(&cluster, 1, "counts as lost once node");
    create(&stream(&cluster, 1, "later"), &content("later", 100_000));
    // The marker shows that the copy is stale only if it has been renewed since. Otherwise the absent node must decide.
    wait_for_refused_upload(&cluster, &["stale copy", "too few other nodes can compare"]);
    assert!(objects(&copy, "tier").is_subset(&copied));

    // Nor does a server that has lost its way count as having looked.
    s3.bucket().fault = Fault::NotFound;
    cluster.variables = s3.variables();
    assert_eq!(cluster.start_with(0, &[]), None);
    let error = read_from(&stream(&cluster, 1, "new"), "-1").1.unwrap();
    assert!(error.contains("unavailable"), "{error}");
    assert!(command(&cluster, 1, &["tier", "lost"]).is_err());
    assert_eq!(tier(&cluster, "lost_bytes"), 0);
}

/// The leader crashes between two deletes.
#[test]
fn bucket_over_quota_is_emptied_after_leader_crash() {
    declare(Injected::Fault);
    let s3 = S3::start();
    let flags = ["--groups", "1", "--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    let mut cluster = Cluster::start_with_variables(&flags, s3.variables());
    let names = ["a", "b", "c", "d", "e"];
    for name in names {
        create(&stream(&cluster, 0, name), &content(name, 2_500_000));
        wait_until_tiered(&cluster);
    }
    names.iter().for_each(|name| delete(&stream(&cluster, 0, name)));
    // The leader has deleted all objects but one, and the index still has them.
    cluster.kill(cluster.leader_of(1));
    let last = objects(&s3, "tier").pop_last().unwrap();
    s3.bucket().objects.retain(|key, _| key.ends_with(&last));
    s3.bucket().fault = Fault::OverQuota;
    assert_eq!(objects(&s3, "tier").len(), 1);
    eventually("the bucket is empty", || objects(&s3, "tier").is_empty());
}
