//! The headers of an import's part.

use http::{HeaderMap, HeaderName, HeaderValue};
use weir_http::parsers;
use weir_protocol::import::{MAX_ID_BYTES, Part};
use weir_protocol::{ContentType, Incarnation, Lifetime, Offset, headers};

/// Parses lines of the form `name:value` as the headers of a part, and sends a valid part that is made of the bytes.
///
/// # Panics
/// When a header is ignored, changed or accepted twice, when a part contradicts itself, when a refusal is no client error, or
/// when a valid part is refused.
pub fn imports(data: &[u8]) {
    let sent = header_map(data);
    match parsers::import_part(&sent) {
        Ok(part) => is_as_sent(&part, &sent),
        Err((status, message)) => assert!(status.is_client_error(), "{message}"),
    }
    let number = u64::from(crc32c::crc32c(data));
    let [start, offset] = [number / 2, number].map(|position| Offset::new(position).expect("it is small"));
    let valid = format!(
        "content-type:text/plain\nweir-import-id:{number}\nweir-import-start:{start}\nweir-import-offset:{offset}"
    );
    let valid = header_map(valid.as_bytes());
    is_as_sent(&parsers::import_part(&valid).expect("the part is valid"), &valid);
}

/// Leaves out the lines that HTTP cannot carry.
fn header_map(lines: &[u8]) -> HeaderMap {
    let header = |line: &[u8]| {
        let mut halves = line.splitn(2, |byte| *byte == b':');
        let name = HeaderName::from_bytes(halves.next()?).ok()?;
        Some((name, HeaderValue::from_bytes(halves.next()?.trim_ascii()).ok()?))
    };
    lines.split(|byte| *byte == b'\n').filter_map(header).collect()
}

fn is_as_sent(part: &Part, sent: &HeaderMap) {
    let text = |name: &str| {
        assert!(sent.get_all(name).iter().count() <= 1, "{name} is accepted twice");
        sent.get(name)
            .map(|value| value.to_str().expect("only ASCII is accepted"))
    };
    assert_eq!(text(headers::WEIR_IMPORT_ID), Some(part.id.as_str()));
    assert!((1..=MAX_ID_BYTES).contains(&part.id.len()));
    assert!(part.start <= part.offset && part.payload.is_empty());
    for (name, offset, default) in [
        (headers::WEIR_IMPORT_START, part.start, Offset::ZERO),
        (headers::WEIR_IMPORT_OFFSET, part.offset, part.start),
    ] {
        assert_eq!(offset.to_string(), text(name).unwrap_or(&default.to_string()));
    }
    for (name, flag) in [
        (headers::WEIR_IMPORT_LAST, part.is_last),
        (headers::WEIR_SNAPSHOT, part.is_snapshot),
    ] {
        assert_eq!(flag.to_string(), text(name).unwrap_or("false").to_ascii_lowercase());
    }
    for (name, limit) in [
        (headers::WEIR_RETAIN_BYTES, part.retention.bytes),
        (headers::WEIR_RETAIN_SECONDS, part.retention.seconds),
        (headers::WEIR_WRITER_TIMEOUT, part.writer_timeout),
    ] {
        assert_eq!(limit.map(|limit| limit.to_string()).as_deref(), text(name));
        assert_ne!(limit, Some(0));
    }
    let content_type = text("content-type").and_then(|text| ContentType::parse(text).ok());
    assert_eq!(content_type.as_ref(), Some(&part.content_type));
    let lifetime = Lifetime::parse(text(headers::STREAM_TTL), text(headers::STREAM_EXPIRES_AT));
    assert_eq!(lifetime.ok(), Some(part.lifetime));
    match text(headers::STREAM_INCARNATION).map(Incarnation::parse) {
        // No stream has the id 0.
        Some(None) => assert_eq!(part.incarnation.map(|incarnation| incarnation.id), Some(0)),
        incarnation => assert_eq!(part.incarnation, incarnation.flatten()),
    }
    // The protocol ignores any other value of this header.
    let closed = Vec::from_iter(sent.get_all(headers::STREAM_CLOSED));
    assert_eq!(
        part.close,
        matches!(closed[..], [value] if value.as_bytes().eq_ignore_ascii_case(b"true"))
    );
    assert!(part.is_last || !part.close);
    for name in [
        "if-match",
        "if-none-match",
        headers::PRODUCER_ID,
        headers::STREAM_SEQ,
        headers::STREAM_EXPECTED_OFFSET,
        headers::STREAM_FORKED_FROM,
    ] {
        assert_eq!(text(name), None, "{name} is ignored");
    }
}
