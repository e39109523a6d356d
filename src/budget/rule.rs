//! The rule of fairness: any client may use what is free, and when it runs out, those that hold the most give way.
//!
//! - For new work, [`admits`] decides. Any client may fill a pool's limit. Beyond it lies a margin, which only light clients can
//!   use. Each leaves at least as much of it free as it holds, so some is left for the next one.
//! - Connections can also be taken back. [`give_way`] chooses them.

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
    /// A client in the margin leaves room for so many others like itself, up to `light`.
    pub(crate) successors: u64,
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
    let left_free = own_after.saturating_mul(size.successors).min(size.light);
    is_light && total_after.saturating_add(left_free) <= size.capacity()
}

/// Something that can be taken back from a client.
#[derive(Debug)]
pub struct Holding<T> {
    /// What it is.
    pub item: T,
    /// What taking it back would free.
    pub amount: u64,
    /// What its client holds up to and including this item, if it counts those first that it would rather keep.
    pub own: u64,
}

/// What must go for the rest to fit into `capacity`. Among equals, the later one gives way.
#[must_use]
pub fn give_way<T>(mut holdings: Vec<Holding<T>>, capacity: u64) -> Vec<T> {
    holdings.sort_by_key(|holding| holding.own);
    let mut total = 0;
    let beyond = holdings.into_iter().skip_while(|holding| {
        total += holding.amount;
        total <= capacity
    });
    beyond.map(|holding| holding.item).collect()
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
            successors: 1,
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
        // Each letter is a connection of that client, and four fit.
        for (case, connections, closed) in [
            ("all fit", "aaab", ""),
            ("a sole client keeps the capacity", "aaaaaa", "aa"),
            ("light clients keep all", "aaaabc", "aa"),
            ("heavy clients keep equal parts", "aaaabbb", "aba"),
            ("in a crowd, only the surplus goes", "abcde", "e"),
        ] {
            let holdings = connections.char_indices().map(|(index, client)| Holding {
                item: client,
                amount: 1,
                own: connections[..=index].matches(client).count() as u64,
            });
            assert_eq!(String::from_iter(give_way(holdings.collect(), 4)), closed, "{case}");
        }
    }
}
