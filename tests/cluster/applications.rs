//! What an application with many users needs: snapshots, lists by last update, policies for each child, and roots.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _};

use reqwest::Method;
use serde_json::{Value, json};
use weir_test_kit::cluster::{Cluster, NODES};
use weir_test_kit::paths::scratch;
use weir_test_kit::proxy::{Fate, Proxy};
use weir_test_kit::wait::eventually;

use super::operator::{admin, append, command, create, offset, position, read_from, stream};
use super::retention::{JSON, TEXT, assert_problem, document, get, post_policy, send, set_policy, trim};
use super::tier::fork;

const SNAPSHOT: (&str, &str) = ("weir-snapshot", "true");
const FORKS: usize = 8;

/// The policies apply to each child of a path.
/// With one replica per group, most requests go to another node.
#[test]
fn snapshots_lists_policies_survive_split_and_restore() {
    let mut cluster = Cluster::start(&["--groups", "3", "--replication-factor", "1"]);
    write_snapshots(&cluster);
    write_chats(&cluster);
    let check = |cluster: &Cluster| {
        for node in 0..NODES {
            assert_snapshots(cluster, node);
            assert_chats(cluster, node);
        }
    };
    check(&cluster);
    command(&cluster, 0, &["split", "--to", "5", "--wait"]).unwrap();
    check(&cluster);

    let home = scratch();
    let backup = home.path().join("backup").to_str().unwrap().to_owned();
    command(&cluster, 0, &["backup", &backup]).unwrap();
    cluster.stop_all();
    (0..NODES).for_each(|node| fs::remove_dir_all(cluster.data_dir(node)).unwrap());
    cluster.set_flags(&["--restore-from", &backup]);
    cluster.start_all();
    cluster.wait_until_settled();
    check(&cluster);
    trims_clear_the_pointer(&cluster);
    empty_streams_are_deleted(&cluster);
}

fn pointer(url: &str) -> Option<usize> {
    let response = send(Method::HEAD, url, &[], "");
    assert_eq!(response.status(), 200);
    let pointer = response.headers().get("stream-snapshot-offset");
    pointer.map(position)
}

fn write_snapshots(cluster: &Cluster) {
    let url = stream(cluster, 0, "log");
    assert_problem(send(Method::PUT, &url, &[TEXT, SNAPSHOT], "old "), "invalid-header");
    create(&url, "old ");
    assert_eq!(read_from(&url, "snapshot"), ("old ".to_owned(), None));
    let tail = offset(&url, 4);
    let expected = ("stream-expected-offset", tail.as_str());
    for (headers, body, slug) in [
        ([TEXT, ("weir-snapshot", "maybe")], "x", "invalid-header"),
        ([("stream-closed", "true"), SNAPSHOT], "", "empty-body"),
        ([("weir-trim-before", "now"), SNAPSHOT], "", "invalid-header"),
        ([JSON, SNAPSHOT], "1", "content-type-mismatch"),
    ] {
        assert_problem(
            send(Method::POST, &url, &[&headers[..], &[expected]].concat(), body),
            slug,
        );
    }
    assert_eq!(pointer(&url), None);
    let producer = [("producer-id", "p"), ("producer-epoch", "0"), ("producer-seq", "0")];
    let mark = || {
        send(
            Method::POST,
            &url,
            &[&[TEXT, SNAPSHOT, expected], &producer[..]].concat(),
            "state ",
        )
        .status()
    };
    assert_eq!(mark(), 200);
    append(&url, "new");
    assert_eq!(mark(), 204);
    // Enough that some lie in other groups than their source.
    for number in 0..FORKS {
        fork(&stream(cluster, 1, &format!("late/{number}")), "log", 10, 0);
        fork(&stream(cluster, 1, &format!("early/{number}")), "log", 4, 0);
    }
}

fn assert_snapshots(cluster: &Cluster, node: usize) {
    let url = stream(cluster, node, "log");
    assert_eq!(pointer(&url), Some(4));
    for query in ["offset=snapshot", "offset=snapshot&live=long-poll"] {
        let response = get(&url, query);
        assert_eq!(response.headers()["stream-snapshot-offset"], offset(&url, 4));
        // The same URL has other data after the next snapshot.
        assert!(
            !response.headers()["cache-control"]
                .to_str()
                .unwrap()
                .contains("max-age=6")
        );
        assert_eq!(response.text().unwrap(), "state new");
    }
    let events = BufReader::new(get(&url, "offset=snapshot&live=sse&heartbeat=1")).lines();
    let events = Vec::from_iter(events.map(Result::unwrap).take_while(|line| line != "event: heartbeat"));
    assert_eq!(events[1].replace("data: ", "data:"), "data:state new");
    assert_eq!(get(&url, "offset=snapshot&tail=1").status(), 400);
    for number in 0..FORKS {
        let (late, early) = (format!("late/{number}"), format!("early/{number}"));
        assert_eq!(read_from(&stream(cluster, node, &late), "snapshot").0, "state ");
        assert_eq!(pointer(&stream(cluster, node, &early)), None);
    }
}

fn trims_clear_the_pointer(cluster: &Cluster) {
    let url = stream(cluster, 2, "log");
    assert_eq!(trim(&url, &offset(&url, 4)).status(), 204);
    assert_eq!(pointer(&url), Some(4));
    assert_eq!(trim(&url, &offset(&url, 10)).status(), 204);
    assert_eq!(pointer(&url), None);
    assert_problem(get(&url, "offset=snapshot"), "offset-trimmed");
    assert_eq!(pointer(&stream(cluster, 0, "late/0")), Some(4));
}

fn write_chats(cluster: &Cluster) {
    set_policy(cluster, &json!({"prefix": "users/*", "max_streams": 5}));
    set_policy(cluster, &json!({"prefix": "users/big", "max_streams": 9}));
    for user in ["ann", "big"] {
        (0..5).for_each(|chat| create(&stream(cluster, 0, &format!("users/{user}/{chat}")), "hi"));
    }
    for chat in [3, 0, 4, 1, 2] {
        // Times have milliseconds.
        std::thread::sleep(std::time::Duration::from_millis(5));
        append(&stream(cluster, 1, &format!("users/ann/{chat}")), "!");
    }
}

fn assert_chats(cluster: &Cluster, node: usize) {
    let (url, mut names, mut after) = (format!("{}/v1/streams", cluster.url(node)), Vec::new(), String::new());
    loop {
        let page = document(get(&url, &format!("prefix=users/ann/&order=updated&limit=2{after}")));
        names.extend(
            page["streams"]
                .as_array()
                .unwrap()
                .iter()
                .map(|chat| chat["name"].clone()),
        );
        let Some(next) = page["next"].as_str() else { break };
        after = format!("&after={next}");
    }
    assert_eq!(names, [2, 1, 4, 0, 3].map(|chat| format!("users/ann/{chat}")));
    for query in ["order=size", "order=updated&after=users", "order=updated&delimiter=/"] {
        assert_problem(get(&url, query), "invalid-query");
    }

    let usage = document(get(&format!("{}/v1/usage", cluster.url(node)), "prefix=users/ann"));
    assert_eq!([&usage["bytes"], &usage["streams"], &usage["max_streams"]], [15, 5, 5]);
    let create = |name: &str| send(Method::PUT, &stream(cluster, node, name), &[TEXT], "");
    let delete = |name: &str| super::operator::delete(&stream(cluster, node, name));
    eventually("the quota is full", || {
        let is_created = create("users/ann/more").status() == 201;
        is_created.then(|| delete("users/ann/more")).is_none()
    });
    assert_problem(create("users/ann/more"), "quota-exceeded");
    for name in ["users/big/more", "users/new/0"] {
        assert_eq!(create(name).status(), 201);
        delete(name);
    }
}

fn empty_streams_are_deleted(cluster: &Cluster) {
    let policy = json!({"prefix": "users/*", "retain_bytes": 1, "delete_when_empty": true});
    assert_eq!(post_policy(cluster, "", &policy).status(), 400);
    let unused = stream(cluster, 0, "users/new/unused");
    create(&unused, "");
    let wakes = stream(cluster, 0, "users/new/wakes");
    create(&wakes, "");
    let config = json!({"type": "pull-wake", "streams": ["log"], "wake_stream": "users/new/wakes"});
    send(
        Method::PUT,
        &stream(cluster, 0, "__ds/subscriptions/s"),
        &[JSON],
        &config.to_string(),
    );
    append(&stream(cluster, 0, "log"), "more");
    eventually("the wake is announced", || !read_from(&wakes, "-1").0.is_empty());
    fork(&stream(cluster, 0, "kept"), "users/ann/0", 0, 2);
    set_policy(
        cluster,
        &json!({"prefix": "users/*", "retain_seconds": 1, "delete_when_empty": true}),
    );
    eventually("the chats are deleted", || {
        let page = document(get(&format!("{}/v1/streams", cluster.url(1)), "prefix=users/"));
        page["streams"].as_array().unwrap().len() == 2 && read_from(&wakes, "-1") == (String::new(), None)
    });
    assert_eq!(pointer(&unused), None);
    assert_eq!(read_from(&stream(cluster, 2, "kept"), "-1").0, "hi");
}

/// Each root has its own subscriptions, and every node reports the cluster's recent history.
#[test]
fn roots_separate_subscriptions_and_nodes_share_history() {
    let mut cluster = Cluster::start(&[
        "--sse-max-duration",
        "12s",
        "--stream-roots",
        "teams/*",
        "--webhook-networks",
        "loopback",
    ]);
    let call = |method: Method, node: usize, path: &str, body: Value| {
        let response = send(method, &stream(&cluster, node, path), &[JSON], &body.to_string());
        (response.status().as_u16(), response.text().unwrap())
    };
    for team in ["red", "blue"] {
        assert_eq!(call(Method::PUT, 0, &format!("teams/{team}/wakes"), json!([])).0, 201);
        let config = json!({"type": "pull-wake", "pattern": "orders/**", "wake_stream": "wakes"});
        let (status, text) = call(Method::PUT, 1, &format!("teams/{team}/__ds/subscriptions/bill"), config);
        assert!(status == 201 && !text.contains("teams"), "{text}");
    }
    for name in ["orders/1", "teams/red/orders/1", "teams/redder/orders/1"] {
        assert_eq!(call(Method::PUT, 2, name, json!([1])).0, 201);
    }
    let wakes = |team: &str| read_from(&stream(&cluster, 0, &format!("teams/{team}/wakes")), "-1").0;
    eventually("red is woken", || wakes("red") != "[]");
    assert!(wakes("red").contains(r#""subscription_id":"bill""#) && !wakes("red").contains("teams"));
    let claim = |root: &str| {
        call(
            Method::POST,
            2,
            &format!("{root}__ds/subscriptions/bill/claim"),
            json!({"worker": "w"}),
        )
    };
    assert_eq!((claim("").0, claim("teams/blue/").0), (404, 409));
    let wake: Value = serde_json::from_str(&claim("teams/red/").1).unwrap();
    assert_eq!(
        Vec::from_iter(wake["streams"].as_array().unwrap().iter().map(|link| &link["path"])),
        ["orders/1"]
    );
    let acks = [json!({"stream": "orders/1", "offset": wake["streams"][0]["tail_offset"]})];
    let done = json!({"wake_id": wake["wake_id"], "generation": wake["generation"], "acks": acks, "done": true});
    let bearer = format!("Bearer {}", wake["token"].as_str().unwrap());
    let ack = |team: &str| {
        let url = stream(&cluster, 0, &format!("teams/{team}/__ds/subscriptions/bill/ack"));
        send(
            Method::POST,
            &url,
            &[JSON, ("authorization", &bearer)],
            &done.to_string(),
        )
        .status()
    };
    assert_eq!([ack("blue"), ack("red")], [401, 200]);
    assert_eq!(wakes("blue"), "[]");

    let ids = |root: &str| {
        let page = document(get(&stream(&cluster, 1, &format!("{root}__ds/subscriptions")), ""));
        Vec::from_iter(
            page["subscriptions"]
                .as_array()
                .unwrap()
                .iter()
                .map(|each| each["id"].clone()),
        )
    };
    assert_eq!(ids("teams/red/"), ["bill"]);
    assert_eq!(ids(""), ["teams/blue//bill", "teams/red//bill"]);
    let fork = |source: &str| {
        let headers = [JSON, ("stream-forked-from", source)];
        send(Method::PUT, &stream(&cluster, 0, "teams/red/copy"), &headers, "").status()
    };
    assert_eq!(
        ["/v1/stream/orders/1", "../redder/orders/1", "/orders/1"].map(fork),
        [400, 400, 201]
    );

    let config = json!({"type": "pull-wake", "pattern": "/v1/stream/teams/red/orders/*", "wake_stream": "wakes"});
    let (_, advice) = call(Method::PUT, 0, "teams/red/__ds/subscriptions/url", config);
    assert!(advice.contains(r#"write \"orders/*"#), "{advice}");

    let receiver = Proxy::start("", |_: &str| Fate::Refused(503, "Busy"));
    let config = json!({"type": "webhook", "streams": ["orders/1"], "webhook": {"url": receiver.url}});
    assert_eq!(call(Method::PUT, 0, "teams/red/__ds/subscriptions/hook", config).0, 201);
    assert_eq!(call(Method::POST, 0, "teams/red/orders/1", json!(2)).0, 204);
    for node in 0..NODES {
        eventually(
            "the node has the receiver's responses and the appends of the others",
            || {
                let answers = get(&stream(&cluster, node, "teams/red/__ds/subscriptions/hook/answers"), "");
                let history: Value = serde_json::from_str(&admin(&cluster, node, "/v1/cluster/history").1).unwrap();
                let has_append = |sample: &Value| sample["appends"].as_f64() > Some(0.0) && sample["nodes"] == NODES;
                call(Method::POST, 0, "orders/1", json!(3));
                document(answers)["answers"][0]["status"] == 503
                    && history["samples"].as_array().unwrap().iter().any(has_append)
            },
        );
    }

    let mut events = get(&stream(&cluster, 0, "orders/1"), "offset=now&live=sse&heartbeat=1");
    (1..NODES).for_each(|node| cluster.kill(node));
    let mut text = String::new();
    events.read_to_string(&mut text).unwrap();
    assert!(
        text.matches("event: heartbeat").count() < 10,
        "a node without a majority sent {text}"
    );
}
