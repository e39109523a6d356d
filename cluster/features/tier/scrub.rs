//! Compares a group's folder in the bucket with the index, and verifies the objects' checksums at a bounded rate.

use std::collections::BTreeSet;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};
use weir_storage::contract::Storage;
use weir_storage::features::tier::{self, ObjectId};

use super::group::repeat_if_interrupted;
use super::listing::count;
use super::plan::scrub::{LastComparison, next_round};
use super::restore_blocks::Catalog;
use super::{GroupTier, TierError};
use crate::base::limits::HOUSEKEEPING_INTERVAL;

/// How much a node reads per second for periodic scrubs (675 GiB a day), and for one that an operator waits for.
const PERIODIC_BYTES_PER_SECOND: u64 = 8 << 20;
const REQUESTED_BYTES_PER_SECOND: u64 = 32 << 20;

/// A smaller object counts as this much, which bounds the rate of requests.
const MIN_COUNTED_BYTES: u64 = 128 << 10;

/// A periodic scrub records its progress after so many objects.
const STEP_OBJECTS: usize = 32;

/// The longest pause before a leader sees that a scrub is due, or retries.
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// The longest pause before a new leader retries its first comparison.
const FIRST_RETRY_PAUSE: Duration = HOUSEKEEPING_INTERVAL.saturating_mul(2);

/// While data is lost, a leader checks this often whether it is back, but for at most a twentieth of the time.
const RECHECK_INTERVAL: Duration = Duration::from_secs(30);
const PAUSES_PER_CHECK: u32 = 19;

/// Limits the rate at which all scrubs of a node read objects.
#[derive(Default)]
pub(super) struct Throttle {
    next_read_at: Mutex<Option<Instant>>,
}

impl Throttle {
    async fn wait(&self, bytes: u64, bytes_per_second: u64) {
        let cost = Duration::from_micros(bytes.max(MIN_COUNTED_BYTES) * 1_000_000 / bytes_per_second);
        let now = Instant::now();
        let read_at = {
            let mut next_read_at = self.next_read_at.lock();
            let read_at = next_read_at.unwrap_or(now).max(now);
            *next_read_at = Some(read_at + cost);
            read_at
        };
        sleep_until(read_at).await;
    }
}

/// Separates the report of an unreadable object from other errors. A scrub goes on after it, so that it hides no others.
fn damage_of(result: Result<(), TierError>) -> Result<Option<TierError>, TierError> {
    match result {
        Ok(()) => Ok(None),
        Err(damage @ TierError::Damaged(_)) => Ok(Some(damage)),
        Err(error) => Err(error),
    }
}

/// The result of verifying some objects.
struct Step {
    /// The object at which the next step begins.
    next: Option<ObjectId>,
    damage: Option<TierError>,
}

impl GroupTier {
    /// Compares one listing with the index. Verifies the objects on which they disagree, and the suspects.
    pub(super) async fn compare(&self) -> Result<(), TierError> {
        self.catch_up().await?;
        self.collect().await?;
        self.require_location().await?;
        let inventory = self.inventory().await?;
        let mut suspects = inventory.missing();
        suspects.extend(inventory.returned());
        suspects.extend(self.bucket_state().await?.suspects);
        let damage = damage_of(self.verify_loss(suspects.into_iter().collect()).await)?;
        self.count_foreign(inventory.listed).await?;
        match damage {
            Some(damage) => Err(damage),
            None => Ok(()),
        }
    }

    /// Records how many objects of other clusters there are. A group without any object no longer shares its folder.
    async fn count_foreign(&self, listed: BTreeSet<ObjectId>) -> Result<(), TierError> {
        let (state, bucket) = self.states().await?;
        let unknown = self.foreign_among(listed).await?.len() as u64 + count(&self.foreign_unowned().await?);
        let unshare = bucket.is_shared && unknown == 0 && state.objects == 0;
        if unshare || unknown != bucket.unknown_objects {
            self.update(|update| {
                update.unshare = unshare;
                update.unknown_objects = Some(unknown);
            })
            .await?;
        }
        Ok(())
    }

    /// As [`Self::compare`], and searches other objects for what was recorded as lost earlier.
    pub(crate) async fn check(&self) -> Result<(), TierError> {
        repeat_if_interrupted(|| self.compare()).await?;
        repeat_if_interrupted(|| self.restore_lost(Catalog::default())).await?;
        Ok(self.catch_up().await?)
    }

    /// Compares, and verifies all objects. `on_object` gets the size of each. An object that cannot be read fails it at the end.
    pub(crate) async fn scrub(&self, mut on_object: impl FnMut(u64) + Send) -> Result<(), TierError> {
        let mut damage = damage_of(self.check().await)?;
        let mut next = Some(ObjectId::default());
        while let Some(first) = next {
            let step = self
                .verify_checksums(first, REQUESTED_BYTES_PER_SECOND, &mut on_object)
                .await?;
            next = step.next;
            damage = step.damage.or(damage);
        }
        if let Some(damage) = damage {
            return Err(damage);
        }
        // A bucket that refuses the nonce is reported, and is no less intact.
        if let Ok(readers) = self.tier.compare_server(self.group.context()).await {
            readers.require_one_server()?;
        }
        Ok(())
    }

    /// Reads some objects from `first` on.
    async fn verify_checksums(
        &self,
        first: ObjectId,
        bytes_per_second: u64,
        on_object: &mut (impl FnMut(u64) + Send),
    ) -> Result<Step, TierError> {
        let read_page = move |store: &dyn Storage| tier::live_objects_from(store, first, STEP_OBJECTS + 1);
        let mut objects = self.group.host.read_store(read_page).await?;
        let next = objects.get(STEP_OBJECTS).map(|object| object.id);
        objects.truncate(STEP_OBJECTS);
        let mut suspects = Vec::new();
        for object in objects {
            self.tier.throttle.wait(object.bytes, bytes_per_second).await;
            let _memory = self.tier.memory.acquire().await;
            match self.tier.client.get(self.id(), object).await {
                Ok(Some(_)) => on_object(object.bytes),
                Ok(None) => suspects.push(object.id),
                Err(_) => {
                    // The bucket may refuse only this object, as one that a lifecycle rule has archived.
                    self.require_working_bucket().await?;
                    suspects.push(object.id);
                }
            }
        }
        if suspects.is_empty() {
            return Ok(Step { next, damage: None });
        }
        let damage = damage_of(repeat_if_interrupted(|| self.verify_loss(suspects.clone())).await)?;
        Ok(Step { next, damage })
    }

    /// Scrubs periodically while this node leads the group. The progress is in the log, so a new leader continues.
    pub(super) async fn scrub_while_leading(self) -> Duration {
        let mut recheck_at = None;
        while self.group.host.leads() {
            let interval = *self.tier.scrub_interval.lock();
            let mut pause = if interval.is_zero() {
                MAX_PAUSE
            } else {
                (interval / 4).clamp(HOUSEKEEPING_INTERVAL, MAX_PAUSE)
            };
            match self.scrub_round(interval, &mut recheck_at).await {
                Ok(true) => continue,
                Ok(false) => {}
                Err(error) => {
                    tracing::debug!(group = self.id(), %error, "a scrub of the bucket failed");
                    if recheck_at.is_none() {
                        pause = pause.min(FIRST_RETRY_PAUSE);
                    }
                }
            }
            sleep(pause).await;
        }
        HOUSEKEEPING_INTERVAL
    }

    /// Returns whether objects are left to verify. `recheck_at` is `None` until the first round has compared.
    async fn scrub_round(&self, interval: Duration, recheck_at: &mut Option<Instant>) -> Result<bool, TierError> {
        if recheck_at.is_none() {
            self.catch_up().await?;
        }
        let (state, bucket) = self.states().await?;
        let began = Instant::now();
        let last = match *recheck_at {
            None => LastComparison::Never,
            Some(at) if began < at => LastComparison::Recent,
            Some(_) => LastComparison::Old,
        };
        let round = next_round(
            &state,
            &bucket,
            interval,
            self.group.host.now().steady.as_millis(),
            last,
        );
        if round.searches {
            damage_of(self.check().await)?;
        } else if round.compares {
            damage_of(self.compare().await)?;
        }
        if round.compares || last == LastComparison::Never {
            *recheck_at = Some(Instant::now() + RECHECK_INTERVAL.max(began.elapsed() * PAUSES_PER_CHECK));
        }
        if round.begins {
            self.update(|update| update.begin_scrub = true).await?;
        }
        if !round.verifies {
            return Ok(false);
        }
        let Some(first) = self.bucket_state().await?.verify_from else {
            return Ok(false);
        };
        self.require_location().await?;
        let step = self
            .verify_checksums(first, PERIODIC_BYTES_PER_SECOND, &mut |_| {})
            .await?;
        self.update(|update| {
            update.verify_from = step.next;
            update.end_scrub = step.next.is_none();
        })
        .await?;
        Ok(step.next.is_some())
    }
}
