//! This node's view of the cluster's clocks.
//!
//! | clock | shows | used for |
//! |---|---|---|
//! | wall | the time of day, by most nodes' clocks (`agreement`) | instants that clients name, times that people read |
//! | steady | how long the cluster has run; never runs backwards | TTLs, leases between groups |
//!
//! One wrong clock affects neither. A node keeps the agreed time of day as long as it runs, whichever nodes respond. The
//! steady clock follows the machine's monotonic clock. When the log or another node is ahead, it catches up with
//! them, so the nodes' steady clocks differ only by the delay of a message. After a restart, it continues from the
//! last time in the log.
//!
//! All groups share this steady clock up to cluster version 5. Catching up can end a duration early, so from version 6 on,
//! each group has its own (`group/clock`).

mod agreement;
mod system;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use weir_mutant::Mutant;
use weir_protocol::{Clock, Timestamp};
use weir_storage::Moment;

use crate::base::limits::{CREATE_CONFIRM_TIME, REMOVAL_CONFIRM_TIME, SURVEY_TIMEOUT};

use self::agreement::{Agreement, agree};
pub(crate) use agreement::{MAX_CLOCK_ERROR_MS, OtherClocks};
pub use system::SystemClock;

/// Stands for an offset that is not known yet.
const UNKNOWN: i64 = i64::MIN;

/// Whether the nodes have agreed on the time of day.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AgreementState {
    /// The nodes have agreed on it, or there is only one.
    Agreed,
    /// No node has reported its clock yet, or the reported clocks differ and it is not known which one is right.
    Guessed,
    /// There are other nodes, but none responds, and nothing was agreed on before.
    Alone,
    /// Like `Alone`, but the wait for the other nodes has timed out, so this node continues without them.
    Standalone,
}

/// The wall clock and the steady clock. See the module's documentation.
pub(crate) struct ClusterTime {
    /// This machine's own wall clock.
    own: Arc<dyn Clock>,
    started: Instant,
    /// The steady clock minus the time since `started`, in milliseconds.
    steady: AtomicI64,
    /// The wall clock minus the time since `started`, in milliseconds. If it is unknown, this machine's clock is used.
    wall: AtomicI64,
    state: watch::Sender<AgreementState>,
    /// How far this machine's clock is ahead of the agreed time, in milliseconds.
    error_ms: AtomicI64,
    /// Recent values of `wall`, with the time of each. The lowest one does not come from a clock that was ahead for a
    /// while. `None` once most of three nodes or more have agreed, as that can be trusted.
    recent_offsets: Mutex<Option<VecDeque<(Instant, i64)>>>,
    /// [`Self::safe_expiry_time`] minus the time since `started`, in milliseconds. [`i64::MAX`] if it is the wall clock.
    removable: AtomicI64,
    /// [`Moment::settled`] in the same form. It has a shorter confirmation time.
    settled: AtomicI64,
}

impl ClusterTime {
    pub(crate) fn new(own: Arc<dyn Clock>) -> Self {
        Self {
            own,
            started: Instant::now(),
            steady: AtomicI64::new(UNKNOWN),
            wall: AtomicI64::new(UNKNOWN),
            state: watch::Sender::new(AgreementState::Guessed),
            error_ms: AtomicI64::new(0),
            recent_offsets: Mutex::new(Some(VecDeque::new())),
            removable: AtomicI64::new(UNKNOWN),
            settled: AtomicI64::new(UNKNOWN),
        }
    }

    /// This machine's monotonic clock: the time since `started`, in milliseconds.
    pub(crate) fn monotonic_ms(&self) -> i64 {
        let elapsed = || u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        i64::try_from(self.own.monotonic_ms().unwrap_or_else(elapsed)).unwrap_or(i64::MAX)
    }

    /// The steady clock, if the log or another node has set it.
    pub(crate) fn known_steady(&self) -> Option<Timestamp> {
        let offset = self.steady.load(Ordering::Relaxed);
        (offset != UNKNOWN).then(|| timestamp(self.monotonic_ms().saturating_add(offset)))
    }

    /// The steady clock. If nothing has set it, it starts at the time of day.
    fn steady(&self) -> Timestamp {
        if let Some(steady) = self.known_steady() {
            return steady;
        }
        self.advance_steady(self.wall());
        self.known_steady().unwrap_or_default()
    }

    /// Moves the steady clock forward to `steady`, if it is behind.
    pub(crate) fn advance_steady(&self, steady: Timestamp) {
        let steady_ms = i64::try_from(steady.as_millis()).unwrap_or(i64::MAX);
        let offset = steady_ms.saturating_sub(self.monotonic_ms());
        self.steady.fetch_max(offset, Ordering::Relaxed);
    }

    /// The time of day.
    pub(crate) fn wall(&self) -> Timestamp {
        match self.wall.load(Ordering::Relaxed) {
            UNKNOWN => self.own.now(),
            offset => timestamp(self.monotonic_ms().saturating_add(offset)),
        }
    }

    /// This machine's own wall clock.
    pub(crate) fn system_time(&self) -> Timestamp {
        self.own.now()
    }

    pub(crate) fn now(&self) -> Moment {
        self.moment(self.steady())
    }

    /// The time of day, together with a time of a steady clock.
    pub(crate) fn moment(&self, steady: Timestamp) -> Moment {
        let wall = self.wall();
        let agreed = Moment {
            steady,
            wall,
            settled: self.confirmed_time(&self.settled).min(wall),
        };
        weir_mutant::instead(Mutant::TrustOwnClock, agreed, || self.system_time().into())
    }

    /// How far this machine's clock is ahead of the time since `started`, in milliseconds. Changes when the clock is
    /// set.
    pub(crate) fn own_offset_ms(&self) -> i64 {
        let own = i64::try_from(self.own.now().as_millis()).unwrap_or(i64::MAX);
        own.saturating_sub(self.monotonic_ms())
    }

    /// The time of day, if the nodes have agreed on it.
    pub(crate) fn agreed(&self) -> Option<Timestamp> {
        self.is_agreed().then(|| self.wall())
    }

    pub(crate) fn is_agreed(&self) -> bool {
        *self.state.borrow() == AgreementState::Agreed
    }

    /// Waits until another node has reported its clock, if there are others and none has since the start. The leader of a
    /// group must call this before it uses the time of day. Most other members are reachable then, so the wait is short.
    /// Without a response, the members are all on this node.
    pub(crate) async fn until_compared(&self) {
        if *self.state.borrow() != AgreementState::Alone {
            return;
        }
        let mut state = self.state.subscribe();
        let response = state.wait_for(|state| *state != AgreementState::Alone);
        if tokio::time::timeout(SURVEY_TIMEOUT, response).await.is_err() {
            self.set_state(AgreementState::Standalone);
        }
    }

    fn set_state(&self, next: AgreementState) {
        self.state.send_if_modified(|state| {
            // A node that has stopped waiting for the others does not wait again.
            let has_stopped_waiting = *state == AgreementState::Standalone && next == AgreementState::Alone;
            if *state == next || has_stopped_waiting {
                return false;
            }
            *state = next;
            true
        });
    }

    /// Sets the time of day by the clocks of `others`, compared with this machine's clock when that had the offset `own_ms`.
    /// There are `nodes` nodes in all.
    pub(crate) fn update_from_clocks(&self, own_ms: i64, others: &[OtherClocks], nodes: usize) {
        let kept_ms = self.is_agreed().then(|| match self.wall.load(Ordering::Relaxed) {
            UNKNOWN => 0,
            offset => offset.saturating_sub(own_ms),
        });
        let agreement = agree(nodes, others, kept_ms);
        let (state, ahead_ms) = match agreement {
            // The only node follows its clock at once.
            Agreement::Most(_) if nodes <= 1 && others.is_empty() => (AgreementState::Agreed, None),
            Agreement::Most(ahead_ms) | Agreement::Kept(ahead_ms) => (AgreementState::Agreed, Some(ahead_ms)),
            Agreement::Guess(ahead_ms) => (AgreementState::Guessed, Some(ahead_ms)),
            Agreement::Alone => (AgreementState::Alone, None),
        };
        let offset = ahead_ms.map_or(UNKNOWN, |ahead_ms| own_ms.saturating_add(ahead_ms));
        self.wall.store(offset, Ordering::Relaxed);
        let error_ms = match state {
            AgreementState::Agreed if offset != UNKNOWN => self.own_offset_ms().saturating_sub(offset),
            _ => 0,
        };
        self.error_ms.store(error_ms, Ordering::Relaxed);
        self.update_confirmed_times(agreement, nodes);
        self.set_state(state);
    }

    /// Determines which time has certainly passed.
    fn update_confirmed_times(&self, agreement: Agreement, nodes: usize) {
        let mut recent_offsets = self.recent_offsets.lock();
        let is_trusted = match agreement {
            Agreement::Most(_) => nodes >= 3,
            Agreement::Kept(_) => nodes >= 3 && recent_offsets.is_none(),
            Agreement::Guess(_) | Agreement::Alone => false,
        };
        if is_trusted {
            *recent_offsets = None;
            self.removable.store(i64::MAX, Ordering::Relaxed);
            self.settled.store(i64::MAX, Ordering::Relaxed);
            return;
        }
        let offsets = recent_offsets.get_or_insert_default();
        if let Agreement::Guess(_) = agreement {
            offsets.clear();
        }
        let wall = i64::try_from(self.wall().as_millis()).unwrap_or(i64::MAX);
        offsets.push_back((Instant::now(), wall.saturating_sub(self.monotonic_ms())));
        // The oldest record kept must cover the whole confirmation time.
        while offsets
            .get(1)
            .is_some_and(|(at, _)| at.elapsed() >= REMOVAL_CONFIRM_TIME)
        {
            offsets.pop_front();
        }
        let lowest_since = |time: Duration| {
            let first = offsets.iter().rposition(|(at, _)| at.elapsed() >= time)?;
            offsets.range(first..).map(|(_, offset)| *offset).min()
        };
        let removable = lowest_since(REMOVAL_CONFIRM_TIME).unwrap_or(UNKNOWN);
        self.removable.store(removable, Ordering::Relaxed);
        let settled = lowest_since(CREATE_CONFIRM_TIME).unwrap_or(UNKNOWN);
        self.settled.store(settled, Ordering::Relaxed);
    }

    /// A time of day that has certainly passed, even if this machine's clock was wrong for a while. Streams that expired
    /// before it may be removed for good.
    pub(crate) fn safe_expiry_time(&self) -> Timestamp {
        self.confirmed_time(&self.removable)
    }

    fn confirmed_time(&self, offset: &AtomicI64) -> Timestamp {
        match offset.load(Ordering::Relaxed) {
            UNKNOWN => Timestamp::default(),
            i64::MAX => self.wall(),
            offset => timestamp(self.monotonic_ms().saturating_add(offset)).min(self.wall()),
        }
    }

    /// How far this machine's clock is ahead of the agreed time, in milliseconds.
    pub(crate) fn error_ms(&self) -> i64 {
        self.error_ms.load(Ordering::Relaxed)
    }

    /// Whether this machine's clock is too far from the agreed time.
    pub(crate) fn is_wrong(&self) -> bool {
        self.error_ms().unsigned_abs() > MAX_CLOCK_ERROR_MS
    }
}

fn timestamp(millis: i64) -> Timestamp {
    Timestamp::from_millis(u64::try_from(millis).unwrap_or_default())
}

/// The time of day.
impl Clock for ClusterTime {
    fn now(&self) -> Timestamp {
        self.wall()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use super::*;

    #[derive(Default)]
    struct Settable(AtomicU64);

    impl Clock for Settable {
        fn now(&self) -> Timestamp {
            Timestamp::from_millis(self.0.load(Ordering::Relaxed))
        }
    }

    fn at(millis: u64) -> (Arc<Settable>, ClusterTime) {
        let own = Arc::new(Settable(AtomicU64::new(millis)));
        let time = ClusterTime::new(Arc::clone(&own) as Arc<dyn Clock>);
        (own, time)
    }

    #[tokio::test(start_paused = true)]
    async fn wall_clock_jump_does_not_move_steady_clock() {
        let (own, time) = at(1_000_000);
        assert_eq!(time.steady().as_millis(), 1_000_000);
        own.0.store(90_000_000, Ordering::Relaxed);
        tokio::time::advance(Duration::from_secs(5)).await;
        assert_eq!(time.now().steady.as_millis(), 1_005_000);
        assert_eq!(time.now().wall.as_millis(), 90_000_000);
        own.0.store(1_005_000, Ordering::Relaxed);
        assert_eq!(time.now().wall.as_millis(), 1_005_000);
    }

    #[tokio::test(start_paused = true)]
    async fn steady_clock_continues_from_highest_report() {
        let (_, time) = at(9_000_000);
        time.advance_steady(Timestamp::from_millis(5_000));
        time.advance_steady(Timestamp::from_millis(4_000));
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(time.steady().as_millis(), 6_000);
    }

    #[tokio::test(start_paused = true)]
    async fn unconfirmed_jump_is_trusted_after_delay() {
        let (own, time) = at(1_000_000);
        let pass = async |seconds: u64, ahead_ms: u64| {
            for _ in 0..seconds / 10 {
                tokio::time::advance(Duration::from_secs(10)).await;
                let now = 1_000_000 + time.started.elapsed().as_millis() as u64;
                own.0.store(now + ahead_ms, Ordering::Relaxed);
                time.update_from_clocks(time.own_offset_ms(), &[], 1);
            }
            time.safe_expiry_time().as_millis()
        };
        assert_eq!(pass(50, 0).await, 0);
        assert_eq!(time.now().settled, Timestamp::default());
        // A create need not wait for as long as a removal.
        assert_eq!(pass(20, 0).await, 0);
        assert_eq!(time.now().settled, time.wall());
        assert_eq!(pass(530, 0).await, 0);
        assert_eq!(pass(20, 0).await, 1_620_000);
        // A day ahead, first for a while and then for good.
        assert_eq!(pass(500, 86_400_000).await, 2_120_000);
        assert_eq!(pass(600, 0).await, 2_720_000);
        assert_eq!(pass(620, 86_400_000).await, 3_340_000 + 86_400_000);
        // Two other nodes confirm the time, so it is trusted at once.
        time.update_from_clocks(time.own_offset_ms(), &others([0, 0]), 3);
        assert_eq!(time.safe_expiry_time(), time.wall());
    }

    fn others<const N: usize>(ahead_ms: [i64; N]) -> [OtherClocks; N] {
        ahead_ms.map(|own_ms| OtherClocks {
            own_ms,
            agreed_ms: None,
        })
    }

    #[tokio::test(start_paused = true)]
    async fn wall_clock_follows_majority() {
        let minute = 60_000;
        let (own, time) = at(100 * minute);
        // This one is two minutes behind the two others.
        time.update_from_clocks(time.own_offset_ms(), &others([2 * 60_000, 2 * 60_000 + 10]), 3);
        assert_eq!((time.wall().as_millis(), time.is_wrong()), (102 * minute, true));
        // This machine's clock is corrected meanwhile. The cluster's wall clock does not change.
        own.0.store(102 * minute, Ordering::Relaxed);
        assert_eq!(time.wall().as_millis(), 102 * minute);
        time.update_from_clocks(time.own_offset_ms(), &others([0, -3600 * 1000]), 3);
        assert_eq!((time.wall().as_millis(), time.is_wrong()), (102 * minute, false));
        // It is set wrong while the others are asked.
        let before = time.own_offset_ms();
        own.0.store(200 * minute, Ordering::Relaxed);
        time.update_from_clocks(before, &others([0, 0]), 3);
        assert_eq!((time.wall().as_millis(), time.is_wrong()), (102 * minute, true));
        // The others are gone. What was agreed stays, and is still trusted.
        time.update_from_clocks(time.own_offset_ms(), &[], 3);
        assert_eq!((time.wall().as_millis(), time.is_wrong()), (102 * minute, true));
        assert_eq!(
            (time.agreed(), time.safe_expiry_time()),
            (Some(time.wall()), time.wall())
        );
    }

    /// Until the nodes agree, no time counts as certainly passed either.
    #[tokio::test(start_paused = true)]
    async fn isolated_node_compares_clock_before_leading() {
        let (_, time) = at(86_400_000);
        time.update_from_clocks(time.own_offset_ms(), &[], 3);
        assert_eq!((time.agreed(), time.safe_expiry_time()), (None, Timestamp::default()));
        let mut compared = std::pin::pin!(time.until_compared());
        let soon = tokio::time::timeout(SURVEY_TIMEOUT / 2, &mut compared);
        assert!(soon.await.is_err());
        time.update_from_clocks(time.own_offset_ms(), &others([-86_400_000]), 3);
        compared.await;
        assert_eq!((time.wall().as_millis(), time.agreed()), (0, None));
        assert_eq!(time.safe_expiry_time(), Timestamp::default());
        time.update_from_clocks(time.own_offset_ms(), &others([-86_400_000, -86_400_000]), 3);
        assert_eq!((time.agreed(), time.is_wrong()), (Some(Timestamp::default()), true));
    }

    #[tokio::test(start_paused = true)]
    async fn compared_times_out_only_once() {
        let (_, time) = at(0);
        time.update_from_clocks(time.own_offset_ms(), &[], 2);
        let began = Instant::now();
        time.until_compared().await;
        assert_eq!(began.elapsed(), SURVEY_TIMEOUT);
        time.update_from_clocks(time.own_offset_ms(), &[], 2);
        time.until_compared().await;
        assert_eq!(began.elapsed(), SURVEY_TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn first_node_keeps_time_when_another_joins() {
        let minute = 60_000;
        let (own, time) = at(100 * minute);
        time.update_from_clocks(time.own_offset_ms(), &[], 1);
        own.0.store(101 * minute, Ordering::Relaxed);
        assert_eq!(time.agreed().map(Timestamp::as_millis), Some(101 * minute));
        time.update_from_clocks(time.own_offset_ms(), &others([-50_000]), 2);
        assert_eq!((time.wall().as_millis(), time.is_wrong()), (101 * minute, false));
    }
}
