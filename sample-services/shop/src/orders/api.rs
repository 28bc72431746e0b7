//! The HTTP API of orders. One order is read from its events, and lists from the read models.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::rejection::JsonRejection;
use axum::extract::{FromRef, Path, Query, State};
use axum::routing::get;
use axum::{Json, Router};
use http::StatusCode;
use serde_json::{Value, json};
use uuid::Uuid;

use super::coordinator::{Coordinator, count_open};
use super::events::{self, Stream};
use super::saga::{Basket, Placed};
use crate::broker::outbox::Relay;
use crate::chassis::database::Database;
use crate::chassis::identity::{Identity, IdentityKey, Role};
use crate::chassis::server::Problem;
use crate::chassis::telemetry;

/// Load shedding. In a longer backlog every step would time out, and undoing it adds more work.
const MAX_OPEN_ORDERS: i64 = 200;
const MAX_LINES: usize = 20;
const MAX_QUANTITY: i32 = 99;
const MAX_TEXT_CHARS: usize = 200;
/// Orders in one response of the history.
const PAGE: i64 = 20;

#[derive(Clone, FromRef)]
pub struct Api {
    pub database: Database,
    pub coordinator: Coordinator,
    pub relay: Arc<Relay>,
    pub key: IdentityKey,
}

pub fn routes(api: Api) -> Router {
    Router::new()
        .route("/orders", get(history))
        .route("/orders/{id}", get(show).put(place))
        .route("/sales", get(sales))
        .with_state(api)
}

/// The client chooses the id, so it can repeat a request whose response it never got.
async fn place(
    State(api): State<Api>,
    user: Identity,
    Path(id): Path<Uuid>,
    basket: Result<Json<Basket>, JsonRejection>,
) -> Result<(StatusCode, Json<Value>), Problem> {
    let Json(basket) = basket.map_err(|error| Problem::new(error.status(), error.body_text()))?;
    check(&basket).map_err(|detail| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, detail))?;

    let mut connection = api.database.connection().await?;
    let transaction = connection.begin().await?;
    transaction.lock_order(id).await?;
    match events::load(&transaction, id).await?.map(|stream| stream.order.placed) {
        Some(placed) if placed.customer == user.subject && placed.basket == basket => {}
        Some(_) => return Err(Problem::new(StatusCode::CONFLICT, "another order has this id")),
        None if count_open(&transaction).await? >= MAX_OPEN_ORDERS => {
            return Err(Problem::new(
                StatusCode::TOO_MANY_REQUESTS,
                "too many orders are in progress",
            ));
        }
        None => {
            let placed = Placed { customer: user.subject, basket, trace_id: telemetry::trace_id() };
            api.coordinator.place(&transaction, id, placed).await?;
        }
    }
    transaction.commit().await?;
    api.relay.wake();
    Ok((StatusCode::ACCEPTED, Json(json!({"id": id}))))
}

async fn show(
    State(database): State<Database>,
    user: Identity,
    Path(id): Path<Uuid>,
) -> Result<Json<Value>, Problem> {
    let mut connection = database.connection().await?;
    let stream = events::load(&connection.begin().await?, id).await?;
    let Stream { order, events, .. } = stream
        .filter(|stream| user.is_clerk() || stream.order.placed.customer == user.subject)
        .ok_or(Problem::not_found("order"))?;
    Ok(Json(json!({
        "id": id,
        "customer": order.placed.customer,
        "status": order.state.status(),
        "total_cents": order.total_cents(),
        "trace_id": order.placed.trace_id,
        "events": events,
    })))
}

#[derive(serde::Deserialize)]
struct Cursor {
    /// The last order of the previous page.
    before: Option<Uuid>,
}

async fn history(
    State(database): State<Database>,
    user: Identity,
    Query(Cursor { before }): Query<Cursor>,
) -> Result<Json<Value>, Problem> {
    let sql = "SELECT to_json(h) FROM order_history h
               WHERE ($1 OR customer = $2) AND ($3::uuid IS NULL
                   OR (placed_at, id) < (SELECT placed_at, id FROM order_history WHERE id = $3))
               ORDER BY placed_at DESC, id DESC LIMIT $4";
    let mut orders: Vec<Value> =
        database.query_json(sql, &[&user.is_clerk(), &user.subject, &before, &(PAGE + 1)]).await?;
    let more = orders.len() > PAGE as usize;
    orders.truncate(PAGE as usize);
    Ok(Json(json!({"orders": orders, "more": more})))
}

async fn sales(
    State(database): State<Database>,
    user: Identity,
) -> Result<Json<Vec<Value>>, Problem> {
    user.require(Role::Clerk)?;
    let sql = "SELECT to_json(s) FROM sales s ORDER BY revenue_cents DESC, sku";
    Ok(Json(database.query_json(sql, &[]).await?))
}

fn check(Basket { lines, address, .. }: &Basket) -> Result<(), String> {
    let skus: BTreeSet<_> = lines.iter().map(|line| &line.sku).collect();
    if !(1..=MAX_LINES).contains(&lines.len()) || skus.len() < lines.len() {
        return Err(format!("an order has 1 to {MAX_LINES} lines, each of another product"));
    }
    if lines.iter().any(|line| !(1..=MAX_QUANTITY).contains(&line.quantity)) {
        return Err(format!("a quantity is from 1 to {MAX_QUANTITY}"));
    }
    let is_short_line =
        |text: &String| text.chars().count() <= MAX_TEXT_CHARS && !text.contains(char::is_control);
    if !skus.into_iter().chain([address]).all(is_short_line) {
        return Err(format!(
            "an address or sku is one line of at most {MAX_TEXT_CHARS} characters"
        ));
    }
    Ok(())
}
