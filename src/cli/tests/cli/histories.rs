//! An offset of another history is refused wherever a request names one.

use serde_json::{Value, json};
use weir_test_kit::commands::run;
use weir_test_kit::paths::scratch;
use weir_test_kit::requests::header;
use weir_test_kit::server::{Server, Storage, wait_until_ready};
use weir_test_kit::wait::eventually;

/// Sends a write that must succeed, and returns the tail.
fn write(server: &Server, method: &str, name: &str, headers: &[(&str, &str)], body: &str) -> String {
    let response = server.send(method, name, headers, body);
    assert!(response.status().is_success(), "{method} {name}: {:?}", response.text());
    header(&response, "stream-next-offset")
}

/// The body, or the status of a refusal.
fn read(server: &Server, name: &str, offset: &str) -> Result<String, u16> {
    let response = server.send("GET", &format!("{name}?offset={offset}"), &[], "");
    match response.status().as_u16() {
        200 => Ok(response.text().unwrap()),
        status => Err(status),
    }
}

#[test]
fn offset_of_a_deleted_stream_is_refused_by_its_successor() {
    for storage in [Storage::Memory, Storage::File, Storage::Redb] {
        let server = Server::start(storage);
        let old = write(&server, "PUT", "s", &[], "[1]");
        server.send("DELETE", "s", &[], "");
        let new = write(&server, "PUT", "s", &[], "[2]");
        assert_eq!(old[16..], new[16..]);
        let status = |method, name, headers: &[(&str, &str)], body| server.send(method, name, headers, body).status();
        assert_eq!(status("POST", "s", &[("stream-expected-offset", &old)], "[9]"), 409);
        write(&server, "POST", "s", &[("stream-expected-offset", &new)], "[3]");

        for query in ["", "&live=long-poll", "&live=sse", "&consistency=eventual"] {
            assert_eq!(read(&server, "s", &format!("{old}{query}")), Err(410), "{query}");
        }
        assert_eq!(read(&server, "s", &format!("-1&tail=1&before={old}")), Err(410));
        let resumed = server.send("GET", "s?offset=-1&live=sse", &[("last-event-id", &old)], "");
        assert_eq!(resumed.status(), 410);
        assert_eq!(status("POST", "s", &[("weir-trim-before", &old)], ""), 400);
        let fork = [("stream-forked-from", "/v1/stream/s"), ("stream-fork-offset", &old)];
        assert_eq!(status("PUT", "fork", &fork, ""), 400);
        assert_ne!(server.stream(&["read", "s", "--offset", &old]).code, 0);

        assert_eq!(read(&server, "s", &new).unwrap(), "[3]");
        assert_eq!(
            read(&server, "s", "0000000000000000_0000000000000000").unwrap(),
            "[2,3]"
        );
    }
}

#[test]
fn worker_cannot_acknowledge_an_offset_of_another_stream() {
    let server = Server::start(Storage::Memory);
    write(&server, "PUT", "wakes", &[], "");
    let config = json!({"type": "pull-wake", "pattern": "in/*", "wake_stream": "wakes"});
    assert_eq!(
        server
            .send("PUT", "__ds/subscriptions/s", &[], &config.to_string())
            .status(),
        201
    );
    let own = write(&server, "PUT", "in/a", &[], "[1]");
    let other = write(&server, "PUT", "other", &[], "[1]");
    let claim: Value = eventually("there is a wake", || {
        let response = server.send("POST", "__ds/subscriptions/s/claim", &[], r#"{"worker":"w"}"#);
        (response.status() == 200).then(|| serde_json::from_reader(response).unwrap())
    });
    assert_eq!(claim["streams"][0]["tail_offset"], own);
    let bearer = format!("Bearer {}", claim["token"].as_str().unwrap());
    let acknowledge = |offset: &str| {
        let acks = json!([{"stream": "in/a", "offset": offset}]);
        let body = json!({"wake_id": claim["wake_id"], "generation": claim["generation"], "acks": acks});
        let headers = [("authorization", bearer.as_str())];
        server
            .send("POST", "__ds/subscriptions/s/ack", &headers, &body.to_string())
            .status()
    };
    assert_eq!([acknowledge(&other), acknowledge(&own)], [409, 200]);
}

#[test]
fn fork_shares_only_the_inherited_offsets_and_all_of_them_sort() {
    // Forks in several groups.
    let server = Server::start_with(Storage::Redb, &["--groups", "4"]);
    let shared = write(&server, "PUT", "source", &[], "[1]");
    let later = write(&server, "POST", "source", &[], "[2]");
    for name in ["a", "b", "c", "d", "e"] {
        let fork = [
            ("stream-forked-from", "/v1/stream/source"),
            ("stream-fork-offset", &shared),
        ];
        assert_eq!(write(&server, "PUT", name, &fork, ""), shared);
        let own = write(&server, "POST", name, &[], "[3]");
        assert!(shared < own);
        assert_eq!(read(&server, name, &shared).unwrap(), "[3]");
        assert_eq!(read(&server, name, &later), Err(410));
        assert_eq!(read(&server, "source", &own), Err(410));
        let foreign = format!("0000000000000001{}", &shared[16..]);
        assert_eq!(
            server.send("PUT", name, &[fork[0], (fork[1].0, &foreign)], "").status(),
            409
        );
    }
}

#[test]
fn restore_keeps_the_offsets_of_its_messages_and_refuses_the_lost_ones() {
    let home = scratch();
    let path = |name| home.path().join(name).to_str().unwrap().to_owned();
    let original = Server::start(Storage::Redb);
    let saved = write(&original, "PUT", "s", &[], "[1]");
    original.cluster(&["backup", &path("backup")]).ok();
    let lost = write(&original, "POST", "s", &[], "[2]");
    run(&["cluster", "restore", &path("backup"), "--data-dir", &path("data")]).ok();
    let restored = Server::serve(&home.path().join("data"), &[]);
    wait_until_ready(&restored.admin_url);
    write(&restored, "POST", "s", &[], "[3,4]");
    assert_eq!(read(&restored, "s", &saved).unwrap(), "[3,4]");
    assert_eq!(read(&restored, "s", &lost), Err(410));

    // The same holds for a stream that is brought back into the running cluster.
    original.send("DELETE", "s", &[], "");
    original.cluster(&["restore-streams", &path("backup"), "s"]).ok();
    assert_eq!(original.send("PUT", "s", &[], "[7]").status(), 409);
    write(&original, "POST", "s", &[], "[5,6]");
    assert_eq!(read(&original, "s", &saved).unwrap(), "[5,6]");
    assert_eq!(read(&original, "s", &lost), Err(410));
}

#[test]
fn read_from_a_snapshot_is_right_or_refused() {
    let server = Server::start(Storage::Memory);
    let start = write(&server, "PUT", "s", &[], "[1,2]");
    let marked = ("weir-snapshot", "true");
    assert_eq!(server.send("POST", "s", &[marked], "[3]").status(), 400);
    assert_eq!(read(&server, "s", "snapshot").unwrap(), "[1,2]");
    let end = write(
        &server,
        "POST",
        "s",
        &[marked, ("stream-expected-offset", &start)],
        "[3,4]",
    );
    write(&server, "POST", "s", &[], "[5]");
    assert_eq!(read(&server, "s", "snapshot").unwrap(), "[3,4,5]");
    let half = [
        ("stream-forked-from", "/v1/stream/s"),
        ("stream-fork-offset", &start),
        ("stream-fork-sub-offset", "1"),
    ];
    assert_eq!(server.send("PUT", "half", &half, "").status(), 400);
    write(&server, "PUT", "whole", &half[..1], "");
    let of_fork = [("stream-forked-from", "/v1/stream/whole"), half[1], half[2]];
    assert_eq!(server.send("PUT", "half", &of_fork, "").status(), 400);
    server.send("POST", "s", &[("weir-trim-before", &end)], "");
    assert_eq!(read(&server, "s", "snapshot"), Err(410));
}

#[test]
fn create_does_not_confirm_messages_that_it_has_not_stored() {
    let server = Server::start(Storage::Memory);
    let statuses = ["[1]", "[1]", "", "[2]"].map(|body| server.send("PUT", "s", &[], body).status().as_u16());
    assert_eq!(statuses, [201, 200, 200, 409]);
    assert_eq!(server.text("s"), "[1]");
}
