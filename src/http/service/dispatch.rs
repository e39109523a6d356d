//! Calls the handler of a request's route.

use axum::body::{Body, HttpBody as _};
use axum::response::{IntoResponse as _, Response};
use http::Method;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::request::Parts;
use weir_protocol::name::{NameError, STREAM_ROOT};

use super::bulk;
use super::front_end::FrontEnd;
use super::pipeline::Call;
use crate::admission::body::Incoming;
use crate::handlers::write::{append, create, delete, import};
use crate::handlers::{head, list, openapi, read, subscriptions, usage, welcome};
use crate::request::route::Route;
use crate::response::problem::{Code, Problem};
use crate::state::App;

pub(super) async fn dispatch(front_end: &FrontEnd, app: &App, call: &mut Call) -> Response {
    let Call { route, parts, body, .. } = call;
    // The handlers of all other writes receive their bodies.
    if parts.method == Method::DELETE && !body.is_end_stream() {
        let mut unused = Incoming::new(parts, std::mem::take(body));
        if let Err(error) = Box::pin(unused.discard(app.body_limits())).await {
            unused.linger();
            return route.refuse(error.into());
        }
    }
    let mut body = std::mem::take(body);
    if parts.method.is_safe() {
        // Over HTTP/2, an unread body would keep its buffers for as long as the read waits.
        body = Body::empty();
    }
    // The other handlers are boxed, so that they do not enlarge the future of an append.
    let mut response = match &*route {
        Route::Append => return append::handle(app, parts, body).await,
        Route::Bulk => bulk::handle(front_end, app, parts, body).await,
        Route::Read => Box::pin(read::handle(app, parts)).await.into_response(),
        Route::ReadItem => return Box::pin(read::item::handle(app, parts)).await.into_response(),
        Route::List => Box::pin(list::handle(app, parts)).await.into_response(),
        Route::Usage => Box::pin(usage::handle(app, parts)).await.into_response(),
        Route::Head => Box::pin(head::handle(app, parts)).await.into_response(),
        Route::Create => Box::pin(create::handle(app, parts, body)).await,
        Route::Delete => Box::pin(delete::handle(app, parts)).await.into_response(),
        Route::Import => Box::pin(import::handle(app, parts, body)).await,
        Route::CancelImport => Box::pin(import::cancel(app, parts)).await.into_response(),
        Route::Control(resource, root) => {
            Box::pin(subscriptions::handle(app, root.as_ref(), resource, parts, body)).await
        }
        Route::OpenApi => openapi::handle(&parts.method),
        Route::Welcome => welcome::handle(app),
        Route::WrongMethod(allowed) => Problem::method_not_allowed(allowed).into_response(),
        // The conversion would respond as to a control path.
        Route::InvalidName(NameError::Reserved) => {
            Problem::new(Code::InvalidName, "the segment __ds is reserved").into_response()
        }
        Route::InvalidName(error) => Problem::from(*error).into_response(),
        Route::UnknownPath => unknown_path(parts),
    };
    if let Some(bytes) = response.body().size_hint().exact() {
        response
            .headers_mut()
            .entry(CONTENT_LENGTH)
            .or_insert_with(|| bytes.into());
    }
    response
}

fn unknown_path(request: &Parts) -> Response {
    let path = request.uri.path();
    let detail = format!("no resource at {path}; streams are under {STREAM_ROOT}/");
    let mut response = Problem::new(Code::UnknownPath, detail).into_response();
    if request.method == Method::HEAD {
        // Without a body, clients take a 404 with the problems' type for a missing stream, and their delete for done.
        response.headers_mut().remove(CONTENT_TYPE);
    }
    response
}
