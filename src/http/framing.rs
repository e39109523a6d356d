//! Splits a body into the messages of its content type.

use bytes::Bytes;
use weir_budget::{Reservation, hold};
use weir_protocol::json;
use weir_protocol::{ContentType, Payload};

use crate::admission;
use crate::app::App;
use crate::problem::{Code, Problem};

/// Splits a body into JSON values, or makes it one message. The messages count against the budget until the last
/// reference to them is dropped. That may be after the request ends, as a proposal outlives its client.
pub(crate) async fn frame(
    app: &App,
    content_type: &ContentType,
    (body, mut reservation): (Bytes, Reservation),
) -> Result<Payload, Problem> {
    if body.is_empty() {
        return Ok(Payload::empty());
    }
    let payload = if content_type.is_json() {
        let (payload, returned) = admission::parse(app, (body, reservation), json::split).await?;
        reservation = returned;
        payload?
    } else {
        Payload::single(body).ok_or_else(|| Problem::new(Code::BodyTooLarge, "the message is too large"))?
    };
    // The body has arrived already, so it is no longer refused.
    reservation.force(payload.memory_bytes());
    Ok(payload.held(|bytes| hold(bytes, reservation)))
}
