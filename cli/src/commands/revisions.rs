//! `stack history`, `stack rollback`, and differences between revisions: what was deployed before.

use compose::diff::diff;
use model::api::{StackReply, StackRequest, StackRevisionBody, StackRevisionSummary};
use model::spec::StackSource;
use serde_json::Value;

use super::deploy;
use super::login::Logins;
use super::plan::{self, PlanFormat};
use crate::ago::ago;
use crate::client::{CallError, Client, encoded};
use crate::output::{self, Table, print};
use crate::{names, wait};

/// `swarmctl stack history`
#[derive(Debug, clap::Args)]
pub struct HistoryArgs {
    /// The stack's name
    #[arg(add = names::of(names::NameKind::Stack))]
    stack: String,
    /// Print this revision as JSON, without secret values
    revision: Option<u64>,
    /// Only print revision numbers
    #[arg(short, long)]
    quiet: bool,
    /// Output format: table, json, yaml, or a template such as '{{.Revision}} {{.Changes}}'
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    format: output::Format,
}

/// `swarmctl stack rollback`
#[derive(Debug, clap::Args)]
pub struct RollbackArgs {
    /// The stack's name
    #[arg(add = names::of(names::NameKind::Stack))]
    stack: String,
    /// Revision to roll back to, from `stack history` [default: the last one that served]
    #[arg(long, value_name = "REVISION")]
    to: Option<u64>,
    /// Replace the stored registry credentials with yours
    #[arg(long)]
    with_registry_auth: bool,
    /// Show the changes and the tasks to be replaced, without applying them
    #[arg(long)]
    plan: bool,
    /// Output format of --plan
    #[arg(long, requires = "plan", value_enum, default_value_t)]
    format: PlanFormat,
    #[command(flatten)]
    data_loss: super::impact::DataLossArgs,
    #[command(flatten)]
    wait: wait::WaitArgs,
}

pub(super) async fn revisions(
    client: &Client,
    stack: &str,
) -> Result<Vec<StackRevisionSummary>, CallError> {
    client.get(&format!("/stacks/{}/revisions", encoded(stack))).await
}

pub(super) async fn revision(
    client: &Client,
    stack: &str,
    number: u64,
) -> anyhow::Result<StackRequest> {
    let path = format!("/stacks/{}/revisions/{number}", encoded(stack));
    let body: StackRevisionBody = client.get(&path).await?;
    Ok(body.request)
}

/// A new stack has none.
pub(super) async fn revisions_if_any(
    client: &Client,
    stack: &str,
) -> Result<Vec<StackRevisionSummary>, CallError> {
    let all = revisions(client, stack).await;
    all.or_else(|error| error.is_not_found().then(Vec::new).ok_or(error))
}

/// The files of the stack's last deploy, if they are stored.
pub(super) async fn last_source(
    client: &Client,
    stack: &str,
) -> anyhow::Result<Option<StackSource>> {
    let Some(last) = revisions_if_any(client, stack).await?.pop() else { return Ok(None) };
    Ok(revision(client, stack, last.revision).await?.source.map(|it| *it))
}

/// The default target revision of a rollback.
///
/// # Errors
/// When the API call fails, or there is none.
pub async fn last_served(client: &Client, stack: &str) -> anyhow::Result<u64> {
    let revisions = revisions(client, stack).await?;
    if let Some(target) = revisions.iter().find(|r| r.rollback_target) {
        return Ok(target.revision);
    }
    let Some(before) = revisions.iter().rev().nth(1) else {
        anyhow::bail!("stack {stack} has only one revision: there is none to roll back to");
    };
    // Older managers record no outcomes, and go to the revision before the newest.
    let fallback = revisions.iter().all(|r| r.outcome.is_none()).then_some(before);
    fallback.map(|r| r.revision).ok_or_else(|| {
        anyhow::anyhow!("no other revision of stack {stack} has served; choose one with --to")
    })
}

/// This user's logins for the images of a revision.
async fn logins(client: &Client, stack: &str, number: u64) -> anyhow::Result<Logins> {
    let services = revision(client, stack, number).await?.services;
    let containers = services.iter().flat_map(|spec| &spec.task_template.container_spec);
    Logins::of(containers.map(|container| container.image.as_str()))
}

/// Lists what was deployed, the newest first; or prints one revision.
///
/// # Errors
/// When an API call fails.
pub async fn history(client: &Client, args: &HistoryArgs) -> anyhow::Result<()> {
    if let Some(number) = args.revision {
        let request = revision(client, &args.stack, number).await?;
        return match args.format {
            output::Format::Yaml => print(&serde_yaml::to_string(&request)?),
            output::Format::Table | output::Format::Json | output::Format::Template(_) => {
                print(&(serde_json::to_string_pretty(&request)? + "\n"))
            }
        };
    }
    let mut revisions = revisions(client, &args.stack).await?;
    revisions.reverse();
    if args.quiet {
        return print(&revisions.iter().map(|r| format!("{}\n", r.revision)).collect::<String>());
    }
    let mut table =
        Table::new(&["REVISION", "DEPLOYED", "AUTHOR", "OUTCOME", "SERVICES", "CHANGES"]);
    for revision in &revisions {
        let number = revision.revision;
        let outcome = revision.outcome.map_or("-", |it| it.name());
        table.row(vec![
            if revision.newest { format!("{number} *") } else { number.to_string() },
            ago(revision.created_at),
            revision.author.as_deref().unwrap_or("-").to_owned(),
            if revision.only_failed {
                format!("{outcome}, then failed")
            } else {
                outcome.to_owned()
            },
            revision.services.to_string(),
            changes(revision),
        ]);
    }
    args.format.print(&revisions, &table)
}

/// `rollback to 2; + a, ~ b, - c`: service changes since the previous revision.
fn changes(revision: &StackRevisionSummary) -> String {
    let signed = [('+', &revision.added), ('~', &revision.changed), ('-', &revision.removed)];
    let services =
        signed.iter().flat_map(|(sign, names)| names.iter().map(move |it| format!("{sign} {it}")));
    let services = Vec::from_iter(services).join(", ");
    match revision.rollback_to {
        Some(to) if services.is_empty() => format!("rollback to {to}"),
        Some(to) => format!("rollback to {to}; {services}"),
        None => services,
    }
}

/// Deploys a revision again.
///
/// # Errors
/// When an API call fails, or the stack does not converge.
pub async fn rollback(client: &Client, args: &RollbackArgs) -> anyhow::Result<()> {
    if args.plan {
        let plan = plan::of_rollback(client, &args.stack, args.to, args.data_loss).await?;
        return plan.show(args.format).map(drop);
    }
    let to = match args.to {
        None if args.with_registry_auth => Some(last_served(client, &args.stack).await?),
        to => to,
    };
    let logins = match to.filter(|_| args.with_registry_auth) {
        Some(to) => logins(client, &args.stack, to).await?,
        None => Logins::default(),
    };
    let headers = logins.headers();
    let headers: Vec<(&str, &str)> = headers.iter().map(|(name, it)| (*name, &**it)).collect();
    // The managers' refusal says more than this lookup's error.
    let target = match to {
        Some(to) => Ok(to),
        None => last_served(client, &args.stack).await,
    };
    let query = to.map(|to| format!("&to={to}")).unwrap_or_default()
        + args.data_loss.query()
        + &args.wait.query();
    let path = |query: &str| {
        format!("/stacks/{}/rollback{}", encoded(&args.stack), query.replacen('&', "?", 1))
    };
    let (path, dry_run) = (path(&query), path(&format!("{query}&dryRun=1")));
    let planned: StackReply = client.post_with(&dry_run, &headers, &Value::Null).await?;
    if let Ok(target) = target {
        eprintln!("rolling stack {} back to revision {target}", args.stack);
    }
    let reply =
        deploy::announced(&planned, client.post_with(&path, &headers, &Value::Null)).await?;
    deploy::finish(client, &args.stack, reply, &args.wait).await
}

/// Prints how two revisions differ; returns whether they do.
///
/// # Errors
/// When an API call fails.
pub async fn between(
    client: &Client,
    stack: &str,
    (from, to): (u64, u64),
    format: PlanFormat,
) -> anyhow::Result<bool> {
    let before = revision(client, stack, from).await?;
    let after = revision(client, stack, to).await?;
    let found = diff(&before, &after);
    print(&match format {
        PlanFormat::Text => found.to_string(),
        PlanFormat::Json => serde_json::to_string_pretty(&found)? + "\n",
    })?;
    Ok(!found.is_empty())
}
