//! Long work in the status and the metrics.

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
