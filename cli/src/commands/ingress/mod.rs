//! `ingress`: the HTTP routes, their certificates, and the cluster's settings for them.

mod logs;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use model::api::IngressStatus;
use model::routing::INGRESS_PREFIX;
use serde_json::Value;

use crate::client::Client;
use crate::output::{Format, Table, print, printed};

/// `swarmctl ingress`
#[derive(Debug, Subcommand)]
pub enum IngressCommand {
    /// List the routes in the order in which they match, and their problems
    #[command(
        visible_alias = "list",
        after_help = "Examples:\n  swarmctl ingress ls\n  swarmctl ingress ls --format '{{.Rule}} {{.Service}}'"
    )]
    Ls(FormatArgs),
    /// Show the access log of all nodes
    Logs(logs::LogsArgs),
    /// List the certificates
    #[command(visible_alias = "certs", after_help = "Examples:\n  swarmctl ingress certificates")]
    Certificates(FormatArgs),
    /// Change the settings for all routes
    Update(UpdateArgs),
}

/// How a list is printed.
#[derive(Debug, Args)]
pub struct FormatArgs {
    /// table, json, yaml, or a template
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    format: Format,
}

/// `swarmctl ingress update`
#[derive(Debug, Args)]
#[group(required = true)]
#[command(after_help = "An empty value restores the default.\n\nExamples:\n  \
    swarmctl ingress update --acme-email ops@example.com\n  \
    swarmctl ingress update --traefik-labels on\n  \
    swarmctl ingress update --trusted-proxies 10.0.0.0/8,192.0.2.7")]
pub struct UpdateArgs {
    /// Record requests for `swarmctl ingress logs` [default: off]
    #[arg(long, value_name = "on|off")]
    access_log: Option<String>,
    /// The port for HTTP on every node [default: 80]
    #[arg(long, value_name = "PORT")]
    http_port: Option<String>,
    /// The port for HTTPS on every node [default: 443]
    #[arg(long, value_name = "PORT")]
    https_port: Option<String>,
    /// Serve the routes in Traefik's labels [default: off]
    #[arg(long, value_name = "on|off")]
    traefik_labels: Option<String>,
    /// Load balancers whose X-Forwarded-* headers are believed, separated by commas
    #[arg(long, value_name = "CIDRS")]
    trusted_proxies: Option<String>,
    /// Order certificates with this contact; this accepts the authority's terms of service
    #[arg(long, value_name = "ADDRESS")]
    acme_email: Option<String>,
    /// The authority's ACME directory [default: that of Let's Encrypt]
    #[arg(long, value_name = "URL")]
    acme_directory: Option<String>,
    /// The root certificate of a private ACME server, in PEM
    #[arg(long, value_name = "FILE")]
    acme_ca: Option<String>,
}

/// # Errors
/// When the API call fails, or a setting is refused.
pub async fn run(client: &Client, command: &IngressCommand) -> anyhow::Result<()> {
    match command {
        IngressCommand::Logs(args) => logs::run(client, args).await,
        IngressCommand::Ls(args) => routes(&client.get("/ingress").await?, &args.format),
        IngressCommand::Certificates(args) => {
            certificates(&client.get("/ingress").await?, &args.format)
        }
        IngressCommand::Update(args) => update(client, args).await,
    }
}

fn routes(status: &IngressStatus, format: &Format) -> anyhow::Result<()> {
    let mut table = Table::new(&["ROUTE", "SERVICE", "PORT", "TLS", "WEIGHT", "STATUS"]);
    for route in &status.routes {
        table.row(vec![
            route.rule.clone(),
            route.service.clone(),
            if route.port == 0 { "-".to_owned() } else { route.port.to_string() },
            route.tls.clone(),
            route.weight.map_or("-".to_owned(), |weight| weight.to_string()),
            if route.problems.is_empty() { "ok" } else { "see below" }.to_owned(),
        ]);
    }
    print(&printed(format, &status.routes, &table)?)?;
    if *format == Format::Table {
        for route in &status.routes {
            route
                .problems
                .iter()
                .for_each(|problem| eprintln!("{} ({}): {problem}", route.rule, route.service));
        }
        if status.routes.is_empty() && !status.traefik_labels {
            eprintln!(
                "No routes. Add `deploy.x-routes` to a service, or run `swarmctl ingress update --traefik-labels on`."
            );
        }
    }
    Ok(())
}

fn certificates(status: &IngressStatus, format: &Format) -> anyhow::Result<()> {
    let mut table = Table::new(&["SECRET", "HOSTS", "RENEWAL", "EXPIRES"]);
    for it in &status.certificates {
        let renewal = if it.acme { "acme" } else { "manual" };
        let expires =
            it.expires_at.map_or_else(|| format!("invalid: {}", it.error), |at| at.for_people());
        table.row(vec![it.secret.clone(), it.hosts.join(", "), renewal.to_owned(), expires]);
    }
    print(&printed(format, &status.certificates, &table)?)
}

async fn update(client: &Client, args: &UpdateArgs) -> anyhow::Result<()> {
    let acme_ca = match args.acme_ca.as_deref() {
        None | Some("") => args.acme_ca.clone(),
        Some(file) => {
            Some(std::fs::read_to_string(file).with_context(|| format!("cannot read {file}"))?)
        }
    };
    let mut swarm: Value = client.get("/swarm").await?;
    let mut labels = swarm["Spec"]["Labels"].as_object().cloned().unwrap_or_default();
    for (key, value) in [
        ("access_log", &args.access_log),
        ("http_port", &args.http_port),
        ("https_port", &args.https_port),
        ("traefik_labels", &args.traefik_labels),
        ("trusted_proxies", &args.trusted_proxies),
        ("acme_email", &args.acme_email),
        ("acme_directory", &args.acme_directory),
        ("acme_ca", &acme_ca),
    ] {
        let label = [INGRESS_PREFIX, key].concat();
        match value.as_deref() {
            None => None,
            Some("") => labels.remove(&label),
            Some(value) => labels.insert(label, value.into()),
        };
    }
    swarm["Spec"]["Labels"] = labels.into();
    let _: Value = client
        .post(&format!("/swarm/update?version={}", swarm["Version"]["Index"]), &swarm["Spec"])
        .await?;
    print("Ingress updated.\n")
}
