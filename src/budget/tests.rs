use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt as _;

use super::*;

fn reservation(budget: &Arc<Budget>, client: &str) -> Reservation {
    Reservation::of(Client::named(client), budget)
}

/// Takes as much as the client can get, in pieces of `step`.
fn fill(budget: &Arc<Budget>, client: &str, step: u64) -> Vec<Reservation> {
    let take = || {
        let mut piece = reservation(budget, client);
        piece.resize(step).ok().map(|()| piece)
    };
    std::iter::from_fn(take).collect()
}

fn total(reservations: &[Reservation]) -> u64 {
    reservations.iter().map(Reservation::amount).sum()
}

#[test]
fn sole_client_gets_the_limit_and_others_the_margin() {
    for (limit, largest) in [(1600, 1600), (3200, 1600), (51_200, 1600)] {
        for step in [1, 100, largest] {
            let budget = Budget::new(limit, largest);
            let greedy = fill(&budget, "greedy", step);
            assert_eq!(total(&greedy), limit);
            let mut second = reservation(&budget, "second");
            assert_eq!(second.resize(largest), Ok(()), "{limit} {step}");
            let mut all = Vec::new();
            for client in ["a", "b", "c", "d"] {
                let taken = fill(&budget, client, 1);
                assert!(!taken.is_empty(), "{client}");
                all.extend(taken);
            }
            assert!(total(&all) < limit * 3 / 8);
        }
    }
}

#[test]
fn forced_excess_counts_only_against_its_client() {
    let budget = Budget::new(80, 40);
    let mut greedy = reservation(&budget, "greedy");
    greedy.force(1000);
    assert_eq!(greedy.another().resize(1), Err(OverBudget));
    assert_eq!(reservation(&budget, "quiet").resize(40), Ok(()));
    drop(greedy);
    assert_eq!(budget.free(), 80);
}

#[test]
fn oversized_reservation_needs_a_nearly_idle_budget() {
    let budget = Budget::new(80, 40);
    let mut small = reservation(&budget, "a");
    let mut large = reservation(&budget, "b");
    small.force(11);
    assert_eq!(large.resize(200), Err(OverBudget));
    small.force(10);
    assert_eq!(large.resize(200), Ok(()));
    assert_eq!(small.another().resize(200), Err(OverBudget));
}

#[test]
fn cache_leaves_room_for_one_large_reservation() {
    let budget = Budget::with_cache(80, 80);
    let mut cached = reservation(&budget, "sole");
    cached.force(41);
    assert_eq!(cached.another().resize(80), Err(OverBudget));
    cached.force(40);
    let mut large = cached.another();
    assert_eq!(large.resize(80), Ok(()));
    assert_eq!(cached.another().resize(1), Err(OverBudget));
    assert_eq!(reservation(&budget, "quiet").resize(80), Ok(()));
}

#[tokio::test]
async fn abandoned_wait_lets_the_next_one_pass() {
    let budget = Budget::new(80, 0);
    let _held = budget.reserve(40).await;
    let mut large = Box::pin(Client::named("a").run(budget.reserve(80)));
    let mut fitting = Box::pin(Client::named("b").run(budget.reserve(40)));
    assert!(large.as_mut().now_or_never().is_none());
    assert!(fitting.as_mut().now_or_never().is_none());
    drop(large);
    assert!(fitting.now_or_never().is_some());
}

#[test]
fn expected_bytes_refuse_nothing() {
    let budget = Budget::new(10, 0);
    let mut reading = Reservation::new(&budget);
    reading.expect(10);
    assert_eq!(budget.free(), 0);
    let other = budget.try_reserve(8).unwrap();
    assert_eq!(reading.resize(3), Ok(()));
    assert_eq!(other.held_by_client(), 11);
    drop(other);
    assert_eq!(budget.free(), 7);
}

#[tokio::test(start_paused = true)]
async fn waiting_clients_take_turns() {
    let budget = Budget::new(80, 0);
    let first = budget.reserve(80).await;
    let served = Arc::new(parking_lot::Mutex::new(String::new()));
    let mut tasks = Vec::new();
    for client in ["g", "g", "g", "x", "g", "q"] {
        let budget = Arc::clone(&budget);
        let served = Arc::clone(&served);
        tasks.push(tokio::spawn(Client::named(client).run(async move {
            let _memory = budget.reserve(60).await;
            served.lock().push_str(client);
        })));
        tokio::task::yield_now().await;
    }
    let abandoned = tasks.remove(3);
    abandoned.abort();
    assert!(abandoned.await.is_err());
    let small = Client::named("small").run(budget.reserve(5));
    assert!(small.now_or_never().is_some());
    drop(first);
    for task in tasks {
        task.await.unwrap();
    }
    assert_eq!(*served.lock(), "gqggg");
    assert_eq!(budget.free(), 80);
}

#[tokio::test]
async fn kept_and_lent_reservations_end_with_their_scope() {
    let budget = Budget::new(100, 0);
    let work = async {
        budget.reserve(1).await.keep();
        budget.reserve(2).await.keep();
        let dropped = budget.reserve(4).await.lend(Bytes::from_static(b"a"));
        let returned = budget.reserve(8).await.lend(Bytes::from_static(b"b"));
        assert_eq!(budget.free(), 86);
        drop(dropped);
        assert_eq!(budget.free(), 90);
        returned
    };
    let returned = Client::named("a").run(work).await;
    assert_eq!(returned, "b");
    assert_eq!(budget.free(), 100);
}

#[test]
#[cfg(target_os = "linux")]
fn pressure_follows_the_threshold() {
    assert!(Pressure::new(4096).is_high());
    assert!(!Pressure::new(1 << 50).is_high());
}

#[tokio::test]
async fn client_beyond_its_share_holds_up_no_other() {
    let budget = Budget::new(80, 0);
    let reserve = |name, amount| Box::pin(Client::named(name).run(budget.reserve(amount)));
    let _stalled = reserve("greedy", 80).await;
    let mut greedy = reserve("greedy", 10);
    assert!(greedy.as_mut().now_or_never().is_none());
    let first = reserve("quiet", 10).await;
    let mut second = reserve("quiet", 10);
    assert!(second.as_mut().now_or_never().is_none());
    drop(first);
    assert!(second.now_or_never().is_some());
}
