//! A stream that one producer writes for the whole soak, with a size limit and snapshots. Its messages are large enough to fill
//! pages and objects, and each follows from its number.

use std::time::Duration;

use bytes::Bytes;
use http::Method;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::finished::{LIMIT, State};
use crate::cluster::node::Node;
use crate::cluster::{Cluster, plain};
use crate::nemesis::Stage;

const MESSAGE_BYTES: u64 = 20_000;
const RETAINED_MESSAGES: u64 = 100;
const MESSAGES_PER_SNAPSHOT: u64 = 30;
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(super) struct Keeper {
    id: u64,
    acknowledged: u64,
    /// The same, or one more while an outcome is unknown.
    sent: u64,
}

/// Text that no compression shortens.
pub(super) fn noise(seed: u64, bytes: u64) -> impl Iterator<Item = u8> {
    let mut rng = fastrand::Rng::with_seed(seed);
    (0..bytes).map(move |_| rng.u8(..128))
}

impl Keeper {
    pub(super) fn new(id: u64) -> Self {
        Self {
            id,
            acknowledged: 0,
            sent: 0,
        }
    }

    fn stream(&self) -> String {
        format!("kept/{}", self.id)
    }

    fn message(&self, number: u64) -> impl Iterator<Item = u8> + use<> {
        noise((self.id + 1) << 32 | number, MESSAGE_BYTES)
    }

    /// Writes until the round has `ended`, and for a while longer if the last outcome is unknown.
    pub(super) async fn write(&mut self, cluster: &Cluster, ended: &watch::Receiver<bool>) {
        let mut running_at = Instant::now();
        for node in (1..=cluster.size()).cycle() {
            if !*ended.borrow() {
                running_at = Instant::now();
            } else if self.sent == self.acknowledged || running_at.elapsed() > LIMIT {
                return;
            }
            self.sent = self.acknowledged + 1;
            self.acknowledged += u64::from(self.append(cluster.node(node)).await);
            sleep(PAUSE).await;
        }
    }

    async fn append(&self, node: &Node) -> bool {
        let (stream, number) = (self.stream(), self.acknowledged);
        if number == 0 {
            let limit = (RETAINED_MESSAGES * MESSAGE_BYTES).to_string();
            // If it fails, so does the append.
            let _ = plain::send(
                node,
                Method::PUT,
                &stream,
                &[("weir-retain-bytes", &limit)],
                Bytes::new(),
            )
            .await;
        }
        let seq = number.to_string();
        let mut headers = vec![
            ("producer-id", "keeper"),
            ("producer-epoch", "0"),
            ("producer-seq", &seq),
        ];
        headers.extend(
            number
                .is_multiple_of(MESSAGES_PER_SNAPSHOT)
                .then_some(("weir-snapshot", "true")),
        );
        let response = plain::send(node, Method::POST, &stream, &headers, self.message(number).collect()).await;
        response.is_ok_and(|response| response.head.status.is_success())
    }

    pub(super) fn has_grown_since(&self, earlier: &Self) -> bool {
        self.acknowledged > earlier.acknowledged
    }

    /// The node must have the stream as it was at some time since `earliest`.
    pub(super) async fn check(&self, stage: &Stage, node: &Node, earliest: &Self) {
        let is_right = |state: Option<&State>| {
            let Some(state) = state else {
                return earliest.acknowledged == 0;
            };
            let (count, kept) = (state.tail / MESSAGE_BYTES, state.content.len() as u64 / MESSAGE_BYTES);
            let snapshot = count
                .checked_sub(1)
                .map(|last| (last - last % MESSAGES_PER_SNAPSHOT) * MESSAGE_BYTES);
            let expected = (count.saturating_sub(kept)..count).flat_map(|number| self.message(number));
            (earliest.acknowledged..=self.sent).contains(&count)
                && (count.min(RETAINED_MESSAGES)..=2 * RETAINED_MESSAGES).contains(&kept)
                && state.snapshot == snapshot
                && expected.eq(state.content.iter().copied())
        };
        State::check(stage, node, &self.stream(), is_right).await;
    }
}
