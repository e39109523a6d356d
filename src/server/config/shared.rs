//! The settings that all nodes should have in common.

use std::collections::{BTreeMap, BTreeSet};

use weir_http::Callers;

use super::keys::{KEYS, Key, Scope};
use super::kind::{Kind, items};
use super::{Config, PeerCertificates, ShownSettings, units};

fn shared(settings: &ShownSettings) -> impl Iterator<Item = (&'static Key, &str)> {
    let keys = KEYS.iter().filter(|key| key.scope == Scope::Cluster);
    keys.filter_map(|key| Some((key, settings.get(key.name)?.as_str())))
}

/// The shared settings that differ from their defaults. A new node needs them.
pub(crate) fn for_new_node(settings: &ShownSettings) -> BTreeMap<&'static str, &str> {
    let changed = shared(settings).filter(|(key, text)| *text != key.default);
    changed.map(|(key, text)| (key.name, text)).collect()
}

/// A value in a form that is the same for all ways to write it. Paths may differ between machines.
fn comparable(kind: &Kind, text: &str) -> String {
    match kind {
        _ if text.is_empty() => String::new(),
        Kind::File => "set".to_owned(),
        Kind::FileOrUrl if !text.contains("://") => "a file".to_owned(),
        Kind::Bucket => text.trim_end_matches('/').to_owned(),
        Kind::Grants | Kind::GrantTemplates | Kind::Roots => Vec::from_iter(BTreeSet::from_iter(items(text))).join(","),
        // Nodes of earlier releases compare this text with their own, so its spelling must not change.
        Kind::Duration { .. } => units::duration(text).map_or_else(
            |_| text.to_owned(),
            |duration| humantime::format_duration(duration).to_string(),
        ),
        _ => text.to_owned(),
    }
}

impl Config {
    /// The values that nodes compare. Without authentication, its other settings have no effect, and are left out.
    pub(crate) fn compared_values(&self) -> BTreeMap<String, String> {
        let has_auth = self.callers() == Callers::Authenticated;
        let compared = shared(&self.shown).filter(|(key, _)| has_auth || !key.name.starts_with("auth_"));
        let value = |key: &Key, text: &str| match (key.name, text) {
            ("auth", "auto") if has_auth => "on".to_owned(),
            ("peer_tls", "auto") if self.peer_certificates() == PeerCertificates::Required => "require".to_owned(),
            ("peer_tls", "auto") => "off".to_owned(),
            _ => comparable(&key.kind, text),
        };
        compared
            .map(|(key, text)| (key.name.to_owned(), value(key, text)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_value_compare_equal() {
        for (name, one, other, is_equal) in [
            ("replace_after", "15m", "900s", true),
            ("replace_after", "15m", "16m", false),
            ("stream_roots", "a/*,b", "b,a/*", true),
            ("stream_roots", "a/*,b", "b", false),
            ("webhook_ca_file", "/etc/ca.pem", "ca.pem", true),
            ("webhook_ca_file", "/etc/ca.pem", "", false),
            ("auth_jwks", "https://a.example/keys", "https://b.example/keys", false),
        ] {
            let kind = &Key::find(name).unwrap().kind;
            assert_eq!(comparable(kind, one) == comparable(kind, other), is_equal, "{name}");
        }
    }
}
