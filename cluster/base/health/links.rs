//! What pings show about the other nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::delays::Window;
use super::facts::{PeerFacts, PeerReport};
use super::failures::{Failures, RecentFailures};

/// A link is steady once its pings have succeeded for this long. After a restart or a partition, connections return one by one.
const STEADY_AFTER: Duration = Duration::from_secs(6);

/// It is no longer steady when its last response is this old.
const UNSTEADY_AFTER: Duration = Duration::from_millis(1500);

/// A node is silent when it misses a ping that is sent this long after another one that it has missed. This is longer than
/// [`UNSTEADY_AFTER`]: if the node has died, no other one still reports a steady link to it.
const SILENT_AFTER: Duration = Duration::from_millis(1800);

/// A longer gap between responses is an interruption, even if it was this node that did not run.
const MAX_GAP: Duration = Duration::from_millis(2500);

/// So many missed pings in a row are an outage.
const OUTAGE_PINGS: u32 = 2;

/// So many responses in a row are more than a flicker.
const BACK_PINGS: u32 = 4;

/// The result of a ping.
pub(crate) struct Ping {
    pub(crate) node: u64,
    pub(crate) sent_at: Instant,
    /// The round trip and the response.
    pub(crate) response: Option<(Duration, PeerReport)>,
    /// Whether the node's last process has ended, even if a new one has responded.
    pub(crate) has_ended: bool,
    /// The uptime of the process that has responded.
    pub(crate) uptime: Duration,
}

#[derive(Debug, Default)]
struct Link {
    round_trips: Window<5>,
    /// When the first and the last of the latest run of successful pings were sent.
    responded: Option<(Instant, Instant)>,
    /// The same for the pings that it has missed since then.
    missed: Option<(Instant, Instant)>,
    missed_pings: u32,
    /// The responses since the last missed ping.
    responses: u32,
    is_stopping: bool,
    outages: Failures,
}

impl Link {
    fn note(&mut self, ping: &Ping) {
        let Some((round_trip, _)) = &ping.response else {
            let first = self.missed.map_or(ping.sent_at, |(first, _)| first);
            self.missed = Some((first, ping.sent_at));
            self.missed_pings = self.missed_pings.saturating_add(1);
            self.responses = 0;
            return;
        };
        let was_out = ping.has_ended || self.missed_pings >= OUTAGE_PINGS;
        // A node that merely starts later than this one has not failed.
        let was_running = self.missed.is_some_and(|(first, _)| ping.uptime >= first.elapsed());
        let has_run = was_running || self.responded.is_some();
        if was_out && has_run && !self.is_stopping {
            self.outages.add();
        }
        if ping.has_ended {
            self.is_stopping = false;
        }
        let is_unbroken = self.missed.is_none() && !ping.has_ended;
        let first = match self.responded {
            Some((first, last)) if is_unbroken && ping.sent_at - last < MAX_GAP => first,
            _ => ping.sent_at,
        };
        self.responded = Some((first, ping.sent_at));
        self.missed = None;
        self.missed_pings = 0;
        self.responses = self.responses.saturating_add(1);
        self.round_trips.push(*round_trip);
    }

    fn is_silent(&self) -> bool {
        self.missed.is_some_and(|(first, last)| last - first >= SILENT_AFTER)
    }

    fn is_steady(&self) -> bool {
        let is_lasting =
            |(first, last): (Instant, Instant)| last - first >= STEADY_AFTER && last.elapsed() < UNSTEADY_AFTER;
        self.missed.is_none() && self.responded.is_some_and(is_lasting)
    }
}

/// The links to the other nodes in use.
#[derive(Debug, Default)]
pub(super) struct Links(BTreeMap<u64, Link>);

impl Links {
    /// Records a ping as soon as it ends. Its round may still wait for a silent node.
    pub(super) fn note_ping(&mut self, ping: &Ping) {
        self.0.entry(ping.node).or_default().note(ping);
    }

    /// Ends a round whose pings were all recorded.
    pub(super) fn note_round(&mut self, pings: Vec<Ping>) -> Vec<PeerFacts> {
        self.0.retain(|node, _| pings.iter().any(|ping| ping.node == *node));
        let facts = pings.into_iter().map(|ping| {
            let link = self.0.entry(ping.node).or_default();
            PeerFacts {
                node: ping.node,
                is_silent: link.is_silent(),
                is_back: link.responses >= BACK_PINGS,
                is_steady: link.is_steady(),
                report: ping.response.map(|(_, report)| report),
            }
        });
        facts.collect()
    }

    pub(super) fn note_stopping(&mut self, node: u64) {
        if let Some(link) = self.0.get_mut(&node) {
            link.is_stopping = true;
        }
    }

    /// The round trips to the nodes that respond.
    pub(super) fn round_trips(&self) -> impl Iterator<Item = (u64, Window<5>)> {
        let responding = self.0.iter().filter(|(_, link)| link.missed.is_none());
        responding.map(|(node, link)| (*node, link.round_trips))
    }

    pub(super) fn silent(&self) -> Vec<u64> {
        self.nodes_where(Link::is_silent)
    }

    pub(super) fn unsteady(&self) -> Vec<u64> {
        self.nodes_where(|link| !link.is_steady())
    }

    fn nodes_where(&self, holds: impl Fn(&Link) -> bool) -> Vec<u64> {
        let links = self.0.iter().filter(|(_, link)| holds(link));
        links.map(|(node, _)| *node).collect()
    }

    pub(super) fn outages_of(&self, node: u64) -> RecentFailures {
        self.0.get(&node).map(|link| link.outages.recent()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One ping a second to node 2: `.` responds, `x` is missed, `R` responds from a new process, `S` announces a shutdown,
    /// and `O` responds from a process that is older than the first ping.
    async fn after(pings: &str) -> Links {
        let mut links = Links::default();
        for ping in pings.chars() {
            tokio::time::advance(Duration::from_secs(1)).await;
            if ping == 'S' {
                links.note_stopping(2);
            }
            links.note_ping(&Ping {
                node: 2,
                sent_at: Instant::now(),
                response: (ping != 'x').then(Default::default),
                has_ended: ping == 'R',
                uptime: Duration::from_secs(if ping == 'O' { 60 } else { 1 }),
            });
        }
        links
    }

    #[tokio::test(start_paused = true)]
    async fn only_unplanned_outages_count() {
        for (pings, outages) in [
            ("xxx...", 0),
            ("xxxOOO", 1),
            ("xOOO", 0),
            (".x.x.x.", 0),
            (".xx.xxxx.", 2),
            (".R.R.xxR", 3),
            (".S.xxR.SR", 0),
            (".SxxR.xxR", 1),
        ] {
            assert_eq!(after(pings).await.outages_of(2).count, outages, "{pings}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn link_is_unsteady_before_it_is_silent_and_after_its_return() {
        for (pings, is_steady, is_silent) in [
            (".......", true, false),
            (".......xx", false, false),
            (".......xxx", false, true),
            (".......xxx.....", false, false),
            (".......R", false, false),
        ] {
            let links = after(pings).await;
            assert_eq!(links.unsteady().is_empty(), is_steady, "{pings}");
            assert_eq!(links.silent() == [2], is_silent, "{pings}");
        }
        let links = after(".......").await;
        tokio::time::advance(SILENT_AFTER).await;
        assert_eq!(links.unsteady(), [2]);
    }
}
