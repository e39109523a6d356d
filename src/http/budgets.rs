//! What all requests of a node share, on both of its ports.

use std::sync::Arc;

use weir_budget::{Budget, Client, Pressure, Reservation};

use crate::client::ClientName;
use crate::limits::{COMPRESSOR_SHARES, REQUESTS_UNDER_PRESSURE};
use crate::problem::{Code, Problem};
use crate::refused::{Reason, Refusals};
use crate::settings::Settings;

pub(crate) struct Budgets {
    pub(crate) bodies: Arc<Budget>,
    /// For large JSON bodies while they are parsed.
    pub(crate) parsing: Arc<Budget>,
    pub(crate) responses: Arc<Budget>,
    pub(crate) compressors: Arc<Budget>,
    /// Only counts the requests in flight.
    requests: Arc<Budget>,
    pub(crate) refusals: Refusals,
}

impl Budgets {
    pub(crate) fn new(settings: &Settings) -> Self {
        // A JSON message is stored with a comma.
        let largest = settings.max_body_bytes + 1;
        Self {
            bodies: Budget::new(settings.max_inflight_body_bytes, largest),
            parsing: Budget::new(settings.max_inflight_body_bytes / 2, 0),
            responses: Budget::with_cache(settings.max_inflight_answer_bytes, largest),
            compressors: Budget::new(settings.max_inflight_answer_bytes / COMPRESSOR_SHARES, 0),
            requests: Budget::new(u64::MAX, 0),
            refusals: Refusals::default(),
        }
    }

    /// Counts a request for as long as the result exists. While memory is short, refuses a client that has many: each takes a
    /// connection or a stream, whose buffers no budget covers.
    pub(crate) fn begin_request(&self, client: Client) -> Result<Option<Reservation>, Problem> {
        let Some(pressure) = Pressure::of_process() else {
            return Ok(None);
        };
        let mut request = Reservation::of(client, &self.requests);
        request.force(1);
        if request.held_by_client() > REQUESTS_UNDER_PRESSURE && pressure.is_high() {
            let detail = "the node is short of memory, and this client has many requests in flight";
            return Err(Problem::new(Code::Overloaded, detail)
                .because(Reason::Memory)
                .retry_later());
        }
        Ok(Some(request))
    }

    /// Records a refusal, and holds it back if its client retries without a pause.
    pub(crate) async fn pace(&self, client: ClientName<'_>, reason: Reason) {
        let delay = self.refusals.record(client.to_string(), reason);
        // That refusal closes its connection, which frees memory.
        if !delay.is_zero() && reason != Reason::Memory {
            Box::pin(tokio::time::sleep(delay)).await;
        }
    }
}
