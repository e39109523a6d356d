//! The runs of a node's process, by which it judges what others have seen of it.
//!
//! A frame's number alone would not do: a node that went back writes frames with the same numbers again.

use serde::{Deserialize, Serialize};
use weir_proto::peer::JournalPosition;
use weir_protocol::Timestamp;

/// How many runs a node remembers.
const MAX_RUNS: usize = 64;

/// The id of a run that begins at this time. Its lower bits are random.
pub(crate) fn run_id(now: Timestamp, random: u64) -> u64 {
    const RANDOM_BITS: u32 = 20;
    (now.as_millis() << RANDOM_BITS) | (random >> (u64::BITS - RANDOM_BITS))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Run {
    id: u64,
    /// The last frame of the journal when it began.
    from: u64,
}

/// The latest runs, the oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Runs(Vec<Run>);

impl Runs {
    /// These runs, and one that begins after this frame.
    pub(super) fn and(&self, id: u64, from: u64) -> Self {
        let mut runs = self.0.clone();
        runs.push(Run { id, from });
        runs.drain(..runs.len().saturating_sub(MAX_RUNS));
        Self(runs)
    }

    /// The id of the latest run.
    pub(super) fn current(&self) -> Option<u64> {
        self.0.last().map(|run| run.id)
    }

    /// The last frame that the node has of what it wrote up to the run in which it was `seen`. `synced` is its last frame now.
    /// It went back if that is less than was seen.
    pub(super) fn kept_until(&self, seen: &JournalPosition, synced: u64) -> u64 {
        let next = match self.0.iter().rposition(|run| run.id == seen.run) {
            Some(known) => self.0.get(known + 1),
            // Either it is older than all that are remembered, or the node has lost it.
            None => self.0.first(),
        };
        next.map_or(synced, |next| next.from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_went_back_if_it_lacks_a_frame_of_the_seen_run() {
        let runs = Runs::default().and(11, 100).and(12, 200).and(13, 250);
        for (run, frame, went_back) in [
            (13, 400, false),
            // A virtual machine was put back with its memory.
            (13, 401, true),
            (12, 250, false),
            (11, 120, false),
            // The snapshot is from within run 12, and the node has overtaken what it had written then.
            (12, 251, true),
            // The snapshot is from before this run.
            (99, 260, true),
            // This one is only forgotten.
            (10, 100, false),
        ] {
            let seen = JournalPosition { run, frame, history: 0 };
            assert_eq!(runs.kept_until(&seen, 400) < frame, went_back, "{run} {frame}");
        }
    }

    #[test]
    fn forgotten_runs_raise_no_alarm() {
        let runs = (1..=200).fold(Runs::default(), |runs, id| runs.and(id, id * 10));
        assert_eq!(runs.0.len(), MAX_RUNS);
        for run in 1..200 {
            let frame = run * 10 + 10;
            assert!(runs.kept_until(&JournalPosition { run, frame, history: 0 }, 5000) >= frame);
        }
    }
}
