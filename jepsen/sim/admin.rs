//! The part of the admin API that the workload `retention` and the probe use. The real routes belong to the server, which is not
//! simulated.

use std::convert::Infallible;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _};
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use turmoil::net::TcpListener;
use weir_cluster::{AdminError, Limits, Node, Policy, PolicyState};
use weir_jepsen::history::{self, Retain};

use crate::network::Traced;

/// Serves operators for ever.
pub(crate) async fn serve(listener: TcpListener, node: &Node) {
    let connections = stream::repeat(()).filter_map(|()| async { listener.accept().await.ok() });
    let serving = connections.for_each_concurrent(None, |(stream, _)| async move {
        let service = service_fn(|request| respond(node, request));
        let _ = http1::Builder::new()
            .serve_connection(TokioIo::new(Traced(stream)), service)
            .await;
    });
    serving.await;
}

async fn respond(node: &Node, request: Request<Incoming>) -> Result<Response<Full<Bytes>>, Infallible> {
    let (status, body) = match execute(node, request).await {
        Ok(document) => (StatusCode::OK, document.to_string()),
        Err(AdminError::Unknown(reason)) => (StatusCode::NOT_FOUND, reason),
        Err(AdminError::Impossible(reason)) => (StatusCode::CONFLICT, reason),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
    };
    let mut response = Response::new(Full::from(body));
    *response.status_mut() = status;
    Ok(response)
}

async fn execute(node: &Node, request: Request<Incoming>) -> Result<Value, AdminError> {
    let (admin, (head, body)) = (node.admin(), request.into_parts());
    match (head.method, head.uri.path()) {
        (Method::GET, "/readyz") => {
            if let Some(reason) = admin.local.why_not_ready() {
                return Err(AdminError::Impossible(reason));
            }
        }
        (Method::GET, "/v1/policies") => {
            let policies: Value = admin.policies.list().await?.iter().map(render).collect();
            return Ok(json!({ "policies": policies }));
        }
        (Method::GET, "/v1/usage") => {
            let prefix = head.uri.query().unwrap_or_default().trim_start_matches("prefix=");
            let total = admin.policies.usage(prefix, 0).await?.total;
            let quota = admin.policies.quota(prefix).await.map(|quota| quota.used);
            let quota = quota.map(|used| json!({ "used_bytes": used.bytes, "used_streams": used.streams }));
            return Ok(json!({ "bytes": total.bytes, "streams": total.streams, "quota": quota }));
        }
        (Method::POST, "/v1/policies") => {
            let mut policy = PolicyState::from(parse(body).await?);
            policy.each_child = weir_cluster::parent_of_pattern(&policy.policy.prefix).is_some();
            admin.policies.set(&policy).await?;
        }
        (Method::POST, "/v1/policies/delete") => admin.policies.delete(&parse(body).await?.prefix).await?,
        (_, path) => return Err(AdminError::Unknown(path.to_owned())),
    }
    Ok(Value::Null)
}

async fn parse(body: Incoming) -> Result<Policy, AdminError> {
    let body = body.collect().await.ok();
    let policy = body.and_then(|body| serde_json::from_slice::<history::Policy>(&body.to_bytes()).ok());
    let policy = policy.ok_or_else(|| AdminError::Impossible("the body is no policy".to_owned()))?;
    let Retain { bytes, seconds } = policy.retain;
    Ok(Policy {
        retention: (policy.retain_all || !policy.retain.is_unlimited()).then_some(Limits { bytes, seconds }),
        prefix: policy.prefix,
        max_bytes: policy.max_bytes,
        max_streams: None,
    })
}

fn render(state: &PolicyState) -> Value {
    json!({
        "prefix": state.policy.prefix,
        "pending": state.pending,
        "max_bytes": state.policy.max_bytes,
        "used_bytes": state.used.bytes,
        "used_streams": state.used.streams,
    })
}
