//! A short run that deletes streams and brings them back.

use std::fs;
use std::path::Path;

use weir_test_kit::seed;

use super::programs::{jepsen, machine, weir};

/// The run is valid only if it has killed the command and a node between two parts, and has run the command twice at once.
#[test]
fn deleted_streams_come_back_whole_despite_kills() {
    let _machine = machine();
    // The folder stays after the test, with the report.
    let store = Path::new(env!("CARGO_TARGET_TMPDIR")).join("jepsen-undelete");
    if store.exists() {
        fs::remove_dir_all(&store).unwrap();
    }
    let seed = seed().to_string();
    let mut command = jepsen();
    command.args(["run", "--undelete", "--workload", "tail", "--nemesis", "kill"]);
    command.args(["--time", "8", "--rate", "50", "--seed", &seed]);
    command.arg("--binary").arg(weir()).arg("--store").arg(&store);
    let output = command.output().unwrap();
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{}: {said}", output.status);
}
