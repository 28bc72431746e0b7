//! Contexts: named clusters, stored in the docker CLI's location and format.
//!
//! Both programs share the store, so `swarmctl --context` sees the contexts of
//! `docker context create` and vice versa. Each tracks its current context separately, because
//! docker's may be a standalone engine. Format: docs.docker.com/engine/manage-resources/contexts.

use std::path::{Path, PathBuf};

use clap_complete::engine::{ArgValueCandidates, CompletionCandidate};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::endpoint::{
    ApiEndpoint, Credentials, DEFAULT_HOST, Environment, Token, addresses, environment,
};
use crate::{UsageError, private_file};

/// The built-in context: this host's agent.
pub const DEFAULT_CONTEXT: &str = "default";

/// The docker CLI's configuration directory; `None` without a home directory.
#[must_use]
pub fn docker_folder(env: Environment<'_>) -> Option<PathBuf> {
    let home = || env(if cfg!(windows) { "USERPROFILE" } else { "HOME" });
    env("DOCKER_CONFIG")
        .map(PathBuf::from)
        .or_else(|| home().map(|home| PathBuf::from(home).join(".docker")))
}

/// The context store.
#[derive(Clone, Debug)]
pub struct Contexts {
    folder: PathBuf,
}

/// A context as it is listed.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Context {
    pub name: String,
    pub current: bool,
    pub description: String,
    pub host: String,
    /// The TLS files that authenticate the server and the client.
    #[serde(rename = "TLS")]
    pub tls: Vec<String>,
    #[serde(rename = "ClusterID", skip_serializing_if = "String::is_empty")]
    pub cluster_id: String,
    /// Where it turns when its host is lost.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub managers: Vec<String>,
}

/// What a context knows of its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct KnownCluster {
    /// The context's address. After `docker context update` has changed that, the rest is void.
    host: String,
    /// Empty until a manager has answered.
    pub(crate) id: String,
    /// The further URLs that the user has given.
    pub(crate) managers: Vec<String>,
    /// The hosts of the other managers, as the cluster has last named them.
    pub(crate) learned: Vec<String>,
    #[serde(skip)]
    pub(crate) file: Option<PathBuf>,
}

impl KnownCluster {
    fn load(file: PathBuf, host: &str) -> anyhow::Result<KnownCluster> {
        let saved = read::<KnownCluster>(&file)?.filter(|it| it.host == host).unwrap_or_default();
        // A socket stands for its host, whichever cluster that is in.
        let file = (!host.starts_with("unix://") || !saved.managers.is_empty()).then_some(file);
        Ok(KnownCluster { host: host.to_owned(), file, ..saved })
    }

    /// Notes what a manager has said. Without a context, only the given addresses are ever used.
    pub(crate) fn learn(&mut self, id: &str, hosts: Vec<String>) {
        let before = self.clone();
        id.clone_into(&mut self.id);
        let Some(file) = &before.file else { return };
        self.learned = hosts;
        // The context may have been changed or removed while this command ran.
        let meta = read::<Meta>(&file.with_file_name("meta.json")).ok().flatten();
        let saved =
            meta.and_then(|it| KnownCluster::load(file.clone(), &it.endpoints.docker.host).ok());
        if *self != before && saved.as_ref() == Some(&before) {
            // A store that is read-only works with what it has.
            let _ = self.save(file);
        }
    }

    fn save(&self, file: &Path) -> anyhow::Result<()> {
        write(file, &serde_json::to_vec_pretty(self)?)
    }
}

/// `meta.json`, as docker writes it.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Meta {
    name: String,
    #[serde(default)]
    metadata: Metadata,
    #[serde(default)]
    endpoints: Endpoints,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Metadata {
    #[serde(skip_serializing_if = "String::is_empty")]
    description: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Endpoints {
    docker: DockerEndpoint,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct DockerEndpoint {
    host: String,
    #[serde(rename = "SkipTLSVerify")]
    skip_tls_verify: bool,
}

/// Our own settings, stored next to docker's.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Own {
    current_context: String,
}

/// The files of [`Credentials`]. The token is next to docker's endpoint, which does not support one.
const FILES: [&str; 4] = ["docker/ca.pem", "docker/cert.pem", "docker/key.pem", "swarmctl/token"];

const SESSIONS: &str = "swarmctl-sessions";
/// Beside a context's metadata: the other hosts that `cluster up` has set up.
const HOSTS: &str = "hosts.json";
/// Beside it too: the [`KnownCluster`].
const CLUSTER: &str = "cluster.json";

impl Contexts {
    /// The user's store: `$DOCKER_CONFIG`, else `~/.docker`.
    #[must_use]
    pub fn at_home(env: Environment<'_>) -> Contexts {
        Contexts::at(docker_folder(env).unwrap_or_else(|| "/.docker".into()))
    }

    /// The store in a directory.
    #[must_use]
    pub fn at(folder: PathBuf) -> Contexts {
        Contexts { folder }
    }

    /// Every context, the default one first, then by name.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn list(&self) -> anyhow::Result<Vec<Context>> {
        let current = self.current()?;
        let mut found = vec![Context {
            name: DEFAULT_CONTEXT.to_owned(),
            current: current == DEFAULT_CONTEXT,
            description: "The agent of this host, or what the environment says".to_owned(),
            host: environment("SWARMCTL_HOST")
                .or_else(|| environment("DOCKER_HOST"))
                .unwrap_or_else(|| DEFAULT_HOST.to_owned()),
            tls: Vec::new(),
            cluster_id: String::new(),
            managers: Vec::new(),
        }];
        let folders = match std::fs::read_dir(self.folder.join("contexts/meta")) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
            folders => folders?.collect::<Result<Vec<_>, _>>()?,
        };
        for folder in folders {
            let Some(meta) = read::<Meta>(&folder.path().join("meta.json"))? else { continue };
            found.push(self.shown(meta, &current));
        }
        found[1..].sort_by(|a, b| a.name.cmp(&b.name));
        Ok(found)
    }

    fn shown(&self, meta: Meta, current: &str) -> Context {
        let tls = self.files(&meta.name).into_iter().flatten();
        let cluster = self.cluster(&meta.name).unwrap_or_default();
        Context {
            cluster_id: cluster.id,
            managers: [cluster.managers, cluster.learned].concat(),
            current: meta.name == current,
            description: meta.metadata.description,
            host: meta.endpoints.docker.host,
            tls: tls.map(|path| path.display().to_string()).collect(),
            name: meta.name,
        }
    }

    /// The API that a context stands for.
    ///
    /// # Errors
    /// When there is none of that name.
    pub fn endpoint(&self, name: &str) -> anyhow::Result<ApiEndpoint> {
        if name == DEFAULT_CONTEXT {
            return Ok(ApiEndpoint::at(DEFAULT_HOST));
        }
        let Some(meta) = read::<Meta>(&self.meta(name))? else { return Err(self.missing(name)) };
        let docker = meta.endpoints.docker;
        if docker.skip_tls_verify {
            let text = "trusts any server (SkipTLSVerify), which swarmctl does not support; give it a ca.pem";
            anyhow::bail!(UsageError(format!("the context {name:?} {text}")));
        }
        let [tlscacert, tlscert, tlskey, token_file] = self.files(name);
        let credentials = Credentials { tlscacert, tlscert, tlskey, token_file };
        Ok(ApiEndpoint {
            host: docker.host,
            credentials,
            token: None,
            cluster: self.cluster(name)?,
        })
    }

    /// Empty if there is no such context.
    pub(crate) fn cluster(&self, name: &str) -> anyhow::Result<KnownCluster> {
        let path = self.meta(name);
        let Some(meta) = read::<Meta>(&path)? else { return Ok(KnownCluster::default()) };
        KnownCluster::load(path.with_file_name(CLUSTER), &meta.endpoints.docker.host)
    }

    /// The name of the context in use.
    ///
    /// # Errors
    /// When the settings file cannot be read.
    pub fn current(&self) -> anyhow::Result<String> {
        let own: Own = read(&self.folder.join("swarmctl.json"))?.unwrap_or_default();
        let none = own.current_context.is_empty();
        Ok(if none { DEFAULT_CONTEXT.to_owned() } else { own.current_context })
    }

    /// Sets the current context.
    ///
    /// # Errors
    /// When the context does not exist, or the choice cannot be saved.
    pub fn use_(&self, name: &str) -> anyhow::Result<()> {
        if name != DEFAULT_CONTEXT && !self.meta(name).exists() {
            return Err(self.missing(name));
        }
        let own = Own { current_context: name.to_owned() };
        write(&self.folder.join("swarmctl.json"), &serde_json::to_vec_pretty(&own)?)
    }

    /// Saves an endpoint under a name, copying its files.
    ///
    /// # Errors
    /// When the name is taken or invalid, a file cannot be read, or the store cannot be written.
    pub fn create(&self, name: &str, description: &str, api: &ApiEndpoint) -> anyhow::Result<()> {
        check_name(name)?;
        if name == DEFAULT_CONTEXT || self.meta(name).exists() {
            let text = format!(
                "the context {name:?} already exists (to remove it: swarmctl context rm {name})"
            );
            anyhow::bail!(UsageError(text));
        }
        let folder = self.secrets(name);
        let Credentials { tlscacert, tlscert, tlskey, token_file } = &api.credentials;
        // All are read before anything is written.
        let mut contents = Vec::new();
        for (file, kept) in [tlscacert, tlscert, tlskey, token_file].into_iter().zip(FILES) {
            let Some(file) = file else { continue };
            let bytes = std::fs::read(file).map_err(|error| UsageError::file(file, error))?;
            contents.push((folder.join(kept), bytes));
        }
        for (path, bytes) in contents {
            write(&path, &bytes)?;
        }
        // docker takes one address.
        let mut urls = addresses(&api.host).into_iter().map(str::to_owned);
        let mut cluster =
            KnownCluster { host: urls.next().unwrap_or_default(), ..api.cluster.clone() };
        cluster.managers.extend(urls);
        let meta = Meta {
            name: name.to_owned(),
            metadata: Metadata { description: description.to_owned() },
            endpoints: Endpoints {
                docker: DockerEndpoint { host: cluster.host.clone(), skip_tls_verify: false },
            },
        };
        write(&self.meta(name), &serde_json::to_vec(&meta)?)?;
        cluster.save(&self.meta(name).with_file_name(CLUSTER))
    }

    /// Removes a context.
    ///
    /// # Errors
    /// When there is none, it is in use and not `forced`, or its files cannot be removed.
    pub fn remove(&self, name: &str, forced: bool) -> anyhow::Result<()> {
        if name == DEFAULT_CONTEXT {
            anyhow::bail!(UsageError("the context \"default\" cannot be removed".into()));
        }
        if !self.meta(name).exists() {
            return Err(self.missing(name));
        }
        if self.current()? == name {
            anyhow::ensure!(
                forced,
                "the context {name:?} is in use (swarmctl context use default, or --force)"
            );
            self.use_(DEFAULT_CONTEXT)?;
        }
        match std::fs::remove_dir_all(self.secrets(name)) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error.into()),
            _ => {}
        }
        let meta = self.meta(name);
        Ok(std::fs::remove_dir_all(meta.parent().unwrap_or(&meta))?)
    }

    /// The addresses of a context's hosts, its own first. None if there is no such context.
    pub(crate) fn hosts(&self, name: &str) -> anyhow::Result<Vec<String>> {
        if name != DEFAULT_CONTEXT && !self.meta(name).exists() {
            return Ok(Vec::new());
        }
        let others: Vec<String> = read(&self.meta(name).with_file_name(HOSTS))?.unwrap_or_default();
        Ok([self.endpoint(name)?.host].into_iter().chain(others).collect())
    }

    /// Points a context at `manager`, records its cluster, and makes it the current one.
    pub(crate) fn save_cluster(
        &self,
        name: &str,
        id: &str,
        manager: &str,
        mut managers: Vec<String>,
        hosts: impl Iterator<Item = String>,
    ) -> anyhow::Result<()> {
        let others: std::collections::BTreeSet<String> =
            hosts.filter(|host| host != manager).collect();
        let path = self.meta(name);
        if let Some(mut meta) = read::<Meta>(&path)? {
            manager.clone_into(&mut meta.endpoints.docker.host);
            write(&path, &serde_json::to_vec(&meta)?)?;
        } else {
            self.create(name, "", &ApiEndpoint::at(manager))?;
        }
        write(&path.with_file_name(HOSTS), &serde_json::to_vec_pretty(&others)?)?;
        managers.retain(|it| it != manager);
        let cluster = KnownCluster {
            host: manager.to_owned(),
            id: id.to_owned(),
            managers,
            ..KnownCluster::default()
        };
        cluster.save(&path.with_file_name(CLUSTER))?;
        self.use_(name)
    }

    /// The token that `login` stored for an address.
    pub(crate) fn session(&self, host: &str) -> Option<Token> {
        std::fs::read_to_string(self.session_file(host)).ok().map(Token)
    }

    pub(crate) fn save_session(&self, host: &str, token: &Token) -> anyhow::Result<()> {
        write(&self.session_file(host), token.0.as_bytes())
    }

    pub(crate) fn forget_session(&self, host: &str) -> std::io::Result<()> {
        std::fs::remove_file(self.session_file(host))
    }

    fn session_file(&self, host: &str) -> PathBuf {
        self.folder.join(SESSIONS).join(digest(host))
    }

    fn missing(&self, name: &str) -> anyhow::Error {
        let known = self.list().unwrap_or_default();
        let known: Vec<String> = known.into_iter().map(|context| context.name).collect();
        UsageError(format!("no context {name:?} (contexts: {})", known.join(", "))).into()
    }

    fn meta(&self, name: &str) -> PathBuf {
        self.folder.join("contexts/meta").join(digest(name)).join("meta.json")
    }

    fn secrets(&self, name: &str) -> PathBuf {
        self.folder.join("contexts/tls").join(digest(name))
    }

    /// Those of [`FILES`] that the context has.
    fn files(&self, name: &str) -> [Option<PathBuf>; 4] {
        FILES.map(|file| Some(self.secrets(name).join(file)).filter(|path| path.exists()))
    }
}

pub(crate) fn check_name(name: &str) -> anyhow::Result<()> {
    let first = name.chars().next().is_some_and(|c| c.is_ascii_alphanumeric());
    let rest = name.chars().all(|c| c.is_ascii_alphanumeric() || "_.+-".contains(c));
    if !first || !rest || name.len() < 2 {
        let text = "is not a valid name for a context: two or more letters, digits and _.+-, beginning with a letter or digit";
        anyhow::bail!(UsageError(format!("{name:?} {text}")));
    }
    Ok(())
}

/// Names of contexts, for completion in a shell.
#[must_use]
pub fn names() -> ArgValueCandidates {
    ArgValueCandidates::new(|| {
        let contexts = Contexts::at_home(&environment).list().unwrap_or_default();
        contexts.into_iter().map(|context| CompletionCandidate::new(context.name)).collect()
    })
}

fn digest(name: &str) -> String {
    data_encoding::HEXLOWER.encode(&Sha256::digest(name))
}

/// None when there is no such file.
fn read<T: serde::de::DeserializeOwned>(path: &Path) -> anyhow::Result<Option<T>> {
    let text = match std::fs::read(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        text => text.map_err(|error| UsageError::file(path, error))?,
    };
    let read = serde_json::from_slice(&text);
    Ok(Some(read.map_err(|error| UsageError::file(path, error))?))
}

/// Writes a file atomically, readable only by its owner. Creates its directory.
fn write(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    use std::io::Write as _;
    path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    // Commands may run side by side.
    let new = path.with_extension(format!("{}.new", std::process::id()));
    let mut file = private_file::options().create(true).truncate(true).open(&new)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    Ok(std::fs::rename(&new, path)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store() -> (tempfile::TempDir, Contexts) {
        let folder = tempfile::tempdir().expect("a folder");
        let contexts = Contexts::at(folder.path().to_owned());
        (folder, contexts)
    }

    fn at(host: &str) -> ApiEndpoint {
        ApiEndpoint { host: host.to_owned(), ..ApiEndpoint::default() }
    }

    #[test]
    fn a_context_is_kept_used_and_forgotten() {
        let (folder, contexts) = store();
        let ca = folder.path().join("some-ca");
        std::fs::write(&ca, "a certificate").expect("written");
        let mut api = at("tcp://m1:2376");
        api.credentials.tlscacert = Some(ca);
        contexts.create("prod", "the shop", &api).expect("kept");
        contexts.use_("prod").expect("in use");
        assert_eq!(contexts.current().expect("one"), "prod");
        let found = contexts.endpoint("prod").expect("there");
        let kept = found.credentials.tlscacert.expect("its own copy");
        assert_eq!(std::fs::read_to_string(&kept).expect("read"), "a certificate");

        assert!(contexts.create("prod", "", &api).is_err(), "the name is taken");
        assert!(contexts.remove("prod", false).is_err(), "it is in use");
        contexts.remove("prod", true).expect("forgotten");
        assert_eq!(contexts.current().expect("one"), DEFAULT_CONTEXT);
        assert!(contexts.endpoint("prod").is_err());
        assert!(!kept.exists());
    }

    #[test]
    fn learned_managers_are_saved_unless_the_context_has_changed() {
        let (_folder, contexts) = store();
        contexts.create("prod", "", &at("ssh://a,ssh://b")).expect("kept");
        let saved = || contexts.cluster("prod").expect("readable");
        let mut running = saved();
        running.learn("one", vec!["c".into()]);
        assert_eq!(contexts.list().expect("a list")[1].managers, ["ssh://b", "c"]);
        assert_eq!(saved().id, "one");
        contexts
            .save_cluster("prod", "two", "ssh://d", Vec::new(), std::iter::empty())
            .expect("kept");
        running.learn("one", Vec::new());
        assert_eq!(saved().id, "two");
    }

    #[test]
    fn docker_contexts_are_read() {
        let (folder, contexts) = store();
        // As `docker context create remote --docker host=tcp://m1:2376` names and writes it.
        let digest = "b71199ebd070b36beab7317920c2c2f1d777df8d05e5527d8458fda57cb17a7a";
        let meta = folder.path().join("contexts/meta").join(digest);
        std::fs::create_dir_all(&meta).expect("a folder");
        let text = r#"{"Name":"remote","Metadata":{"Description":"d","Extra":1},
            "Endpoints":{"docker":{"Host":"tcp://m1:2376","SkipTLSVerify":false}}}"#;
        std::fs::write(meta.join("meta.json"), text).expect("written");
        assert_eq!(contexts.endpoint("remote").expect("there").host, "tcp://m1:2376");
        let names: Vec<String> =
            contexts.list().expect("a list").into_iter().map(|context| context.name).collect();
        assert_eq!(names, ["default", "remote"]);
    }

    #[test]
    fn a_wrong_name_or_file_keeps_nothing() {
        let (folder, contexts) = store();
        for name in ["default", "", "a", "-x", "a/b", "../x", "a b"] {
            assert!(contexts.create(name, "", &at("tcp://m1:2376")).is_err(), "{name}");
        }
        let mut api = at("tcp://m1:2376");
        api.credentials.token_file = Some(folder.path().join("missing"));
        assert!(contexts.create("prod", "", &api).is_err());
        assert_eq!(contexts.list().expect("a list").len(), 1);
        assert!(!folder.path().join("contexts").exists());
    }
}
