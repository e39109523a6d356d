//! Checks the Helm chart, the overlays, the compose file and the Dockerfile. The Python beside this file does the work.

use crate::harness::process::{command, require};
use crate::harness::program::run;
use crate::harness::{announce, packages, tests_dir};

#[test]
fn manifests_are_consistent() {
    for tool in ["helm", "kubectl", "promtool"] {
        require(&[tool]);
    }
    check("main.py");
}

#[test]
fn compose_file_starts_working_cluster() {
    require(&["docker-compose"]);
    let output = check("compose.py");
    if output.contains("SKIPPED") {
        announce(output.trim());
    }
}

fn check(script: &str) -> String {
    let (directory, python) = packages::python("deploy");
    run(command(python)
        .arg("-B")
        // Not the copy in `directory`, which the other test may be rewriting.
        .arg(tests_dir().join("deploy").join(script))
        .arg("--root")
        .arg(tests_dir().join(".."))
        .arg("--work")
        .arg(directory.join("work"))
        .arg("--weir")
        .arg(env!("CARGO_BIN_EXE_weir")))
}
