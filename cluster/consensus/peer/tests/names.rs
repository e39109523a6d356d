//! Slow or failing DNS keeps no node out. Each traffic class opens a connection of its own.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::sleep;

use super::wire::{Caller, FIRST_ADDRESS, NAME};
use crate::peer::TrafficClass::{Bulk, Client, Control, Read};
use crate::peer::{CallError, Method, TrafficClass};

const SLOW: Duration = Duration::from_secs(5);
const SECOND_ADDRESS: &str = "127.0.0.2:1";

/// The address at which a call arrives.
async fn reached(caller: &Caller, class: TrafficClass) -> Result<Bytes, CallError> {
    caller.call(class, Method::Hello, 0).await
}

#[tokio::test(start_paused = true)]
async fn slow_look_up_is_shared_and_outlives_its_calls() {
    let caller = Caller::new();
    caller.conditions.lock().look_up_time = SLOW;
    let (first, second) = tokio::join!(reached(&caller, Bulk), reached(&caller, Read));
    for response in [first, second] {
        assert!(response.unwrap_err().to_string().contains("DNS"));
    }
    sleep(SLOW).await;
    assert_eq!(caller.conditions.lock().look_ups, 1);
    assert_eq!(reached(&caller, Control).await.unwrap(), FIRST_ADDRESS);
}

#[tokio::test(start_paused = true)]
async fn first_call_succeeds_after_waiting_for_the_look_up() {
    let caller = Caller::new();
    caller.conditions.lock().look_up_time = SLOW;
    caller.peers.until_looked_up(NAME).await;
    assert_eq!(reached(&caller, Control).await.unwrap(), FIRST_ADDRESS);
}

#[tokio::test(start_paused = true)]
async fn new_connection_uses_a_changed_address_at_once() {
    let caller = Caller::new();
    assert_eq!(reached(&caller, Control).await.unwrap(), FIRST_ADDRESS);
    caller.conditions.lock().address = Some(SECOND_ADDRESS);
    assert_eq!(reached(&caller, Client).await.unwrap(), SECOND_ADDRESS);
}

#[tokio::test(start_paused = true)]
async fn last_known_address_serves_until_dns_has_another() {
    for look_up_time in [Duration::ZERO, SLOW] {
        let caller = Caller::new();
        reached(&caller, Control).await.unwrap();
        caller.conditions.lock().address = None;
        caller.conditions.lock().look_up_time = look_up_time;
        assert_eq!(reached(&caller, Client).await.unwrap(), FIRST_ADDRESS);
        // A node still responds at the first address.
        caller.conditions.lock().address = Some(SECOND_ADDRESS);
        sleep(look_up_time * 2 + Duration::from_secs(2)).await;
        assert_eq!(reached(&caller, Client).await.unwrap(), SECOND_ADDRESS);
    }
}
