//! How much one client may take beside the others.
//!
//! Any client may fill the limit. Beyond it lies a margin, which only clients that hold little can use: it has room for the
//! largest reservation and for a reserve. A client leaves as much of the reserve free as it holds, so some is always left.

/// The reserve is one part in so many of the limit.
const RESERVE_PARTS: u64 = 8;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Shares {
    pub(crate) limit: u64,
    /// The largest reservation that a second client can count on.
    pub(crate) largest: u64,
    /// While no more than this is held, one reservation may have any size.
    pub(crate) idle: u64,
}

impl Shares {
    pub(crate) fn new(limit: u64, largest: u64) -> Self {
        Self {
            limit,
            largest,
            idle: limit / RESERVE_PARTS,
        }
    }

    pub(crate) fn reserve(self) -> u64 {
        self.limit / RESERVE_PARTS
    }

    /// The most that a client may hold in order to use the margin.
    fn modest(self) -> u64 {
        self.largest.saturating_add(self.reserve())
    }

    /// The most that one client's reservations count against others. Only forced or oversized ones go beyond it.
    pub(crate) fn per_client(self) -> u64 {
        self.limit.max(self.modest())
    }

    /// Whether a client that holds `own` may add `wanted`, while the other clients hold `others`.
    pub(crate) fn admit(self, wanted: u64, own: u64, others: u64) -> bool {
        let mine = own.saturating_add(wanted);
        let total = others.saturating_add(mine);
        // So anything can be reserved at some time, whatever the limit.
        let is_nearly_idle = own + others <= self.idle;
        if total <= self.limit || is_nearly_idle {
            return true;
        }
        let is_within_share = mine <= self.limit || own <= self.reserve();
        let capacity = self
            .per_client()
            .saturating_add(self.modest())
            .saturating_add(self.reserve());
        let left_free = mine.min(self.reserve());
        is_within_share && mine <= self.modest() && total.saturating_add(left_free) <= capacity
    }
}
