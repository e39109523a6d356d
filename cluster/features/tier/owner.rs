//! Whether this node's bucket is the right one, and whether its folder belongs to this cluster alone. `README.md` has the rules.
//!
//! The meta group *reserves* each marker before it is written, and *confirms* it once most nodes have read it. A process
//! *accepts* its bucket when it finds there a confirmed marker that is newer than the process. If the bucket has locked the
//! marker, a nonce stands in for the new one.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};
use weir_bucket::{BucketError, WRITE_INTERVAL};
use weir_consensus::raft::rest;
use weir_meta::Command;
use weir_proto::meta::{Claim, Marker, Markers};
use weir_protocol::Fault;
use weir_protocol::reason::FaultReason;

use super::location::RELOCATE;
use super::plan::owner::{self as plan, Evidence, Finding, Flag, Stored, last_number};
use super::plan::ownership::{BucketOwnership, Event, Problem};
use super::readers::Readers;
use super::{Tier, TierError};
use crate::control::newest_tiers;
use crate::replication::group::NodeContext;
use crate::replication::replicas::ReplicaManager;

/// Bounds of the interval at which a node reads the marker, which is a quarter of the grace period.
const MIN_INTERVAL: Duration = Duration::from_millis(2500);
const MAX_INTERVAL: Duration = Duration::from_secs(30);

/// How often a check begins again because another node has replaced the marker.
const ATTEMPTS: usize = 4;

const UNDECIDED: Fault = FaultReason::OwnerUndecided.fault();

pub(crate) const CONTESTED: &str = "another cluster with this id uses the same folder in the bucket, or has used it, \
     so no object is deleted. On the cluster that is the copy, run `weir cluster recover --as-copy`. If the other \
     cluster no longer exists, run `weir cluster tier claim`";

/// What this process knows about its bucket.
#[derive(Default)]
pub(super) struct Owner {
    /// Held during a check.
    checking: tokio::sync::Mutex<()>,
    state: Mutex<BucketOwnership>,
    renewal: Mutex<Renewal>,
    retries: Mutex<Retries>,
}

/// The numbers that the marker must exceed, as a copy of the bucket may have them too.
#[derive(Default)]
struct Renewal {
    /// The last marker's number when the process began.
    started_at: Option<u64>,
    /// The last marker's number at this node's last upload, until a later one is confirmed.
    uploaded_at: Option<u64>,
}

/// Spaces out the attempts on a bucket that has locked the marker.
#[derive(Default)]
struct Retries {
    /// When a nonce last stood in for the marker.
    nonce_stored_at: Option<Instant>,
    /// When the bucket last refused to replace it, and its error.
    lock_refusal: Option<(Instant, BucketError)>,
}

impl Problem {
    pub(super) fn text(&self) -> String {
        match self {
            Self::Wrong => format!(
                "this node's bucket is not the cluster's, or is a stale copy, so uploads are paused: give this node \
                 the same AWS_ENDPOINT_URL and tier_url as the nodes that uploaded the objects. {RELOCATE}"
            ),
            Self::Mismatched(text) => text.clone(),
            Self::Contested => CONTESTED.to_owned(),
        }
    }
}

impl Owner {
    fn state(&self) -> BucketOwnership {
        self.state.lock().clone()
    }

    /// Takes a step, and logs a problem that begins or ends with it. Returns the new state.
    fn step(&self, event: Event) -> BucketOwnership {
        let mut state = self.state.lock();
        let next = state.step(event, Instant::now());
        match &next {
            BucketOwnership::Restricted(problem, _) if state.problem() != Some(problem) => {
                tracing::error!(cause = problem.text(), "this node's use of the cold tier is restricted");
            }
            BucketOwnership::Accepted { .. } if state.problem().is_some() => {
                tracing::info!("the cold tier's bucket belongs to this cluster again");
            }
            _ => {}
        }
        state.clone_from(&next);
        next
    }

    pub(super) fn problem(&self) -> Option<Problem> {
        self.state.lock().problem().cloned()
    }

    /// Makes the next upload check the bucket again.
    pub(super) fn withdraw(&self) {
        self.step(Event::Withdraw);
    }

    fn accept(&self, confirmed: u64) {
        self.renewal.lock().uploaded_at.take_if(|number| *number < confirmed);
        self.step(Event::Accept(confirmed));
    }

    /// Records a problem, and returns it as an error.
    pub(super) fn report(&self, problem: Problem) -> TierError {
        let state = self.step(Event::Report(problem));
        TierError::Location(state.problem().map(Problem::text).unwrap_or_default())
    }
}

fn confirmed_number(markers: &Markers) -> u64 {
    markers.confirmed.map_or(0, |marker| marker.number)
}

/// Checks the marker periodically while the cluster has objects, and renews it after uploads. So a stale copy of the bucket has
/// an earlier one, and a stale copy of the cluster finds a later one.
pub(super) async fn watch_marker((tier, manager): (Arc<Tier>, Arc<ReplicaManager>)) {
    let context = manager.context();
    // A marker that other nodes write from now on spares this one a write.
    let _ = tier.started_at().await;
    loop {
        rest(MIN_INTERVAL).await;
        let (reports, _) = tier.reports();
        let groups = newest_tiers(reports.values());
        if context.standing.is_idle() {
            continue;
        }
        let has_objects = groups.values().any(|group| group.objects > 0);
        let is_recalled = !has_objects && !groups.is_empty() && groups.values().all(|group| group.recalls);
        if is_recalled {
            // The next round tries again.
            let _ = tier.release().await;
        } else {
            tier.owner.step(Event::Use);
        }
        if has_objects || (tier.owner.problem().is_some() && !is_recalled) {
            let uploaded_at = tier.owner.renewal.lock().uploaded_at;
            // It has recorded what operators need to know.
            let _ = tier.check_marker(context, Claim::NoClaim, uploaded_at).await;
            rest(tier.marker_interval() - MIN_INTERVAL).await;
        }
    }
}

impl Tier {
    fn marker_interval(&self) -> Duration {
        let grace = self.options.as_ref().map(|options| options.grace).unwrap_or_default();
        (grace / 4).clamp(MIN_INTERVAL, MAX_INTERVAL)
    }

    /// By this node's copy of the meta group's state.
    fn markers(&self) -> Result<Markers, Fault> {
        Ok(self.cluster()?.states.borrow().markers().clone())
    }

    async fn started_at(&self) -> Result<u64, Fault> {
        if let Some(number) = self.owner.renewal.lock().started_at {
            return Ok(number);
        }
        let number = last_number(self.cluster()?.current_state().await?.markers());
        Ok(*self.owner.renewal.lock().started_at.get_or_insert(number))
    }

    pub(super) fn note_upload(&self) {
        self.owner.renewal.lock().uploaded_at = self.markers().ok().as_ref().map(last_number);
    }

    /// Fails unless uploads may go to this node's bucket. They go on in a contested folder, where they harm nobody. With
    /// [`Claim::Any`], the bucket may lack the marker and objects.
    pub(super) async fn require_bucket(&self, context: &NodeContext, claim: Claim) -> Result<(), TierError> {
        let is_contested = || self.owner.problem() == Some(Problem::Contested);
        let confirmed = confirmed_number(&self.markers()?);
        if self.owner.state().accepts(confirmed) || is_contested() {
            return Ok(());
        }
        match self.check_marker(context, claim, None).await {
            _ if is_contested() => Ok(()),
            Err(TierError::Bucket(error)) if error.is_locked() => self.check_locked_bucket(context, claim, error).await,
            checked => checked,
        }
    }

    /// Accepts a bucket that has this cluster's marker, but does not let it be replaced. A stale copy has that marker too, so the
    /// bucket must have all objects, and the other nodes must read a new one.
    async fn check_locked_bucket(
        &self,
        context: &NodeContext,
        claim: Claim,
        refusal: BucketError,
    ) -> Result<(), TierError> {
        let _checking = self.owner.checking.lock().await;
        let markers = self.markers()?;
        let confirmed = confirmed_number(&markers);
        if self.owner.state().accepts(confirmed) {
            return Ok(());
        }
        let (_, finding) = self.read_marker().await?;
        // Each attempt leaves an object behind.
        let stored_at = self.owner.retries.lock().nonce_stored_at;
        if !matches!(finding, Finding::Current(_)) || stored_at.is_some_and(|at| at.elapsed() < MAX_INTERVAL) {
            return Err(refusal.into());
        }
        self.require_evidence(Finding::Outdated, claim.max(markers.claim()))
            .await?;
        self.owner.retries.lock().nonce_stored_at = Some(Instant::now());
        self.require_readers(context, self.new_key_readers(context).await?)
            .await?;
        self.owner.accept(confirmed);
        Ok(())
    }

    /// Fails unless objects may be deleted now.
    pub(super) async fn require_sole_owner(&self, context: &NodeContext) -> Result<(), TierError> {
        let checked = self.check_marker(context, Claim::NoClaim, None).await;
        let Some(allowed_at) = self.deletes_allowed_at() else {
            return checked;
        };
        // A bucket that is over its quota takes no marker, and only deletes can help it.
        if checked.is_err() && self.read_marker().await?.1.is_shared() {
            return checked;
        }
        if Instant::now() < allowed_at {
            return Err(FaultReason::Unannounced.fault().into());
        }
        Ok(())
    }

    /// As [`Self::require_sole_owner`], but waits while a copy may have yet to object.
    pub(super) async fn await_sole_owner(&self, context: &NodeContext) -> Result<(), TierError> {
        match self.require_sole_owner(context).await {
            Err(error) if error.is_unannounced() => {
                sleep_until(self.deletes_allowed_at().unwrap_or_else(Instant::now)).await;
                self.require_sole_owner(context).await
            }
            checked => checked,
        }
    }

    /// A running copy reads the marker within one interval, and has objected after another. Its interval may be longer than this
    /// node's, but was recorded before the two parted.
    fn deletes_allowed_at(&self) -> Option<Instant> {
        let announced_at = self.owner.state().past().announced_at?;
        let recorded = Duration::from_millis(self.markers().ok()?.longest_interval_ms.into());
        let wait = self.options.as_ref().and_then(|options| options.wait_for_copies);
        Some(announced_at + wait.unwrap_or(self.marker_interval().max(recorded) * 2))
    }

    /// Which other nodes have this node's bucket. Fails unless that works.
    pub(super) async fn compare_server(&self, context: &NodeContext) -> Result<Readers, TierError> {
        self.client.with_nonce(context.node, |_| async {}).await?;
        let mut attempt = 1;
        loop {
            // A copy of the bucket has the same marker until this process has written one.
            if let Err(error) = self.require_bucket(context, Claim::NoClaim).await
                && (matches!(error, TierError::Bucket(_)) || error.is_marker_changed())
            {
                return Err(error);
            }
            match self.marker_readers(context, self.client.get_marker().await?).await {
                Err(error) if error.is_marker_changed() && attempt < ATTEMPTS => attempt += 1,
                readers => return readers,
            }
        }
    }

    /// Deletes this cluster's marker, which is all that is left after a recall.
    async fn release(&self) -> Result<(), TierError> {
        let _checking = self.owner.checking.lock().await;
        if matches!(self.owner.state(), BucketOwnership::Released(_)) {
            return Ok(());
        }
        if matches!(self.read_marker().await?, (_, Finding::Current(_))) {
            self.client.delete_marker().await?;
        }
        self.owner.step(Event::Release);
        Ok(())
    }

    async fn read_marker(&self) -> Result<(Option<Stored>, Finding), TierError> {
        let cluster = self.cluster()?;
        let confirmed = self.markers()?.confirmed;
        let stored = self.client.get_marker().await?;
        let mut finding = plan::finding(stored, confirmed, &self.markers()?);
        if finding == Finding::Foreign {
            // This node's copy of the state may be behind.
            finding = plan::finding(stored, confirmed, cluster.current_state().await?.markers());
        }
        Ok((stored, finding))
    }

    /// Reads the marker, and replaces it unless its number is above `newer_than` and newer than the process.
    async fn check_marker(
        &self,
        context: &NodeContext,
        claim: Claim,
        newer_than: Option<u64>,
    ) -> Result<(), TierError> {
        let _checking = self.owner.checking.lock().await;
        let newer_than = self.started_at().await?.max(newer_than.unwrap_or_default());
        for _ in 1..ATTEMPTS {
            match self.try_check_marker(context, claim, newer_than).await {
                Err(error) if error.is_marker_changed() => sleep(WRITE_INTERVAL).await,
                checked => return checked,
            }
        }
        self.try_check_marker(context, claim, newer_than).await
    }

    async fn try_check_marker(&self, context: &NodeContext, claim: Claim, newer_than: u64) -> Result<(), TierError> {
        let (stored, finding) = self.read_marker().await?;
        let markers = self.markers()?;
        let confirmed = confirmed_number(&markers);
        let is_accepted = self.owner.state().accepts(confirmed);
        match finding {
            Finding::Current(marker) if marker.number > newer_than && markers.claim() == Claim::NoClaim => {
                if markers.confirmed == Some(marker) {
                    self.owner.accept(confirmed);
                } else if !is_accepted && let Some(stored) = stored {
                    self.confirm(context, stored).await?;
                }
                return Ok(());
            }
            _ if finding.is_shared() && markers.claim() == Claim::NoClaim => {
                let error = self.owner.report(Problem::Contested);
                if finding == Finding::Foreign {
                    self.write_marker(stored, Flag::Contested).await?;
                }
                return Err(error);
            }
            _ => {}
        }
        self.require_shared_url().await?;
        self.require_evidence(finding, claim.max(markers.claim())).await?;
        let written = self.renew_marker(stored).await;
        if matches!(written, Err(TierError::Bucket(_))) {
            self.owner.step(Event::Announce);
        }
        self.confirm(context, written?).await
    }

    /// Fails unless the marker, a claim or the objects show that the bucket is this cluster's.
    async fn require_evidence(&self, finding: Finding, claim: Claim) -> Result<(), TierError> {
        let was_accepted = self.owner.state().past().was_accepted;
        let claim = if was_accepted { Claim::Any } else { claim };
        let without_listing = Evidence {
            needs_any: true,
            ..Evidence::default()
        };
        if plan::may_mark(finding, claim, without_listing) || plan::may_mark(finding, claim, self.evidence().await?) {
            return Ok(());
        }
        Err(self.owner.report(Problem::Wrong))
    }

    /// Writes this cluster's next marker. A locked one is left alone for [`MAX_INTERVAL`], because nodes that keep trying
    /// overtake each other's reservations, and a leader cannot upload before it has had its turn.
    async fn renew_marker(&self, read: Option<Stored>) -> Result<Stored, TierError> {
        let last_refusal = self.owner.retries.lock().lock_refusal.clone();
        if let Some((refused_at, refusal)) = last_refusal
            && refused_at.elapsed() < MAX_INTERVAL
        {
            return Err(refusal.into());
        }
        let written = self.write_marker(read, Flag::Owned).await;
        if let Err(TierError::Bucket(refusal)) = &written
            && refusal.is_locked()
        {
            self.owner.retries.lock().lock_refusal = Some((Instant::now(), refusal.clone()));
        }
        written
    }

    /// Replaces the marker that was read. Only the latest reservation is written, and only after a pause, so the nodes together
    /// keep to one write per [`WRITE_INTERVAL`].
    async fn write_marker(&self, read: Option<Stored>, flag: Flag) -> Result<Stored, TierError> {
        let cluster = self.cluster()?;
        let last = self.await_turn(read).await?;
        let marker = Marker {
            number: last.max(read.map_or(0, |read| read.marker.number)).saturating_add(1),
            token: super::random(),
        };
        let interval_ms = self.marker_interval().as_millis() as u32;
        cluster.run(Command::ReserveMarker { marker, interval_ms }).await?;
        if last > 0 {
            sleep(WRITE_INTERVAL).await;
        }
        let state = cluster.current_state().await?;
        if state.markers().reserved.last() != Some(&marker) || self.client.get_marker().await? != read {
            return Err(FaultReason::MarkerChanged.fault().into());
        }
        let stored = Stored { marker, flag };
        self.owner.step(Event::Use);
        self.client.put_marker(stored).await?;
        Ok(stored)
    }

    /// Gives an earlier reservation the time to be written, and returns the last marker's number if it is not. Otherwise nodes could
    /// overtake each other for ever, and a copy would never hear of them.
    async fn await_turn(&self, read: Option<Stored>) -> Result<u64, TierError> {
        let cluster = self.cluster()?;
        let last = last_number(cluster.current_state().await?.markers());
        if last <= read.map_or(0, |read| read.marker.number) {
            return Ok(last);
        }
        for _ in 0..2 {
            sleep(WRITE_INTERVAL).await;
            if self.client.get_marker().await? != read || last_number(cluster.current_state().await?.markers()) != last
            {
                return Err(FaultReason::MarkerChanged.fault().into());
            }
        }
        Ok(last)
    }

    /// Accepts the bucket if enough nodes read its marker.
    async fn confirm(&self, context: &NodeContext, stored: Stored) -> Result<(), TierError> {
        let readers = self.marker_readers(context, Some(stored)).await?;
        self.require_readers(context, readers).await?;
        self.cluster()?.run(Command::ConfirmMarker(stored.marker)).await?;
        self.owner.accept(stored.marker.number);
        Ok(())
    }

    /// Passes if all nodes have this bucket. Otherwise most must have it, it must have all objects, and the nodes on another server
    /// must have stopped their uploads.
    async fn require_readers(&self, context: &NodeContext, readers: Readers) -> Result<(), TierError> {
        let has_all = async || self.evidence().await.map(|evidence| !evidence.lacks_some);
        let mut is_right = readers.are_all() || (readers.is_majority() && has_all().await?);
        if is_right && !readers.mismatched.is_empty() {
            // Those nodes may publish another object before they stop.
            is_right = self.take_over_from(context, &readers.mismatched).await && has_all().await?;
        }
        if !is_right {
            return Err(match readers.require_one_server() {
                Err(error) => self.owner.report(Problem::Mismatched(error.to_string())),
                Ok(()) => UNDECIDED.into(),
            });
        }
        Ok(())
    }
}
