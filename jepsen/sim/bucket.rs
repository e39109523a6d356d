//! The cold tier's bucket. It fails, delays, acts without saying so, and says so without acting.
//!
//! A request takes effect at a time of its own, whatever becomes of its sender.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use parking_lot::Mutex;
use weir_bucket::{Bucket, BucketError};

use crate::rng::Rng;
use crate::trace;

/// A step of the tier's work that the bucket sees.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// An upload has begun.
    Sending,
    /// It has ended, and the verification follows.
    Stored,
    /// An object was read back, and its publication follows.
    Verified,
    /// Blocks were read: for a client, or to repack or recall them.
    Read,
    /// A delete has begun.
    Deleting,
    /// It has ended, and the index forgets the object next.
    Deleted,
    /// Objects were listed, and orphans are fenced and deleted next.
    Listed,
}

/// Whether a key is in a group's folder. Folder 0 has the marker, and the checks of the nodes' access.
pub(crate) fn has_payload(key: &str) -> bool {
    key.split('/').nth(1) != Some("0")
}

/// The bucket's objects, and its requests in flight.
pub struct Objects {
    /// What is stored now.
    pub stored: BTreeMap<String, Bytes>,
    /// Puts and deletes, by the time of their effect and their number.
    pending: BTreeMap<(u64, u64), (String, Option<Bytes>)>,
    /// The steps of the last millisecond, with their nodes.
    pub steps: Vec<(usize, Step)>,
    /// The percentage of requests that go wrong.
    pub trouble: u64,
    /// How often each kind of trouble has happened.
    pub counts: BTreeMap<&'static str, u64>,
    /// Whether any request had the fate [`Fate::Wrong`].
    pub(crate) has_lied: bool,
    rng: Rng,
    now_ms: u64,
    requests: u64,
}

/// What happens to a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Done,
    Refused,
    /// It fails, and takes effect later.
    Unconfirmed,
    /// A put succeeds without an effect, and a get returns other bytes.
    Wrong,
}

impl Objects {
    /// An empty bucket.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            stored: BTreeMap::new(),
            pending: BTreeMap::new(),
            steps: Vec::new(),
            trouble: 0,
            counts: BTreeMap::new(),
            has_lied: false,
            rng: Rng::of(seed, "bucket"),
            now_ms: 0,
            requests: 0,
        }
    }

    /// Applies the requests that are due.
    pub fn advance(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
        while let Some(entry) = self.pending.first_entry().filter(|entry| entry.key().0 <= now_ms) {
            let (key, data) = entry.remove();
            trace::line(&format!("bucket: {key} has {:?} bytes", data.as_ref().map(Bytes::len)));
            match data {
                Some(data) => self.stored.insert(key, data),
                None => self.stored.remove(&key),
            };
        }
    }

    /// Returns the request's fate, and how many milliseconds it takes.
    fn draw(&mut self) -> (Fate, u64) {
        let usual_ms = self.rng.between(2, 40);
        if !self.rng.chance(self.trouble) {
            return (Fate::Done, usual_ms);
        }
        let slow_ms = self.rng.between(200, 2500);
        let (name, fate, delay_ms) = *self.rng.pick(&[
            ("bucket-refuses", Fate::Refused, usual_ms),
            ("bucket-delays", Fate::Done, slow_ms),
            ("bucket-acts-silently", Fate::Unconfirmed, usual_ms),
            ("bucket-lies", Fate::Wrong, usual_ms),
        ]);
        *self.counts.entry(name).or_default() += 1;
        self.has_lied |= fate == Fate::Wrong;
        (fate, delay_ms)
    }
}

/// One node's access to the bucket.
#[derive(Clone)]
pub struct SimBucket {
    /// The bucket.
    pub objects: Arc<Mutex<Objects>>,
    /// The node's number.
    pub node: usize,
}

impl SimBucket {
    /// The checks of a node's access have no steps to die in.
    fn note(&self, key: &str, step: Step) {
        if has_payload(key) {
            self.objects.lock().steps.push((self.node, step));
        }
    }

    async fn respond(fate: Fate, delay_ms: u64) -> Result<(), BucketError> {
        tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        match fate {
            Fate::Done | Fate::Wrong => Ok(()),
            Fate::Refused | Fate::Unconfirmed => Err(BucketError::Failed("a simulated failure".to_owned())),
        }
    }

    async fn change(&self, key: &str, data: Option<Bytes>, (begun, ended): (Step, Step)) -> Result<(), BucketError> {
        self.note(key, begun);
        let (fate, delay_ms) = {
            let objects = &mut *self.objects.lock();
            let (fate, delay_ms) = objects.draw();
            let after_ms = match fate {
                Fate::Done => Some(objects.rng.below(delay_ms)),
                Fate::Unconfirmed => Some(objects.rng.below(1500)),
                Fate::Refused | Fate::Wrong => None,
            };
            objects.requests += 1;
            let due = after_ms.map(|after_ms| (objects.now_ms + after_ms, objects.requests));
            objects.pending.extend(due.map(|due| (due, (key.to_owned(), data))));
            (fate, delay_ms)
        };
        Self::respond(fate, delay_ms).await?;
        self.note(key, ended);
        Ok(())
    }
}

#[async_trait]
impl Bucket for SimBucket {
    fn url(&self) -> String {
        "s3://simulated".to_owned()
    }

    async fn put(&self, key: &str, data: Bytes) -> Result<(), BucketError> {
        self.change(key, Some(data), (Step::Sending, Step::Stored)).await
    }

    async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, BucketError> {
        let (fate, delay_ms) = self.objects.lock().draw();
        Self::respond(fate, delay_ms).await?;
        let object = self
            .objects
            .lock()
            .stored
            .get(key)
            .cloned()
            .ok_or(BucketError::Missing)?;
        self.note(
            key,
            if range.start == 0 && range.end > 1 {
                Step::Verified
            } else {
                Step::Read
            },
        );
        let mut data = object.slice(range.start as usize..range.end as usize).to_vec();
        if let Some(last) = data.last_mut().filter(|_| fate == Fate::Wrong) {
            *last ^= 1;
        }
        Ok(data.into())
    }

    async fn delete(&self, key: &str) -> Result<(), BucketError> {
        self.change(key, None, (Step::Deleting, Step::Deleted)).await
    }

    fn list(&self, folder: &str) -> BoxStream<'static, Result<String, BucketError>> {
        let (bucket, prefix) = (self.clone(), format!("{folder}/"));
        let page = async move {
            let (fate, delay_ms) = bucket.objects.lock().draw();
            // Read before the delay, so that the listing is out of date when it arrives.
            let keys: Vec<String> = bucket.objects.lock().stored.keys().cloned().collect();
            let listed = Self::respond(fate, delay_ms).await;
            bucket.note(&prefix, Step::Listed);
            let keys = keys.iter().filter_map(|key| key.strip_prefix(&prefix));
            stream::iter(listed.map_or_else(
                |error| vec![Err(error)],
                |()| keys.map(|key| Ok(key.to_owned())).collect(),
            ))
        };
        stream::once(page).flatten().boxed()
    }
}
