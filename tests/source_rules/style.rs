//! The product's code has none of the forms that `.github/CONTRIBUTING.md` rules out and that a line alone reveals.

use std::fs;
use std::path::Path;

/// The rule that a line of code breaks.
fn broken_rule(line: &str) -> Option<&'static str> {
    let line = line.trim();
    if line.starts_with("//") {
        return None;
    }
    if line.contains(".filter(|_|") {
        return Some("use `if` for a condition");
    }
    if is_tuple_binding(line) {
        return Some("bind one value per statement");
    }
    let mut after_phrases = line.split("cluster version ").skip(1);
    if after_phrases.any(|rest| rest.starts_with(|c: char| c.is_ascii_digit())) {
        return Some("take the cluster version from `Feature`");
    }
    None
}

/// Whether a line begins `let (a, b) = (`. A refutable pattern matches on the tuple, and is fine.
fn is_tuple_binding(line: &str) -> bool {
    let Some((names, _)) = line.strip_prefix("let (").and_then(|rest| rest.split_once(") = (")) else {
        return false;
    };
    names
        .chars()
        .all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "_, ".contains(c))
}

/// Adds the findings in a file or a folder, without its tests.
fn check(path: &Path, findings: &mut Vec<String>) {
    let name = path.file_stem().and_then(|name| name.to_str());
    if matches!(name, Some("tests" | "examples" | "node_modules")) {
        return;
    }
    if path.is_dir() {
        for entry in fs::read_dir(path).expect("a folder") {
            check(&entry.expect("an entry").path(), findings);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        let source = fs::read_to_string(path).expect("a source");
        let product = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        for (line, number) in product.lines().zip(1..) {
            if let Some(rule) = broken_rule(line) {
                findings.push(format!("{}:{number}: {rule}", path.display()));
            }
        }
    }
}

#[test]
fn product_code_is_plain() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .canonicalize()
        .unwrap();
    let mut findings = Vec::new();
    check(&root.join("src"), &mut findings);
    check(&root.join("cluster"), &mut findings);
    assert!(findings.is_empty(), "{findings:#?}");
}

#[test]
fn rules_tell_forms_apart() {
    for (line, is_refused) in [
        ("    let (mut a, b) = (1, 2);", true),
        ("    let (a, b) = (", true),
        ("    let (a, b) = pair();", false),
        ("    let (Some(a), Ok(b)) = (x, y) else {", false),
        ("        .filter(|_| is_due)", true),
        ("        .filter(|group| group.leads())", false),
        ("    \"this needs cluster version 6\"", true),
        ("    \"this needs cluster version {needed}\"", false),
        ("    /// Needs cluster version 6.", false),
    ] {
        assert_eq!(broken_rule(line).is_some(), is_refused, "{line}");
    }
}
