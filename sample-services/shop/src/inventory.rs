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
        ReserveStock { lines }: ReserveStock,
    ) -> Result<Option<Reply>> {
        let (skus, quantities): (Vec<_>, Vec<_>) =
            lines.iter().map(|line| (line.sku.clone(), line.quantity)).unzip();
        let products = lock_products(transaction, &skus).await?;
        let mut priced = Vec::new();
        for Line { sku, quantity } in lines {
            let Some(Product { price_cents, available, .. }) =
                products.iter().find(|product| product.sku == sku)
            else {
                return Self::refuse(format!("there is no product {sku}"));
            };
            if *available < quantity {
                return Self::refuse(format!("{sku}: {quantity} ordered, {available} in stock"));
            }
            priced.push(PricedLine { sku, quantity, cents: price_cents * i64::from(quantity) });
        }
        let sql = "INSERT INTO reservations SELECT $1, * FROM unnest($2::text[], $3::integer[])";
        transaction.query(sql, &[&order, &skus, &quantities]).await?;
        let sql = "UPDATE products SET available = available - quantity FROM reservations
                   WHERE order_id = $1 AND reservations.sku = products.sku";
        transaction.query(sql, &[&order]).await?;
        Ok(Some(Reply::StockReserved { lines: priced }))
    }

    async fn compensate(transaction: &Transaction<'_>, order: Uuid) -> Result<()> {
        let sql = "DELETE FROM reservations WHERE order_id = $1 RETURNING sku, quantity";
        let released = transaction.query(sql, &[&order]).await?;
        let skus: Vec<String> = released.iter().map(|line| line.get("sku")).collect();
        let quantities: Vec<i32> = released.iter().map(|line| line.get("quantity")).collect();
        lock_products(transaction, &skus).await?;
        let sql = "UPDATE products SET available = available + quantity
                   FROM unnest($1::text[], $2::integer[]) released (sku, quantity)
                   WHERE released.sku = products.sku";
        transaction.query(sql, &[&skus, &quantities]).await.map(drop)
    }
}

/// Always in the same sequence, so that two orders cannot deadlock.
async fn lock_products(transaction: &Transaction<'_>, skus: &[String]) -> Result<Vec<Product>> {
    let sql = "SELECT to_json(p) FROM products p WHERE sku = ANY ($1) ORDER BY sku FOR UPDATE";
    let rows = transaction.query(sql, &[&skus]).await?;
    rows.iter().map(|row| Ok(serde_json::from_value(row.get(0))?)).collect()
}
