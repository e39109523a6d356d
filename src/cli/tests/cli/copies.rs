//! No node and no restore guesses which cluster is meant.

use std::net::TcpListener;
use std::path::Path;

use serde_json::{Value, json};
use weir_test_kit::commands::{Done, Running, run, weir};
use weir_test_kit::paths::scratch;
use weir_test_kit::ports::{ANY, own_address};
use weir_test_kit::printed::Printed;
use weir_test_kit::requests::{get, get_json, succeed};
use weir_test_kit::server::{ANY_PORTS, Server, Storage, wait_until_ready};
use weir_test_kit::wait::eventually;

use crate::logins::{self, OPERATOR, token_file, with_token};

fn restore(backup: &Path, data_dir: &Path) -> Done {
    let paths = [backup, data_dir].map(|path| path.to_str().unwrap());
    run(&["cluster", "restore", paths[0], "--data-dir", paths[1]])
}

fn serve(data_dir: &Path, flags: &[&str]) -> Server {
    let server = Server::serve(data_dir, flags);
    wait_until_ready(&server.admin_url);
    server
}

#[test]
fn copy_sends_no_webhook_until_it_is_promoted() {
    let home = scratch();
    let backup = home.path().join("backup");
    let receiver = TcpListener::bind(ANY).unwrap();
    receiver.set_nonblocking(true).unwrap();
    let original = Server::start(Storage::Redb);
    let webhook = json!({"url": format!("http://{}/", receiver.local_addr().unwrap())});
    let config = json!({"type": "webhook", "pattern": "orders/*", "webhook": webhook});
    succeed(
        "PUT",
        &original.stream_url("__ds/subscriptions/billing"),
        &[],
        &config.to_string(),
    );
    original.cluster(&["backup", backup.to_str().unwrap()]).ok();

    restore(&backup, &home.path().join("copy")).ok();
    let copy = serve(&home.path().join("copy"), &["--webhook-networks", "loopback"]);
    succeed("PUT", &copy.stream_url("orders/test"), &[], "[1]");
    let billing = || get_json(&copy.stream_url("__ds/subscriptions/billing"), &[]);
    eventually("a wake is due", || billing()["wake"].is_object());
    assert!(billing()["suspended"].as_str().unwrap().contains("is a copy"));
    let promote = Printed::find(&copy.cluster(&["status"]).out, "weir cluster promote");
    // A pull-wake stays within the cluster. Its delivery shows that the leader has gone through its queues since.
    succeed("PUT", &copy.stream_url("wakes"), &[], "");
    let config = json!({"type": "pull-wake", "pattern": "orders/*", "wake_stream": "wakes"});
    succeed(
        "PUT",
        &copy.stream_url("__ds/subscriptions/pull"),
        &[],
        &config.to_string(),
    );
    succeed("POST", &copy.stream_url("orders/test"), &[], "[2]");
    eventually("the wake is announced", || copy.text("wakes") != "[]");
    assert!(receiver.accept().is_err());

    promote.run(&copy.admin_url).unwrap();
    eventually("the webhook is posted", || receiver.accept().is_ok());
    assert_eq!(billing()["suspended"], Value::Null);
    assert_eq!(original.cluster(&["promote", "--json"]).json()["was_copy"], false);
}

#[test]
fn restore_leaves_out_a_token_that_a_later_backup_lacks() {
    let home = scratch();
    let series = home.path().join("series");
    let file = token_file(home.path());
    let flags = ["--auth-token-file", file.to_str().unwrap()];
    let original = Server::start_with(Storage::Redb, &flags);
    let admin = original.admin_url.as_str();
    let tokens = ["kept", "leaked"].map(|name| logins::create(admin, name, "read:/"));
    let back_up = || {
        let args = [
            "cluster",
            "--admin-url",
            admin,
            "backup",
            series.to_str().unwrap(),
            "--point",
        ];
        with_token(OPERATOR, &args).ok();
    };
    back_up();
    let only_entry = |folder: &Path| {
        let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
        entries.max_by_key(|path| path.is_dir()).unwrap()
    };
    let first_point = only_entry(&only_entry(&series).join("points"));
    with_token(OPERATOR, &["token", "revoke", "leaked", "--admin-url", admin]).ok();
    back_up();

    let data_dir = home.path().join("data");
    let link = home.path().join("chosen");
    std::os::unix::fs::symlink(first_point.parent().unwrap().parent().unwrap(), &link).unwrap();
    let done = restore(&link.join("points").join(first_point.file_name().unwrap()), &data_dir);
    assert!(done.err.contains("as revoked: leaked\n"), "{}", done.err);
    let restored = serve(&data_dir, &flags);
    let list = format!("{}/v1/streams", restored.url);
    assert_eq!(tokens.map(|token| logins::get(&list, &token).as_u16()), [200, 401]);

    // A revocation in the restored cluster counts too.
    let admin = restored.admin_url.as_str();
    with_token(OPERATOR, &["token", "revoke", "kept", "--admin-url", admin]).ok();
    with_token(
        OPERATOR,
        &[
            "cluster",
            "--admin-url",
            admin,
            "backup",
            series.to_str().unwrap(),
            "--keep",
            "7",
        ],
    )
    .ok();
    let done = restore(&first_point, &home.path().join("again"));
    assert!(done.err.contains("as revoked: kept, leaked"), "{}", done.err);
}

#[test]
fn restore_chooses_only_a_cluster_that_has_replaced_the_earlier_one() {
    let home = scratch();
    let series = home.path().join("series");
    let back_up = |server: &Server| {
        server
            .cluster(&["backup", series.to_str().unwrap(), "--keep", "7"])
            .ok()
    };
    back_up(&Server::start(Storage::Redb));
    let said = restore(&series, &home.path().join("copy")).ok();
    let copy = serve(&home.path().join("copy"), &[]);
    back_up(&copy);
    let refusal = restore(&series, &home.path().join("second"));
    assert!(
        refusal.code != 0 && refusal.err.contains("was not promoted"),
        "{}",
        refusal.err
    );

    Printed::find(&said, "weir cluster promote")
        .run(&copy.admin_url)
        .unwrap();
    back_up(&copy);
    restore(&series, &home.path().join("second")).ok();

    let elsewhere = home.path().join("elsewhere");
    Server::start(Storage::Redb)
        .cluster(&["backup", elsewhere.to_str().unwrap()])
        .ok();
    restore(&elsewhere, &home.path().join("stranger")).ok();
    let stranger = serve(&home.path().join("stranger"), &[]);
    stranger.cluster(&["promote"]).ok();
    back_up(&stranger);
    let refusal = restore(&series, &home.path().join("third"));
    assert!(
        refusal.code != 0 && refusal.err.contains("no backup in this series"),
        "{}",
        refusal.err
    );

    back_up(&Server::start(Storage::Redb));
    let refusal = restore(&series, &home.path().join("third"));
    assert!(
        refusal.code != 0 && refusal.err.contains("began empty"),
        "{}",
        refusal.err
    );
}

#[test]
fn first_node_without_its_disk_forms_no_second_cluster() {
    let home = scratch();
    let [peer, admin] = [own_address(), own_address()];
    let node = |dir: &str, peer: &str, admin: &str| {
        let mut command = weir(&[
            "serve",
            "--listen",
            &own_address(),
            "--admin-listen",
            admin,
            "--peer-listen",
            peer,
        ]);
        command.arg("--data-dir").arg(home.path().join(dir));
        command
    };
    let mut first = Server::spawn_command(node("first", &peer, &admin), &home.path().join("first"));
    let _others = ["second", "third"].map(|dir| {
        let mut command = node(dir, &own_address(), &own_address());
        command.args(["--join", &peer]);
        Server::spawn_command(command, &home.path().join(dir))
    });
    first.cluster(&["status", "--wait", "--nodes", "3"]).ok();
    first.kill();

    // With a token, it refuses the calls of these members.
    let file = token_file(home.path());
    for flags in [&[][..], &["--auth-token-file", file.to_str().unwrap()]] {
        let mut command = node("emptied", &peer, &admin);
        command.args(flags);
        let emptied = Running::start(command);
        emptied.until_it_says("has an empty data directory");
        assert_eq!(get(&format!("http://{admin}"), "/readyz").unwrap().0, 503);
    }
}

#[test]
fn node_that_has_formed_its_own_cluster_does_not_pretend_to_join() {
    let home = scratch();
    serve(home.path(), &[]).stop();
    let (other, own) = (own_address(), own_address());
    let nodes = format!("{other},{own}");
    for joins in [["--join", &other], ["--nodes", &nodes]] {
        let flags = [
            "serve",
            "--data-dir",
            home.path().to_str().unwrap(),
            "--peer-advertise",
            &own,
        ];
        let said = run(&[&flags[..], &joins, &ANY_PORTS].concat()).refused(15);
        assert!(said.contains("a cluster of its own"), "{said}");
    }
}
