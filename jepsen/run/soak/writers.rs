//! Streams that close themselves. Each is written for a while, and then left alone. None may close early, and all must close.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, StatusCode};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::finished::LIMIT;
use crate::cluster::{Cluster, plain};
use crate::history::Observation;
use crate::nemesis::Stage;

const TIMEOUT: Duration = Duration::from_secs(4);
const PAUSE: Duration = Duration::from_millis(700);
const WRITES_PER_STREAM: u32 = 10;

#[derive(Default)]
pub(super) struct Writers {
    created: Vec<String>,
    closed_early: Vec<String>,
}

impl Writers {
    /// Writes one stream after the other until the round has `ended`.
    pub(super) async fn run(cluster: &Cluster, root: &str, ended: &watch::Receiver<bool>) -> Self {
        let mut writers = Self::default();
        for number in 0.. {
            if *ended.borrow() {
                break;
            }
            writers.write(cluster, format!("{root}abandoned/{number}")).await;
            sleep(PAUSE).await;
        }
        writers
    }

    async fn write(&mut self, cluster: &Cluster, stream: String) {
        let mut nodes = (1..=cluster.size()).cycle().skip(self.created.len());
        let mut send = async |method, headers: &[(&str, &str)], body| {
            let node = cluster.node(nodes.next()?);
            let response = plain::send(node, method, &stream, headers, Bytes::from_static(body)).await;
            Some(response.ok()?.head.status)
        };
        // When the last acknowledged write was sent. The timeout cannot have begun earlier.
        let mut renewed_at = Instant::now();
        let seconds = TIMEOUT.as_secs().to_string();
        if send(Method::PUT, &[("weir-writer-timeout", &seconds)], b"").await != Some(StatusCode::CREATED) {
            return;
        }
        for number in 0..WRITES_PER_STREAM {
            sleep(PAUSE).await;
            let sent_at = Instant::now();
            let status = match number % 4 {
                0 => send(Method::POST, &[], b"token").await,
                _ => send(Method::POST, &[("weir-keep-alive", "true")], b"").await,
            };
            match status {
                Some(StatusCode::NO_CONTENT) => renewed_at = sent_at,
                Some(StatusCode::CONFLICT) if renewed_at.elapsed() < TIMEOUT => self.closed_early.push(stream.clone()),
                _ => {}
            }
        }
        self.created.push(stream);
    }

    /// Judges the streams in a healed cluster.
    pub(super) async fn check(mut self, stage: &Stage) {
        let count = self.created.len();
        let all_are_abandoned = async || {
            while let Some(stream) = self.created.last() {
                let response = plain::send(stage.cluster.node(1), Method::HEAD, stream, &[], Bytes::new()).await;
                if !response.is_ok_and(|response| response.head.headers.contains_key("weir-abandoned")) {
                    return false;
                }
                self.created.pop();
            }
            true
        };
        let have_closed = stage.until(LIMIT, all_are_abandoned).await;
        let observation = Observation::Command {
            command: format!("HEAD of {count} streams with a writer timeout"),
            passed: count > 0 && have_closed && self.closed_early.is_empty(),
            said: format!("open: {:?}; closed early: {:?}", self.created.last(), self.closed_early),
        };
        stage.observe(1, observation);
    }
}
