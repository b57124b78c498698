//! Reference of the REST API, from its OpenAPI document. Leaves out what the introduction of the page says once: errors, the variable parts of
//! paths, and `Idempotency-Key`.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::markdown::cell;

/// Tags in the order of the page, with their headings. Others follow under their own name.
const TAGS: [(&str, &str); 11] = [
    ("tenants", "Tenants"),
    ("clusters", "Clusters"),
    ("users", "Users"),
    ("plugins", "Plugins"),
    ("api-keys", "API keys"),
    ("operations", "Operations"),
    ("records", "Events and the audit log"),
    ("usage", "Usage"),
    ("health", "Health"),
    ("metrics", "Prometheus"),
    ("admin", "Nodes, the log and certificates"),
];

/// Returns a section for each tag, with its requests.
pub(super) fn requests(document: &Value) -> String {
    let mut sections = BTreeMap::<_, String>::new();
    for (path, methods) in entries(&document["paths"]) {
        for (method, operation) in entries(methods) {
            let tag = text(&operation["tags"][0]);
            let known = TAGS.iter().enumerate().find(|(_, (name, _))| *name == tag);
            let heading = known.map_or((TAGS.len(), tag), |(order, (_, heading))| (order, *heading));
            *sections.entry(heading).or_default() +=
                &format!("\n### `{} {path}`\n\n{}", method.to_uppercase(), request(operation));
        }
    }
    sections
        .iter()
        .map(|((_, heading), requests)| format!("\n## {heading}\n{requests}"))
        .collect()
}

/// Returns a section for each type of a body.
pub(super) fn types(document: &Value) -> String {
    let section = |(name, schema): (&String, &Value)| {
        let fields = entries(&schema["properties"]).map(|(field, of)| {
            let is_required = items(&schema["required"]).any(|required| required == field);
            let optional = if is_required { "" } else { ", optional" };
            format!("| `{field}` | {}{optional} | {} |\n", kind(of), description(of))
        });
        let content = match fields.collect::<String>() {
            rows if rows.is_empty() => format!("Values: {}.\n", kind(schema)),
            rows => format!("| field | type | meaning |\n|---|---|---|\n{rows}"),
        };
        format!("\n## {name}\n\n{}\n\n{content}", description(schema))
    };
    entries(&document["components"]["schemas"]).map(section).collect()
}

fn request(operation: &Value) -> String {
    let mut rows = String::new();
    for parameter in items(&operation["parameters"])
        .filter(|parameter| parameter["in"] != "path" && parameter["name"] != "Idempotency-Key")
    {
        let (place, name) = (text(&parameter["in"]), text(&parameter["name"]));
        rows += &format!(
            "| {place} `{name}` | {} | {} |\n",
            kind(&parameter["schema"]),
            description(parameter)
        );
    }
    for (media_type, body) in entries(&operation["requestBody"]["content"]) {
        let optional = if operation["requestBody"]["required"] == true {
            ""
        } else {
            ", optional"
        };
        rows += &format!("| body | {}{optional} | `{media_type}` |\n", kind(&body["schema"]));
    }
    for (status, response) in entries(&operation["responses"]).filter(|(status, _)| status.as_str() < "400") {
        let body = String::from_iter(entries(&response["content"]).map(|(_, body)| kind(&body["schema"])));
        rows += &format!("| status {status} | {body} | {} |\n", description(response));
    }
    let about = cell(&format!(
        "{} {}",
        text(&operation["summary"]),
        text(&operation["description"])
    ));
    format!("{about}\n\n| part | type | meaning |\n|---|---|---|\n{rows}")
}

/// Describes a type. Null is left out: it means the same as a missing field, unless the description says otherwise.
fn kind(schema: &Value) -> String {
    if let Some((_, name)) = text(&schema["$ref"]).rsplit_once('/') {
        return format!("[{name}](rest-types.md#{})", name.to_lowercase());
    }
    let values = items(&schema["enum"]).map(|value| format!("`{}`", text(value)));
    let choices = Vec::from_iter(
        values
            .chain(items(&schema["oneOf"]).map(kind))
            .filter(|kind| kind != "null"),
    );
    match text(schema["type"].get(0).unwrap_or(&schema["type"])) {
        _ if !choices.is_empty() => choices.join(", "),
        "array" => format!("list of {}", kind(&schema["items"])),
        "object" if schema["additionalProperties"]["type"] != Value::Null => {
            format!("map of {}", kind(&schema["additionalProperties"]))
        }
        "string" if schema["format"] == "binary" => "bytes".to_owned(),
        "integer" if schema["maximum"].is_u64() => format!(
            "integer, {} to {}",
            schema["minimum"].as_u64().unwrap_or(0),
            schema["maximum"]
        ),
        "integer" if schema["minimum"].as_u64() > Some(1) => format!("integer, from {}", schema["minimum"]),
        "" => "any JSON".to_owned(),
        other => other.to_owned(),
    }
}

/// Returns the description of something. That of an optional reference is on the reference.
fn description(of: &Value) -> String {
    let mut texts = [of]
        .into_iter()
        .chain(items(&of["oneOf"]))
        .map(|of| text(&of["description"]));
    cell(texts.find(|text| !text.is_empty()).unwrap_or_default())
}

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
