//! Bodies of requests: bounds, mistakes and headers.

use weir_subscription::{Acknowledgement, Config, MAX_STREAMS, MAX_TOLD, Refusal, Update, parse_claim, parse_streams};

/// The warnings for a new subscription. `fields` override those of a valid one.
fn create(fields: &str) -> Result<Vec<String>, Refusal> {
    let body = format!(r#"{{"type":"webhook","pattern":"a/*","webhook":{{"url":"u"}},{fields}}}"#);
    let lints = Config::parse(body.as_bytes())?.lints.unwrap_or_default();
    lints.check()?;
    Ok(lints.into_warnings())
}

#[test]
fn input_without_effect_is_refused_or_reported() {
    for (fields, advice) in [
        (r#""pattern":"chat-*""#, "whole segment"),
        (r#""pattern":"a/**.json""#, "whole segment"),
        (r#""pattern":"a%2fb/*""#, "write /"),
        (r#""pattern":"/v1/stream/chat-1""#, r#"write "chat-1""#),
        (r#""streams":["/v1/stream/a"]"#, "relative"),
        (r#""wake_stream":"/v1/stream/a""#, "relative"),
        (r#""lease_ttl":5"#, "lease_ttl_ms"),
        (r#""leaseTtlMs":5"#, "lease_ttl_ms"),
        (r#""webhook":{"url":"u","secret":"s"}"#, "jwks.json"),
    ] {
        assert!(create(fields).unwrap_err().message.contains(advice), "{fields}");
    }
    for fields in [
        r#""colour":1"#,
        r#""pattern":"{a,b}/*""#,
        r#""pattern":"v1/stream/*""#,
        r#""streams":["a/*"]"#,
        r#""wake_stream":"w""#,
        r#""type":"pull-wake","wake_stream":"w""#,
    ] {
        assert_eq!(create(fields).unwrap().len(), 1, "{fields}");
    }
    for fields in [
        r#""pattern":"/chat-%2A/**""#,
        r#""lease_ttl":null"#,
        r#""pattern":"/v1/streams/*""#,
    ] {
        assert_eq!(create(fields), Ok(Vec::new()), "{fields}");
    }
    assert!(parse_streams(br#"{"streams":["/v1/stream/a"]}"#).is_err());
    for body in [
        "{}",
        r#"{"pending_only":true,"pattern":"a"}"#,
        r#"{"webhook":{"url":"u","secret":"s"}}"#,
    ] {
        assert!(Update::parse(body.as_bytes()).is_err(), "{body}");
    }
}

#[test]
fn bad_headers_are_refused_without_their_values() {
    let long = format!(r#"{{"a":"{}"}}"#, "hush".repeat(3000));
    for headers in [
        r#"{"Host":"hush"}"#,
        r#"{"Webhook-Signature":"hush"}"#,
        r#"{"a":"hush\r\nb: c"}"#,
        r#"{"a: hush":""}"#,
        r#"{"a":"hush","A":"hush"}"#,
        r#"{"a":["hush"]}"#,
        r#""a: hush""#,
        &long,
    ] {
        let refusal = create(&format!(r#""webhook":{{"url":"u","headers":{headers}}}"#)).unwrap_err();
        assert!(
            refusal.message.contains("headers") && !refusal.message.contains("hush"),
            "{refusal}"
        );
    }
}

#[test]
fn bodies_are_bounded() {
    let names = |count| format!(r#"{{"streams":[{}]}}"#, vec![r#""a""#; count].join(","));
    assert!(parse_streams(names(MAX_STREAMS).as_bytes()).is_ok());
    assert!(parse_streams(names(MAX_STREAMS + 1).as_bytes()).is_err());
    let fields: Vec<_> = (0..65).map(|number| format!(r#""{number}":null"#)).collect();
    let long = "x".repeat(100_000);
    for (body, reason) in [
        (format!(r#"{{"acks":[{}0]}}"#, "0,".repeat(MAX_TOLD)), "at most 100000"),
        (format!("{{{}}}", fields.join(",")), "64 fields"),
        (format!(r#"{{"wake_id":"{long}"}}"#), "too long"),
        (format!(r#""{long}""#), "JSON object"),
        (format!(r#"{{"a":{}"#, "[".repeat(100_000)), "not valid"),
        ("{} {}".to_owned(), "not valid"),
    ] {
        let message = Acknowledgement::parse(body.as_bytes()).unwrap_err().message;
        assert!(message.contains(reason) && message.len() < 200, "{message}");
    }
    let from_notepad = "\u{feff} {\"work\\u0065r\" : \"w\", \"more\": [{}]}\r\n";
    assert_eq!(parse_claim(from_notepad.as_bytes()).unwrap(), "w");
}
