//! User of a cluster with its permissions, as the control plane stores it and sends it to the nodes.
//! Guarantees that a node of an earlier build refuses a user with restrictions, and never takes it for one without. Leaves to the nodes
//! whether a request is permitted.

mod rules;
mod selector;

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use self::rules::{RuleError, RuleProblem, Vocabulary};
pub use self::selector::{Allowed, KeyPattern, Selector};
use crate::WallTime;

/// SHA-256 of a password.
pub type PasswordHash = [u8; 32];

/// User of a cluster.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self", deny_unknown_fields)]
pub struct User {
    /// Name in `AUTH name password`.
    pub name: String,
    /// Whether it can log in. Connections that are logged in stay open either way.
    pub is_enabled: bool,
    /// Accepted passwords, oldest first. If the user `default` accepts all, every new connection is logged in as it.
    pub passwords: Allowed<Vec<PasswordHash>>,
    /// Permissions that rules outside of parentheses change.
    pub root: Selector,
    /// Further permissions. A request must be permitted by one selector as a whole.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub selectors: Vec<Selector>,
    /// Time of creation, which tells it from a deleted user of the same name. `None` for `default`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created_at: Option<WallTime>,
    /// Time from which it cannot log in, and at which its connections are closed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<WallTime>,
}

/// Login by client certificates. A certificate logs in as the user that its URI or its common name names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ClientCertificates {
    /// Certificates of the authorities that sign those of the clients, in PEM format.
    #[schema(format = "authorities")]
    pub authorities_pem: String,
    /// Whether clients without a certificate are refused, even with a password. Default `false`.
    #[serde(default)]
    pub required: bool,
}

impl User {
    /// Name of the user that every cluster has. `AUTH password` uses it.
    pub const DEFAULT: &str = "default";

    /// Maximum length of a name, in bytes.
    pub const NAME_BYTES_MAX: usize = 256;

    /// Creates an enabled user with all permissions. It accepts one password, or all.
    pub fn new(name: impl Into<String>, password: Option<PasswordHash>) -> Self {
        Self {
            is_enabled: true,
            passwords: password.map_or(Allowed::All, |hash| Allowed::Only(vec![hash])),
            root: Selector::UNRESTRICTED,
            ..Self::blank(name.into(), None)
        }
    }

    /// Creates a user as ACL SETUSER does: disabled, without passwords and without permissions.
    pub const fn blank(name: String, created_at: Option<WallTime>) -> Self {
        Self {
            name,
            is_enabled: false,
            passwords: Allowed::Only(Vec::new()),
            root: Selector::BLANK,
            selectors: Vec::new(),
            created_at,
            expires_at: None,
        }
    }

    /// Whether a text can be the name of a user. HTTP clients would take dots alone for a step in the path.
    pub fn is_name(text: &str) -> bool {
        (1..=Self::NAME_BYTES_MAX).contains(&text.len()) && rules::is_word(text) && !matches!(text, "." | "..")
    }

    /// Whether its expiry has come.
    pub fn is_expired(&self, now: WallTime) -> bool {
        self.expires_at.is_some_and(|at| at <= now)
    }

    /// Returns the root selector, and then the others.
    pub fn all_selectors(&self) -> impl Iterator<Item = &Selector> {
        std::iter::once(&self.root).chain(&self.selectors)
    }

    /// Returns the flags, as ACL GETUSER shows them.
    pub fn flags(&self) -> Vec<&'static str> {
        let nopass = (self.passwords == Allowed::All).then_some("nopass");
        Vec::from_iter([if self.is_enabled { "on" } else { "off" }].into_iter().chain(nopass))
    }

    /// Returns the rules of its permissions, as ACL LIST shows them after the flags and the passwords.
    pub fn permissions(&self) -> String {
        let others = self.selectors.iter().map(|selector| format!(" ({selector})"));
        std::iter::once(self.root.to_string()).chain(others).collect()
    }

    /// Returns the user in the form of earlier builds, if that says everything about it.
    fn as_plain(&self) -> Option<Plain> {
        let plain = Plain {
            name: self.name.clone(),
            password_sha256: self.passwords.items().first().copied(),
            next_password_sha256: self.passwords.items().get(1).copied(),
        };
        (Self::from(plain.clone()) == *self).then_some(plain)
    }
}

/// Returns a hash of everything that decides who may do what in a cluster. Never 0. Replicas report it, so that the control plane knows
/// which of them have a change.
pub fn access_digest(users: &[User], certificates: Option<&ClientCertificates>) -> u64 {
    // Numbers and text can always be serialized.
    xxhash_rust::xxh3::xxh3_64(&serde_json::to_vec(&(users, certificates)).unwrap_or_default()).max(1)
}

/// Serialized user.
#[derive(Deserialize)]
#[serde(untagged)]
enum Stored {
    Full(#[serde(with = "User")] User),
    Plain(Plain),
}

/// User without restrictions, in the form that nodes of earlier builds read during an upgrade.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Plain {
    name: String,
    // Without `deserialize_with`, a document that lacks the field would open the cluster to everybody.
    #[serde(deserialize_with = "Option::deserialize")]
    password_sha256: Option<PasswordHash>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    next_password_sha256: Option<PasswordHash>,
}

impl From<Plain> for User {
    fn from(plain: Plain) -> Self {
        let mut user = Self::new(plain.name, plain.password_sha256);
        if let Allowed::Only(passwords) = &mut user.passwords {
            passwords.extend(plain.next_password_sha256);
        }
        user
    }
}

impl Serialize for User {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.as_plain() {
            Some(plain) => plain.serialize(serializer),
            None => Self::serialize(self, serializer),
        }
    }
}

impl<'de> Deserialize<'de> for User {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(match Stored::deserialize(deserializer)? {
            Stored::Full(user) => user,
            Stored::Plain(plain) => plain.into(),
        })
    }
}

impl fmt::Debug for User {
    /// Omits the hashes of the passwords.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("User").field("name", &self.name).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VOCABULARY: Vocabulary = Vocabulary {
        sha256: |password| [password[0]; 32],
        knows: |name| ["get", "@read"].contains(&name),
    };

    #[test]
    fn earlier_builds_can_read_exactly_the_users_without_restrictions() {
        for (rules, is_plain) in [
            ("on", true),
            (">b", true),
            ("nopass", true),
            (">b >c", false),
            ("resetpass", false),
            ("off", false),
            ("-get", false),
            ("resetkeys %R~*", false),
            ("resetchannels", false),
            ("db=0", false),
            ("(+@read)", false),
        ] {
            let user = User::new("default", Some([b'a'; 32]));
            let user = user
                .with_rules(rules.split(' ').map(str::as_bytes), VOCABULARY)
                .unwrap();
            let json = serde_json::to_string(&user).unwrap();
            assert_eq!(json.contains(r#""password_sha256""#), is_plain, "{rules}: {json}");
            assert_eq!(serde_json::from_str::<User>(&json).unwrap(), user, "{rules}");
        }
    }

    #[test]
    fn a_document_with_a_missing_or_an_unknown_field_is_no_user() {
        let full = serde_json::to_value(User::blank("ann".to_owned(), None)).unwrap();
        for field in ["is_enabled", "passwords", "root"] {
            let mut lacking = full.clone();
            lacking.as_object_mut().unwrap().remove(field);
            assert!(serde_json::from_value::<User>(lacking).is_err(), "{field}");
        }
        for json in [
            r#"{"name":"ann"}"#,
            r#"{"name":"ann","password_sha256":null,"roles":[]}"#,
        ] {
            assert!(serde_json::from_str::<User>(json).is_err(), "{json}");
        }
    }
}
