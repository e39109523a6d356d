//! What all requests of a node share, on both of its ports.

use std::sync::Arc;

use weir_budget::{Budget, Client, Pressure, Reservation};

use crate::client::ClientName;
use crate::limits::{
    COMPRESSOR_SHARES, MARGINS_FOR_MODEST_READS, MARGINS_FOR_MODEST_WRITES, MIN_EVENT_BUDGET_BYTES,
    MIN_REQUESTS_UNDER_PRESSURE, THRESHOLD_BYTES_PER_REQUEST, WAKE_BYTES,
};
use crate::problem::{Code, Problem};
use crate::refused::{Reason, Refusals};
use crate::settings::Settings;

pub(crate) struct Budgets {
    pub(crate) bodies: Arc<Budget>,
    /// For large JSON bodies while they are parsed.
    pub(crate) parsing: Arc<Budget>,
    pub(crate) responses: Arc<Budget>,
    /// For SSE events that each reader encodes for itself.
    pub(crate) large_events: Arc<Budget>,
    pub(crate) compressors: Arc<Budget>,
    /// Only counts the requests in flight.
    requests: Arc<Budget>,
    /// Has a reference for each of those that began while memory was short.
    under_pressure: Arc<()>,
    pub(crate) refusals: Refusals,
}

/// A request that [`Budgets::begin_request`] counts.
pub(crate) struct InFlight {
    counted: Reservation,
    under_pressure: Option<Arc<()>>,
}

impl Budgets {
    pub(crate) fn new(settings: &Settings) -> Self {
        // A JSON message is stored with a comma.
        let largest = settings.max_body_bytes + 1;
        Self {
            bodies: Budget::new(settings.max_inflight_body_bytes, largest),
            parsing: Budget::new(settings.max_inflight_body_bytes / 2, 0),
            responses: Budget::with_cache(settings.max_inflight_answer_bytes, largest),
            large_events: Budget::new(settings.max_inflight_answer_bytes.max(MIN_EVENT_BUDGET_BYTES), 0),
            compressors: Budget::new(settings.max_inflight_answer_bytes / COMPRESSOR_SHARES, 0),
            requests: Budget::new(u64::MAX, 0),
            under_pressure: Arc::default(),
            refusals: Refusals::default(),
        }
    }

    /// Counts a request for as long as the result exists. Each takes a connection or a stream, whose buffers no budget covers.
    /// So only so many begin while memory is short, and a client must leave as many of those to others as it has in flight.
    /// Clients with few get more room, but a crowd of them is refused too.
    pub(crate) fn begin_request(
        &self,
        client: Client,
        pressure: Option<&Pressure>,
        is_live: impl FnOnce() -> bool,
    ) -> Result<Option<InFlight>, Problem> {
        let Some(pressure) = pressure else {
            return Ok(None);
        };
        let mut request = InFlight {
            counted: Reservation::of(client, &self.requests),
            under_pressure: None,
        };
        request.counted.force(1);
        let own = request.counted.held_by_client();
        let margin = pressure.threshold_bytes() / THRESHOLD_BYTES_PER_REQUEST;
        let is_modest = own <= MIN_REQUESTS_UNDER_PRESSURE;
        let in_flight = self.requests.limit() - self.requests.free();
        let is_crowded = in_flight > margin;
        if (is_modest && !is_crowded) || !pressure.is_high_with(in_flight * WAKE_BYTES) {
            return Ok(Some(request));
        }
        let limit = match (is_modest, is_live()) {
            (false, _) => margin,
            (true, true) => margin * MARGINS_FOR_MODEST_READS,
            (true, false) => margin * MARGINS_FOR_MODEST_WRITES,
        };
        if own + Arc::strong_count(&self.under_pressure) as u64 > limit {
            let detail = "the node is short of memory, and has many requests in flight";
            return Err(Problem::new(Code::Overloaded, detail)
                .because(Reason::Memory)
                .retry_later());
        }
        request.under_pressure = Some(Arc::clone(&self.under_pressure));
        Ok(Some(request))
    }

    /// Records a refusal, and holds it back if its client retries without a pause.
    pub(crate) async fn pace(&self, client: ClientName<'_>, reason: Reason) {
        let delay = self.refusals.record(client.to_string(), reason);
        // These refusals close their connections, which makes room.
        if !delay.is_zero() && !matches!(reason, Reason::Memory | Reason::Connections) {
            Box::pin(tokio::time::sleep(delay)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_reads_leave_room_for_their_responses() {
        let budgets = Budgets::new(&Settings::default());
        let pressure = Pressure::new(1 << 30);
        let begin = |_| budgets.begin_request(Client::NODE, Some(&pressure), || true).ok();
        let reads = Vec::from_iter((0..200_000).map_while(begin));
        assert!(!pressure.is_high());
        assert!((100_000..180_000).contains(&reads.len()), "{}", reads.len());
    }
}
