//! Transfers time out on lack of progress, not on their size.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::wire::{Caller, TIMEOUT};
use crate::peer::{CallError, Method, TrafficClass};

/// Takes 25 s in each direction.
const LARGE: usize = 6 << 20;

#[tokio::test(start_paused = true)]
async fn large_transfer_and_the_call_behind_it_succeed() {
    // After the longest pause, the next keep-alive ping finds the buffers full.
    for (class, pause_ms) in [
        (TrafficClass::Bulk, 0),
        (TrafficClass::Read, 1500),
        (TrafficClass::Snapshot, 1990),
    ] {
        let caller = Caller::new();
        caller.call(class, Method::Read, 1).await.unwrap();
        sleep(Duration::from_millis(pause_ms)).await;
        let (large, small) = tokio::join!(
            caller.call(class, Method::Read, LARGE),
            caller.call(class, Method::Read, 1)
        );
        assert_eq!(large.unwrap().len(), LARGE);
        assert_eq!(small.unwrap().len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn dead_link_ends_a_transfer_within_seconds() {
    // During the request, and during the response.
    for seconds in [3, 30] {
        let caller = Caller::new();
        let mut call = Box::pin(caller.call(TrafficClass::Bulk, Method::Append, LARGE));
        assert!(timeout(Duration::from_secs(seconds), &mut call).await.is_err());
        caller.conditions.lock().is_cut = true;
        assert!(timeout(Duration::from_secs(7), call).await.unwrap().is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn hung_request_times_out_while_others_make_progress() {
    let caller = Caller::new();
    let began = Instant::now();
    let others = async {
        while began.elapsed() < TIMEOUT * 3 / 2 {
            caller.call(TrafficClass::Bulk, Method::Append, 10_000).await.unwrap();
        }
    };
    tokio::select! {
        hung = caller.call(TrafficClass::Bulk, Method::Wait, 1) => assert_eq!(hung, Err(CallError::Timeout)),
        () = others => panic!("the call has not timed out"),
    }
    assert!(began.elapsed() >= TIMEOUT);
}

#[tokio::test(start_paused = true)]
async fn control_call_has_a_fixed_timeout() {
    let caller = Caller::new();
    let began = Instant::now();
    let response = caller.call(TrafficClass::Control, Method::Vote, 1 << 20).await;
    assert_eq!(response.err(), Some(CallError::Timeout));
    assert_eq!(began.elapsed(), TIMEOUT);
}

#[tokio::test(start_paused = true)]
async fn idle_connection_stays_open() {
    let caller = Caller::new();
    for _ in 0..2 {
        caller.call(TrafficClass::Bulk, Method::Append, 1).await.unwrap();
        sleep(Duration::from_secs(60)).await;
    }
    // Another connection would have asked for another look-up.
    assert_eq!(caller.conditions.lock().look_ups, 1);
}
