//! Where a text stream may be cut into events.
//!
//! Writers may split text anywhere, even inside a character, but an event must contain whole characters. A CR at the
//! end may be half of a CRLF, and in two events it would become two line breaks. So an event leaves an incomplete end
//! to the next event.

use bytes::Bytes;
use weir_protocol::{ContentType, ReadResult};

/// How many bytes at the end of a read to leave to the next event. None at the end of the stream, as nothing will
/// complete them. None in types that are not sent as raw text: JSON messages are complete, and base64 encodes any bytes.
pub(crate) fn unfinished(result: &ReadResult) -> usize {
    if result.at_end() || !is_raw_text(&result.content_type) {
        return 0;
    }
    // A character has at most 4 bytes, so an incomplete one has at most 3.
    let mut tail = [0; 3];
    let mut filled = 0;
    let bytes = result.runs.iter().rev().flat_map(|run| run.payload.iter().rev());
    for (slot, byte) in tail.iter_mut().rev().zip(bytes) {
        *slot = *byte;
        filled += 1;
    }
    unfinished_tail(&tail[tail.len() - filled..])
}

fn is_raw_text(content_type: &ContentType) -> bool {
    content_type.is_sse_text() && !content_type.is_json()
}

fn unfinished_tail(tail: &[u8]) -> usize {
    if tail.ends_with(b"\r") {
        return 1;
    }
    let is_partial_char = |length: &usize| match std::str::from_utf8(&tail[tail.len() - length..]) {
        Ok(_) => false,
        Err(error) => error.valid_up_to() == 0 && error.error_len().is_none(),
    };
    (1..=tail.len()).find(is_partial_char).unwrap_or(0)
}

/// The stored bytes of a read without the last `held`.
pub(crate) fn without_end(mut chunks: Vec<Bytes>, mut held: usize) -> Vec<Bytes> {
    while held > 0
        && let Some(last) = chunks.last_mut()
    {
        let cut = held.min(last.len());
        last.truncate(last.len() - cut);
        held -= cut;
        if last.is_empty() {
            chunks.pop();
        }
    }
    chunks
}

#[cfg(test)]
mod tests {
    use super::unfinished_tail;

    #[test]
    fn only_completable_suffix_is_held_back() {
        for (tail, held) in [
            (&b""[..], 0),
            (b"abc", 0),
            (b"a\n", 0),
            (b"a\r", 1),
            (b"\r\r", 1),
            (b"\xc3", 1),
            ("é".as_bytes(), 0),
            (b"a\xe2", 1),
            (b"a\xe2\x82", 2),
            ("€".as_bytes(), 0),
            (b"\xf0\x9f\x98", 3),
            // Bytes that cannot begin a character are not held back.
            (b"\x80", 0),
            (b"\xff", 0),
            (b"\xe2\x28", 0),
            (b"\xe0\x80", 0),
            (b"\xc3\xc3", 1),
        ] {
            assert_eq!(unfinished_tail(tail), held, "{tail:x?}");
        }
    }
}
