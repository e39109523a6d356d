//! Random histories: late workers, deleted streams, expired leases.

use std::collections::BTreeMap;

use proptest::prelude::*;
use weir_subscription::{Action, Deliver, Delivery, Fence};

use crate::support::{World, pull, webhook};

#[derive(Debug, Clone)]
enum Step {
    Append(usize, u64),
    Remove(usize),
    Pass(u64),
    Claim,
    /// A current or former holder of a wake acknowledges this many bytes after each cursor.
    Acknowledge(prop::sample::Index, u64, bool),
    Release(prop::sample::Index),
    Deliver(prop::sample::Index, bool),
    Settle,
}

const STREAMS: [&str; 3] = ["a", "b", "c"];

fn step() -> impl Strategy<Value = Step> {
    let stream = 0..STREAMS.len();
    let who = any::<prop::sample::Index>;
    prop_oneof![
        4 => (stream.clone(), 1..9_u64).prop_map(|(stream, bytes)| Step::Append(stream, bytes)),
        1 => stream.prop_map(Step::Remove),
        3 => (1..1500_u64).prop_map(Step::Pass),
        3 => Just(Step::Claim),
        5 => (who(), 0..12_u64, any::<bool>()).prop_map(|(who, bytes, done)| Step::Acknowledge(who, bytes, done)),
        1 => who().prop_map(Step::Release),
        3 => (who(), any::<bool>()).prop_map(|(who, done)| Step::Deliver(who, done)),
        4 => Just(Step::Settle),
    ]
}

/// Cursors with the incarnation of the stream that they belong to.
fn cursors(world: &World) -> BTreeMap<String, (u64, u64)> {
    let links = world.state().links.iter();
    links
        .map(|(stream, link)| (stream.clone(), (link.seen.incarnation, link.position())))
        .collect()
}

fn run(mut world: World, steps: Vec<Step>) -> Result<(), TestCaseError> {
    let mut fences: Vec<Fence> = Vec::new();
    let mut holders = BTreeMap::new();
    for (number, step) in steps.into_iter().enumerate() {
        let (before, generation, was) = (cursors(&world), world.state().generation, world.fence());
        let mut speaker = None;
        match step {
            Step::Append(stream, bytes) => world.append(STREAMS[stream], bytes),
            Step::Remove(stream) => drop(world.streams.get_mut(STREAMS[stream]).map(|seen| seen.gone = true)),
            Step::Pass(ms) => world.now += ms,
            Step::Claim => {
                if let Ok(fence) = world.claim(&number.to_string()) {
                    // One holder for each generation.
                    prop_assert_eq!(holders.insert(fence.generation, number), None);
                    fences.push(fence);
                }
            }
            Step::Acknowledge(who, bytes, done) if !fences.is_empty() => {
                let fence = who.get(&fences).clone();
                let acks = STREAMS.map(|stream| (stream, before.get(stream).map_or(0, |(_, at)| at + bytes)));
                let is_done = world.acknowledge(&fence, &acks, done).is_ok();
                let moved = cursors(&world);
                let count = acks
                    .iter()
                    .filter(|(stream, at)| {
                        let is_recreated = world.state().links[*stream].recreated_in == Some(fence.generation);
                        moved[*stream].1 == if is_recreated { 0 } else { *at }
                    })
                    .count();
                prop_assert!(!is_done || done || count == acks.len(), "{:?} {:?}", acks, moved);
                prop_assert!(
                    is_done
                        || moved
                            .iter()
                            .all(|(stream, now)| before[stream] == *now || before[stream].0 != now.0)
                );
                speaker = is_done.then_some(fence);
            }
            Step::Release(who) if !fences.is_empty() => drop(world.run(Action::Release(who.get(&fences).clone()))),
            Step::Deliver(who, is_done) if !fences.is_empty() => {
                let fence = who.get(&fences).clone();
                let delivery = if is_done { Delivery::Done } else { Delivery::Accepted };
                let deliver = Deliver {
                    fence: fence.clone(),
                    delivery: delivery.into(),
                    failure: String::new(),
                    status: None,
                };
                speaker = world.run(Action::Deliver(deliver)).is_ok().then_some(fence);
            }
            Step::Settle => world.settle(),
            Step::Acknowledge(..) | Step::Release(_) | Step::Deliver(..) => {}
        }
        if world.state().config.is_webhook() && world.state().wake.is_some() && !fences.contains(&world.fence()) {
            fences.push(world.fence());
        }
        prop_assert!(world.state().generation >= generation);
        prop_assert!(speaker.is_none_or(|fence| fence == was), "a worker of before was heard");
        for (stream, (life, at)) in cursors(&world) {
            let (old_life, old_at) = before.get(&stream).copied().unwrap_or_default();
            prop_assert!(life > old_life || at >= old_at, "the cursor of {} went back", stream);
            prop_assert!(
                at <= world.state().links[&stream].seen.tail,
                "nobody saw that much of {}",
                stream
            );
        }
    }
    // Whatever is pending has a wake, once the leader has done its duties.
    world.now += 100_000;
    world.settle();
    let is_behind = |stream: &&str| {
        let (seen, link) = (world.streams.get(*stream), &world.state().links[*stream]);
        seen.is_some_and(|seen| {
            seen.exists() && (seen.incarnation != link.seen.incarnation || seen.tail > link.position())
        })
    };
    prop_assert!(world.state().wake.is_some() || !STREAMS.iter().any(is_behind));
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn pull_wakes_keep_invariants(steps in prop::collection::vec(step(), 1..60)) {
        run(World::with(pull(&STREAMS)), steps.clone())?;
        run(World::with(pull(&STREAMS)).upgraded(), steps)?;
    }

    #[test]
    fn webhook_wakes_keep_invariants(steps in prop::collection::vec(step(), 1..60)) {
        run(World::with(webhook(&STREAMS)), steps.clone())?;
        run(World::with(webhook(&STREAMS)).upgraded(), steps)?;
    }
}
