//! The OpenAPI documents describe exactly the routes that the ports serve, and what these respond.

use std::collections::BTreeSet;

use reqwest::blocking::{Client, Response};
use serde_json::{Value, json};
use weir_test_kit::server::Server;
use weir_test_kit::wait::eventually;

use crate::logins::{OPERATOR, admin_routes, client, token_file, with_parameters};

/// The value of every path parameter: a stream, a subscription, a node, a group or a token.
const ID: &str = "1";

struct Api {
    http: Client,
    url: String,
    document: Value,
}

fn start(dir: &std::path::Path) -> Server {
    let file = token_file(dir);
    Server::start_in(dir, &["--auth", "on", "--auth-token-file", file.to_str().unwrap()])
}

impl Api {
    /// Fetches the document, without a login.
    fn at(url: &str) -> Self {
        let (http, url) = (client(), url.to_owned());
        let response = http.get(format!("{url}/openapi.json")).send().unwrap();
        assert_eq!(response.headers()["content-type"], "application/json");
        let document = serde_json::from_reader(response).unwrap();
        Self { http, url, document }
    }

    fn send(&self, method: &str, path: &str, body: &Value) -> Response {
        let url = format!("{}{}", self.url, with_parameters(path, ID));
        let request = self.http.request(method.to_uppercase().parse().unwrap(), url);
        let request = request.bearer_auth(OPERATOR).header("content-type", "application/json");
        request
            .body(if body.is_null() {
                String::new()
            } else {
                body.to_string()
            })
            .send()
            .unwrap()
    }

    /// Sends a request that must succeed. Both bodies must match the document.
    fn call(&self, method: &str, path: &str, body: &Value) {
        let operation = &self.document["paths"][path][method];
        let schema = &operation["requestBody"]["content"]["application/json"]["schema"];
        assert_eq!(self.check(schema, body), Ok(()), "{method} {path}");
        let response = self.send(method, path, body);
        assert!(response.status().is_success(), "{method} {path}: {:?}", response.text());
        self.check_response(operation, response);
    }

    /// Compares the paths with `routes`, and tries every method on each.
    fn check_routes(&self, routes: BTreeSet<String>) {
        let paths = self.document["paths"].as_object().unwrap();
        assert_eq!(routes, paths.keys().map(|path| with_parameters(path, "999")).collect());
        for method in ["get", "head", "post", "put", "patch", "delete"] {
            for (path, item) in paths {
                // No admin request has this field, so none takes effect.
                let body = if method.starts_with('p') {
                    json!({"none": 1})
                } else {
                    Value::Null
                };
                let response = self.send(method, path, &body);
                let is_documented = item.get(method).is_some() || (method == "head" && item.get("get").is_some());
                assert_eq!(response.status() != 405, is_documented, "{method} {path}");
                if method != "head" && is_documented {
                    self.check_response(&item[method], response);
                }
            }
        }
    }

    fn check_response(&self, operation: &Value, response: Response) {
        let (status, responses) = (response.status(), &operation["responses"]);
        let what = format!("{} with {status}", operation["operationId"]);
        let fallback = (!status.is_success()).then(|| &responses["default"]);
        let described = self.resolve(responses.get(status.as_str()).or(fallback).expect(&what));
        let Some(content) = described.get("content") else {
            return assert_eq!(response.text().unwrap(), "", "{what}");
        };
        let content_type = weir_test_kit::requests::header(&response, "content-type");
        let media = content.get(content_type.split(';').next().unwrap()).expect(&what);
        if content_type.ends_with("json") {
            let body = serde_json::from_reader(response).unwrap();
            assert_eq!(self.check(&media["schema"], &body), Ok(()), "{what}");
        }
    }

    fn resolve<'a>(&'a self, value: &'a Value) -> &'a Value {
        value["$ref"]
            .as_str()
            .map_or(value, |target| self.document.pointer(&target[1..]).expect(target))
    }

    /// Stricter than JSON Schema: an undocumented field is an error.
    fn check(&self, schema: &Value, value: &Value) -> Result<(), String> {
        let schema = self.resolve(schema);
        let list = |key: &str| schema[key].as_array().into_iter().flatten();
        let kind = match value {
            Value::Null => "null",
            Value::Bool(_) => "boolean",
            Value::Number(number) if number.is_f64() => "number",
            Value::Number(_) => "integer",
            Value::String(_) => "string",
            Value::Array(_) => "array",
            Value::Object(_) => "object",
        };
        let fits = (schema["type"].is_null() || schema["type"] == kind || list("type").any(|one| one == kind))
            && (schema["enum"].is_null() || list("enum").any(|one| one == value))
            && (schema["anyOf"].is_null() || list("anyOf").any(|one| self.check(one, value).is_ok()))
            && list("required").all(|field| value.get(field.as_str().unwrap()).is_some());
        match (value, schema.get("properties")) {
            _ if !fits => Err(format!("{value} does not match {schema}")),
            (Value::Array(items), _) => items.iter().try_for_each(|item| self.check(&schema["items"], item)),
            (Value::Object(fields), Some(known)) => fields.iter().try_for_each(|(name, field)| {
                self.check(known.get(name).ok_or(format!("{name} is not documented"))?, field)
            }),
            _ => Ok(()),
        }
    }
}

/// The string after each `marker`.
fn strings_after<'a>(source: &'a str, marker: &'a str) -> impl Iterator<Item = &'a str> {
    source.split(marker).skip(1).map(|rest| rest.split('"').nth(1).unwrap())
}

/// The paths of the client port, from the source: `Route` cannot list them.
fn client_routes() -> BTreeSet<String> {
    let source = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../http/request/route.rs")).unwrap();
    let mut routes = BTreeSet::from(["/v1/stream/999".to_owned(), "/v1/import/999".to_owned()]);
    routes.extend(strings_after(&source, "_PATH: &str").map(ToOwned::to_owned));
    for line in source.lines().map(str::trim) {
        if let Some((pattern, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once("] =>")) {
            let segments: Vec<&str> = pattern
                .split(", ")
                .map(|part| part.split('"').nth(1).unwrap_or("999"))
                .collect();
            routes.insert(format!("/v1/stream/__ds/{}", segments.join("/")));
        }
    }
    routes
}

/// Each of these has made a client of OpenAPI Generator wrong, or kept it from compiling.
#[test]
fn documents_suit_generators_of_clients() {
    fn visit(key: &str, value: &Value) {
        if value["type"] == "integer" || value["type"] == json!(["integer", "null"]) {
            assert_eq!(value["format"], "int64", "{key}");
        }
        assert!(key != "default" || !value.is_null(), "a default is null");
        assert!(!key.contains('/') || *value != json!({}), "{key} has no schema");
        for (key, inner) in value.as_object().into_iter().flatten() {
            visit(key, inner);
        }
        for inner in value.as_array().into_iter().flatten() {
            visit(key, inner);
        }
    }
    for text in [weir_admin_api::OPENAPI, include_str!("../../../http/openapi.json")] {
        let document: Value = serde_json::from_str(text).unwrap();
        visit("", &document);
        let mut schemas = document["components"]["schemas"].as_object().unwrap().keys();
        assert_eq!(
            schemas.find(|name| name.starts_with("New")),
            None,
            "Go's constructors are named so"
        );
        assert!(document["webhooks"].is_null(), "describe a webhook under `callbacks`");
    }
}

#[test]
fn client_port_matches_openapi() {
    let home = tempfile::tempdir().unwrap();
    let server = start(home.path());
    let api = Api::at(&server.url);
    let (stream, subscription) = ("/v1/stream/{name}", "/v1/stream/__ds/subscriptions/{id}");
    assert_eq!(api.send("put", "/v1/stream/wakes", &Value::Null).status(), 201);
    api.call("put", stream, &json!([]));
    api.call(
        "put",
        subscription,
        &json!({"type": "pull-wake", "streams": [ID], "wake_stream": "wakes"}),
    );
    api.call(
        "post",
        &format!("{subscription}/update"),
        &json!({"pending_only": true}),
    );
    api.call(
        "post",
        &format!("{subscription}/streams"),
        &json!({"streams": ["other"]}),
    );
    api.call("post", stream, &json!([1]));
    for name in [ID, "missing"] {
        api.call("post", "/v1/bulk", &json!([{"stream": name, "json": [2]}]));
    }
    eventually("the wake is announced", || {
        api.send("get", "/v1/stream/wakes", &Value::Null)
            .text()
            .unwrap()
            .contains("generation")
    });
    api.call("post", &format!("{subscription}/claim"), &json!({"worker": "me"}));
    api.check_routes(client_routes());

    let components = ["parameters", "headers"].map(|kind| api.document["components"][kind].as_object().unwrap());
    let names = components
        .iter()
        .flat_map(|map| map.keys())
        .map(|name| name.to_lowercase());
    let documented: BTreeSet<String> = names
        .filter(|name| {
            ["stream-", "producer-", "weir-"]
                .iter()
                .any(|start| name.starts_with(start))
        })
        .collect();
    let known = strings_after(include_str!("../../../protocol/headers.rs"), ": &str =");
    assert_eq!(documented, known.map(ToOwned::to_owned).collect());
}

#[test]
fn admin_port_matches_openapi() {
    let home = tempfile::tempdir().unwrap();
    let server = start(home.path());
    let client_api = Api::at(&server.url);
    client_api.send("put", "/v1/stream/a/b", &json!([1]));
    let api = Api::at(&server.admin_url);
    api.call(
        "post",
        "/v1/tokens",
        &json!({"name": ID, "hash": "0".repeat(64), "grants": ["read:a"], "limits": {"max_bytes": 0}}),
    );
    api.call("post", "/v1/tokens/{name}/limits", &json!({"max_requests": 5}));
    let policy = json!({"prefix": "a", "max_bytes": 1, "max_subscriptions": 1});
    api.call("post", "/v1/policies", &policy);
    eventually("the status has a refusal", || {
        client_api.send("post", "/v1/stream/a/b", &json!([1]));
        let status = api.send("get", "/v1/cluster", &Value::Null).text().unwrap();
        status.contains(r#""reason":"quota""#)
    });
    api.check_routes(admin_routes());
    api.call("post", "/v1/policies/delete", &json!({"prefix": "a", "dry_run": true}));
    api.call("post", "/v1/cluster/groups/{group}/transfer", &json!({"node": 1}));
    api.call("post", "/v1/cluster/auth", &json!({"required": true}));
    api.call("post", "/v1/cluster/recover", &json!({"dry_run": true}));
    api.call("post", "/v1/cluster/recover", &json!({"lost_nodes": [], "prefer": 1}));
    eventually("the recovery has finished", || {
        api.send("get", "/readyz", &Value::Null).status() == 200
    });
    api.call("get", "/v1/cluster/recover", &Value::Null);
    api.call("get", "/v1/cluster", &Value::Null);
    api.call("post", "/v1/cluster/split", &json!({"groups": 3}));
    for path in [
        "/v1/tokens/{name}/revoke",
        "/v1/subscriptions/rotate-key",
        "/v1/cluster/upgrade",
        "/v1/cluster/scrub",
        "/v1/cluster/erase",
        "/v1/cluster/backup/survivors",
        "/v1/cluster/tier/claim",
        "/v1/cluster/groups/{group}/split",
        "/v1/cluster/split/cancel",
        "/v1/cluster/nodes/{node}/decommission",
        "/v1/cluster/nodes/{node}/activate",
        "/v1/cluster/nodes/{node}/uncordon",
    ] {
        api.call("post", path, &json!({}));
    }
}
