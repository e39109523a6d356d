//! Settings that differ between nodes, and a node without its cluster's authentication.

use std::fs;

use serde_json::{Value, json};

use super::backup::restore_in_place;
use super::operator::{admin, client, command, create, metric, status, stream};
use crate::harness::alarms::{Injected, declare};
use crate::harness::cluster::{Cluster, NODES};
use crate::harness::process::eventually;
use crate::harness::scratch;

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
    let on = ["--auth", "on", "--auth-token-file", file.to_str().unwrap()];
    let mut cluster = Cluster::start(&["--groups", "1"]);
    create(&stream(&cluster, 0, "private"), "secret");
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

    restart(
        &mut cluster,
        2,
        &["--auth", "on", "--auth-token-file", other_file.to_str().unwrap()],
    );
    eventually("the secret differs", || {
        status(&cluster)["differing_settings"]["auth_token_file"] == "one secret on nodes 1, 2; another on node 3"
    });
    eventually("it is ready all the same", || admin(&cluster, 2, "/readyz").0 == 200);

    declare(Injected::Fault);
    restart(&mut cluster, 2, &[]);
    assert_eq!(read(&cluster, 2), 503);
    for path in ["/v1/cluster", "/v1/node", "/v1/stream/private", "/metrics", "/readyz"] {
        let (code, body) = admin(&cluster, 2, path);
        assert!(code == 503 && body.contains("no authentication"), "{path}: {body}");
    }
    assert_eq!(
        status(&cluster)["differing_settings"]["auth"],
        "on on nodes 1, 2; off on node 3"
    );
    assert_eq!(status(&cluster)["settled"], false);

    let backup = dir.path().join("backup");
    let backup = backup.to_str().unwrap();
    command(&cluster, 0, &["backup", backup]).unwrap();
    command(&cluster, 0, &["auth", "optional"]).unwrap();
    eventually("it serves", || read(&cluster, 2) == 200);

    // The backup has no token that would show it.
    restore_in_place(&mut cluster, &["--restore-from", backup]);
    let is_warning = || status(&cluster)["warnings"].to_string().contains("serves everybody");
    assert!(is_warning());
    command(&cluster, 0, &["auth", "optional"]).unwrap();
    assert!(!is_warning());
}
