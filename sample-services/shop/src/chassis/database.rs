//! A service's own PostgreSQL database: a bounded pool, timeouts, and a span for each statement.

use std::time::Duration;

use deadpool::managed::{self, Metrics, Object, Pool, PoolError, RecycleError, RecycleResult};
use deadpool_postgres::ClientWrapper;
use serde::de::DeserializeOwned;
use tokio_postgres::types::ToSql;
use tokio_postgres::{Config, NoTls, Row};
use tracing::{Instrument as _, Span};
use uuid::Uuid;

use super::{Error, Result, Settings};

/// More than the consumer and the background loops can hold, so that requests still get one.
const POOL_SIZE: usize = 12;
/// For a new connection, a free one, or a sign of life from the server's host.
const TIMEOUT: Duration = Duration::from_secs(5);
/// A client whose host has died must not keep its locks or its connection.
const SESSION_OPTIONS: &str = "-c idle_in_transaction_session_timeout=10s -c statement_timeout=30s \
    -c tcp_keepalives_idle=10 -c tcp_keepalives_interval=5 -c tcp_keepalives_count=2";

pub type Parameters<'a> = &'a [&'a (dyn ToSql + Sync)];

#[derive(Clone)]
pub struct Database(Pool<Connector>);

pub struct Connection(pub Object<Connector>);

/// Rolled back when it is dropped.
pub struct Transaction<'a>(deadpool_postgres::Transaction<'a>);

impl Database {
    /// The database, its role and its secret are named after `service`. Connects on first use.
    pub fn new(settings: &Settings, service: &str) -> Result<Self> {
        let mut config = Config::new();
        config
            .dbname(service)
            .user(service)
            .password(settings.secret(&format!("db_{service}"))?)
            .options(SESSION_OPTIONS)
            .tcp_user_timeout(TIMEOUT)
            .keepalives_idle(TIMEOUT)
            .keepalives_interval(Duration::from_secs(1));
        let pool = Pool::builder(Connector { address: settings.database.clone(), config })
            .max_size(POOL_SIZE)
            .runtime(deadpool::Runtime::Tokio1)
            .wait_timeout(Some(TIMEOUT))
            .create_timeout(Some(TIMEOUT));
        pool.build().map(Self).map_err(Error::setup("a connection pool"))
    }

    pub async fn connection(&self) -> Result<Connection> {
        self.0.get().await.map(Connection).map_err(|error| match error {
            // The pool's own message would only repeat it.
            PoolError::Backend(error) => Error::Unavailable("the database", error.into()),
            other => Error::Unavailable("the database", other.into()),
        })
    }

    pub async fn query(&self, sql: &str, parameters: Parameters<'_>) -> Result<Vec<Row>> {
        let Connection(client) = self.connection().await?;
        let query = async { client.query(&client.prepare_cached(sql).await?, parameters).await };
        Ok(query.instrument(span(sql)).await?)
    }

    /// For a query of one JSON column.
    pub async fn query_json<T: DeserializeOwned>(
        &self,
        sql: &str,
        parameters: Parameters<'_>,
    ) -> Result<Vec<T>> {
        self.query(sql, parameters)
            .await?
            .iter()
            .map(|row| Ok(serde_json::from_value(row.get(0))?))
            .collect()
    }
}

impl Connection {
    pub async fn begin(&mut self) -> Result<Transaction<'_>> {
        Ok(Transaction(self.0.transaction().await?))
    }
}

impl Transaction<'_> {
    pub async fn query(&self, sql: &str, parameters: Parameters<'_>) -> Result<Vec<Row>> {
        let query = async { self.0.query(&self.0.prepare_cached(sql).await?, parameters).await };
        Ok(query.instrument(span(sql)).await?)
    }

    /// Makes replicas take turns with an order, also with one that has no row yet.
    pub async fn lock_order(&self, order: Uuid) -> Result<()> {
        self.query("SELECT pg_advisory_xact_lock(uuid_hash_extended($1, 0))", &[&order]).await?;
        Ok(())
    }

    pub async fn commit(self) -> Result<()> {
        Ok(self.0.commit().instrument(span("COMMIT")).await?)
    }
}

/// Only within a trace, or every poll of a background loop would start one.
fn span(sql: &str) -> Span {
    if Span::current().is_none() {
        return Span::none();
    }
    let words: Vec<_> = sql.split_whitespace().collect();
    let table = words.iter().skip_while(|word| !["FROM", "INTO", "UPDATE"].contains(word)).nth(1);
    let name: Vec<_> = words.first().into_iter().chain(table).copied().collect();
    tracing::info_span!(
        "statement",
        otel.name = name.join(" "),
        otel.kind = "client",
        db.system.name = "postgresql",
        db.query.text = words.join(" "),
    )
}

/// Resolves the server's name itself, which the driver would leave to the C library.
pub struct Connector {
    address: String,
    config: Config,
}

impl managed::Manager for Connector {
    type Type = ClientWrapper;
    type Error = std::io::Error;

    async fn create(&self) -> std::io::Result<ClientWrapper> {
        let mut config = self.config.clone();
        for address in transport::resolve::addresses(&self.address).await? {
            config.hostaddr(address.ip()).port(address.port());
        }
        let (client, connection) = config.connect(NoTls).await.map_err(std::io::Error::other)?;
        // The client's next statement reports a lost connection.
        Ok(ClientWrapper::new(client, tokio::spawn(async { drop(connection.await) })))
    }

    async fn recycle(&self, client: &mut ClientWrapper, _: &Metrics) -> RecycleResult<Self::Error> {
        if client.is_closed() { Err(RecycleError::message("closed")) } else { Ok(()) }
    }
}
