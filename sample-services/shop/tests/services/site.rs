//! A running shop, and what tests do with it: order, wait, and look into its databases.

use std::fmt::Debug;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::{Args as _, FromArgMatches as _};
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};
use shop::chassis::database::Database;
use shop::chassis::identity::{Identity, IdentityKey, Role};
use shop::chassis::{Settings, client};
use uuid::Uuid;

use crate::processes::{Processes, are_installed, run};

pub const SERVICES: [&str; 4] = ["orders", "inventory", "payments", "invoices"];
pub const COMPLETED: &str = "stock_reserved payment_taken invoice_issued";
pub const DECLINED: &str = "stock_reserved refused compensated";
/// Only reached by a test that fails.
const DEADLINE: Duration = Duration::from_secs(90);

pub struct Site {
    pub processes: Processes,
    pub settings: Settings,
    pub http: reqwest::Client,
    databases: Vec<(&'static str, Database)>,
}

pub fn basket(sku: &str, quantity: i32, card: &str) -> Value {
    json!({"lines": [{"sku": sku, "quantity": quantity}], "card": card})
}

pub async fn eventually<T>(attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
    let began = Instant::now();
    loop {
        match attempt().await {
            Err(_) if began.elapsed() < DEADLINE => {
                tokio::time::sleep(Duration::from_millis(100)).await
            }
            outcome => return outcome,
        }
    }
}

pub async fn becomes<T: PartialEq<W> + Debug, W: Debug>(
    wanted: W,
    read: impl AsyncFn() -> Result<T>,
) -> Result<()> {
    eventually(async || {
        let found = read().await?;
        ensure!(found == wanted, "{found:?}, expected {wanted:?}");
        Ok(())
    })
    .await
}

impl Site {
    /// `None` if the test has to be skipped.
    pub async fn up(services: &[&'static str]) -> Result<Option<Self>> {
        if !are_installed(&["initdb", "nats-server", "openssl"]) {
            return Ok(None);
        }
        let processes = Processes::new()?;
        let defaults =
            Settings::augment_args(clap::Command::new("shop")).get_matches_from(["shop"]);
        let settings = Settings {
            secrets: processes.path(""),
            database: processes.address("db"),
            broker: processes.address("nats"),
            ..Settings::from_arg_matches(&defaults)?
        };
        let databases = SERVICES
            .into_iter()
            .map(|name| Ok((name, Database::new(&settings, name)?)))
            .collect::<Result<_>>()?;
        let mut site = Self { processes, settings, databases, http: client::new(DEADLINE)? };
        site.start(&["db", "nats"])?;
        eventually(async || site.tool("migrate")).await?;
        site.start(services)?;
        Ok(Some(site))
    }

    pub fn start(&mut self, names: &[&'static str]) -> Result<()> {
        names.iter().try_for_each(|name| self.processes.start(name))
    }

    pub fn kill(&mut self, names: &[&str]) -> Result<()> {
        names.iter().try_for_each(|name| self.processes.kill(name))
    }

    pub fn tool(&self, line: &str) -> Result<String> {
        run(self.processes.shop().args(line.split(' ')))
    }

    pub fn database(&self, service: &str) -> &Database {
        &self.databases.iter().find(|(name, _)| *name == service).expect("a service").1
    }

    pub async fn execute(&self, service: &str, sql: &str) -> Result<()> {
        Ok(self.database(service).connection().await?.0.batch_execute(sql).await?)
    }

    pub async fn count(&self, service: &str, rows: &str) -> Result<i64> {
        Ok(self.database(service).query(&format!("SELECT count(*) FROM {rows}"), &[]).await?[0]
            .get(0))
    }

    /// A request to the order service, as the gateway would make it.
    pub fn request(&self, method: Method, path: &str) -> Result<RequestBuilder> {
        let user = Identity { subject: "ann".to_owned(), roles: vec![Role::Customer, Role::Clerk] };
        let token = IdentityKey::new(&self.settings.secret("identity_key")?).sign(user);
        Ok(self.http.request(method, self.processes.url("orders") + path).bearer_auth(token))
    }

    pub async fn get(&self, path: &str) -> Result<Value> {
        Ok(client::json(self.request(Method::GET, path)?).await?)
    }

    pub async fn place_as(&self, id: Uuid, basket: &Value) -> Result<Uuid> {
        let request = || self.request(Method::PUT, &format!("/orders/{id}"));
        becomes(202, async || Ok(request()?.json(basket).send().await?.status())).await?;
        Ok(id)
    }

    pub async fn place(&self, basket: &Value) -> Result<Uuid> {
        self.place_as(Uuid::new_v4(), basket).await
    }

    /// Waits until the order has exactly these events after `placed`.
    pub async fn wait_for(&self, id: Uuid, events: &str) -> Result<()> {
        becomes(events, async || {
            let order = self.get(&format!("/orders/{id}")).await?;
            let events = order["events"].as_array().context("no events")?.iter().skip(1);
            Ok(events.filter_map(|event| event["type"].as_str()).collect::<Vec<_>>().join(" "))
        })
        .await
    }

    pub async fn expire_deadlines(&self) -> Result<()> {
        self.execute("orders", "UPDATE deadlines SET due_at = now()").await
    }
}
