//! SQL statements, their parameters and their rows, independent of the database.
//! The file of each table contains its SQL once, in a form that both SQLite and PostgreSQL accept. An engine (`sqlite`, `postgres`)
//! provides connections, binds the parameters, classifies errors and begins transactions.
//!
//! Rejected alternatives: functions that are generic over `sqlx::Executor`, whose bounds are longer than the functions, and a macro that
//! expands each file once per engine, whose compiler errors are unreadable.
//!
//! Statements are limited to what both databases accept: `$1`, ON CONFLICT, RETURNING, row values; ids as TEXT, numbers as BIGINT, BOOLEAN,
//! bytes; JSON as TEXT that SQL never parses. Lists are sorted by TEXT byte by byte, for which PostgreSQL needs COLLATE "C".

use std::error::Error;

use async_trait::async_trait;
use sqlx::error::ErrorKind;
use tenure_control_model::Expect;

use crate::StoreError;
use crate::column::Column;

/// Database connection pool that begins transactions.
#[async_trait]
pub trait Engine: Send + Sync {
    /// Begins a read-only transaction, which sees a consistent snapshot of the database.
    async fn reading(&self) -> Result<Box<dyn Transaction>, SqlError>;

    /// Begins a transaction that can write. No other transaction writes before it ends.
    async fn writing(&self) -> Result<Box<dyn Transaction>, SqlError>;
}

/// Transaction. Dropping it without `commit` rolls it back.
#[async_trait]
pub trait Transaction: Send {
    /// Runs a statement that changes rows. Returns their number.
    async fn change(&mut self, sql: &'static str, values: Vec<Value>) -> Result<u64, SqlError>;

    /// Runs a statement that returns rows.
    async fn rows(&mut self, sql: &'static str, values: Vec<Value>) -> Result<Vec<Row>, SqlError>;

    /// Commits the transaction.
    async fn commit(self: Box<Self>) -> Result<(), SqlError>;
}

/// Parameter of a statement. `None` is a NULL of that type, since some databases need the type of a NULL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    /// TEXT.
    Text(Option<String>),
    /// BIGINT.
    Number(Option<i64>),
    /// BOOLEAN.
    Flag(Option<bool>),
    /// BLOB, or BYTEA.
    Bytes(Option<Vec<u8>>),
}

/// Kind of [`Value`] in a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants are those of Value")]
pub enum Kind {
    Text,
    Number,
    Flag,
    Bytes,
}

/// Access to the fields of a row, implemented by an engine.
pub trait Fields: Send {
    /// Returns the value of a column.
    fn field(&self, column: &str, kind: Kind) -> Result<Value, SqlError>;
}

/// Row of a result.
pub struct Row(Box<dyn Fields>);

impl Row {
    /// Creates a row with these fields.
    pub fn new(fields: impl Fields + 'static) -> Self {
        Self(Box::new(fields))
    }

    /// Returns the value of a column, converted to `T`.
    pub(crate) fn get<T: Column>(&self, column: &str) -> Result<T, SqlError> {
        let value = self.0.field(column, T::KIND)?;
        T::read(value).ok_or_else(|| SqlError::invalid(column))
    }
}

/// Error of a statement.
#[derive(Debug, thiserror::Error)]
pub enum SqlError {
    /// A unique value, such as the primary key, exists already.
    #[error("a unique value exists already")]
    NotUnique(#[source] Box<dyn Error + Send + Sync>),
    /// A row refers to a missing row, or other rows refer to a row that was to be deleted.
    #[error("a foreign key would be violated")]
    ForeignKey(#[source] Box<dyn Error + Send + Sync>),
    /// A column contains a value that this program never writes. The value is not shown because it may be a secret.
    #[error("column {column} contains an invalid value")]
    InvalidValue {
        /// Name of the column.
        column: String,
    },
    /// The statement failed for another reason.
    #[error("a statement failed")]
    Failed(#[source] Box<dyn Error + Send + Sync>),
}

impl SqlError {
    pub(crate) fn invalid(column: &str) -> Self {
        Self::InvalidValue {
            column: column.to_owned(),
        }
    }
}

impl From<sqlx::Error> for SqlError {
    fn from(error: sqlx::Error) -> Self {
        let kind = error.as_database_error().map(sqlx::error::DatabaseError::kind);
        let error = Box::new(error);
        match kind {
            Some(ErrorKind::UniqueViolation) => Self::NotUnique(error),
            Some(ErrorKind::ForeignKeyViolation) => Self::ForeignKey(error),
            _ => Self::Failed(error),
        }
    }
}

impl From<SqlError> for StoreError {
    fn from(error: SqlError) -> Self {
        Self::Unavailable {
            source: Box::new(error),
        }
    }
}

/// Implements [`Fields`] for the rows of an engine, and `query`, which binds the parameters of a statement.
macro_rules! conversions {
    ($database:ty, $row:ty) => {
        impl $crate::sql::Fields for $row {
            fn field(&self, column: &str, kind: $crate::sql::Kind) -> Result<Value, SqlError> {
                use sqlx::Row as _;
                use $crate::sql::Kind;
                Ok(match kind {
                    Kind::Text => Value::Text(self.try_get(column)?),
                    Kind::Number => Value::Number(self.try_get(column)?),
                    Kind::Flag => Value::Flag(self.try_get(column)?),
                    Kind::Bytes => Value::Bytes(self.try_get(column)?),
                })
            }
        }

        fn query(
            sql: impl sqlx::SqlSafeStr,
            values: Vec<Value>,
        ) -> sqlx::query::Query<'static, $database, <$database as sqlx::Database>::Arguments> {
            values
                .into_iter()
                .fold(sqlx::query(sql), |query, value| match value {
                    // PostgreSQL refuses NUL in text. It can occur in what a caller looks for, and in messages; JSON escapes it.
                    Value::Text(text) => query.bind(text.map(|text| text.replace('\0', "\u{fffd}"))),
                    Value::Number(number) => query.bind(number),
                    Value::Flag(flag) => query.bind(flag),
                    Value::Bytes(bytes) => query.bind(bytes),
                })
        }
    };
}
pub(crate) use conversions;

/// Creates the parameters of a statement, in the order of their numbers.
macro_rules! values {
    ($($value:expr),* $(,)?) => {
        vec![$($crate::column::Column::write($value)),*]
    };
}
pub(crate) use values;

/// Inserts a row, or updates it with the expected revision as the last parameter. Returns the number of changed rows.
pub(crate) async fn insert_or_update(
    sql: &mut dyn Transaction,
    insert: &'static str,
    update: &'static str,
    mut values: Vec<Value>,
    expect: Expect,
) -> Result<u64, SqlError> {
    match expect {
        Expect::Absent => sql.change(insert, values).await,
        Expect::Revision(revision) => {
            values.push(revision.write());
            sql.change(update, values).await
        }
    }
}

/// Checks the result of writing one row. Anything but one changed row is a conflict with another writer.
pub(crate) fn put(written: Result<u64, SqlError>, row: impl FnOnce() -> String) -> Result<(), StoreError> {
    match written {
        Ok(0) | Err(SqlError::NotUnique(_)) => Err(StoreError::Conflict { row: row() }),
        // Only the parent row can be missing, because it was read before the child was written.
        Err(SqlError::ForeignKey(_)) => Err(StoreError::Conflict {
            row: format!("the parent of {}", row()),
        }),
        Err(error) => Err(error.into()),
        Ok(_) => Ok(()),
    }
}

/// Checks the result of deleting one row. Other rows may still refer to it; otherwise, anything but one deleted row is a conflict with
/// another writer.
pub(crate) fn deleted(written: Result<u64, SqlError>, row: impl FnOnce() -> String) -> Result<(), StoreError> {
    match written {
        Err(SqlError::ForeignKey(_)) => Err(StoreError::InUse { row: row() }),
        other => put(other, row),
    }
}

/// Converts all rows.
pub(crate) fn read<T>(rows: &[Row], one: impl Fn(&Row) -> Result<T, SqlError>) -> Result<Vec<T>, StoreError> {
    Ok(rows.iter().map(one).collect::<Result<_, _>>()?)
}

/// Converts the first row, if there is one.
pub(crate) fn read_one<T>(rows: &[Row], one: impl Fn(&Row) -> Result<T, SqlError>) -> Result<Option<T>, StoreError> {
    Ok(rows.first().map(one).transpose()?)
}
