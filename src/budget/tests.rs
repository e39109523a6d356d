use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::FutureExt as _;

use super::*;

fn reservation(pool: &Arc<Pool>, client: &str) -> Reservation {
    Reservation::new(&Client::named(client), pool)
}

async fn wait_for(pool: &Arc<Pool>, client: &str, amount: u64) -> Reservation {
    pool.reserve(&Client::named(client), amount).await
}

/// Takes as much as the client can get, in pieces of `step`.
fn fill(pool: &Arc<Pool>, client: &str, step: u64) -> Vec<Reservation> {
    let take = || {
        let mut piece = reservation(pool, client);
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
            let pool = Pool::new(Kind::Bodies, limit, largest);
            let greedy = fill(&pool, "greedy", step);
            assert_eq!(total(&greedy), limit);
            let mut second = reservation(&pool, "second");
            assert_eq!(second.resize(largest), Ok(()), "{limit} {step}");
            let mut all = Vec::new();
            for client in ["a", "b", "c", "d"] {
                let taken = fill(&pool, client, 1);
                assert!(!taken.is_empty(), "{client}");
                all.extend(taken);
            }
            assert!(total(&all) < limit * 3 / 8);
        }
    }
}

#[test]
fn forced_excess_counts_only_against_its_client() {
    let pool = Pool::new(Kind::Bodies, 80, 40);
    let mut greedy = reservation(&pool, "greedy");
    greedy.force(1000);
    assert_eq!(greedy.another().resize(1), Err(OverBudget));
    assert_eq!(reservation(&pool, "quiet").resize(40), Ok(()));
    drop(greedy);
    assert_eq!(pool.free(), 80);
}

#[test]
fn oversized_reservation_needs_a_nearly_idle_pool() {
    let pool = Pool::new(Kind::Bodies, 80, 40);
    let mut small = reservation(&pool, "a");
    let mut large = reservation(&pool, "b");
    small.force(11);
    assert_eq!(large.resize(200), Err(OverBudget));
    small.force(10);
    assert_eq!(large.resize(200), Ok(()));
    assert_eq!(small.another().resize(200), Err(OverBudget));
}

#[test]
fn cache_leaves_room_for_one_large_reservation() {
    let pool = Pool::with_cache(Kind::Responses, 80, 80);
    let mut cached = reservation(&pool, "sole");
    cached.force(41);
    assert_eq!(cached.another().resize(80), Err(OverBudget));
    cached.force(40);
    let mut large = cached.another();
    assert_eq!(large.resize(80), Ok(()));
    assert_eq!(cached.another().resize(1), Err(OverBudget));
    assert_eq!(reservation(&pool, "quiet").resize(80), Ok(()));
}

#[tokio::test]
async fn abandoned_wait_lets_the_next_one_pass() {
    let pool = Pool::new(Kind::Bodies, 80, 0);
    let _held = pool.reserve(Client::node(), 40).await;
    let mut large = Box::pin(wait_for(&pool, "a", 80));
    let mut fitting = Box::pin(wait_for(&pool, "b", 40));
    assert!(large.as_mut().now_or_never().is_none());
    assert!(fitting.as_mut().now_or_never().is_none());
    drop(large);
    assert!(fitting.now_or_never().is_some());
}

#[test]
fn expected_bytes_refuse_nothing() {
    let pool = Pool::new(Kind::Bodies, 10, 0);
    let mut reading = Reservation::new(Client::node(), &pool);
    reading.expect(10);
    assert_eq!(pool.free(), 0);
    let other = pool.try_reserve(Client::node(), 8).unwrap();
    assert_eq!(reading.resize(3), Ok(()));
    assert_eq!(other.held_by_client(), 11);
    drop(other);
    assert_eq!(pool.free(), 7);
}

#[tokio::test(start_paused = true)]
async fn waiting_clients_take_turns() {
    let pool = Pool::new(Kind::Bodies, 80, 0);
    let first = pool.reserve(Client::node(), 80).await;
    let served = Arc::new(parking_lot::Mutex::new(String::new()));
    let mut tasks = Vec::new();
    for client in ["g", "g", "g", "x", "g", "q"] {
        let pool = Arc::clone(&pool);
        let served = Arc::clone(&served);
        tasks.push(tokio::spawn(async move {
            let _memory = wait_for(&pool, client, 60).await;
            served.lock().push_str(client);
        }));
        tokio::task::yield_now().await;
    }
    let abandoned = tasks.remove(3);
    abandoned.abort();
    assert!(abandoned.await.is_err());
    let small = wait_for(&pool, "small", 5);
    assert!(small.now_or_never().is_some());
    drop(first);
    for task in tasks {
        task.await.unwrap();
    }
    assert_eq!(*served.lock(), "gqggg");
    assert_eq!(pool.free(), 80);
}

#[tokio::test]
async fn result_holds_its_memory_until_it_is_dropped_or_released() {
    let pool = Pool::new(Kind::Bodies, 100, 0);
    let shrunk = Held::new((), wait_for(&pool, "a", 50).await, 2);
    let dropped = Held::new("a", wait_for(&pool, "a", 4).await, 50);
    let converted = Held::new("B", wait_for(&pool, "a", 8).await, 8).map(str::to_lowercase);
    assert_eq!(pool.free(), 86);
    drop(dropped);
    assert_eq!(pool.free(), 90);
    drop(shrunk);
    let returned = converted.release();
    assert_eq!(returned, "b");
    assert_eq!(pool.free(), 100);
}

#[test]
#[cfg(target_os = "linux")]
fn pressure_follows_the_threshold() {
    assert!(Governor::new(4096, pressure::anonymous_bytes).memory() >= Memory::Short);
    assert_eq!(
        Governor::new(1 << 50, pressure::anonymous_bytes).memory(),
        Memory::Ample
    );
}

#[test]
fn elastic_pool_that_cannot_grow_admits_only_light_clients() {
    let may_grow_to = Arc::new(AtomicU64::new(1000));
    let shared = Arc::clone(&may_grow_to);
    let pool = Pool::elastic(Kind::Reads, 72, move |total| total <= shared.load(Ordering::Relaxed));
    let mut greedy = fill(&pool, "greedy", 1);
    assert_eq!(greedy.len(), 1000);
    greedy[0].force(500);
    let light = ["a", "b", "c"].map(|client| fill(&pool, client, 1));
    assert_eq!(light.map(|held| held.len()), [72, 8, 7]);

    may_grow_to.store(0, Ordering::Relaxed);
    greedy.truncate(100);
    assert!(fill(&pool, "greedy", 1).is_empty(), "it shrinks with each release");
    drop(greedy);
    assert_eq!(fill(&pool, "greedy", 1).len(), 72);
}

#[tokio::test]
async fn earlier_result_does_not_block_the_read_that_follows_it() {
    let pool = Pool::new(Kind::Working, 100, 0);
    let read = async || Ok::<_, OverBudget>(Held::new((), wait_for(&pool, "a", 100).await, 100));
    let mut first = read().await.unwrap();
    assert_eq!(first.followed_by(read()).now_or_never(), Some(Ok(())));
    assert_eq!(pool.free(), 0);
    drop(first);
    assert_eq!(pool.free(), 100);
}

#[tokio::test]
async fn client_beyond_its_share_holds_up_no_other() {
    let pool = Pool::new(Kind::Bodies, 80, 0);
    let reserve = |name, amount| Box::pin(wait_for(&pool, name, amount));
    let _stalled = reserve("greedy", 80).await;
    let mut greedy = reserve("greedy", 10);
    assert!(greedy.as_mut().now_or_never().is_none());
    let first = reserve("quiet", 10).await;
    let mut second = reserve("quiet", 10);
    assert!(second.as_mut().now_or_never().is_none());
    drop(first);
    assert!(second.now_or_never().is_some());
}
