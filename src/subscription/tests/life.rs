//! A subscription's life cycle: scripted actions of workers, receivers and streams.

use serde_json::json;
use weir_protocol::Timestamp;
use weir_subscription::{
    Action, Code, Condition, Config, Create, Deliver, Delivery, Fence, Linked, MAX_LINKS, MAX_TOLD, Match, Nothing,
    Notify, Page, Response, Rules, StreamPosition, Subscription, Unlink, Watching, claimed, described, event,
    parse_streams, webhook_body,
};

use crate::support::{World, pull, webhook};

fn deliver(world: &mut World, fence: Fence, delivery: Delivery) -> Result<Response, weir_subscription::Refusal> {
    world.run(Action::Deliver(Deliver {
        fence,
        delivery: delivery.into(),
        failure: "no answer".to_owned(),
        status: None,
    }))
}

#[test]
fn claim_gives_wake_to_one_worker_at_a_time() {
    let mut world = World::with(pull(&["a"]));
    assert_eq!(world.claim("early").unwrap_err().code, Code::NoPendingWork);
    world.append("a", 10);
    let fence = world.claim("first").unwrap();
    let refused = world.claim("second").unwrap_err();
    assert_eq!(refused.holder, Some(("first".to_owned(), 1)));
    world.append("a", 5);
    assert_eq!(world.acknowledge(&fence, &[("a", 10)], true), Ok(true));
    // That ack ended the wake.
    assert_eq!(world.acknowledge(&fence, &[], true).unwrap_err().code, Code::Fenced);
    let fence = world.claim("second").unwrap();
    assert_eq!(world.acknowledge(&fence, &[("a", 15)], true), Ok(false));
    assert_eq!(world.state().generation, 2);
}

#[test]
fn link_keeps_client_spelling() {
    let mut world = World::with(pull(&["a"]));
    // Slashes at the ends are no part of a name, however many there are.
    let body = br#"{"streams": ["chat/My \u00fc/main", "///user%3Aa///", "/b%20c/", "d%20e", "d e", "/q/%c3%a4/"]}"#;
    let mut named = parse_streams(body).unwrap();
    named.seen = vec![StreamPosition::default(); named.streams.len()];
    world.run(Action::Link(named)).unwrap();
    let paths = |world: &World| -> Vec<String> {
        let described = json!(described(world.state(), "key", MAX_TOLD, |_| None));
        let streams = described["streams"].as_array().unwrap().iter();
        streams
            .map(|stream| stream["path"].as_str().unwrap().to_owned())
            .collect()
    };
    // Valid URL paths keep their spelling, and the rest get the canonical encoding.
    let expected = ["a", "b%20c", "chat/My%20%C3%BC/main", "d%20e", "q/%c3%a4", "user%3Aa"];
    assert_eq!(paths(&world), expected);
    world.append("chat/My \u{fc}/main", 10);
    world.claim("w").unwrap();
    let wake = world.state().wake.as_ref().unwrap();
    assert_eq!(
        json!(event(world.state(), wake, Timestamp::default()))["stream"],
        "chat/My%20%C3%BC/main"
    );
    let long = format!(r#"{{"streams": ["{}"]}}"#, "x".repeat(1_000_000));
    assert!(parse_streams(long.as_bytes()).unwrap_err().message.len() < 1000);
}

#[test]
fn acks_apply_atomically() {
    let mut world = World::with(pull(&["a", "b"]));
    world.append("a", 10);
    world.append("b", 10);
    let fence = world.claim("w").unwrap();
    world.acknowledge(&fence, &[("a", 5)], false).unwrap();
    for wrong in [("b", 11), ("c", 1), ("a", 4)] {
        let refused = world.acknowledge(&fence, &[("a", 7), wrong], false).unwrap_err();
        assert_eq!(refused.code, Code::InvalidOffset, "{wrong:?}");
        assert_eq!(
            (world.state().links["a"].cursor, world.state().links["b"].cursor),
            (Some(5), None)
        );
    }
}

#[test]
fn lease_lasts_while_worker_sends_heartbeats() {
    let mut world = World::with(pull(&["a"]));
    world.append("a", 10);
    let old = world.claim("slow").unwrap();
    world.now += 900;
    world.acknowledge(&old, &[], false).unwrap();
    world.now += 900;
    assert_eq!(world.claim("other").unwrap_err().code, Code::AlreadyClaimed);
    world.now += 100;
    let new = world.claim("other").unwrap();
    assert!(new.generation > old.generation && new.wake_id != old.wake_id);
    assert_eq!(
        world.acknowledge(&old, &[("a", 10)], true).unwrap_err().code,
        Code::Fenced
    );
    assert_eq!(world.run(Action::Release(old)).unwrap_err().code, Code::Fenced);
    assert_eq!(world.acknowledge(&new, &[("a", 10)], true), Ok(false));
}

#[test]
fn released_wake_returns_after_backoff() {
    let mut world = World::with(pull(&["a"]));
    world.append("a", 10);
    for pause in [1000, 1000] {
        let fence = world.claim("w").unwrap();
        world.run(Action::Release(fence)).unwrap();
        assert_eq!(world.state().due().upkeep, Some(world.now + pause));
    }
}

#[test]
fn release_backs_off_only_without_progress() {
    let mut world = World::with(pull(&["a"]));
    world.append("a", 10);
    let mut release = |position: u64| {
        let fence = world.claim("w").unwrap();
        world.acknowledge(&fence, &[("a", position)], false).unwrap();
        world.run(Action::Release(fence)).unwrap();
        world.state().due().upkeep.unwrap() - world.now
    };
    assert_eq!([4, 4, 7, 7].map(&mut release), [0, 1000, 0, 1000]);
}

#[test]
fn wake_is_unclaimed_after_two_announcements() {
    let mut world = World::with(pull(&["a"]));
    world.append("a", 10);
    world.settle();
    let fence = world.fence();
    for _ in 0..6 {
        deliver(&mut world, fence.clone(), Delivery::Failed).unwrap();
    }
    let mut announce = || {
        deliver(&mut world, fence.clone(), Delivery::Accepted).unwrap();
        let state = world.state();
        (state.due().upkeep.unwrap() - world.now, state.condition())
    };
    assert_eq!(announce(), (1000, Condition::Awake));
    assert_eq!(announce(), (2000, Condition::Unclaimed));
}

#[test]
fn webhook_done_acks_only_sent_tails() {
    let mut world = World::with(webhook(&["a"]));
    world.append("a", 10);
    world.settle();
    assert!(world.state().duties(0).webhook);
    let fence = world.fence();
    world.append("a", 5);
    deliver(&mut world, fence.clone(), Delivery::Done).unwrap();
    world.settle();
    assert_eq!(
        (world.state().links["a"].cursor, world.state().generation),
        (Some(10), 2)
    );
    // A response to an earlier wake does not apply to this one.
    assert_eq!(
        deliver(&mut world, fence, Delivery::Done).unwrap_err().code,
        Code::Fenced
    );
    assert_eq!(world.state().links["a"].cursor, Some(10));
}

#[test]
fn failed_webhook_is_retried_with_backoff() {
    let mut world = World::with(webhook(&["a"]));
    world.append("a", 10);
    world.settle();
    let fence = world.fence();
    let mut pauses = Vec::new();
    for _ in 0..9 {
        deliver(&mut world, fence.clone(), Delivery::Failed).unwrap();
        let due = world.state().due().webhook.unwrap();
        pauses.push((due - world.now + 500) / 1000);
        world.now = due;
        world.settle();
    }
    assert_eq!(world.fence(), fence);
    let expected = [1, 2, 4, 8, 16, 32, 60, 60, 60];
    for (pause, expected) in pauses.iter().zip(expected) {
        assert!(pause.abs_diff(expected) <= expected / 5 + 1, "{pauses:?}");
    }
    assert_eq!(
        json!(described(world.state(), "", MAX_TOLD, |_| None))["status"],
        "failed"
    );
    deliver(&mut world, fence, Delivery::Accepted).unwrap();
    assert_eq!(
        json!(described(world.state(), "", MAX_TOLD, |_| None))["status"],
        "active"
    );
    assert_eq!(world.state().due().upkeep, Some(world.now + 1000));
}

/// Notifies the subscription of deleted streams, as its leader does before it delivers a wake again.
fn tell_of_gone(world: &mut World) {
    let looked = world.looked();
    let gone = looked.pairs().filter(|(_, seen)| seen.gone);
    let watching = Watching {
        number: world.state().number,
        moved: gone.map(|(stream, seen)| (stream.clone(), seen.clone())).collect(),
        ..Watching::default()
    };
    world.run(Action::Watching(watching)).unwrap();
}

#[test]
fn stream_deleted_during_wake_blocks_no_other() {
    let mut world = World::with(webhook(&["a", "b"]));
    let told = |world: &World| {
        let wake = world.state().wake.clone().unwrap();
        let body = json!(webhook_body(world.state(), &wake, "token"));
        let streams = body["streams"].as_array().unwrap().clone();
        let news = streams.iter().filter(|stream| stream["has_pending"] == true);
        news.map(|stream| stream["path"].as_str().unwrap().to_owned())
            .collect::<Vec<_>>()
    };
    world.append("a", 10);
    world.settle();
    world.streams.get_mut("a").unwrap().gone = true;
    world.append("b", 10);
    world.settle();
    let fence = world.fence();
    deliver(&mut world, fence.clone(), Delivery::Failed).unwrap();
    assert_eq!(told(&world), ["a"]);
    let due = world.state().due().webhook;
    tell_of_gone(&mut world);
    assert_eq!(told(&world), ["b"]);
    assert!(world.state().due().webhook == due && world.fence().generation > fence.generation);

    // The other stream is deleted, too: nothing is left to fail.
    let fence = world.fence();
    deliver(&mut world, fence, Delivery::Failed).unwrap();
    world.streams.get_mut("b").unwrap().gone = true;
    tell_of_gone(&mut world);
    assert_eq!((&world.state().wake, world.state().failures), (&None, 0));
}

#[test]
fn retry_omits_stream_deleted_during_first_attempt() {
    let mut world = World::with(webhook(&["a", "b"]));
    world.append("a", 10);
    world.settle();
    world.append("b", 10);
    world.settle();
    let fence = world.fence();
    world.streams.get_mut("a").unwrap().gone = true;
    tell_of_gone(&mut world);
    deliver(&mut world, fence, Delivery::Failed).unwrap();
    let wake = world.state().wake.clone().unwrap();
    let streams = json!(webhook_body(world.state(), &wake, "token"))["streams"].clone();
    assert_eq!([&streams[0]["has_pending"], &streams[1]["has_pending"]], [false, true]);
}

#[test]
fn restore_resets_links_to_restored_streams() {
    let mut world = World::with(pull(&["a", "b", "c"]));
    for stream in ["a", "b", "c"] {
        world.append(stream, 10);
    }
    let fence = world.claim("w").unwrap();
    world
        .acknowledge(&fence, &[("a", 10), ("b", 10), ("c", 10)], true)
        .unwrap();
    world.settle();
    assert!(world.state().links.values().all(|link| link.watched));
    // The copy of `a` is older than that of the subscription, `b` has another incarnation, and `c` was deleted.
    let [a, b, c] = ["a", "b", "c"].map(|stream| world.streams[stream].clone());
    let earlier = StreamPosition { tail: 4, ..a };
    let another = StreamPosition {
        incarnation: b.incarnation + 1,
        tail: 4,
        ..b
    };
    let gone = StreamPosition { gone: true, ..c };
    world.streams = [("a", earlier), ("b", another), ("c", gone)]
        .map(|(stream, seen)| (stream.to_owned(), seen))
        .into();
    world.run(Action::Restore(world.looked())).unwrap();
    let links = &world.state().links;
    assert!(links.values().all(|link| !link.watched));
    assert_eq!((links["a"].cursor, links["a"].is_pending()), (Some(4), false));
    assert_eq!((links["b"].cursor, links["b"].is_pending()), (None, true));
    assert!(links["c"].seen.gone && !links["c"].is_pending());
    let fence = world.claim("w").unwrap();
    assert_eq!(world.acknowledge(&fence, &[("b", 4)], true), Ok(false));
    world.settle();
    world.append("a", 1);
    world.settle();
    assert!(world.state().wake.is_some());
}

#[test]
fn restore_allows_recreating_missing_stream() {
    let mut world = World::with(pull(&["c"]));
    world.append("c", 10);
    let fence = world.claim("w").unwrap();
    world.acknowledge(&fence, &[("c", 10)], true).unwrap();
    world.streams.clear();
    world.run(Action::Restore(world.looked())).unwrap();
    // With the id of the old one.
    world.append("c", 5);
    assert!(world.claim("w").unwrap().generation > fence.generation + 1000);
}

#[test]
fn restore_scans_for_pattern_once() {
    let mut world = World::with(Config {
        pattern: Some("in/*".to_owned()),
        ..pull(&[])
    });
    world.rules = Rules::V3;
    world.run(Action::Restore(world.looked())).unwrap();
    assert!(world.state().duties(world.now).matches);
    let number = world.state().number;
    let all = Match {
        number,
        is_last: true,
        ..Match::default()
    };
    world.run(Action::Match(all)).unwrap();
    // Programs that know only version 3 would lose the field.
    assert!(!world.state().catches_up && world.state().match_at.is_none());
}

#[test]
fn event_is_not_repeated_for_deleted_stream() {
    let mut world = World::with(pull(&["a", "b"]));
    world.append("a", 10);
    world.settle();
    world.append("b", 10);
    world.settle();
    let fence = world.fence();
    deliver(&mut world, fence.clone(), Delivery::Accepted).unwrap();
    world.streams.get_mut("a").unwrap().gone = true;
    tell_of_gone(&mut world);
    assert_eq!(world.fence(), fence);
    assert_eq!(world.state().wake.as_ref().unwrap().stream, "b");
    let wake = world.state().wake.clone().unwrap();
    let streams = json!(claimed(world.state(), &wake, "token"))["streams"].clone();
    assert_eq!([&streams[0]["has_pending"], &streams[1]["has_pending"]], [false, true]);
    world.streams.get_mut("b").unwrap().gone = true;
    tell_of_gone(&mut world);
    assert_eq!(world.state().wake, None);
}

#[test]
fn recreated_stream_resets_cursor_and_fences_worker() {
    let mut world = World::with(pull(&["a"]));
    world.append("a", 10);
    let old = world.claim("w").unwrap();
    world.streams.get_mut("a").unwrap().gone = true;
    world.append("a", 10);
    assert_eq!(
        world.acknowledge(&old, &[("a", 10)], true).unwrap_err().code,
        Code::Fenced
    );
    assert_eq!((world.state().links["a"].cursor, world.state().generation), (None, 2));
    let new = world.claim("w").unwrap();
    assert_eq!(world.acknowledge(&new, &[("a", 10)], true), Ok(false));
}

#[test]
fn unlink_keeps_cursor_if_pattern_matches() {
    let mut world = World::with(pull(&["a"]));
    world.append("a", 10);
    let fence = world.claim("w").unwrap();
    world.acknowledge(&fence, &[("a", 4)], true).unwrap();
    let number = world.state().number;
    let matched = weir_subscription::Notify {
        number,
        stream: "a".to_owned(),
        seen: world.streams["a"].clone(),
        is_match: true,
    };
    world.run(Action::Notify(matched)).unwrap();
    let unlink = Unlink { stream: "a".to_owned() };
    world.run(Action::Unlink(unlink.clone())).unwrap();
    let link = &world.state().links["a"];
    assert_eq!((link.explicit, link.glob, link.cursor), (false, true, Some(4)));

    // Nothing matches any more once the stream is gone.
    let seen = world.streams["a"].clone();
    world
        .run(Action::Link([("a".to_owned(), seen)].into_iter().collect()))
        .unwrap();
    world.streams.get_mut("a").unwrap().gone = true;
    tell_of_gone(&mut world);
    assert_eq!(world.state().links.len(), 1);
    world.run(Action::Unlink(unlink)).unwrap();
    assert!(world.state().links.is_empty());
}

#[test]
fn recreated_subscription_refuses_old_tokens() {
    let mut world = World::with(pull(&["a"]));
    world.append("a", 10);
    let old = world.claim("w").unwrap();
    world.run(Action::Delete(Nothing {})).unwrap();
    let create = Create {
        config: pull(&["a"]),
        base_url: String::new(),
        seen: vec![weir_subscription::StreamPosition::default()],
        ..Create::default()
    };
    world.run(Action::Create(create)).unwrap();
    world.claim("w").unwrap();
    assert_eq!(world.acknowledge(&old, &[], true).unwrap_err().code, Code::TokenInvalid);
}

#[test]
fn link_refuses_own_wake_stream() {
    let named = |name: &str| Action::Link([(name.to_owned(), StreamPosition::default())].into_iter().collect());
    let mut world = World::with(pull(&["a"]));
    let refused = world.run(named("wakes")).unwrap_err();
    assert_eq!(refused.code, Code::InvalidRequest);
    let create = |streams: &[&str]| Create {
        config: pull(streams),
        seen: vec![StreamPosition::default(); streams.len()],
        ..Create::default()
    };
    let looping = Action::Create(create(&["a", "wakes"]));
    world.run(Action::Delete(Nothing {})).unwrap();
    assert_eq!(world.run(looping.clone()).unwrap_err().code, Code::InvalidRequest);
    // One that was made by an older version stays.
    world.rules = Rules::V3;
    world.run(looping.clone()).unwrap();
    world.rules = Rules::V4;
    world.run(looping).unwrap();
    world.run(named("wakes")).unwrap();
    // Webhooks need no events.
    let mut world = World::with(webhook(&["wakes"]));
    world.run(named("wakes")).unwrap();
}

/// A group's notification of a stream that matches the pattern.
fn matched(world: &World, stream: &str) -> Action {
    Action::Notify(Notify {
        number: world.state().number,
        stream: stream.to_owned(),
        seen: world.streams[stream].clone(),
        is_match: true,
    })
}

/// The result of a scan for streams that match the pattern.
fn found(world: &World, streams: &[&str]) -> Action {
    let seen = |stream: &&str| ((*stream).to_owned(), world.streams[*stream].clone());
    Action::Match(Match {
        number: world.state().number,
        found: streams.iter().map(seen).collect(),
        is_last: true,
    })
}

fn pattern() -> Config {
    Config {
        pattern: Some("stream/*".to_owned()),
        ..pull(&["a"])
    }
}

#[test]
fn stream_created_after_scan_is_read_from_start() {
    let mut world = World::with(pattern());
    world.append("stream/old", 5);
    world.run(found(&world, &["stream/old"])).unwrap();
    // The same subscription was created twice concurrently, and the second scan takes longer.
    world.append("stream/new", 5);
    world.run(found(&world, &["stream/new", "stream/old"])).unwrap();
    world.run(matched(&world, "stream/new")).unwrap();
    let cursor = |stream: &str| world.state().links[stream].cursor;
    assert_eq!((cursor("stream/old"), cursor("stream/new")), (Some(5), None));
}

#[test]
fn streams_over_link_limit_are_linked_later() {
    let mut world = World::with(pattern());
    world.run(found(&world, &[])).unwrap();
    // One more than there may be: an older version had no limit.
    world.subscription.as_mut().unwrap().links_apart = MAX_LINKS as u64;
    let named = |name: &str| Action::Link([(name.to_owned(), StreamPosition::default())].into_iter().collect());
    world.run(named("a")).unwrap();
    assert_eq!(world.run(named("b")).unwrap_err().code, Code::TooMany);
    let is_left_out =
        |world: &World| json!(described(world.state(), "", MAX_TOLD, |_| None))["streams_left_out"] == true;
    assert!(!is_left_out(&world));
    world.append("stream/1", 5);
    world.append("stream/2", 5);
    for stream in ["stream/1", "stream/2"] {
        world.run(matched(&world, stream)).unwrap();
    }
    assert!(is_left_out(&world) && world.state().wake.is_none() && world.state().match_at.is_none());
    assert_eq!(world.state().links.len(), 1);

    // Room for one of them.
    world.subscription.as_mut().unwrap().links_apart = MAX_LINKS as u64 - 1;
    world.run(Action::Unlink(Unlink { stream: "a".to_owned() })).unwrap();
    world.now = world.state().match_at.unwrap();
    assert!(world.state().duties(world.now).matches && is_left_out(&world));
    world.run(found(&world, &["stream/1", "stream/2"])).unwrap();
    assert!(is_left_out(&world) && world.state().links["stream/1"].is_pending());
    assert!(world.state().match_at.is_none() && world.state().links.len() == 1);

    // Room for all.
    world.subscription.as_mut().unwrap().links_apart = 0;
    world.run(named("stream/1")).unwrap();
    world.run(found(&world, &["stream/1", "stream/2"])).unwrap();
    assert!(!is_left_out(&world) && world.state().links["stream/2"].is_pending());
}

#[test]
fn wake_defers_streams_over_limit_to_next_wake() {
    let mut world = World::with(webhook(&["quiet"]));
    let seen = StreamPosition {
        incarnation: 1,
        tail: 5,
        ..StreamPosition::default()
    };
    let subscription = world.subscription.as_mut().unwrap();
    let link = |number: usize| {
        (
            format!("stream/{number:06}"),
            Linked {
                seen: seen.clone(),
                ..Linked::default()
            },
        )
    };
    subscription.links.extend((0..=MAX_TOLD).map(link));
    world.run(Action::Expire(Nothing {})).unwrap();
    let change = Notify {
        number: world.state().number,
        stream: "stream/000000".to_owned(),
        seen,
        is_match: false,
    };
    world.run(Action::Notify(change)).unwrap();
    let wake = world.state().wake.clone().unwrap();
    for told in [
        json!(webhook_body(world.state(), &wake, "token")),
        json!(claimed(world.state(), &wake, "token")),
    ] {
        let streams = told["streams"].as_array().unwrap();
        assert_eq!(streams.len(), MAX_TOLD);
        assert!(streams.iter().all(|stream| stream["has_pending"] == true));
    }
    let described = json!(described(world.state(), "", MAX_TOLD, |_| None));
    let shown = described["streams"].as_array().unwrap().len();
    assert_eq!((shown, &described["more_streams"]), (MAX_TOLD, &json!(2)));
    let fence = world.fence();
    deliver(&mut world, fence, Delivery::Done).unwrap();
    let left = world.state().links.iter().filter(|(_, link)| link.is_pending());
    let left: Vec<_> = left.map(|(stream, _)| stream.as_str()).collect();
    assert_eq!(left, [format!("stream/{MAX_TOLD}")]);
    assert!(world.state().wake.is_some());
}

#[test]
fn merged_page_ends_where_group_may_have_more() {
    let page = |ids: &[&str], more| Page {
        subscriptions: ids
            .iter()
            .map(|id| Subscription {
                id: (*id).to_owned(),
                ..Subscription::default()
            })
            .collect(),
        more,
    };
    let merged = |limit| Page::merged(vec![page(&["a", "c"], true), page(&["b", "d"], false)], limit);
    assert_eq!(merged(9), page(&["a", "b", "c"], true));
    assert_eq!(merged(2), page(&["a", "b"], true));
    let whole = Page::merged(vec![page(&["b"], false), page(&["a"], false)], 2);
    assert_eq!(whole, page(&["a", "b"], false));
}

#[test]
fn last_response_is_recorded_after_wake_ended() {
    let mut world = World::with(webhook(&["a"]));
    world.append("a", 10);
    world.settle();
    let answer = |world: &mut World, fence: Fence, status: u32, failure: &str| {
        world.now += 1000;
        world.run(Action::Deliver(Deliver {
            fence,
            delivery: if failure.is_empty() {
                Delivery::Accepted
            } else {
                Delivery::Failed
            }
            .into(),
            failure: failure.to_owned(),
            status: Some(status),
        }))
    };
    let fence = world.fence();
    answer(&mut world, fence.clone(), 503, "the receiver answered 503").unwrap();
    let shown = |world: &World| json!(described(world.state(), "", MAX_TOLD, |_| None))["last_answer"].clone();
    let failed = json!({"status": 503, "at": "1970-01-01T00:00:01.000Z", "failure": "the receiver answered 503"});
    assert_eq!(shown(&world), failed);
    world.acknowledge(&fence, &[("a", 10)], true).unwrap();
    let late = answer(&mut world, fence.clone(), 202, "");
    assert_eq!(late.unwrap_err().code, Code::Fenced);
    let accepted = json!({"status": 202, "at": "1970-01-01T00:00:02.000Z"});
    assert_eq!(shown(&world), accepted);
    // A response for an earlier subscription with the same id is ignored.
    let other = Fence { number: 0, ..fence };
    answer(&mut world, other, 500, "").unwrap_err();
    assert_eq!(shown(&world), accepted);
}
