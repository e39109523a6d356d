//! `weir stream delete`, and `weir subscription delete`.

use weir_test_kit::commands::{on_terminal, run};
use weir_test_kit::printed::Printed;
use weir_test_kit::proxy::{Fate, Proxy};
use weir_test_kit::server::{Server, Storage};

#[test]
fn delete_prefix_requires_confirmation() {
    let server = Server::start(Storage::Memory);
    for name in ["chat/1", "chat/ü 2", "chatter"] {
        server.stream(&["create", name, "--data", "kept"]).ok();
    }
    server.stream(&["fork", "chat/1", "fork"]).ok();
    let count = || server.stream(&["list", "--json"]).ok().lines().count();

    let piped = server.stream_with(b"y\n", &["delete", "--prefix", "chat/"]).refused(2);
    assert!(piped.contains("2 streams") && piped.contains("--yes"), "{piped}");
    server.stream(&["delete", "--prefix", "", "--yes"]).refused(2);
    server
        .stream(&["delete", "fork", "--prefix", "chat/", "--yes"])
        .refused(2);
    server.stream(&["delete", "--yes"]).refused(2);
    let command = format!("stream delete --prefix chat/ --url {}", server.url);
    assert_eq!(on_terminal("", &command).code, 1);
    assert_eq!(count(), 4);

    let shown = on_terminal("y", &command).ok();
    assert!(
        shown.contains("[y/N]") && shown.contains("chat/ü 2: deleted"),
        "{shown}"
    );
    assert_eq!(count(), 2);
    assert_eq!(server.stream(&["delete", "--prefix", "chat/"]).ok(), "");
    let confirmed = Printed::flag(&piped, "--yes", 0).after(&["delete", "--prefix", "chatter"]);
    assert_eq!(server.stream(&confirmed.args()).ok(), "chatter: deleted\n");
    assert_eq!(server.stream(&["read", "fork"]).ok(), "kept");
}

#[test]
fn page_of_another_server_acknowledges_no_delete() {
    let server = Server::start(Storage::Memory);
    server.stream(&["create", "chat/1"]).ok();
    let other = Proxy::start(&server.url, |head: &str| {
        if head.starts_with("GET /v1/streams") {
            Fate::Passes
        } else {
            Fate::Refused(200, "a page")
        }
    });
    for command in [
        &["stream", "delete", "chat/1"][..],
        &["stream", "delete", "--prefix", "chat/", "--yes"],
        &["subscription", "delete", "billing"],
    ] {
        let refusal = run(&[command, &["--url", &other.url]].concat()).refused(1);
        assert!(refusal.contains("status 204"), "{refusal}");
    }
}
