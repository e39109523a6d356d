//! The cluster uses its stores through the contract, whatever their backend.

use std::fs;
use std::path::{Path, PathBuf};

/// Adds the files whose code names the redb backend, outside of their comments and their tests.
fn find_redb(path: &Path, found: &mut Vec<PathBuf>) {
    if path.file_stem().is_some_and(|stem| stem == "tests") {
        return;
    }
    if path.is_dir() {
        for entry in fs::read_dir(path).expect("a folder") {
            find_redb(&entry.expect("an entry").path(), found);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        let text = fs::read_to_string(path).expect("a source");
        let product = text.lines().take_while(|line| !line.ends_with("mod tests {"));
        let mut code = product.filter(|line| !line.trim_start().starts_with("//"));
        if code.any(|line| line.contains("RedbStorage") || line.contains("RedbOptions")) {
            found.push(path.to_owned());
        }
    }
}

#[test]
fn the_cluster_names_redb_only_where_it_opens_a_store() {
    let cluster = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../cluster");
    let mut found = Vec::new();
    find_redb(&cluster, &mut found);
    assert_eq!(found, [cluster.join("base/disk/store_file.rs")]);
}
