//! The list of subscriptions.

use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use weir_admin_api::{Route as _, routes};
use weir_budget::Client;
use weir_http::list_subscriptions;
use weir_subscription::{Code as Reason, Refusal, SubscriptionFailure};

use super::Admin;
use super::problem::{Code, Problem};
use super::routing::{Routes, response};

pub(super) fn add_to(router: &mut Routes) {
    router.add_raw(routes::ListSubscriptions::ENDPOINT, list);
}

async fn list(State(admin): State<Admin>, uri: Uri) -> Result<Response, Problem> {
    let subscriptions = admin.node()?.subscriptions.api();
    let respond = |page| response(StatusCode::OK, &page);
    let listed = list_subscriptions(Client::node(), &*subscriptions, None, &uri, respond).await;
    listed.map_err(problem)
}

fn problem(failure: SubscriptionFailure) -> Problem {
    let refusal = Refusal::from(failure);
    let code = match refusal.code {
        Reason::InvalidRequest => Code::InvalidRequest,
        Reason::NotSupported => Code::Refused,
        _ => Code::Unavailable,
    };
    Problem::new(code, refusal.message)
}
