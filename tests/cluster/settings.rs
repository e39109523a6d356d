//! Settings that differ between nodes, and a node without its cluster's authentication.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use weir_test_kit::alarms::{Injected, Log, declare};
use weir_test_kit::cluster::{Cluster, NODES};
use weir_test_kit::paths::scratch;
use weir_test_kit::printed::Printed;
use weir_test_kit::process::Process;
use weir_test_kit::s3::S3;
use weir_test_kit::wait::eventually;

use super::operator::{admin, client, command, create, follow, metric, status, stream};
use super::tier::wait_until_tiered;

const TOKEN: &str = "0123456789abcdef0123456789abcdef";

fn restart(cluster: &mut Cluster, node: usize, flags: &[&str]) {
    cluster.stop(node);
    assert_eq!(cluster.start_with(node, flags), None);
}

#[test]
fn differing_setting_is_named() {
    let mut cluster = Cluster::start(&["--groups", "1"]);
    restart(
        &mut cluster,
        1,
        &["--replace-after", "900s", "--stream-roots", "teams/*"],
    );
    eventually("it is named", || {
        status(&cluster, 0)["differing_settings"] == json!({"stream_roots": "not set on nodes 1, 3; teams/* on node 2"})
    });
    assert_eq!(metric(&cluster, 0, r#"weir_setting_differs{key="stream_roots"}"#), 1);
    assert!(
        command(&cluster, 0, &["status"])
            .unwrap()
            .contains("the setting stream_roots")
    );
    assert!(
        command(&cluster, 1, &["add"])
            .unwrap()
            .contains("--stream-roots 'teams/*'")
    );
}

#[test]
fn auth_is_turned_on_required_and_turned_off_node_by_node() {
    let dir = scratch();
    let [file, other_file] = ["token", "other"].map(|name| dir.path().join(name));
    fs::write(&file, TOKEN).unwrap();
    fs::write(&other_file, TOKEN.repeat(2)).unwrap();
    let on = ["--auth-token-file", file.to_str().unwrap()];
    let s3 = S3::start();
    let tier_url = s3.url("tier");
    let flags = ["--groups", "1", "--tier-url", &tier_url, "--tier-after", "1s"];
    let mut cluster = Cluster::start_with_variables(&flags, s3.variables());
    create(&stream(&cluster, 0, "private"), "secret");
    wait_until_tiered(&cluster);
    cluster.variables.push(("WEIR_TOKEN", TOKEN.to_owned()));
    let status = |cluster: &Cluster| -> Value {
        serde_json::from_str(&command(cluster, 0, &["status", "--json"]).unwrap()).unwrap()
    };
    let read = |cluster: &Cluster, node| client().get(stream(cluster, node, "private")).send().unwrap().status();
    for node in 0..NODES {
        assert_eq!(read(&cluster, node), 200);
        restart(&mut cluster, node, &on);
    }
    eventually("it is recorded", || status(&cluster)["requires_auth"] == true);
    assert!(command(&cluster, 0, &["add"]).unwrap().contains(&on.join(" ")));

    declare(Injected::Fault);
    restart(&mut cluster, 2, &["--auth-token-file", other_file.to_str().unwrap()]);
    eventually("it is no member", || status(&cluster)["silent_nodes"] == json!([3]));
    assert_eq!(admin(&cluster, 2, "/readyz").0, 503);

    restart(&mut cluster, 2, &[]);
    assert_eq!(read(&cluster, 2), 503);
    for path in ["/v1/cluster", "/v1/node", "/v1/stream/private", "/metrics", "/readyz"] {
        let (code, body) = admin(&cluster, 2, path);
        assert!(code == 503 && body.contains("no authentication"), "{path}: {body}");
    }
    assert_eq!(status(&cluster)["settled"], false);

    let backup = dir.path().join("backup");
    let backup = backup.to_str().unwrap();
    command(&cluster, 0, &["backup", backup]).unwrap();
    command(&cluster, 0, &["auth", "optional"]).unwrap();
    let warned = command(&cluster, 0, &["status"]).unwrap_or_else(|output| output);
    follow(&cluster, 0, &Printed::find(&warned, "weir cluster auth required")).unwrap();
    command(&cluster, 0, &["auth", "optional"]).unwrap();
    // Only a member can tell the node so.
    restart(&mut cluster, 2, &on);
    eventually("it has caught up", || status(&cluster)["settled"] == true);
    restart(&mut cluster, 2, &[]);
    eventually("it serves", || read(&cluster, 2) == 200);

    // The backup has no token that would show its authentication.
    cluster.kill_all();
    (0..NODES).for_each(|node| fs::remove_dir_all(cluster.data_dir(node)).unwrap());
    cluster.set_flags(&["--restore-from", backup, "--tier-url", &tier_url]);
    assert_restored_nodes_need_auth(&mut cluster, &file);

    cluster.kill_all();
    assert_printed_start_works(&cluster, backup, &tier_url, &file);
}

/// The first node does not start without it, and the others cannot join.
fn assert_restored_nodes_need_auth(cluster: &mut Cluster, token_file: &Path) {
    [1, 2].into_iter().for_each(|node| cluster.spawn(node));
    assert_eq!(cluster.start_with(0, &[]), Some(12));
    let log = fs::read_to_string(cluster.log_path(0)).unwrap();
    let advice = Printed::flag(&log, "--auth-token-file", 1).fill("FILE", token_file);
    assert_eq!(cluster.start_with(0, &advice.args()), None);
    let read = |node| client().get(stream(cluster, node, "private")).send();
    assert_eq!(read(0).unwrap().status(), 401);
    eventually("it says why it waits", || {
        fs::read_to_string(cluster.log_path(1))
            .unwrap()
            .contains("the same auth_token_file")
    });
    assert!(read(1).is_err());
}

/// Restores with the command, and runs the node on the ports of the stopped cluster's first.
fn assert_printed_start_works(cluster: &Cluster, backup: &str, tier_url: &str, token_file: &Path) {
    let home = scratch();
    let dir = home.path().join("new data");
    let dir = dir.to_str().unwrap();
    let said = command(
        cluster,
        0,
        &["restore", backup, "--data-dir", dir, "--tier-url", tier_url],
    )
    .unwrap();
    let ports = cluster.ports();
    let log = Log::anonymous();
    let start = |serve: Printed| {
        let mut serve = serve.command();
        serve.args(["--listen", &ports.client(0), "--admin-listen", &ports.admin(0)]);
        serve.args(["--peer-listen", &ports.peer(0)]);
        let node = Process::start(serve.envs(cluster.variables.clone()), log.writer());
        node.urls().unwrap();
        node
    };
    let node = start(Printed::find(&said, "weir serve").fill("FILE", token_file));
    let read = || client().get(stream(cluster, 0, "private"));
    assert_eq!(read().send().unwrap().status(), 401);
    assert_eq!(read().bearer_auth(TOKEN).send().unwrap().text().unwrap(), "secret");
    let joining = follow(cluster, 0, &Printed::find(&said, "weir cluster add")).unwrap();
    assert!(
        joining.contains("--auth-token-file") && joining.contains(tier_url),
        "{joining}"
    );
    drop(node);
}
