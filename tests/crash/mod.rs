//! SIGKILL under load, over HTTP. Every acknowledged write must survive, once and in order, and no write may be torn.

pub(crate) mod ledger;
mod load;

use std::time::{Duration, Instant};

use weir_test_kit::server::{Server, Storage};
use weir_test_kit::{announce, seeded};

use ledger::Ledger;

/// Number of kills, at least and at most.
const ROUNDS: usize = 20;
const MOST_ROUNDS: usize = 200;
/// The load has run if more writes than this were acknowledged.
const LEAST: usize = 200;
/// Duration of the load before each kill, in milliseconds.
const LOAD_MS: std::ops::Range<u64> = 5..400;

#[test]
fn file_keeps_acknowledged_writes() {
    survives(Storage::File);
}

#[test]
fn redb_keeps_acknowledged_writes() {
    survives(Storage::Redb);
}

fn survives(storage: Storage) {
    let mut rng = seeded();
    let mut weir = Server::start(storage);
    let mut ledger = Ledger::create(&weir);
    let mut slowest = Duration::ZERO;
    let mut round = 0;
    // On a slow machine, some rounds end before any write is acknowledged.
    while round < ROUNDS || (ledger.acknowledged() <= LEAST && round < MOST_ROUNDS) {
        let pause = Duration::from_millis(rng.u64(LOAD_MS));
        load::until_killed(&mut weir, &mut ledger, &mut rng, pause);
        let started = Instant::now();
        weir.restart();
        slowest = slowest.max(started.elapsed());
        ledger.check(&weir, round);
        round += 1;
    }
    // Retries the writes that were in flight at the kill, so that every producer's stream must be complete.
    load::settle(&weir, &mut ledger);
    ledger.check(&weir, round);
    let acknowledged = ledger.acknowledged();
    assert!(acknowledged > LEAST, "only {acknowledged} writes: the load did not run");
    announce(&format!(
        "crash-{}: {round} kills, {acknowledged} acknowledged writes kept, slowest restart {slowest:?}",
        storage.name(),
    ));
}
