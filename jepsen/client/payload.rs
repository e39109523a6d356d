//! Encodes messages as bytes. Every message contains its id, so each read reveals where its messages came from. Incomplete
//! or changed messages count as garbage.

use crate::history::MessageId;

/// The encoding of a stream's messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// A JSON array of objects, with padding of various lengths.
    Json,
    /// Lines of equal length.
    Lines,
}

impl Format {
    /// The stream's name determines its format, so that all clients agree: lines for names that end in `t`.
    pub(crate) fn of(stream: &str) -> Self {
        match stream.ends_with('t') {
            true => Self::Lines,
            false => Self::Json,
        }
    }

    /// By how much a message advances the offset. A JSON message is stored with a comma.
    pub(crate) fn stored_bytes(self, id: MessageId) -> u64 {
        match self {
            Self::Json => object(id).len() as u64 + 1,
            Self::Lines => LINE_BYTES as u64,
        }
    }

    /// An upper bound of what the server takes for one message: an object, or the up to four lines of an append.
    pub(crate) const fn max_message_bytes(self) -> u64 {
        match self {
            Self::Json => 340,
            Self::Lines => 4 * LINE_BYTES as u64,
        }
    }

    /// The value of `Content-Type`.
    pub(crate) const fn content_type(self) -> &'static str {
        match self {
            Self::Json => "application/json",
            Self::Lines => "text/plain",
        }
    }
}

const HEAD_BYTES: usize = 16 + 1 + 16 + 1;
/// Client and counter, a checksum of both, and a line feed.
pub(crate) const LINE_BYTES: usize = HEAD_BYTES + 8 + 1;

/// Encodes these messages as a body.
pub(crate) fn encode(format: Format, messages: &[MessageId]) -> Vec<u8> {
    match format {
        Format::Json => {
            let texts: Vec<String> = messages.iter().map(|id| object(*id)).collect();
            format!("[{}]", texts.join(",")).into_bytes()
        }
        Format::Lines => messages.iter().flat_map(|id| line(*id).into_bytes()).collect(),
    }
}

/// Decodes a body: its messages in order, and the number of invalid parts.
pub(crate) fn decode(format: Format, body: &[u8]) -> (Vec<MessageId>, u64) {
    match format {
        Format::Json => decode_json(body),
        Format::Lines => decode_lines(body),
    }
}

fn head(id: MessageId) -> String {
    format!("{:016x}.{:016x}.", id.0, id.1)
}

fn line(id: MessageId) -> String {
    let head = head(id);
    format!("{head}{:08x}\n", crc32c::crc32c(head.as_bytes()))
}

fn object(id: MessageId) -> String {
    let head = head(id);
    let sum = crc32c::crc32c(head.as_bytes());
    // 0 to 255 bytes of padding, always the same for the same message.
    let filling = "x".repeat((sum & 0xff) as usize);
    format!(r#"{{"c":{},"n":{},"sum":{sum},"fill":"{filling}"}}"#, id.0, id.1)
}

fn decode_json(body: &[u8]) -> (Vec<MessageId>, u64) {
    if body.is_empty() {
        return (Vec::new(), 0);
    }
    let Ok(values) = serde_json::from_slice::<Vec<serde_json::Value>>(body) else {
        return (Vec::new(), 1);
    };
    let mut garbage = 0;
    let mut messages = Vec::with_capacity(values.len());
    for value in values {
        let id = || Some(MessageId(value.get("c")?.as_u64()?, value.get("n")?.as_u64()?));
        match id() {
            Some(id) if serde_json::from_str(&object(id)).is_ok_and(|ours: serde_json::Value| ours == value) => {
                messages.push(id);
            }
            _ => garbage += 1,
        }
    }
    (messages, garbage)
}

fn decode_lines(body: &[u8]) -> (Vec<MessageId>, u64) {
    let mut garbage = 0;
    let mut messages = Vec::with_capacity(body.len() / LINE_BYTES);
    for piece in body.chunks(LINE_BYTES) {
        match parse_line(piece) {
            Some(id) => messages.push(id),
            None => garbage += 1,
        }
    }
    (messages, garbage)
}

fn parse_line(piece: &[u8]) -> Option<MessageId> {
    let text = std::str::from_utf8(piece).ok()?;
    let mut fields = text.split('.');
    let mut number = || u64::from_str_radix(fields.next()?, 16).ok();
    let id = MessageId(number()?, number()?);
    (line(id) == text).then_some(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDS: [MessageId; 3] = [MessageId(0, 0), MessageId(3, 17), MessageId(u64::MAX, 5)];

    #[test]
    fn payload_round_trips() {
        for format in [Format::Json, Format::Lines] {
            let body = encode(format, &IDS);
            assert_eq!(decode(format, &body), (IDS.to_vec(), 0), "{format:?}");
            assert_eq!(decode(format, b""), (Vec::new(), 0));
        }
        assert_eq!(decode(Format::Json, b"[]"), (Vec::new(), 0));
    }

    #[test]
    fn changed_and_torn_messages_are_garbage() {
        let body = encode(Format::Lines, &IDS);
        assert_eq!(decode(Format::Lines, &body[..body.len() - 3]).1, 1);
        assert!(decode(Format::Lines, &body[1..]).1 >= 2);
        for at in 0..body.len() {
            let mut changed = body.clone();
            changed[at] ^= 1;
            assert_eq!(decode(Format::Lines, &changed).1, 1, "byte {at}");
        }
        let body = encode(Format::Json, &IDS);
        assert_eq!(decode(Format::Json, &body[1..]).1, 1);
        for at in 0..body.len() {
            let mut changed = body.clone();
            changed[at] ^= 1;
            assert!(decode(Format::Json, &changed) != (IDS.to_vec(), 0), "byte {at}");
        }
    }
}
