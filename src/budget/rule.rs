//! The rule of fairness: any client may use what is free, and when it runs out, those that hold the most give way.
//!
//! - For new work, [`admits`] decides. Any client may fill a pool's limit. Beyond it lies a margin, which only light clients can
//!   use. Each leaves as much of it free as it holds, so some is left for the next one.
//! - Connections can also be taken back. [`fair_share`] says how much each client may keep then.

/// The size of a pool.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Size {
    /// What any client may fill.
    pub(crate) limit: u64,
    /// A client is light if it holds no more than this, besides one reservation of `largest`.
    pub(crate) light: u64,
    /// The largest reservation that a second client can count on.
    pub(crate) largest: u64,
    /// While no more than this is held, one reservation may have any size. So every one is possible at some time.
    pub(crate) idle: u64,
}

/// A client's wish for more of a pool.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Demand {
    pub(crate) wanted: u64,
    /// What the client holds besides.
    pub(crate) own: u64,
    /// What the other clients hold.
    pub(crate) others: u64,
    /// Whether others wait before it.
    pub(crate) is_behind_others: bool,
}

impl Size {
    /// The most that a client may hold in the margin.
    fn light_with_largest(self) -> u64 {
        self.light.saturating_add(self.largest)
    }

    /// The most that a client can get. Only forced or oversized reservations go beyond it.
    pub(crate) fn per_client(self) -> u64 {
        self.limit.max(self.light_with_largest())
    }

    /// The limit and the margin.
    fn capacity(self) -> u64 {
        let margin = self.light_with_largest().saturating_add(self.light);
        self.per_client().saturating_add(margin)
    }
}

/// Whether a demand is granted now. Otherwise its caller waits, or refuses the request.
pub(crate) fn admits(size: Size, demand: Demand) -> bool {
    let own_after = demand.own.saturating_add(demand.wanted);
    let total_after = demand.others.saturating_add(own_after);
    // A large reservation would wait for ever if all others could pass it.
    if demand.is_behind_others && own_after > size.light {
        return false;
    }
    if total_after <= size.limit || demand.own + demand.others <= size.idle {
        return true;
    }
    let has_had_the_limit = own_after > size.limit && demand.own > size.light;
    let is_light = own_after <= size.light_with_largest() && !has_had_the_limit;
    let left_free = own_after.min(size.light);
    is_light && total_after.saturating_add(left_free) <= size.capacity()
}

/// The most that each client may keep, if their `holdings` must fit into `capacity`. What one does not need goes to the others.
#[must_use]
pub fn fair_share(mut holdings: Vec<u64>, capacity: u64) -> u64 {
    holdings.sort_unstable();
    let mut left = capacity;
    for (served, held) in holdings.iter().enumerate() {
        let equal_part = left / (holdings.len() - served) as u64;
        if *held > equal_part {
            return equal_part;
        }
        left -= held;
    }
    capacity
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heavy_clients_are_refused_first() {
        let size = Size {
            limit: 80,
            light: 10,
            largest: 40,
            idle: 10,
        };
        for (case, wanted, own, others, is_behind_others, is_admitted) in [
            ("a sole client fills the limit", 1, 79, 0, false, true),
            ("but gets nothing of the margin", 1, 80, 0, false, false),
            ("a second client gets the largest reservation", 40, 10, 80, false, true),
            ("and then it is heavy too", 1, 50, 80, false, false),
            ("a third one gets half of the rest", 1, 4, 130, false, true),
            ("and leaves the other half", 1, 5, 130, false, false),
            ("a crowd uses up the margin", 1, 0, 139, false, false),
            ("an idle pool grants any size", 999, 0, 10, false, true),
            ("a busy one does not", 999, 0, 11, false, false),
            ("a light client passes those that wait", 5, 5, 40, true, true),
            ("a heavy one waits for its turn", 6, 5, 40, true, false),
        ] {
            let demand = Demand {
                wanted,
                own,
                others,
                is_behind_others,
            };
            assert_eq!(admits(size, demand), is_admitted, "{case}");
        }
    }

    #[test]
    fn heavy_clients_give_back_first() {
        for (case, holdings, share) in [
            ("all fit", vec![7, 3], 10),
            ("a sole client keeps the capacity", vec![99], 10),
            ("light clients keep all", vec![99, 1, 2], 7),
            ("heavy clients keep equal parts", vec![99, 2, 5], 4),
            ("in a crowd, nobody can count on any", vec![1; 11], 0),
        ] {
            assert_eq!(fair_share(holdings, 10), share, "{case}");
        }
    }
}
