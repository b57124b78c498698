//! Parses request bodies.
//! All invalid fields are reported at once, each with its JSON pointer and the rule. An unknown field is reported with the most similar
//! known one. A body with too many fields is refused without further checks, so the cost is linear in its size.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{Deserialize, DeserializeOwned, Deserializer, Error, MapAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use tenure_admin::FieldError;

use super::{ApiError, Code};

/// Maximum number of fields in a body. Each unknown field is compared with all known ones.
const FIELDS_MAX: usize = 64;

/// Field of a body.
#[derive(Clone, Copy)]
pub(crate) struct Field {
    /// Name of the field.
    pub(crate) name: &'static str,
    /// Whether the field may be absent.
    pub(crate) optional: bool,
    /// Description of the allowed values.
    pub(crate) rule: &'static str,
    /// Whether a value is allowed.
    pub(crate) is_valid: fn(&Value) -> bool,
}

/// Field whose value is an object with its own fields.
pub(crate) struct Part {
    /// Name of the field.
    pub(crate) name: &'static str,
    /// Fields of the object.
    pub(crate) fields: &'static [Field],
}

/// Parses a body with these fields.
pub(crate) fn read<T: DeserializeOwned>(body: &[u8], fields: &[Field]) -> Result<T, ApiError> {
    read_with_parts(body, fields, &[])
}

/// Parses a body with these fields, some of which are objects.
pub(crate) fn read_with_parts<T: DeserializeOwned>(
    body: &[u8],
    fields: &[Field],
    parts: &[Part],
) -> Result<T, ApiError> {
    let mut value: Value = serde_json::from_slice(body).map_err(malformed)?;
    drop_zero_fractions(&mut value);
    let Value::Object(object) = value else {
        return Err(ApiError::new(Code::Malformed, "the body is not a JSON object"));
    };
    let object_of = |part: &Part| object.get(part.name).and_then(Value::as_object);
    let sizes = parts.iter().filter_map(object_of).map(Map::len);
    if let Some(size) = sizes.chain([object.len()]).find(|size| *size > FIELDS_MAX) {
        let detail = format!("the body has {size} fields: at most {FIELDS_MAX} are allowed");
        return Err(ApiError::new(Code::Invalid, detail));
    }
    let mut errors = errors_in(&object, fields);
    for part in parts {
        let inner = object_of(part).map(|object| errors_in(object, part.fields));
        errors.extend(inner.into_iter().flatten().map(|error| FieldError {
            field: format!("/{}{}", part.name, error.field),
            ..error
        }));
    }
    if !errors.is_empty() {
        return Err(ApiError::invalid(errors));
    }
    // `Value` keeps the last of two fields with one name, and a proxy may have checked the first.
    serde_json::from_slice::<Unique>(body).map_err(malformed)?;
    serde_json::from_value(object.into()).map_err(malformed)
}

/// Replaces numbers such as `2.0` and `1e9` by integers, which they are in JSON Schema.
fn drop_zero_fractions(value: &mut Value) {
    if let Value::Object(fields) = value {
        fields.values_mut().for_each(drop_zero_fractions);
    }
    let float = value.as_f64().filter(|_| value.is_f64());
    // Adding 0 turns -0 into 0. A float is displayed without an exponent, and a whole one without a point.
    if let Some(whole) = float.and_then(|float| (float + 0.0).to_string().parse::<u64>().ok()) {
        *value = whole.into();
    }
}

/// JSON object without two fields of one name, also in the objects that are its values.
struct Unique;

impl<'de> Deserialize<'de> for Unique {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self)
    }
}

impl<'de> Visitor<'de> for Unique {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self, A::Error> {
        let mut names = BTreeSet::new();
        while let Some((name, value)) = map.next_entry::<String, &RawValue>()? {
            if let Some(name) = names.replace(name) {
                return Err(A::Error::custom(format!("duplicate field `{name:.64}`")));
            }
            if value.get().starts_with('{') {
                Self::deserialize(value).map_err(A::Error::custom)?;
            }
        }
        Ok(Self)
    }
}

/// Parses a body that may be empty.
pub(crate) fn read_or_default<T: DeserializeOwned + Default>(body: &[u8], fields: &[Field]) -> Result<T, ApiError> {
    if body.is_empty() {
        Ok(T::default())
    } else {
        read(body, fields)
    }
}

/// Checks that a body is empty or `{}`.
pub(crate) fn read_nothing(body: &[u8]) -> Result<(), ApiError> {
    if body.is_empty() {
        return Ok(());
    }
    read::<Map<String, Value>>(body, &[]).map(|_| ())
}

/// Whether a value is a whole number in `range`.
pub(crate) fn is_whole(value: &Value, range: std::ops::RangeInclusive<u64>) -> bool {
    value.as_u64().is_some_and(|number| range.contains(&number))
}

fn errors_in(object: &Map<String, Value>, fields: &[Field]) -> Vec<FieldError> {
    let unknown = object
        .keys()
        .filter(|name| fields.iter().all(|field| field.name != *name))
        .map(|name| error(name, unknown_rule(name, fields)));
    let broken = fields.iter().filter_map(|field| {
        let is_valid = match object.get(field.name) {
            None | Some(Value::Null) => field.optional,
            Some(value) => (field.is_valid)(value),
        };
        (!is_valid).then(|| error(field.name, field.rule.to_owned()))
    });
    unknown.chain(broken).collect()
}

fn error(name: &str, rule: String) -> FieldError {
    let escaped = name.replace('~', "~0").replace('/', "~1");
    FieldError {
        field: format!("/{escaped}"),
        rule,
    }
}

fn unknown_rule(name: &str, fields: &[Field]) -> String {
    // Longer names resemble no known one, and the cost is quadratic.
    let name: String = name.chars().take(64).collect();
    let nearest = fields
        .iter()
        .map(|field| (strsim::levenshtein(&name, field.name), field.name))
        .min();
    match nearest {
        Some((edits, known)) if edits <= known.len().div_ceil(3) => format!("unknown: did you mean {known}?"),
        Some(_) => {
            let names: Vec<&str> = fields.iter().map(|field| field.name).collect();
            format!("unknown: expected one of {}", names.join(", "))
        }
        None => "unknown: the body has no fields".to_owned(),
    }
}

fn malformed(error: serde_json::Error) -> ApiError {
    // The messages of `serde_json` contain positions and types, but no values of text fields.
    ApiError::new(Code::Malformed, format!("the body is not the expected JSON: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_field_is_reported_with_the_most_similar_one() {
        let rule = "a number";
        let field = |name| Field {
            name,
            optional: true,
            rule,
            is_valid: Value::is_number,
        };
        let fields = [field("shards"), field("replicas")];
        let error = read::<Map<String, Value>>(br#"{"shard": 1, "a/b": 2, "replicas": "x"}"#, &fields).unwrap_err();
        let reported: Vec<(&str, &str)> = error
            .errors
            .iter()
            .map(|error| (error.field.as_str(), error.rule.as_str()))
            .collect();
        let expected = [
            ("/a~1b", "unknown: expected one of shards, replicas"),
            ("/shard", "unknown: did you mean shards?"),
            ("/replicas", rule),
        ];
        assert_eq!(reported, expected);
    }

    #[test]
    fn invalid_fields_of_an_object_are_reported_with_all_others() {
        let field = |name| Field {
            name,
            optional: true,
            rule: "a number",
            is_valid: Value::is_number,
        };
        const WITHIN: &[Field] = &[Field {
            name: "at",
            optional: true,
            rule: "a time",
            is_valid: Value::is_string,
        }];
        let (fields, parts) = (
            [
                field("shards"),
                Field {
                    is_valid: Value::is_object,
                    ..field("restore")
                },
            ],
            [Part {
                name: "restore",
                fields: WITHIN,
            }],
        );
        let read = |body: &[u8]| read_with_parts::<Map<String, Value>>(body, &fields, &parts);
        let error = read(br#"{"shards": "x", "restore": {"at": 5, "to": 7}}"#).unwrap_err();
        let named: Vec<_> = error.errors.iter().map(|error| error.field.as_str()).collect();
        assert_eq!(named, ["/shards", "/restore/to", "/restore/at"]);
        assert_eq!(read(br#"{"restore": 5}"#).unwrap_err().errors[0].field, "/restore");
        assert!(read(br#"{"restore": {"at": "noon"}}"#).is_ok());
        assert!(read(br#"{"restore": null}"#).is_ok());
    }

    #[test]
    fn a_duplicate_field_is_refused_beside_a_fraction_and_in_a_part() {
        let any = Field {
            name: "a",
            optional: true,
            rule: "",
            is_valid: |_| true,
        };
        let fields = [any];
        for body in [r#"{"a":1,"a":2.0}"#, r#"{"a": {"b":1,"b":2}}"#] {
            let error = read::<Value>(body.as_bytes(), &fields).unwrap_err();
            assert_eq!(error.code, Code::Malformed, "{body}");
        }
        read::<Value>(br#"{"a":{"a":2.0}}"#, &fields).unwrap();
    }
}
