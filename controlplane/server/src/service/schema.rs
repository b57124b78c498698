//! Checks a request body against its JSON Schema, the one in the OpenAPI document, and describes what that allows.
//! Knows only the keywords that our bodies use; a test fails if one gets another. `formats` takes the place of regular expressions.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use tenure_admin::FieldError;
use tenure_control_model::size;

use super::{ApiError, Code, Schemas, Shape, formats};

/// Maximum number of fields in an object. Each unknown field is compared with all known ones.
const FIELDS_MAX: usize = 64;

/// JSON Schema without references.
pub(super) struct Schema(Value);

impl Schema {
    /// Returns the schema of a shape. Without one, that of an object without fields.
    pub(super) fn of(shape: Option<Shape>) -> Self {
        let mut named = Schemas::new();
        let mut root = json!(shape.map(|shape| shape.0(&mut named)));
        resolve(&mut root, &json!(BTreeMap::from_iter(named)));
        Self(root)
    }

    /// Checks all fields of a body, and reports the unknown ones first.
    pub(super) fn check(&self, body: &Map<String, Value>) -> Result<(), ApiError> {
        let errors = errors_in(body, &self.0, "")?;
        errors.is_empty().then_some(()).ok_or_else(|| ApiError::invalid(errors))
    }
}

/// Replaces references by their schemas. No body contains itself.
fn resolve(schema: &mut Value, named: &Value) {
    if let Some((_, name)) = schema["$ref"].as_str().and_then(|path| path.rsplit_once('/')) {
        *schema = named[name].clone();
    }
    match schema {
        Value::Object(keywords) => keywords.values_mut().for_each(|inner| resolve(inner, named)),
        Value::Array(choices) => choices.iter_mut().for_each(|inner| resolve(inner, named)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Returns the errors of an object at this JSON pointer, and of the objects with fixed fields in it.
fn errors_in(object: &Map<String, Value>, schema: &Value, at: &str) -> Result<Vec<FieldError>, ApiError> {
    if object.len() > FIELDS_MAX {
        let detail = format!("the body has {} fields: at most {FIELDS_MAX} are allowed", object.len());
        return Err(ApiError::new(Code::Invalid, detail));
    }
    let error = |name: &str, rule| FieldError {
        field: format!("{at}/{}", name.replace('~', "~0").replace('/', "~1")),
        rule,
    };
    let unknown = object.keys().filter(|name| schema["properties"].get(name).is_none());
    let mut errors = Vec::from_iter(unknown.map(|name| error(name, unknown_rule(name, schema))));
    for (name, field) in fields(schema) {
        let part = choices(field).find(|choice| choice.get("properties").is_some());
        match (object.get(name), part) {
            (Some(Value::Object(inner)), Some(part)) => errors.extend(errors_in(inner, part, &format!("{at}/{name}"))?),
            (value, _) if allows_field(schema, name, value) => {}
            _ => errors.push(error(name, rule(field, name))),
        }
    }
    Ok(errors)
}

/// Whether the schema of an object allows this value of a field, or its absence.
fn allows_field(schema: &Value, name: &str, value: Option<&Value>) -> bool {
    match value {
        Some(value) => allows(&schema["properties"][name], value),
        None => each(&schema["required"]).all(|required| required != name),
    }
}

fn allows(schema: &Value, value: &Value) -> bool {
    choices(schema).any(|schema| {
        let is = |kind| each(&schema["type"]).any(|allowed| allowed == kind);
        let is_within = |number: u64, min: &str, max: &str| {
            (schema[min].as_u64().unwrap_or(0)..=schema[max].as_u64().unwrap_or(u64::MAX)).contains(&number)
        };
        match value {
            Value::Null => is("null"),
            Value::Bool(_) => is("boolean"),
            Value::Number(number) => {
                // The document's widest format, int64, is signed.
                is("integer")
                    && number.is_i64()
                    && number
                        .as_u64()
                        .is_some_and(|whole| is_within(whole, "minimum", "maximum"))
            }
            Value::String(text) => {
                let has_format = |name| formats::find(name).is_some_and(|(.., is_valid)| is_valid(text));
                is("string")
                    && is_within(text.chars().count() as u64, "minLength", "maxLength")
                    && schema["enum"].as_array().is_none_or(|all| all.contains(value))
                    && schema["format"].as_str().is_none_or(has_format)
            }
            Value::Array(items) => {
                is("array")
                    && is_within(items.len() as u64, "minItems", "maxItems")
                    && items.iter().all(|item| allows(&schema["items"], item))
            }
            Value::Object(object) => {
                let is_entry = |(key, value): (&String, &Value)| {
                    allows(&schema["propertyNames"], &json!(key)) && allows(&schema["additionalProperties"], value)
                };
                is("object")
                    && fields(schema).all(|(name, _)| allows_field(schema, name, object.get(name)))
                    && (!is_map(schema) || object.iter().all(is_entry))
            }
        }
    })
}

/// Describes the values that a schema allows, apart from null. The name of the field has the unit of a number.
fn rule(schema: &Value, name: &str) -> String {
    let describe = |schema: &Value| {
        let count = |min: &str, max: &str| match (schema[min].as_u64(), schema[max].as_u64()?) {
            (Some(min), max) => Some(format!("{min} to {max}")),
            (None, max) => Some(format!("at most {max}")),
        };
        if let Some((_, rule, _)) = schema["format"].as_str().and_then(formats::find) {
            return Some((*rule).to_owned());
        }
        Some(match each(&schema["type"]).next()?.as_str()? {
            "null" => return None,
            "boolean" => "true or false".to_owned(),
            "integer" => number_rule(
                schema["minimum"].as_u64().unwrap_or(0),
                schema["maximum"].as_u64(),
                name,
            ),
            "string" if schema["enum"].is_array() => one_of(each(&schema["enum"]).filter_map(Value::as_str)),
            "string" => count("minLength", "maxLength").map_or("a text".to_owned(), |n| format!("{n} characters")),
            "array" => {
                let count = count("minItems", "maxItems").map(|count| format!(" of {count} elements"));
                format!(
                    "a list{}, each {}",
                    count.unwrap_or_default(),
                    rule(&schema["items"], name)
                )
            }
            _ if is_map(schema) => {
                let [key, value] = ["propertyNames", "additionalProperties"].map(|part| rule(&schema[part], name));
                format!("pairs of a key ({key}) and a value ({value})")
            }
            _ => format!("an object with {}", one_of(fields(schema).map(|(name, _)| name))),
        })
    };
    Vec::from_iter(choices(schema).filter_map(describe)).join(" or ")
}

fn number_rule(min: u64, max: Option<u64>, name: &str) -> String {
    let time = |seconds: u64| match seconds % 86_400 {
        0 if seconds > 86_400 => format!("{} days", seconds / 86_400),
        _ => seconds.to_string(),
    };
    let range = |text: &dyn Fn(u64) -> String| match max {
        Some(max) => format!("from {} to {}", text(min), text(max)),
        None => format!("from {}", text(min)),
    };
    match name.split('_').find(|word| ["bytes", "seconds"].contains(word)) {
        Some("bytes") => format!("{}, a whole number of bytes", range(&size)),
        Some(_) => format!("{}, a whole number of seconds", range(&time)),
        None => format!("a whole number {}", range(&|number| number.to_string())),
    }
}

fn unknown_rule(name: &str, schema: &Value) -> String {
    // Longer names resemble no known one, and the cost is quadratic.
    let name: String = name.chars().take(64).collect();
    let known = || fields(schema).map(|(known, _)| known);
    match known().map(|known| (strsim::levenshtein(&name, known), known)).min() {
        Some((edits, known)) if edits <= known.len().div_ceil(3) => format!("unknown: did you mean {known}?"),
        Some(_) => format!("unknown: expected {}", one_of(known())),
        None => "unknown: the body has no fields".to_owned(),
    }
}

/// Joins words, as in `a, b or c`.
fn one_of<'a>(words: impl Iterator<Item = &'a str>) -> String {
    match Vec::from_iter(words).as_slice() {
        [others @ .., last] if !others.is_empty() => format!("{} or {last}", others.join(", ")),
        one => one.concat(),
    }
}

/// Returns the names and schemas of the fields of an object.
fn fields(schema: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let fields = schema["properties"].as_object().into_iter().flatten();
    fields.map(|(name, field)| (name.as_str(), field))
}

/// Whether an object has any keys, and not fixed fields.
fn is_map(schema: &Value) -> bool {
    schema["additionalProperties"].is_object()
}

/// Returns the alternatives of a schema, or the schema itself.
fn choices(schema: &Value) -> impl Iterator<Item = &Value> {
    each(schema.get("oneOf").unwrap_or(schema))
}

/// Returns the elements of a keyword that is a list or a single value.
fn each(value: &Value) -> impl Iterator<Item = &Value> {
    value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice)
        .iter()
}

#[cfg(test)]
mod tests {
    use tenure_admin::{CreateCluster, CreateJoinToken, FreePorts, RunCommands};

    use super::*;

    fn errors<T: utoipa::ToSchema>(body: &Value) -> String {
        let checked = Schema::of(Some(Shape::of::<T>())).check(body.as_object().unwrap());
        checked.unwrap_err().detail.replace("; /", "\n/")
    }

    #[test]
    fn all_invalid_fields_are_reported_with_the_rules_of_their_schemas() {
        let body = json!({
            "name": "shop", "shard": 1, "shards": 501, "mode": "x", "memory_bytes": 1, "archive_bytes_max": -1, "tls": 1, "tags": {"a b": "c"},
            "sleep_after_seconds": 0.5, "restore": {"a/b": 1, "lsns": {"0001": "x"}, "plugins": null}, "reader": null,
        });
        assert_eq!(
            errors::<CreateCluster>(&body),
            "/shard: unknown: did you mean shards?
/archive_bytes_max: from 1 MiB, a whole number of bytes
/memory_bytes: from 1 MiB to 16 TiB, a whole number of bytes
/mode: standalone or cluster
/password: 16 to 128 printable ASCII characters without spaces
/restore/a~1b: unknown: expected at, cluster, lsns, plugins or rdb_file
/restore/lsns: pairs of a key (a text) and a value (a whole number from 0)
/shards: a whole number from 1 to 500
/sleep_after_seconds: from 0 to 35 days, a whole number of seconds
/tags: pairs of a key (1 to 63 letters, digits and -_./:) and a value (up to 255 bytes without control characters)
/tls: true or false"
        );
        let beyond_int64 = json!({"older_than_seconds": 1_u64 << 63});
        assert!(errors::<FreePorts>(&beyond_int64).starts_with("/older_than_seconds: "));
        for roles in [json!([]), json!(["log", "x"])] {
            let expected = "/roles: a list of 1 to 3 elements, each log, data or snapshot";
            assert_eq!(errors::<CreateJoinToken>(&json!({ "roles": roles })), expected);
        }
        assert_eq!(
            errors::<RunCommands>(&json!({"user": "", "password": null, "commands": [["GET", {}]]})),
            "/commands: a list of 1 to 500 elements, each a list, each a text or an object with base64
/password: a text
/user: 1 to 256 characters"
        );
    }

    #[test]
    fn every_rule_in_the_schema_of_a_body_is_checked() {
        const CHECKED: &str =
            "type minimum maximum minLength maxLength minItems maxItems enum required description default";
        fn visit(schema: &Value) {
            for (keyword, value) in schema.as_object().into_iter().flatten() {
                let is_known = |name| name == "int32" || name == "int64" || formats::find(name).is_some();
                match keyword.as_str() {
                    "properties" => fields(schema).for_each(|(_, field)| visit(field)),
                    "oneOf" | "items" | "propertyNames" | "additionalProperties" => each(value).for_each(visit),
                    "pattern" | "format" => assert!(schema["format"].as_str().is_some_and(is_known), "{schema}"),
                    other => assert!(CHECKED.split(' ').any(|known| known == other), "{other} in {schema}"),
                }
            }
        }
        let document: Value = serde_json::from_str(include_str!("../../../../api/admin/openapi.json")).unwrap();
        let paths = document["paths"].as_object().unwrap().values();
        for operation in paths.flat_map(|path| path.as_object().unwrap().values()) {
            let mut schema = operation["requestBody"]["content"]["application/json"]["schema"].clone();
            resolve(&mut schema, &document["components"]["schemas"]);
            visit(&schema);
        }
    }
}
