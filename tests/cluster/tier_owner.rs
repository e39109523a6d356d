//! Two clusters with one id, and so with one folder in the bucket.

use std::collections::BTreeSet;

use weir_test_kit::alarms::{Injected, declare};
use weir_test_kit::cluster::{Cluster, NODES};
use weir_test_kit::printed::Printed;
use weir_test_kit::s3::{Fault, S3};
use weir_test_kit::wait::eventually;

use super::history::copy_dir;
use super::operator::{assert_holds, command, create, delete, follow, metric, status, stream};
use super::tier::wait_until_tiered;
use super::tier_location::{objects, wait_for_warning};
use super::tier_loss::content;

/// Large enough not to be merged.
const BYTES: usize = 3_000_000;

/// A cluster with a tiered stream, and a copy of all its volumes. Both run, and neither can reach the other.
fn original_and_copy(s3: &S3) -> (Cluster, Cluster) {
    declare(Injected::Fault);
    let flags = ["--groups", "1", "--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    let mut original = Cluster::start_with_variables(&flags, s3.variables());
    let mut copy = Cluster::start_with_variables(&flags, s3.variables());
    create(&stream(&original, 0, "old"), &content("old", BYTES));
    wait_until_tiered(&original);
    original.stop_all();
    copy.stop_all();
    (0..NODES).for_each(|node| copy_dir(original.data_dir(node), copy.data_dir(node)));
    copy.start_all();
    copy.wait_until_settled();
    original.start_all();
    (original, copy)
}

fn is_contested(cluster: &Cluster) -> bool {
    status(cluster, 0)["tier"]["is_contested"] == true
}

#[test]
fn copy_and_original_stop_deleting_until_the_copy_leaves() {
    let s3 = S3::start();
    let (original, copy) = original_and_copy(&s3);
    create(&stream(&original, 0, "new"), &content("new", BYTES));
    wait_until_tiered(&original);
    let folder = objects(&s3, "tier");
    for cluster in [&original, &copy] {
        wait_for_warning(cluster, 0, "--as-copy");
        eventually("the alert fires", || metric(cluster, 0, "weir_tier_contested") == 1);
    }
    let refusal = command(&copy, 0, &["tier", "prune", "--yes"]).unwrap_err();
    assert!(refusal.contains("another cluster"), "{refusal}");

    let leave = Printed::find(&wait_for_warning(&copy, 0, "--as-copy"), "weir cluster recover");
    follow(&copy, 0, &leave.with(&["--yes"])).unwrap();
    copy.wait_until_settled();
    assert_ne!(status(&copy, 0)["cluster"], status(&original, 0)["cluster"]);
    eventually("the original has its folder back", || !is_contested(&original));
    assert_holds(&stream(&copy, 1, "old"), &content("old", BYTES));
    delete(&stream(&copy, 0, "old"));
    command(&copy, 0, &["erase", "--wait"]).unwrap();
    assert_eq!(objects(&s3, "tier"), folder);
}

#[test]
fn copy_reports_objects_that_it_cannot_take_along() {
    let s3 = S3::start();
    declare(Injected::Damage);
    let flags = ["--groups", "1", "--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    let mut copy = Cluster::start_with_variables(&flags, s3.variables());
    for name in ["old", "new"] {
        create(&stream(&copy, 0, name), &content(name, BYTES));
        wait_until_tiered(&copy);
    }
    let refusal = |copy: &Cluster| command(copy, 0, &["recover", "--as-copy", "--yes"]).unwrap_err();
    s3.bucket().fault = Fault::OverQuota;
    assert!(refusal(&copy).contains("cannot copy the original's objects"));
    s3.bucket().fault = Fault::None;

    copy.stop_all();
    let mut objects = std::mem::take(&mut s3.bucket().objects);
    copy.start_all();
    assert!(refusal(&copy).contains("cannot copy the original's objects"));
    assert!(status(&copy, 0)["recovery"].is_null());

    let largest = objects.iter().max_by_key(|(_, data)| data.len()).unwrap().0.clone();
    objects.remove(&largest);
    s3.bucket().objects = objects;
    let said = refusal(&copy);
    assert!(said.contains("is recovered, but its bucket lacks"), "{said}");
    let lost = follow(&copy, 0, &Printed::find(&said, "weir cluster tier lost"));
    let lost = lost.unwrap_or_else(|listed| listed);
    assert!(
        lost.split_whitespace().any(|word| ["old", "new"].contains(&word)),
        "{lost}"
    );
}

/// Without a majority, the copy cannot record the other URL before its recovery.
#[test]
fn copy_takes_its_objects_from_another_tier_url() {
    let s3 = S3::start();
    let [original, staging] = ["tier", "staging"].map(|path| s3.url(path));
    let flags = ["--groups", "1", "--tier-url", &original, "--tier-after", "1s"];
    let mut copy = Cluster::start_with_variables(&flags, s3.variables());
    create(&stream(&copy, 0, "old"), "tiered");
    wait_until_tiered(&copy);
    copy.assert_replicas_equal();
    let id = status(&copy, 0)["cluster"].as_str().unwrap().to_owned();
    declare(Injected::Fault);
    copy.stop_all();
    let before = s3.bucket().objects.clone();
    copy.set_flags(&["--tier-url", &staging, "--tier-after", "1s"]);
    assert_eq!(copy.start_with(0, &[]), None);

    let recover = || command(&copy, 0, &["recover", "--as-copy", "--yes"]);
    let refusal = recover().unwrap_err();
    assert!(
        refusal.contains(&format!("copy {original}/{id} to {staging}/{id},")),
        "{refusal}"
    );
    for (key, object) in before.clone() {
        s3.bucket().objects.insert(key.replace("/tier/", "/staging/"), object);
    }
    recover().unwrap();
    copy.wait_until_serving(0);
    assert_holds(&stream(&copy, 0, "old"), "tiered");
    eventually("the tier is at the new URL", || {
        let status = status(&copy, 0);
        status["tier"]["url"] == staging && status["tier_warnings"] == serde_json::json!([])
    });
    let mut after = s3.bucket().objects.clone();
    after.retain(|key, _| key.contains("/tier/"));
    assert_eq!(after, before);
}

#[test]
fn original_claims_its_folder_and_prunes_what_the_copy_has_left() {
    let s3 = S3::start();
    let (original, mut copy) = original_and_copy(&s3);
    let own = objects(&s3, "tier");
    create(&stream(&copy, 0, "test"), &content("test", BYTES));
    wait_until_tiered(&copy);
    eventually("both have noticed", || is_contested(&original) && is_contested(&copy));
    let foreign: BTreeSet<String> = &objects(&s3, "tier") - &own;
    delete(&stream(&copy, 0, "old"));
    let refusal = command(&copy, 0, &["erase", "--wait"]).unwrap_err();
    assert!(refusal.contains("another cluster"), "{refusal}");
    let claim = Printed::find(
        &wait_for_warning(&original, 0, "no longer exists"),
        "weir cluster tier claim",
    );
    copy.stop_all();

    follow(&original, 0, &claim.with(&["--yes"])).unwrap();
    let refusal = command(&original, 0, &["erase", "--wait"]).unwrap_err();
    assert!(refusal.contains("tier prune"), "{refusal}");
    assert_eq!(objects(&s3, "tier"), &own | &foreign);
    command(&original, 0, &["tier", "prune", "--yes"]).unwrap();
    assert_eq!(objects(&s3, "tier"), own);
}
