//! Generates `openapi.json`. The file is in the repository, so that a build of Weir need not compile schemars.
//!
//! | file | contents |
//! |---|---|
//! | `streams`, `subscriptions` | the paths and their operations |
//! | `components` | the parameters, headers and errors that those share |
//! | `schemas` | the schemas of bodies, from their Rust types, whose doc comments become descriptions |
//! | `model` | the objects of OpenAPI |

mod components;
mod model;
mod schemas;
mod streams;
mod subscriptions;

use serde::Serialize;
use serde_json::{Value, json};

use self::components::Components;
use self::model::{Operation, Ordered, Path, Response};
use self::schemas::Schemas;
use crate::handlers::openapi::DOCUMENT;

const DESCRIPTION: &str = "The Durable Streams protocol with the extensions of Weir. Every GET also serves HEAD, and every path \
    serves CORS preflights. `/v1/streams/{name}` is an alias of `/v1/stream/{name}`. Each of the setting `stream_roots` also has the \
    paths of `/v1/stream/__ds` at `/v1/stream/{root}/__ds`, with ids and names relative to it.";

#[derive(Serialize)]
struct Document {
    openapi: &'static str,
    info: Value,
    servers: Value,
    security: Value,
    paths: Ordered<Path>,
    components: Components,
}

fn document() -> Document {
    let mut schemas = Schemas::new();
    let mut paths = streams::paths(&mut schemas);
    paths.extend(subscriptions::paths(&mut schemas));
    let get = Operation::new("getOpenApi", "Get this document")
        .security(json!([]))
        .response("200", Response::new("OpenAPI 3.1").json(json!({"type": "object"})))
        .response("default", Response::shared("Problem"));
    paths.push(("/openapi.json", Path::new("Description", [("get", get)])));
    Document {
        openapi: "3.1.0",
        info: json!({
            "title": "Weir client API",
            "version": "1",
            "description": DESCRIPTION,
            "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
        }),
        servers: json!([{"url": "."}]),
        security: json!([{"token": []}, {}]),
        paths: Ordered(paths),
        components: Components::new(schemas),
    }
}

/// Rewrites the file if it is out of date, and then fails.
#[test]
fn the_document_matches_the_types() {
    let wanted = serde_json::to_string_pretty(&document()).unwrap() + "\n";
    if wanted != DOCUMENT {
        std::fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/openapi.json"), wanted).unwrap();
        panic!("openapi.json was out of date and has been rewritten: commit it");
    }
}
