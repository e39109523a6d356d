//! Sends a request to one node after the other, until one serves it.
//!
//! A request goes to a further node only if that cannot apply it twice. In any case, the next request avoids the node
//! that has failed, so callers that know their write to be idempotent fail over by retrying it.
//!
//! A time limit cannot tell a frozen node from a long-poll or a slow upload. So while a request waits, *probes* ask
//! whether its node still responds.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use reqwest::{Method, Request, StatusCode};
use tokio::time::sleep;
use weir_protocol::headers;

use crate::client::error::ClientError;
use crate::client::nodes::Nodes;
use crate::client::output;
use crate::format::duration;

/// How long a request waits before each probe.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Sends requests to the nodes.
pub(super) struct Failover<'a> {
    pub(super) nodes: &'a Nodes,
    /// Has no token, and connections of its own, so that a probe does not queue behind an upload.
    pub(super) probes: &'a reqwest::Client,
    pub(super) is_admin: bool,
}

impl Failover<'_> {
    /// Calls `attempt` at most once for each node, with the request and the node's index.
    ///
    /// # Errors
    /// The first error that ends the search. If all nodes fail, a node's response is preferred to a missing one.
    pub(super) async fn send<T, F: Future<Output = Result<T, ClientError>>>(
        &self,
        request: &Request,
        attempt: impl Fn(Request, usize) -> F,
    ) -> Result<T, ClientError> {
        let nodes = self.nodes.all();
        let current = self.nodes.current();
        let is_repeatable = is_repeatable(request);
        let mut errors = Vec::new();
        for tried in 0..nodes.len() {
            let index = (current.index + tried) % nodes.len();
            let is_unknown = tried > 0 || !current.has_served;
            let has_alternative = tried + 1 < nodes.len();
            // Such a write has only one chance, which a frozen node would waste.
            if !is_repeatable
                && is_unknown
                && has_alternative
                && let Err(error) = self.probe(index).await
            {
                self.nodes.record_failure(index);
                errors.push(error);
                continue;
            }
            let copy = request.try_clone();
            let copy = copy.ok_or_else(|| ClientError::Setup("a request's body is not in memory".to_owned()))?;
            let result = tokio::select! {
                biased;
                result = attempt(copy, index) => result,
                error = self.until_frozen(index) => Err(error),
            };
            match result {
                Err(error) if is_failure_of_node(&error) => {
                    self.nodes.record_failure(index);
                    if !is_repeatable && !self.had_no_effect(&error) {
                        return Err(error);
                    }
                    errors.push(error);
                }
                result => {
                    if let Some(error) = errors.first() {
                        output::print_stderr(format!("weir: {error}; continuing with {}", nodes[index].name()));
                    }
                    return result;
                }
            }
        }
        let responded = errors.iter().position(|error| error.status().is_some());
        Err(errors.swap_remove(responded.unwrap_or_default()))
    }

    /// Whether a node that has failed is known not to have applied the request. Neither a proxy's 503 nor the admin
    /// port's says so.
    fn had_no_effect(&self, error: &ClientError) -> bool {
        match error {
            ClientError::Unreachable { may_have_arrived, .. } => !may_have_arrived,
            ClientError::Untrusted { .. } => true,
            _ => !self.is_admin && matches!(error.code(), Some("unavailable" | "UNAVAILABLE")),
        }
    }

    /// Completes once the node is silent while another one responds. If all are silent, the cause is probably this
    /// machine's network, and the request is better left to go on.
    async fn until_frozen(&self, index: usize) -> ClientError {
        loop {
            sleep(PROBE_INTERVAL).await;
            if self.probe(index).await.is_ok() {
                continue;
            }
            let others = (0..self.nodes.all().len()).filter(|other| *other != index);
            let probes = FuturesUnordered::from_iter(others.map(|other| self.probe(other)));
            if probes.any(|probe| std::future::ready(probe.is_ok())).await {
                return ClientError::Unreachable {
                    url: self.nodes.all()[index].name().to_owned(),
                    cause: "it has fallen silent".to_owned(),
                    may_have_arrived: true,
                };
            }
        }
    }

    /// Asks whether a node responds. Both ports respond to this request at once, and without a token.
    async fn probe(&self, index: usize) -> Result<(), ClientError> {
        let node = &self.nodes.all()[index];
        let mut request = Request::new(Method::OPTIONS, self.nodes.first().resource("/livez"));
        *request.timeout_mut() = Some(PROBE_TIMEOUT);
        let cause = match self.probes.execute(self.nodes.direct(request, index)).await {
            Ok(response) if is_unavailable(response.status()) => format!("HTTP {}", response.status()),
            Ok(_) => return Ok(()),
            Err(error) if error.is_timeout() => format!("it was silent for {}", duration(PROBE_TIMEOUT)),
            Err(error) => return Err(ClientError::unreachable(node.name(), &error)),
        };
        Err(ClientError::Unreachable {
            url: node.name().to_owned(),
            cause,
            may_have_arrived: false,
        })
    }
}

/// Whether sending a request twice does no harm.
fn is_repeatable(request: &Request) -> bool {
    match *request.method() {
        // The response to a repeated create does not say whether a stream has got its first data.
        Method::PUT => request.body().is_none() || request.url().path().contains("/__ds/subscriptions/"),
        Method::POST => request.headers().contains_key(headers::PRODUCER_ID),
        ref method => method.is_safe(),
    }
}

/// Whether another node may do better.
fn is_failure_of_node(error: &ClientError) -> bool {
    matches!(error, ClientError::Unreachable { .. } | ClientError::Untrusted { .. })
        || error.status().is_some_and(is_unavailable)
}

/// A proxy responds with 502 or 504 for a node that is down.
fn is_unavailable(status: StatusCode) -> bool {
    matches!(
        status,
        StatusCode::BAD_GATEWAY | StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT
    )
}
