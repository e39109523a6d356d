//! The objects of OpenAPI, as far as the document needs them.

use serde::{Serialize, Serializer};
use serde_json::{Value, json};

/// An object that keeps the order of its keys, which `json!` would sort. Generators of clients take a body's first media type.
pub(super) struct Ordered<T>(pub(super) Vec<(&'static str, T)>);

impl<T> Ordered<T> {
    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<T> Default for Ordered<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: Serialize> Serialize for Ordered<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(key, value)| (key, value)))
    }
}

fn reference(kind: &str, name: &str) -> Value {
    json!({"$ref": format!("#/components/{kind}/{name}")})
}

fn parameters(names: &[&str]) -> Vec<Value> {
    names.iter().map(|name| reference("parameters", name)).collect()
}

#[derive(Serialize)]
pub(super) struct Path {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    parameters: Vec<Value>,
    #[serde(flatten)]
    operations: Ordered<Operation>,
}

impl Path {
    /// A path with its operations by method.
    pub(super) fn new(tag: &'static str, operations: impl IntoIterator<Item = (&'static str, Operation)>) -> Self {
        let tagged = |(method, operation)| {
            (
                method,
                Operation {
                    tags: vec![tag],
                    ..operation
                },
            )
        };
        Self {
            parameters: Vec::new(),
            operations: Ordered(operations.into_iter().map(tagged).collect()),
        }
    }

    /// The parameters of all its operations, by their names in `components`.
    pub(super) fn parameters(mut self, names: &[&str]) -> Self {
        self.parameters = parameters(names);
        self
    }
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Operation {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tags: Vec<&'static str>,
    operation_id: &'static str,
    summary: &'static str,
    #[serde(skip_serializing_if = "str::is_empty")]
    description: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    security: Option<Value>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    parameters: Vec<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    request_body: Option<RequestBody>,
    /// By name, URL and method.
    #[serde(skip_serializing_if = "Ordered::is_empty")]
    callbacks: Ordered<Ordered<Ordered<Operation>>>,
    responses: Ordered<Response>,
}

#[derive(Serialize)]
struct RequestBody {
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    required: bool,
    content: Ordered<Value>,
}

impl Operation {
    /// Generated clients name their methods after `id`, so it must stay.
    pub(super) fn new(id: &'static str, summary: &'static str) -> Self {
        Self {
            operation_id: id,
            summary,
            ..Self::default()
        }
    }

    pub(super) fn description(mut self, text: &'static str) -> Self {
        self.description = text;
        self
    }

    /// Replaces the document's own requirements.
    pub(super) fn security(mut self, requirements: Value) -> Self {
        self.security = Some(requirements);
        self
    }

    /// Adds parameters by their names in `components`.
    pub(super) fn parameters(mut self, names: &[&str]) -> Self {
        self.parameters.extend(parameters(names));
        self
    }

    /// Adds a parameter that no other operation has.
    pub(super) fn parameter(mut self, parameter: Value) -> Self {
        self.parameters.push(parameter);
        self
    }

    /// The request needs a body of JSON.
    pub(super) fn json(mut self, schema: Value) -> Self {
        self.request_body = Some(RequestBody {
            required: true,
            content: Ordered(vec![("application/json", json!({"schema": schema}))]),
        });
        self
    }

    /// The request may have messages of any type.
    pub(super) fn messages(mut self) -> Self {
        let json = json!({"schema": {"description": "One message, or an array of messages"}});
        let bytes = json!({"schema": {"type": "string", "format": "binary"}});
        self.request_body = Some(RequestBody {
            required: false,
            content: Ordered(vec![("application/json", json), ("*/*", bytes)]),
        });
        self
    }

    /// The server later posts to the URL at this place in the request.
    pub(super) fn callback(mut self, name: &'static str, url: &'static str, post: Self) -> Self {
        let path = Ordered(vec![("post", post)]);
        self.callbacks.0.push((name, Ordered(vec![(url, path)])));
        self
    }

    pub(super) fn response(mut self, status: &'static str, response: Response) -> Self {
        self.responses.0.push((status, response));
        self
    }
}

#[derive(Default, Serialize)]
pub(super) struct Response {
    #[serde(flatten)]
    reference: Option<Value>,
    #[serde(skip_serializing_if = "str::is_empty")]
    description: &'static str,
    #[serde(skip_serializing_if = "Ordered::is_empty")]
    headers: Ordered<Value>,
    #[serde(skip_serializing_if = "Ordered::is_empty")]
    content: Ordered<Value>,
}

impl Response {
    pub(super) fn new(description: &'static str) -> Self {
        Self {
            description,
            ..Self::default()
        }
    }

    /// The response with this name in `components`.
    pub(super) fn shared(name: &str) -> Self {
        Self {
            reference: Some(reference("responses", name)),
            ..Self::default()
        }
    }

    /// Adds headers by their names in `components`.
    pub(super) fn headers(mut self, names: &[&'static str]) -> Self {
        let headers = names.iter().map(|name| (*name, reference("headers", name)));
        self.headers.0.extend(headers);
        self
    }

    pub(super) fn content(mut self, media_type: &'static str, schema: Value) -> Self {
        self.content.0.push((media_type, json!({"schema": schema})));
        self
    }

    pub(super) fn json(self, schema: Value) -> Self {
        self.content("application/json", schema)
    }

    /// Its body is a problem.
    pub(super) fn problem(self) -> Self {
        self.content("application/problem+json", reference("schemas", "Problem"))
    }
}
