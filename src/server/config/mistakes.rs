//! Detects values that parse but are certainly mistakes, and suggests corrections, also for values that do not parse.

use std::path::Path;

use weir_auth::jwt::GrantTemplate;
use weir_auth::secret::{HIDDEN, is_given_for_path};
use weir_auth::{Grant, Grants};
use weir_http::{Roots, TrustedProxies};
use weir_protocol::input;
use weir_protocol::name::STREAM_ROOT;

use crate::config::kind::{Kind, items};
use crate::config::units;

/// Where OpenID providers describe themselves. That document is neither their key set nor their issuer.
const DISCOVERY: &str = "/.well-known/openid-configuration";

/// What to write instead, if the value is a mistake.
pub(super) fn find(kind: &Kind, value: &str) -> Option<String> {
    if value.contains(&format!("://{HIDDEN}@")) || value.contains(&format!("?{HIDDEN}")) {
        return Some(format!(
            "`weir config` prints {HIDDEN} for a secret: put the secret back"
        ));
    }
    match kind {
        Kind::Grants => items(value).find_map(anonymous_grant),
        Kind::GrantTemplates => items(value).find_map(template),
        Kind::Roots => roots(value),
        Kind::Directory => unexpanded_path(value),
        Kind::File => file(value),
        Kind::FileOrUrl => key_set(value),
        Kind::Text => claim(value),
        Kind::PublicUrl => public_url(value),
        Kind::Proxies => items(value).find_map(proxy),
        Kind::Origins => items(value).find_map(origin),
        Kind::Duration { min, .. } => duration(value, min.is_zero()),
        _ => None,
    }
}

fn proxy(text: &str) -> Option<String> {
    TrustedProxies::parse(text).err().map(|error| error.to_string())
}

fn anonymous_grant(text: &str) -> Option<String> {
    let grant: Grant = match text.parse() {
        Ok(grant) => grant,
        Err(error) => return Some(error.to_string()),
    };
    if Grants::from_iter([grant.clone()]).allow_administration() {
        return Some("the admin port ignores anonymous grants: remove administer".to_owned());
    }
    grant.advice()
}

fn template(text: &str) -> Option<String> {
    match text.parse::<GrantTemplate>() {
        Ok(template) => template.advice(),
        Err(error) => Some(error.to_string()),
    }
}

fn roots(value: &str) -> Option<String> {
    let corrected: Vec<String> = items(value).flat_map(split_roots).map(root).collect();
    let written = items(value).filter(|item| !item.is_empty());
    if corrected.iter().any(String::is_empty) {
        return Some(format!("{STREAM_ROOT} is always a root: leave it out"));
    }
    let is_unchanged = written
        .map(|item| item.trim_matches('/'))
        .eq(corrected.iter().map(String::as_str));
    if is_unchanged {
        return value.parse::<Roots>().err().map(|error| error.to_string());
    }
    let with_space = items(value).find(|item| item.contains(' ') && !item.contains(';'));
    let as_one = with_space.map(|item| {
        format!(
            ", or '/{}/' if you mean a single path with a space",
            item.trim_matches('/')
        )
    });
    Some(format!("write '{}'{}", corrected.join(","), as_one.unwrap_or_default()))
}

/// Splits an item at the separators and quotes of other list syntaxes. An item between slashes is one path, even with separators.
fn split_roots(item: &str) -> Vec<&str> {
    let is_separator = |char: char| char.is_whitespace() || matches!(char, ';' | '|' | '"' | '[' | ']');
    let parts: Vec<&str> = item.split(is_separator).filter(|part| !part.is_empty()).collect();
    let is_enclosed = item.starts_with('/') && item.ends_with('/');
    if is_enclosed && !parts.iter().skip(1).any(|part| part.starts_with('/')) {
        return vec![item];
    }
    parts
}

/// A root without its server and stream root, and with a star for each placeholder.
fn root(text: &str) -> String {
    let text = text.trim_matches(['/', '\'']);
    let below_root = [text, &format!("/{text}")].into_iter().find_map(|url| {
        let path = input::path(url).ok()?;
        (path.value != text).then_some(path.value)
    });
    let path = below_root.unwrap_or_else(|| text.to_owned());
    let is_placeholder = |segment: &str| segment.starts_with([':', '<', '{']) || has_variable(segment);
    let segments = path
        .split('/')
        .map(|segment| if is_placeholder(segment) { "*" } else { segment });
    segments.collect::<Vec<_>>().join("/")
}

/// Whether the text has a variable of a shell, of Kubernetes or of a template, which should have been replaced.
fn has_variable(text: &str) -> bool {
    ["${", "$(", "{{"].iter().any(|start| text.contains(start))
}

fn unexpanded(text: &str) -> Option<String> {
    has_variable(text).then(|| "Weir does not expand variables: write the value".to_owned())
}

/// Like [`unexpanded`], but accepts a path that exists, so that its data stays in use.
fn unexpanded_path(path: &str) -> Option<String> {
    if Path::new(path).exists() {
        return None;
    }
    unexpanded(path)
}

fn file(path: &str) -> Option<String> {
    if is_given_for_path(Path::new(path)) {
        return Some("there is no such file: give its path, not its content".to_owned());
    }
    unexpanded_path(path)
}

fn key_set(value: &str) -> Option<String> {
    if value.contains(DISCOVERY) {
        return Some(
            "this is the provider's discovery document: write the jwks_uri from that document instead".to_owned(),
        );
    }
    if value.contains("://") {
        return unexpanded(value);
    }
    let host = value.split('/').next().unwrap_or_default();
    let is_domain = host.trim_start_matches('.').contains('.') && value.contains("/.well-known/");
    if (is_domain || host.contains(':')) && !Path::new(value).exists() {
        return Some("there is no such file; if you mean an address, begin it with https://".to_owned());
    }
    file(value)
}

/// Checks an issuer or an audience, which is compared with a claim literally.
fn claim(value: &str) -> Option<String> {
    if let Some(issuer) = value.strip_suffix(DISCOVERY) {
        return Some(format!("write the issuer that this document names, such as {issuer}"));
    }
    if value.starts_with("[\"") {
        return Some("write one value, not a list".to_owned());
    }
    if value.contains("{tenantid}") {
        return Some("write the tenant's id in place of {tenantid}".to_owned());
    }
    // Any text can be a claim, so only the commonest form of a variable is taken for one.
    if value.contains("${") { unexpanded(value) } else { None }
}

fn public_url(value: &str) -> Option<String> {
    if !value.contains("://") {
        return Some(format!("write https://{value}"));
    }
    match value.trim_end_matches('/').split_once(&format!("{STREAM_ROOT}/")) {
        Some((server, _)) => Some(format!("this is a stream's URL: write {server}")),
        None => unexpanded(value),
    }
}

fn origin(text: &str) -> Option<String> {
    let Some((scheme, rest)) = text.split_once("://") else {
        return text.contains('.').then(|| format!("write https://{text}"));
    };
    if text.matches("://").count() > 1 {
        return Some("separate origins with commas".to_owned());
    }
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    if !path.is_empty() {
        return Some(format!("an origin has no path: write {scheme}://{authority}"));
    }
    if authority.matches('*').count() > 1 {
        return Some(
            "an origin may contain at most one star; a single star can match several subdomain levels".to_owned(),
        );
    }
    unexpanded(text)
}

fn duration(value: &str, may_be_zero: bool) -> Option<String> {
    if value.parse::<u64>().is_ok_and(|number| number > 0) {
        return Some(format!("add a unit: {value}s for seconds"));
    }
    let means_never = ["off", "never", "none", "no", "false"].contains(&value.to_ascii_lowercase().as_str());
    if means_never && may_be_zero {
        return Some("write 0s".to_owned());
    }
    if value.contains('M') {
        return units::duration(value).err();
    }
    None
}

#[cfg(test)]
mod tests {
    use crate::config::layers::{apply_flags, defaults};

    fn set(key: &'static str, value: &str) -> Result<(), String> {
        apply_flags(&mut defaults(), &[(key, value.to_owned())]).map_err(|error| error.to_string())
    }

    #[test]
    fn mistakes_are_refused_with_correction() {
        for (key, value, advice) in [
            ("stream_roots", "/v1/stream/acme", "write 'acme'"),
            ("stream_roots", "b, v1/stream/acme/", "write 'b,acme'"),
            ("stream_roots", "https://example.org/v1/stream/acme", "write 'acme'"),
            ("stream_roots", "/v1/stream", "leave it out"),
            (
                "stream_roots",
                "acme teams/*",
                "write 'acme,teams/*', or '/acme teams/*/' if",
            ),
            ("stream_roots", "/acme/ /teams/*/", "write 'acme,teams/*'"),
            ("stream_roots", "acme; teams/*", "write 'acme,teams/*'"),
            ("stream_roots", r#"["acme"]"#, "write 'acme'"),
            ("stream_roots", "teams/{id}", "write 'teams/*'"),
            ("stream_roots", "teams/:id", "write 'teams/*'"),
            ("stream_roots", "a,a/b", "a root must not be below another root"),
            ("auth_jwt_grants", "read:a,read:users/${sub}", "write read:users/{sub}"),
            ("auth_jwt_grants", "read:users/{{sub}}", "in one pair of braces"),
            ("auth_anonymous", "read:chat/*", "write read:chat"),
            ("auth_anonymous", "read:users/{sub}", "only in auth_jwt_grants"),
            ("auth_anonymous", "write:chat", "'write' is not a permission"),
            ("auth_anonymous", "administer:/", "remove administer"),
            (
                "auth_jwks",
                "https://a.example/.well-known/openid-configuration",
                "jwks_uri",
            ),
            ("auth_jwks", "a.example/.well-known/jwks.json", "begin it with https://"),
            ("auth_jwks", "https://***@a.example/keys", "put the secret back"),
            (
                "auth_jwt_issuer",
                "https://a.example/.well-known/openid-configuration",
                "such as https://a.example",
            ),
            (
                "auth_jwt_issuer",
                "https://a.example/{tenantid}/v2.0",
                "the tenant's id",
            ),
            ("auth_jwt_audience", r#"["a","b"]"#, "not a list"),
            ("auth_jwt_audience", "${AUDIENCE}", "does not expand"),
            ("auth_token_file", "0123456789abcdef0123456789abcdef", "not its content"),
            ("data_dir", "/data/$(POD_NAME)", "does not expand"),
            ("public_url", "example.org/ds", "write https://example.org/ds"),
            (
                "public_url",
                "https://example.org/v1/stream/chat",
                "write https://example.org",
            ),
            ("cors_allow_origin", "example.org", "write https://example.org"),
            (
                "cors_allow_origin",
                "https://example.org/app",
                "write https://example.org",
            ),
            ("cors_allow_origin", "https://*.*.example.org", "at most one star"),
            ("trusted_proxies", "10.0.0.7,proxy.example", "'proxy.example'"),
            ("trusted_proxies", "10.0.0.7,0.0.0.0/0", "'0.0.0.0/0'"),
            ("trusted_proxies", "10.0.0.7,,::1", "IP addresses or networks"),
            ("erase_within", "30", "30s for seconds"),
            ("erase_within", "never", "write 0s"),
            ("erase_within", "30M", "months or minutes"),
        ] {
            let refusal = set(key, value).expect_err(value);
            assert!(refusal.contains(advice), "{refusal}");
        }
    }

    #[test]
    fn unusual_values_are_accepted() {
        let home = tempfile::tempdir().unwrap();
        let existing = home.path().join("${NAME}");
        std::fs::create_dir(&existing).unwrap();
        for (key, value) in [
            ("stream_roots", "/acme/, teams/*, /my team/, v1/streams, 100%,"),
            ("auth_jwt_grants", "all:users/{https://example.org/id}"),
            ("trusted_proxies", "10.0.0.7, ::1, fd00::/8,"),
            ("auth_jwks", "conf.d/keys.json"),
            ("auth_jwt_audience", "CN=weir,O=acme"),
            ("cors_allow_origin", "http://localhost:*,capacitor://localhost,"),
            ("data_dir", existing.to_str().unwrap()),
        ] {
            assert_eq!(set(key, value), Ok(()));
        }
    }
}
