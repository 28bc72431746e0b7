//! The cached catalogue, in both versions of the API.
//!
//! An old copy is served while one request fetches the next, and while the inventory is down.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::header;
use serde_json::json;
use tokio::sync::{Mutex, watch};
use tracing::Instrument as _;

use super::upstream::Upstream;
use crate::chassis::server::Problem;
use crate::messages::Product;

/// The stock on show may be this old. The saga checks the real one.
const FRESH: Duration = Duration::from_secs(2);
/// After this, no catalogue is better than an old one.
const USABLE: Duration = Duration::from_secs(600);

pub struct Cache {
    inventory: Arc<Upstream>,
    latest: watch::Sender<Option<Entry>>,
    refreshing: Arc<Mutex<()>>,
}

#[derive(Clone)]
struct Entry {
    products: Arc<[Product]>,
    fetched: Instant,
}

/// A bare list, with prices in cents.
pub async fn v1(State(cache): State<Arc<Cache>>) -> Result<impl IntoResponse, Problem> {
    let entry = cache.get().await?;
    let successor = [(header::LINK, "</api/v2/products>; rel=\"successor-version\"")];
    Ok((successor, entry.respond(&entry.products)))
}

/// Prices name their currency. The gateway translates, so the inventory serves one form only.
pub async fn v2(State(cache): State<Arc<Cache>>) -> Result<Response, Problem> {
    let entry = cache.get().await?;
    let products = entry.products.iter().map(|Product { sku, name, price_cents, available }| {
        let price = json!({"cents": price_cents, "currency": "EUR"});
        json!({"sku": sku, "name": name, "price": price, "available": available})
    });
    Ok(entry.respond(json!({"products": products.collect::<Vec<_>>()})))
}

impl Cache {
    pub fn new(inventory: Arc<Upstream>) -> Arc<Self> {
        Arc::new(Self { inventory, latest: watch::Sender::new(None), refreshing: Arc::default() })
    }

    async fn get(self: Arc<Self>) -> Result<Entry, Problem> {
        let usable = self.latest.borrow().clone().filter(|entry| entry.fetched.elapsed() < USABLE);
        let Some(entry) = usable else { return self.fetch().await };
        if entry.fetched.elapsed() > FRESH
            && let Ok(turn) = Arc::clone(&self.refreshing).try_lock_owned()
        {
            let refresh = async move {
                // After a failure the next request tries again, as far as the breaker lets it.
                let _ = self.fetch().await;
                drop(turn);
            };
            tokio::spawn(refresh.in_current_span());
        }
        Ok(entry)
    }

    async fn fetch(&self) -> Result<Entry, Problem> {
        let entry =
            Entry { products: self.inventory.get("/products").await?, fetched: Instant::now() };
        self.latest.send_replace(Some(entry.clone()));
        Ok(entry)
    }
}

impl Entry {
    fn respond(&self, body: impl serde::Serialize) -> Response {
        let headers = [
            (header::AGE, self.fetched.elapsed().as_secs().to_string()),
            (header::CACHE_CONTROL, format!("public, max-age={}", FRESH.as_secs())),
        ];
        (headers, Json(body)).into_response()
    }
}
