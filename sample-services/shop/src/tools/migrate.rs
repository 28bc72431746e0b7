//! Gives each service a database that only its own role can open, and brings the schemas up to date.
//!
//! The old version serves until this has completed, so a migration must keep it working.

use anyhow::{Context as _, Result};
use refinery::Runner;

use crate::chassis::Settings;
use crate::chassis::database::Database;

/// The migrations of a directory. Each has its own history, so databases can share some.
macro_rules! migrations {
    ($directory:tt) => {{
        refinery::embed_migrations!($directory);
        let mut runner = migrations::runner();
        runner.set_migration_table_name($directory.replace('/', "_"));
        // An earlier release may be deployed again on a later schema.
        runner.set_abort_missing(false)
    }};
}

pub async fn run(settings: &Settings) -> Result<()> {
    let (outbox, inbox) = (migrations!("migrations/outbox"), migrations!("migrations/inbox"));
    let databases: [(&str, &[&Runner]); 5] = [
        ("orders", &[&outbox, &migrations!("migrations/orders")]),
        ("inventory", &[&outbox, &inbox, &migrations!("migrations/inventory")]),
        ("payments", &[&outbox, &inbox, &migrations!("migrations/payments")]),
        ("invoices", &[&outbox, &inbox, &migrations!("migrations/invoices")]),
        ("traces", &[&migrations!("migrations/traces")]),
    ];
    let server = Database::new(settings, "postgres")?;
    for (service, runners) in databases {
        ensure_database(&server, service, &settings.secret(&format!("db_{service}"))?).await?;
        let mut connection = Database::new(settings, service)?.connection().await?;
        let client: &mut tokio_postgres::Client = &mut connection.0;
        client.batch_execute("SET statement_timeout = 0").await?;
        for runner in runners {
            let report =
                runner.run_async(client).await.with_context(|| format!("migrate {service}"))?;
            for migration in report.applied_migrations() {
                println!("{service}: applied {migration}");
            }
        }
    }
    Ok(())
}

async fn ensure_database(server: &Database, name: &str, password: &str) -> Result<()> {
    if server.query("SELECT FROM pg_roles WHERE rolname = $1", &[&name]).await?.is_empty() {
        server.query(&format!("CREATE ROLE {name} LOGIN"), &[]).await?;
    }
    // Hashed here, because the server logs a statement that fails.
    let hash = postgres_protocol::password::scram_sha_256(password.as_bytes());
    server.query(&format!("ALTER ROLE {name} PASSWORD '{hash}'"), &[]).await?;
    if server.query("SELECT FROM pg_database WHERE datname = $1", &[&name]).await?.is_empty() {
        server.query(&format!("CREATE DATABASE {name} OWNER {name}"), &[]).await?;
    }
    server.query(&format!("REVOKE ALL ON DATABASE {name} FROM PUBLIC"), &[]).await?;
    Ok(())
}
