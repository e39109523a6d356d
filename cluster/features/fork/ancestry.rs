//! The way of a read through a chain of forks in several groups.

use std::sync::Arc;

use weir_budget::{Client, Pool, Reservation};
use weir_protocol::{Fault, Offset};
use weir_storage::RemoteRange;

/// The memory of a range beside its source's name, with that of the run which it adds to the response.
const RANGE_BYTES: u64 = 256;

/// Usual chains need no reservation, so no other client's reads can get them refused.
const UNRESERVED_BYTES: u64 = 8 * 1024;

/// The range that a fork inherited, then one that its source inherited in turn, and so on. Each ends before the previous one,
/// in which reading continues then. So a read walks the chain only once.
pub(super) struct Ancestry {
    current: RemoteRange,
    later: Vec<RemoteRange>,
    /// Where the response ends at the latest, unless it has only one message.
    limit: u64,
    bytes: u64,
    memory: Reservation,
}

impl Ancestry {
    pub(super) fn new(client: &Client, range: RemoteRange, limit: u64, budget: &Arc<Pool>) -> Self {
        Self {
            current: range,
            later: Vec::new(),
            limit,
            bytes: 0,
            memory: Reservation::new(client, budget),
        }
    }

    /// The range with the data at `from`, as far as it is known.
    pub(super) fn range_at(&mut self, from: Offset) -> &RemoteRange {
        while self.current.until <= from
            && let Some(range) = self.later.pop()
        {
            self.current = range;
        }
        &self.current
    }

    /// Goes on to a range that the current source has inherited. It does not wait for memory, as it holds some.
    pub(super) fn descend(&mut self, range: RemoteRange) -> Result<(), Fault> {
        let left = std::mem::replace(&mut self.current, range);
        if self.current.until.position() >= left.until.position().min(self.limit) {
            // The read does not come back to it.
            return Ok(());
        }
        self.bytes += RANGE_BYTES + left.source.as_str().len() as u64;
        let reserved = self.memory.resize(self.bytes.saturating_sub(UNRESERVED_BYTES));
        reserved.map_err(|_| Fault::Overloaded)?;
        self.later.push(left);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use weir_protocol::StreamName;

    use super::*;

    fn range(until: u64) -> RemoteRange {
        RemoteRange {
            source: StreamName::new(&"x".repeat(1000)).unwrap(),
            source_id: 1,
            until: Offset::new(until).unwrap(),
        }
    }

    #[test]
    fn only_ranges_within_the_response_take_memory() {
        let budget = Pool::new(weir_budget::Kind::ForkChains, 1 << 20, 0);
        let mut ancestry = Ancestry::new(Client::node(), range(2000), 1000, &budget);
        for until in (1000..2000).rev().chain([999; 1000]) {
            ancestry.descend(range(until)).unwrap();
        }
        assert_eq!(budget.free(), budget.limit());
        assert_eq!(ancestry.range_at(Offset::new(999).unwrap()), &range(1000));
    }

    #[test]
    fn second_long_walk_is_refused_until_the_first_ends() {
        let budget = Pool::new(weir_budget::Kind::ForkChains, 1 << 20, 0);
        let walk = || {
            let mut ancestry = Ancestry::new(Client::node(), range(2000), u64::MAX, &budget);
            let walked = (1..2000).rev().try_for_each(|until| ancestry.descend(range(until)));
            walked.map(|()| ancestry)
        };
        let first = walk().unwrap();
        assert_eq!(walk().err(), Some(Fault::Overloaded));
        drop(first);
        assert!(walk().is_ok());
    }
}
