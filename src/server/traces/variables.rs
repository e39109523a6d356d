//! The `OTEL_*` variables for which the SDK deviates from the specification.

use opentelemetry_sdk::trace::Sampler;
use percent_encoding::percent_decode_str;

/// An empty variable counts as unset.
pub(super) fn variable(name: &str) -> Option<String> {
    match std::env::var(name).ok()?.trim() {
        "" => None,
        value => Some(value.to_owned()),
    }
}

/// An option of the exporter, from the variable for traces, or else from the variable for all signals.
pub(super) fn option(name: &str) -> Option<String> {
    variable(&format!("OTEL_EXPORTER_OTLP_TRACES_{name}")).or_else(|| variable(&format!("OTEL_EXPORTER_OTLP_{name}")))
}

/// Parses `key=value,key=value` with percent-encoding. The warning leaves out the text, which may be a secret.
pub(super) fn pairs(what: &str, text: Option<String>) -> Vec<(String, String)> {
    let text = text.unwrap_or_default();
    let mut parsed = Vec::new();
    for entry in text.split(',').filter(|entry| !entry.trim().is_empty()) {
        match parse_pair(entry) {
            Some(pair) => parsed.push(pair),
            None => tracing::warn!("an entry of {what} is ignored: it is not a percent-encoded key=value"),
        }
    }
    parsed
}

fn parse_pair(entry: &str) -> Option<(String, String)> {
    let decode = |part: &str| Some(percent_decode_str(part.trim()).decode_utf8().ok()?.into_owned());
    let (key, value) = entry.split_once('=')?;
    if key.trim().is_empty() {
        return None;
    }
    Some((decode(key)?, decode(value)?))
}

/// The sampler of `OTEL_TRACES_SAMPLER` and `OTEL_TRACES_SAMPLER_ARG`. An unusable value gives the default, with a warning.
pub(super) fn sampler(name: Option<&str>, argument: Option<&str>) -> Sampler {
    let parent_based = |root| Sampler::ParentBased(Box::new(root));
    match name.map(str::to_ascii_lowercase).as_deref() {
        Some("always_on") => Sampler::AlwaysOn,
        Some("always_off") => Sampler::AlwaysOff,
        Some("traceidratio") => Sampler::TraceIdRatioBased(sampling_ratio(argument)),
        Some("parentbased_always_on") | None => parent_based(Sampler::AlwaysOn),
        Some("parentbased_always_off") => parent_based(Sampler::AlwaysOff),
        Some("parentbased_traceidratio") => parent_based(Sampler::TraceIdRatioBased(sampling_ratio(argument))),
        Some(sampler) => {
            tracing::warn!(
                sampler,
                "OTEL_TRACES_SAMPLER is not supported; using parentbased_always_on"
            );
            parent_based(Sampler::AlwaysOn)
        }
    }
}

fn sampling_ratio(argument: Option<&str>) -> f64 {
    let Some(text) = argument else { return 1.0 };
    match text.parse::<f64>() {
        Ok(ratio) if (0.0..=1.0).contains(&ratio) => ratio,
        _ => {
            tracing::warn!("OTEL_TRACES_SAMPLER_ARG is ignored: it must be a number from 0 to 1");
            1.0
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs_are_decoded() {
        let parsed = pairs("a test", Some(" team = a%2Cb ,odd,=x,bad=%ff,k=a=b+c,".to_owned()));
        assert_eq!(parsed, [("team".into(), "a,b".into()), ("k".into(), "a=b+c".into())]);
    }

    #[test]
    fn sampler_name_is_case_insensitive() {
        for (name, argument, expected) in [
            (None, None, "ParentBased(AlwaysOn)"),
            (Some("ALWAYS_OFF"), None, "AlwaysOff"),
            (Some("xray"), None, "ParentBased(AlwaysOn)"),
            (Some("TraceIdRatio"), Some("-1"), "TraceIdRatioBased(1.0)"),
            (
                Some("parentbased_traceidratio"),
                Some("0.25"),
                "ParentBased(TraceIdRatioBased(0.25))",
            ),
        ] {
            assert_eq!(format!("{:?}", sampler(name, argument)), expected);
        }
    }
}
