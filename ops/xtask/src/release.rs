//! `cargo xtask release`: keeps the interfaces and the files of this version, to which later versions are held.
//! Writes only to a new folder in `ops/tenure/tests/releases`. The check `released` compares the interfaces, and a test loads the files.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Result, ensure};
use protox::prost_reflect::{DescriptorPool, FieldDescriptor, Kind};
use serde_json::Value;

use crate::command::{self, cargo};
use crate::generate;
use crate::repo::Repo;

/// Folder with a folder for each release.
pub(crate) const RELEASES: &str = "ops/tenure/tests/releases/";

/// File of a release, with a line `PART = SHAPE` for each part of its interfaces.
pub(crate) const INTERFACES: &str = "interfaces.txt";

/// Shape of a protobuf field that was removed.
pub(crate) const RESERVED: &str = "reserved";

/// Shapes of the parts that other programs or stored files rely on, by the names of the parts.
pub(crate) type Interfaces = BTreeMap<String, String>;

/// Writes the folder of this version.
pub(crate) fn run(repo: &Repo) -> Result<()> {
    let folder = format!("{RELEASES}{}", env!("CARGO_PKG_VERSION"));
    ensure!(
        !repo.root().join(&folder).exists(),
        "{folder} exists, and a release never changes\nhint: raise the version in Cargo.toml"
    );
    command::run(cargo(
        repo,
        "test --locked --workspace --test all keep_the_files -- --ignored",
    ))?;
    let lines = interfaces(repo)?
        .into_iter()
        .map(|(part, shape)| format!("{part} = {shape}\n"));
    fs::write(repo.root().join(&folder).join(INTERFACES), String::from_iter(lines))?;
    println!("written: {folder}");
    Ok(())
}

/// Returns the messages between nodes, the REST API and the keys of the configuration.
pub(crate) fn interfaces(repo: &Repo) -> Result<Interfaces> {
    let mut all = messages(&DescriptorPool::from_file_descriptor_set(generate::descriptors(repo)?)?);
    all.extend(rest(&serde_json::from_str(&repo.read("api/admin/openapi.json")?)?));
    all.extend(configuration(&repo.read("ops/docs/reference/configuration.md")?));
    Ok(all)
}

fn messages(pool: &DescriptorPool) -> Interfaces {
    let mut all = Interfaces::new();
    for message in pool.all_messages() {
        let part = |number| format!("message {} {number}", message.full_name());
        all.extend(
            message
                .fields()
                .map(|field| (part(field.number()), field_shape(&field))),
        );
        let reserved = message.reserved_ranges().flatten();
        all.extend(reserved.map(|number| (part(number), RESERVED.to_owned())));
    }
    for choice in pool.all_enums() {
        let part = |number| format!("enum {} {number}", choice.full_name());
        all.extend(
            choice
                .values()
                .map(|value| (part(value.number()), value.name().to_owned())),
        );
        let reserved = choice.reserved_ranges().flatten();
        all.extend(reserved.map(|number| (part(number), RESERVED.to_owned())));
    }
    for method in pool.services().flat_map(|service| Vec::from_iter(service.methods())) {
        let stream = |is_stream| if is_stream { "stream " } else { "" };
        let input = format!("{}{}", stream(method.is_client_streaming()), method.input().name());
        let output = format!("{}{}", stream(method.is_server_streaming()), method.output().name());
        all.insert(format!("rpc {}", method.full_name()), format!("{input} -> {output}"));
    }
    all
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the others are scalars")]
fn field_shape(field: &FieldDescriptor) -> String {
    let label = match field.containing_oneof() {
        Some(choice) if choice.is_synthetic() => "optional ".to_owned(),
        Some(choice) => format!("oneof {} ", choice.name()),
        None if field.is_list() => "repeated ".to_owned(),
        None => String::new(),
    };
    let kind = match field.kind() {
        Kind::Message(message) => message.name().to_owned(),
        Kind::Enum(choice) => choice.name().to_owned(),
        scalar => format!("{scalar:?}"),
    };
    format!("{label}{kind} {}", field.name())
}

fn rest(document: &Value) -> Interfaces {
    let mut all = Interfaces::new();
    for (path, methods) in entries(&document["paths"]) {
        for (method, operation) in entries(methods) {
            let request = format!("request {} {path}", method.to_uppercase());
            for parameter in operation["parameters"].as_array().into_iter().flatten() {
                let name = parameter["name"].as_str().unwrap_or_default();
                all.insert(format!("{request} {name}"), json_shape(&parameter["schema"]));
            }
            all.insert(
                request,
                operation["operationId"].as_str().unwrap_or_default().to_owned(),
            );
        }
    }
    for (name, schema) in entries(&document["components"]["schemas"]) {
        for (field, property) in entries(&schema["properties"]) {
            let is_required = schema["required"]
                .as_array()
                .is_some_and(|all| all.contains(&field.as_str().into()));
            let label = if is_required { "" } else { "optional " };
            all.insert(
                format!("type {name} {field}"),
                format!("{label}{}", json_shape(property)),
            );
        }
        for value in schema["enum"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
        {
            all.insert(format!("type {name} {value}"), "value".to_owned());
        }
    }
    all
}

fn json_shape(schema: &Value) -> String {
    if let Some(reference) = schema["$ref"].as_str() {
        return reference.rsplit('/').next().unwrap_or_default().to_owned();
    }
    if let Some(choices) = schema["oneOf"].as_array() {
        return Vec::from_iter(choices.iter().map(json_shape)).join("|");
    }
    if schema["type"].is_null() {
        return "any".to_owned();
    }
    let kind = schema["type"]
        .to_string()
        .replace(['"', '[', ']'], "")
        .replace(',', "|");
    schema
        .get("items")
        .map_or(kind.clone(), |items| format!("{kind} of {}", json_shape(items)))
}

/// Reads the keys from their generated reference.
fn configuration(page: &str) -> Interfaces {
    let (mut all, mut file) = (Interfaces::new(), None);
    for line in page.lines() {
        file = line
            .strip_prefix("`tenure server ")
            .and_then(|rest| rest.split('`').nth(2))
            .or(file);
        if let (Some(file), Some(row)) = (file, line.strip_prefix("| `"))
            && let Some((key, rest)) = row.split_once("` | ")
        {
            all.insert(
                format!("key {file} {key}"),
                rest.split(" | ").next().unwrap_or_default().to_owned(),
            );
        }
    }
    all
}

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}
