//! `deploy`: turns Compose files into a running stack.

use std::process::ExitCode;

use clap::builder::NonEmptyStringValueParser;
use model::api::{StackAction, StackChange, StackReply};
use model::object::Goal;

use super::files::ComposeFiles;
use super::impact::DataLossArgs;
use super::{build, digest, plan};
use crate::client::{CallError, Client, encoded};
use crate::{wait, warnings};

/// `swarmctl deploy`
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    swarmctl deploy shop -c compose.yml\n  \
    swarmctl deploy shop -c compose.yml -c production.yml --prune\n  \
    swarmctl deploy shop -c compose.yml --plan      what would change\n  \
    swarmctl deploy shop -c compose.yml --build     build images first, and send them to the nodes\n\n\
    Exit code: 0 when everything runs, 1 when it does not or was not sent, 2 when a file is wrong.\n\
    With --plan: 0 when there is a plan, 1 when the managers would refuse it or cannot be asked, 2 when a \
    file is wrong; with --detailed-exitcode as well: 3 when something would change.")]
pub struct DeployArgs {
    /// The stack's name [default: COMPOSE_PROJECT_NAME, or the file's `name`]
    // A script's unset variable must not select the default.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    stack: Option<String>,
    #[command(flatten)]
    files: ComposeFiles,
    /// Show the changes and the tasks to be replaced, without applying them
    #[arg(long)]
    plan: bool,
    /// Exit with 3 if --plan finds changes
    #[arg(long, requires = "plan", alias = "detailed-exit-code")]
    detailed_exitcode: bool,
    /// Output format of --plan
    #[arg(long, requires = "plan", value_enum, default_value_t)]
    format: plan::PlanFormat,
    /// Remove services that are no longer in the files, or whose profile is not active;
    /// --prune=all also removes unused networks, secrets and configs
    #[arg(long, value_enum, value_name = "WHAT", num_args = 0..=1, require_equals = true, default_missing_value = "services")]
    prune: Option<Prune>,
    /// Remove services that are no longer in the files, but keep those of other profiles
    #[arg(long, conflicts_with = "prune")]
    remove_orphans: bool,
    /// Delete the files that earlier deploys have copied to a writable mount, and that this checkout lacks
    #[arg(long)]
    prune_files: bool,
    /// Fail if the content of a secret or config has changed
    #[arg(long)]
    no_new_versions: bool,
    /// Mount this checkout's relative PATH from now on, such as ./data; the stack's data stays
    /// where it is, unused
    #[arg(long, value_name = "PATH")]
    relocate: Vec<String>,
    #[command(flatten)]
    data_loss: DataLossArgs,
    #[command(flatten)]
    build: build::BuildArgs,
    #[command(flatten)]
    images: digest::ImageArgs,
    #[command(flatten)]
    wait: wait::WaitArgs,
}

/// Which objects are removed if the files lack them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Prune {
    Services,
    All,
}

impl DeployArgs {
    fn query(&self) -> String {
        let prune = match self.prune {
            None if self.remove_orphans => "orphans",
            None => "0",
            Some(Prune::Services) => "1",
            Some(Prune::All) => "all",
        };
        let changed_files = if self.no_new_versions { "&changedFiles=refuse" } else { "" };
        let files = if self.prune_files { "&pruneFiles=1" } else { "" };
        format!("prune={prune}{files}{changed_files}{}", self.data_loss.query())
    }
}

/// `swarmctl stack diff`
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Exit code: 0 when nothing differs, 1 when something does, 2 when a file is wrong.\n\nExamples:\n  \
    swarmctl stack diff shop -c compose.yml         what runs, compared with files\n  \
    swarmctl stack diff shop --to 3                 what runs, compared with revision 3: what a rollback changes\n  \
    swarmctl stack diff shop --from 2 --to 3        two revisions"
)]
pub struct DiffArgs {
    /// The stack's name [default: COMPOSE_PROJECT_NAME, or the file's `name`]
    #[arg(value_parser = NonEmptyStringValueParser::new(), add = crate::names::of(crate::names::NameKind::Stack))]
    stack: Option<String>,
    #[command(flatten)]
    files: ComposeFiles,
    /// Compare with this revision instead of files (swarmctl stack history)
    #[arg(long, value_name = "REVISION", conflicts_with = "compose_file", requires = "stack")]
    to: Option<u64>,
    /// Compare from this revision instead of the running stack
    #[arg(long, value_name = "REVISION", requires = "to")]
    from: Option<u64>,
    /// Build images locally to include source changes
    #[arg(long, conflicts_with = "to")]
    build: bool,
    #[command(flatten)]
    images: digest::ImageArgs,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: plan::PlanFormat,
}

/// The opt-in exit code for a plan with changes. Terraform uses 2, but here 2 means an invalid
/// file.
const EXIT_CHANGES: u8 = 3;

/// Deploys a stack.
///
/// # Errors
/// When the API call fails, or the stack does not converge.
pub async fn run(client: &Client, args: &DeployArgs) -> anyhow::Result<ExitCode> {
    let purpose = if args.plan { build::Purpose::Preview } else { build::Purpose::Deploy };
    let loaded = args.build.load(client, &args.files, args.stack.as_deref(), purpose).await?;
    let stack = loaded.stack.name.as_str();
    let mut specs = loaded.stack.specs;
    if let Some(project) = &mut specs.project {
        project.relocated.extend(args.relocate.iter().cloned());
    }
    let (logins, unchecked) = args.images.pin(client, stack, &mut specs).await?;
    let mut request: model::api::StackRequest = specs.into();
    request.source = loaded.source.map(Box::new);
    if let Some(source) = &mut request.source {
        source.variable_files = args.files.variable_files(source.directory.as_ref())?;
    }
    super::old_leader::keep_open(client, &mut request.services).await?;
    let located = |mut error: anyhow::Error| {
        if let Some(CallError::Refused { message, .. }) = error.downcast_mut() {
            *message = loaded.locations.add_to(message);
        }
        error
    };
    if args.plan {
        let plan =
            plan::plan(client, stack, request, &args.query(), &logins).await.map_err(located)?;
        let changes = plan.show(args.format)?;
        if args.detailed_exitcode && !changes {
            unchecked.check(&[])?;
        }
        let code = if changes && args.detailed_exitcode { EXIT_CHANGES } else { 0 };
        return Ok(ExitCode::from(code));
    }
    let path = format!("/stacks/{}?{}{}", encoded(stack), args.query(), args.wait.query());
    super::old_leader::check(client, &request.services, None).await?;
    let dry_path = format!("{path}&dryRun=1");
    let dry_run = async || plan::send(client, &dry_path, &request, &logins).await;
    let planned = match dry_run().await {
        Err(CallError::Broken { .. }) => wait::retry(dry_run).await,
        planned => planned,
    };
    let planned = planned.map_err(|error| located(error.into()))?;
    unchecked.check(&planned.changes)?;
    if args.prune == Some(Prune::Services) || args.remove_orphans {
        prunes_only_services(&planned.changes)?;
    }
    if let Some(project) = request.project.as_ref().filter(|_| args.remove_orphans) {
        let mut removed = planned.changes.iter().filter(|it| it.action == StackAction::Remove);
        if let Some(it) = removed.find(|it| project.inactive_services.contains(&it.name)) {
            anyhow::bail!(
                "nothing was deployed: managers of this older release would also remove {}, whose \
                 profile is not active. Add its --profile, or deploy without --remove-orphans",
                it.name
            );
        }
    }
    let send = async || plan::send(client, &path, &request, &logins).await;
    let deploy = async {
        let error = match send().await {
            Err(error) if error.is_transient() => error,
            reply => return reply,
        };
        match wait::retry(dry_run).await {
            Ok(again) if is_undisturbed(&planned, &again) => {
                eprintln!(
                    "note: the deploy got no answer, and no other has come since; sending it again"
                );
                send().await
            }
            _ => Err(error),
        }
    };
    let reply = match announced(&planned, Box::pin(deploy)).await {
        Err(error) if error.is_transient() => {
            eprintln!("note: it is safe to run the same deploy again");
            return Err(error.into());
        }
        reply => reply?,
    };
    finish(client, stack, reply, &args.wait).await?;
    super::deployed::note_new_data(&request.services, &planned);
    Ok(ExitCode::SUCCESS)
}

/// Whether the stack is as it was at the first dry run of a request, or as that request makes it.
fn is_undisturbed(first: &StackReply, again: &StackReply) -> bool {
    again.revision == first.revision
        || again.revision == Some(first.revision.unwrap_or(0) + 1)
            && again.changes.iter().all(|it| it.action == StackAction::Keep)
}

/// Prints the warnings of a dry run, then deploys. The reply keeps only the warnings that are new.
pub(super) async fn announced(
    planned: &StackReply,
    deploy: impl Future<Output = Result<StackReply, CallError>>,
) -> Result<StackReply, CallError> {
    warnings::print(&planned.warnings);
    warnings::print(&planned.impacts);
    let mut reply = deploy.await?;
    reply.warnings.retain(|warning| !planned.warnings.contains(warning));
    Ok(reply)
}

/// Managers of the second release take `prune=1` for `prune=all`, and a secret cannot be recovered.
fn prunes_only_services(changes: &[StackChange]) -> anyhow::Result<()> {
    // Every deploy removes obsolete versions.
    let others = changes.iter().filter(|change| {
        change.action == StackAction::Remove
            && change.kind != "service"
            && change.version_of.is_empty()
    });
    let others: Vec<String> = others.map(|it| format!("{} {}", it.kind, it.name)).collect();
    anyhow::ensure!(
        others.is_empty(),
        "nothing was deployed: with --prune, managers of this older release would also remove {}. \
         Allow that with --prune=all, or deploy without --prune and use swarmctl service rm",
        others.join(", ")
    );
    Ok(())
}

/// Prints what a deployment did, and waits until it has converged.
///
/// # Errors
/// When the stack does not converge.
pub async fn finish(
    client: &Client,
    stack: &str,
    reply: StackReply,
    wait: &wait::WaitArgs,
) -> anyhow::Result<()> {
    warnings::print(&reply.warnings);
    super::kept_paths::note(reply.kept_paths.iter().flatten());
    for change in &reply.changes {
        let fields = if change.action == StackAction::Create && !change.version_of.is_empty() {
            format!("  (new version of {})", change.version_of)
        } else if change.fields.is_empty() {
            String::new()
        } else if change.kind == "service" {
            format!("  ({})", compose::schema::key_names::compose_keys(&change.fields).join(", "))
        } else {
            format!("  ({})", change.fields.join(", "))
        };
        println!("{}{fields}", change_line(change, false));
    }
    let is_rollback =
        !wait.is_detached() && super::deployed::is_rollback(client, stack, &reply).await?;
    let services =
        wait::targets(&reply.changes, if is_rollback { Goal::Restored } else { Goal::Spec });
    if let Some(revision) = reply.revision {
        println!("stack {stack} is at revision {revision}");
    }
    let has_verdict = match wait::deployed(client, &services, reply.operation, wait).await {
        Ok(has_verdict) => has_verdict,
        Err(error) => {
            return Err(super::deployed::with_way_back(client, stack, &reply, error).await);
        }
    };
    if !wait.is_detached() {
        if !has_verdict {
            super::deployed::ensure_current(client, stack, &reply).await?;
        }
        super::deployed::print_urls(client, &reply).await;
    }
    Ok(())
}

/// What was done to an object, or what would be.
pub(super) fn change_line(change: &StackChange, dry_run: bool) -> String {
    let word = match (change.action, dry_run) {
        (StackAction::Keep, _) => "unchanged",
        (StackAction::Create, false) => "created",
        (StackAction::Update, false) => "updated",
        (StackAction::Remove, false) => "removed",
        (StackAction::Create, true) => "create",
        (StackAction::Update, true) => "update",
        (StackAction::Remove, true) => "remove",
    };
    format!("{word:<9} {:<8} {}", change.kind, change.name)
}

/// Prints how a stack differs from files, or from what was deployed before.
///
/// # Errors
/// When an API call fails.
pub async fn diff(client: &Client, args: &DiffArgs) -> anyhow::Result<ExitCode> {
    // The parser requires the name for revisions.
    let (stack, consent) = (args.stack.as_deref().unwrap_or(""), DataLossArgs::ACCEPTED);
    let plan = match (args.from, args.to) {
        (Some(from), Some(to)) => {
            let differs = super::revisions::between(client, stack, (from, to), args.format).await?;
            return Ok(ExitCode::from(u8::from(differs)));
        }
        (None, Some(to)) => plan::of_rollback(client, stack, Some(to), consent).await?,
        (_, None) => {
            let builds = build::BuildArgs::without_push(args.build);
            let loaded = builds
                .load(client, &args.files, args.stack.as_deref(), build::Purpose::Preview)
                .await?;
            let stack = loaded.stack.name.as_str();
            let mut specs = loaded.stack.specs;
            let (logins, unchecked) = args.images.pin(client, stack, &mut specs).await?;
            // Objects missing from the files count as differences too.
            let query = format!("prune=all{}", consent.query());
            let plan = plan::plan(client, stack, specs.into(), &query, &logins).await?;
            let differs = plan.show(args.format)?;
            if !differs {
                unchecked.check(&[])?;
            }
            return Ok(ExitCode::from(u8::from(differs)));
        }
    };
    Ok(ExitCode::from(u8::from(plan.show(args.format)?)))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[test]
    fn prune_without_value_means_services() {
        #[derive(Parser)]
        struct Line {
            #[command(flatten)]
            args: DeployArgs,
        }
        for (flag, query) in [
            ("--plan", "prune=0"),
            ("--prune", "prune=1"),
            ("--remove-orphans", "prune=orphans"),
            ("--prune=all", "prune=all"),
        ] {
            let args = Line::try_parse_from(["deploy", flag, "shop"]).expect("valid").args;
            assert_eq!(args.query(), query);
        }
    }

    #[test]
    fn prune_that_would_remove_a_secret_is_refused() {
        let removal = |kind: &str, version_of: &str| StackChange {
            action: StackAction::Remove,
            kind: kind.to_owned(),
            name: "key".to_owned(),
            version_of: version_of.to_owned(),
            ..StackChange::default()
        };
        prunes_only_services(&[removal("service", ""), removal("secret", "pw")]).expect("allowed");
        let refusal = prunes_only_services(&[removal("secret", "")]).expect_err("data loss");
        assert!(refusal.to_string().contains("also remove secret key"), "{refusal}");
    }
}
