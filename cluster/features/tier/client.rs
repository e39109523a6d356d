//! Requests to the bucket: their keys, time limits and counters, and whether it works.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use weir_bucket::{Bucket, BucketError, WRITE_INTERVAL, idle_timeout};
use weir_budget::{Client, Cost, compute};
use weir_proto::control as pb;
use weir_storage::features::tier::{self, Block, Extent, Object, ObjectId};

use super::cache::decoded_bytes;
use super::plan::owner::{MARKER_BYTES, Stored};

/// How long a request with its retries may make no progress.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// How often something is read again before it counts as missing or damaged.
pub(super) const CONFIRMATIONS: usize = 2;

/// How long an object that cannot be read is reported after it was last needed, unless its loss is recorded.
const DAMAGE_REPORTED: Duration = Duration::from_secs(600);

/// A UUID.
const NONCE_BYTES: u64 = 16;

/// How many keys S3 lists per request.
const KEYS_PER_PAGE: u64 = 1000;

/// The folder of a group's objects.
pub(crate) fn folder(cluster: &str, group: u64) -> String {
    format!("{cluster}/{group}")
}

pub(crate) struct BucketClient {
    bucket: Option<Arc<dyn Bucket>>,
    cluster: String,
    health: Mutex<Health>,
    /// Signalled when a request fails.
    pub(super) failed: Notify,
    /// This node's nonce, while the bucket has it. Locked during a check, as all use one key.
    nonce: tokio::sync::Mutex<Option<Nonce>>,
    nonce_used: Notify,
}

struct Nonce {
    value: Bytes,
    stored_at: Instant,
}

#[derive(Default)]
struct Health {
    traffic: pb::TierTraffic,
    /// The last failure, until a check of the bucket passes.
    outage: Option<String>,
    /// The key of an object that is missing or damaged, a description, and when it was needed.
    damage: Option<(String, String, Instant)>,
}

impl BucketClient {
    pub(super) fn new(bucket: Option<Arc<dyn Bucket>>, cluster: String) -> Self {
        Self {
            bucket,
            cluster,
            health: Mutex::default(),
            failed: Notify::new(),
            nonce: tokio::sync::Mutex::default(),
            nonce_used: Notify::new(),
        }
    }

    /// Empty without a bucket.
    pub(crate) fn url(&self) -> String {
        self.bucket.as_ref().map(|bucket| bucket.url()).unwrap_or_default()
    }

    pub(super) fn traffic(&self) -> pb::TierTraffic {
        self.health.lock().traffic
    }

    /// The outage and the unreadable object that operators are told of.
    pub(super) fn problem(&self) -> Option<String> {
        let health = self.health.lock();
        let damage = health.damage.as_ref().filter(|(.., at)| at.elapsed() < DAMAGE_REPORTED);
        let texts = health.outage.iter().chain(damage.map(|(_, text, _)| text));
        texts.cloned().reduce(|outage, damage| format!("{outage}; {damage}"))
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
            self.failed.notify_one();
            BucketError::Invalid("this node has no tier_url".to_owned())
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

    /// Reports an object that cannot be read although the bucket works, and returns the text.
    pub(super) fn note_damage(&self, group: u64, id: ObjectId, what: &str) -> String {
        let key = self.key(group, id);
        let text = format!("{}/{key} {what}", self.url());
        let mut health = self.health.lock();
        if health.damage.as_ref().is_none_or(|(known, ..)| *known != key) {
            tracing::error!(cause = text, "an object of the cold tier cannot be read");
        }
        health.damage = Some((key, text.clone(), Instant::now()));
        text
    }

    fn note_verified(&self, key: &str, is_intact: bool) {
        let mut health = self.health.lock();
        if is_intact {
            health.damage.take_if(|(known, ..)| known == key);
        } else {
            health.traffic.failures += 1;
        }
    }

    async fn request<T>(
        &self,
        action: &str,
        request: impl Future<Output = Result<T, BucketError>>,
    ) -> Result<T, BucketError> {
        let result = idle_timeout(IDLE_TIMEOUT, request).await.flatten();
        result.map_err(|error| {
            let error = match error {
                // Only a read can find no object.
                BucketError::Missing => {
                    BucketError::Failed("the server responds with 404: check AWS_ENDPOINT_URL".to_owned())
                }
                error => error,
            };
            self.note_outage(format!("cannot {action} {}: {error}", self.url()));
            error
        })
    }

    async fn put_key(&self, key: &str, data: Bytes) -> Result<(), BucketError> {
        let bucket = self.bucket()?;
        let bytes = data.len() as u64;
        self.health.lock().traffic.puts += 1;
        self.request("write to", bucket.put(key, data)).await?;
        self.health.lock().traffic.uploaded_bytes += bytes;
        Ok(())
    }

    /// `None` if the object is missing, or ends within the range.
    async fn get_key(&self, key: &str, range: Range<u64>) -> Result<Option<Bytes>, BucketError> {
        Ok(self.get_range(key, range).await?.ok())
    }

    /// The inner error is [`BucketError::Missing`] or [`BucketError::Truncated`], which are no failures of the bucket.
    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Result<Bytes, BucketError>, BucketError> {
        let bucket = self.bucket()?;
        self.health.lock().traffic.gets += 1;
        let get = async {
            match bucket.get(key, range).await {
                Err(absent @ (BucketError::Missing | BucketError::Truncated)) => Ok(Err(absent)),
                result => result.map(Ok),
            }
        };
        let data = self.request("read from", get).await?;
        let traffic = &mut self.health.lock().traffic;
        match &data {
            Ok(data) => traffic.downloaded_bytes += data.len() as u64,
            Err(_) => traffic.failures += 1,
        }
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

    /// Reads a whole object. `None` if it is missing or damaged.
    pub(crate) async fn get(&self, group: u64, object: Object) -> Result<Option<Bytes>, BucketError> {
        let key = self.key(group, object.id);
        let Some(data) = self.get_key(&key, 0..object.bytes).await? else {
            return Ok(None);
        };
        let cost = Cost::copying(data.len());
        let verify = move || object.matches(&data).then_some(data);
        let verified = compute(Client::node(), cost, verify).await;
        self.note_verified(&key, verified.is_some());
        Ok(verified)
    }

    /// Reads an object's own index. `None` if it has no intact one.
    pub(super) async fn get_index(&self, group: u64, id: ObjectId) -> Result<Option<Vec<Extent>>, BucketError> {
        let key = self.key(group, id);
        let header = self.get_key(&key, 0..tier::HEADER_BYTES).await?;
        let Some(bytes) = header.and_then(|header| tier::index_bytes(&header)) else {
            return Ok(None);
        };
        let index = self.get_key(&key, 0..bytes).await?;
        Ok(index.and_then(|index| tier::read_index(id, &index)))
    }

    /// Reads an object of unknown size, without verifying it. `None` if it is missing, or too large to be one of Weir's.
    pub(super) async fn get_unknown(&self, group: u64, id: ObjectId) -> Result<Option<Bytes>, BucketError> {
        let key = self.key(group, id);
        for _ in 0..=CONFIRMATIONS {
            self.health.lock().traffic.gets += 1;
            let size = async {
                match self.bucket()?.size(&key).await {
                    Err(BucketError::Missing | BucketError::Truncated | BucketError::Invalid(_)) => Ok(None),
                    result => result.map(Some),
                }
            };
            let size = self.request("read from", size).await?;
            if let Some(size) = size.filter(|size| *size <= 2 * tier::OBJECT_BYTES)
                && let Some(data) = self.get_key(&key, 0..size).await?
            {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }

    /// Whether the bucket has an object of the index, intact or not.
    pub(super) async fn has_object(&self, group: u64, id: ObjectId) -> Result<bool, BucketError> {
        let read = self.get_range(&self.key(group, id), 0..1).await?;
        Ok(!matches!(read, Err(BucketError::Missing)))
    }

    /// Reads extents of one object, given in its order, with one request. A block that is missing or damaged is `None`.
    pub(crate) async fn get_blocks(&self, group: u64, extents: &[Extent]) -> Result<Vec<Option<Block>>, BucketError> {
        let mut blocks = Vec::with_capacity(extents.len());
        let mut count = extents.len();
        while let [first, .., last] | [first @ last] = &extents[blocks.len()..][..count] {
            let key = self.key(group, first.object);
            let base = first.offset;
            match self.get_range(&key, base..last.range().end).await? {
                Ok(data) => {
                    let part = extents[blocks.len()..][..count].to_vec();
                    let cost = Cost::copying(decoded_bytes(&part) as usize);
                    let extract = move || Vec::from_iter(part.iter().map(|extent| Block::extract(extent, &data, base)));
                    let part = compute(Client::node(), cost, extract).await;
                    self.note_verified(&key, part.iter().all(Option::is_some));
                    blocks.extend(part);
                    count = count.min(extents.len() - blocks.len());
                }
                // The blocks before the cut are intact.
                Err(BucketError::Truncated) => count /= 2,
                Err(_) => break,
            }
        }
        blocks.resize_with(extents.len(), || None);
        Ok(blocks)
    }

    /// Reads one extent. `None` if its block is missing or damaged.
    pub(super) async fn get_block(&self, group: u64, extent: Extent) -> Result<Option<Block>, BucketError> {
        Ok(self.get_blocks(group, &[extent]).await?.pop().flatten())
    }

    pub(super) async fn delete(&self, group: u64, id: ObjectId) -> Result<(), BucketError> {
        self.delete_key(&self.key(group, id)).await
    }

    fn marker_key(&self) -> String {
        format!("{}/owner", folder(&self.cluster, 0))
    }

    /// `None` if there is none, or it is damaged. Neither counts as a failure.
    pub(super) async fn get_marker(&self) -> Result<Option<Stored>, BucketError> {
        let bucket = self.bucket()?;
        self.health.lock().traffic.gets += 1;
        let get = async {
            match bucket.get(&self.marker_key(), 0..MARKER_BYTES).await {
                Err(BucketError::Missing | BucketError::Truncated) => Ok(None),
                result => result.map(|data| Stored::decode(&data)),
            }
        };
        self.request("read from", get).await
    }

    pub(super) async fn put_marker(&self, stored: Stored) -> Result<(), BucketError> {
        self.put_key(&self.marker_key(), stored.encode()).await
    }

    pub(super) async fn delete_marker(&self) -> Result<(), BucketError> {
        self.delete_key(&self.marker_key()).await
    }

    /// Begins to list a group's objects.
    pub(super) fn list(&self, group: u64) -> Result<Listing<'_>, BucketError> {
        self.list_below(&folder(&self.cluster, group))
    }

    /// Begins to list the objects in all folders.
    pub(super) fn list_all(&self) -> Result<Listing<'_>, BucketError> {
        self.list_below(&self.cluster)
    }

    fn list_below(&self, folder: &str) -> Result<Listing<'_>, BucketError> {
        Ok(Listing {
            client: self,
            keys: self.bucket()?.list(folder),
            seen: 0,
        })
    }

    /// Tries each kind of request that the tier needs.
    pub(super) async fn check(&self, node: u64) -> Result<(), BucketError> {
        let mut stored = self.nonce.lock().await;
        *stored = None;
        self.put_nonce(node).await?;
        self.list(0)?.next().await?;
        self.delete_key(&self.nonce_key(node)).await?;
        if self.health.lock().outage.take().is_some() {
            tracing::info!("the cold tier's bucket can be used again");
        }
        Ok(())
    }

    /// Runs `work` while the bucket has a fresh nonce of this node. Fails unless the bucket returns it. Only then is it an
    /// object's fault that it cannot be read.
    ///
    /// A scrub calls this for every group. Calls share a nonce for as long as its key could not be written again.
    pub(super) async fn with_nonce<F: Future>(
        &self,
        node: u64,
        work: impl FnOnce(Bytes) -> F,
    ) -> Result<F::Output, BucketError> {
        let mut stored = self.nonce.lock().await;
        self.nonce_used.notify_one();
        let nonce = match stored
            .as_ref()
            .filter(|nonce| nonce.stored_at.elapsed() < WRITE_INTERVAL)
        {
            Some(nonce) if self.has_nonce(node, &nonce.value).await? => nonce.value.clone(),
            _ => {
                let value = self.put_nonce(node).await?;
                let stored_at = Instant::now();
                stored.insert(Nonce { value, stored_at }).value.clone()
            }
        };
        Ok(work(nonce).await)
    }

    /// Deletes the nonce of [`BucketClient::with_nonce`] whenever it has fallen out of use.
    pub(super) async fn delete_unused_nonces(&self, node: u64) {
        loop {
            self.nonce_used.notified().await;
            while timeout(WRITE_INTERVAL, self.nonce_used.notified()).await.is_ok() {}
            let mut stored = self.nonce.lock().await;
            if stored.take().is_some() {
                // A failure is reported, and the next check deletes it.
                let _ = self.delete_key(&self.nonce_key(node)).await;
            }
        }
    }

    /// Whether the bucket has this nonce of a node.
    pub(super) async fn has_nonce(&self, node: u64, nonce: &Bytes) -> Result<bool, BucketError> {
        for _ in 0..=CONFIRMATIONS {
            if self.get_key(&self.nonce_key(node), 0..NONCE_BYTES).await?.as_ref() == Some(nonce) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Like the marker, it lies in the folder of the meta group, which has no objects.
    fn nonce_key(&self, node: u64) -> String {
        self.key(0, ObjectId { epoch: 0, random: node })
    }

    pub(super) async fn put_nonce(&self, node: u64) -> Result<Bytes, BucketError> {
        let key = self.nonce_key(node);
        let nonce = Bytes::copy_from_slice(uuid::Uuid::new_v4().as_bytes());
        self.put_key(&key, nonce.clone()).await?;
        let copy = self.get_key(&key, 0..NONCE_BYTES).await?;
        if copy.as_ref() != Some(&nonce) {
            return Err(self.note_wrong_copy());
        }
        Ok(nonce)
    }

    /// Reports that an object which was just stored cannot be read back.
    pub(super) fn note_wrong_copy(&self) -> BucketError {
        let cause = "it does not return what was just stored";
        self.note_outage(format!("cannot read from {}: {cause}", self.url()));
        BucketError::Failed(cause.to_owned())
    }
}

/// The objects in a group's folder.
pub(super) struct Listing<'a> {
    client: &'a BucketClient,
    keys: BoxStream<'static, Result<String, BucketError>>,
    seen: u64,
}

impl Listing<'_> {
    /// Skips keys that Weir cannot have written.
    pub(super) async fn next(&mut self) -> Result<Option<ObjectId>, BucketError> {
        self.next_parsed(ObjectId::parse).await
    }

    /// The next object of [`BucketClient::list_all`], with its folder.
    pub(super) async fn next_with_folder(&mut self) -> Result<Option<(u64, ObjectId)>, BucketError> {
        let parse = |key: &str| {
            let (folder, id) = key.split_once('/')?;
            folder.parse().ok().zip(ObjectId::parse(id))
        };
        self.next_parsed(parse).await
    }

    async fn next_parsed<T>(&mut self, parse: fn(&str) -> Option<T>) -> Result<Option<T>, BucketError> {
        loop {
            if self.seen.is_multiple_of(KEYS_PER_PAGE) {
                self.client.health.lock().traffic.lists += 1;
            }
            self.seen += 1;
            let next = async { self.keys.next().await.transpose() };
            match self.client.request("list", next).await?.as_deref().map(parse) {
                Some(None) => {}
                id => return Ok(id.flatten()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use futures_util::stream;
    use tokio::time::sleep;

    use super::*;

    /// A bucket for one key.
    #[derive(Default)]
    struct OneObject(Mutex<Option<Bytes>>);

    #[async_trait]
    impl Bucket for OneObject {
        fn url(&self) -> String {
            "s3://test".to_owned()
        }

        async fn put(&self, _: &str, data: Bytes) -> Result<(), BucketError> {
            *self.0.lock() = Some(data);
            Ok(())
        }

        async fn get(&self, _: &str, _: Range<u64>) -> Result<Bytes, BucketError> {
            self.0.lock().clone().ok_or(BucketError::Missing)
        }

        async fn delete(&self, _: &str) -> Result<(), BucketError> {
            *self.0.lock() = None;
            Ok(())
        }

        fn list(&self, _: &str) -> BoxStream<'static, Result<String, BucketError>> {
            stream::empty().boxed()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn nonce_is_shared_then_deleted() {
        let bucket = Arc::new(OneObject::default());
        let client = Arc::new(BucketClient::new(Some(Arc::clone(&bucket) as _), "cluster".to_owned()));
        let cleaner = Arc::clone(&client);
        tokio::spawn(async move { cleaner.delete_unused_nonces(1).await });
        let use_nonce = async || client.with_nonce(1, std::future::ready).await.unwrap();
        for _ in 0..30 {
            assert_eq!(Some(use_nonce().await), *bucket.0.lock());
            sleep(WRITE_INTERVAL / 10).await;
        }
        assert_eq!((client.traffic().puts, client.traffic().deletes), (3, 0));

        // One that the bucket has lost proves nothing.
        let lost = use_nonce().await;
        *bucket.0.lock() = None;
        assert_ne!(use_nonce().await, lost);

        sleep(2 * WRITE_INTERVAL).await;
        assert_eq!(*bucket.0.lock(), None);
    }
}
