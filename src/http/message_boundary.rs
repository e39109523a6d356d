//! Reads whose offset lies inside a message.
//!
//! Clients should use offsets as they received them, but some do arithmetic on them: the official Yjs server adds 1.
//! What they get depends on the content type:
//! - Binary: the whole messages that end after the offset, as in the protocol's reference server. Half a message is of
//!   no use.
//! - Text: the data from exactly that offset. SSE sends whole characters, so it returns offsets inside a message when a
//!   writer has split a character.
//! - JSON: an error.

use weir_protocol::{ContentType, Described, Fault, Offset, Read, ReadError, ReadFrom, ReadResult, StreamName};

use crate::app::App;
use crate::catch_up::History;

/// Whether messages of this type are sent only whole, wherever a read begins.
fn is_binary(content_type: &ContentType) -> bool {
    !content_type.is_sse_text() && !content_type.is_json()
}

/// Executes a request's first read, from a message boundary if the stream is binary.
pub(crate) async fn read(app: &App, name: &StreamName, read: Read) -> Result<Described<ReadResult>, ReadError> {
    let result = app.streams.read_described(name, read).await;
    let ReadFrom::At(offset) = read.from else {
        return result;
    };
    let from = match &result {
        Ok(data) if !data.is_empty() && is_binary(&data.content_type) => {
            let incarnation = data.incarnation;
            let history = History { app, name, incarnation };
            match history.round_down(offset, data.window.earliest).await {
                // The client resumes after a damaged range, or at the offset of a concurrent trim.
                Err(ReadError::Fault(Fault::Damaged { .. }) | ReadError::OffsetTrimmed(_)) => offset,
                boundary => boundary?,
            }
        }
        // The offset may be one past the tail.
        Err(ReadError::OffsetBeyondTail) => match offset.position().checked_sub(1).and_then(Offset::new) {
            Some(before) => before,
            None => return result,
        },
        _ => return result,
    };
    if from == offset {
        return result;
    }
    let from = ReadFrom::At(from);
    match app.streams.read_described(name, Read { from, ..read }).await {
        Ok(data) if is_binary(&data.content_type) => Ok(data),
        Ok(_) => result,
        Err(error) => Err(error),
    }
}
