//! The `OTEL_*` variables for which the SDK deviates from the specification.

use opentelemetry_sdk::trace::Sampler;
use percent_encoding::percent_decode_str;

/// An empty variable counts as unset.
pub(super) fn variable(name: &str) -> Option<String> {
    Some(std::env::var(name).ok()?.trim().to_owned()).filter(|value| !value.is_empty())
}

/// An option of the exporter: that for traces, or else that for all signals.
pub(super) fn option(name: &str) -> Option<String> {
    variable(&format!("OTEL_EXPORTER_OTLP_TRACES_{name}")).or_else(|| variable(&format!("OTEL_EXPORTER_OTLP_{name}")))
}

/// Parses `key=value,key=value` with percent-encoding. The warning leaves out the text, which may be a secret.
pub(super) fn pairs(what: &str, text: Option<String>) -> Vec<(String, String)> {
    let decode = |part: &str| Some(percent_decode_str(part.trim()).decode_utf8().ok()?.into_owned());
    let pair = |entry: &str| {
        let parts = entry.split_once('=').filter(|(key, _)| !key.trim().is_empty());
        let pair = parts.and_then(|(key, value)| decode(key).zip(decode(value)));
        if pair.is_none() {
            tracing::warn!("an entry of {what} is ignored: it is not a percent-encoded key=value");
        }
        pair
    };
    let text = text.unwrap_or_default();
    text.split(',')
        .filter(|entry| !entry.trim().is_empty())
        .filter_map(pair)
        .collect()
}

/// The sampler of `OTEL_TRACES_SAMPLER` and `OTEL_TRACES_SAMPLER_ARG`. An unusable value gives the default, with a warning.
pub(super) fn sampler(name: Option<&str>, argument: Option<&str>) -> Sampler {
    let ratio = || {
        let ratio = argument.map_or(Some(1.0), |text| {
            text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio))
        });
        ratio.unwrap_or_else(|| {
            tracing::warn!("OTEL_TRACES_SAMPLER_ARG is ignored: it must be a number from 0 to 1");
            1.0
        })
    };
    let parent_based = |root| Sampler::ParentBased(Box::new(root));
    match name.map(str::to_ascii_lowercase).as_deref() {
        Some("always_on") => Sampler::AlwaysOn,
        Some("always_off") => Sampler::AlwaysOff,
        Some("traceidratio") => Sampler::TraceIdRatioBased(ratio()),
        Some("parentbased_always_on") | None => parent_based(Sampler::AlwaysOn),
        Some("parentbased_always_off") => parent_based(Sampler::AlwaysOff),
        Some("parentbased_traceidratio") => parent_based(Sampler::TraceIdRatioBased(ratio())),
        Some(sampler) => {
            tracing::warn!(
                sampler,
                "OTEL_TRACES_SAMPLER is not supported; using parentbased_always_on"
            );
            parent_based(Sampler::AlwaysOn)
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
    fn samplers_are_named_in_any_case() {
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
