//! A plain `cargo build --release` gives the production binary.
//!
//! Cargo turns on a dependency's feature if any package of the build asks for it. So no default member may ask for more than the
//! program does.

use std::collections::BTreeSet;
use std::process::Command;

/// The other projects' crates that a build with these arguments needs, each with its features.
fn dependencies(arguments: &[&str]) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    cargo.args([
        "tree",
        "--locked",
        "--color=never",
        "--prefix=none",
        "--format={p} {f}",
        "--edges=normal,build",
    ]);
    cargo.args(arguments);
    let output = cargo.output().expect("cargo starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let tree = String::from_utf8_lossy(&output.stdout);
    let crates = tree
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with("weir"));
    crates.map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn plain_build_has_only_the_features_of_the_program() {
    let of_program = dependencies(&["--package=weir"]);
    let of_plain_build = dependencies(&[]);
    let added = Vec::from_iter(of_plain_build.difference(&of_program));
    assert!(added.is_empty(), "a plain build also has {added:#?}");
}
