//! `weir config` prints the effective configuration, and the source of each value.

use serde_json::{Map, Value, json};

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
        out.push_str(&format!("{} = {}", key.name, key.kind.to_toml(&setting.text)));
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
            let value = match key.kind.to_toml(&setting.text) {
                toml::Value::Integer(number) => json!(number),
                toml::Value::Array(items) => items.iter().map(|item| json!(item.as_str())).collect(),
                _ => json!(setting.text),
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

/// Secrets are in files, which settings only name. But the address of a key set may have a login or a key in it.
pub(super) fn without_secrets(settings: &Settings) -> ShownSettings {
    let shown = settings
        .iter()
        .map(|(name, setting)| (*name, without_login(&setting.text)));
    shown.collect()
}

fn without_login(text: &str) -> String {
    let Some((scheme, rest)) = text.split_once("://") else {
        return text.to_owned();
    };
    let rest = rest.split(['?', '#']).next().unwrap_or_default();
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    format!("{scheme}://{}{path}", authority.rsplit('@').next().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::without_login;

    #[test]
    fn an_address_is_shown_without_its_login_and_query() {
        assert_eq!(
            without_login("https://a:b@example.org/k@1?key=c"),
            "https://example.org/k@1"
        );
        assert_eq!(without_login("read:a?b@c"), "read:a?b@c");
    }
}
