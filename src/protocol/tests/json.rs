use bytes::Bytes;
use proptest::prelude::*;
use serde_json::Value;
use weir_protocol::{Payload, Run, json};

fn values() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        "[\\PC\n,\\[\\]\"\\\\]{0,8}".prop_map(Value::from),
    ];
    leaf.prop_recursive(4, 24, 4, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            prop::collection::hash_map("[a-z,]{0,3}", inner, 0..4)
                .prop_map(|map| Value::Object(map.into_iter().collect())),
        ]
    })
}

/// The messages of a payload as text, without their framing comma.
fn messages(payload: &Payload) -> Vec<String> {
    let run = Run {
        payload: payload.bytes().clone(),
        lengths: payload.lengths().to_vec(),
    };
    run.messages()
        .map(|message| String::from_utf8(message.to_vec()).unwrap())
        .map(|message| message.strip_suffix(',').unwrap().to_owned())
        .collect()
}

fn array_text(chunks: Vec<Bytes>) -> Vec<u8> {
    json::array(chunks).concat()
}

fn split(text: &str) -> Payload {
    json::split(&Bytes::copy_from_slice(text.as_bytes())).unwrap()
}

proptest! {
    #[test]
    fn split_yields_single_value_or_array_elements(value in values(), spaced in any::<bool>()) {
        let text = if spaced { serde_json::to_string_pretty(&value).unwrap() } else { value.to_string() };
        let payload = split(&format!(" \r\n{text}\t"));
        let stored: Vec<Value> = messages(&payload).iter().map(|text| serde_json::from_str(text).unwrap()).collect();
        let expected = match value {
            Value::Array(elements) => elements,
            value => vec![value],
        };
        prop_assert_eq!(stored, expected);
    }

    #[test]
    fn split_keeps_message_bytes(texts in prop::collection::vec("1\\.50e\\+3|\"\\\\u00e9/\"|\\{ \"a\": 1, \"a\" :2 \\}|-0|\\[ \\]", 1..5)) {
        prop_assert_eq!(messages(&split(&format!("[ {} ]", texts.join(" ,\n")))), texts);
    }

    #[test]
    fn any_message_range_reads_as_array(value in prop::collection::vec(values(), 0..6), cuts in any::<(prop::sample::Index, prop::sample::Index)>()) {
        let payload = split(&Value::from(value.clone()).to_string());
        let (a, b) = (cuts.0.index(value.len() + 1), cuts.1.index(value.len() + 1));
        let (from, to) = (a.min(b), a.max(b));
        let position = |count: usize| payload.lengths().iter().take(count).sum::<u32>() as usize;
        let chunks = vec![payload.bytes().slice(..position(from)), payload.bytes().slice(position(from)..position(to))];
        prop_assert_eq!(serde_json::from_slice::<Vec<Value>>(&array_text(chunks.clone())).unwrap(), &value[..to]);
        prop_assert_eq!(serde_json::from_slice::<Vec<Value>>(&array_text(chunks[1..].to_vec())).unwrap(), &value[from..to]);
    }

    #[test]
    fn truncated_body_is_refused(value in values(), cut in any::<prop::sample::Index>()) {
        let text = Value::from(vec![value]).to_string();
        let end = cut.index(text.len());
        prop_assert!(json::split(&Bytes::copy_from_slice(&text.as_bytes()[..end])).is_err());
    }
}

#[test]
fn split_matches_specification_examples() {
    let table: [(&str, &[&str]); 7] = [
        (r#"{"event": "created"}"#, &[r#"{"event": "created"}"#]),
        (
            r#"[{"event": "a"}, {"event": "b"}]"#,
            &[r#"{"event": "a"}"#, r#"{"event": "b"}"#],
        ),
        ("[[1,2], [3,4]]", &["[1,2]", "[3,4]"]),
        ("[[[1,2,3]]]", &["[[1,2,3]]"]),
        ("[]", &[]),
        (" [ ] ", &[]),
        ("[[]]", &["[]"]),
    ];
    for (body, expected) in table {
        assert_eq!(messages(&split(body)), expected, "{body}");
    }
    assert_eq!(array_text(vec![]), b"[]");
    assert_eq!(
        array_text(vec![Bytes::new(), Bytes::from_static(b"1,"), Bytes::new()]),
        b"[1]"
    );
}

#[test]
fn body_must_be_exactly_one_json_value() {
    let bodies: [&[u8]; 14] = [
        b"",
        b" ",
        b"[1,]",
        b"[1 2]",
        b"1 2",
        b"[1]]",
        b"[1],",
        b"{'a':1}",
        b"nul",
        b"\"\n\"",
        b"\xff",
        b"\"\xff\"",
        b"\xef\xbb\xbf1",
        b"01",
    ];
    for body in bodies {
        let error = json::split(&Bytes::from_static(body)).unwrap_err();
        assert!(matches!(error, json::JsonError::Invalid(_)), "{body:?}: {error}");
        // A byte order mark is invisible, so the error names it.
        assert_eq!(
            error.to_string().contains("byte order mark"),
            body.starts_with(b"\xef\xbb\xbf")
        );
    }
}

#[test]
fn nesting_is_limited_per_message() {
    let nested = |depth: usize| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
    let objects = |depth: usize| format!("{}1{}", "{\"[\\\"{\":".repeat(depth), "}".repeat(depth));
    let max = json::MAX_JSON_DEPTH;
    for message in [nested(max), objects(max)] {
        // The enclosing array does not count.
        let body = format!("[{message},{message}]");
        assert_eq!(messages(&split(&body)), [&*message, &*message]);
    }
    // Many shallow values, and brackets in a string, do not add depth.
    let wide = format!("{{\"a\":[{}[]],\"b\":\"{}\"}}", "[],".repeat(2000), "[".repeat(2000));
    assert_eq!(messages(&split(&wide)), [&*wide]);
    for message in [nested(max + 1), objects(max + 1), nested(200_000)] {
        let error = json::split(&format!("[1,{message}]").into()).unwrap_err();
        assert_eq!(error, json::JsonError::TooDeep);
    }
}
