//! Runs nodes short of memory.

use std::process::Stdio;

use reqwest::blocking::RequestBuilder;
use weir_test_kit::packages;
use weir_test_kit::paths::{binary, scratch_on_tmpfs, tests_dir};
use weir_test_kit::process::{Process, command, program_through_loader};
use weir_test_kit::program::run;
use weir_test_kit::requests::http;
use weir_test_kit::server::{ANY_PORTS, Server, Storage};
use weir_test_kit::wait::eventually;

/// `tests/bench/shortage.py` does the work, as it shares its loads with a benchmark.
#[test]
fn greedy_tenants_neither_end_small_node_nor_fail_quiet_tenant() {
    let directory = scratch_on_tmpfs();
    let report = run(command(packages::require_python())
        .arg(tests_dir().join("bench/shortage.py"))
        .arg("--weir")
        .arg(binary())
        .arg("--directory")
        .arg(directory.path()));
    println!("{report}");
}

/// A small node replaces its process, to set the allocator's options.
#[test]
fn small_node_starts_through_the_dynamic_loader() {
    let mut weir = program_through_loader();
    weir.arg("dev").args(ANY_PORTS);
    weir.args(["--storage", "memory", "--memory-bytes", "256MiB"]);
    let node = Process::start(&mut weir, Stdio::inherit());
    node.urls().unwrap();
    let environment = std::fs::read(format!("/proc/{}/environ", node.pid().as_raw_nonzero())).unwrap();
    assert!(String::from_utf8_lossy(&environment).contains("dirty_decay_ms"));
}

#[test]
fn storage_in_memory_refuses_writes_within_its_budget() {
    const BUDGET_MIB: usize = 256;
    let weir = Server::start_with(Storage::Memory, &["--memory-bytes", &format!("{BUDGET_MIB}MiB")]);
    let client = http().build().unwrap();
    let [small, large] = ["small", "large"].map(|name| weir.stream_url(name));
    let send = |request: RequestBuilder| request.header("content-type", "text/plain").send().unwrap();
    let append_mebibyte = |url: &str| send(client.post(url).body(vec![b'x'; 1 << 20])).status();
    assert_eq!(send(client.put(&small).body("kept")).status(), 201);
    assert_eq!(send(client.put(&large)).status(), 201);

    let taken = (0..BUDGET_MIB).take_while(|_| append_mebibyte(&large) == 204).count();
    assert!((16..BUDGET_MIB / 2).contains(&taken), "it took {taken} MiB");
    let refused = send(client.post(&small).body("x"));
    assert_eq!(refused.status(), 507);
    assert!(refused.text().unwrap().contains("memory_bytes"));
    assert_eq!(send(client.get(format!("{small}?offset=-1"))).text().unwrap(), "kept");

    assert_eq!(send(client.delete(&large)).status(), 204);
    eventually("an append after the delete", || {
        (append_mebibyte(&small) == 204).then_some(())
    });

    // The journal must not keep what has passed through.
    for _ in 0..100 {
        assert_eq!(send(client.put(&large).body(vec![b'x'; 4 << 20])).status(), 201);
        assert_eq!(send(client.delete(&large)).status(), 204);
    }
    let metrics = send(client.get(format!("{}/metrics", weir.admin_url))).text().unwrap();
    let resident = metrics
        .lines()
        .find_map(|line| line.strip_prefix("process_resident_memory_bytes "));
    let resident_mib = resident.unwrap().parse::<usize>().unwrap() >> 20;
    assert!(resident_mib < BUDGET_MIB, "it has {resident_mib} MiB");
}
