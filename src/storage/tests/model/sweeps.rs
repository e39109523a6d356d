//! What a group's leader does for retention. Any other steps can come between planning a sweep and applying it.

use weir_protocol::{Lifetime, StreamName, Timestamp, Window};
use weir_storage::command::Command;
use weir_storage::features::retention::{self, Limits, Sweep};

use super::Run;
use super::world::{Life, Stream};
use crate::support::{BEGIN, offset};

/// A small excess over a size limit goes after about 15 s.
const SETTLE_SECONDS: u64 = 16;

/// No stream has expired at this time, so HEAD shows all but tombstones.
const LONG_AGO: Timestamp = Timestamp::from_millis(BEGIN.as_millis() - 3_600_000);

impl Run {
    pub(super) fn plan_sweeps(&mut self) {
        let due = retention::due(&**self.store.storage(), self.store.now, usize::MAX).unwrap();
        let plan = |name: &StreamName| {
            let stream = &self.world.streams[name];
            let target = Limits::from(self.world.limits(name)).size_target(offset(stream.tail()));
            Sweep {
                stream: name.to_string(),
                stream_id: stream.id,
                target,
                boundary: stream.boundary(target),
            }
        };
        self.sweeps = due.iter().map(plan).collect();
    }

    /// Applies the planned sweeps. They may drop only what the limits allow now.
    pub(super) fn sweep(&mut self) {
        self.apply(retention::Command {
            sweeps: self.sweeps.clone(),
            ..retention::Command::default()
        });
        for (name, window) in self.windows() {
            let allowed = *self.world.earliest_bounds(&name, self.store.now.as_millis()).end();
            let stream = self.world.streams.get_mut(&name).unwrap();
            let (before, earliest) = (stream.kept.earliest, window.earliest.position());
            assert!(
                (before..=allowed).contains(&earliest),
                "{name} begins at {earliest}, not in {before}..={allowed}"
            );
            assert!(
                earliest == before || earliest == stream.boundary(earliest),
                "{name} begins inside a message"
            );
            stream.kept.earliest = earliest;
        }
    }

    /// Does all work that the store asks for. Afterwards, no stream has an excess.
    pub(super) fn settle(&mut self) {
        while retention::has_scans(&**self.store.storage()).unwrap() {
            self.apply(retention::Command {
                scan: 3,
                ..retention::Command::default()
            });
        }
        self.store.pass_seconds(SETTLE_SECONDS);
        self.plan_sweeps();
        self.sweep();
        assert_eq!(retention::due(&**self.store.storage(), self.store.now, 1).unwrap(), []);
        for (name, window) in self.windows() {
            let bounds = self.world.earliest_bounds(&name, self.store.now.as_millis());
            assert!(
                bounds.contains(&window.earliest.position()),
                "{name} has {window:?}, not {bounds:?}"
            );
            assert_eq!(window.retention, self.world.limits(&name), "{name}");
        }
        self.world.compare_usage(&**self.store.storage(), self.store.at());
    }

    /// Applies one command to the store and to the model.
    pub(super) fn apply(&mut self, op: impl Into<Command>) {
        let op = op.into();
        let reply = self.world.apply(self.store.at(), &op);
        assert_eq!(self.store.apply(vec![op]).replies, [reply]);
        self.follow_holds();
    }

    /// A change of policy reaches a stream at some time before the scans are done.
    fn follow_holds(&mut self) {
        let storage = &**self.store.storage();
        let is_scanning = retention::has_scans(storage).unwrap();
        let mortal = |stream: &Stream| stream.life == Life::Live && stream.lifetime != Lifetime::Forever;
        let streams = self.world.streams.iter().filter(|(_, stream)| mortal(stream));
        for name in Vec::from_iter(streams.map(|(name, _)| name.clone())) {
            let is_held = storage.head(&name, LONG_AGO.into()).unwrap().expires_at.is_none();
            let is_wanted = self.world.retains_all(&name);
            let stream = self.world.streams.get_mut(&name).unwrap();
            if stream.kept.is_held != is_held {
                stream.renew(self.store.at());
            }
            let kept = &mut stream.kept;
            assert!(
                is_held == is_wanted || (is_scanning && is_held == kept.is_held),
                "{name}"
            );
            kept.is_held = is_held;
        }
    }

    fn windows(&self) -> Vec<(StreamName, Window)> {
        let live = self
            .world
            .streams
            .iter()
            .filter(|(_, stream)| stream.life == Life::Live);
        let window = |name| self.store.storage().head(name, LONG_AGO.into()).unwrap().window;
        live.map(|(name, _)| (name.clone(), window(name))).collect()
    }
}
