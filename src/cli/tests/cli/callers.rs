//! Who may call a node on its three ports, with the default settings.

use std::path::Path;

use weir_test_kit::alarms::{Injected, declare};
use weir_test_kit::commands::{Running, run, weir};
use weir_test_kit::paths::scratch;
use weir_test_kit::ports::own_address;
use weir_test_kit::printed::Printed;
use weir_test_kit::requests::{header, send};
use weir_test_kit::server::{ANY_PORTS, Server, Storage};

use crate::logins::{OPERATOR, token_file, with_token};

const PROXIED: (&str, &str) = ("x-forwarded-for", "192.0.2.7");

fn statuses(server: &Server, headers: &[(&str, &str)]) -> [u16; 3] {
    let urls = [
        format!("{}/v1/streams", server.url),
        format!("{}/v1/cluster", server.admin_url),
        format!("{}/livez", server.admin_url),
    ];
    urls.map(|url| send("GET", &url, headers, "").status().as_u16())
}

fn refused_start(dir: &Path, flags: &[&str], code: i32) -> String {
    run(&[&["serve", "--data-dir", dir.to_str().unwrap()], &ANY_PORTS[..], flags].concat()).refused(code)
}

#[test]
fn only_this_machine_is_served_unless_auth_is_off() {
    let server = Server::start(Storage::Memory);
    assert_eq!(statuses(&server, &[]), [200, 200, 200]);
    assert_eq!(statuses(&server, &[PROXIED]), [403, 403, 200]);
    let refusal = server.send("PUT", "s", &[PROXIED], "").text().unwrap();
    assert!(
        refusal.contains("auth_token_file") && refusal.contains("off"),
        "{refusal}"
    );

    assert_eq!(
        header(&server.send("HEAD", "s", &[PROXIED], ""), "weir-problem"),
        "not-local"
    );
    // To a producer, 403 means that it should claim a new epoch.
    assert_ne!(
        server.send("POST", "s", &[PROXIED, ("producer-id", "p")], "1").status(),
        403
    );

    let open = Server::start_with(Storage::Memory, &["--auth", "off"]);
    assert_eq!(statuses(&open, &[PROXIED]), [200, 200, 200]);
}

#[test]
fn pages_of_other_sites_change_and_read_nothing() {
    let server = Server::start_with(Storage::Memory, &["--cors-allow-origin", "https://app.example"]);
    let html = ("content-type", "text/html");
    assert_eq!(server.send("PUT", "s", &[html], "<script>").status(), 201);
    let foreign = [html, ("origin", "https://other.example")];
    for method in ["GET", "POST", "DELETE"] {
        assert_eq!(server.send(method, "s", &foreign, "x").status(), 403, "{method}");
    }
    let rebound = [("host", "rebound.example"), ("accept-language", "en")];
    assert_eq!(server.send("GET", "s", &rebound, "").status(), 403);
    for origin in ["https://app.example", "http://localhost:3000"] {
        let response = server.send("GET", "s", &[("origin", origin)], "");
        assert!(header(&response, "content-security-policy").contains("sandbox"));
        assert_eq!(response.text().unwrap(), "<script>");
    }
}

#[test]
fn credentials_turn_authentication_on_for_good() {
    let home = scratch();
    let data = home.path().join("data");
    let file = token_file(home.path());
    let with_file = ["--auth-token-file", file.to_str().unwrap()];
    let mut server = Server::serve(&data, &with_file);
    assert_eq!(statuses(&server, &[]), [401, 401, 200]);
    server.stop();

    let refusal = refused_start(&data, &[], 12);
    assert!(refused_start(&data, &["--auth", "off"], 12).contains("has had authentication"));
    assert!(refused_start(&data, &[&with_file[..], &["--auth", "off"]].concat(), 2).contains("auth is off"));

    let mut server = Server::serve(&data, &with_file);
    let cluster = |args: &[&str]| with_token(OPERATOR, &[args, &["--admin-url", &server.admin_url]].concat());
    let optional = Printed::find(&refusal, "weir cluster auth optional");
    cluster(&optional.args()).ok();
    server.stop();
    assert_eq!(statuses(&Server::serve(&data, &[]), &[]), [200, 200, 200]);
}

#[test]
fn settings_that_protect_less_than_they_seem_to_are_refused() {
    let home = scratch();
    let file = token_file(home.path());
    let file = file.to_str().unwrap();
    for (flags, advice) in [
        (&["--auth-jwks", file][..], "auth_jwt_issuer"),
        (&["--auth-jwt-audience", "weir"], "no credentials"),
        (
            &["--auth-jwt-grants", "all:u/{sub},all:u/{groups}"],
            "a folder of its own",
        ),
        (&["--peer-tls-ca", file], "peer_tls_cert"),
        (
            &["--auth-jwt-secret-file", file, "--join", "127.0.0.1:1"],
            "auth_token_file",
        ),
    ] {
        let refusal = refused_start(&home.path().join("data"), flags, 2);
        assert!(refusal.contains(advice), "{refusal}");
    }
}

#[test]
fn node_needs_the_operators_token_to_join() {
    let home = scratch();
    let file = token_file(home.path());
    let other = home.path().join("other");
    std::fs::write(&other, "a token that a stranger has made up").unwrap();
    declare(Injected::Fault);
    let peer = own_address();
    let flags = ["--auth-token-file", file.to_str().unwrap(), "--peer-listen", &peer];
    let first = Server::start_in(&home.path().join("first"), &flags);
    let admin = &first.admin_url;
    let nodes = || with_token(OPERATOR, &["cluster", "--admin-url", admin, "nodes", "--json"]).json();
    let joining = |name: &str, flags: &[&str]| {
        let mut command = weir(&["serve", "--join", &peer, "--peer-listen", &own_address()]);
        command.args(["--listen", &own_address(), "--admin-listen", &own_address()]);
        command.arg("--data-dir").arg(home.path().join(name)).args(flags);
        command
    };
    for (name, flags) in [
        ("wrong", ["--auth-token-file", other.to_str().unwrap()]),
        ("open", ["--auth", "off"]),
    ] {
        let stranger = Running::start(joining(name, &flags));
        stranger.until_it_says("auth_token_file");
        assert_eq!(nodes()["nodes"].as_array().unwrap().len(), 1);
    }
    let dir = home.path().join("member");
    let _member = Server::spawn_command(joining("member", &["--auth-token-file", file.to_str().unwrap()]), &dir);
    assert_eq!(nodes()["nodes"].as_array().unwrap().len(), 2);
}
