//! Reports the caller's permissions.

use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::get;
use serde_json::json;
use weir_auth::Login;

use super::Admin;
use super::cluster::response;

pub(super) fn routes() -> Router<Admin> {
    Router::new().route("/v1/whoami", get(whoami))
}

async fn whoami(State(admin): State<Admin>, request: Request) -> Response {
    let login = request.extensions().get::<Login>();
    let body = json!({
        "auth": login.is_some(),
        "name": login.and_then(Login::name),
        "administer": login.is_none_or(|login| login.grants.allow_administration()),
        "grants": login.map_or_else(|| vec!["all:/".to_owned()], |login| login.grants.to_texts()),
        "client_url": login.is_none_or(Login::is_known).then_some(&*admin.client_url),
    });
    response(StatusCode::OK, &body)
}
