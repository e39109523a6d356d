//! The gate that every request passes, and the pools that the requests of both ports share.

use std::sync::Arc;

use weir_auth::{Login, Right};
use weir_budget::{Client, Governor, Kind, Pool, Reservation};
use weir_protocol::Fault;

use super::overload::{Admitted, Overload, WATCHED_FROM};
use super::refusals::Refusals;
use crate::connection::peer::Peer;
use crate::connection::table::Connection;
use crate::response::problem::{Code, Problem};
use crate::response::reason::Reason;
use crate::settings::Settings;

/// While memory is short, a client is light with one request of a kind per so many bytes of the threshold.
const THRESHOLD_BYTES_PER_REQUEST: u64 = 512 * 1024;

/// What is kept free for each request in flight. One append can wake all live reads, which then each begin a response.
const WAKE_BYTES: u64 = 6 * 1024;

/// The smallest pool for encoders.
const MIN_ENCODER_BYTES: u64 = 16 * 1024 * 1024;

/// See [`Kind`] for the purpose of each pool.
pub(crate) struct Gate {
    live_reads: Arc<Pool>,
    reads: Arc<Pool>,
    writes: Arc<Pool>,
    pub(crate) bodies: Arc<Pool>,
    pub(crate) parsing: Arc<Pool>,
    overload: Overload,
    pub(crate) responses: Arc<Pool>,
    pub(crate) encoders: Arc<Pool>,
    pub(crate) refusals: Refusals,
}

/// The kinds of requests that do not take each other's places, even within one client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    LiveRead,
    Read,
    Write,
}

/// What the gate knows of a request.
pub(crate) struct Applicant<'a> {
    pub(crate) client: &'a Client,
    pub(crate) work: Work,
    /// Whether it has not logged in, although others do. It displaces nobody then.
    pub(crate) is_stranger: bool,
    pub(crate) login: Option<&'a Login>,
    pub(crate) connection: Option<&'a Arc<Connection>>,
}

impl Gate {
    pub(crate) fn new(settings: &Settings, governor: &'static Governor) -> Self {
        // A JSON message is stored with a comma.
        let largest = settings.max_body_bytes + 1;
        let light = governor.threshold_bytes() / THRESHOLD_BYTES_PER_REQUEST;
        Self {
            live_reads: governor.pool(Kind::LiveReads, light, WAKE_BYTES),
            reads: governor.pool(Kind::Reads, light, WAKE_BYTES),
            writes: governor.pool(Kind::Writes, light, WAKE_BYTES),
            bodies: Pool::new(Kind::Bodies, settings.max_inflight_body_bytes, largest),
            parsing: Pool::new(Kind::Parsing, settings.max_inflight_body_bytes / 2, 0),
            overload: Overload::new(),
            responses: Pool::with_cache(Kind::Responses, settings.max_inflight_answer_bytes, largest),
            encoders: Pool::new(
                Kind::Encoders,
                settings.max_inflight_answer_bytes.max(MIN_ENCODER_BYTES),
                0,
            ),
            refusals: Refusals::default(),
        }
    }

    /// Enters a request and its connection in its client's account. The request counts until the result is dropped.
    pub(crate) fn admit(&self, applicant: &Applicant<'_>) -> Result<Reservation, Problem> {
        if !claim_connection(applicant) {
            let problem = Problem::new(Code::Unavailable, "this node has reached max_connections");
            return Err(problem.because(Reason::Connections).retry_later());
        }
        let pool = match applicant.work {
            Work::LiveRead => &self.live_reads,
            Work::Read => &self.reads,
            Work::Write => &self.writes,
        };
        let mut place = Reservation::new(applicant.client, pool);
        if place.resize(1).is_err() {
            let detail = "the node is short of memory and has too many requests in flight; retry in a moment";
            return Err(Problem::new(Code::Overloaded, detail)
                .because(Reason::Memory)
                .retry_later());
        }
        Ok(place)
    }

    /// Refuses an append if the node is overloaded. `None` while there are too few writes for that.
    pub(crate) fn admit_append(&self, client: &Client, peer: Option<&Peer>) -> Result<Option<Admitted<'_>>, Fault> {
        if self.writes.used() < WATCHED_FROM {
            return Ok(None);
        }
        let has_left = || peer.is_some_and(Peer::has_closed);
        self.overload.admit(client, has_left).map(Some)
    }

    /// Records a refusal, and holds it back if its client retries without a pause.
    pub(crate) async fn pace(&self, client: &Client, reason: Reason) {
        let delay = self.refusals.record(client.name().to_owned(), reason);
        // These refusals close their connections, which makes room.
        if !delay.is_zero() && !matches!(reason, Reason::Memory | Reason::Connections) {
            Box::pin(tokio::time::sleep(delay)).await;
        }
    }
}

fn claim_connection(applicant: &Applicant<'_>) -> bool {
    let Some(connection) = applicant.connection else {
        return true;
    };
    let may_claim = !applicant.is_stranger || connection.is_admitted();
    let is_write = || applicant.work == Work::Write && applicant.login.is_none_or(may_write);
    may_claim && connection.claim(applicant.client, is_write).is_ok()
}

fn may_write(login: &Login) -> bool {
    let has = |right| !login.grants.ranges(right).is_empty();
    has(Right::Append) || has(Right::Create)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gate(used_bytes: fn() -> Option<u64>) -> Gate {
        Gate::new(
            &Settings::default(),
            Box::leak(Box::new(Governor::new(128 << 20, used_bytes))),
        )
    }

    fn fill(gate: &Gate, client: &str, work: Work) -> Vec<Reservation> {
        let applicant = Applicant {
            client: &Client::named(client),
            work,
            is_stranger: false,
            login: None,
            connection: None,
        };
        (0..100_000).map_while(|_| gate.admit(&applicant).ok()).collect()
    }

    #[test]
    fn idle_reads_leave_room_for_their_responses() {
        let gate = gate(|| Some(68 << 20));
        let reads = fill(&gate, "proxy", Work::LiveRead);
        assert_eq!(reads.len() as u64, (60 << 20) / WAKE_BYTES - 1);
    }

    #[test]
    fn readers_take_no_places_of_writes_even_within_one_client() {
        let gate = gate(|| Some(128 << 20));
        let held = [Work::LiveRead, Work::Read, Work::Write].map(|work| fill(&gate, "proxy", work));
        assert_eq!(held.each_ref().map(Vec::len), [256; 3]);
        let others = Vec::from_iter((0..30).map(|other| fill(&gate, &format!("user {other}"), Work::LiveRead)));
        assert!(others.iter().all(|reads| !reads.is_empty()));
    }
}
