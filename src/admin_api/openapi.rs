//! Generates `openapi.json`. The file is in the repository, so that a build of Weir need not compile schemars.

use schemars::generate::SchemaSettings;
use schemars::transform::{RecursiveTransform, Transform as _};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Value, json};

use crate::{Asset, Binary, Html, Json, OPENAPI, Permission, Problem, Query, Route, Text, routes};

const DESCRIPTION: &str = "Any node responds for the whole cluster. With `auth` on, `/metrics` needs a token, and `/v1` the \
    permission `administer`. A POST needs `Content-Type: application/json`. Pages of other origins are refused. \
    `/v1/stream/` and `/v1/streams` are served too, as the client API describes them and with its permissions. Every GET \
    also serves HEAD.";

/// A kind of request or response.
pub(crate) trait Message {
    /// The schemas of its body, by media type.
    fn content(_: &mut SchemaGenerator) -> Option<Value> {
        None
    }

    fn parameters(_: &mut SchemaGenerator) -> Vec<Value> {
        Vec::new()
    }
}

impl Message for () {}

impl<T: JsonSchema> Message for Json<T> {
    fn content(generator: &mut SchemaGenerator) -> Option<Value> {
        Some(json!({"application/json": {"schema": schema_of::<T>(generator)}}))
    }
}

impl<T: JsonSchema> Message for Query<T> {
    fn parameters(generator: &mut SchemaGenerator) -> Vec<Value> {
        let mut query = schema_of::<T>(generator);
        forbid_null_in_optional_fields(&mut query);
        let mut parameters = Vec::new();
        for (name, schema) in fields(&mut query) {
            let mut parameter = json!({"name": name, "in": "query"});
            if let Some(description) = schema.remove("description") {
                parameter["description"] = description;
            }
            parameter["schema"] = json!(schema);
            parameters.push(parameter);
        }
        parameters
    }
}

impl Message for Binary {
    fn content(_: &mut SchemaGenerator) -> Option<Value> {
        Some(json!({"application/octet-stream": {"schema": {"type": "string", "format": "binary"}}}))
    }
}

impl Message for Text {
    fn content(_: &mut SchemaGenerator) -> Option<Value> {
        Some(json!({"text/plain": {"schema": {"type": "string"}}}))
    }
}

impl Message for Html {
    fn content(_: &mut SchemaGenerator) -> Option<Value> {
        Some(json!({"text/html": {"schema": {"type": "string"}}}))
    }
}

impl Message for Asset {
    fn content(_: &mut SchemaGenerator) -> Option<Value> {
        let text = json!({"schema": {"type": "string"}});
        Some(json!({"text/javascript": text, "text/css": text, "image/svg+xml": text}))
    }
}

fn schema_of<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    let mut schema = generator.subschema_for::<T>();
    RecursiveTransform(tidy).transform(&mut schema);
    schema
}

fn fields(schema: &mut Schema) -> impl Iterator<Item = (&String, &mut Schema)> {
    let properties = schema.get_mut("properties").and_then(Value::as_object_mut);
    let properties = properties.into_iter().flatten();
    properties.map(|(name, field)| (name, field.try_into().expect("a schema")))
}

/// Removes what is peculiar to Rust: formats such as `uint64`, and the layout of comments. Generators take an integer without a
/// format for 32 bits.
fn tidy(schema: &mut Schema) {
    let format = schema.remove("format");
    if format.is_some_and(|format| format.as_str().is_some_and(|name| name.contains("int"))) {
        schema.insert("format".to_owned(), json!("int64"));
    }
    // A client that is generated for Go would assign it, and not compile.
    if schema.get("default").is_some_and(Value::is_null) {
        schema.remove("default");
    }
    if let Some(Value::String(text)) = schema.get_mut("description") {
        *text = text.trim_end_matches('.').replace('\n', " ");
    }
}

/// The defaults of a response only serve to read it, and its bounds are those of Rust's integers.
fn tidy_response(schema: &mut Schema) {
    for key in ["default", "minimum", "maximum"] {
        schema.remove(key);
    }
    forbid_null_in_optional_fields(schema);
}

/// Schemars allows null for every `Option`, even if `None` is left out. A field that can be both is marked `nullable`.
fn forbid_null_in_optional_fields(schema: &mut Schema) {
    let required = schema.get("required").and_then(Value::as_array);
    let required = required.cloned().unwrap_or_default();
    for (name, field) in fields(schema) {
        if field.remove("nullable").is_some() || required.contains(&json!(name)) {
            continue;
        }
        if let Some(types @ Value::Array(_)) = field.get_mut("type") {
            *types = types[0].take();
        }
        if let Some(mut choices) = field.remove("anyOf") {
            field.insert("$ref".to_owned(), choices[0]["$ref"].take());
        }
    }
}

fn path_parameter(name: &str) -> Option<Value> {
    let mut parameter = json!({"name": name, "in": "path", "required": true, "schema": {"type": "string"}});
    match name {
        "" => return None,
        "group" | "node" => {
            parameter["description"] = json!(format!("The {name}'s id"));
            parameter["schema"] = json!({"type": "integer", "format": "int64", "minimum": 0});
        }
        "name" => parameter["description"] = json!("The token's name"),
        _ => {}
    }
    Some(parameter)
}

pub(crate) struct Document {
    requests: SchemaGenerator,
    responses: SchemaGenerator,
    paths: Value,
}

impl Document {
    fn new() -> Self {
        let mut settings = SchemaSettings::draft2020_12().with_transform(RecursiveTransform(tidy));
        settings.definitions_path = "/components/schemas".into();
        let responses = settings.clone().with_transform(RecursiveTransform(tidy_response));
        Self {
            requests: settings.for_deserialize().into_generator(),
            responses: responses.for_serialize().into_generator(),
            paths: json!({}),
        }
    }

    /// The first line of `comment` is the route's summary.
    pub(crate) fn add<R>(&mut self, tag: &str, name: &str, comment: &[&str], statuses: &[(u16, &str)])
    where
        R: Route<Request: Message, Response: Message>,
    {
        let endpoint = R::ENDPOINT;
        let mut operation = json!({
            "tags": [tag],
            "operationId": name[..1].to_lowercase() + &name[1..],
            "summary": comment[0].trim().trim_end_matches('.'),
            "responses": {"default": {"$ref": "#/components/responses/Problem"}},
        });
        if comment.len() > 1 {
            operation["description"] = json!(comment[1..].concat().trim());
        }
        if matches!(endpoint.permission, Permission::Probe | Permission::Public) {
            operation["security"] = json!([]);
        }
        let mut parameters = Vec::from_iter(path_parameter(endpoint.parameter));
        parameters.extend(R::Request::parameters(&mut self.requests));
        if !parameters.is_empty() {
            operation["parameters"] = json!(parameters);
        }
        if let Some(content) = R::Request::content(&mut self.requests) {
            operation["requestBody"] = json!({"required": true, "content": content});
        }
        for (status, meaning) in statuses {
            let response = &mut operation["responses"][status.to_string()];
            response["description"] = json!(meaning);
            if let Some(content) = R::Response::content(&mut self.responses) {
                response["content"] = content;
            }
        }
        self.paths[endpoint.path][endpoint.method.as_str().to_lowercase()] = operation;
    }

    fn finish(mut self) -> Value {
        let problem = json!({"application/problem+json": {"schema": schema_of::<Problem>(&mut self.responses)}});
        let mut schemas = self.responses.take_definitions(true);
        // A type that travels both ways is described as a request, in which more may be left out.
        schemas.extend(self.requests.take_definitions(true));
        json!({
            "openapi": "3.1.0",
            "info": {
                "title": "Weir admin API",
                "version": "1",
                "description": DESCRIPTION,
                "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
            },
            "servers": [{"url": "."}],
            "security": [{"token": []}, {}],
            "paths": self.paths,
            "components": {
                "securitySchemes": {"token": {
                    "type": "http",
                    "scheme": "bearer",
                    "description": "A token or a JWT; needed if the setting `auth` is on",
                }},
                "responses": {"Problem": {"description": "An error; a 503 has `Retry-After`", "content": problem}},
                "schemas": schemas,
            },
        })
    }
}

/// Rewrites the file if it is out of date, and then fails.
#[test]
fn the_document_matches_the_routes() {
    let mut document = Document::new();
    routes::describe(&mut document);
    let wanted = format!("{:#}\n", document.finish());
    if wanted != OPENAPI {
        std::fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/openapi.json"), wanted).unwrap();
        panic!("openapi.json was out of date and has been rewritten: commit it");
    }
}
