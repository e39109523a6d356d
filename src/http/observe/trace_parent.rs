//! W3C Trace Context's `traceparent`. The SDK alone would pad ids that are too short, and so continue a trace that
//! does not exist.

use http::HeaderMap;
use opentelemetry::{Context, global};
use opentelemetry_http::HeaderExtractor;

/// The caller's trace, or an empty context unless the request has exactly one valid header.
pub(super) fn extract(headers: &HeaderMap) -> Context {
    let mut values = headers.get_all("traceparent").iter();
    match (values.next().and_then(|value| value.to_str().ok()), values.next()) {
        (Some(value), None) if is_well_formed(value) => {
            global::get_text_map_propagator(|format| format.extract(&HeaderExtractor(headers)))
        }
        _ => Context::new(),
    }
}

/// Only later versions may have more fields.
fn is_well_formed(value: &str) -> bool {
    let is_hex = |field: &str| field.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    let mut fields = value.split('-');
    let has_fields = [2, 32, 16, 2].into_iter().all(|digits| {
        fields
            .next()
            .is_some_and(|field| field.len() == digits && is_hex(field))
    });
    has_fields && (fields.next().is_none() || !value.starts_with("00"))
}

#[cfg(test)]
mod tests {
    use super::is_well_formed;

    #[test]
    fn traceparent_needs_exact_field_lengths() {
        let trace = "a".repeat(32);
        let span = "b".repeat(16);
        assert!(is_well_formed(&format!("00-{trace}-{span}-01")));
        assert!(is_well_formed(&format!("01-{trace}-{span}-01-more")));
        for value in [
            "00-abcdef-1-1".to_owned(),
            format!("0-{trace}-{span}-01"),
            format!("00-{trace}-{span}-1"),
            format!("00-{trace}-{span}-+1"),
            format!("00-{trace}-{span}-01-"),
            format!("00-{trace}-{span}"),
        ] {
            assert!(!is_well_formed(&value), "{value}");
        }
    }
}
