//! Malformed requests, each with its exact response. Afterwards no stream may have changed. The stores must equal, byte for
//! byte, those of a server that started and stopped on a copy of the data without getting these requests.

mod bodies;
mod case;
mod conditions;
mod frames;
mod framing;
mod headers;
mod http2;
mod names;
mod reads;
mod slow;
mod store;

use std::collections::BTreeSet;
use std::thread;

use weir_test_kit::announce;
use weir_test_kit::server::{Server, Storage};

use case::Case;
use store::Snapshot;

/// Short enough to wait for, and much longer than a valid request takes here.
const FLAGS: &[&str] = &[
    "--long-poll-timeout",
    "1s",
    "--request-timeout",
    "4s",
    "--header-timeout",
    "4s",
];

/// Guards against an accidentally empty list of cases.
const MIN_CASES: usize = 80;

#[test]
fn bad_requests_leave_memory_store_unchanged() {
    let weir = Server::start_with(Storage::Memory, FLAGS);
    store::fill(&weir);
    let before = Snapshot::over_http(&weir);
    refuses_all(&weir);
    assert_eq!(Snapshot::over_http(&weir), before);
}

#[test]
fn bad_requests_leave_file_store_unchanged() {
    refuses_and_keeps_every_byte(Storage::File);
}

#[test]
fn bad_requests_leave_redb_store_unchanged() {
    refuses_and_keeps_every_byte(Storage::Redb);
}

fn refuses_and_keeps_every_byte(storage: Storage) {
    let mut origin = Server::start_with(storage, FLAGS);
    store::fill(&origin);
    origin.stop();

    let mut control = Server::start_on_copy(storage, FLAGS, &origin.data_dir());
    let before = Snapshot::over_http(&control);
    control.stop();

    let mut weir = Server::start_on_copy(storage, FLAGS, &origin.data_dir());
    refuses_all(&weir);
    assert_eq!(Snapshot::over_http(&weir), before);
    weir.stop();
    let (unharmed, tried) = (store::stores(&control.data_dir()), store::stores(&weir.data_dir()));
    assert!(!unharmed.is_empty());
    assert_eq!(tried.keys().collect::<Vec<_>>(), unharmed.keys().collect::<Vec<_>>());
    for (path, bytes) in &tried {
        assert!(
            Some(bytes) == unharmed.get(path),
            "{} is not what it was",
            path.display()
        );
    }

    // The restart makes the server read everything from disk instead of memory.
    weir.restart();
    assert_eq!(Snapshot::over_http(&weir), before);
}

fn refuses_all(weir: &Server) {
    let slow = slow::cases();
    let quick: Vec<Case> = [
        names::cases(),
        reads::cases(weir),
        headers::cases(),
        conditions::cases(weir),
        bodies::cases(),
        framing::cases(),
        http2::cases(),
        frames::cases(),
    ]
    .into_iter()
    .flatten()
    .collect();
    let cases = quick.len() + slow.len();
    let names: BTreeSet<_> = quick.iter().chain(&slow).map(Case::name).collect();
    assert_eq!(names.len(), cases, "two cases have the same name");
    assert!(cases >= MIN_CASES, "only {cases} cases");

    // Slow cases only wait, so they all run at the same time, in parallel to the others.
    let wrong: Vec<String> = thread::scope(|scope| {
        let waiting: Vec<_> = slow.iter().map(|case| scope.spawn(|| case.check(weir))).collect();
        let checked: Vec<_> = quick.iter().map(|case| case.check(weir)).collect();
        let waited = waiting.into_iter().map(|case| case.join().unwrap());
        checked.into_iter().chain(waited).filter_map(Result::err).collect()
    });
    let (storage, passed, failed) = (weir.storage().name(), cases - wrong.len(), wrong.len());
    announce(&format!("bad-requests-{storage}: {passed} passed, {failed} failed"));
    assert!(wrong.is_empty(), "{failed} answers are wrong:\n{}", wrong.join("\n"));
}
