use std::time::Duration;

use futures_util::{FutureExt as _, StreamExt as _, stream};
use http_body_util::BodyExt as _;

use super::*;
use crate::connection::busy_body::BusyBody;

const READ_BYTES: u64 = Kind::LiveReads.unit_bytes();

fn table(max_connections: usize) -> Arc<ConnectionTable> {
    ConnectionTable::new(max_connections, Governor::of_process())
}

fn client(name: &str) -> Client {
    Client::named(name)
}

/// Opens connections that have each had a request of this client, a millisecond apart.
async fn open(table: &Arc<ConnectionTable>, name: &str, count: usize) -> Vec<Open> {
    let mut all = Vec::new();
    for _ in 0..count {
        tokio::time::advance(Duration::from_millis(1)).await;
        let open = table.open(client("proxy")).unwrap();
        open.0.claim(&client(name), || false).unwrap();
        all.push(open);
    }
    all
}

fn closing(all: &[Open]) -> Vec<usize> {
    let is_closing = |index: &usize| all[*index].0.closing().now_or_never().is_some();
    (0..all.len()).filter(is_closing).collect()
}

#[tokio::test(start_paused = true)]
async fn claim_displaces_largest_client_until_shares_are_equal() {
    let table = table(6);
    let greedy = open(&table, "greedy", 6).await;
    let _busy = [0, 1, 2, 4].map(|index| greedy[index].0.begin_request(0));
    let claim = |name| table.open(client("proxy")).unwrap().0.claim(&client(name), || false);
    assert_eq!(claim("greedy"), Err(TooManyConnections));

    let mut quiet = open(&table, "quiet", 2).await;
    assert_eq!(closing(&greedy), [3, 5], "idle ones go first");
    quiet.extend(open(&table, "quiet", 1).await);
    assert_eq!(closing(&greedy).len(), 1);
    assert_eq!(claim("quiet"), Err(TooManyConnections));
    assert_eq!(claim("greedy"), Err(TooManyConnections));
    assert!(closing(&quiet).is_empty());

    drop((greedy, quiet));
    let state = table.state.lock();
    assert_eq!((state.open, state.admitted.len(), table.places.used()), (0, 0, 0));
}

#[tokio::test(start_paused = true)]
async fn silent_excess_connections_displace_only_their_own() {
    let table = table(2);
    let _held = open(&table, "greedy", 2).await;
    let quiet = table.open(client("another address")).unwrap();
    let silent = Vec::from_iter((0..MAX_EXCESS + 1).map(|_| table.open(client("proxy")).unwrap()));
    assert_eq!(closing(&silent), [0, 1]);
    assert_eq!(quiet.0.claim(&client("quiet"), || false), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn sweep_closes_oldest_idle_connections_of_largest_clients() {
    let table = table(100);
    let quiet = open(&table, "quiet", 2).await;
    let greedy = open(&table, "greedy", 8).await;
    let grown = open(&table, "grown", 1).await;
    grown[0].0.record_received(1 << 20);
    let _busy = greedy[0].0.begin_request(0);
    table.state.lock().sweep(5 * CONNECTION_BYTES);
    let _just_in_time = greedy[1].0.begin_request(0);
    assert!(closing(&quiet).is_empty());
    assert_eq!(closing(&greedy), [2, 3, 4]);
    assert_eq!(closing(&grown), [0]);
}

#[tokio::test(start_paused = true)]
async fn sweep_counts_responses_that_client_does_not_take() {
    let table = table(100);
    let live = open(&table, "quiet", 1).await;
    let event = live[0].0.begin_request(0);
    drop(event.untaken(0));
    let idle = open(&table, "quiet", 1).await;
    let greedy = open(&table, "greedy", 1).await;
    let _live = greedy[0].0.begin_request(0);
    let responses = Vec::from_iter((0..100).map(|_| greedy[0].0.begin_request(0).untaken(0)));
    table.state.lock().sweep(3 * CONNECTION_BYTES);
    assert_eq!(closing(&greedy), [0]);
    assert!(closing(&idle).is_empty());
    table.state.lock().sweep(0);
    drop(responses);
    assert_eq!(closing(&idle), [0]);
    assert!(closing(&live).is_empty() && closing(&greedy).is_empty());
}

#[tokio::test(start_paused = true)]
async fn growth_of_buffers_counts_for_their_client() {
    let table = ConnectionTable::new(1000, Box::leak(Box::new(Governor::new(0, || Some(1)))));
    let quiet = open(&table, "quiet", 2).await;
    let greedy = open(&table, "greedy", 200).await;
    let grow = |open: &&Open| open.0.grow_buffer(8192).is_ok() && open.0.grow_buffer(1 << 20).is_ok();
    let grown = greedy.iter().filter(grow).count() as u64;
    assert_eq!(grown, MIN_WAITING_BYTES / 2 / MAX_CONNECTION_BYTES);
    assert_eq!(quiet.iter().filter(grow).count(), 2);
    greedy[0].0.claim(&client("quiet"), || false).unwrap();
    assert_eq!(table.buffers.held_by(&client("quiet")), 3 * MAX_CONNECTION_BYTES);
    drop(greedy[0].0.begin_request(0));
    assert_eq!(table.buffers.held_by(&client("quiet")), 2 * MAX_CONNECTION_BYTES);
    drop((quiet, greedy));
    assert_eq!(table.buffers.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn write_displaces_idle_connections_and_then_readers_of_its_own_client() {
    let table = table(3);
    let own = open(&table, "proxy", 3).await;
    let _write = own[0].0.begin_request(0);
    let _reads = [0, 1].map(|index| own[index].0.begin_request(READ_BYTES));
    tokio::time::advance(UNUSED_AFTER).await;
    let new = [(); 3].map(|()| table.open(client("proxy")).unwrap());
    assert_eq!(new[0].0.claim(&client("proxy"), || false), Err(TooManyConnections));
    for (new, displaced) in new.iter().zip([2, 1]) {
        assert_eq!(new.0.claim(&client("proxy"), || true), Ok(()));
        assert_eq!(closing(&own), [displaced]);
    }
    assert_eq!(new[2].0.claim(&client("proxy"), || true), Err(TooManyConnections));
}

#[tokio::test(start_paused = true)]
async fn crowd_of_readers_leaves_a_part_of_the_port_to_writes() {
    let table = table(16);
    let pages = Vec::from_iter((0..16).map(|page| table.open(client(&format!("page {page}"))).unwrap()));
    let _reads = Vec::from_iter(pages[4..].iter().map(|page| page.0.begin_request(READ_BYTES)));
    tokio::time::advance(UNUSED_AFTER).await;
    let writers = [(); 3].map(|()| table.open(client("proxy")).unwrap());
    let _writes = writers.each_ref().map(|writer| writer.0.begin_request(0));
    let admitted = writers
        .each_ref()
        .map(|writer| writer.0.claim(&client("backend"), || true).is_ok());
    assert_eq!(admitted, [true, true, false]);
    assert_eq!(closing(&pages).len(), 2);
}

#[tokio::test(start_paused = true)]
async fn shedding_closes_readers_of_largest_clients() {
    let table = table(100);
    let quiet = open(&table, "quiet", 2).await;
    let greedy = open(&table, "greedy", 8).await;
    let gateway = open(&table, "gateway", 1).await;
    drop(greedy[0].0.begin_request(READ_BYTES));
    let _write = greedy[0].0.begin_request(0);
    let readers = quiet.iter().chain(&greedy[1..]).chain([&gateway[0]; 100]);
    let _reads = Vec::from_iter(readers.map(|open| open.0.begin_request(READ_BYTES)));
    assert_eq!(table.state.lock().shed_readers(5 * (CONNECTION_BYTES + READ_BYTES)), 5);
    assert!(closing(&quiet).is_empty() && closing(&greedy[..1]).is_empty());
    assert_eq!(closing(&gateway), [0]);
}

#[tokio::test(start_paused = true)]
async fn sweep_counts_size_of_untaken_piece() {
    let table = table(100);
    let stalled = open(&table, "greedy", 1).await;
    for (bytes, closed) in [(100_000, 1), (100, 0)] {
        let events = stream::iter([Ok::<_, std::io::Error>(vec![0; bytes])]).chain(stream::pending());
        let mut body = BusyBody {
            body: axum::body::Body::from_stream(events),
            busy: stalled[0].0.begin_request(0),
        };
        let _buffered = body.frame().await;
        assert!(body.frame().now_or_never().is_none());
        table.state.lock().sweep(2 * CONNECTION_BYTES);
        assert_eq!(closing(&stalled).len(), closed);
    }
}

#[tokio::test(start_paused = true)]
async fn crowd_of_writers_gives_way_to_a_client_without_connections() {
    let table = table(16);
    let writers = Vec::from_iter((0..16).map(|writer| table.open(client(&format!("writer {}", writer / 2))).unwrap()));
    let _writes = Vec::from_iter(writers.iter().map(|writer| writer.0.begin_request(0)));
    open(&table, "quiet", 1).await;
    assert_eq!(closing(&writers).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn heaviest_client_loses_its_readers_before_its_writes() {
    let table = table(4);
    let greedy = open(&table, "greedy", 4).await;
    let _writes = [0, 1, 2].map(|index| greedy[index].0.begin_request(0));
    tokio::time::advance(UNUSED_AFTER).await;
    let _read = greedy[3].0.begin_request(READ_BYTES);
    open(&table, "quiet", 1).await;
    assert_eq!(closing(&greedy), [3]);
}
