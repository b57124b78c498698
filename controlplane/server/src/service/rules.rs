//! Rules for values that occur in several bodies.

use serde_json::Value;
use tenure_control_model::Name;

use super::ApiError;
use super::body::Field;

/// Rule for names.
pub(crate) const NAME: &str =
    "1 to 63 lowercase letters, digits and dashes, starting with a letter and not ending with a dash";

/// Field with the name of a new resource.
pub(crate) const NAME_FIELD: Field = Field {
    name: "name",
    optional: false,
    rule: NAME,
    is_valid: is_name,
};

/// Whether a value is a valid name.
pub(crate) fn is_name(value: &Value) -> bool {
    value.as_str().is_some_and(|text| text.parse::<Name>().is_ok())
}

/// Parses a name that was checked against the rule before.
pub(crate) fn name(text: &str) -> Result<Name, ApiError> {
    let name = text.parse().ok();
    name.ok_or_else(|| ApiError::invalid_field("/name", NAME))
}
