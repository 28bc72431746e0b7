//! Visitors who browse and order at a steady rate, however slowly the shop answers.
//!
//! Each request is printed as a [`Sample`], for the audit and the report.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use reqwest::{Method, RequestBuilder, Url};
use serde::{Deserialize, Serialize};
use tokio_util::task::TaskTracker;
use uuid::Uuid;

use super::robot::Robot;
use crate::chassis::Settings;
use crate::chassis::process::RETRY;
use crate::messages::{Card, Line};
use crate::orders::saga::Basket;

/// With the robot's timeout and the rate, this bounds the visits in progress.
const ATTEMPTS: usize = 3;
const SKUS: [&str; 5] = ["beans", "filters", "grinder", "kettle", "machine"];

#[derive(clap::Args)]
pub struct Options {
    /// For how long; less than the hour that a login lasts
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..=3000))]
    seconds: u32,
    /// Visits a second
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100))]
    rate: u32,
    /// Only one in so many visitors orders; the others look at their earlier orders
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    order_every: u32,
    /// Chooses the baskets
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Where the shop is
    #[arg(required = true)]
    urls: Vec<Url>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Target {
    Catalogue,
    Product,
    History,
    Order { id: Uuid },
}

#[derive(Serialize, Deserialize)]
pub struct Sample {
    #[serde(flatten)]
    pub target: Target,
    /// When it was sent, since 1970.
    pub at_ms: i64,
    pub took_ms: u64,
    /// `None` if there was no response.
    pub status: Option<u16>,
}

impl Sample {
    pub fn succeeded(&self) -> bool {
        matches!(self.status, Some(200..300))
    }
}

pub async fn run(settings: &Settings, options: Options) -> Result<()> {
    let robot = Arc::new(Robot::log_in(settings, options.urls).await?);
    let mut random = Xoshiro256PlusPlus::seed_from_u64(options.seed);
    let mut arrivals = tokio::time::interval(Duration::from_secs(1) / options.rate);
    let visits = TaskTracker::new();
    for number in 0..options.seconds * options.rate {
        arrivals.tick().await;
        let basket = number.is_multiple_of(options.order_every).then(|| basket(&mut random));
        visits.spawn(visit(Arc::clone(&robot), basket));
    }
    visits.close();
    visits.wait().await;
    Ok(())
}

/// Reads a file with one JSON value on each line.
pub fn read_lines<T: serde::de::DeserializeOwned>(path: &std::path::Path) -> Result<Vec<T>> {
    let text = std::fs::read_to_string(path).with_context(|| format!("read {}", path.display()))?;
    Ok(text.lines().map(serde_json::from_str).collect::<Result<_, _>>()?)
}

/// Most succeed, and some fail at each step of the saga.
fn basket(random: &mut Xoshiro256PlusPlus) -> Basket {
    let count = random.random_range(1..=3);
    let line = |sku: &str, quantity| Line { sku: sku.to_owned(), quantity };
    let lines =
        SKUS.sample(random, count).map(|sku| line(sku, random.random_range(1..=3))).collect();
    let mut basket = Basket { lines, card: Card::Approved, address: "1 Test Street".to_owned() };
    match random.random_range(0..100) {
        0..5 => basket.lines.push(line("mug", 99)),
        5..15 => basket.card = Card::Declined,
        15..18 => basket.card = Card::NoAnswer,
        18..28 => basket.address.clear(),
        _ => {}
    }
    basket
}

async fn visit(robot: Arc<Robot>, basket: Option<Basket>) {
    measure(Target::Catalogue, robot.request(Method::GET, "/api/v2/products")).await;
    measure(Target::Product, robot.request(Method::GET, "/api/v1/products/beans")).await;
    let Some(basket) = basket else {
        measure(Target::History, robot.request(Method::GET, "/api/v1/orders")).await;
        return;
    };

    // Not from the seed, or a second run would only repeat the orders of the first.
    let id = Uuid::new_v4();
    let mut backoff = RETRY;
    for _ in 0..ATTEMPTS {
        let request = robot.request(Method::PUT, &format!("/api/v1/orders/{id}")).json(&basket);
        if measure(Target::Order { id }, request).await.succeeded() {
            break;
        }
        backoff.pause().await;
    }
}

async fn measure(target: Target, request: RequestBuilder) -> Sample {
    let (at_ms, began) = (jiff::Timestamp::now().as_millisecond(), Instant::now());
    let status = request.send().await.ok().map(|response| response.status().as_u16());
    let sample = Sample { target, at_ms, took_ms: began.elapsed().as_millis() as u64, status };
    println!("{}", serde_json::json!(sample));
    sample
}
