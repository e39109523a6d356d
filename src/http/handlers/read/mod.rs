//! GET: a catch-up read, a long-poll or SSE (protocol sections 5.6 to 5.8).
//!
//! | file | contents |
//! |---|---|
//! | `query` | parses the request |
//! | `start` | finds its beginning, and makes the first read |
//! | `tail` | finds the last messages, and pages backwards |
//! | `message_boundary` | reads from inside a message |
//! | `caching` | for how long caches may keep the response |
//! | `catch_up/` | streams stored messages to a reader |
//! | `item` | a read in a bulk request |
//! | `live/` | long-poll and SSE |

mod caching;
mod catch_up;
pub(crate) mod item;
mod live;
mod message_boundary;
mod query;
mod start;
mod tail;

use axum::response::Response;
use http::request::Parts;

use self::live::{long_poll, sse};
use self::query::Mode;
use crate::response;
use crate::response::problem::Problem;
use crate::state::App;

pub(crate) async fn handle(app: &App, parts: &mut Parts) -> Result<Response, Problem> {
    let (mode, request) = query::parse(parts)?;
    let name = request.name.clone();
    // The live modes are boxed, so that they do not enlarge the future of a small read.
    let result = match mode {
        Mode::CatchUp => catch_up::handle(app, &request, parts).await,
        Mode::LongPoll => Box::pin(long_poll::handle(app, &request, parts)).await,
        Mode::Sse => {
            let extensions = std::mem::take(&mut parts.extensions);
            Box::pin(sse::handle(app.clone(), request, extensions)).await
        }
    };
    let mut response = result.map_err(|problem| problem.about(&name))?;
    if mode != Mode::CatchUp {
        response::no_transform(response.headers_mut());
    }
    Ok(response)
}
