//! Migrations of the schema, and errors when a database is opened.

use std::error::Error;

use sqlx::SqlSafeStr;
use sqlx::migrate::{MigrateError, Migration, MigrationType, Migrator};

/// Migrations from an empty database to the current schema, in order: number, description and text. After the first release, their text
/// never changes. Until then it may change, and databases of earlier builds are refused. Numbers below 10 belong to such builds.
type Migrations = &'static [(i64, &'static str, &'static str)];

/// Migration from a file in the folder of an engine.
macro_rules! migration {
    ($engine:literal, $number:literal, $name:literal) => {
        (
            $number,
            $name,
            include_str!(concat!("../migrations/", $engine, "/00", $number, "_", $name, ".sql")),
        )
    };
}

/// Migrations of an engine: its own first ones, then those that both have. One that only locks out older versions is just a comment.
macro_rules! migrations {
    ($engine:literal: $($number:literal $name:literal),*) => {
        &[
            $(migration!($engine, $number, $name),)*
            migration!($engine, 19, "ports"),
            migration!($engine, 20, "identities"),
            migration!($engine, 21, "processes"),
            migration!($engine, 22, "client_certificates"),
            migration!($engine, 23, "quotas"),
            migration!($engine, 24, "usage"),
            migration!($engine, 25, "plugin_logs"),
            migration!($engine, 26, "sign_ins"),
            migration!($engine, 27, "resharding"),
            migration!($engine, 28, "many_clusters"),
            (29, "readers", "-- Clusters may have a reader URL, with a port in their settings. An older control plane would give that port to another cluster.\n"),
            migration!($engine, 30, "resting_ports"),
            migration!($engine, 31, "retired_replicas"),
            migration!($engine, 32, "failed_checks"),
            migration!($engine, 33, "logged_generation"),
            migration!($engine, 34, "roles"),
            migration!($engine, 35, "portions"),
        ]
    };
}

pub(crate) const POSTGRES_MIGRATIONS: Migrations = migrations!("postgres": 18 "init");
pub(crate) const SQLITE_MIGRATIONS: Migrations = migrations!("sqlite":
    10 "init", 11 "tenant_spec", 12 "tenant_crashes", 13 "truncated_streams", 14 "gateway_host",
    15 "workflows", 16 "changes", 17 "moves", 18 "control_planes"
);

/// Error when opening a database. `database` is the path of its file, or its address without the password.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum OpenError {
    /// The database was written by a newer program version.
    #[error(
        "the database {database} has schema version {found}, but this program supports only up to {known}: start a newer version"
    )]
    Newer { database: String, found: i64, known: i64 },
    /// The database was written by an unreleased build, whose migration with this number was different.
    #[error(
        "the database {database} was created by an unreleased build with a different schema version {found}: create a new database"
    )]
    Unreleased { database: String, found: i64 },
    /// The file is not a database, is damaged or locked, or the server does not answer or refuses the user.
    #[error("the database {database} cannot be opened")]
    Unusable {
        database: String,
        #[source]
        source: Box<dyn Error + Send + Sync>,
    },
}

impl OpenError {
    pub(crate) fn unusable(database: &str, source: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        let (database, source) = (database.to_owned(), source.into());
        Self::Unusable { database, source }
    }

    pub(crate) fn not_migrated(database: &str, migrations: Migrations, error: MigrateError) -> Self {
        let (database, known) = (database.to_owned(), migrations.last().map_or(0, |last| last.0));
        if let MigrateError::VersionMissing(found) = error
            && found > known
        {
            Self::Newer { database, found, known }
        } else if let MigrateError::VersionMissing(found) | MigrateError::VersionMismatch(found) = error {
            Self::Unreleased { database, found }
        } else {
            Self::unusable(&database, error)
        }
    }
}

pub(crate) fn migrator(migrations: Migrations) -> Migrator {
    let migration = |&(version, description, text): &(i64, &'static str, &'static str)| {
        Migration::new(
            version,
            description.into(),
            MigrationType::Simple,
            text.into_sql_str(),
            false,
        )
    };
    Migrator::with_migrations(migrations.iter().map(migration).collect())
}
