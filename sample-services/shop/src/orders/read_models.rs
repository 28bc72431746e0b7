//! Order history and sales: tables for reading, which follow the events and can be rebuilt from them.

use std::fmt;
use std::time::Duration;

use tokio_postgres::types::Json;

use super::events::{self, Pages, Stream};
use super::saga::State;
use crate::chassis::database::{Database, Transaction};
use crate::chassis::process::Process;
use crate::chassis::{Result, Settings};

/// By how much the read models lag behind the events.
const POLL: Duration = Duration::from_millis(300);
/// Admits one writer. Unlike an advisory lock, it can be taken before a transaction has a snapshot.
const LOCK: &str = "LOCK TABLE projection_lock";

pub struct Rebuilt {
    orders: usize,
    differs: bool,
}

impl fmt::Display for Rebuilt {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let relation = if self.differs { "differ from" } else { "equal" };
        write!(out, "replayed {} orders; the new read models {relation} the old ones", self.orders)
    }
}

pub(super) fn start(process: &mut Process, database: Database) {
    process.repeat("projection", POLL, database, catch_up);
}

/// One transaction: readers see the old tables until it commits, and new events wait in the queue.
pub async fn rebuild(settings: &Settings) -> Result<Rebuilt> {
    let mut connection = Database::new(settings, "orders")?.connection().await?;
    let transaction = connection.begin().await?;
    transaction.query("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", &[]).await?;
    // Before the first query, which fixes the snapshot.
    transaction.query(LOCK, &[]).await?;
    // Old and new are comparable only if they have seen the same events.
    while project_queued(&transaction).await? > 0 {}
    let before = checksum(&transaction).await?;

    // TRUNCATE would block the readers.
    transaction.query("DELETE FROM order_history", &[]).await?;
    transaction.query("DELETE FROM sales", &[]).await?;
    let (mut pages, mut orders) = (Pages::default(), 0);
    while let Some(page) = pages.next(&transaction).await? {
        orders += page.len();
        for stream in &page {
            project(&transaction, stream).await?;
        }
    }
    let differs = checksum(&transaction).await? != before;
    transaction.commit().await?;
    Ok(Rebuilt { orders, differs })
}

async fn catch_up(database: Database) -> Result<()> {
    if database.query("SELECT 1 FROM projection_queue LIMIT 1", &[]).await?.is_empty() {
        return Ok(());
    }
    let mut connection = database.connection().await?;
    let transaction = connection.begin().await?;
    transaction.query(LOCK, &[]).await?;
    project_queued(&transaction).await?;
    transaction.commit().await
}

async fn project_queued(transaction: &Transaction<'_>) -> Result<usize> {
    let sql = "DELETE FROM projection_queue WHERE position IN (
                   SELECT position FROM projection_queue ORDER BY position LIMIT 1000)
               RETURNING order_id";
    let orders: Vec<_> = transaction.query(sql, &[]).await?.iter().map(|row| row.get(0)).collect();
    for stream in events::load_many(transaction, &orders).await? {
        project(transaction, &stream).await?;
    }
    Ok(orders.len())
}

/// May be repeated: a completed order's row never changes again, so its sale is counted once.
async fn project(
    transaction: &Transaction<'_>,
    Stream { id, events, order }: &Stream,
) -> Result<()> {
    let sql = "INSERT INTO order_history VALUES ($1, $2, $3, $4, $5, $6)
               ON CONFLICT (id) DO UPDATE SET status = $4, total_cents = $6
               WHERE order_history.status <> 'completed' RETURNING 1";
    let (customer, lines) = (&order.placed.customer, Json(&order.placed.basket.lines));
    let (status, total) = (order.state.status(), order.total_cents());
    let changed =
        transaction.query(sql, &[id, customer, &events[0].at, &status, &lines, &total]).await?;
    if order.state == State::Completed && !changed.is_empty() {
        let sql = "INSERT INTO sales VALUES ($1, $2, $3) ON CONFLICT (sku)
                   DO UPDATE SET units = sales.units + $2, revenue_cents = sales.revenue_cents + $3";
        for line in &order.priced {
            transaction.query(sql, &[&line.sku, &i64::from(line.quantity), &line.cents]).await?;
        }
    }
    Ok(())
}

async fn checksum(transaction: &Transaction<'_>) -> Result<Option<String>> {
    let sql = "SELECT sum(hashtextextended(line, 0))::text FROM (
                   SELECT h::text FROM order_history h UNION ALL SELECT s::text FROM sales s) t (line)";
    Ok(transaction.query(sql, &[]).await?[0].get(0))
}
