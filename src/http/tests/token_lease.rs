//! A node whose tokens may be stale sends no data to their holders.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use weir_auth::Policy;
use weir_http::{FrontEnd, Logins, Settings, TokenLease};

use crate::broadcast::subscribe_as;
use crate::logins::{bearer, policy};
use crate::socket::{PATIENCE, Server};
use crate::support::Front;

const TERM: Duration = Duration::from_secs(3600);

/// A front end without logins, one with logins over the same streams, and its policy.
async fn leased(lease: &TokenLease) -> (Front, FrontEnd, watch::Sender<Arc<Policy>>) {
    let front = Front::serving(Settings::default(), |services| {
        services.token_lease = Some(lease.clone())
    });
    front.create("s", "text/plain", "").await;
    let (sender, policies) = watch::channel(Arc::new(policy(&["read:s", "read:s"])));
    let guarded = front.front_end.clone().with_logins(Logins {
        policies,
        limiter: None,
    });
    (front, guarded, sender)
}

/// A paused node receives new data first, and the revocation of token 0 after it.
async fn resume(front: &Front, lease: &TokenLease, policy: &watch::Sender<Arc<Policy>>) {
    let settle = || sleep(Duration::from_millis(100));
    settle().await;
    lease.renew(Instant::now());
    front.append("s", "text/plain", "new").await;
    settle().await;
    policy.send_modify(|policy| drop(Arc::make_mut(policy).tokens.remove("0")));
    lease.renew(Instant::now() + TERM);
}

#[tokio::test(start_paused = true)]
async fn requests_and_long_polls_wait_for_lease() {
    let lease = TokenLease::lapsed();
    let (front, front_end, policy) = leased(&lease).await;
    let guarded = Front {
        front_end,
        ..Front::new()
    };
    let poll = async |number| {
        let headers = [("authorization", &*bearer(number))];
        guarded
            .send("GET", "/v1/stream/s?offset=now&live=long-poll", &headers, "")
            .await
    };
    poll(0).await.is_problem(503, "unavailable");
    assert_eq!(guarded.get("/v1/streams").await.status, 200);
    lease.renew(Instant::now() + TERM);
    let (revoked, valid, ()) = tokio::join!(poll(0), poll(1), resume(&front, &lease, &policy));
    revoked.is_problem(401, "login-needed");
    assert_eq!(valid.text(), "new");
}

#[tokio::test(start_paused = true)]
async fn requests_stop_waiting_when_no_renewal_is_expected() {
    let lease = TokenLease::lapsed();
    let (_front, front_end, _policy) = leased(&lease).await;
    let guarded = Front {
        front_end,
        ..Front::new()
    };
    let seconds_until_refusal = async || {
        let began = Instant::now();
        let headers = [("authorization", &*bearer(0))];
        let response = guarded.send("GET", "/v1/stream/s", &headers, "").await;
        response.is_problem(503, "unavailable");
        began.elapsed().as_secs()
    };
    let give_up = async {
        sleep(Duration::from_secs(1)).await;
        lease.expect_renewal(false);
    };
    assert_eq!(tokio::join!(seconds_until_refusal(), give_up), (1, ()));
    assert_eq!(seconds_until_refusal().await, 0);
    lease.renew(Instant::now());
    assert_eq!(seconds_until_refusal().await, 5);
}

/// One client waits alone, and several share a broadcast.
#[tokio::test]
async fn events_wait_for_lease() {
    for clients in [1, 6] {
        let lease = TokenLease::lapsed();
        lease.renew(Instant::now() + TERM);
        let (front, guarded, policy) = leased(&lease).await;
        let server = Server::over(front, guarded).await;
        let mut all = Vec::new();
        for number in (0..clients).rev() {
            let mut events = subscribe_as(&server, "s", "offset=now", &bearer(number.min(1))).await;
            events.control().await;
            all.push(events);
        }
        resume(&server.front, &lease, &policy).await;
        assert_eq!(timeout(PATIENCE, all.pop().unwrap().next()).await.unwrap(), None);
        for valid in &mut all {
            assert_eq!(valid.data().await, "new");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn unknown_token_is_refused_for_good_only_under_the_lease() {
    let lease = TokenLease::lapsed();
    let (_, front_end, tokens) = leased(&lease).await;
    let guarded = Front {
        front_end,
        ..Front::new()
    };
    let read = async |number| {
        guarded
            .send("GET", "/v1/stream/s", &[("authorization", &*bearer(number))], "")
            .await
    };
    read(2).await.is_problem(503, "unavailable");
    let catch_up = async {
        sleep(Duration::from_secs(1)).await;
        tokens.send_replace(Arc::new(policy(&["read:s"; 3])));
        lease.renew(Instant::now() + TERM);
    };
    let (created, unknown, ()) = tokio::join!(read(2), read(3), catch_up);
    created.is_problem(503, "unavailable");
    unknown.is_problem(401, "login-needed");
    assert_eq!(read(2).await.status, 200);
}
