//! Printed commands whose situation no other test reaches.

use weir_test_kit::alarms::{Injected, declare};
use weir_test_kit::commands::{Done, Running, cluster, run, weir};
use weir_test_kit::dev_cluster::{DevPorts, dev_nodes};
use weir_test_kit::ports::{ANY, Ports};
use weir_test_kit::printed::Printed;
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::{LONG, eventually};

#[test]
fn ignored_groups_setting_leads_to_split() {
    let home = tempfile::tempdir().unwrap();
    Server::start_in(home.path(), &["--groups", "1"]).kill();
    let mut command = weir(&["serve", "--listen", ANY, "--admin-listen", ANY, "--peer-listen", ANY]);
    command.args(["--groups", "2", "--data-dir"]).arg(home.path());
    let node = Running::start(command);
    let admin = node.urls().unwrap().admin;
    let warning = node.until_it_says("`groups` is ignored");
    let split = Printed::find(&warning, "weir cluster split");
    eventually("it shows the setting's effect", || {
        split
            .run(&admin)
            .is_ok_and(|said| said.contains("automatic splits are off"))
    });
}

#[test]
fn dev_cluster_is_inspected_and_grown_as_advised() {
    let home = tempfile::tempdir().unwrap();
    let ports = DevPorts::choose();
    let admin = ports.admin(1);
    let nodes = dev_nodes(
        &ports,
        &home.path().join("three"),
        &["--groups", "1", "--stream-roots", "teams/*"],
    );
    let mut greeting = String::new();
    while !greeting.contains("weir cluster") {
        greeting = nodes.out().recv_timeout(LONG).unwrap();
    }
    let status = Printed::find(&greeting, "weir cluster status --admin-url").with(&["--wait"]);
    let status = status.run(&admin).unwrap();
    Printed::find(&status, "weir cluster split").run(&admin).unwrap();

    let advice = cluster(&admin, &["add"]).ok();
    let dir = home.path().join("4");
    let free = Ports::choose();
    let serve = Printed::find(&advice, "weir serve")
        .fill("127.0.0.1:PORT", free.client(0))
        .fill("127.0.0.1:PORT", free.admin(0))
        .fill("DIR", &dir);
    let _fourth = Server::spawn_command(serve.command(), &dir);
    let status = Printed::find(&advice, "weir cluster status").with(&["--wait", "--nodes", "4"]);
    let status = status.run(&admin).unwrap();
    assert!(
        status.contains(&free.client(0)) && !status.contains("the setting"),
        "{status}"
    );
}

#[test]
fn self_signed_certificate_is_replaced_as_advised() {
    declare(Injected::Fault);
    let home = tempfile::tempdir().unwrap();
    let path = |name: &str| home.path().join(name).to_str().unwrap().to_owned();
    let serve = |name: &str| {
        let [cert, key, data] = ["crt", "key", "data"].map(|extension| path(&format!("{name}.{extension}")));
        Server::serve(
            data.as_ref(),
            &["--storage", "memory", "--tls-cert", &cert, "--tls-key", &key],
        )
    };
    run(&["cert", "ca", "--dir", &path("old")]).ok();
    run(&["cert", "ca", "--dir", &path("trusted")]).ok();
    let refusal = serve("old/ca").cluster(&["nodes", "--ca", &path("trusted/ca.crt")]).err;

    let authority = Printed::find(&refusal, "weir cert ca");
    let node = Printed::find(&refusal, "weir cert node").fill("HOST", "localhost");
    for step in [authority, node] {
        Done::of(step.command().current_dir(home.path()).output().unwrap()).ok();
    }
    serve("localhost")
        .cluster(&["status", "--wait", "--ca", &path("ca.crt")])
        .ok();
}

#[test]
fn missing_wake_stream_is_created_as_advised() {
    let server = Server::start(Storage::Memory);
    for (id, name) in [("a", "wakes"), ("b", "bob's $wakes"), ("c", "-wakes"), ("d", "a%20b")] {
        let flag = format!("--wake-stream={name}");
        let subscribe = || {
            run(&[
                "subscription",
                "create",
                id,
                "--pattern",
                "jobs/*",
                &flag,
                "--url",
                &server.url,
            ])
        };
        Printed::find(&subscribe().err, "weir stream create")
            .run(&server.url)
            .unwrap();
        assert_eq!(subscribe().err, "", "{name}");
    }
}

#[test]
fn expiry_without_zone_is_corrected_as_advised() {
    let server = Server::start(Storage::Memory);
    let create = |time: &str| server.stream(&["create", "x", "--expires-at", time]);
    let refusal = create("2100-01-01 12:00").refused(2);
    let advice = Printed::flag(&refusal, "write ", 1);
    create(advice.args()[1]).ok();
    // Only the same expiry confirms a stream.
    create("Fri, 01 Jan 2100 13:00:00 +0100").ok();
    create("Fri, 01 Jan 2100 13:00:00 GMT").refused(5);
}
