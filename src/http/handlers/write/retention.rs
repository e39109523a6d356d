//! `Weir-Retain-Bytes` and `Weir-Retain-Seconds`.

use weir_protocol::{Consistency, Described, Retention, StreamMetadata, StreamName, headers};

use crate::request::{self, Fields, parse_integer};
use crate::response::problem::{Code, Problem};
use crate::state::App;

pub(crate) fn parse(headers: Fields<'_>) -> Result<Retention, Problem> {
    Ok(Retention {
        bytes: parse_limit(headers, headers::WEIR_RETAIN_BYTES)?,
        seconds: parse_limit(headers, headers::WEIR_RETAIN_SECONDS)?,
    })
}

/// Refuses a POST that names limits which the stream does not have, as its sender expects them to apply. It may repeat
/// the stream's own: the official clients send the headers of a create with every later request.
pub(crate) async fn refuse_change(app: &App, name: &StreamName, headers: Fields<'_>) -> Result<(), Problem> {
    let requested = parse(headers)?;
    if requested.bytes.is_none() && requested.seconds.is_none() {
        return Ok(());
    }
    // Boxed, so that it does not enlarge the future of every append.
    Box::pin(require_limits(app, name, requested)).await
}

/// Whether each of the limits that the request names is the stream's own, or is in effect.
fn has_limits(stream: &Described<StreamMetadata>, requested: Retention) -> bool {
    let own = stream.own_retention;
    let effective = stream.window.retention;
    [None, own.bytes, effective.bytes].contains(&requested.bytes)
        && [None, own.seconds, effective.seconds].contains(&requested.seconds)
}

async fn require_limits(app: &App, name: &StreamName, requested: Retention) -> Result<(), Problem> {
    let local = app.streams().head(&app.client, name, Consistency::Eventual).await;
    if local.is_ok_and(|stream| has_limits(&stream, requested)) {
        return Ok(());
    }
    let stream = app.streams().head(&app.client, name, Consistency::Linearizable).await?;
    if has_limits(&stream, requested) {
        return Ok(());
    }
    Err(Problem::new(
        Code::InvalidHeader,
        "Weir-Retain-Bytes and Weir-Retain-Seconds take effect only when a stream is created; use a policy to \
         limit an existing stream",
    ))
}

/// Other servers take 0 for "no limit". Here it would drop everything, so it is refused.
pub(crate) fn parse_limit(headers: Fields<'_>, name: &'static str) -> Result<Option<u64>, Problem> {
    let invalid = || {
        Problem::new(
            Code::InvalidHeader,
            format!("{name} must be a positive integer without leading zeros"),
        )
    };
    let parse = |text| parse_integer(text).filter(|limit| *limit > 0).ok_or_else(invalid);
    request::header(headers, name)?.map(parse).transpose()
}
