//! The modules of the larger crates and folders import only from lower layers, as the table in each `lib.rs` or `mod.rs` has them.
//! So they form no cycle.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// The layer of each module, from rows such as ``//! | 2 | `group` | ... |``.
fn layers(lib: &str) -> BTreeMap<&str, u32> {
    let rows = lib.lines().filter_map(|line| {
        let mut cells = line.strip_prefix("//! |")?.split('|').map(str::trim);
        let layer = cells.next()?.parse().ok()?;
        Some((cells.next()?.trim_matches('`'), layer))
    });
    rows.collect()
}

/// The names at the crate's root that a source refers to, outside of its comments and its tests. `depth` is the number of
/// `super`s that lead there.
fn imports(source: &str, depth: usize) -> Vec<String> {
    let product = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let code = Vec::from_iter(product.lines().filter(|line| !line.trim_start().starts_with("//"))).join("\n");
    let code = code.replace(&"super::".repeat(depth), "crate::");
    let mut names = Vec::new();
    for path in code.split("crate::").skip(1) {
        let mut nesting = 0;
        let mut is_first_segment = true;
        for token in path.split_inclusive(|c: char| !c.is_alphanumeric() && c != '_') {
            let name = token.trim_end_matches(|c: char| !c.is_alphanumeric() && c != '_');
            if is_first_segment && !name.is_empty() {
                names.push(name.to_owned());
                is_first_segment = false;
            }
            nesting += i32::from(token.ends_with('{')) - i32::from(token.ends_with('}'));
            if nesting <= 0 || !path.starts_with('{') {
                break;
            }
            is_first_segment |= nesting == 1 && token.ends_with(',');
        }
    }
    names
}

/// Adds the imports in a file or a folder, each with its file. Paths that begin with `own` lead to the root as well.
fn collect(path: &Path, own: &str, depth: usize, found: &mut Vec<(String, String)>) {
    if path.file_stem().is_some_and(|stem| stem == "tests") {
        return;
    }
    if path.is_dir() {
        for entry in fs::read_dir(path).expect("a folder") {
            collect(&entry.expect("an entry").path(), own, depth + 1, found);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        let source = fs::read_to_string(path).expect("a source").replace(own, "crate::");
        let names = imports(&source, depth - usize::from(path.ends_with("mod.rs")));
        found.extend(names.into_iter().map(|name| (path.display().to_string(), name)));
    }
}

#[test]
fn the_modules_of_the_cluster_import_only_from_lower_layers() {
    assert_layered("cluster");
    for layer in ["base", "replication", "features", "operations"] {
        assert_layered(&format!("cluster/{layer}"));
    }
}

#[test]
fn the_modules_of_the_storage_import_only_from_lower_layers() {
    assert_layered("src/storage");
}

#[test]
fn the_modules_of_the_front_end_import_only_from_lower_layers() {
    assert_layered("src/http");
}

#[test]
fn the_files_of_raft_import_only_from_lower_layers() {
    assert_layered("cluster/consensus/raft");
}

#[test]
fn the_parts_of_a_group_import_only_from_lower_layers() {
    assert_layered("cluster/replication/group");
}

#[test]
fn the_files_of_each_part_of_a_group_form_no_circle() {
    let group = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../cluster/replication/group");
    for entry in fs::read_dir(group).expect("a folder") {
        let part = entry.expect("an entry").path();
        if part.is_dir() && !part.ends_with("tests") {
            assert_no_circle(&part, "crate::replication::group::");
        }
    }
}

/// `parent` is the path of the module that has `folder`. A subfolder counts as one file, and is also checked by itself.
fn assert_no_circle(folder: &Path, parent: &str) {
    let own = format!("{parent}{}::", folder.file_name().expect("a name").display());
    let sibling = |name: &str| {
        let paths = [folder.join(name).with_extension("rs"), folder.join(name)];
        paths.into_iter().find(|path| path.exists())
    };
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(folder).expect("a folder") {
        let file = entry.expect("an entry").path();
        let used = if file.is_dir() {
            assert_no_circle(&file, &own);
            let mut found = Vec::new();
            collect(&file, &own, 1, &mut found);
            Vec::from_iter(found.iter().filter_map(|(_, name)| sibling(name)))
        } else {
            let mut source = fs::read_to_string(&file).expect("a source");
            if file.ends_with("mod.rs") {
                // There, it leads out of the folder.
                source = source.replace("super::", "");
            }
            let within_folder = source.replace("crate::", "").replace("self::", "super::");
            let file_of = |name: &String| sibling(name).unwrap_or_else(|| folder.join("mod.rs"));
            Vec::from_iter(imports(&within_folder, 1).iter().map(file_of))
        };
        files.insert(file, used);
    }
    while !files.is_empty() {
        let lowest = files
            .iter()
            .find(|(_, used)| !used.iter().any(|file| files.contains_key(file)));
        let (lowest, _) = lowest.unwrap_or_else(|| panic!("some of these import each other: {files:#?}"));
        files.remove(&lowest.clone());
    }
}

/// `folder` has a crate, or a module in one.
fn assert_layered(folder: &str) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(folder);
    let is_crate = root.join("lib.rs").exists();
    let lib = fs::read_to_string(root.join(if is_crate { "lib.rs" } else { "mod.rs" })).expect("a list of modules");
    let crate_root = root
        .ancestors()
        .find(|dir| dir.join("lib.rs").exists())
        .expect("a crate");
    let is_outside = |name: &str| {
        let other = crate_root.join(name);
        !is_crate && (other.is_dir() || other.with_extension("rs").exists())
    };
    let path = root.strip_prefix(crate_root).expect("an ancestor").iter();
    let own = format!(
        "crate::{}",
        String::from_iter(path.map(|name| format!("{}::", name.display())))
    );
    let layers = layers(&lib);
    let modules = lib
        .lines()
        .filter_map(|line| line.split_once("mod ")?.1.strip_suffix(';'))
        .filter(|module| *module != "tests");
    assert_eq!(Vec::from_iter(modules), Vec::from_iter(layers.keys().copied()));
    for (module, layer) in &layers {
        let mut found = Vec::new();
        let file = root.join(format!("{module}.rs"));
        collect(
            &if file.exists() { file } else { root.join(module) },
            &own,
            1,
            &mut found,
        );

        found.retain(|(_, name)| !is_outside(name));
        // A re-export of `lib.rs` has no layer, and is refused as well.
        found.retain(|(_, name)| name != module && layers.get(name.as_str()).is_none_or(|other| other >= layer));
        assert!(found.is_empty(), "these are not below `{module}`: {found:#?}");
    }
}

#[test]
fn every_form_of_import_is_seen() {
    let source = "use crate::a::{B, c};\nuse crate::{\n    d::{e, f},\n    g,\n};\nuse super::h;\nuse super::super::i;\n\
                  /// [`crate::j`]\nfn k(l: crate::M, n: u8) {}\n#[cfg(test)]\nmod tests {\n    use crate::o;\n}\n";
    assert_eq!(imports(source, 2), ["a", "d", "g", "i", "M"]);
}
