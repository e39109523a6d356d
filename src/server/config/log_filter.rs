//! The log filter: `tracing_subscriber`'s directives, with checks for mistakes that it ignores.

use std::borrow::Cow;

use tracing_subscriber::EnvFilter;

const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

/// Weir's crates, without the prefix `weir_`.
const OWN_CRATES: [&str; 17] = [
    "auth",
    "bucket",
    "budget",
    "cluster",
    "consensus",
    "console",
    "http",
    "journal",
    "meta",
    "mutant",
    "proto",
    "protocol",
    "server",
    "storage",
    "subscription",
    "tls",
    "webhook",
];

/// Words that are mistaken for a part of the syntax, as in `level=debug`. Any other name may be a library's.
const NOT_CRATES: [&str; 8] = [
    "all",
    "default",
    "filter",
    "level",
    "log_filter",
    "log_level",
    "root",
    "rust_log",
];

/// Parses the directives and returns them in their canonical spelling; `None` if they have a mistake. `tracing_subscriber`
/// takes a mistyped level for a module's name, which silences all others, and a mistyped module matches no line.
pub(super) fn read(text: &str) -> Option<String> {
    let directives: Option<Vec<String>> = text
        .strip_suffix(',')
        .unwrap_or(text)
        .split(',')
        .map(directive)
        .collect();
    let text = directives?.join(",");
    EnvFilter::try_new(&text).is_ok().then_some(text)
}

fn directive(text: &str) -> Option<String> {
    let text = text.trim();
    let Some(end) = text.find(['=', '[']) else {
        let level = text.to_ascii_lowercase();
        return LEVELS.contains(&level.as_str()).then_some(level);
    };
    let (module, rest) = text.split_at(end);
    if module.is_empty() {
        return Some(text.to_owned());
    }
    let (package, inside) = module.split_at(module.find("::").unwrap_or(module.len()));
    // As in Rust's paths, which log lines use.
    let package = package.trim_end().to_ascii_lowercase().replace('-', "_");
    is_package(&package).then(|| format!("{package}{inside}{rest}"))
}

fn is_package(name: &str) -> bool {
    match name.strip_prefix("weir_") {
        Some(suffix) => OWN_CRATES.contains(&suffix),
        None if name.starts_with("weir") => name == "weir",
        None if NOT_CRATES.contains(&name) || LEVELS.contains(&name) => false,
        None => !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_'),
    }
}

/// Libraries that log routine events, with the level that leaves those out: openraft has several lines for every election,
/// and `object_store` one for every retry.
const NOISY: [(&str, &str); 2] = [("openraft", "error"), ("object_store", "warn")];

/// The openraft module that logs an error when an election interrupts a membership change. The caller gets that error too,
/// and tries again.
const MEMBERSHIP_CHANGES: &str = "openraft::raft::api::management";

/// The filter for this process. At the usual levels, it quiets the [`NOISY`] libraries that `log_filter` does not name.
pub(crate) fn without_noise(log_filter: &str) -> Cow<'_, str> {
    let is_usual = log_filter
        .split(',')
        .any(|directive| matches!(directive, "info" | "warn"));
    let mut filter = Cow::Borrowed(log_filter);
    for (name, level) in NOISY {
        if is_usual && !log_filter.contains(name) {
            filter = Cow::Owned(format!("{filter},{name}={level}"));
        }
    }
    if filter.contains("openraft=error") && !filter.contains("openraft::") {
        return format!("{filter},{MEMBERSHIP_CHANGES}=off").into();
    }
    filter
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_normalizes_directives_and_rejects_mistakes() {
        for (text, expected) in [
            ("INFO", "info"),
            ("info,weir-http=debug", "info,weir_http=debug"),
            ("info, Weir_HTTP=DEBUG,", "info,weir_http=DEBUG"),
            ("warn,openraft::core=trace", "warn,openraft::core=trace"),
            ("weir_http[span{a=1}]=debug,off", "weir_http[span{a=1}]=debug,off"),
            ("weir=debug,serde=off", "weir=debug,serde=off"),
            ("serde=debug", "serde=debug"),
            ("[span]=trace", "[span]=trace"),
        ] {
            assert_eq!(read(text).as_deref(), Some(expected), "{text}");
        }
        for text in [
            "",
            "verbose",
            "level=debug",
            "weir_http",
            "weir_htp=debug",
            "info,weir_http=loud",
            "info,,warn",
            "http:=debug",
        ] {
            assert_eq!(read(text), None, "{text}");
        }
    }

    #[test]
    fn noisy_libraries_log_only_on_request() {
        for (filter, expected) in [
            ("info", "info,openraft=error,object_store=warn"),
            (
                "info,weir_http=debug",
                "info,weir_http=debug,openraft=error,object_store=warn",
            ),
            ("info,openraft=info", "info,openraft=info,object_store=warn"),
            ("warn,object_store=info", "warn,object_store=info,openraft=error"),
            ("debug", "debug"),
            ("off", "off"),
            ("error", "error"),
        ] {
            let off = format!(",{MEMBERSHIP_CHANGES}=off");
            let rest = if expected.contains("openraft=error") { &off } else { "" };
            assert_eq!(without_noise(filter), format!("{expected}{rest}"));
        }
    }
}
