use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use proptest::prelude::*;
use serde_json::{Value, json};
use weir_protocol::sse::{Control, Parser, data_event, data_event_pieces};
use weir_protocol::{ContentType, Offset, json};

const NEXT: &str = "0000000000000000_0000000000000007";

fn next() -> Offset {
    Offset::parse(NEXT).unwrap()
}

/// Every event's type and data. Ids are `NEXT`, where there are any.
fn events(stream: &[u8]) -> Vec<(String, String)> {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let mut found = Vec::new();
    Parser::default().read(stream, |event| {
        assert!(event.id.is_empty() || event.id == NEXT.as_bytes());
        found.push((text(event.kind), text(event.data)));
    });
    assert!(stream.ends_with(b"\n\n"), "the last event is not dispatched");
    found
}

fn one_event(content_type: &str, chunks: &[Bytes]) -> String {
    let event = data_event(&ContentType::parse(content_type).unwrap(), chunks, next());
    let mut events = events(&event);
    assert_eq!(events.len(), 1, "{event:?}");
    let (kind, data) = events.remove(0);
    assert_eq!(kind, "data");
    data
}

fn chunks(bytes: &[u8], cut: prop::sample::Index) -> Vec<Bytes> {
    let (a, b) = bytes.split_at(cut.index(bytes.len() + 1));
    vec![Bytes::copy_from_slice(a), Bytes::copy_from_slice(b)]
}

/// Asserts that the pieces are the event, and that none is much larger than asked for.
fn assert_same_in_pieces(content_type: &str, chunks: Vec<Bytes>, piece_bytes: usize) {
    let content_type = ContentType::parse(content_type).unwrap();
    let whole = data_event(&content_type, &chunks, next());
    let pieces = Vec::from_iter(data_event_pieces(&content_type, chunks, next(), piece_bytes));
    assert_eq!(Bytes::from(pieces.concat()), whole);
    assert!(pieces.iter().all(|piece| piece.len() <= 6 * piece_bytes + 60));
}

#[test]
fn piece_keeps_crlf_before_invalid_byte() {
    assert_same_in_pieces("text/plain", vec![Bytes::from_static(b"abcd\r\n\x80e")], 6);
}

proptest! {
    #[test]
    fn pieces_join_to_whole_event(bytes in prop::collection::vec(prop::sample::select(&b"\r\n\r\n a\x80\x9f\xa9\xc3\xe2\xf0"[..]), 0..200), cut in any::<prop::sample::Index>(), piece_bytes in 6..20_usize) {
        for content_type in ["text/plain", "application/octet-stream"] {
            assert_same_in_pieces(content_type, chunks(&bytes, cut), piece_bytes);
        }
        let message = Value::from(String::from_utf8_lossy(&bytes));
        let payload = json::split(&Bytes::from(format!("[{message},[\r\n 1]]"))).unwrap();
        assert_same_in_pieces("application/json", vec![payload.bytes().clone()], piece_bytes);
    }

    #[test]
    fn text_is_one_event_and_keeps_line_breaks(text in "(\r\n|\r|\n|[ :a-zé\u{feff}]|data: |event: control|id: 1){0,12}", cut in any::<prop::sample::Index>()) {
        let expected = text.replace("\r\n", "\n").replace('\r', "\n");
        prop_assert_eq!(one_event("text/plain", &chunks(text.as_bytes(), cut)), expected);
    }

    #[test]
    fn arbitrary_bytes_in_text_never_break_framing(bytes in prop::collection::vec(any::<u8>(), 0..60), cut in any::<prop::sample::Index>()) {
        let expected = String::from_utf8_lossy(&bytes).replace("\r\n", "\n").replace('\r', "\n");
        prop_assert_eq!(one_event("text/plain", &chunks(&bytes, cut)), expected);
    }

    #[test]
    fn binary_arrives_as_base64(bytes in prop::collection::vec(any::<u8>(), 0..60), cut in any::<prop::sample::Index>()) {
        let data = one_event("application/octet-stream", &chunks(&bytes, cut));
        prop_assert_eq!(data.len() % 4, 0);
        prop_assert_eq!(STANDARD.decode(data).unwrap(), bytes);
    }

    #[test]
    fn json_arrives_as_array(texts in prop::collection::vec("\\{\r?\n\"a\":[0-9]\r?\\}|\"(\\\\n|:|é){0,3}\"|[1-9]", 1..5)) {
        let payload = json::split(&Bytes::from(format!("[{}]", texts.join(",")))).unwrap();
        let stored: Vec<Value> = texts.iter().map(|text| serde_json::from_str(text).unwrap()).collect();
        let data = one_event("application/json", &[payload.bytes().clone()]);
        prop_assert_eq!(serde_json::from_str::<Vec<Value>>(&data).unwrap(), stored);
    }

    #[test]
    fn control_event_reflects_fields(position in 0..=Offset::MAX.position(), cursor in any::<Option<u64>>(), up_to_date in any::<bool>(), stream_closed in any::<bool>()) {
        let offset = Offset::new(position).unwrap();
        let control = Control { stream_next_offset: offset, stream_cursor: cursor, up_to_date, stream_closed };
        let events = events(control.event().as_bytes());
        prop_assert_eq!(events.len(), 1);
        prop_assert_eq!(&events[0].0, "control");
        let mut expected = json!({"streamNextOffset": offset.to_string()});
        if let Some(cursor) = cursor {
            expected["streamCursor"] = json!(cursor.to_string());
        }
        if up_to_date {
            expected["upToDate"] = json!(true);
        }
        if stream_closed {
            expected["streamClosed"] = json!(true);
        }
        prop_assert_eq!(serde_json::from_str::<Value>(&events[0].1).unwrap(), expected);
    }
}

#[test]
fn events_match_expected_text() {
    let text = data_event(
        &ContentType::parse("text/plain").unwrap(),
        &[Bytes::from_static(b"a\r\nb\n")],
        next(),
    );
    assert_eq!(text, format!("event: data\ndata:a\ndata:b\ndata:\nid:{NEXT}\n\n"));
    let binary = data_event(
        &ContentType::octet_stream(),
        &[Bytes::from_static(&[1, 2, 3, 4, 5, 6])],
        next(),
    );
    assert_eq!(binary, format!("event: data\ndata:AQIDBAUG\nid:{NEXT}\n\n"));
    let empty = data_event(&ContentType::octet_stream(), &[], next());
    assert_eq!(empty, format!("event: data\ndata:\nid:{NEXT}\n\n"));
    let control = Control {
        stream_next_offset: next(),
        stream_cursor: None,
        up_to_date: true,
        stream_closed: false,
    };
    let json = format!(r#"{{"streamNextOffset":"{NEXT}","upToDate":true}}"#);
    assert_eq!(control.event(), format!("event: control\ndata:{json}\n\n"));
    assert_eq!(
        control.event_alone(),
        format!("event: control\ndata:{json}\nid:{NEXT}\n\n")
    );
}

#[test]
fn parser_is_independent_of_chunking() {
    let stream =
        b": hello\n\nevent: data\ndata: one\ndata:two\ndata:\n\nevent:control\r\ndata:{}\r\n\r\nevent: data\n\n\
                   id: 7\rdata\revent: x\rother: y\r\rdata:  a:b\r\n\nevent: data\ndata: half";
    let expected = [
        ("data", "one\ntwo\n", ""),
        ("control", "{}", ""),
        ("x", "", "7"),
        ("", " a:b", "7"),
    ]
    .map(|(kind, data, id)| [kind, data, id].map(|text| text.as_bytes().to_vec()));
    for size in 1..=stream.len() {
        let (mut parser, mut seen) = (Parser::default(), Vec::new());
        for piece in stream.chunks(size) {
            parser.read(piece, |event| {
                seen.push([event.kind, event.data, event.id].map(<[u8]>::to_vec))
            });
        }
        assert_eq!(seen, expected, "in pieces of {size}");
    }
}
