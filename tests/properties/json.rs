//! JSON mode: splits bodies into messages, and joins messages to arrays.

use bytes::Bytes;
use serde_json::Value;
use weir_protocol::{Run, json};

use crate::grammar::{depth, is_json, skip_space};

/// Parses the bytes as a body in JSON mode.
///
/// # Panics
/// When valid JSON is refused or anything else is accepted, when a message's bytes differ from the sent ones, or when an
/// array of stored messages has other values than those that were sent.
pub fn json(data: &[u8]) {
    let split = json::split(&Bytes::copy_from_slice(data));
    // The array around the messages does not count towards their depth.
    let most = json::MAX_JSON_DEPTH + usize::from(skip_space(data).starts_with(b"["));
    let is_taken = is_json(data) && depth(data) <= most;
    assert_eq!(split.is_ok(), is_taken, "{split:?}");
    let Ok(payload) = split else {
        return;
    };
    let run = Run {
        payload: payload.bytes().clone(),
        lengths: payload.lengths().to_vec(),
    };
    let stored: Vec<Bytes> = run.messages().collect();
    assert_eq!(stored.concat(), run.payload, "the lengths do not add up");
    let messages: Vec<&[u8]> = stored
        .iter()
        .map(|stored| stored.strip_suffix(b",").expect("a stored message ends with a comma"))
        .collect();
    are_the_body(data, &messages);
    have_the_values(data, &messages);
    read_as_arrays(&run.payload, &stored, &messages);
}

/// Every byte of the body belongs to a message, in order, or to the framing.
fn are_the_body(body: &[u8], messages: &[&[u8]]) {
    let body = skip_space(body);
    let inner = body.strip_prefix(b"[");
    let mut rest = inner.unwrap_or(body);
    for (index, message) in messages.iter().enumerate() {
        assert!(is_json(message) && skip_space(message) == *message && !message.ends_with(b"\n"));
        rest = skip_space(rest);
        if index > 0 {
            rest = skip_space(rest.strip_prefix(b",").expect("a comma is between two messages"));
        }
        rest = rest.strip_prefix(*message).expect("a message is in the body as it is");
    }
    rest = skip_space(rest);
    if inner.is_some() {
        rest = rest.strip_prefix(b"]").expect("the array ends after its last message");
    }
    assert_eq!(skip_space(rest), b"");
}

/// If `serde_json` can represent the body, the messages must equal the array's elements, or the single value.
fn have_the_values(body: &[u8], messages: &[&[u8]]) {
    let sent = match serde_json::from_slice(body) {
        Ok(Value::Array(elements)) => elements,
        Ok(value) => vec![value],
        // The grammar allows these: too much nesting, too large a number, or half a surrogate pair.
        Err(_) => return,
    };
    let read = messages.iter().map(|message| serde_json::from_slice(message));
    let read: Vec<Value> = read.collect::<Result<_, _>>().expect("a part of what parses, parses");
    assert_eq!(read, sent);
}

/// Any range of complete messages, split anywhere between messages, reads as the array of these messages.
fn read_as_arrays(payload: &Bytes, stored: &[Bytes], messages: &[&[u8]]) {
    let expected = |messages: &[&[u8]]| [b"[".as_slice(), &messages.join(&b','), b"]"].concat();
    let first = stored.first().map_or(0, Bytes::len);
    let halves = vec![payload.slice(..first), payload.slice(first..)];
    for chunks in [vec![payload.clone()], stored.to_vec(), halves] {
        assert_eq!(json::array(chunks).concat(), expected(messages));
    }
    let later = messages.get(1..).unwrap_or_default();
    let text = json::array(vec![payload.slice(first..)]).concat();
    assert!(text == expected(later) && is_json(&text));
}
