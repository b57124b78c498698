//! Parses request bodies, after checking them against their schemas.
//! All invalid fields are reported at once, each with its JSON pointer and the rule. The cost is linear in the size of a body.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{Deserialize, DeserializeOwned, Deserializer, Error, MapAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

use super::schema::Schema;
use super::{ApiError, Body, Code};

/// Parses a body of this kind. One that may be absent then counts as `{}`.
pub(crate) fn read<T: DeserializeOwned>(body: &[u8], kind: Body) -> Result<T, ApiError> {
    serde_json::from_value(checked(body, kind)?).map_err(malformed)
}

fn checked(body: &[u8], kind: Body) -> Result<Value, ApiError> {
    let or_empty = if body.is_empty() { b"{}" } else { body };
    let (body, shape) = match kind {
        Body::Json(shape) => (body, Some(shape)),
        Body::Optional(shape) => (or_empty, Some(shape)),
        Body::Empty | Body::Module => (or_empty, None),
    };
    let mut value: Value = serde_json::from_slice(body).map_err(malformed)?;
    drop_zero_fractions(&mut value);
    let no_object = || ApiError::new(Code::Malformed, "the body is not a JSON object");
    Schema::of(shape).check(value.as_object().ok_or_else(no_object)?)?;
    // `Value` keeps the last of two fields with one name, and a proxy may have checked the first.
    serde_json::from_slice::<Unique>(body).map_err(malformed)?;
    Ok(value)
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

fn malformed(error: serde_json::Error) -> ApiError {
    // The messages of `serde_json` contain positions and types, but no values of text fields.
    ApiError::new(Code::Malformed, format!("the body is not the expected JSON: {error}"))
}

#[cfg(test)]
mod tests {
    use super::super::Shape;
    use super::*;

    #[test]
    fn a_duplicate_field_is_refused_beside_a_fraction_and_in_a_part() {
        let read = |body: &str| checked(body.as_bytes(), Body::Json(Shape::of::<tenure_admin::Restore>()));
        for body in [r#"{"lsns":{"a":1},"lsns":{"a":2.0}}"#, r#"{"lsns": {"b":1,"b":2}}"#] {
            assert_eq!(read(body).unwrap_err().code, Code::Malformed, "{body}");
        }
        read(r#"{"lsns":{"lsns":2.0}}"#).unwrap();
    }
}
