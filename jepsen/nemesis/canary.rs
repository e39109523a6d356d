//! A stream with known content that only a nemesis uses. Damage to its bytes cannot miss, so the cluster must notice it.

use std::time::Duration;

use bytes::Bytes;
use http::Method;
use serde_json::Value;

use super::stage::Stage;
use crate::cluster::plain;
use crate::history::{Observation, Reading};

/// Time limit for a stream to be created, tiered or read, on a busy machine.
const LIMIT: Duration = Duration::from_secs(60);

/// Long enough for an election.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(2);

const SMALL_BYTES: usize = 1 << 10;

/// Enough streams for most groups to get one.
const CREATED: usize = 12;

/// How many of the workload's streams are compared.
const ADOPTED: usize = 30;

pub(super) struct Canary {
    pub(super) stream: String,
    content: Bytes,
}

impl Canary {
    fn draw(stage: &mut Stage, bytes: usize) -> Self {
        let number = stage.rng.u32(..);
        let (stream, mut rng) = (format!("canary/{number:08x}"), fastrand::Rng::with_seed(number.into()));
        // Noise is stored without compression, so it can be found in objects.
        let content = Bytes::from_iter(std::iter::repeat_with(|| rng.u8(..128)).take(bytes));
        Self { stream, content }
    }

    async fn put(&self, stage: &Stage, id: u32) -> bool {
        let node = stage.cluster.node(id);
        let response = plain::send(node, Method::PUT, &self.stream, &[], self.content.clone()).await;
        response.is_ok_and(|response| response.head.status.is_success())
    }

    /// Creates one through a node. `None` if that keeps failing.
    pub(super) async fn create(stage: &mut Stage, id: u32, bytes: usize) -> Option<Self> {
        let canary = Self::draw(stage, bytes);
        let is_created = stage.until(LIMIT, async || canary.put(stage, id).await).await;
        is_created.then_some(canary)
    }

    /// Makes one short attempt to create a small one, in a cluster that may refuse.
    pub(super) async fn try_create(stage: &mut Stage, id: u32) -> Option<Self> {
        let canary = Self::draw(stage, SMALL_BYTES);
        let is_created = tokio::time::timeout(ATTEMPT_LIMIT, canary.put(stage, id)).await;
        (is_created == Ok(true)).then_some(canary)
    }

    /// New ones and some of `streams`, once all replicas have them.
    pub(super) async fn on_all_replicas(stage: &mut Stage, streams: &[String]) -> Vec<Self> {
        let mut canaries = Self::adopt_some(stage, 1, streams).await;
        for _ in 0..CREATED {
            canaries.extend(Self::create(stage, 1, SMALL_BYTES).await);
        }
        super::operator::wait_level(stage).await;
        canaries
    }

    /// Takes the first few of `streams` that [`Self::adopt`] takes.
    pub(super) async fn adopt_some(stage: &Stage, id: u32, streams: &[String]) -> Vec<Self> {
        let mut canaries = Vec::new();
        for stream in streams {
            if canaries.len() < ADOPTED {
                canaries.extend(Self::adopt(stage, id, stream).await);
            }
        }
        canaries
    }

    /// Takes an existing stream with its present content, unless limits or an expiry may shorten it.
    async fn adopt(stage: &Stage, id: u32, stream: &str) -> Option<Self> {
        let node = stage.cluster.node(id);
        let head = plain::send(node, Method::HEAD, stream, &[], Bytes::new())
            .await
            .ok()?
            .head;
        let limits = [
            "weir-retain-bytes",
            "weir-retain-seconds",
            "stream-ttl",
            "stream-expires-at",
        ];
        if limits.iter().any(|name| head.headers.contains_key(*name)) {
            return None;
        }
        Some(Self {
            stream: stream.to_owned(),
            content: plain::read(node, stream).await.ok()?.start.into(),
        })
    }

    /// Where the middle of a created canary is in a file or an object.
    pub(super) fn find_in(&self, bytes: &[u8]) -> Option<usize> {
        let middle = &self.content[self.content.len() / 2..][..64];
        memchr::memmem::find(bytes, middle)
    }

    /// Waits until all its bytes are in the cold tier.
    pub(super) async fn wait_tiered(&self, stage: &Stage, id: u32) -> bool {
        let path = format!("/v1/usage?prefix={}", self.stream);
        let is_tiered = async || {
            let usage = stage.cluster.admin(id).get::<Value>(&path).await;
            usage.is_ok_and(|usage| usage["tiered_bytes"] == self.content.len())
        };
        stage.until(LIMIT, is_tiered).await
    }

    /// Reads it through a node, and records the result. Returns whether that was conclusive within the time limit.
    pub(super) async fn observe(&self, stage: &Stage, id: u32, is_stored: bool) -> bool {
        let mut reading = Reading::Whole;
        let is_conclusive = async || {
            reading = self.read(stage, id).await;
            match reading {
                Reading::Whole | Reading::Wrong => true,
                Reading::Damaged => !is_stored,
                Reading::Failed(_) => false,
            }
        };
        let is_conclusive = stage.until(LIMIT, is_conclusive).await;
        let read = Observation::Read {
            stream: self.stream.clone(),
            is_stored,
            reading,
        };
        stage.observe(id, read);
        is_conclusive
    }

    /// Observes each. Stops at the first that stays unreadable, as each takes a whole time limit.
    pub(super) async fn observe_all(stage: &Stage, id: u32, canaries: &[Self]) -> bool {
        for canary in canaries {
            if !canary.observe(stage, id, true).await {
                return false;
            }
        }
        true
    }

    /// Observes them after a recovery, and returns them. If a loss was reported, leaves out those that are gone, and the forks
    /// that have lost their sources.
    pub(super) async fn observe_existing(stage: &Stage, id: u32, canaries: Vec<Self>, may_be_lost: bool) -> Vec<Self> {
        let mut existing = Vec::new();
        for canary in canaries {
            if !(may_be_lost && canary.is_lost(stage, id).await) {
                existing.push(canary);
            }
        }
        Self::observe_all(stage, id, &existing).await;
        existing
    }

    async fn is_lost(&self, stage: &Stage, id: u32) -> bool {
        let mut is_lost = false;
        let is_known = async || {
            is_lost = match plain::read(stage.cluster.node(id), &self.stream).await {
                Ok(read) => read.start.len() < self.content.len() && self.content.ends_with(&read.start),
                Err(failure) if failure.starts_with("404") => true,
                Err(_) => return false,
            };
            true
        };
        stage.until(LIMIT, is_known).await;
        is_lost
    }

    async fn read(&self, stage: &Stage, id: u32) -> Reading {
        match plain::read(stage.cluster.node(id), &self.stream).await {
            Err(failure) => Reading::Failed(failure),
            Ok(read) => match &read.end {
                None if read.start == self.content => Reading::Whole,
                Some(end) if self.content.starts_with(&read.start) && self.content.ends_with(end) => Reading::Damaged,
                _ => Reading::Wrong,
            },
        }
    }

    /// Frees its space. A failure does no harm.
    pub(super) async fn delete(&self, stage: &Stage, id: u32) {
        let _ = plain::send(stage.cluster.node(id), Method::DELETE, &self.stream, &[], Bytes::new()).await;
    }
}
