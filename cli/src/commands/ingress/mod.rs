//! `ingress`: the HTTP routes, their certificates, and the cluster's settings for them.

mod cluster_labels;
mod import;
mod logs;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use model::api::{IngressStatus, RetriedOrders};
use model::routing::{INGRESS_PREFIX, TRAEFIK_PREFIX};

use super::common::needs_newer_managers;
use super::operations::FormatArgs;
use crate::client::Client;
use crate::output::{Format, Table, print};
pub(super) use cluster_labels::ClusterLabels;

/// `swarmctl ingress`
#[derive(Debug, Subcommand)]
pub enum IngressCommand {
    /// List routes in matching order, with their problems
    #[command(
        visible_alias = "list",
        after_help = "Examples:\n  swarmctl ingress ls\n  swarmctl ingress ls --format '{{.Rule}} {{.Service}}'"
    )]
    Ls(FormatArgs),
    /// Show the access log of all nodes
    Logs(Box<logs::LogsArgs>),
    /// List the certificates
    #[command(visible_alias = "certs", after_help = "Examples:\n  swarmctl ingress certificates")]
    Certificates(FormatArgs),
    /// Change the settings for all routes
    Update(Box<UpdateArgs>),
    /// Import the configuration and certificates of a running Traefik
    Import(import::ImportArgs),
    /// Retry failed certificate orders now
    #[command(after_help = "Examples:\n  swarmctl ingress retry")]
    Retry,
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
    /// Trust X-Forwarded-* headers from these addresses, separated by commas
    #[arg(long, value_name = "CIDRS")]
    trusted_proxies: Option<String>,
    /// Load balancers that send the PROXY protocol, separated by commas
    #[arg(long, value_name = "CIDRS")]
    proxy_protocol: Option<String>,
    /// Merge repeated slashes in request paths [default: on]
    #[arg(long, value_name = "on|off")]
    merge_slashes: Option<String>,
    /// Use this domain's certificate when no other matches
    #[arg(long, value_name = "HOST")]
    default_certificate: Option<String>,
    /// Remove the Traefik configuration stored by `ingress import`
    #[arg(long)]
    forget_import: bool,
    /// Contact address for ACME; setting it accepts the CA's terms of service
    #[arg(long, value_name = "ADDRESS")]
    acme_email: Option<String>,
    /// ACME directory URL [default: Let's Encrypt]
    #[arg(long, value_name = "URL")]
    acme_directory: Option<String>,
    /// The root certificate of a private ACME server, in PEM
    #[arg(long, value_name = "FILE")]
    acme_ca: Option<String>,
    /// The key id for external account binding
    #[arg(long, value_name = "ID")]
    acme_eab_kid: Option<String>,
    /// The secret that holds the HMAC key for external account binding
    #[arg(long, value_name = "SECRET")]
    acme_eab_secret: Option<String>,
    /// lego DNS provider for DNS-01 challenges, such as cloudflare
    #[arg(long, value_name = "NAME")]
    acme_dns_provider: Option<String>,
    /// The secret that holds the provider's variables, as lines of NAME=value
    #[arg(long, value_name = "SECRET")]
    acme_dns_secret: Option<String>,
    /// Further --dns flags for lego, separated by commas
    #[arg(long, value_name = "FLAGS", allow_hyphen_values = true)]
    acme_dns_flags: Option<String>,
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
        IngressCommand::Import(args) => import::run(client, args).await,
        IngressCommand::Retry => retry(client).await,
    }
}

async fn retry(client: &Client) -> anyhow::Result<()> {
    let retried = client.post("/ingress/retry", &()).await;
    let RetriedOrders { hosts } = retried.map_err(needs_newer_managers)?;
    if hosts.is_empty() {
        return print("No order has failed.\n");
    }
    print(&format!(
        "Ordering again: {}. `swarmctl ingress ls` shows the result.\n",
        hosts.join(", ")
    ))
}

fn routes(status: &IngressStatus, format: &Format) -> anyhow::Result<()> {
    let mut table = Table::new(&["ROUTE", "SERVICE", "PORT", "TLS", "WEIGHT", "STATUS"]);
    for route in &status.routes {
        table.row([
            route.rule.as_str(),
            if route.target.is_empty() { &route.service } else { &route.target },
            &if route.port == 0 { "-".to_owned() } else { route.port.to_string() },
            &route.tls,
            &route.weight.map_or("-".to_owned(), |weight| weight.to_string()),
            match (route.problems.is_empty(), route.stopped) {
                (false, _) => "see below",
                (true, true) => "scaled to 0",
                (true, false) => "ok",
            },
        ]);
    }
    format.print(&status.routes, &table)?;
    if *format == Format::Table {
        for route in &status.routes {
            route
                .problems
                .iter()
                .for_each(|problem| eprintln!("{} ({}): {problem}", route.rule, route.service));
        }
        status.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
        if status.routes.is_empty() && !status.traefik_labels {
            eprintln!(
                "No routes. Add `deploy.x-routes` to a service, or run `swarmctl ingress update --traefik-labels on`."
            );
        }
    }
    Ok(())
}

fn certificates(status: &IngressStatus, format: &Format) -> anyhow::Result<()> {
    let mut table = Table::new(&["SECRET", "HOSTS", "RENEWAL", "EXPIRES", "AUTHORITY"]);
    for it in &status.certificates {
        let renewal = if it.acme { "acme" } else { "manual" };
        let expires =
            it.expires_at.map_or_else(|| format!("invalid: {}", it.error), |at| at.for_people());
        let authority = it.authority.split('/').nth(2).unwrap_or("-");
        table.row([&it.secret, &it.hosts.join(", "), renewal, &expires, authority]);
    }
    format.print(&status.certificates, &table)
}

async fn update(client: &Client, args: &UpdateArgs) -> anyhow::Result<()> {
    let acme_ca = match args.acme_ca.as_deref() {
        None | Some("") => args.acme_ca.clone(),
        Some(file) => {
            Some(std::fs::read_to_string(file).with_context(|| format!("cannot read {file}"))?)
        }
    };
    let mut cluster = ClusterLabels::read(client).await?;
    let labels = &mut cluster.labels;
    if args.forget_import {
        anyhow::ensure!(
            matches!(args.traefik_labels.as_deref(), Some("off" | "false" | "")),
            "without the import, routers may lose their passwords; add --traefik-labels off"
        );
        labels.retain(|key, _| !key.starts_with(TRAEFIK_PREFIX));
    }
    for (key, value) in [
        ("access_log", &args.access_log),
        ("http_port", &args.http_port),
        ("https_port", &args.https_port),
        ("traefik_labels", &args.traefik_labels),
        ("trusted_proxies", &args.trusted_proxies),
        ("proxy_protocol", &args.proxy_protocol),
        ("merge_slashes", &args.merge_slashes),
        ("default_certificate", &args.default_certificate),
        ("acme_eab_kid", &args.acme_eab_kid),
        ("acme_eab_secret", &args.acme_eab_secret),
        ("acme_dns_provider", &args.acme_dns_provider),
        ("acme_dns_secret", &args.acme_dns_secret),
        ("acme_dns_flags", &args.acme_dns_flags),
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
    cluster.write(client).await?;
    if args.traefik_labels.is_some() {
        let warnings = client.get::<IngressStatus>("/ingress").await?.warnings;
        warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
    }
    print("Ingress updated.\n")
}
