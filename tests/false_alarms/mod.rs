//! The test kit fails a test whose nodes raise a false alarm.

use std::process::Command;

use weir_test_kit::alarms::{Injected, declare, failure};
use weir_test_kit::paths::scratch;
use weir_test_kit::program::{FAULT_MARK, run};
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::eventually;

#[test]
fn error_fails_test_unless_fault_was_declared_first() {
    let home = scratch();
    let keys = home.path().join("missing").display().to_string();
    let start = |format| {
        let flags = ["--auth-jwt-issuer", "us", "--auth-jwks", &keys, "--log-format", format];
        let weir = Server::start_with(Storage::Memory, &flags);
        eventually("the error is logged", || {
            weir.log().contains("auth_jwks cannot be used")
        });
        weir
    };
    let weir = start("text");
    assert!(failure(|| drop(weir)).contains("auth_jwks cannot be used"));
    let weir = start("json");
    declare(Injected::Fault);
    assert!(failure(|| drop(weir)).contains("auth_jwks cannot be used"));
    drop(start("text"));
}

#[test]
fn nodes_of_other_programs_are_watched() {
    let logs = |lines: &[&str]| {
        drop(run(Command::new("sh")
            .args(["-c", "printf '%s\\n' \"$@\" >&2", "sh"])
            .args(lines)))
    };
    let error = "node-2 | 2026-01-01T00:00:00.000000Z ERROR weir_server::run: the storage failed";
    let damage =
        "2026-01-01T00:00:00.000000Z ERROR weir_cluster::operations::repair::supervise: replica is damaged group=1";
    assert!(failure(|| logs(&[error])).contains(error));
    logs(&[FAULT_MARK, error]);
    assert!(failure(|| logs(&[FAULT_MARK, damage])).contains(damage));
}
