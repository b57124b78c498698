//! Static description of a request: who may make it, what it takes and returns, and its handler.
//! Authorization and the OpenAPI document both come from here, so they cannot differ.

use futures::future::BoxFuture;
use tenure_admin::List;
use tenure_control_model::{ApiKey, Role};
use utoipa::openapi::{ObjectBuilder, RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use super::{Answer, ApiError, Call, Code};

/// Static description of a request. Written as `Request { name: …, ..Request::read(role, scope) }`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Request {
    /// Name in snake case, such as `create_cluster`. Never changes: generated clients use it.
    pub(crate) name: &'static str,
    /// One sentence, and optionally an empty line and details.
    pub(crate) doc: &'static str,
    /// Lowest role that is allowed.
    pub(crate) least: Role,
    /// Keys that are allowed.
    pub(crate) scope: Scope,
    /// Whether the request may write.
    pub(crate) is_change: bool,
    /// Whether only the token of a key is accepted, and no session of the console.
    pub(crate) needs_token: bool,
    /// Whether the handler waits for a cluster. It has limits of its own, and holds no permit that other requests need.
    pub(crate) waits_for_cluster: bool,
    /// Optional arguments.
    pub(crate) options: &'static [Argument],
    pub(crate) body: Body,
    /// Successful responses.
    pub(crate) replies: &'static [Reply],
    /// Statuses of errors that most requests cannot have.
    pub(crate) problems: &'static [u16],
    pub(crate) run: for<'a> fn(&'a Call) -> BoxFuture<'a, Result<Answer, ApiError>>,
    /// Wait between a change and its response, also if that is a repeated one.
    pub(crate) confirm: Option<Confirm>,
}

/// Waits until a change has taken effect.
pub(crate) type Confirm = fn(Call) -> BoxFuture<'static, Result<(), ApiError>>;

/// Keys that a request accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Keys of the platform.
    Platform,
    /// Keys of the tenant that the request names, and keys of the platform.
    Tenant,
    /// All keys. A tenant's key sees and changes only what belongs to the tenant.
    Caller,
}

/// Optional argument of a request: name, form and description.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Argument(pub(crate) &'static str, pub(crate) Form, pub(crate) &'static str);

/// Form of an argument's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    Text,
    /// `true` or `false`.
    Flag,
    /// Text that matches a regular expression. The handler checks it.
    Pattern(&'static str),
    /// Whole number with a minimum, and optionally a maximum. The handler checks it.
    Count(u32, Option<u32>),
    /// List of etags, or `*`.
    Etags,
}

/// Argument with which `Call::decide` only plans.
pub(crate) const DRY_RUN: Argument = Argument(
    "dry_run",
    Form::Flag,
    "Checks the request and shows its result, but changes nothing.",
);

/// Argument for `Call::require_match`.
pub(crate) const IF_MATCH: Argument = Argument("If-Match", Form::Etags, "Etag that the resource must still have.");

/// Body of a request.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Body {
    /// No body, or `{}`.
    Empty,
    /// JSON of at most 64 KiB.
    Json(Shape),
    /// The same, or no body.
    Optional(Shape),
    /// Plugin module of at most 4 MiB.
    Module,
}

/// Successful response: status, description, and the shape of its body if it has one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reply(pub(crate) u16, pub(crate) &'static str, pub(crate) Option<Shape>);

/// Shape of a JSON body. Adds the schemas that it refers to, and returns its own.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shape(pub(crate) fn(&mut Schemas) -> RefOr<Schema>);

/// Schemas by name.
pub(crate) type Schemas = Vec<(String, RefOr<Schema>)>;

impl Request {
    /// Returns the defaults of a request that only reads.
    pub(crate) const fn read(least: Role, scope: Scope) -> Self {
        Self {
            name: "",
            doc: "",
            least,
            scope,
            is_change: false,
            needs_token: false,
            waits_for_cluster: false,
            options: &[],
            body: Body::Empty,
            replies: &[],
            problems: &[],
            run: |_| Box::pin(async { Err(ApiError::internal()) }),
            confirm: None,
        }
    }

    /// Returns the defaults of a request that may write.
    pub(crate) const fn change(least: Role, scope: Scope) -> Self {
        Self {
            is_change: true,
            ..Self::read(least, scope)
        }
    }

    /// Checks the scope and the role of a key. Whether the key may see the tenant was checked before.
    pub(super) fn permit(&self, key: &ApiKey) -> Result<(), ApiError> {
        if self.scope == Scope::Platform && key.tenant.is_some() {
            let detail = "this needs an API key of the platform, not of a tenant";
            return Err(ApiError::new(Code::Forbidden, detail));
        }
        // Roles with more permissions compare as smaller.
        if key.role > self.least {
            let (needed, has) = (self.least.name(), key.role.name());
            let detail = format!("this needs the role {needed} or a higher one; the API key has {has}");
            return Err(ApiError::new(Code::Forbidden, detail));
        }
        Ok(())
    }
}

impl Reply {
    /// Returns a response with this body.
    pub(crate) const fn of<T: ToSchema>(status: u16, doc: &'static str) -> Self {
        Self(status, doc, Some(Shape::of::<T>()))
    }

    /// Returns the response with the state of one resource.
    pub(crate) const fn current<T: ToSchema>() -> Self {
        Self::of::<T>(200, "Current state.")
    }

    /// Returns the response to a request that starts an operation.
    pub(crate) const fn started<T: ToSchema>() -> Self {
        Self::of::<T>(202, "The operation has started.")
    }

    /// Returns the response with one page of a list.
    pub(crate) const fn page<T: ToSchema>() -> Self
    where
        List<T>: PartialSchema,
    {
        let list = |schemas: &mut Schemas| {
            Shape::of::<T>().0(schemas);
            named(schemas, format!("List_{}", T::name()), List::<T>::schema())
        };
        Self(200, "One page of the list.", Some(Shape(list)))
    }
}

impl Shape {
    pub(crate) const fn of<T: ToSchema>() -> Self {
        Self(|schemas| {
            T::schemas(schemas);
            named(schemas, T::name().into_owned(), flat(T::schema()))
        })
    }

    pub(crate) const fn array_of<T: ToSchema>() -> Self {
        Self(|schemas| {
            utoipa::openapi::ArrayBuilder::new()
                .items((Self::of::<T>().0)(schemas))
                .into()
        })
    }
}

/// Merges the parts of a type with a flattened field, which must be `inline`. As `allOf`, a part that refuses unknown fields would refuse those of the other.
fn flat(schema: RefOr<Schema>) -> RefOr<Schema> {
    let RefOr::T(Schema::AllOf(all)) = schema else {
        return schema;
    };
    let mut merged = ObjectBuilder::new().description(all.description).build();
    for part in all.items.into_iter().map(flat) {
        if let RefOr::T(Schema::Object(part)) = part {
            merged.properties.extend(part.properties);
            merged.required.extend(part.required);
            merged.additional_properties = merged.additional_properties.or(part.additional_properties);
        }
    }
    merged.into()
}

fn named(schemas: &mut Schemas, name: String, schema: RefOr<Schema>) -> RefOr<Schema> {
    schemas.push((name.clone(), schema));
    utoipa::openapi::Ref::from_schema_name(name).into()
}
