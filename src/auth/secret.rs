//! Keeps secrets out of messages, logs and reports.
//!
//! A value that is known to be secret is kept in a [`Secret`], and a URL in a [`Redacted`]. But people also put secrets
//! where a name or a path belongs, so logs and error messages pass through [`redact`] as well.

use std::borrow::Cow;
use std::convert::Infallible;
use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::str::FromStr;

use crate::link::{self, Link};
use crate::token;

/// What is printed in place of a secret.
pub const HIDDEN: &str = "***";

/// The shortest operator's token, and the shortest secret that signs JWTs.
const MIN_SECRET_CHARS: usize = 32;

/// The longest text after a dot that counts as a file's extension.
const MAX_EXTENSION_CHARS: usize = 6;

/// A secret. It has no `Display`, and `Debug` prints [`HIDDEN`].
#[derive(Clone, PartialEq, Eq)]
pub struct Secret<T>(T);

impl<T> Secret<T> {
    /// Wraps a secret.
    pub const fn new(secret: T) -> Self {
        Self(secret)
    }

    /// The secret itself, to send or to hash.
    pub const fn expose(&self) -> &T {
        &self.0
    }
}

impl<T> fmt::Debug for Secret<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}

/// A URL, or what was given for one. `Display` and `Debug` hide its login and its query, also if it is malformed or lacks
/// a scheme, and all that [`redact`] hides.
#[derive(Clone, PartialEq, Eq)]
pub struct Redacted<T>(T);

impl<T> Redacted<T> {
    /// Wraps a URL.
    pub const fn new(url: T) -> Self {
        Self(url)
    }

    /// The unredacted URL, to connect to.
    pub const fn expose(&self) -> &T {
        &self.0
    }
}

impl FromStr for Redacted<String> {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(Self(text.to_owned()))
    }
}

impl<T: AsRef<str>> fmt::Display for Redacted<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.0.as_ref();
        let start = text.find("://").map_or(0, |at| at + "://".len());
        let mut secrets = find_secrets(text);
        secrets.extend(login_and_query(text, start..text.len()));
        f.write_str(&hide(text, secrets))
    }
}

impl<T: AsRef<str>> fmt::Debug for Redacted<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_string().fmt(f)
    }
}

/// Hides the secrets that have a recognizable form: logins and queries of URLs, simple tokens, links, JWTs, and private
/// keys in PEM. JSON stays valid.
#[must_use]
pub fn redact(text: &str) -> Cow<'_, str> {
    hide(text, find_secrets(text))
}

/// [`redact`] for a request's path. Where a token's name belongs, it also hides what may be the operator's token.
#[must_use]
pub fn redact_path(path: &str) -> Cow<'_, str> {
    const TOKENS: &str = "/v1/tokens/";
    let mut secrets = find_secrets(path);
    if let Some(rest) = path.strip_prefix(TOKENS) {
        let name = rest.strip_suffix("/revoke").unwrap_or(rest);
        if name.len() >= MIN_SECRET_CHARS {
            secrets.push(TOKENS.len()..TOKENS.len() + name.len());
        }
    }
    hide(path, secrets)
}

/// Whether an argument has the shape of a secret rather than that of a name or a path: a long word, base64, a private key
/// or a header line. This is a guess, for secrets such as the operator's token that have no fixed form.
#[must_use]
pub fn looks_like_secret(text: &str) -> bool {
    let is_header_name = |name: &str| name.chars().all(|char| char.is_ascii_alphanumeric() || char == '-');
    let is_header = text.split_once(": ").is_some_and(|(name, _)| is_header_name(name));
    if is_header || text.contains("PRIVATE KEY") {
        return true;
    }
    if text.len() < MIN_SECRET_CHARS {
        return false;
    }
    if text.contains('/') {
        let has = |class: fn(&u8) -> bool| text.as_bytes().iter().any(class);
        let is_mixed = has(u8::is_ascii_lowercase) && has(u8::is_ascii_uppercase) && has(u8::is_ascii_digit);
        return is_mixed && text.chars().all(is_base64);
    }
    let extension = text.rsplit_once('.').map(|(_, extension)| extension);
    extension.is_none_or(|extension| extension.len() > MAX_EXTENSION_CHARS)
}

/// Whether a file's content seems to be given in place of its path: there is no such file, and it [`looks_like_secret`].
#[must_use]
pub fn is_given_for_path(path: &Path) -> bool {
    let is_missing = |error: std::io::Error| error.kind() != std::io::ErrorKind::PermissionDenied;
    path.to_str().is_some_and(looks_like_secret) && path.symlink_metadata().is_err_and(is_missing)
}

fn hide(text: &str, mut secrets: Vec<Range<usize>>) -> Cow<'_, str> {
    secrets.retain(|secret| !secret.is_empty());
    if secrets.is_empty() {
        return Cow::Borrowed(text);
    }
    secrets.sort_by_key(|secret| secret.start);
    let mut shown = String::new();
    let mut done = 0;
    for secret in secrets {
        if secret.start >= done {
            shown.push_str(&text[done..secret.start]);
            shown.push_str(HIDDEN);
        }
        done = done.max(secret.end);
    }
    shown.push_str(&text[done..]);
    Cow::Owned(shown)
}

/// Takes linear time, as clients choose much of the text.
fn find_secrets(text: &str) -> Vec<Range<usize>> {
    let mut secrets = Vec::new();
    find_in_urls(text, &mut secrets);
    find_tokens(text, &mut secrets);
    find_private_keys(text, &mut secrets);
    secrets
}

/// Adds the logins and queries of URLs to `secrets`.
fn find_in_urls(text: &str, secrets: &mut Vec<Range<usize>>) {
    let mut outer_end = 0;
    for (at, separator) in text.match_indices("://") {
        let start = at + separator.len();
        // A URL within another, as in a list, ends at the next one.
        let next = if at < outer_end {
            text[start..].find("://")
        } else {
            None
        };
        let end = next.map_or(text.len(), |next| start + next);
        let url = span_while(&text[..end], start, is_in_url);
        outer_end = outer_end.max(url.end);
        // The separator that ends the URL may be part of a password.
        let ends_at_separator = next.is_some() && url.end == end;
        if ends_at_separator && !text[url.clone()].contains('@') && !begins_with_host(&text[url.clone()]) {
            secrets.push(url);
            continue;
        }
        let length = text[url.clone()].trim_end_matches(['\'', ')', ',', ';', ':']).len();
        secrets.extend(login_and_query(text, url.start..url.start + length));
    }
}

/// Adds simple tokens, JWTs and links to `secrets`.
fn find_tokens(text: &str, secrets: &mut Vec<Range<usize>>) {
    let mut done = 0;
    while let Some(skipped) = text[done..].find(is_in_token) {
        let word = span_while(text, done + skipped, is_in_token);
        if let Some(at) = secret_in_word(&text[..word.start], &text[word.clone()]) {
            secrets.push(word.start + at..word.end);
        }
        done = word.end;
    }
}

/// Adds the contents of private keys in PEM to `secrets`.
fn find_private_keys(text: &str, secrets: &mut Vec<Range<usize>>) {
    for (at, header_end) in text.match_indices("PRIVATE KEY-----") {
        let label = text[..at].rsplit('-').next().unwrap_or_default();
        if label.starts_with("BEGIN") {
            // Line breaks may be escaped, but an escaped quote must keep its backslash.
            let key = span_while(text, at + header_end.len(), |char| {
                is_base64(char) || char.is_whitespace() || char == '\\'
            });
            let length = text[key.clone()].trim_end_matches(['\\', '\n']).len();
            secrets.push(key.start..key.start + length);
        }
    }
}

/// The longest run of characters from `start` on that satisfy `belongs`.
fn span_while(text: &str, start: usize, belongs: fn(char) -> bool) -> Range<usize> {
    let length = text[start..].find(|char| !belongs(char));
    start..length.map_or(text.len(), |length| start + length)
}

fn is_in_url(char: char) -> bool {
    !char.is_whitespace() && !char.is_control() && !matches!(char, '"' | '\\')
}

fn is_in_token(char: char) -> bool {
    char.is_ascii_alphanumeric() || matches!(char, '-' | '_' | '.')
}

fn is_base64(char: char) -> bool {
    char.is_ascii_alphanumeric() || matches!(char, '+' | '/' | '=')
}

/// Where the secret begins, if the word is a simple token, a JWT or a link. A token's name is not secret.
fn secret_in_word(before: &str, word: &str) -> Option<usize> {
    if word.len() < MIN_SECRET_CHARS {
        return None;
    }
    let parameter = before.strip_suffix('=').unwrap_or_default();
    if parameter.ends_with(link::PARAMETER) && Link::parse(word).is_some() {
        return Some(0);
    }
    if let Some(at) = word.find(token::PREFIX)
        && let Some(name) = token::name_of(&word[at..])
    {
        let start = at + token::PREFIX.len() + name.len() + 1;
        let secret = &word[start..];
        // The names of metrics have the same prefix.
        let is_random = secret.contains(|char: char| char.is_ascii_uppercase() || char.is_ascii_digit());
        if is_random && secret.len() >= MIN_SECRET_CHARS {
            return Some(start);
        }
    }
    // `{"` in base64.
    let header = word.find("eyJ")?;
    (word[header..].matches('.').count() >= 2).then_some(header)
}

/// The ranges of a URL's login and query, which may be empty. `url` is the range of what follows the scheme.
fn login_and_query(text: &str, url: Range<usize>) -> [Range<usize>; 2] {
    let rest = &text[url.clone()];
    // A password may have an unescaped `/`, `?` or `@`. So the login ends where a host follows.
    let mut signs = rest.match_indices('@').map(|(at, _)| at);
    let login = if begins_with_host(rest) {
        0
    } else {
        let before_host = signs.find(|at| begins_with_host(&rest[at + 1..]));
        before_host.or_else(|| rest.rfind('@')).unwrap_or(0)
    };
    let query = rest[login..].find('?').map_or(rest.len(), |at| login + at + 1);
    [url.start..url.start + login, url.start + query..url.end]
}

fn begins_with_host(text: &str) -> bool {
    let (authority, rest) = text.split_at(text.find(['/', '?', '#', '@']).unwrap_or(text.len()));
    if rest.starts_with('@') {
        return false;
    }
    let host = match authority.rsplit_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() => host,
        _ => authority,
    };
    let is_ipv6 = host.starts_with('[') && host.ends_with(']');
    is_ipv6 || host.chars().all(is_in_token)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::token::SecretHash;

    #[test]
    fn redacted_hides_login_and_query() {
        for (url, shown) in [
            ("https://a:b@example.org/k@1?key=c", "https://***@example.org/k@1?***"),
            ("https://key@example.org", "https://***@example.org"),
            ("a:b@node-1:4437", "***@node-1:4437"),
            ("s3://id:se/cr?et@bucket/path", "s3://***@bucket/path"),
            ("http://a:p@ss word@[::1]:9/", "http://***@[::1]:9/"),
            ("http://a:b@no host", "http://***@no host"),
            (
                "http://node:4437/users/ada@example.org",
                "http://node:4437/users/ada@example.org",
            ),
            ("[::1]:4437/é", "[::1]:4437/é"),
        ] {
            let url = Redacted::new(url);
            assert_eq!(url.to_string(), shown);
            assert_eq!(format!("{url:?}"), format!("{shown:?}"));
        }
    }

    /// Would not finish if `redact` took more than linear time.
    #[test]
    fn redact_handles_megabytes_of_separators() {
        let text = format!("{}{}", "://!".repeat(300_000), "@!".repeat(300_000));
        assert_eq!(redact(&text), "://***@!");
        assert_eq!(
            redact("http://a/,http://u:secret://x@h/"),
            "http://a/,http://***://***@h/"
        );
        assert_eq!(
            redact("http://a:b@x/,http://c:d@y/,http://z"),
            "http://***@x/,http://***@y/,http://z"
        );
    }

    #[test]
    fn redact_hides_recognizable_secrets() {
        let token = token::create("web-1.a").unwrap();
        let link = link::sign("web", &SecretHash::of(&token), "chat", 100);
        for (text, shown) in [
            (
                format!("/v1/tokens/{token}/revoke"),
                "/v1/tokens/weir_web-1.a_***/revoke",
            ),
            (
                format!("Bearer%20{}", &token[..token.len() - 3]),
                "Bearer%20weir_web-1.a_***",
            ),
            (format!("stream 'chat?link={link}'"), "stream 'chat?link=***'"),
            ("'eyJhbGciOiJIUzI1NiJ9.eyJleHAiOjF9.c2lnbmF0dXJl'".to_owned(), "'***'"),
            (format!("'http://a:it's@b/?t={token}': é"), "'http://***@b/?***': é"),
            (
                r#"{"a":"\"http://b?c\"","d":"e@f"}"#.to_owned(),
                r#"{"a":"\"http://b?***\"","d":"e@f"}"#,
            ),
            (
                "-----BEGIN EC PRIVATE KEY-----\\nMHc+\nAQ==\n-----END EC PRIVATE KEY----- is".to_owned(),
                "-----BEGIN EC PRIVATE KEY-----***\n-----END EC PRIVATE KEY----- is",
            ),
        ] {
            assert_eq!(redact(&text), shown);
        }
    }

    #[test]
    fn redact_keeps_other_text() {
        for text in [
            "weir_http::access weir_subscription_oldest_pending_wake_of_all_groups_seconds",
            "no response from http://node:4437: ask ada@example.org, or is it http://node?",
            "trace_id=0af7651916cd43dd8448eb211c80319c data_dir=/srv/weir_prod_2026",
        ] {
            assert_eq!(redact(text), text);
        }
    }

    #[test]
    fn looks_like_secret_excludes_paths_and_names() {
        for (text, expected) in [
            ("0123456789abcdef0123456789abcdef", true),
            ("/5Xq0k3+Yb1tT9w/Zr8uN2aLmC7dVeHs4JfGpQiWoE=", true),
            ("correct horse battery staple, twice", true),
            ("X-Key: abc", true),
            ("web.token", false),
            ("the-token-of-the-production-cluster.token", false),
            ("/var/run/secrets/weir/operator/token", false),
            ("read+append:tenants/acme/chat/rooms", false),
        ] {
            assert_eq!(looks_like_secret(text), expected, "{text}");
        }
    }
}
