//! `Weir-Writer-Timeout`, `Weir-Start-Timeout` and `Weir-Keep-Alive`.

use weir_protocol::{Append, Consistency, StreamName, headers};

use super::retention::parse_limit;
use crate::request::{self, Fields};
use crate::response::problem::{Code, Problem};
use crate::state::App;

/// The timeout that a create asks for.
pub(crate) fn of_create(headers: Fields<'_>) -> Result<Option<u64>, Problem> {
    refuse_keep_alive(headers)?;
    parse_limit(headers, headers::WEIR_WRITER_TIMEOUT)
}

/// The start timeout that a create asks for.
pub(crate) fn start_of_create(headers: Fields<'_>) -> Result<Option<u64>, Problem> {
    let seconds = parse_limit(headers, headers::WEIR_START_TIMEOUT)?;
    if seconds.is_some() && !headers.has(headers::WEIR_WRITER_TIMEOUT) {
        let detail = "Weir-Start-Timeout needs Weir-Writer-Timeout in the same request";
        return Err(Problem::new(Code::InvalidHeader, detail));
    }
    Ok(seconds)
}

/// Refuses `Weir-Start-Timeout` on a POST, whose sender would expect the stream to wait that long.
pub(crate) fn refuse_start(headers: Fields<'_>) -> Result<(), Problem> {
    if headers.has(headers::WEIR_START_TIMEOUT) {
        let detail = "only a PUT can have Weir-Start-Timeout, as it takes effect when a stream is created";
        return Err(Problem::new(Code::InvalidHeader, detail));
    }
    Ok(())
}

pub(crate) fn is_keep_alive(headers: Fields<'_>) -> Result<bool, Problem> {
    request::flag(
        headers,
        headers::WEIR_KEEP_ALIVE,
        "Weir-Keep-Alive must be 'true' or 'false'",
    )
}

/// Refuses `Weir-Keep-Alive: true` on a create or a trim.
pub(crate) fn refuse_keep_alive(headers: Fields<'_>) -> Result<(), Problem> {
    if is_keep_alive(headers)? {
        return Err(mixed_keep_alive());
    }
    Ok(())
}

/// Refuses a keep-alive that would do more than that.
pub(crate) fn check_keep_alive(append: &Append, body: &[u8]) -> Result<(), Problem> {
    if append.is_keep_alive() && body.is_empty() {
        return Ok(());
    }
    Err(mixed_keep_alive())
}

fn mixed_keep_alive() -> Problem {
    let detail = "Weir-Keep-Alive needs a POST of its own: without a body, Stream-Closed, Stream-Seq, producer \
                  headers or Weir-Trim-Before";
    Problem::new(Code::InvalidHeader, detail)
}

/// Tells a writer whose stream is closed if the timeout has done that. It may be unable to ask, for the reason that made it late.
pub(crate) async fn explain_close(app: &App, name: &StreamName, problem: Problem) -> Problem {
    match app.streams().head(&app.client, name, Consistency::Linearizable).await {
        Ok(stream) if stream.is_abandoned => problem.with_text(headers::WEIR_ABANDONED, &true),
        _ => problem,
    }
}

/// Refuses a POST that names a timeout which the stream does not have, as [`crate::handlers::write::retention::refuse_change`] does for limits.
pub(crate) async fn refuse_change(app: &App, name: &StreamName, headers: Fields<'_>) -> Result<(), Problem> {
    match parse_limit(headers, headers::WEIR_WRITER_TIMEOUT)? {
        // Boxed, so that it does not enlarge the future of every append.
        Some(seconds) => Box::pin(require_timeout(app, name, seconds)).await,
        None => Ok(()),
    }
}

async fn require_timeout(app: &App, name: &StreamName, seconds: u64) -> Result<(), Problem> {
    let local = app.streams().head(&app.client, name, Consistency::Eventual).await;
    if local.is_ok_and(|stream| stream.writer_timeout == Some(seconds)) {
        return Ok(());
    }
    let stream = app.streams().head(&app.client, name, Consistency::Linearizable).await?;
    if stream.writer_timeout == Some(seconds) {
        return Ok(());
    }
    let detail = "Weir-Writer-Timeout takes effect only when a stream is created";
    Err(Problem::new(Code::InvalidHeader, detail))
}
