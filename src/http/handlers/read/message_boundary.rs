//! Reads whose offset lies inside a message.
//!
//! Clients should use offsets as they received them, but some do arithmetic on them: the official Yjs server adds 1.
//! What they get depends on the content type:
//! - Binary: the whole messages that end after the offset, as in the protocol's reference server. Half a message is of
//!   no use.
//! - Text: the data from exactly that offset. SSE sends whole characters, so it returns offsets inside a message when a
//!   writer has split a character.
//! - JSON: an error.

use weir_protocol::api::HeldRead;
use weir_protocol::{ContentType, Fault, Read, ReadError, ReadFrom, StreamName};

use super::catch_up::{IncarnationReader, RECREATED};
use crate::state::App;

/// Whether messages of this type are sent only whole, wherever a read begins.
fn is_binary(content_type: &ContentType) -> bool {
    !content_type.is_sse_text() && !content_type.is_json()
}

/// Executes a request's first read, from a message boundary if the stream is binary.
pub(crate) async fn read(app: &App, name: &StreamName, read: Read) -> Result<HeldRead, ReadError> {
    let result = app.streams().read(&app.client, name, read).await;
    let ReadFrom::At(offset) = read.from else {
        return result;
    };
    let read_from = async |from| {
        let from = ReadFrom::At(from);
        app.streams().read(&app.client, name, Read { from, ..read }).await
    };
    match result {
        Ok(data) if !data.is_empty() && is_binary(&data.content_type) => {
            let incarnation = data.incarnation;
            let earliest = data.window.earliest;
            let reader = IncarnationReader { app, name, incarnation };
            if offset <= earliest || reader.is_known_boundary(offset).await {
                return Ok(data);
            }
            // The search may wait for the memory that a large message has.
            let small = (data.stored_bytes() <= read.max_bytes).then_some(data);
            let from = match reader.round_down(offset, earliest).await {
                // The client resumes after a damaged range, or at the offset of a concurrent trim.
                Err(ReadError::Fault(Fault::Damaged { .. }) | ReadError::OffsetTrimmed(_)) => offset,
                boundary => boundary?,
            };
            match small {
                Some(data) if from == offset => Ok(data),
                _ => match read_from(from).await? {
                    data if data.incarnation == incarnation => Ok(data),
                    _ => Err(RECREATED.into()),
                },
            }
        }
        // The offset may be one past the tail.
        Err(error @ ReadError::OffsetBeyondTail) => {
            let Some(before) = offset.checked_sub(1) else {
                return Err(error);
            };
            match read_from(before).await {
                Ok(data) if is_binary(&data.content_type) => Ok(data),
                Ok(_) | Err(ReadError::OffsetInvalid) => Err(error),
                Err(other) => Err(other),
            }
        }
        result => result,
    }
}
