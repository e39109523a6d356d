//! What a node knows about its addresses: since when it has been there, and which other clusters are.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use weir_proto::control::Tenure;
use weir_protocol::Timestamp;

use super::{Event, Isolation, MAX_CALLERS, Neighbour, Relation, Standing, Verdict};

/// A node that has not noted its majority for this long was suspended, and is no witness of that time.
const LAPSE: Duration = Duration::from_secs(3);

/// When a node first ran at its peer address, as a member of its cluster. The default matches no node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Arrival {
    cluster: String,
    address: String,
    /// By the machine's clock. `None` if an older release ran then.
    at_ms: Option<u64>,
}

/// The part of [`OwnAddresses`] that outlives the process.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Claim {
    arrival: Option<Arrival>,
    /// See [`Standing::confirm`]. By the machine's clock.
    confirmed_at_ms: Option<u64>,
    /// The address at which the node has had to wait for another cluster to stop.
    waited_at: Option<String>,
    /// See [`Tenure::met_at`].
    met_at: BTreeSet<String>,
}

#[derive(Default)]
pub(super) struct OwnAddresses {
    pub(super) claim: Claim,
    /// The time for which the node has had a majority without a break.
    working: Option<Range<Instant>>,
    /// The addresses of nodes that have called without naming a cluster since the last round.
    visitors: BTreeSet<String>,
    /// Whether a member of any cluster has connected.
    was_called: bool,
    neighbours: Vec<Neighbour>,
}

impl OwnAddresses {
    fn working_since(&self) -> Option<Instant> {
        let working = self.working.as_ref()?;
        (working.end.elapsed() < LAPSE).then_some(working.start)
    }
}

impl Standing {
    /// Notes that the node runs at its address, unless it has lost that.
    pub(crate) fn arrive(&self, cluster: &str, now: Timestamp, has_run_before: bool) {
        if self.successor().is_some() {
            return;
        }
        let mut state = self.state.lock();
        let address = state.address.clone();
        let at_ms = match &state.addresses.claim.arrival {
            Some(arrival) if arrival.address == address && arrival.cluster == cluster => return,
            None if has_run_before => None,
            _ => Some(now.as_millis()),
        };
        let cluster = cluster.to_owned();
        state.addresses.claim.arrival = Some(Arrival {
            cluster,
            address,
            at_ms,
        });
        self.unsaved.notify_one();
    }

    pub(crate) fn has_waited(&self) -> bool {
        let state = self.state.lock();
        state.addresses.claim.waited_at.as_ref() == Some(&state.address)
    }

    /// Stores that another cluster has looked for its member at this address.
    pub(crate) async fn note_waiting(self: &Arc<Self>) {
        self.change(|state| state.addresses.claim.waited_at = Some(state.address.clone()));
        self.save().await;
    }

    /// The cluster that has superseded this node.
    pub(crate) fn successor(&self) -> Option<String> {
        self.verdict()?.successor
    }

    /// Notes that the cluster held its addresses at this time: all members responded, or it worked beside an intruder.
    pub(crate) fn confirm(&self, at: Timestamp) {
        self.state.lock().addresses.claim.confirmed_at_ms = Some(at.as_millis());
        self.unsaved.notify_one();
    }

    /// Notes whether most voters of the meta group respond.
    pub(crate) fn note_majority(&self, has_majority: bool) {
        let mut state = self.state.lock();
        let now = Instant::now();
        let since = state.addresses.working_since().unwrap_or(now);
        state.addresses.working = (has_majority && state.phase.verdict().is_none()).then_some(since..now);
    }

    /// `now` is the machine's time. Nodes exchange only durations, so their clocks need not agree.
    pub(crate) fn tenure(&self, now: Timestamp) -> Tenure {
        let state = self.state.lock();
        let addresses = &state.addresses;
        let since = |at_ms: u64| now.as_millis().saturating_sub(at_ms);
        let age_ms = |arrival: &Arrival| arrival.at_ms.map_or(u64::MAX, since);
        let working = addresses
            .working_since()
            .map(|since| since.elapsed())
            .unwrap_or_default();
        let arrival = addresses
            .claim
            .arrival
            .as_ref()
            .filter(|arrival| arrival.address == state.address);
        Tenure {
            is_restored: state.rules.is_restored,
            age_ms: arrival.map_or(0, age_ms),
            working_ms: u64::try_from(working.as_millis()).unwrap_or(u64::MAX),
            confirmed_ms: addresses.claim.confirmed_at_ms.map(since),
            met_at: addresses.claim.met_at.iter().cloned().collect(),
        }
    }

    pub(crate) fn note_member_call(&self) {
        self.state.lock().addresses.was_called = true;
    }

    pub(crate) fn was_called_by_a_member(&self) -> bool {
        self.state.lock().addresses.was_called
    }

    pub(crate) fn note_visitor(&self, address: &str) {
        let visitors = &mut self.state.lock().addresses.visitors;
        if !address.is_empty() && visitors.len() < MAX_CALLERS {
            visitors.insert(address.to_owned());
        }
    }

    /// The addresses of new visitors, and those at which the node has met other clusters.
    pub(crate) fn take_leads(&self) -> BTreeSet<String> {
        let addresses = &mut self.state.lock().addresses;
        &std::mem::take(&mut addresses.visitors) | &addresses.claim.met_at
    }

    pub(crate) fn neighbours(&self) -> Vec<Neighbour> {
        self.state.lock().addresses.neighbours.clone()
    }

    /// What the status says about other clusters. One that has won is a verdict instead.
    pub(crate) fn neighbour_warnings(&self) -> Vec<String> {
        let addresses = &self.state.lock().addresses;
        addresses.neighbours.iter().filter_map(warning).collect()
    }

    /// Acts on the result of a round that began in `history`.
    pub(crate) fn meet(&self, neighbours: Vec<Neighbour>, history: u64) {
        let last = self.neighbours();
        if last.is_empty() && neighbours.is_empty() {
            return;
        }
        for cause in neighbours
            .iter()
            .filter(|found| !last.contains(found))
            .filter_map(warning)
        {
            tracing::warn!(cause, "two clusters share one set of addresses");
        }
        self.change(|state| {
            for neighbour in &neighbours {
                let claim = &mut state.addresses.claim;
                if neighbour.relation != Relation::Stranger {
                    let room = MAX_CALLERS.saturating_sub(claim.met_at.len());
                    claim.met_at.extend(neighbour.addresses.iter().take(room).cloned());
                }
                if neighbour.relation == Relation::Incumbent {
                    // So it can succeed nobody, until a recovery lets it arrive again.
                    claim.arrival = Some(Arrival::default());
                }
                if neighbour.has_won() {
                    state.step(Event::Isolate(Verdict {
                        isolation: Isolation::Superseded,
                        history,
                        cause: neighbour.advice(),
                        successor: Some(neighbour.cluster.clone()),
                    }));
                } else if neighbour.relation == Relation::Intruder {
                    state.step(Event::Acquit(neighbour.cluster.clone()));
                }
            }
            state.addresses.neighbours = neighbours;
        });
    }
}

fn warning(neighbour: &Neighbour) -> Option<String> {
    (!neighbour.has_won()).then(|| neighbour.advice())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn working_time_ends_with_the_majority_or_a_suspension() {
        let standing = Standing::default();
        for (pause_ms, has_majority, expected) in [
            (0, true, 0),
            (1000, true, 1000),
            (1000, true, 2000),
            (9000, true, 0),
            (1000, true, 1000),
            (1000, false, 0),
        ] {
            tokio::time::advance(Duration::from_millis(pause_ms)).await;
            standing.note_majority(has_majority);
            assert_eq!(standing.tenure(Timestamp::from_millis(0)).working_ms, expected);
        }
    }

    #[test]
    fn age_counts_from_the_first_run_at_an_address() {
        let standing = Standing::default();
        for (address, now, expected) in [("a:1", 10, u64::MAX), ("b:1", 20, 0), ("b:1", 50, 30)] {
            let now = Timestamp::from_millis(now);
            standing.state.lock().address = address.to_owned();
            standing.arrive("own", now, true);
            assert_eq!(standing.tenure(now).age_ms, expected);
        }
    }
}
