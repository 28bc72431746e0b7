//! `convert`: turns a `docker run` line, a container or an existing `docker compose` project into a
//! Compose file.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal as _;
use std::process::ExitCode;

use anyhow::Context as _;
use compose::docker_run::{Converted, Project, convert, inspected, project};
use serde_json::Value;

use crate::client::{Client, encoded};

/// `swarmctl convert`
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    swarmctl convert docker run -d --name web -p 80:80 nginx\n  \
    swarmctl convert --container web          a container of this host's engine\n  \
    swarmctl convert --project shop > shop.yml\n                                            \
    what `docker compose` runs here, with its volumes\n  \
    docker inspect web | swarmctl convert     from the output of docker inspect\n  \
    history | grep 'docker run' | tail -1 | cut -c8- | swarmctl convert\n\n\
    Options that have no equivalent in a Compose file are listed on standard error.\n\
    Exit code: 0, or 2 when the line is wrong.")]
pub struct ConvertArgs {
    /// Convert this container
    #[arg(long, value_name = "CONTAINER", conflicts_with = "line")]
    container: Option<String>,
    /// Convert this `docker compose` project on the local host
    #[arg(long, value_name = "PROJECT", conflicts_with_all = ["container", "line"])]
    project: Option<String>,
    /// A full `docker run` command; read from standard input if omitted
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "LINE")]
    line: Vec<String>,
}

impl ConvertArgs {
    /// Whether the conversion needs an engine.
    #[must_use]
    pub fn needs_engine(&self) -> bool {
        self.container.is_some() || self.project.is_some()
    }
}

/// Converts a command line, or standard input.
///
/// # Errors
/// When standard input cannot be read.
pub fn run(args: &ConvertArgs) -> anyhow::Result<ExitCode> {
    if !args.line.is_empty() {
        return Ok(print(convert(&args.line)));
    }
    anyhow::ensure!(
        !std::io::stdin().is_terminal(),
        "nothing to convert: give a `docker run` line, or --container NAME"
    );
    let text = std::io::read_to_string(std::io::stdin()).context("standard input")?;
    Ok(print(of_text(&text)))
}

/// Converts a container or a project of this host.
///
/// # Errors
/// When an API call fails, or there is no such project.
pub async fn container(client: &Client, args: &ConvertArgs) -> anyhow::Result<ExitCode> {
    if let Some(name) = &args.project {
        return convert_project(client, name).await;
    }
    let name = args.container.as_deref().unwrap_or_default();
    let container: Value = client.get(&format!("/containers/{}/json", encoded(name))).await?;
    let image = container["Image"].as_str().unwrap_or_default();
    // Without the image its defaults end up in the output too, which is harmless.
    let image: Option<Value> = client.get(&format!("/images/{}/json", encoded(image))).await.ok();
    Ok(print(inspected(&container, image.as_ref())))
}

/// The label that the Compose plugin sets on everything it creates.
const PROJECT: &str = "com.docker.compose.project";

async fn convert_project(client: &Client, name: &str) -> anyhow::Result<ExitCode> {
    let label = format!("{PROJECT}={name}");
    // Skip the one-off containers of `docker compose run`.
    let of_project = [("label", label.as_str()), ("label", "com.docker.compose.oneoff=False")];
    let found: Vec<Value> = client.list("/containers/json?all=1", &of_project).await?;
    if found.is_empty() {
        let others: Vec<Value> =
            client.list("/containers/json?all=1", &[("label", PROJECT)]).await?;
        let others = others.iter().filter_map(|c| c["Labels"][PROJECT].as_str());
        let others: Vec<&str> = others.collect::<BTreeSet<_>>().into_iter().collect();
        let others = if others.is_empty() { "none".to_owned() } else { others.join(", ") };
        anyhow::bail!(
            "no container of a project `{name}` on {}; projects there: {others}",
            client.host()
        );
    }
    let mut containers = Vec::<Value>::with_capacity(found.len());
    let mut images = BTreeMap::<String, Value>::new();
    for container in &found {
        let id = container["Id"].as_str().unwrap_or_default();
        let container: Value = client.get(&format!("/containers/{}/json", encoded(id))).await?;
        let image = container["Image"].as_str().unwrap_or_default().to_owned();
        if !images.contains_key(&image)
            && let Ok(known) = client.get(&format!("/images/{}/json", encoded(&image))).await
        {
            images.insert(image, known);
        }
        containers.push(container);
    }
    let networks: Vec<Value> = client.list("/networks", &[("label", &label)]).await?;
    let info: Value = client.get("/info").await?;
    let images: Vec<Value> = images.into_values().collect();
    Ok(print(project(&Project {
        host: info["Name"].as_str().unwrap_or_default(),
        containers: &containers,
        images: &images,
        networks: &networks,
    })))
}

/// Converts a command, which may span lines, or the JSON of `docker inspect`.
fn of_text(text: &str) -> Result<Converted, compose::docker_run::ConvertError> {
    if let Ok(json) = serde_json::from_str::<Value>(text) {
        return inspected(&json, None);
    }
    let line = text.replace("\\\r\n", " ").replace("\\\n", " ");
    let words = compose::quantity::words::split(line.trim().trim_start_matches("$ "));
    let words = words.map_err(|e| compose::docker_run::ConvertError::Words(e.to_string()))?;
    convert(&words)
}

fn print(result: Result<Converted, compose::docker_run::ConvertError>) -> ExitCode {
    match result {
        Ok(result) => {
            for note in &result.notes {
                eprintln!("note: {note}");
            }
            print!("{}", result.yaml);
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("swarmctl: {error}");
            ExitCode::from(2)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_over_several_lines_and_what_docker_inspect_says_are_both_read() {
        let line = "$ docker run -d \\\n  --name web \\\n  -p 80:80 nginx:1\n";
        let result = of_text(line).expect("a line");
        assert!(result.yaml.contains("  web:\n"), "{}", result.yaml);
        assert!(result.yaml.contains("- \"80:80\"\n"), "{}", result.yaml);
        let json = r#"[{"Name": "/db", "Config": {"Image": "redis:7", "Env": ["A=b"]}}]"#;
        let result = of_text(json).expect("a container");
        assert!(result.yaml.contains("  db:\n"), "{}", result.yaml);
        assert!(of_text("docker ps").is_err());
    }
}
