//! Wakes under the rules of cluster version 5: re-created streams, backoff, shrinking and updates.

use serde_json::json;
use weir_subscription::{
    Action, Code, Config, Create, Deliver, Delivery, MAX_TOLD, Nothing, Owner, Update, described, webhook_body,
};

use crate::support::{World, pull, webhook};

/// A subscription whose wake has 5 bytes in each of `pending`.
fn awake(config: Config, pending: &[&str]) -> World {
    let mut world = World::with(config).upgraded();
    for stream in pending {
        world.append(stream, 5);
    }
    world.settle();
    world
}

fn recreate(world: &mut World, stream: &str) {
    world.streams.get_mut(stream).unwrap().gone = true;
    world.append(stream, 9);
}

fn respond(world: &mut World, status: u32) {
    let delivery = if status == 200 {
        Delivery::Done
    } else {
        Delivery::Failed
    };
    let deliver = Deliver {
        fence: world.fence(),
        delivery: delivery.into(),
        failure: String::new(),
        status: Some(status),
    };
    world.run(Action::Deliver(deliver)).unwrap();
}

/// The names in the current webhook, concatenated.
fn named(world: &World) -> String {
    let body = json!(webhook_body(world.state(), world.state().wake.as_ref().unwrap(), ""));
    body["streams"]
        .as_array()
        .unwrap()
        .iter()
        .map(|stream| stream["path"].as_str().unwrap())
        .collect()
}

fn pause(world: &World) -> u64 {
    world.state().wake.as_ref().unwrap().deliver_at.unwrap() - world.now
}

fn cursors(world: &World) -> Vec<u64> {
    world.state().links.values().map(|link| link.position()).collect()
}

#[test]
fn recreated_stream_loses_only_its_acks() {
    for config in [pull, webhook] {
        let mut world = awake(config(&["a", "b"]), &["a", "b"]);
        let fence = world.claim("w").unwrap_or_else(|_| world.fence());
        recreate(&mut world, "a");
        let refused = world.acknowledge(&fence, &[("a", 5)], false).unwrap_err();
        assert_eq!(refused.code, Code::InvalidOffset);
        assert_eq!(world.acknowledge(&fence, &[("b", 2)], false), Ok(false));
        assert_eq!(world.acknowledge(&fence, &[("a", 5), ("b", 5)], true), Ok(true));
        assert_eq!(cursors(&world), [0, 5]);
        let fence = world.claim("w").unwrap_or_else(|_| world.fence());
        assert_eq!(world.acknowledge(&fence, &[("a", 9)], true), Ok(false));
    }
}

#[test]
fn ack_ends_wake_if_only_stream_was_recreated() {
    let mut world = awake(pull(&["a"]), &["a"]);
    let fence = world.claim("w").unwrap();
    recreate(&mut world, "a");
    assert_eq!(
        world.acknowledge(&fence, &[("a", 5)], true).unwrap_err().code,
        Code::Fenced
    );
    assert_eq!((cursors(&world), pause(&world)), (vec![0], 0));
}

#[test]
fn webhook_done_skips_recreated_stream() {
    let mut world = awake(webhook(&["a", "b"]), &["a", "b"]);
    recreate(&mut world, "a");
    world.acknowledge(&world.fence(), &[], false).unwrap();
    respond(&mut world, 200);
    assert_eq!(cursors(&world), [0, 5]);
}

#[test]
fn done_without_progress_backs_off() {
    for config in [pull, webhook] {
        let mut world = awake(
            Config {
                lease_ttl_ms: 5000,
                ..config(&["a"])
            },
            &["a"],
        );
        let rounds: [&[_]; 6] = [&[], &[("a", 0)], &[], &[], &[("a", 1)], &[("a", 1)]];
        let pauses = rounds.map(|acks| {
            world.acknowledge(&world.fence(), acks, true).unwrap();
            pause(&world)
        });
        assert_eq!(pauses, [1000, 2000, 4000, 5000, 0, 1000]);
        // New work does not inherit the backoff of work that has gone.
        world.streams.get_mut("a").unwrap().gone = true;
        assert_eq!(world.acknowledge(&world.fence(), &[], true), Ok(false));
        world.append("a", 1);
        world.settle();
        assert_eq!(pause(&world), 0);
    }
}

#[test]
fn consecutive_wakes_starve_no_stream() {
    let mut world = awake(webhook(&["a", "b"]), &["a"]);
    for stream in ["b", "a", "b", "a"] {
        world.append(stream, 1);
        world.settle();
        respond(&mut world, 200);
        assert_eq!(world.state().wake.as_ref().unwrap().stream, stream);
    }
}

#[test]
fn wake_shrinks_until_receiver_accepts() {
    let mut world = awake(webhook(&["a", "b", "c", "d", "e"]), &["a", "b", "c", "d"]);
    assert_eq!(named(&world), "abcde");
    for expected in ["abcd", "ab", "c"] {
        respond(&mut world, 413);
        assert_eq!((named(&world).as_str(), pause(&world)), (expected, 0));
    }
    respond(&mut world, 413);
    assert!(pause(&world) > 0);
    respond(&mut world, 200);
    assert_eq!((cursors(&world), named(&world).as_str()), (vec![0, 0, 5, 0, 0], "ad"));
    assert_eq!(json!(described(world.state(), "", MAX_TOLD, |_| None))["wake_limit"], 2);
}

#[test]
fn update_keeps_cursors_and_secrets() {
    let mut world = awake(webhook(&["a", "b"]), &["a"]);
    let update = |world: &mut World, body: &str| {
        let login = Some(Owner::default());
        world.run(Action::Update(Update {
            login,
            ..Update::parse(body.as_bytes()).unwrap()
        }))
    };
    world.acknowledge(&world.fence(), &[("a", 2)], true).unwrap();
    respond(&mut world, 401);
    let old = world.fence();
    update(
        &mut world,
        r#"{"pending_only":true,"webhook":{"headers":{"X-Key":"hush"}}}"#,
    )
    .unwrap();
    assert_eq!(
        (named(&world).as_str(), pause(&world), cursors(&world)),
        ("a", 0, vec![2, 0])
    );
    assert_eq!(world.acknowledge(&old, &[], true).unwrap_err().code, Code::Fenced);
    let before = world.state().clone();
    let shown = format!("{} {before:?}", json!(described(&before, "", MAX_TOLD, |_| None)));
    assert!(shown.contains("x-key") && !shown.contains("hush"), "{shown}");

    update(&mut world, r#"{"webhook":{"url":"https://other.example/"}}"#).unwrap_err();
    assert_eq!((world.state(), &before.owner), (&before, &None));
    update(
        &mut world,
        r#"{"webhook":{"url":"https://other.example/","headers":{}}}"#,
    )
    .unwrap();
    assert!(world.state().config.webhook_headers.is_none() && world.state().owner.is_some());
    update(
        &mut awake(pull(&["a"]), &[]),
        r#"{"webhook":{"url":"https://other.example/"}}"#,
    )
    .unwrap_err();
}

#[test]
fn confirmation_after_delete_creates_nothing() {
    let config = pull(&["a"]);
    let mut world = awake(config.clone(), &[]);
    world.run(Action::Delete(Nothing {})).unwrap();
    let refused = world
        .run(Action::Create(Create {
            config,
            ..Create::default()
        }))
        .unwrap_err();
    assert_eq!((refused.code, world.subscription), (Code::Unavailable, None));
}

fn delay(world: &World) -> u64 {
    world.state().deliver_at().unwrap() - world.now
}

#[test]
fn news_does_not_wait_for_the_delay_of_a_stream_without_progress() {
    for arrives_during_wake in [false, true] {
        let mut world = awake(pull(&["bad", "good"]), &["bad"]);
        let fence = world.claim("w").unwrap();
        if !arrives_during_wake {
            world.acknowledge(&fence, &[], true).unwrap();
            assert_eq!(delay(&world), 1000);
        }
        world.append("good", 5);
        world.settle();
        if arrives_during_wake {
            world.acknowledge(&fence, &[], true).unwrap();
        }
        assert_eq!(delay(&world), 0);
    }
}

#[test]
fn failing_receiver_gets_news_within_a_second() {
    let mut world = awake(webhook(&["bad", "good"]), &["bad"]);
    for _ in 0..6 {
        world.now += delay(&world);
        respond(&mut world, 500);
    }
    assert!(delay(&world) > 20_000);
    world.append("good", 5);
    world.settle();
    assert_eq!(delay(&world), 1000);
    assert_eq!(world.state().links["good"].sent, Some(5));
}

#[test]
fn unclaimed_wake_is_announced_again_after_news_in_its_stream() {
    let mut world = awake(pull(&["a"]), &["a"]);
    for _ in 0..6 {
        world.now += delay(&world);
        respond(&mut world, 200);
    }
    world.now += 1000;
    assert!(world.state().duties(world.now).watches_pending && delay(&world) > 20_000);
    world.append("a", 5);
    let watching = weir_subscription::Watching {
        number: world.state().number,
        set: std::iter::empty().collect(),
        moved: world.looked(),
    };
    world.run(Action::Watching(watching)).unwrap();
    assert_eq!(delay(&world), 1000);
}
