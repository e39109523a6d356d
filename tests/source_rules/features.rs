//! `cargo test` reuses everything that `cargo run` has built.
//!
//! Cargo builds a crate again, and all that depend on it, if a test's dependency turns on another of its features. So this package
//! lists those as ordinary dependencies. As a default member, it adds their features to every build in the root. It has no library,
//! so Cargo does not build them for `cargo run`. A build with `--package weir`, as for production, has none of these features.

use std::collections::BTreeSet;
use std::process::Command;

/// The other projects' crates that the default members need, each with its features.
fn dependencies(kinds: &str) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    cargo.args([
        "tree",
        "--locked",
        "--color=never",
        "--prefix=none",
        "--format={p} {f}",
        "--edges",
        kinds,
    ]);
    let output = cargo.output().expect("cargo starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let tree = String::from_utf8_lossy(&output.stdout);
    let crates = tree.lines().filter(|line| !line.starts_with("weir"));
    crates.map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn tests_change_no_features_of_dependencies() {
    let of_program = dependencies("normal,build");
    let of_tests = dependencies("normal,build,dev");
    let added = Vec::from_iter(of_tests.difference(&of_program));
    assert!(added.is_empty(), "tests/source_rules/Cargo.toml lacks {added:#?}");
}
