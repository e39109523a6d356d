//! Checks the Helm chart, the overlays, the compose file and the Dockerfile. The Python beside this file does the work.

use weir_test_kit::paths::{binary, tests_dir};
use weir_test_kit::process::{command, require};
use weir_test_kit::program::run;
use weir_test_kit::{announce, packages};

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
    require(&["helm"]);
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
        .arg(binary()))
}
