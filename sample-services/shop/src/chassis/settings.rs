//! The settings that all subcommands share. Their defaults are those of `specs/shop.yml`.

use std::net::SocketAddr;
use std::path::PathBuf;

use super::{Error, Result};

#[derive(Clone, clap::Args)]
pub struct Settings {
    /// The directory of passwords and keys
    #[arg(long, env = "SHOP_SECRETS", default_value = "/run/secrets")]
    pub secrets: PathBuf,
    /// PostgreSQL, as HOST:PORT
    #[arg(long, env = "SHOP_DATABASE", default_value = "db:5432")]
    pub database: String,
    /// NATS, as HOST:PORT
    #[arg(long, env = "SHOP_BROKER", default_value = "nats:4222")]
    pub broker: String,
    /// How long the broker waits for an acknowledgement before it delivers a message again
    #[arg(long, env = "SHOP_ACK_WAIT_MS", default_value_t = 5000)]
    pub ack_wait_ms: u64,
    /// Where the service's API listens
    #[arg(long, env = "SHOP_LISTEN", default_value = "0.0.0.0:8080")]
    pub listen: SocketAddr,
    /// Where /health and /metrics listen, out of the reach of routes
    #[arg(long, env = "SHOP_ADMIN_LISTEN", default_value = "0.0.0.0:9100")]
    pub admin_listen: SocketAddr,
    /// The release's name in logs and traces
    #[arg(long, env = "SHOP_VERSION", default_value = "dev")]
    pub release: String,
}

impl Settings {
    pub fn secret(&self, name: &str) -> Result<String> {
        let path = self.secrets.join(name);
        let text = std::fs::read_to_string(&path)
            .map_err(Error::setup(format!("the secret {}", path.display())))?;
        Ok(text.trim_end().to_owned())
    }
}
