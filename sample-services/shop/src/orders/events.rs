//! The event store. An order has no row of its own: it is replayed from its events.

use jiff::Timestamp;
use serde::Serialize;
use uuid::Uuid;

use super::saga::{Event, Order};
use crate::chassis::database::Transaction;
use crate::chassis::{Error, Result};

/// Orders in memory at a time, when all are read.
const PAGE: i64 = 200;

#[derive(Serialize)]
pub struct Recorded {
    pub at: Timestamp,
    #[serde(flatten)]
    pub event: Event,
}

/// An order's events, at least one, and what they add up to.
pub struct Stream {
    pub id: Uuid,
    pub events: Vec<Recorded>,
    pub order: Order,
}

pub async fn append(transaction: &Transaction<'_>, order: Uuid, event: &Event) -> Result<()> {
    let event = serde_json::to_value(event)?;
    let sql = "INSERT INTO events (order_id, version, event)
               SELECT $1, count(*) + 1, $2 FROM events WHERE order_id = $1";
    transaction.query(sql, &[&order, &event]).await?;
    transaction.query("INSERT INTO projection_queue (order_id) VALUES ($1)", &[&order]).await?;
    let (kind, step) = (event["type"].as_str(), event["step"].as_str());
    tracing::info!(%order, event = kind, step, "event recorded");
    Ok(())
}

pub async fn load(transaction: &Transaction<'_>, order: Uuid) -> Result<Option<Stream>> {
    Ok(load_many(transaction, &[order]).await?.pop())
}

pub async fn load_many(transaction: &Transaction<'_>, orders: &[Uuid]) -> Result<Vec<Stream>> {
    let sql = "SELECT order_id, at, event FROM events WHERE order_id = ANY ($1)
               ORDER BY order_id, version";
    let mut streams = Vec::new();
    for row in transaction.query(sql, &[&orders]).await? {
        let (id, event) = (row.get("order_id"), serde_json::from_value(row.get("event"))?);
        if let Event::Placed(placed) = &event {
            streams.push(Stream { id, events: Vec::new(), order: Order::new(placed.clone()) });
        }
        let stream =
            streams.last_mut().filter(|last| last.id == id).ok_or(Error::UnknownOrder(id))?;
        stream.order.apply(&event);
        stream.events.push(Recorded { at: row.get("at"), event });
    }
    Ok(streams)
}

/// Reads all orders, a page at a time.
#[derive(Default)]
pub struct Pages {
    last: Option<Uuid>,
}

impl Pages {
    pub async fn next(&mut self, transaction: &Transaction<'_>) -> Result<Option<Vec<Stream>>> {
        let sql =
            "SELECT order_id FROM events WHERE version = 1 AND ($1::uuid IS NULL OR order_id > $1)
                   ORDER BY order_id LIMIT $2";
        let rows = transaction.query(sql, &[&self.last, &PAGE]).await?;
        let orders: Vec<Uuid> = rows.iter().map(|row| row.get(0)).collect();
        let Some(last) = orders.last() else { return Ok(None) };
        self.last = Some(*last);
        load_many(transaction, &orders).await.map(Some)
    }
}
