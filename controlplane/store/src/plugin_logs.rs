//! Logs of plugins. A cluster keeps its newest lines and, apart from those, its newest faults: a plugin that prints much can't hide them.

use tenure_control_model::{ClusterId, PluginLogLine};

use crate::sql::{Row, SqlError, Transaction, read, values};
use crate::{Page, StoreError};

/// Number of printed lines and of faults that a cluster keeps.
pub(crate) const PRINTED_MAX: u32 = 400;
pub(crate) const FAULTS_MAX: u32 = 100;

const PAGE: &str = "
SELECT
    id,
    at,
    node,
    plugin,
    version,
    level,
    line
FROM plugin_logs
WHERE cluster = $3 AND id < $1
ORDER BY id DESC
LIMIT $2";

/// A cluster that has just been deleted must not fail the lines of others, which are in the same transaction.
const INSERT: &str = "
INSERT INTO plugin_logs (
    cluster,
    id,
    at,
    node,
    plugin,
    version,
    level,
    line
)
SELECT id, $2, $3, $4, $5, $6, $7, $8
FROM clusters
WHERE id = $1";

const TRIM: &str = "
DELETE FROM plugin_logs
WHERE cluster = $1 AND (level = 'fault') = $2 AND id <= (
    SELECT id
    FROM plugin_logs
    WHERE cluster = $1 AND (level = 'fault') = $2
    ORDER BY id DESC
    LIMIT 1 OFFSET $3
)";

/// Returns a page of lines, newest first.
pub(crate) async fn page(
    sql: &mut dyn Transaction,
    cluster: ClusterId,
    page: &Page,
) -> Result<Vec<PluginLogLine>, StoreError> {
    read(
        &sql.rows(PAGE, values![page.before(), page.rows_max, cluster]).await?,
        line,
    )
}

pub(crate) async fn add(
    sql: &mut dyn Transaction,
    cluster: ClusterId,
    lines: &[PluginLogLine],
) -> Result<(), StoreError> {
    for line in lines {
        let values = values![
            cluster,
            line.id,
            line.at,
            line.node,
            line.plugin.as_str(),
            line.version,
            line.level.as_str(),
            line.text.as_str(),
        ];
        sql.change(INSERT, values).await?;
    }
    for (is_fault, kept) in [(false, PRINTED_MAX), (true, FAULTS_MAX)] {
        if lines
            .iter()
            .any(|line| (line.level == PluginLogLine::FAULT) == is_fault)
        {
            sql.change(TRIM, values![cluster, is_fault, kept]).await?;
        }
    }
    Ok(())
}

fn line(row: &Row) -> Result<PluginLogLine, SqlError> {
    Ok(PluginLogLine {
        id: row.get("id")?,
        at: row.get("at")?,
        node: row.get("node")?,
        plugin: row.get("plugin")?,
        version: row.get("version")?,
        level: row.get("level")?,
        text: row.get("line")?,
    })
}
