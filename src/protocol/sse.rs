//! Server-Sent Events (protocol section 5.8): encodes events, and parses them for clients.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::Serialize;

use crate::content_type::ContentType;
use crate::json;
use crate::offset::Offset;

/// Room for a control event, which usually follows a data event in the same buffer.
const CONTROL_BYTES: usize = 160;

/// Encodes consecutive ranges of a stream's stored messages as a `data` event: a JSON array in JSON mode, text for
/// `text/*`, and base64 for every other type. The event's `id` is the offset of the next read. A browser's `EventSource`
/// sends the last one as `Last-Event-ID` when it reconnects.
///
/// In text, every line break, in any of its three forms, starts a new `data:` line. So stored bytes can never forge an
/// event. Bytes that are not UTF-8 are replaced, as an event stream must be UTF-8.
#[must_use]
pub fn data_event(content_type: &ContentType, chunks: &[Bytes], next_offset: Offset) -> Bytes {
    let stored: usize = chunks.iter().map(Bytes::len).sum();
    let mut out = String::with_capacity(stored + stored / 2 + 72 + CONTROL_BYTES);
    out.push_str("event: data\n");
    if content_type.is_json() {
        push_lines(
            &mut out,
            &String::from_utf8_lossy(&json::array(chunks.to_vec()).concat()),
        );
    } else if content_type.is_sse_text() {
        push_lines(&mut out, &String::from_utf8_lossy(&chunks.concat()));
    } else {
        out.push_str("data:");
        STANDARD.encode_string(chunks.concat(), &mut out);
        out.push('\n');
    }
    push_id(&mut out, next_offset);
    out.push('\n');
    out.into()
}

/// The id comes last, as some clients expect the data directly after the event's name.
fn push_id(out: &mut String, next_offset: Offset) {
    out.push_str("id:");
    out.push_str(&next_offset.to_string());
    out.push('\n');
}

fn push_lines(out: &mut String, text: &str) {
    out.push_str("data:");
    continue_lines(out, text, true);
    out.push('\n');
}

/// Continues a `data:` line, and leaves the last one open. Returns whether that is still empty.
fn continue_lines(out: &mut String, text: &str, mut is_line_empty: bool) -> bool {
    let mut rest = text;
    loop {
        // Clients drop one space after the colon. So one is added only to text that itself starts with a space. The
        // official test suite expects all other text directly after `data:`.
        if is_line_empty && rest.starts_with(' ') {
            out.push(' ');
        }
        let Some(end) = memchr::memchr2(b'\r', b'\n', rest.as_bytes()) else {
            out.push_str(rest);
            return is_line_empty && rest.is_empty();
        };
        out.push_str(&rest[..end]);
        out.push_str("\ndata:");
        let width = if rest[end..].starts_with("\r\n") { 2 } else { 1 };
        rest = &rest[end + width..];
        is_line_empty = true;
    }
}

/// The same bytes as [`data_event`], encoded about `piece_bytes` of the messages at a time. An event can be six times as large as
/// its messages.
pub fn data_event_pieces(
    content_type: &ContentType,
    chunks: Vec<Bytes>,
    next_offset: Offset,
    piece_bytes: usize,
) -> impl Iterator<Item = Bytes> + Send + use<> {
    let is_text = content_type.is_json() || content_type.is_sse_text();
    let chunks = if content_type.is_json() {
        json::array(chunks)
    } else {
        chunks
    };
    let mut chunks = std::collections::VecDeque::from(chunks);
    // Base64 has no padding after a multiple of three bytes.
    let piece_bytes = piece_bytes.max(6) / 3 * 3;
    let mut input = Vec::new();
    let mut is_line_empty = true;
    let mut next = Some("event: data\ndata:".to_owned());
    std::iter::from_fn(move || {
        let mut out = next.take()?;
        // The byte after a piece decides where text can be cut.
        while input.len() <= piece_bytes
            && let Some(chunk) = chunks.front_mut()
        {
            input.extend_from_slice(&chunk.split_to(chunk.len().min(piece_bytes + 1 - input.len())));
            chunks.pop_front_if(|chunk| chunk.is_empty());
        }
        let is_last = input.len() <= piece_bytes;
        let mut end = input.len().min(piece_bytes);
        if is_text {
            end = if is_last { end } else { text_boundary(&input, end) };
            is_line_empty = continue_lines(&mut out, &String::from_utf8_lossy(&input[..end]), is_line_empty);
        } else {
            STANDARD.encode_string(&input[..end], &mut out);
        }
        input.drain(..end);
        if is_last {
            out.push('\n');
            push_id(&mut out, next_offset);
            out.push('\n');
        } else {
            next = Some(String::new());
        }
        Some(out.into())
    })
}

/// The last position up to `end` that is neither inside a character nor inside a CRLF.
fn text_boundary(text: &[u8], end: usize) -> usize {
    let begins_character = |at: &usize| text[*at] & 0xc0 != 0x80;
    let at = (end - 3..=end).rev().find(begins_character).unwrap_or(end);
    if text[at - 1..=at] == *b"\r\n" { at - 1 } else { at }
}

/// The content of a `control` event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Control {
    /// The offset of the next read.
    #[serde(serialize_with = "as_text")]
    pub stream_next_offset: Offset,
    /// The cursor. Absent if the stream is closed.
    #[serde(serialize_with = "as_optional_text", skip_serializing_if = "Option::is_none")]
    pub stream_cursor: Option<u64>,
    /// Whether the client has reached the tail.
    #[serde(skip_serializing_if = "is_false")]
    pub up_to_date: bool,
    /// Whether the stream is closed at this offset.
    #[serde(skip_serializing_if = "is_false")]
    pub stream_closed: bool,
}

impl Control {
    /// The complete `control` event, for use after a data event, whose `id` it shares.
    #[must_use]
    pub fn event(&self) -> String {
        control_lines(self) + "\n"
    }

    /// The complete `control` event with its own `id`, for use without a data event.
    #[must_use]
    pub fn event_alone(&self) -> String {
        self.end_with_id(control_lines(self))
    }

    /// As [`Self::event_alone`], at the end of a stream that its writer timeout has closed.
    #[must_use]
    pub fn abandoned_event(&self) -> String {
        #[derive(Serialize)]
        struct Abandoned<'a> {
            #[serde(flatten)]
            control: &'a Control,
            abandoned: bool,
        }
        self.end_with_id(control_lines(&Abandoned {
            control: self,
            abandoned: true,
        }))
    }

    fn end_with_id(&self, mut event: String) -> String {
        push_id(&mut event, self.stream_next_offset);
        event + "\n"
    }
}

fn control_lines(content: &impl Serialize) -> String {
    // Serialising a struct of plain fields to memory cannot fail.
    let json = serde_json::to_string(content).unwrap_or_default();
    let mut lines = String::with_capacity(CONTROL_BYTES);
    lines.extend(["event: control\ndata:", &json, "\n"]);
    lines
}

fn as_text<S: serde::Serializer>(offset: &Offset, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(offset)
}

fn as_optional_text<S: serde::Serializer>(cursor: &Option<u64>, serializer: S) -> Result<S::Ok, S::Error> {
    match cursor {
        Some(cursor) => serializer.collect_str(cursor),
        None => serializer.serialize_none(),
    }
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "the signature that serde asks for")]
fn is_false(value: &bool) -> bool {
    !value
}

/// A parsed event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Event<'a> {
    /// The event's type.
    pub kind: &'a [u8],
    /// The event's data lines, separated by line feeds.
    pub data: &'a [u8],
    /// The latest `id`, from this event or an earlier one.
    pub id: &'a [u8],
}

/// Parses an event stream, which may arrive in chunks of any size, by the rules of the HTML standard, section 9.2.6.
#[derive(Debug, Default)]
pub struct Parser {
    /// The beginning of an incomplete line.
    line: Vec<u8>,
    after_carriage_return: bool,
    kind: Vec<u8>,
    /// The data lines so far, each with a line feed.
    data: Vec<u8>,
    id: Vec<u8>,
}

impl Parser {
    /// Parses the next bytes, and passes each complete event to `on_event`.
    pub fn read(&mut self, mut bytes: &[u8], mut on_event: impl FnMut(Event<'_>)) {
        while let Some(end) = bytes.iter().position(|byte| matches!(byte, b'\n' | b'\r')) {
            let piece = &bytes[..end];
            let is_return = bytes[end] == b'\r';
            bytes = &bytes[end + 1..];
            let was_return = std::mem::replace(&mut self.after_carriage_return, is_return);
            let is_lf_of_crlf = was_return && piece.is_empty() && !is_return;
            if !self.line.is_empty() {
                let mut line = std::mem::take(&mut self.line);
                line.extend_from_slice(piece);
                self.line(&line, &mut on_event);
                line.clear();
                self.line = line;
            } else if !is_lf_of_crlf {
                self.line(piece, &mut on_event);
            }
        }
        self.line.extend_from_slice(bytes);
    }

    fn line(&mut self, line: &[u8], on_event: &mut impl FnMut(Event<'_>)) {
        if line.is_empty() {
            // An event without data lines is ignored.
            if let Some(data) = self.data.strip_suffix(b"\n") {
                let kind = &self.kind;
                let id = &self.id;
                on_event(Event { kind, data, id });
            }
            self.kind.clear();
            self.data.clear();
            return;
        }
        let colon = line.iter().position(|byte| *byte == b':').unwrap_or(line.len());
        let (field, value) = line.split_at(colon);
        let value = value.strip_prefix(b":").unwrap_or(value);
        let value = value.strip_prefix(b" ").unwrap_or(value);
        match field {
            b"data" => {
                self.data.extend_from_slice(value);
                self.data.push(b'\n');
            }
            b"event" => value.clone_into(&mut self.kind),
            b"id" => value.clone_into(&mut self.id),
            _ => {}
        }
    }
}

/// Weir's own event for a reader whose position was trimmed. A browser's `EventSource` cannot see the 410 of its reconnect.
/// The event has no id, so that the reconnect skips nothing.
#[must_use]
pub fn trimmed_event(earliest: Offset) -> String {
    format!("event: trimmed\ndata:{{\"streamEarliestOffset\":\"{earliest}\"}}\n\n")
}
