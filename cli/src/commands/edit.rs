//! `edit`: changes the spec of a service, a node or the cluster in a text editor.

use std::path::Path;
use std::process::Command;

use anyhow::Context as _;
use model::api::ServiceUpdated;
use model::diff::{Lists, differences};
use model::json::{Readable, unknown_keys};
use model::object::Goal;
use model::spec::{ClusterSpec, NodeSpec, STACK_LABEL, ServiceSpec};
use serde::Serialize;
use serde_json::Value;

use super::common::find_object;
use crate::client::{Client, DockerError};
use crate::endpoint::environment;
use crate::wait;
use crate::{UsageError, names};

/// `swarmctl edit`
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    swarmctl edit shop_web\n  \
    swarmctl edit node w1\n  \
    swarmctl edit cluster\n\n\
    Opens the spec as YAML in $VISUAL or $EDITOR. If somebody else changes the object meanwhile, nothing is \
    overwritten.")]
pub struct EditArgs {
    /// Object to edit: NAME, `service NAME`, `node NAME` or `cluster`
    #[arg(required = true, num_args = 1..=2, value_name = "NAME", add = names::of(names::NameKind::Service))]
    words: Vec<String>,
    #[command(flatten)]
    wait: wait::WaitArgs,
}

/// Opens the editor and applies what was saved.
///
/// # Errors
/// When the result is invalid or refused; the edited file is then kept.
pub async fn run(client: &Client, args: &EditArgs) -> anyhow::Result<()> {
    let words: Vec<&str> = args.words.iter().map(String::as_str).collect();
    let (kind, object) = match words[..] {
        ["cluster"] => ("cluster", client.get("/swarm").await?),
        [name] => find_object(client, &["service", "node"], name).await?,
        [kind @ ("service" | "node"), name] => find_object(client, &[kind], name).await?,
        _ => {
            anyhow::bail!(UsageError(
                "expected NAME, service NAME, node NAME or cluster".to_owned()
            ));
        }
    };
    // Mode 0600: variables may hold passwords.
    let file = tempfile::Builder::new()
        .prefix("swarmctl-edit-")
        .suffix(".yaml")
        .tempfile()?
        .into_temp_path();
    let hint =
        "# Save and quit to apply; an unchanged or empty file cancels. Durations are nanoseconds.";
    std::fs::write(&file, format!("{hint}\n{}", serde_yaml::to_string(&object["Spec"])?))?;
    open_editor(&file)?;
    match apply(client, kind, &object, &file).await {
        Ok(true) if kind == "service" => {
            drop(file);
            let id = object["ID"].as_str().unwrap_or("").to_owned();
            wait::converged(client, &[(id, Goal::Spec)], &args.wait).await
        }
        Ok(_) => Ok(()),
        Err(error) => {
            eprintln!("Your version is saved in {}", file.keep()?.display());
            Err(error)
        }
    }
}

fn open_editor(file: &Path) -> anyhow::Result<()> {
    let default = if cfg!(windows) { "notepad" } else { "vi" };
    let editor = environment("VISUAL")
        .or_else(|| environment("EDITOR"))
        .unwrap_or_else(|| default.to_owned());
    // As in git, the variable is a shell command, such as `code --wait`.
    let status = if cfg!(windows) {
        Command::new("cmd").arg("/C").args(editor.split_whitespace()).arg(file).status()
    } else {
        Command::new("sh").args(["-c", &format!("{editor} \"$1\""), "sh"]).arg(file).status()
    };
    let status = status.with_context(|| format!("cannot run the editor {editor}"))?;
    anyhow::ensure!(
        status.success(),
        "the editor {editor} failed ({status}); nothing was changed. EDITOR chooses another"
    );
    Ok(())
}

/// Returns whether there was anything to apply.
async fn apply(client: &Client, kind: &str, object: &Value, file: &Path) -> anyhow::Result<bool> {
    let parse = match kind {
        "service" => parse::<ServiceSpec>,
        "node" => parse::<NodeSpec>,
        _ => parse::<ClusterSpec>,
    };
    let spec = parse(&std::fs::read_to_string(file)?, &object["Spec"])
        .map_err(|error| UsageError(error.to_string()))?;
    if spec.is_null() || spec == object["Spec"] {
        println!("No changes.");
        return Ok(false);
    }
    let changes = differences(&object["Spec"], &spec, "", Lists::ByItem);
    let (id, version) = (object["ID"].as_str().unwrap_or(""), &object["Version"]["Index"]);
    let path = match kind {
        "service" => {
            format!("/services/{id}/update?version={version}&registryAuthFrom=spec&hostIPFrom=spec")
        }
        "node" => format!("/nodes/{id}/update?version={version}"),
        _ => format!("/swarm/update?version={version}"),
    };
    let updated: Option<ServiceUpdated> = match client.post(&path, &spec).await {
        Err(error) if error.is(DockerError::StaleVersion) => {
            anyhow::bail!(
                "the {kind} was changed while you edited it; your version was not applied. Edit it again"
            )
        }
        response => response?,
    };
    changes.iter().for_each(|change| println!("changed {}", change.path));
    crate::warnings::print(updated.and_then(|updated| updated.warnings).unwrap_or_default());
    if let Some(stack) = spec["Labels"][STACK_LABEL].as_str() {
        eprintln!(
            "note: the next deploy of stack {stack} undoes this, unless its file changes too"
        );
    }
    Ok(true)
}

/// The edited spec; null for an empty file. Reading it as its type gives errors their lines.
fn parse<T: Readable + Serialize>(text: &str, original: &Value) -> anyhow::Result<Value> {
    let edited: Value = serde_yaml::from_str(text)?;
    if edited.is_null() || edited == *original {
        return Ok(edited);
    }
    // The API ignores unknown keys, as Docker's does, so a typo would pass in silence.
    let (mut unknown, earlier) = (unknown_keys::<T>(edited), unknown_keys::<T>(original.clone()));
    unknown.retain(|key| !earlier.contains(key));
    anyhow::ensure!(
        unknown.is_empty(),
        "unknown key {} (check its spelling and indentation)",
        unknown.join(", ")
    );
    Ok(serde_json::to_value(serde_yaml::from_str::<T>(text)?)?)
}
