//! The order service: takes orders, runs their sagas, and keeps the read models.
//!
//! `saga` decides, `coordinator` carries that out, `events` stores it, `read_models` summarises it.

mod api;
mod coordinator;
pub mod events;
pub mod read_models;
pub mod saga;

use std::time::Duration;

use crate::broker;
use crate::chassis::Result;
use crate::chassis::database::Database;
use crate::chassis::identity::IdentityKey;
use crate::chassis::process::Process;
use crate::chassis::server::Clients;

#[derive(clap::Args)]
pub struct Options {
    /// How long the saga waits for a step before it undoes the order
    #[arg(long, env = "SHOP_STEP_TIMEOUT_S", default_value_t = 15)]
    step_timeout_s: u64,
}

pub fn start(process: &mut Process, options: &Options) -> Result<()> {
    let database = Database::new(&process.settings, process.service)?;
    let key = IdentityKey::new(&process.settings.secret("identity_key")?);
    let coordinator =
        coordinator::Coordinator { step_timeout: Duration::from_secs(options.step_timeout_s) };
    let relay = broker::start(process, database.clone(), coordinator)?;
    coordinator.watch_deadlines(process, database.clone());
    read_models::start(process, database.clone());
    process
        .serve_api(api::routes(api::Api { database, coordinator, relay, key }), Clients::Services)
}
