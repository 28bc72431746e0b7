//! `oidc`: identity providers, and the roles of their users.

use std::collections::BTreeMap;
use std::path::PathBuf;

use model::access::{ClaimMapping, IdentityProvider, ProviderSpec};

use super::{BindingArgs, lifetime, read_text};
use crate::UsageError;
use crate::client::{Client, encoded};
use crate::commands::common::{self, needs_newer_managers};
use crate::output::{Format, Table, print};
use crate::screen::printable;

const PATH: &str = "/access/providers";

/// `swarmctl oidc`
#[derive(Debug, clap::Subcommand)]
pub enum OidcCommand {
    /// Add or update a provider
    #[command(
        after_help = "Examples:\n  swarmctl oidc add company --issuer https://id.example.com --client-id swarmctl\n  swarmctl oidc add github --issuer https://token.actions.githubusercontent.com --audience prod.example.com"
    )]
    Add(AddArgs),
    /// Assign a role by group or claims
    #[command(
        after_help = "Examples:\n  swarmctl oidc map company --group ops --role admin\n  swarmctl oidc map github --claim repository=acme/shop --claim ref=refs/heads/main --role deployer --stack shop"
    )]
    Map {
        #[command(flatten)]
        subject: SubjectArgs,
        #[command(flatten)]
        binding: BindingArgs,
    },
    /// Remove a role mapping and end its sessions
    #[command(after_help = "Examples:\n  swarmctl oidc unmap company --group ops")]
    Unmap(SubjectArgs),
    /// List providers and their mappings
    #[command(alias = "list", after_help = "Examples:\n  swarmctl oidc ls")]
    Ls {
        /// Output format: table, json, yaml, or a template such as '{{.Spec.Name}}'
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
    /// Remove providers, and end their sessions
    #[command(alias = "remove", after_help = "Examples:\n  swarmctl oidc rm company")]
    Rm {
        /// The providers
        #[arg(required = true)]
        names: Vec<String>,
    },
}

/// `swarmctl oidc add`
#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("purpose").required(true).args(["client_id", "audience"])))]
pub struct AddArgs {
    /// A name for the provider; its users appear as NAME:USER
    name: String,
    /// The provider's issuer URL
    #[arg(long, value_name = "URL")]
    issuer: String,
    /// OAuth client ID, for user logins
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// Required token audience, for pipeline logins
    #[arg(long)]
    audience: Option<String>,
    /// Read the client's secret from this file, or from standard input with -
    #[arg(long, value_name = "FILE", conflicts_with = "audience")]
    client_secret_file: Option<PathBuf>,
    /// Scopes to request besides openid
    #[arg(long, value_delimiter = ',', default_value = "profile,email")]
    scope: Vec<String>,
    /// The claim with the user's name [default: preferred_username, email or sub]
    #[arg(long, value_name = "CLAIM")]
    username_claim: Option<String>,
    /// Verify the provider's TLS certificate with this authority
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// How long a login lasts [default: 12h, for pipelines 1h]
    #[arg(long, value_name = "DURATION", value_parser = lifetime)]
    session: Option<u32>,
}

/// Whom a mapping is about.
#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("subject").required(true).multiple(true).args(["group", "claim"])))]
pub struct SubjectArgs {
    /// The provider
    provider: String,
    /// Match members of this group; short for --claim groups=NAME
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Match this claim; the value may end in *. If repeated, all must match
    #[arg(long, value_name = "NAME=VALUE", value_parser = common::label)]
    claim: Vec<(String, String)>,
}

impl SubjectArgs {
    fn claims(&self) -> Result<BTreeMap<String, String>, UsageError> {
        let mut claims =
            BTreeMap::from_iter(self.group.clone().map(|it| ("groups".to_owned(), it)));
        for (name, value) in &self.claim {
            if claims.insert(name.clone(), value.clone()).is_some() {
                return Err(UsageError(format!(
                    "the claim {name} is given twice; add a mapping for each value"
                )));
            }
        }
        Ok(claims)
    }

    fn path(&self, action: &str) -> String {
        format!("{PATH}/{}/{action}", encoded(&self.provider))
    }
}

/// Runs the command.
///
/// # Errors
/// Those of the call.
pub async fn run(client: &Client, command: &OidcCommand) -> anyhow::Result<()> {
    let providers: Vec<IdentityProvider> = client.get(PATH).await.map_err(needs_newer_managers)?;
    match command {
        OidcCommand::Add(args) => {
            add(client, args, providers.iter().any(|it| it.spec.name == args.name)).await?
        }
        OidcCommand::Map { subject, binding } => {
            let mapping = ClaimMapping { claims: subject.claims()?, binding: binding.binding() };
            client.post::<_, ()>(&subject.path("map"), &mapping).await?;
            println!(
                "Mapped {} to {}. It applies from the next login.",
                claims(&mapping),
                mapping.binding
            );
        }
        OidcCommand::Unmap(subject) => {
            let (name, wanted) = (&subject.provider, subject.claims()?);
            let mappings =
                providers.iter().filter(|it| it.spec.name == *name).flat_map(|it| &it.mappings);
            let mappings = Vec::from_iter(mappings.filter(|it| it.claims == wanted));
            anyhow::ensure!(
                !mappings.is_empty(),
                "{name} has no mapping with exactly these claims; `swarmctl oidc ls` lists them"
            );
            for mapping in mappings {
                client.post::<_, ()>(&subject.path("unmap"), mapping).await?;
                println!("Unmapped {} from {}", claims(mapping), mapping.binding);
            }
        }
        OidcCommand::Ls { format } => format.print(&providers, &table(&providers))?,
        OidcCommand::Rm { names } => {
            common::remove(client, names, |name| format!("{PATH}/{name}")).await?
        }
    }
    Ok(())
}

async fn add(client: &Client, args: &AddArgs, exists: bool) -> anyhow::Result<()> {
    let read = |file: &Option<PathBuf>| file.as_deref().map_or(Ok(String::new()), read_text);
    let (name, interactive) = (&args.name, args.client_id.is_some());
    let spec = ProviderSpec {
        name: name.clone(),
        issuer: args.issuer.clone(),
        audience: args.client_id.clone().or(args.audience.clone()).unwrap_or_default(),
        interactive,
        client_secret: read(&args.client_secret_file)?,
        scopes: args.scope.iter().flat_map(|it| it.split_whitespace()).map(str::to_owned).collect(),
        username_claim: args.username_claim.clone().unwrap_or_default(),
        ca_certificate: read(&args.ca_file)?,
        session_seconds: args.session.unwrap_or(if interactive { 12 * 3_600 } else { 3_600 }),
    };
    client.post::<_, ()>(PATH, &spec).await?;
    let verb = if exists { "Replaced" } else { "Added" };
    let providers: Vec<IdentityProvider> = client.get(PATH).await?;
    if providers.iter().any(|it| it.spec.name == *name && !it.mappings.is_empty()) {
        return print(&format!("{verb} {name}, and kept its mappings.\n"));
    }
    let subject = if interactive { "--group GROUP" } else { "--claim NAME=VALUE" };
    print(&format!(
        "{verb} {name}. Nobody has a role yet: swarmctl oidc map {name} {subject} --role ROLE\n"
    ))
}

fn claims(mapping: &ClaimMapping) -> String {
    let pairs = mapping.claims.iter().map(|(name, value)| format!("{name}={value}"));
    printable(&Vec::from_iter(pairs).join(" "))
}

fn table(providers: &[IdentityProvider]) -> Table {
    let mut table = Table::new(&["NAME", "ISSUER", "AUDIENCE", "CLAIMS", "ROLE"]);
    for IdentityProvider { spec, mappings } in providers {
        let (issuer, audience) = (printable(&spec.issuer), printable(&spec.audience));
        let rows = mappings.iter().map(|it| (claims(it), it.binding.to_string()));
        for (claims, role) in rows.chain(mappings.is_empty().then(Default::default)) {
            table.row([&spec.name, &issuer, &audience, &claims, &role]);
        }
    }
    table
}
