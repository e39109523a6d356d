//! Runs the commands in the manual's page on TLS.

use weir_test_kit::announce;
use weir_test_kit::commands::Done;
use weir_test_kit::dev_cluster::DevPorts;
use weir_test_kit::paths::binary;
use weir_test_kit::process::{Signal, command, find};
use weir_test_kit::server::Server;
use weir_test_kit::wait::{LONG, eventually};

/// The code blocks.
fn blocks() -> Vec<&'static str> {
    include_str!("../../../docs/tls.md")
        .split("```\n")
        .skip(1)
        .step_by(2)
        .collect()
}

#[test]
fn tls_page_commands_work() {
    if find(&["curl"]).is_none() || find(&["openssl"]).is_none() {
        return announce("SKIPPED: the manual's commands need curl and openssl");
    }
    let home = tempfile::tempdir().unwrap();
    let bin = home.path().join("bin");
    std::fs::create_dir_all(&bin).unwrap();
    std::os::unix::fs::symlink(binary(), bin.join("weir")).unwrap();
    std::fs::write(home.path().join(".curlrc"), "fail-with-body\nsilent\nshow-error\n").unwrap();
    let ports = DevPorts::choose();
    // The same commands, on ports and names of this machine.
    let here = |script: &str| {
        let script = script
            .replace("node-1.example", "localhost")
            .replace("0.0.0.0", "127.0.0.1");
        (4436..=4439).fold(script, |script, port: u16| {
            script.replace(&port.to_string(), &(ports.base() + port - 4437).to_string())
        })
    };
    let shell = |script: &str| {
        let mut command = command("bash");
        let path = std::env::var("PATH").unwrap();
        command.env("PATH", format!("{}:{path}", bin.display()));
        command.env("CURL_HOME", home.path()).current_dir(home.path());
        command.args(["-euc", &here(script)]);
        command
    };
    let [server, operator, client, with_others] = &blocks()[..] else {
        panic!("the section has other blocks: {:?}", blocks())
    };
    // The last command of a block is the server.
    let start = |block: &str| {
        let (prepare, serve) = block.trim_end().rsplit_once('\n').unwrap();
        Done::of(shell(prepare).output().unwrap()).ok();
        let mut command = shell(&format!("exec {serve}"));
        command.env("WEIR_ADMIN_LISTEN", here("127.0.0.1:4439"));
        Server::spawn_command(command, home.path())
    };
    let mut server = start(server);
    assert_eq!(server.admin_url, here("https://127.0.0.1:4439"));

    let said = Done::of(shell(operator).output().unwrap()).ok();
    assert!(said.contains("node 1"), "{said}");
    let said = Done::of(shell(client).output().unwrap()).ok();
    // What curl prints has no line end.
    let (before, link) = said.trim_end().rsplit_once("https://localhost:").unwrap();
    assert!(before.ends_with("\nhello"), "{said}");
    // Not in the script: the link's expiry or signature may have the digits of a port that is replaced there.
    let mut read = shell("curl --cacert certs/ca.crt \"$LINK\"");
    read.env("LINK", format!("https://localhost:{link}"));
    assert_eq!(Done::of(read.output().unwrap()).ok(), "hello");

    // The most likely mistakes get an explanation.
    for mistake in [
        "weir token list --token-file operator.token --admin-url http://127.0.0.1:4439",
        "weir stream tail chat/lobby --url http://127.0.0.1:4437",
        "weir stream append chat/lobby hello --url http://127.0.0.1:4437",
    ] {
        let said = Done::of(shell(mistake).output().unwrap()).refused(6);
        assert!(said.contains("HTTPS") && said.contains("--admin-url"), "{said}");
    }
    let mistake = "weir token link chat/lobby --token-file operator.token";
    let said = Done::of(shell(mistake).output().unwrap()).refused(1);
    assert!(said.contains("weir token create"), "{said}");

    server.signal(Signal::TERM);
    assert_eq!(server.wait(LONG).0.code(), Some(0));
    let _server = start(with_others);
    let nodes = format!(
        "{}\nweir cluster nodes --token-file operator.token",
        operator.lines().next().unwrap()
    );
    eventually("the node tells others where it is", || {
        let said = Done::of(shell(&nodes).output().unwrap()).ok();
        said.contains(&here("localhost:4436"))
    });
}
