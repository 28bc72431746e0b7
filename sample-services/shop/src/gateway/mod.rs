//! The API gateway: the only service that browsers reach. Its routes say who may ask whom.
//!
//! `login` and `provider` do OpenID Connect, `admission` checks each request, `upstream` calls the
//! services, and `catalogue` caches.

mod admission;
mod catalogue;
mod login;
mod provider;
mod upstream;

use std::num::NonZeroU32;
use std::sync::Arc;

use axum::Router;
use axum::middleware::{from_fn_with_state, map_request_with_state};
use axum::routing::{get, put};
use reqwest::Url;
use sample_services::pages;

use self::admission::Admission;
use self::provider::Provider;
use self::upstream::{Upstream, forward};
use crate::chassis::Result;
use crate::chassis::identity::{IdentityKey, Role};
use crate::chassis::process::Process;
use crate::chassis::server::Clients;

const PAGE: pages::Files = include!(concat!(env!("OUT_DIR"), "/page.rs"));

#[derive(clap::Args)]
pub struct Options {
    /// Where browsers reach the shop
    #[arg(long, env = "SHOP_URL")]
    url: Url,
    /// The OpenID Connect provider, as its tokens name it
    #[arg(long, env = "SHOP_ISSUER")]
    issuer: String,
    /// Where the gateway reaches the provider [default: the issuer]
    #[arg(long, env = "SHOP_ISSUER_INTERNAL")]
    issuer_internal: Option<String>,
    /// The order service
    #[arg(long, env = "SHOP_ORDERS")]
    orders: Url,
    /// The inventory service
    #[arg(long, env = "SHOP_INVENTORY")]
    inventory: Url,
    /// The trace service
    #[arg(long, env = "SHOP_TRACES")]
    traces: Url,
    /// Requests a second of one user, or of one address without a login, to each replica
    #[arg(long, env = "SHOP_RATE_LIMIT", default_value = "20")]
    rate_limit: NonZeroU32,
}

pub fn start(process: &mut Process, options: Options) -> Result<()> {
    let key = IdentityKey::new(&process.settings.secret("identity_key")?);
    let orders = Upstream::new("the order service", options.orders, &key)?;
    let inventory = Upstream::new("the inventory", options.inventory, &key)?;
    let traces = Upstream::new("the trace service", options.traces, &key)?;
    let provider = Provider::start(process, options.issuer, options.issuer_internal)?;
    let admission = Admission::start(process, Arc::clone(&provider), options.rate_limit);
    let catalogue = catalogue::Cache::new(Arc::clone(&inventory));

    let needs = |role| map_request_with_state(role, admission::require);
    let (any_user, customer, clerk) = (None, Some(Role::Customer), Some(Role::Clerk));
    let v1 = Router::new()
        .route("/products", get(catalogue::v1).with_state(Arc::clone(&catalogue)))
        .route("/products/{sku}", get(forward).with_state(inventory))
        .route("/orders", get(forward).route_layer(needs(any_user)))
        .route("/orders/{id}", get(forward).route_layer(needs(any_user)))
        .route("/orders/{id}", put(forward).route_layer(needs(customer)))
        .route("/sales", get(forward).route_layer(needs(clerk)))
        .with_state(orders)
        .route("/traces/{id}", get(forward).route_layer(needs(any_user)))
        .route("/traces/{id}/logs", get(forward).route_layer(needs(any_user)))
        .with_state(traces);
    let v2 = Router::new().route("/products", get(catalogue::v2)).with_state(catalogue);

    let routes = Router::new()
        .nest("/api/v1", v1)
        .nest("/api/v2", v2)
        .nest("/auth", login::routes(provider, &options.url))
        .route_layer(from_fn_with_state(admission, admission::admit));
    process.serve_api(pages::serve(routes, PAGE), Clients::Public)
}
