//! Bodies of bulk requests, compared with a second reading of the same JSON.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use weir_http::parsers::{self, BulkItem};
use weir_protocol::StreamName;

use crate::grammar::is_json;

type Fields<'a> = BTreeMap<String, &'a RawValue>;

/// Parses the bytes as the body of a bulk request, and sends them as the payload of one.
///
/// # Panics
/// When anything but an array of objects is accepted, when a field or a header is ignored or changed, when a refusal is not a
/// short client error, or when a valid request is refused.
pub fn bulk(data: &[u8]) {
    match parsers::bulk(data) {
        Ok(items) => are_as_sent(data, &items),
        Err((status, message)) => assert!(status.is_client_error() && message.chars().count() < 400, "{message}"),
    }
    let text = String::from_utf8_lossy(data);
    let valid = json!([
        {"stream": text, "base64": STANDARD.encode(data)},
        {"stream": "s", "text": text, "headers": {"Producer-Seq": data.len()}},
    ]);
    let body = valid.to_string().into_bytes();
    are_as_sent(&body, &parsers::bulk(&body).expect("the request is valid"));
}

fn are_as_sent(body: &[u8], items: &[BulkItem]) {
    assert!(is_json(body));
    let sent: Vec<Fields<'_>> = serde_json::from_slice(body).expect("only an array of objects is accepted");
    assert!(items.len() == sent.len() && (1..=1000).contains(&items.len()));
    for (item, fields) in items.iter().zip(sent) {
        is_as_sent(item, fields);
    }
}

fn is_as_sent((name, method, headers, body): &BulkItem, mut fields: Fields<'_>) {
    let stream = take_text(&mut fields, "stream").expect("an item names its stream");
    assert_eq!(*name, StreamName::new(&stream).ok());
    assert_eq!(
        method.as_str(),
        take_text(&mut fields, "method").as_deref().unwrap_or("POST")
    );

    let decode = |text| STANDARD.decode(text).expect("only base64 is accepted");
    let bodies: [Option<(Vec<u8>, &str)>; 3] = [
        fields
            .remove("json")
            .map(|json| (json.get().into(), "application/json")),
        take_text(&mut fields, "text").map(|text| (text.into(), "text/plain")),
        take_text(&mut fields, "base64").map(|text| (decode(text), "application/octet-stream")),
    ];
    let mut bodies = bodies.into_iter().flatten();
    let (sent, implied_type) = bodies.next().unzip();
    assert_eq!(bodies.next(), None);
    assert!(method == "POST" || (method == "HEAD" && sent.is_none()));
    assert_eq!(*body, sent.unwrap_or_default());

    let mut expected = BTreeMap::from_iter(implied_type.map(|implied| ("content-type".to_owned(), implied.to_owned())));
    let given = fields.remove("headers").map_or("{}", RawValue::get);
    for (header, value) in serde_json::from_str::<BTreeMap<String, Value>>(given).expect("headers are an object") {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        expected.insert(header.to_ascii_lowercase(), text.trim_matches([' ', '\t']).to_owned());
    }
    assert_eq!(headers.len(), expected.len());
    for (header, value) in expected {
        assert_eq!(headers[header].as_bytes(), value.as_bytes());
    }
    assert!(fields.is_empty(), "{fields:?} are ignored");
}

fn take_text(fields: &mut Fields<'_>, name: &str) -> Option<String> {
    serde_json::from_str(fields.remove(name)?.get()).expect("only a string or null is accepted")
}
