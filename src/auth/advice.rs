//! Recognizes grants that are written like a pattern, a template, a URL or a list, and suggests the correct form.
//!
//! Such grants parse, as streams may have odd names and stored tokens must stay valid. Callers refuse only new ones.

use crate::grant::Grant;
use crate::right::Rights;

/// Advice for a grant, whose path has no claims.
pub(crate) fn for_grant(rights: Rights, path: &str) -> Option<String> {
    if let Some(advice) = for_path(rights, path) {
        return Some(advice);
    }
    let segment = path.split('/').find(|segment| has_placeholder(segment))?;
    Some(format!(
        "{segment} is not filled in here: write its value. Claims are substituted only in auth_jwt_grants"
    ))
}

/// Advice for a template. `claims` has the text before each claim and the claim's name; `rest` follows the last claim.
pub(crate) fn for_template(rights: Rights, claims: &[(String, String)], rest: &str) -> Option<String> {
    let mut written = String::new();
    let mut meant = String::new();
    for (before, name) in claims {
        written += &format!("{before}{{{name}}}");
        meant += &format!("{}{{{name}}}", before.trim_end_matches(['$', '%']));
    }
    written += rest;
    meant += rest;
    // A first segment such as `$SYS` is a common name.
    let mut segments = meant.split('/');
    let mut braced = segments.next().unwrap_or_default().to_owned();
    for segment in segments {
        match variable_name(segment) {
            Some(name) => braced += &format!("/{{{name}}}"),
            None => braced += &format!("/{segment}"),
        }
    }
    if braced != written {
        return Some(format!("put a claim's name in plain braces: write {rights}:{braced}"));
    }
    for_path(rights, &written)
}

fn for_path(rights: Rights, path: &str) -> Option<String> {
    let grant = |path: &str| Grant::new(rights, path.to_owned());
    let mut later_items = path.split([' ', ',', ';', '|']).skip(1);
    let has_second_grant = later_items.any(|item| item.parse::<Grant>().is_ok());
    if has_second_grant || path.ends_with([',', ';']) {
        return Some("each string may contain only one grant: write several grants as separate items".to_owned());
    }
    let below_root = path.strip_prefix("v1/stream");
    let below_root = below_root.filter(|rest| rest.is_empty() || rest.starts_with('/'));
    let mut meant = below_root.unwrap_or(path).trim_start_matches('/');
    while let (before, "*" | "**") = meant.rsplit_once('/').unwrap_or(("", meant)) {
        meant = before;
    }
    let segments: Vec<&str> = meant.split('/').collect();
    let is_pattern = |segment: &&str| segment.starts_with('*') || segment.ends_with('*');
    if let Some(at) = segments.iter().position(is_pattern) {
        let above = grant(&segments[..at].join("/"));
        return Some(format!(
            "grants have no wildcards: write a grant for each path, or {above} for all streams below that path"
        ));
    }
    (meant != path).then(|| format!("a grant covers all streams below its path: write {}", grant(meant)))
}

/// Whether the segment contains `{name}`. A GUID in braces does not count.
fn has_placeholder(segment: &str) -> bool {
    let braced = segment.split_once('{').and_then(|(_, rest)| rest.split_once('}'));
    braced.is_some_and(|(name, _)| is_identifier(name.trim_matches(['{', ' '])))
}

/// The name in `$name`, `:name` or `<name>`.
fn variable_name(segment: &str) -> Option<&str> {
    let in_brackets = || segment.strip_prefix('<')?.strip_suffix('>');
    let name = segment.strip_prefix(['$', ':']).or_else(in_brackets)?;
    is_identifier(name).then_some(name)
}

fn is_identifier(name: &str) -> bool {
    let is_allowed = |char: char| char.is_ascii_alphanumeric() || matches!(char, '_' | '.' | ':');
    name.starts_with(|first: char| first.is_ascii_alphabetic()) && name.chars().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use crate::Grant;
    use crate::jwt::GrantTemplate;

    #[test]
    fn grant_advice_suggests_correct_form() {
        let advice = |text: &str| text.parse::<Grant>().unwrap().advice();
        for (written, meant) in [
            ("read:chat/*", "write read:chat"),
            ("read:chat/**", "write read:chat"),
            ("read+append:chat/*/*", "write read+append:chat"),
            ("read:*", "write read:/"),
            ("read:/v1/stream/chat", "write read:chat"),
            ("read:v1/stream/chat/*", "write read:chat"),
            ("all:/v1/stream/", "write all:/"),
            ("read:users/*/inbox", "or read:users for all streams below that path"),
            ("read:logs/app-*", "or read:logs for all streams below that path"),
            ("read:users/{sub}", "substituted only in auth_jwt_grants"),
            ("read:users/${USER}", "substituted only in auth_jwt_grants"),
            ("read:a|append:b", "separate items"),
            ("read:a;", "separate items"),
        ] {
            let advice = advice(written).expect(written);
            assert!(advice.ends_with(meant), "{written}: {advice}");
        }
        for text in [
            "all:/",
            "read:v1/streams",
            "read:a*b",
            "read:$SYS",
            "read:my notes",
            "read:{AF25-01}",
        ] {
            assert_eq!(advice(text), None, "{text}");
        }
    }

    #[test]
    fn template_advice_suggests_correct_form() {
        let advice = |text: &str| text.parse::<GrantTemplate>().unwrap().advice();
        for written in [
            "users/${sub}",
            "users/%{sub}",
            "users/$sub",
            "users/:sub",
            "users/<sub>",
            "users/{sub}/*",
            "/v1/stream/users/{sub}",
        ] {
            let advice = advice(&format!("read:{written}")).expect(written);
            assert!(advice.ends_with("write read:users/{sub}"), "{written}: {advice}");
        }
        for text in [
            "read:/",
            "read:$SYS/{org.id}",
            "all:a/u-{sub}",
            "all:a/{https://example.org/team}/b",
        ] {
            assert_eq!(advice(text), None, "{text}");
        }
    }
}
