//! The smoke test after a deploy: one order through every service, and one back again.

use anyhow::{Result, ensure};
use reqwest::{Method, Url};
use serde_json::{Value, json};
use uuid::Uuid;

use super::robot::{Robot, persist};
use crate::chassis::{Settings, client};
use crate::messages::Card;

#[derive(clap::Args)]
pub struct Options {
    /// Where the shop is
    #[arg(required = true)]
    urls: Vec<Url>,
}

pub async fn run(settings: &Settings, options: Options) -> Result<()> {
    let robot = Robot::log_in(settings, options.urls).await?;
    for (card, expected) in [(Card::Approved, "completed"), (Card::Declined, "cancelled")] {
        let id = Uuid::new_v4();
        let path = format!("/api/v1/orders/{id}");
        let basket = json!({"lines": [{"sku": "filters", "quantity": 1}], "card": card});
        let trace = persist(async || {
            robot.request(Method::PUT, &path).json(&basket).send().await?.error_for_status()?;
            let order: Value = client::json(robot.request(Method::GET, &path)).await?;
            let [status, trace] =
                ["status", "trace_id"].map(|key| order[key].as_str().unwrap_or_default());
            ensure!(status == expected, "order {id} is {status}, not {expected}; trace {trace}");
            Ok(trace.to_owned())
        });
        let trace = trace.await?;
        println!("order {id} {expected}; trace {trace}");
    }
    Ok(())
}
