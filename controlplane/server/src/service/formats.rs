//! Formats of texts in request bodies. A field names one in its schema, as in `#[schema(format = "name")]`.
//! The function here decides. The `pattern` beside it in the schema is for clients, and may allow more.

use tenure_control_model::{ClusterId, Name, PluginVersion};
use tenure_identity::Certificate;
use tenure_types::{EvictionPolicy, User};

use super::ApiError;
use crate::text::{data_node_of, time_of};

/// Folder of files to import, with a subfolder for each tenant.
pub(crate) const IMPORTS: &str = "imports/";
/// Maximum size of the rules of a user.
pub(crate) const USER_BYTES_MAX: usize = 48 << 10;

const NAME: &str = "1 to 63 lowercase letters, digits and dashes, starting with a letter and not ending with a dash";
/// Rule for passwords.
pub(crate) const PASSWORD: &str = "16 to 128 printable ASCII characters without spaces";

/// Name of a format, description of the allowed texts, and whether a text is allowed.
type Format = (&'static str, &'static str, fn(&str) -> bool);

const FORMATS: &[Format] = &[
    ("name", NAME, |text| text.parse::<Name>().is_ok()),
    ("password", PASSWORD, |text| {
        (16..=128).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
    }),
    ("cluster", "the name or the id of a cluster", |text| {
        text.parse::<Name>().is_ok() || text.parse::<ClusterId>().is_ok()
    }),
    ("shard", "the name of a shard, such as 0001", |text| {
        text.len() == 4 && text.bytes().all(|byte| byte.is_ascii_digit())
    }),
    ("data-node", "the name of a data node, such as data-2", |text| {
        data_node_of(text).is_some()
    }),
    (
        "version",
        "the version of a plugin that was pushed or is built in, three numbers, such as 1.0.2",
        |text| text.parse::<PluginVersion>().is_ok(),
    ),
    (
        "eviction-policy",
        "an eviction policy, such as noeviction, allkeys-lru, allkeys-s3fifo or volatile-ttl (use/eviction.md in the book has all), or plugin:NAME@VERSION",
        // Exactly as it is stored, so not in capitals.
        |text| text.parse().is_ok_and(|policy: EvictionPolicy| policy.name() == text) || plugin_policy(text).is_some(),
    ),
    (
        "date-time",
        "an RFC 3339 time since 1970, such as 2026-11-22T10:15:00Z",
        |text| time_of(text).is_some(),
    ),
    (
        "expiry",
        "a time in RFC 3339, such as 2027-01-31T12:00:00Z, or never",
        |text| text == "never" || time_of(text).is_some(),
    ),
    (
        "import-file",
        "the path of a file relative to imports/<tenant>/ in the object store, such as shop.rdb: letters, digits, -, _ and . between slashes, \
         at most 255 characters",
        is_import,
    ),
    ("tag-key", "1 to 63 letters, digits and -_./:", |text| {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:".contains(&byte);
        (1..=63).contains(&text.len()) && text.bytes().all(is_plain)
    }),
    ("tag-value", "up to 255 bytes without control characters", |text| {
        text.len() <= 255 && !text.chars().any(char::is_control)
    }),
    (
        "user-name",
        "1 to 256 bytes without spaces and control characters, and not . or ..",
        User::is_name,
    ),
    (
        "acl-rules",
        "at most 49152 bytes of rules of ACL SETUSER, separated by spaces, such as ~cache:* +@read",
        |text| text.len() <= USER_BYTES_MAX,
    ),
    (
        "authorities",
        "1 to 8 certificates of authorities in PEM format with at most 16384 bytes, and no private key",
        are_authorities,
    ),
];

/// Returns the format with this name.
pub(super) fn find(name: &str) -> Option<&'static Format> {
    FORMATS.iter().find(|(known, ..)| *known == name)
}

/// Parses a name that was checked against its format before.
pub(crate) fn name(text: &str) -> Result<Name, ApiError> {
    let name = text.parse().ok();
    name.ok_or_else(|| ApiError::invalid_field("/name", NAME))
}

/// Returns name and version of an eviction policy that is a plugin, such as `plugin:gdsf@1.0.0`.
pub(crate) fn plugin_policy(name: &str) -> Option<(&str, &str)> {
    let (name, version) = name.strip_prefix("plugin:")?.split_once('@')?;
    version.parse::<PluginVersion>().ok()?;
    Some((name, version))
}

/// Whether this is a valid file name below the tenant's import folder. Other files of the object store must not be accessible: it holds
/// the snapshots of all tenants. A name that begins with the import folder is refused, because it would lead to a missing file.
fn is_import(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    let is_segment = |segment: &str| !segment.is_empty() && !segment.starts_with('.') && segment.bytes().all(is_plain);
    !name.starts_with(IMPORTS) && name.split('/').all(is_segment)
}

fn are_authorities(pem: &str) -> bool {
    let pem = Some(pem).filter(|pem| pem.len() <= 16 << 10 && !pem.contains("PRIVATE KEY"));
    let all = pem.and_then(|pem| Certificate::all_in(pem).ok()).unwrap_or_default();
    (1..=8).contains(&all.len()) && all.iter().all(|certificate| certificate.is_authority)
}
