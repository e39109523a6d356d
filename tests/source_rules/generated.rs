//! `proto/generated` is in the repository, so that a build of Weir need not build a protobuf compiler first.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::Path;

const SOURCES: [&str; 5] = ["entry.proto", "raft.proto", "peer.proto", "control.proto", "meta.proto"];

#[cfg(test)]
fn files(dir: &Path) -> BTreeMap<OsString, String> {
    let entries = fs::read_dir(dir).unwrap().map(Result::unwrap);
    entries
        .map(|entry| (entry.file_name(), fs::read_to_string(entry.path()).unwrap()))
        .collect()
}

/// Rewrites what is out of date, and then fails.
#[test]
fn the_protobuf_code_matches_its_sources() {
    let proto = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../proto");
    let (generated, scratch) = (proto.join("generated"), tempfile::tempdir().unwrap());
    let descriptors = protox::compile(SOURCES, [&proto]).unwrap();
    let compiler = tonic_prost_build::configure().bytes(".").out_dir(scratch.path());
    // These would double the size of every proposal.
    let compiler = compiler.boxed(".weir.entry.Proposal.op.create");
    let compiler = compiler.boxed(".weir.entry.Proposal.op.import");
    compiler.compile_fds(descriptors).unwrap();
    let wanted = files(scratch.path());
    if wanted != files(&generated) {
        fs::remove_dir_all(&generated).unwrap();
        fs::create_dir(&generated).unwrap();
        for (name, text) in wanted {
            fs::write(generated.join(name), text).unwrap();
        }
        panic!("proto/generated was out of date and has been rewritten: commit it");
    }
}
