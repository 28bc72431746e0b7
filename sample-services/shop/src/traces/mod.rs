//! The trace service: stores spans, and serves a trace and its log lines to the shop's page.
//!
//! It exists because Debian packages no trace viewer. The other services know only OTLP.

mod logs;
mod receiver;

use std::net::SocketAddr;

use axum::extract::{FromRef, Path, State};
use axum::routing::get;
use axum::{Json, Router};

use self::logs::LogSearch;
use self::receiver::Span;
use crate::chassis::Result;
use crate::chassis::database::Database;
use crate::chassis::identity::{Identity, IdentityKey};
use crate::chassis::process::Process;
use crate::chassis::server::{Clients, Problem};

#[derive(clap::Args)]
pub struct Options {
    /// Where OTLP over HTTP is received
    #[arg(long, env = "SHOP_OTLP_LISTEN", default_value = "0.0.0.0:4318")]
    otlp_listen: SocketAddr,
    /// The cluster's API, for its log search
    #[arg(long, env = "SHOP_API")]
    api: Option<String>,
}

#[derive(Clone, FromRef)]
struct Api {
    database: Database,
    key: IdentityKey,
    logs: Option<LogSearch>,
}

pub fn start(process: &mut Process, options: Options) -> Result<()> {
    let settings = &process.settings;
    let api = Api {
        database: Database::new(settings, process.service)?,
        key: IdentityKey::new(&settings.secret("identity_key")?),
        logs: options.api.map(|url| LogSearch::new(settings, &url)).transpose()?,
    };
    receiver::start(process, options.otlp_listen, api.database.clone())?;
    let routes =
        Router::new().route("/traces/{id}", get(trace)).route("/traces/{id}/logs", get(log_lines));
    process.serve_api(routes.with_state(api), Clients::Services)
}

async fn trace(
    State(api): State<Api>,
    user: Identity,
    Path(id): Path<String>,
) -> Result<Json<Vec<Span>>, Problem> {
    visible_spans(&api.database, &user, &id).await.map(Json)
}

async fn log_lines(
    State(api): State<Api>,
    user: Identity,
    Path(id): Path<String>,
) -> Result<Json<logs::Page>, Problem> {
    visible_spans(&api.database, &user, &id).await?;
    Ok(Json(api.logs.ok_or(Problem::not_found("log search"))?.of_trace(&id).await?))
}

/// A clerk sees every trace, and a customer those of their own requests.
async fn visible_spans(
    database: &Database,
    user: &Identity,
    id: &str,
) -> Result<Vec<Span>, Problem> {
    let id = opentelemetry::TraceId::from_hex(id).map_err(|_| Problem::not_found("trace"))?;
    let sql = "SELECT span FROM spans WHERE trace_id = $1 ORDER BY position LIMIT 2000";
    let spans: Vec<Span> = database.query_json(sql, &[&id.to_string()]).await?;
    let is_visible =
        |span: &Span| user.is_clerk() || span.attributes.get("enduser.id") == Some(&user.subject);
    if spans.iter().any(is_visible) { Ok(spans) } else { Err(Problem::not_found("trace")) }
}
