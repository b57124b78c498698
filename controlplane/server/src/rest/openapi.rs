//! OpenAPI document of the REST API: served as `GET /openapi.json`, and committed as `api/admin/openapi.json`.
//! Made from the routes and the descriptions of their requests. Authentication, problems and `Idempotency-Key` apply to all of them.

use axum::http::{Method, StatusCode};
use tenure_admin::{PROBLEM_JSON, Problem, WASM};
use utoipa::openapi::header::HeaderBuilder;
use utoipa::openapi::path::{HttpMethod, OperationBuilder, ParameterBuilder, ParameterIn};
use utoipa::openapi::request_body::RequestBodyBuilder;
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{
    Components, Content, InfoBuilder, KnownFormat, LicenseBuilder, ObjectBuilder, OpenApi, Paths, Ref, RefOr, Required,
    ResponseBuilder, Schema, SchemaFormat, Type,
};
use utoipa::{PartialSchema, ToSchema};

use super::gate::JSON;
use super::health::Health;
use super::routes::{ROUTES, Route};
use crate::service::{Argument, Body, Form, Reply, Request, Schemas, Scope, Shape};

const SCHEME: &str = "apiKey";
const READS: [u16; 7] = [400, 401, 403, 404, 429, 500, 503];
const CHANGES: [u16; 4] = [408, 409, 413, 415];

const IDEMPOTENCY_KEY: &str =
    "1 to 255 visible ASCII characters. A request repeated with the same key within 24 hours is carried out only once.";

/// Description of the variable part of a path that follows each collection.
const COLLECTIONS: [(&str, &str); 9] = [
    ("tenants", "The tenant's name."),
    ("clusters", "The cluster's name."),
    ("shards", "The shard's name, such as `0001`."),
    ("users", "The user's name."),
    ("plugins", "The plugin's name."),
    ("versions", "The version, such as `1.0.2`."),
    ("api-keys", "The key's id, `key_…`."),
    ("operations", "The operation's id, `op_…`."),
    ("nodes", "The node's name, such as `data-1`."),
];

/// Returns the document.
pub(super) fn document() -> OpenApi {
    let (mut paths, mut schemas) = (Paths::new(), Schemas::new());
    Shape::of::<Problem>().0(&mut schemas);
    for (name, summary, reply) in [
        (
            "healthz",
            "Checks whether the process is running.",
            "The process answers.",
        ),
        (
            "readyz",
            "Checks whether the database answers.",
            "The database answers.",
        ),
    ] {
        let operation = OperationBuilder::new()
            .operation_id(Some(name))
            .summary(Some(summary))
            .tag("health");
        let operation = with_responses(operation, &[Reply::of::<Health>(200, reply)], &[500, 503], &mut schemas);
        paths.add_path_operation(format!("/{name}"), vec![HttpMethod::Get], operation);
    }
    for route in ROUTES {
        let method = match *route.method {
            Method::POST => HttpMethod::Post,
            Method::PUT => HttpMethod::Put,
            Method::PATCH => HttpMethod::Patch,
            Method::DELETE => HttpMethod::Delete,
            _ => HttpMethod::Get,
        };
        paths.add_path_operation(route.path, vec![method], operation(route, &mut schemas));
    }
    let license = LicenseBuilder::new().name("Apache-2.0").identifier(Some("Apache-2.0"));
    let description = "Creates and manages clusters of Tenure. Errors are problem documents (RFC 9457); the meaning \
                       of a `code` never changes. Within /v1 only optional fields, parameters and paths are added.";
    let info = InfoBuilder::new()
        .title("Tenure")
        .version("v1")
        .description(Some(description));
    let mut document = OpenApi::new(info.license(Some(license.build())).build(), paths);
    let bearer = HttpBuilder::new().scheme(HttpAuthScheme::Bearer);
    let bearer = bearer.description(Some("The token of an API key: `tnr_…`."));
    let components = document.components.get_or_insert_with(Components::new);
    components.add_security_scheme(SCHEME, SecurityScheme::Http(bearer.build()));
    components.schemas.extend(schemas);
    document
}

fn operation(route: &Route, schemas: &mut Schemas) -> OperationBuilder {
    let Route {
        method, path, request, ..
    } = *route;
    let mut doc = request.doc.splitn(2, "\n\n");
    let (summary, details) = (doc.next(), doc.next().unwrap_or_default());
    let description = format!("{details} {}", permission(request));
    let mut operation = OperationBuilder::new()
        .operation_id(Some(request.name))
        .summary(summary)
        .description(Some(description.trim_start()))
        .tag(route.tag)
        .security(SecurityRequirement::new(SCHEME, Vec::<String>::new()));
    for (collection, part) in path.split('/').zip(path.split('/').skip(1)) {
        if let Some(name) = part.strip_prefix('{').and_then(|part| part.strip_suffix('}')) {
            let doc = COLLECTIONS
                .iter()
                .find(|(known, _)| *known == collection)
                .map(|(_, doc)| *doc);
            let parameter = parameter(name, ParameterIn::Path, String::schema(), doc.unwrap_or_default());
            operation = operation.parameter(parameter.required(Required::True));
        }
    }
    for Argument(name, form, doc) in request.options {
        let (place, schema) = match form {
            Form::Text => (ParameterIn::Query, String::schema()),
            Form::Flag => (ParameterIn::Query, bool::schema()),
            Form::Pattern(pattern) => (ParameterIn::Query, matching(pattern)),
            Form::Count(min, max) => {
                let number = ObjectBuilder::new().schema_type(Type::Integer);
                (ParameterIn::Query, number.minimum(Some(*min)).maximum(*max).into())
            }
            Form::Etags => (ParameterIn::Header, matching(r"^[\t -~]*$")),
        };
        operation = operation.parameter(parameter(name, place, schema, doc));
    }
    let mut problems = Vec::from(READS);
    problems.extend(CHANGES.iter().filter(|_| request.is_change));
    if [Method::POST, Method::PUT, Method::PATCH].contains(method) {
        problems.push(422);
        operation = operation.parameter(parameter(
            "Idempotency-Key",
            ParameterIn::Header,
            matching("^[!-~]{1,255}$"),
            IDEMPOTENCY_KEY,
        ));
    }
    if request.options.iter().any(|option| option.1 == Form::Etags) {
        problems.push(412);
    }
    problems.extend(request.problems);
    let body = |media_type, schema, required| {
        let body = RequestBodyBuilder::new().content(media_type, Content::new(Some(schema)));
        Some(body.required(Some(required)).build())
    };
    let bytes = ObjectBuilder::new().schema_type(Type::String).min_length(Some(1));
    let bytes = bytes.format(Some(SchemaFormat::KnownFormat(KnownFormat::Binary)));
    operation = operation.request_body(match request.body {
        Body::Empty => None,
        Body::Json(shape) => body(JSON, shape.0(schemas), Required::True),
        Body::Optional(shape) => body(JSON, shape.0(schemas), Required::False),
        Body::Module => body(
            WASM,
            bytes.description(Some("The module, at most 4 MiB.")).into(),
            Required::True,
        ),
    });
    with_responses(operation, request.replies, &problems, schemas)
}

/// Says which keys may send a request.
fn permission(request: &Request) -> String {
    let key = match request.scope {
        Scope::Platform => "a key of the platform",
        Scope::Tenant | Scope::Caller => "a key",
    };
    let role = format!("{:?}", request.least).to_lowercase();
    format!("Needs {key} with at least the role `{role}`.")
}

fn matching(pattern: &str) -> RefOr<Schema> {
    ObjectBuilder::new()
        .schema_type(Type::String)
        .pattern(Some(pattern))
        .into()
}

fn parameter(name: &str, place: ParameterIn, schema: RefOr<Schema>, doc: &str) -> ParameterBuilder {
    let parameter = ParameterBuilder::new().name(name).parameter_in(place);
    parameter
        .required(Required::False)
        .schema(Some(schema))
        .description(Some(doc))
}

fn with_responses(
    mut operation: OperationBuilder,
    replies: &[Reply],
    problems: &[u16],
    schemas: &mut Schemas,
) -> OperationBuilder {
    for Reply(status, doc, shape) in replies {
        let mut response = ResponseBuilder::new().description(*doc);
        if let Some(shape) = shape {
            response = response.content(JSON, Content::new(Some(shape.0(schemas))));
        }
        operation = operation.response(status.to_string(), response);
    }
    for status in problems {
        let words = StatusCode::from_u16(*status)
            .ok()
            .and_then(|status| status.canonical_reason());
        let mut response = ResponseBuilder::new()
            .description(words.unwrap_or("Problem"))
            .content(PROBLEM_JSON, Content::new(Some(Ref::from_schema_name(Problem::name()))));
        if matches!(*status, 429 | 503) {
            let seconds = HeaderBuilder::new()
                .description(Some("Seconds to wait."))
                .schema(Some(ObjectBuilder::new().schema_type(Type::Integer).build()));
            response = response.header("Retry-After", seconds.build());
        }
        operation = operation.response(status.to_string(), response);
    }
    operation
}
