//! Follows the nodes' logs, and records their alarms.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::PathBuf;
use std::time::Duration;

use tokio::time::sleep;

use crate::check::reports_other_history;
use crate::cluster::Cluster;
use crate::history::{Alarm, Observation, Recorder};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A node that floods its log must not flood the history.
const ALARMS_PER_POLL: u32 = 3;

pub(super) struct Logs {
    recorder: Recorder,
    tails: Vec<Tail>,
    /// Whether a replica has reported a violated invariant.
    pub(super) has_violation: bool,
}

struct Tail {
    node: u32,
    path: PathBuf,
    /// The end of the last complete line that was read.
    position: u64,
    lines: u64,
}

impl Logs {
    pub(super) fn new(cluster: &Cluster, recorder: &Recorder) -> Self {
        let tails = cluster.nodes().iter().map(|node| Tail {
            node: node.id,
            path: node.log().to_owned(),
            position: 0,
            lines: 0,
        });
        Self {
            recorder: recorder.clone(),
            tails: tails.collect(),
            has_violation: false,
        }
    }

    /// Goes on where it is, for another history.
    pub(super) fn record_in(&mut self, recorder: &Recorder) {
        self.recorder = recorder.clone();
    }

    pub(super) async fn follow(&mut self) -> Infallible {
        loop {
            self.poll();
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Call this before the nodes are killed: the last ones may notice the end of the first.
    pub(super) fn finish(&mut self) {
        self.poll();
        for tail in &self.tails {
            let read = Observation::LogRead { lines: tail.lines };
            self.recorder.observe(tail.node, read);
        }
    }

    fn poll(&mut self) {
        for tail in &mut self.tails {
            // A spare node has no log before its first start.
            let text = tail.read().unwrap_or_default();
            let mut counts: BTreeMap<Alarm, u32> = BTreeMap::new();
            for line in text.lines() {
                tail.lines += 1;
                let Some(alarm) = Alarm::of(line) else { continue };
                self.has_violation |= alarm == Alarm::Violation;
                let count = counts.entry(alarm).or_default();
                *count += 1;
                if *count <= ALARMS_PER_POLL || reports_other_history(line) {
                    let line = line.to_owned();
                    self.recorder.observe(tail.node, Observation::Logged { alarm, line });
                }
            }
        }
    }
}

impl Tail {
    /// The complete lines since the last call.
    fn read(&mut self) -> io::Result<String> {
        let (mut file, mut bytes) = (File::open(&self.path)?, Vec::new());
        file.seek(SeekFrom::Start(self.position))?;
        file.read_to_end(&mut bytes)?;
        let end = bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1);
        self.position += end as u64;
        Ok(String::from_utf8_lossy(&bytes[..end]).into_owned())
    }
}
