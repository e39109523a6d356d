//! A subscription, and simulated streams for it.

use std::collections::BTreeMap;

use weir_subscription::{
    Ack, Acknowledge, Action, Change, Claim, Command, Config, Create, Fence, Notify, Now, Refusal, Response, Rules,
    StreamPosition, StreamPositions, Subscription,
};

/// Keeps one subscription as a store would.
pub(crate) struct World {
    pub(crate) subscription: Option<Subscription>,
    pub(crate) streams: BTreeMap<String, StreamPosition>,
    /// The streams that are watched, as they were when that was set.
    watches: BTreeMap<String, StreamPosition>,
    pub(crate) now: u64,
    draws: u64,
    pub(crate) rules: Rules,
}

pub(crate) fn pull(streams: &[&str]) -> Config {
    Config {
        wake_stream: Some("wakes".to_owned()),
        streams: streams.iter().map(|name| (*name).to_owned()).collect(),
        lease_ttl_ms: 1000,
        ..Config::default()
    }
}

pub(crate) fn webhook(streams: &[&str]) -> Config {
    Config {
        webhook_url: Some("https://example.org/".to_owned()),
        ..pull(streams)
    }
}

impl World {
    pub(crate) fn with(config: Config) -> Self {
        let mut world = Self {
            subscription: None,
            streams: BTreeMap::new(),
            watches: BTreeMap::new(),
            now: 0,
            draws: 0,
            rules: Rules::V4,
        };
        let seen = config.streams.iter().map(|_| StreamPosition::default()).collect();
        let create = Create {
            config,
            base_url: String::new(),
            seen,
            ..Create::default()
        };
        world.run(Action::Create(create)).unwrap();
        world
    }

    /// Continues under the newest rules.
    pub(crate) fn upgraded(mut self) -> Self {
        self.rules = Rules::V11;
        self
    }

    pub(crate) fn run(&mut self, action: Action) -> Result<Response, Refusal> {
        self.draws += 1;
        let command = Command {
            key: "s".to_owned(),
            draw: self.draws,
            second_draw: self.draws,
            action: Some(action),
        };
        let now = Now {
            steady: self.now,
            wall: self.now,
        };
        let (change, result) = Subscription::apply(self.subscription.clone(), command, now, self.rules);
        match change {
            Change::None => {}
            Change::Put(after) => self.subscription = Some(*after),
            Change::Remove => self.subscription = None,
        }
        result
    }

    pub(crate) fn state(&self) -> &Subscription {
        self.subscription.as_ref().unwrap()
    }

    /// Appends to a stream, which is re-created if it is gone.
    pub(crate) fn append(&mut self, stream: &str, bytes: u64) {
        let seen = self.streams.entry(stream.to_owned()).or_default();
        if !seen.exists() {
            *seen = StreamPosition {
                incarnation: seen.incarnation + 1,
                ..StreamPosition::default()
            };
        }
        seen.tail += bytes;
    }

    pub(crate) fn looked(&self) -> StreamPositions {
        let known = self.state().links.keys();
        let look = |stream: &String| (stream.clone(), self.streams.get(stream).cloned().unwrap_or_default());
        known.map(look).collect()
    }

    /// Notifies the subscription of watched streams that have changed.
    fn relay(&mut self) {
        for (stream, seen) in self.watches.clone() {
            let now = self.streams.get(&stream).cloned().unwrap_or_default();
            if seen.differs(&now) {
                let number = self.state().number;
                self.watches.remove(&stream);
                let change = Notify {
                    number,
                    stream,
                    seen: now,
                    is_match: false,
                };
                self.run(Action::Notify(change)).unwrap();
            }
        }
    }

    /// Does what leaders would until nothing is due but deliveries.
    pub(crate) fn settle(&mut self) {
        self.relay();
        while let Some(subscription) = &self.subscription {
            let duties = subscription.duties(self.now);
            let number = subscription.number;
            if duties.expires {
                self.run(Action::Expire(weir_subscription::Nothing {})).unwrap();
                continue;
            }
            if duties.watches.is_empty() {
                return;
            }
            let now = |stream: &String| self.streams.get(stream).cloned().unwrap_or_default();
            let (moved, set): (Vec<_>, Vec<_>) = duties
                .watches
                .into_iter()
                .partition(|(stream, seen)| seen.differs(&now(stream)));
            let watching = weir_subscription::Watching {
                number,
                moved: moved
                    .into_iter()
                    .map(|(stream, _)| (stream.clone(), now(&stream)))
                    .collect(),
                set: set.into_iter().collect(),
            };
            self.watches.extend(
                watching
                    .set
                    .pairs()
                    .map(|(stream, seen)| (stream.clone(), seen.clone())),
            );
            self.run(Action::Watching(watching)).unwrap();
        }
    }

    pub(crate) fn claim(&mut self, worker: &str) -> Result<Fence, Refusal> {
        let seen = self.looked();
        let worker = worker.to_owned();
        self.run(Action::Claim(Claim { worker, seen }))?;
        Ok(self.fence())
    }

    /// The fence of the current wake.
    pub(crate) fn fence(&self) -> Fence {
        let state = self.state();
        Fence {
            number: state.number,
            generation: state.generation,
            wake_id: state.wake.clone().unwrap_or_default().id,
        }
    }

    pub(crate) fn acknowledge(&mut self, fence: &Fence, acks: &[(&str, u64)], done: bool) -> Result<bool, Refusal> {
        let ack = |(stream, position): &(&str, u64)| Ack {
            stream: (*stream).to_owned(),
            position: *position,
        };
        let said = Acknowledge {
            fence: fence.clone(),
            acks: acks.iter().map(ack).collect(),
            done,
            seen: self.looked(),
            is_callback: self.state().config.is_webhook(),
        };
        match self.run(Action::Acknowledge(said))? {
            Response::NextWake(next) => Ok(next),
            other => panic!("{other:?}"),
        }
    }
}
