//! Reads the command, the variables and the files of Traefik's running container, on any node.

use std::io::Read as _;

use anyhow::{Context as _, bail};
use http::StatusCode;
use serde::Deserialize;
use transport::client::encoded;

use crate::client::{Client, Refused};

const MAX_LINKS: usize = 8;

/// A running container.
pub(super) struct Container<'a> {
    client: Client<'a>,
    id: String,
    /// Its program and arguments.
    pub command: Vec<String>,
    pub variables: Vec<String>,
    directory: String,
    started_at: jiff::Timestamp,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Inspection {
    config: Settings,
    state: State,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct State {
    started_at: jiff::Timestamp,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Settings {
    entrypoint: Option<Vec<String>>,
    cmd: Option<Vec<String>>,
    env: Option<Vec<String>>,
    working_dir: Option<String>,
}

/// An entry of a directory, or a file by itself.
enum Entry {
    File { bytes: Vec<u8>, is_changed: bool },
    Link(String),
}

impl<'a> Container<'a> {
    pub async fn inspect(client: Client<'a>, id: String) -> anyhow::Result<Container<'a>> {
        let Inspection { config, state } = client.get(&format!("/containers/{id}/json")).await?;
        Ok(Container {
            client,
            id,
            command: config.entrypoint.into_iter().chain(config.cmd).flatten().collect(),
            variables: config.env.unwrap_or_default(),
            started_at: state.started_at,
            directory: config.working_dir.unwrap_or_default(),
        })
    }

    pub fn variable(&self, name: &str) -> Option<&str> {
        self.variables.iter().find_map(|it| it.strip_prefix(name)?.strip_prefix('='))
    }

    /// The text of a file; `None` if there is none.
    pub async fn file(&self, path: &str) -> anyhow::Result<Option<String>> {
        Ok(self.read(path).await?.map(|(text, _)| text))
    }

    /// The same for a file that Traefik reads only at its start. One that has changed since is refused.
    pub async fn file_of_start(&self, path: &str) -> anyhow::Result<Option<String>> {
        match self.read(path).await? {
            Some((_, true)) => bail!(
                "{path} has changed since Traefik started, so it may not be what Traefik runs; restart Traefik first (swarmctl service update --force)"
            ),
            read => Ok(read.map(|(text, _)| text)),
        }
    }

    /// With whether it has changed since the container started.
    async fn read(&self, path: &str) -> anyhow::Result<Option<(String, bool)>> {
        let mut path = self.absolute(path);
        for _ in 0..MAX_LINKS {
            match self.entries(&path).await?.into_iter().find(|(name, _)| *name == path) {
                None => return Ok(None),
                Some((_, Entry::File { bytes, is_changed })) => {
                    let text = String::from_utf8(bytes).ok().map(|text| (text, is_changed));
                    return text.map(Some).with_context(|| format!("{path} is not UTF-8 text"));
                }
                Some((_, Entry::Link(target))) => path = beside(&path, &target),
            }
        }
        bail!("{path} is a loop of symbolic links")
    }

    /// The paths of the files and links in a directory, and below it.
    pub async fn list(&self, directory: &str) -> anyhow::Result<Vec<String>> {
        // With `/.` the engine follows a link to the directory.
        let entries = self.entries(&format!("{}/.", self.absolute(directory))).await?;
        Ok(entries.into_iter().map(|(path, _)| path).collect())
    }

    fn absolute(&self, path: &str) -> String {
        beside(&format!("{}/", self.directory), path.trim_end_matches('/'))
    }

    async fn entries(&self, path: &str) -> anyhow::Result<Vec<(String, Entry)>> {
        let url = format!("/containers/{}/archive?path={}", self.id, encoded(path));
        let archive = match self.client.bytes(&url).await {
            Err(error) if Refused::status_of(&error) == Some(StatusCode::NOT_FOUND) => {
                return Ok(Vec::new());
            }
            read => read.with_context(|| format!("cannot read {path} in Traefik's container"))?,
        };
        let mut entries = Vec::new();
        for entry in tar::Archive::new(&archive[..]).entries()? {
            let mut entry = entry?;
            let name = beside(path, &String::from_utf8_lossy(&entry.path_bytes()));
            if entry.header().entry_type().is_symlink() {
                let target = entry.link_name_bytes().unwrap_or_default();
                entries.push((name, Entry::Link(String::from_utf8_lossy(&target).into_owned())));
            } else if !entry.header().entry_type().is_dir() {
                let mut bytes = Vec::new();
                entry.read_to_end(&mut bytes)?;
                // An archive rounds to seconds.
                let is_changed =
                    entry.header().mtime()? > self.started_at.as_second().unsigned_abs() + 1;
                entries.push((name, Entry::File { bytes, is_changed }));
            }
        }
        Ok(entries)
    }
}

/// The absolute path of `name`, seen from the directory of `path`.
fn beside(path: &str, name: &str) -> String {
    compose::path::absolute(path.rsplit_once('/').map_or("", |it| it.0), name)
}
