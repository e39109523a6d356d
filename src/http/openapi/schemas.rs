//! The schemas of bodies, from their Rust types.

use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

/// Collects the schemas that have names. Generated clients name their types after them, so those must stay.
pub(super) struct Schemas {
    requests: SchemaGenerator,
    responses: SchemaGenerator,
}

impl Schemas {
    pub(super) fn new() -> Self {
        let mut settings = SchemaSettings::draft2020_12().with_transform(RecursiveTransform(tidy));
        settings.definitions_path = "/components/schemas".into();
        let responses = settings.clone().with_transform(RecursiveTransform(tidy_response));
        Self {
            requests: settings.for_deserialize().into_generator(),
            responses: responses.for_serialize().into_generator(),
        }
    }

    /// The schema of a body that the server receives.
    pub(super) fn received<T: JsonSchema>(&mut self) -> Value {
        schema_of::<T>(&mut self.requests)
    }

    /// The schema of a body that the server sends.
    pub(super) fn sent<T: JsonSchema>(&mut self) -> Value {
        schema_of::<T>(&mut self.responses)
    }

    pub(super) fn into_named(mut self) -> Map<String, Value> {
        let mut named = self.responses.take_definitions(true);
        named.extend(self.requests.take_definitions(true));
        named
    }
}

fn schema_of<T: JsonSchema>(generator: &mut SchemaGenerator) -> Value {
    let mut schema = generator.subschema_for::<T>();
    for transform in generator.transforms_mut() {
        transform.transform(&mut schema);
    }
    schema.into()
}

/// Removes what is peculiar to Rust: formats such as `uint64`, and the layout of comments. Generators take an integer without a
/// format for 32 bits.
fn tidy(schema: &mut Schema) {
    if let Some(Value::String(format)) = schema.get_mut("format")
        && format.contains("int")
    {
        "int64".clone_into(format);
    }
    if schema.get("default").is_some_and(Value::is_null) {
        schema.remove("default");
    }
    if let Some(Value::String(text)) = schema.get_mut("description") {
        *text = text.trim_end_matches('.').replace('\n', " ");
    }
    forbid_null_in_optional_fields(schema);
}

/// How the command line reads a response is of no concern to others, and its bounds are those of Rust's integers.
fn tidy_response(schema: &mut Schema) {
    for key in ["default", "readOnly", "minimum", "maximum"] {
        schema.remove(key);
    }
}

/// Schemars allows null for every `Option`, even if `None` is left out. A field that can be both is marked `nullable`.
fn forbid_null_in_optional_fields(schema: &mut Schema) {
    let required = schema.get("required").and_then(Value::as_array);
    let required = required.cloned().unwrap_or_default();
    let fields = schema.get_mut("properties").and_then(Value::as_object_mut);
    for (name, field) in fields.into_iter().flatten() {
        let field = field.as_object_mut().expect("a schema");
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
