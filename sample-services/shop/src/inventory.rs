//! The inventory service: the catalogue over HTTP, and reservations of stock for the saga.

use axum::extract::{Path, State};
use axum::routing::get;
use axum::{Json, Router};
use uuid::Uuid;

use crate::broker;
use crate::chassis::Result;
use crate::chassis::database::{Database, Transaction};
use crate::chassis::process::Process;
use crate::chassis::server::{Clients, Problem};
use crate::messages::{Line, PricedLine, Product, Reply, ReserveStock, Step};
use crate::participant::Participant;

pub fn start(process: &mut Process) -> Result<()> {
    let database = Database::new(&process.settings, process.service)?;
    broker::start(process, database.clone(), Inventory)?;
    let routes =
        Router::new().route("/products", get(products)).route("/products/{sku}", get(product));
    process.serve_api(routes.with_state(database), Clients::Services)
}

async fn products(State(database): State<Database>) -> Result<Json<Vec<Product>>, Problem> {
    Ok(Json(database.query_json("SELECT to_json(p) FROM products p ORDER BY sku", &[]).await?))
}

async fn product(
    State(database): State<Database>,
    Path(sku): Path<String>,
) -> Result<Json<Product>, Problem> {
    // PostgreSQL refuses a NUL in text.
    if sku.contains('\0') {
        return Err(Problem::not_found("product"));
    }
    let sql = "SELECT to_json(p) FROM products p WHERE sku = $1";
    database.query_json(sql, &[&sku]).await?.pop().map(Json).ok_or(Problem::not_found("product"))
}

struct Inventory;

impl Participant for Inventory {
    const STEP: Step = Step::Stock;
    type Request = ReserveStock;

    async fn perform(
        transaction: &Transaction<'_>,
        order: Uuid,
        ReserveStock { mut lines }: ReserveStock,
    ) -> Result<Option<Reply>> {
        // Products are always locked in this order, so two orders cannot deadlock.
        lines.sort_by(|a, b| a.sku.cmp(&b.sku));
        let mut priced = Vec::new();
        for Line { sku, quantity } in lines {
            let sql = "SELECT price_cents, available FROM products WHERE sku = $1 FOR UPDATE";
            let Some(product) = transaction.query(sql, &[&sku]).await?.pop() else {
                return Self::refuse(format!("there is no product {sku}"));
            };
            let (price_cents, available): (i64, i32) = (product.get(0), product.get(1));
            if available < quantity {
                return Self::refuse(format!("{sku}: {quantity} ordered, {available} in stock"));
            }
            priced.push(PricedLine { sku, quantity, cents: price_cents * i64::from(quantity) });
        }
        for PricedLine { sku, quantity, .. } in &priced {
            let sql = "INSERT INTO reservations VALUES ($1, $2, $3)";
            transaction.query(sql, &[&order, sku, quantity]).await?;
            add_stock(transaction, sku, -quantity).await?;
        }
        Ok(Some(Reply::StockReserved { lines: priced }))
    }

    async fn compensate(transaction: &Transaction<'_>, order: Uuid) -> Result<()> {
        let sql = "DELETE FROM reservations WHERE order_id = $1 RETURNING sku, quantity";
        let mut released = transaction.query(sql, &[&order]).await?;
        released.sort_by_key(|line| line.get::<_, String>("sku"));
        for line in released {
            add_stock(transaction, line.get("sku"), line.get("quantity")).await?;
        }
        Ok(())
    }
}

async fn add_stock(transaction: &Transaction<'_>, sku: &str, quantity: i32) -> Result<()> {
    let sql = "UPDATE products SET available = available + $2 WHERE sku = $1";
    transaction.query(sql, &[&sku, &quantity]).await.map(drop)
}
