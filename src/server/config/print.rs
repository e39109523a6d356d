//! `weir config` prints the effective configuration, without secrets, and the source of each value.

use serde_json::{Map, Value, json};
use weir_auth::secret::{Redacted, redact};

use crate::config::keys::KEYS;
use crate::config::layers::Source;
use crate::config::{Settings, ShownSettings};

/// Formats the configuration as a valid file. Values that are not defaults have a comment with their source.
pub fn to_toml(settings: &Settings) -> String {
    let mut out = String::from("# The effective configuration. Values without a comment are defaults.\n");
    for key in KEYS {
        let Some(setting) = settings.get(key.name) else {
            continue;
        };
        out.push_str(&format!(
            "{} = {}",
            key.name,
            key.kind.to_toml(&redacted(&setting.text))
        ));
        if setting.source != Source::Default {
            // A path may contain a line break, which would end the comment.
            let source = setting.source.to_string().replace(char::is_control, "?");
            out.push_str(&format!(" # {source}"));
        }
        out.push('\n');
    }
    out
}

/// Formats the configuration as a JSON object with each key's value and source.
pub fn to_json(settings: &Settings) -> String {
    let entries: Map<String, Value> = KEYS
        .iter()
        .filter_map(|key| {
            let setting = settings.get(key.name)?;
            let text = redacted(&setting.text);
            let value = match key.kind.to_toml(&text) {
                toml::Value::Integer(number) => json!(number),
                toml::Value::Array(items) => items.iter().map(|item| json!(item.as_str())).collect(),
                _ => json!(text),
            };
            let source = match &setting.source {
                Source::Default => "default".to_owned(),
                other => other.to_string(),
            };
            Some((key.name.to_owned(), json!({ "value": value, "source": source })))
        })
        .collect();
    format!("{:#}\n", Value::Object(entries))
}

pub(super) fn without_secrets(settings: &Settings) -> ShownSettings {
    let shown = settings.iter().map(|(name, setting)| (*name, redacted(&setting.text)));
    shown.collect()
}

/// Hides the secrets in a valid value. Secrets are kept in files, which settings only name, but a URL may have a login or a key.
pub(super) fn redacted(text: &str) -> String {
    // Without a scheme, a grant such as `read:ada@example.org` would pass for a login.
    if text.contains("://") {
        Redacted::new(text).to_string()
    } else {
        redact(text).into_owned()
    }
}
