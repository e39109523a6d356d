//! Ordinary builds contain no planted bug.

use std::path::{Path, PathBuf};

#[cfg(not(feature = "planted"))]
use weir_mutant::MUTANTS;

pub(crate) fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The lines of a section of a `Cargo.toml`.
fn section(manifest: &str, name: &str) -> Vec<String> {
    let text = std::fs::read_to_string(workspace().join(manifest)).expect("the manifest is there");
    let lines = text.lines().skip_while(|line| line.trim() != name).skip(1);
    lines
        .take_while(|line| !line.starts_with('['))
        .map(str::to_owned)
        .collect()
}

#[cfg(not(feature = "planted"))]
#[test]
fn ordinary_build_has_no_active_mutant() {
    // Constants, so the compiler removes the code that they guard.
    const IS: bool = weir_mutant::is(weir_mutant::Mutant::AnswerBeforeFsync);
    const TAKE: bool = weir_mutant::take(weir_mutant::Mutant::DropLastOnTruncate, 1);
    const { assert!(!IS && !TAKE && !weir_mutant::IS_PLANTED) }
    for (mutant, name) in MUTANTS {
        assert!(!weir_mutant::is(mutant), "{name}");
        assert_eq!(weir_mutant::instead(mutant, 1, || 2), 1, "{name}");
    }
}

#[test]
fn default_features_exclude_mutants() {
    let features = section("src/server/Cargo.toml", "[features]");
    let mutants = "mutants = [\"weir-mutant/planted\", \"weir-cluster/mutants\"]";
    assert!(features.iter().any(|line| line == mutants), "{features:?}");
    for manifest in [
        "src/cli/Cargo.toml",
        "src/server/Cargo.toml",
        "cluster/Cargo.toml",
        "src/mutant/Cargo.toml",
    ] {
        let features = section(manifest, "[features]");
        assert!(!features.is_empty(), "{manifest}");
        let mut defaults = features.iter().filter(|line| line.trim_start().starts_with("default"));
        assert!(
            defaults.all(|line| line == r#"default = ["jemalloc"]"#),
            "{manifest}: {features:?}"
        );
    }
}

#[test]
fn only_mutants_feature_enables_mutants() {
    for folder in ["src", "cluster", "jepsen", "proto", "tests", "deploy", ".ci"] {
        for path in super::places::files(&workspace().join(folder)) {
            let text = std::fs::read_to_string(&path).unwrap_or_default();
            let is_manifest = path.ends_with("Cargo.toml");
            let turns_on = is_manifest
                && text
                    .lines()
                    .any(|line| line.contains("weir-mutant") && line.contains("features"));
            assert!(!turns_on, "{}", path.display());
            let is_release = path.starts_with(workspace().join("deploy")) || path.starts_with(workspace().join(".ci"));
            // Clippy builds no binary.
            let plants = |line: &str| line.contains("features mutants") || line.contains("all-features");
            let is_planted = text.lines().any(|line| plants(line) && !line.contains("cargo clippy"));
            assert!(!(is_release && is_planted), "{}", path.display());
        }
    }
}
