//! What browsers get from the two ports, and what other sites cannot do through them.

use serde_json::json;
use weir_test_kit::requests::{get_json, header, send, succeed};
use weir_test_kit::server::{Server, Storage};

use crate::logins::{OPERATOR, create, token_file};

type Headers<'a> = &'a [(&'a str, &'a str)];

#[test]
fn console_has_strict_csp_and_revalidates() {
    let server = Server::start(Storage::Memory);
    for path in ["/", "/console/console.js", "/console/console.css", "/console/icon.svg"] {
        let get = |tag: &str| {
            send(
                "GET",
                &format!("{}{path}", server.admin_url),
                &[("if-none-match", tag)],
                "",
            )
        };
        let file = get("\"older\"");
        let cached = get(&format!("W/{}", header(&file, "etag")));
        assert_eq!([file.status(), cached.status()], [200, 304]);
        let policy = header(&file, "content-security-policy");
        assert!(policy.contains("frame-ancestors 'none'") && policy.contains("require-trusted-types-for"));
        assert!(!policy.contains("unsafe"));
        // A browser replaces the stored headers with those of a 304.
        assert_eq!(header(&cached, "content-security-policy"), policy);
    }
    assert_eq!(server.admin("/console/../lib.rs").0, 404);
    let root = |accept| send("GET", &server.url, &[("accept", accept)], "");
    assert!(
        root("text/html,*/*;q=0.8")
            .text()
            .unwrap()
            .contains(&format!("href=\"{}/\"", server.admin_url))
    );
    for program in ["*/*", "application/json", "text/html, image/gif, image/jpeg, */*; q=.2"] {
        assert_eq!(root(program).status(), 404);
    }
}

#[test]
fn admin_port_refuses_other_sites_but_not_programs() {
    let home = tempfile::tempdir().unwrap();
    let server = Server::start_in(home.path(), &["--storage", "memory", "--admin-hosts", "Ops.example"]);
    let (foreign, language) = (("host", "other.example:4439"), ("accept-language", "en"));
    let link = [("sec-fetch-site", "cross-site"), ("sec-fetch-dest", "document")];
    let refused: [(Headers<'_>, &str); 10] = [
        (&link, "cross-site"),
        (&[("sec-fetch-site", "same-site")], "cross-site"),
        (&[("origin", &server.url)], "cross-site"),
        (&[("origin", "null")], "cross-site"),
        (&[foreign, ("origin", "http://other.example:4439")], "unknown-host"),
        (&[foreign, ("sec-fetch-site", "same-origin")], "unknown-host"),
        (
            &[foreign, ("accept-language", ""), ("user-agent", "curl/8")],
            "unknown-host",
        ),
        (&[foreign, language, ("x-forwarded-host", "localhost")], "unknown-host"),
        (&[("host", "localhost.other.example"), language], "unknown-host"),
        (&[("host", "127.0.0.1.other.example"), language], "unknown-host"),
    ];
    let requests = [
        ("GET", "/v1/cluster"),
        ("POST", "/v1/cluster/upgrade"),
        ("PUT", "/v1/stream/a"),
    ];
    let url = |path| format!("{}{path}", server.admin_url);
    for (headers, problem) in refused {
        for (method, path) in requests {
            let response = send(method, &url(path), headers, "");
            assert_eq!(response.status(), 403, "{path} {headers:?}");
            assert!(response.text().unwrap().contains(problem), "{path} {headers:?}");
        }
    }
    assert_eq!(server.send("HEAD", "a", &[], "").status(), 404);
    let allowed: [Headers<'_>; 7] = [
        &[foreign],
        &[
            foreign,
            ("accept-language", "*"),
            ("sec-fetch-mode", "cors"),
            ("user-agent", "node"),
        ],
        &[foreign, ("user-agent", "Mozilla/5.0 (Windows NT 10.0) PowerShell/7.4")],
        &[("origin", &server.admin_url), language],
        &[("host", "localhost:9"), ("sec-fetch-site", "none")],
        &[("host", "[::1]:9"), language],
        &[("host", "ops.example"), ("origin", "https://ops.example")],
    ];
    for headers in allowed {
        for (method, path) in requests {
            succeed(method, &url(path), headers, "");
        }
    }
    succeed("GET", &url("/"), &link, "");
    assert_eq!(
        send("GET", &url("/"), &[link[0], ("sec-fetch-dest", "iframe")], "").status(),
        403
    );
}

#[test]
fn stream_content_cannot_run_in_console_origin() {
    let server = Server::start(Storage::Memory);
    let types = [
        "text/html",
        "image/svg+xml",
        "text/javascript",
        "text/css",
        "text/plain; a=\"b,text/javascript\"",
    ];
    for (number, content_type) in types.into_iter().enumerate() {
        let url = format!("{}/v1/stream/{number}", server.admin_url);
        let created = succeed("PUT", &url, &[("content-type", content_type)], "alert(1)");
        assert!(header(&created, "location").starts_with(&server.url));
        assert_eq!(header(&succeed("HEAD", &url, &[], ""), "content-type"), content_type);
        let read = succeed("GET", &url, &[], "");
        assert_eq!(header(&read, "content-type"), "application/octet-stream");
        assert_eq!(header(&read, "x-content-type-options"), "nosniff");
        assert_eq!(header(&read, "cross-origin-resource-policy"), "same-origin");
        assert!(header(&read, "content-security-policy").starts_with("sandbox;"));
        assert!(!read.headers().contains_key("access-control-allow-origin"));
        assert_eq!(read.text().unwrap(), "alert(1)");
    }
    assert!(!server.admin("/metrics").1.contains("weir_http_requests_total{"));
}

#[test]
fn admin_port_grants_no_extra_permissions() {
    let home = tempfile::tempdir().unwrap();
    let file = token_file(home.path());
    let args = [
        "--storage=memory",
        "--auth=on",
        "--auth-anonymous=read:/",
        "--auth-token-file",
        file.to_str().unwrap(),
    ];
    let server = Server::start_in(home.path(), &args);
    let tokens = [
        OPERATOR.to_owned(),
        create(&server.admin_url, "reader", "read:a"),
        create(&server.admin_url, "admin", "administer:/"),
        "wrong".to_owned(),
    ];
    let tokens = tokens.map(|token| format!("Bearer {token}"));
    let url = |path| format!("{}{path}", server.admin_url);
    for (method, path, expected) in [
        ("PUT", "/v1/stream/a", [201, 403, 403, 401]),
        ("GET", "/v1/stream/a", [200, 200, 403, 401]),
        ("GET", "/v1/stream/b", [404, 403, 403, 401]),
        ("GET", "/v1/streams", [200, 200, 403, 401]),
        ("GET", "/v1/stream/__ds/subscriptions", [200, 403, 403, 401]),
        ("GET", "/v1/subscriptions", [200, 403, 200, 401]),
    ] {
        let status = |token: &String| send(method, &url(path), &[("authorization", token)], "").status();
        assert_eq!(tokens.each_ref().map(status), expected, "{method} {path}");
        assert_eq!(send(method, &url(path), &[], "").status(), 401, "{method} {path}");
    }
    assert_eq!(server.send("GET", "a", &[], "").status(), 200);
    let ingress = [
        ("host", "any.example"),
        ("sec-fetch-site", "same-origin"),
        ("authorization", &tokens[1]),
    ];
    assert_eq!(
        get_json(&url("/v1/whoami"), &ingress),
        json!({"auth": true, "name": "reader", "administer": false, "grants": ["read:a"], "client_url": server.url})
    );
    assert_eq!(
        get_json(&url("/v1/whoami"), &[]),
        json!({"auth": true, "name": null, "administer": false, "grants": [], "client_url": null})
    );
}
