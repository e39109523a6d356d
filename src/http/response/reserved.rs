//! The response below `__ds` where subscriptions are not served, and to stream names that would lie there.

use axum::response::Response;
use http::StatusCode;
use weir_subscription::{Code, Refusal, refused};

use super::envelope;

/// Whether `name`, the part of a path below the stream root, is a control path.
pub(crate) fn has(name: &str) -> bool {
    name.strip_prefix("__ds")
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// 501, for every method.
pub(crate) fn response() -> Response {
    let message = "no stream can be below __ds, which is reserved for subscriptions; write __ds plainly to reach them";
    let refusal = Refusal::new(Code::NotSupported, message);
    envelope::response(StatusCode::NOT_IMPLEMENTED, &refused(&refusal))
}
