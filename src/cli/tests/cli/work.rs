//! Long work in the status and the metrics, and waiting for its end.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::Router;
use axum::http::StatusCode;
use axum::routing::{get, post};
use serde_json::{Value, json};
use weir_test_kit::commands::cluster;
use weir_test_kit::requests::succeed;
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::eventually;

#[test]
fn unfinished_download_shows_in_status_and_metrics() {
    let mut server = Server::start_with(Storage::Redb, &["--groups", "1"]);
    // Random data does not compress, so the node can prepare only a part of it for a client that does not read.
    let mut state = 1_u64;
    let mut next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        char::from((state >> 57) as u8)
    };
    let text = String::from_iter((0..1 << 20).map(|_| next()));
    for number in 0..16 {
        let url = server.stream_url(&format!("s{number}"));
        succeed("PUT", &url, &[("content-type", "text/plain")], &text);
    }
    // During a checkpoint, the estimate of a store's size misses the latest writes, which are all that this store has.
    server.stop();
    server.restart();
    let url = format!("{}/v1/cluster/groups/1/backup", server.admin_url);
    succeed("POST", &url, &[], "{}");

    eventually("the status shows the backup", || {
        let status = server.cluster(&["status"]).ok();
        let has_line = |start| {
            status
                .lines()
                .any(|line| line.starts_with(start) && line.contains(" MB of "))
        };
        let is_shown = has_line("backup  ") && has_line("              node 1, group 1: sending, ");
        if is_shown { Ok(()) } else { Err(status) }
    });
    let (_, metrics) = server.admin("/metrics");
    let value = |name: &str| {
        let series = format!("{name}{{kind=\"backup\"}} ");
        let value = metrics.lines().find_map(|line| line.strip_prefix(&series));
        value.unwrap().parse::<u64>().unwrap()
    };
    assert!((1..value("weir_work_total_bytes")).contains(&value("weir_work_done_bytes")));
}

/// An admin API on which replica 9 begins to replace replica 1 of group 1. The group then has the replica `left`.
fn api_with_one_move(left: u64) -> Router {
    let replica = |id: u64| json!({"id": id, "node": id, "answers": true});
    let group = |replicas: Vec<Value>, change: Option<&str>| {
        let group = json!({"id": 1, "term": 1, "applied": 1, "slots": 4096, "replicas": replicas, "change": change});
        json!({"groups": [group]}).to_string()
    };
    let change = "replica 1 is being replaced by replica 9 on node 9";
    let moving = group(vec![replica(1), replica(9)], Some(change));
    let ended = group(vec![replica(left)], None);
    let was_asked = Arc::new(AtomicBool::new(false));
    let groups = async move || {
        let has_ended = was_asked.swap(true, Ordering::Relaxed);
        if has_ended { ended } else { moving }
    };
    let begun = json!({"group": 1, "to_replica": 9, "version": 1}).to_string();
    let begin = async move || (StatusCode::ACCEPTED, begun);
    Router::new()
        .route("/v1/cluster/groups", get(groups))
        .route("/v1/cluster/groups/1/move", post(begin))
}

#[test]
fn waiting_for_a_move_fails_if_it_is_aborted() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    for (left, code, text) in [(9, 0, "has ended"), (1, 1, "was aborted")] {
        let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        runtime.spawn(axum::serve(listener, api_with_one_move(left)).into_future());
        let done = cluster(&url, &["move", "1", "--from", "1", "--to", "9", "--wait"]);
        let output = done.out + &done.err;
        assert!(done.code == code && output.contains(text), "{output}");
    }
}
