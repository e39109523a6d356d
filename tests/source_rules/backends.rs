//! Released items that the core has outgrown are adapters in each crate's `compat`. Nothing else in the product uses them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// A file of the product, without its comments and its tests.
struct Source {
    path: PathBuf,
    /// Its path in Rust, from its crate's name on.
    module: Vec<String>,
    code: String,
}

impl Source {
    fn is_compat(&self) -> bool {
        self.module.get(1).is_some_and(|name| name == "compat")
    }
}

fn product() -> Vec<Source> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut sources = Vec::new();
    for folder in ["src", "cluster"] {
        collect(&root.join(folder), Vec::new(), &mut sources);
    }
    sources
}

fn collect(path: &Path, mut module: Vec<String>, sources: &mut Vec<Source>) {
    let name = path.file_stem().and_then(|stem| stem.to_str()).expect("a name");
    match name {
        "tests" | "node_modules" => return,
        "lib" | "mod" | "main" => {}
        _ if path.join("Cargo.toml").exists() => module = vec![format!("weir_{name}")],
        _ => module.push(name.to_owned()),
    }
    if path.is_dir() {
        for entry in fs::read_dir(path).expect("a folder") {
            collect(&entry.expect("an entry").path(), module.clone(), sources);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        let text = fs::read_to_string(path).expect("a source");
        let lines = text.lines().take_while(|line| !line.ends_with("mod tests {"));
        let code = Vec::from_iter(lines.filter(|line| !line.trim_start().starts_with("//"))).join("\n");
        sources.push(Source {
            path: path.to_owned(),
            module,
            code,
        });
    }
}

/// The words and paths in some code, with the braces of imports multiplied out.
fn paths(code: &str) -> Vec<String> {
    let is_separator = |letter: char| !letter.is_alphanumeric() && letter != '_' && letter != ':';
    let mut prefixes: Vec<String> = Vec::new();
    let mut paths = Vec::new();
    for token in code.split_inclusive(is_separator) {
        let word = token.trim_end_matches(is_separator);
        if token.ends_with("::{") {
            prefixes.push(word.to_owned());
        } else if !word.is_empty() {
            paths.push(prefixes.concat() + word);
        }
        if token.ends_with('}') {
            prefixes.pop();
        }
    }
    paths
}

/// The public paths of what a file re-exports from `compat`, or the functions that it adds to a type from there.
fn adapters(source: &Source) -> Vec<String> {
    let mut adapters = vec![format!("{}::compat", source.module[0])];
    if source.is_compat() {
        let mut owner = "";
        for line in source.code.lines() {
            if let Some(head) = line.strip_prefix("impl ") {
                owner = head.trim_end_matches(" {");
            } else if let Some(signature) = line.strip_prefix("    pub fn ") {
                adapters.push(format!("{owner}::{}", paths(signature)[0]));
            }
        }
        return adapters;
    }
    for export in source
        .code
        .split(';')
        .filter_map(|statement| statement.split_once("pub use "))
    {
        for path in paths(export.1) {
            if path.trim_start_matches("crate::").starts_with("compat::") {
                let name = export
                    .1
                    .split(" as ")
                    .nth(1)
                    .or(path.rsplit("::").next())
                    .expect("a name");
                adapters.push(format!("{}::{name}", source.module.join("::")));
                adapters.push(format!("{}::{name}", source.module[0]));
            }
        }
    }
    adapters
}

#[test]
fn the_product_uses_no_adapter() {
    let sources = product();
    let adapters = BTreeSet::from_iter(sources.iter().flat_map(adapters));
    for known in [
        "weir_storage::Op",
        "weir_storage::tier",
        "weir_protocol::Streams",
        "weir_meta::plan::next_moves",
    ] {
        assert!(adapters.contains(known), "{known}");
    }
    let mut findings = Vec::new();
    for source in sources.iter().filter(|source| !source.is_compat()) {
        let statements = source
            .code
            .split(';')
            .filter(|statement| !statement.contains("pub use "));
        for path in statements.flat_map(paths) {
            let path = path.replace("crate::", &format!("{}::", source.module[0])) + "::";
            if path.match_indices("::").any(|(end, _)| adapters.contains(&path[..end])) {
                findings.push(format!("{}: {path}", source.path.display()));
            }
        }
    }
    assert!(findings.is_empty(), "{findings:#?}");
}

#[test]
fn the_cluster_names_redb_only_where_it_opens_a_store() {
    let mut sources = product();
    sources.retain(|source| source.module[0] == "weir_cluster");
    sources.retain(|source| source.code.contains("RedbStorage") || source.code.contains("RedbOptions"));
    let modules = Vec::from_iter(sources.iter().map(|source| source.module.join("::")));
    assert_eq!(modules, ["weir_cluster::disk::store_file"]);
}

#[test]
fn nested_imports_are_multiplied_out() {
    assert_eq!(
        paths("use a::{B, c::{D, e}, F}; { g::h(i) }"),
        ["use", "a::B", "a::c::D", "a::c::e", "a::F", "g::h", "i"]
    );
}
