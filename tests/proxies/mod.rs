//! Runs the configurations of `src/docs/proxy.md` in front of three nodes. The Python beside this file does the work.

use weir_test_kit::announce;
use weir_test_kit::paths::{binary, scratch_on_tmpfs, tests_dir};
use weir_test_kit::process::{command, require};
use weir_test_kit::program::run;

#[test]
fn nginx_delivers_despite_frozen_node() {
    check("nginx");
}

#[test]
fn haproxy_avoids_frozen_node() {
    check("haproxy");
}

fn check(proxy: &str) {
    require(&["ss"]);
    let program = require(&[proxy, &format!("/usr/sbin/{proxy}")]);
    let scratch = scratch_on_tmpfs();
    let script = tests_dir().join("proxies/main.py");
    let skipped = run(command("python3")
        .arg("-B")
        .arg(script)
        .arg(binary())
        .arg(scratch.path())
        .arg(program));
    skipped.lines().for_each(announce);
}
