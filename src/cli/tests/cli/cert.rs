//! `weir cert`: which files it replaces, and which names it accepts.

use std::path::Path;

use weir_test_kit::commands::{Done, run};

fn cert(dir: &Path, args: &[&str]) -> Done {
    run(&[&["cert", "--dir", dir.to_str().unwrap()], args].concat())
}

#[test]
fn cert_replaces_only_same_kind() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path();
    let files =
        || ["ca.crt", "ca.key", "a.crt", "a.key", "b.crt", "b.key"].map(|file| std::fs::read(dir.join(file)).unwrap());
    cert(dir, &["ca"]).ok();
    cert(dir, &["node", "a"]).ok();
    cert(dir, &["client", "b"]).ok();
    let before = files();
    for (kind, name) in [("node", "ca"), ("client", "ca"), ("client", "a"), ("node", "b")] {
        let error = cert(dir, &[kind, name]).refused(1);
        assert!(error.contains(&format!("{name}.crt")), "{error}");
    }
    assert!(files() == before);
    cert(dir, &["node", "a"]).ok();
    cert(dir, &["client", "b"]).ok();
    let after = files();
    assert!(after[..2] == before[..2]);
    assert!(after[2..].iter().zip(&before[2..]).all(|(new, old)| new != old));
}

#[test]
fn cert_refuses_invalid_host() {
    let home = tempfile::tempdir().unwrap();
    cert(home.path(), &["ca"]).ok();
    let error = cert(home.path(), &["node", "node-1.example:4437"]).refused(2);
    assert!(error.contains("without scheme and port"), "{error}");
}
