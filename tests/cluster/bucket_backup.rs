//! Backups in a bucket, and a cluster that begins with one.

use std::fs;
use std::process::Stdio;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::Value;
use weir_test_kit::cluster::{Cluster, NODES};
use weir_test_kit::noise;
use weir_test_kit::paths::scratch;
use weir_test_kit::process::program;
use weir_test_kit::proxy::Fate;
use weir_test_kit::s3::{Fault, S3, SECRET_KEY};
use weir_test_kit::wait::eventually;

use super::operator::{append, assert_holds, command, create, metric, status, stream};

const BACKED_UP: &str = "weir_backup_completed_timestamp_seconds";

#[test]
fn series_keeps_last_backups_and_restores_only_once() {
    let s3 = S3::start();
    let mut cluster = Cluster::start_with_variables(&["--groups", "2"], s3.variables());
    let (series, large) = (s3.url("backups"), noise("large", 9 << 20));
    let back_up = |cluster: &Cluster| {
        let said = command(cluster, 0, &["backup", &series, "--keep", "2", "--json"])?;
        let mut said = serde_json::Deserializer::from_str(&said).into_iter::<Value>();
        let location = said.next().unwrap().unwrap()["location"].as_str().unwrap().to_owned();
        Ok::<_, String>(location.rsplit('/').next().unwrap().to_owned())
    };
    let complete = || {
        Vec::from_iter(
            s3.keys("backups")
                .iter()
                .filter_map(|key| Some(key.strip_suffix("/backup.json")?.to_owned())),
        )
    };

    assert_eq!(metric(&cluster, 1, BACKED_UP), 0);
    create(&stream(&cluster, 0, "small"), "first");
    let first = back_up(&cluster).unwrap();
    eventually("all nodes know of the backup", || metric(&cluster, 1, BACKED_UP) > 0);
    assert!(command(&cluster, 0, &["status"]).unwrap().contains("last backup"));
    let second = back_up(&cluster).unwrap();

    create(&stream(&cluster, 0, "large"), &large);
    (0..3).for_each(|_| append(&stream(&cluster, 0, "large"), &large));
    s3.bucket().fault = Fault::RefusesParts;
    let said = back_up(&cluster).unwrap_err();
    assert!(said.contains("AccessDenied"), "{said}");
    assert_eq!((complete(), s3.keys("backups").len()), (vec![first, second.clone()], 8));
    assert!(s3.bucket().uploads.is_empty(), "the parts of a failed upload stay");

    s3.bucket().fault = Fault::Flaky;
    let third = back_up(&cluster).unwrap();
    assert_eq!((complete(), s3.keys("backups").len()), (vec![second, third.clone()], 8));
    assert_eq!(s3.bucket().completed_uploads, 1);
    assert!(
        command(&cluster, 0, &["verify", &series])
            .unwrap()
            .contains(&format!("{third} has an intact backup"))
    );
    s3.bucket().fault = Fault::Corrupts;
    assert!(
        command(&cluster, 0, &["verify", &series])
            .unwrap_err()
            .contains("is damaged")
    );
    s3.bucket().fault = Fault::None;
    for taken in [series.clone(), format!("{series}/{third}")] {
        assert!(
            command(&cluster, 0, &["backup", &taken])
                .unwrap_err()
                .contains("it is not empty")
        );
    }

    let original = status(&cluster, 0)["cluster"].clone();
    cluster.stop_all();
    (0..NODES).for_each(|node| fs::remove_dir_all(cluster.data_dir(node)).unwrap());
    // A backup that is not there must not leave an empty cluster.
    cluster.set_flags(&["--restore-from", &s3.url("typo")]);
    for node in [1, 2] {
        cluster.spawn(node);
    }
    assert!(cluster.start_with(0, &[]).is_some_and(|code| code != 0));
    assert!(
        fs::read_to_string(cluster.log_path(0))
            .unwrap()
            .contains("is not a complete backup")
    );
    cluster.kill_all();
    cluster.set_flags(&["--restore-from", &series]);
    cluster.start_all();
    cluster.wait_until_settled();
    let restored = status(&cluster, 0)["cluster"].clone();
    assert_ne!(restored, original);
    assert_holds(&stream(&cluster, 2, "large"), &large.repeat(4));

    // The setting stays in a StatefulSet, whose first pod may lose its volume.
    append(&stream(&cluster, 0, "small"), " and later");
    cluster.kill(0);
    fs::remove_dir_all(cluster.data_dir(0)).unwrap();
    cluster.start_all();
    assert_eq!(status(&cluster, 0)["cluster"], restored);
    assert_holds(&stream(&cluster, 0, "small"), "first and later");

    // The original's backups are not the restored cluster's to remove.
    command(&cluster, 1, &["backup", &series, "--keep", "1"]).unwrap();
    assert_eq!(complete().len(), 3);
}

/// Also, a backup that fails because of the cold tier names it as the cause.
#[test]
fn killed_restore_leaks_no_objects() {
    let s3 = S3::start();
    s3.bucket().is_locked = true;
    let (old, new, home) = (s3.url("old"), s3.url("new"), scratch());
    let flags = ["--groups", "1", "--tier-url", &old, "--tier-after", "1s"];
    let cluster = Cluster::start_with_variables(&flags, s3.variables());
    let objects = |tier| Vec::from_iter(s3.keys(tier).into_iter().filter(|key| key.contains("/1/")));
    for name in ["a", "b"] {
        create(&stream(&cluster, 0, name), "data");
        let tiered = if name == "a" { 4 } else { 8 };
        eventually("it is tiered", || status(&cluster, 0)["tier"]["tiered_bytes"] == tiered);
    }
    let path = |name: &str| home.path().join(name).to_str().unwrap().to_owned();
    command(&cluster, 0, &["backup", &path("backup")]).unwrap();

    // The first object arrives, and its response does not.
    let puts = AtomicUsize::new(0);
    let (_proxy, variables) = s3.behind(move |head: &str| {
        puts.fetch_add(
            usize::from(head.starts_with("PUT") && head.contains("/1/")),
            Ordering::SeqCst,
        );
        if puts.load(Ordering::SeqCst) > 0 {
            Fate::ResponseLost
        } else {
            Fate::Passes
        }
    });
    let restore = [
        "restore",
        &path("backup"),
        "--data-dir",
        &path("data"),
        "--tier-url",
        &new,
        "--json",
    ];
    let mut killed = program();
    let mut killed = killed
        .arg("cluster")
        .args(restore)
        .envs(variables)
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    eventually("an object is copied", || !objects("new").is_empty());
    killed.kill().unwrap();
    killed.wait().unwrap();
    let restored: Value = serde_json::from_str(&command(&cluster, 0, &restore).unwrap()).unwrap();
    let (id, copied) = (restored["cluster"].as_str().unwrap(), s3.keys("new"));
    assert!(
        !copied.is_empty() && copied.iter().all(|key| key.starts_with(&format!("{id}/1/"))),
        "{copied:?}"
    );

    // A record that has outlived its restore, as in a volume's snapshot, does not harm the new cluster.
    fs::create_dir(path("copy")).unwrap();
    let record = serde_json::json!({"tier": new, "cluster": id, "groups": 1});
    fs::write(path("copy/RESTORE"), record.to_string()).unwrap();
    command(
        &cluster,
        0,
        &[
            "restore",
            &path("backup"),
            "--data-dir",
            &path("copy"),
            "--tier-url",
            &new,
        ],
    )
    .unwrap();
    assert!(s3.keys("new").is_superset(&copied));

    s3.bucket().fault = Fault::Down;
    let mut backup = program();
    let failed = backup
        .args([
            "cluster",
            "backup",
            &path("failed"),
            "--admin-url",
            &cluster.admin_urls()[0],
        ])
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&failed.stderr);
    assert!(said.contains("the cold tier's bucket: ServiceUnavailable"), "{said}");
    assert_eq!(failed.status.code(), Some(7), "{said}");
}

#[test]
fn wrong_bucket_is_reported_with_cause() {
    let s3 = S3::start();
    let url = s3.url("backup");
    for (url, variable, code, expected) in [
        (&*url, None, 1, "is not a complete backup"),
        ("s3://no-such-bucket/backup", None, 1, "NoSuchBucket"),
        (&url, Some(("AWS_ACCESS_KEY_ID", "wrong")), 1, "check AWS_ACCESS_KEY_ID"),
        (
            &url,
            Some(("AWS_ENDPOINT_URL_S3", "127.0.0.1:9")),
            2,
            "AWS_ENDPOINT_URL must be",
        ),
        (&url, Some(("AWS_CA_BUNDLE", "/no/such/file")), 2, "/no/such/file"),
        ("gs://bucket/backup", None, 2, "s3://bucket/path"),
        ("s3:/bucket/backup", None, 2, "s3://bucket/path"),
    ] {
        let output = program()
            .args(["cluster", "verify", url])
            .envs(s3.variables())
            .envs(variable)
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(said.contains(expected) && !said.contains(SECRET_KEY), "{url}: {said}");
        assert_eq!(output.status.code(), Some(code), "{url}: {said}");
    }
}
