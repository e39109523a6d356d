//! Requests to the bucket: their keys, time limits and counters, and what is wrong.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use weir_bucket::{Bucket, BucketError};
use weir_proto::control as pb;
use weir_storage::tier::{Block, Extent, Object, ObjectId};

use crate::blocking::by_size;

/// The time limit of one request with its retries. A whole object needs 140 KiB/s.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a missing or damaged object is reported after it was last needed.
const DAMAGE_REPORTED: Duration = Duration::from_secs(600);

/// How many keys S3 lists per request.
const KEYS_PER_PAGE: u64 = 1000;

/// The folder of a group's objects.
pub(crate) fn folder(cluster: &str, group: u64) -> String {
    format!("{cluster}/{group}")
}

pub(crate) struct Client {
    bucket: Option<Arc<dyn Bucket>>,
    cluster: String,
    health: Mutex<Health>,
    /// Signalled when a request fails.
    pub(super) failed: Notify,
}

#[derive(Default)]
struct Health {
    traffic: pb::TierTraffic,
    /// The last failure, until a check of the bucket passes.
    outage: Option<String>,
    /// The key of an object that is missing or damaged, a description, and when it was needed.
    damage: Option<(String, String, Instant)>,
}

impl Client {
    pub(super) fn new(bucket: Option<Arc<dyn Bucket>>, cluster: String) -> Self {
        Self {
            bucket,
            cluster,
            health: Mutex::default(),
            failed: Notify::new(),
        }
    }

    pub(super) fn traffic(&self) -> pb::TierTraffic {
        self.health.lock().traffic
    }

    /// What operators should know.
    pub(super) fn problem(&self) -> Option<String> {
        let health = self.health.lock();
        let damage = health.damage.as_ref().filter(|(.., at)| at.elapsed() < DAMAGE_REPORTED);
        health
            .outage
            .clone()
            .or_else(|| damage.map(|(_, text, _)| text.clone()))
    }

    /// Whether a request has failed since the last check, other than for one object.
    pub(super) fn is_down(&self) -> bool {
        self.health.lock().outage.is_some()
    }

    pub(crate) fn key(&self, group: u64, id: ObjectId) -> String {
        format!("{}/{id}", folder(&self.cluster, group))
    }

    fn bucket(&self) -> Result<&dyn Bucket, BucketError> {
        self.bucket.as_deref().ok_or_else(|| {
            let cause = "streams are in object storage, but this node has no tier_url";
            self.note_outage(cause.to_owned());
            BucketError::Invalid(cause.to_owned())
        })
    }

    pub(super) fn note_outage(&self, text: String) {
        let mut health = self.health.lock();
        health.traffic.failures += 1;
        if health.outage.is_none() {
            tracing::error!(cause = text, "the cold tier's bucket cannot be used");
        }
        health.outage = Some(text);
        self.failed.notify_one();
    }

    fn note_damage(&self, key: &str, what: &str) -> BucketError {
        let url = self.bucket.as_ref().map(|bucket| bucket.url()).unwrap_or_default();
        let text = format!("{url}/{key} {what}");
        let mut health = self.health.lock();
        health.traffic.failures += 1;
        if health.damage.as_ref().is_none_or(|(known, ..)| known != key) {
            tracing::error!(cause = text, "an object of the cold tier cannot be read");
        }
        health.damage = Some((key.to_owned(), text.clone(), Instant::now()));
        BucketError::Failed(text)
    }

    fn note_intact(&self, key: &str) {
        self.health.lock().damage.take_if(|(known, ..)| known == key);
    }

    async fn request<T>(
        &self,
        action: &str,
        request: impl Future<Output = Result<T, BucketError>>,
    ) -> Result<T, BucketError> {
        let late = || Err(BucketError::Failed(format!("no response within {REQUEST_TIMEOUT:?}")));
        let result = timeout(REQUEST_TIMEOUT, request).await.unwrap_or_else(|_| late());
        if let Some(error) = result.as_ref().err().filter(|error| **error != BucketError::Missing) {
            self.note_outage(format!("cannot {action} {}: {error}", self.bucket()?.url()));
        }
        result
    }

    async fn put_key(&self, key: &str, data: Bytes) -> Result<(), BucketError> {
        let (bucket, bytes) = (self.bucket()?, data.len() as u64);
        self.health.lock().traffic.puts += 1;
        self.request("write to", bucket.put(key, data)).await?;
        self.health.lock().traffic.uploaded_bytes += bytes;
        Ok(())
    }

    async fn get_key(&self, key: &str, range: Range<u64>) -> Result<Bytes, BucketError> {
        let bucket = self.bucket()?;
        self.health.lock().traffic.gets += 1;
        let data = self.request("read from", bucket.get(key, range)).await;
        let data = data.map_err(|error| match error {
            BucketError::Missing => self.note_damage(key, "is missing: is tier_url the one that the cluster wrote to?"),
            error => error,
        })?;
        self.health.lock().traffic.downloaded_bytes += data.len() as u64;
        Ok(data)
    }

    async fn delete_key(&self, key: &str) -> Result<(), BucketError> {
        let bucket = self.bucket()?;
        self.health.lock().traffic.deletes += 1;
        self.request("delete from", bucket.delete(key)).await
    }

    pub(super) async fn put(&self, group: u64, id: ObjectId, data: Bytes) -> Result<(), BucketError> {
        self.put_key(&self.key(group, id), data).await
    }

    /// Reads and verifies a whole object.
    pub(crate) async fn get(&self, group: u64, object: Object) -> Result<Bytes, BucketError> {
        let key = self.key(group, object.id);
        let data = self.get_key(&key, 0..object.bytes).await?;
        let verified = by_size(data.len(), move || object.matches(&data).then_some(data)).await;
        verified
            .ok()
            .flatten()
            .ok_or_else(|| self.note_damage(&key, "is damaged"))
    }

    /// Fails unless the bucket has this object.
    pub(super) async fn find(&self, group: u64, id: ObjectId) -> Result<(), BucketError> {
        self.get_key(&self.key(group, id), 0..1).await.map(drop)
    }

    /// Reads and verifies extents of one object, given in its order, with one request.
    pub(super) async fn get_blocks(&self, group: u64, extents: &[Extent]) -> Result<Vec<Block>, BucketError> {
        let Some((first, last)) = extents.first().zip(extents.last()) else {
            return Ok(Vec::new());
        };
        let (key, base, extents) = (self.key(group, first.object), first.offset, extents.to_vec());
        let data = self.get_key(&key, base..last.range().end).await?;
        let decoded = by_size(data.len(), move || {
            let decode = |extent: &Extent| {
                let Range { start, end } = extent.range();
                let block = data.get((start - base) as usize..(end - base) as usize)?;
                // A slice would keep its neighbours in memory for as long as it is cached.
                let block = if extents.len() == 1 {
                    data.clone()
                } else {
                    Bytes::copy_from_slice(block)
                };
                Block::decode(extent, block)
            };
            extents.iter().map(decode).collect::<Option<Vec<_>>>()
        });
        let blocks = decoded
            .await
            .ok()
            .flatten()
            .ok_or_else(|| self.note_damage(&key, "is damaged"))?;
        self.note_intact(&key);
        Ok(blocks)
    }

    pub(super) async fn delete(&self, group: u64, id: ObjectId) -> Result<(), BucketError> {
        self.delete_key(&self.key(group, id)).await
    }

    /// Begins to list a group's objects.
    pub(super) fn list(&self, group: u64) -> Result<Listing<'_>, BucketError> {
        Ok(Listing {
            client: self,
            keys: self.bucket()?.list(&folder(&self.cluster, group)),
            seen: 0,
        })
    }

    /// Tries each kind of request that the tier needs. The object lies in the folder of the meta group, which has no others.
    pub(super) async fn check(&self, node: u64) -> Result<(), BucketError> {
        let (id, data) = (ObjectId { epoch: 0, random: node }, Bytes::from_static(b"weir"));
        let key = self.key(0, id);
        self.put_key(&key, data.clone()).await?;
        self.get_key(&key, 0..data.len() as u64).await?;
        self.note_intact(&key);
        self.list(0)?.next().await?;
        self.delete_key(&key).await?;
        if self.health.lock().outage.take().is_some() {
            tracing::info!("the cold tier's bucket can be used again");
        }
        Ok(())
    }
}

/// The objects in a group's folder.
pub(super) struct Listing<'a> {
    client: &'a Client,
    keys: BoxStream<'static, Result<String, BucketError>>,
    seen: u64,
}

impl Listing<'_> {
    /// Skips keys that Weir cannot have written.
    pub(super) async fn next(&mut self) -> Result<Option<ObjectId>, BucketError> {
        loop {
            self.client.health.lock().traffic.lists += u64::from(self.seen.is_multiple_of(KEYS_PER_PAGE));
            self.seen += 1;
            let next = async { self.keys.next().await.transpose() };
            match self.client.request("list", next).await?.as_deref().map(ObjectId::parse) {
                Some(None) => {}
                id => return Ok(id.flatten()),
            }
        }
    }
}
