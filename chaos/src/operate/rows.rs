//! Writes and reads the application's table.

use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use rusqlite::Connection;

use super::model::Rows;

/// How long to wait for a lock.
const BUSY_TIMEOUT: Duration = Duration::from_secs(30);

/// Each row fills most of a page, so that a lost page is a lost row.
const INSERT: &str = "INSERT INTO rows VALUES (?1, randomblob(3000))";

/// Commits `row`, and first creates the database if it is missing.
pub(super) fn write(database: &Path, row: u32) -> anyhow::Result<()> {
    let write = || {
        let connection = open(database)?;
        connection.execute_batch(
            "PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS rows (number INTEGER PRIMARY KEY, filling BLOB)",
        )?;
        connection.execute(INSERT, [row]).map(drop)
    };
    write().with_context(|| format!("cannot write to {}", database.display()))
}

/// The rows of `database`. A missing file has none.
pub(super) fn read(database: &Path) -> anyhow::Result<Rows> {
    if !database.exists() {
        return Ok(Rows::new());
    }
    let read = || -> rusqlite::Result<Rows> {
        let connection = open(database)?;
        if !connection.table_exists(None, "rows")? {
            return Ok(Rows::new());
        }
        connection.prepare("SELECT number FROM rows ORDER BY number")?.query_map([], |row| row.get(0))?.collect()
    };
    read().with_context(|| format!("cannot read {}", database.display()))
}

fn open(database: &Path) -> rusqlite::Result<Connection> {
    let connection = Connection::open(database)?;
    connection.busy_timeout(BUSY_TIMEOUT)?;
    Ok(connection)
}
