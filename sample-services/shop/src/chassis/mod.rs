//! What every service needs, whatever its business: settings, a database, HTTP, telemetry.

pub mod client;
pub mod database;
mod error;
pub mod identity;
pub mod process;
pub mod server;
mod settings;
pub mod telemetry;

pub use error::{Error, Result, causes};
pub use settings::Settings;
