//! Asks Traefik which routers it serves. Its API is usually off, so a temporary copy of it is asked.
//!
//! The copy listens only on its own loopback, mounts everything read-only, and orders no certificates.

use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, bail};
use data_encoding::BASE64;
use http::Request;
use hyper_util::rt::TokioIo;
use model::api::Task;
use model::log_stream::{LogLine, Splitter};
use model::spec::{ContainerSpec, EngineOptions, LOCAL_VOLUMES_LABEL, ServiceSpec};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use transport::client::{boxed, full, send};

use super::config::Config;
use super::exposure::RuntimeConfig;
use crate::client::{Client, body_of};

/// Begins the names of the service and its secret, and is the label that marks them as ours.
const NAME: &str = "swarmctl-traefik-import";
/// More parts than any of Traefik's keys has. It bounds the recursion over a key.
const MAX_DEPTH: usize = 16;
const API_PORT: u16 = 8080;
const TIMEOUT: Duration = Duration::from_secs(90);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const INTERVAL: Duration = Duration::from_millis(250);
/// An older copy is that of an import which was killed.
const ABANDONED_AFTER: Duration = Duration::from_secs(120);
/// Providers deliver one by one, and Traefik does not say when all have. An answer counts when it has
/// stood for the first span if it is good, and else for the second.
const SETTLED: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(6)];

/// The running Traefik that is copied.
pub(super) struct DryRun<'a> {
    pub client: Client<'a>,
    pub cancel: &'a CancellationToken,
    pub spec: &'a ServiceSpec,
    pub node: &'a str,
    pub command: &'a [String],
    /// Its static configuration, with keys as they were spelt.
    pub config: &'a Config,
}

impl DryRun<'_> {
    /// The objections that `judge` has to the copy's routers, followed by the errors in its log.
    pub async fn objections(
        &self,
        judge: impl Fn(&RuntimeConfig) -> Vec<String>,
    ) -> anyhow::Result<Vec<String>> {
        let name = format!("{NAME}-{:x}", jiff::Timestamp::now().subsec_nanosecond());
        let outcome = async {
            // Not cut short, because a create could then take effect after the clean-up.
            let service = self.start(&name).await?;
            tokio::select! {
                () = self.cancel.cancelled() => bail!("interrupted"),
                outcome = self.ask(&service, judge) => outcome,
            }
        };
        let outcome = outcome.await;
        self.remove(&name).await.with_context(|| format!("cannot remove {name}"))?;
        outcome
    }

    async fn start(&self, name: &str) -> anyhow::Result<String> {
        let data = BASE64.encode(static_config(self.config).to_string().as_bytes());
        let secret = json!({"Name": name, "Labels": {NAME: ""}, "Data": data});
        let secret: Value = self.client.post("/secrets/create", &secret).await?;
        let networks = self.spec.effective_networks().iter().filter(|it| it.target != "host");
        let service = json!({
            "Name": name,
            "Labels": {NAME: "", "traefik.enable": "false", LOCAL_VOLUMES_LABEL: "shared"},
            "TaskTemplate": {
                "ContainerSpec": self.container(name, &secret["ID"])?,
                "Networks": Vec::from_iter(networks.map(|it| json!({"Target": it.target}))),
                "Placement": {"Constraints": [format!("node.id=={}", self.node)]},
                "RestartPolicy": {"Condition": "none"},
            },
        });
        let created: Value = self.client.post("/services/create", &service).await?;
        Ok(created["ID"].as_str().context("the service has no id")?.to_owned())
    }

    fn container(&self, name: &str, secret: &Value) -> anyhow::Result<ContainerSpec> {
        let mut spec = self.spec.task_template.container_spec.clone().unwrap_or_default();
        spec.command = self.command.iter().take_while(|it| !it.starts_with('-')).cloned().collect();
        spec.args = vec![format!("--configFile=/run/secrets/{NAME}.yml")];
        let file = json!({"Name": format!("{NAME}.yml"), "UID": "0", "GID": "0", "Mode": 0o444});
        let secret = json!({"SecretID": secret, "SecretName": name, "File": file});
        spec.secrets.push(serde_json::from_value(secret)?);
        spec.mounts.iter_mut().for_each(|mount| mount.read_only = true);
        spec.labels = [("traefik.enable".to_owned(), "false".to_owned())].into();
        spec.hostname.clear();
        spec.healthcheck = serde_json::from_value(json!({"Test": ["NONE"]}))?;
        spec.stop_signal = "SIGKILL".to_owned();
        spec.engine = Some(Box::new(EngineOptions {
            pull_policy: "never".to_owned(),
            network_mode: String::new(),
            mac_address: String::new(),
            ..*spec.engine.unwrap_or_default()
        }));
        Ok(spec)
    }

    async fn ask(
        &self,
        service: &str,
        judge: impl Fn(&RuntimeConfig) -> Vec<String>,
    ) -> anyhow::Result<Vec<String>> {
        let (mut last, mut since, mut trouble) = (None, Instant::now(), anyhow!("it has no task"));
        let deadline = since + TIMEOUT;
        while Instant::now() < deadline {
            sleep(INTERVAL).await;
            let tasks = self.client.list::<Task>("tasks", "service", service).await;
            let Ok(mut tasks) = tasks.map_err(|error| trouble = error) else { continue };
            let Some(task) = tasks.pop() else { continue };
            if matches!(&*task.status.state, "failed" | "rejected" | "complete") {
                bail!("it has ended: {}\n{}", task.status.err, self.errors(&task).await.join("\n"));
            }
            let answer = timeout(REQUEST_TIMEOUT, self.runtime_config(&task)).await;
            match answer.context("its API does not answer").flatten() {
                Err(error) => trouble = error,
                Ok(config) if last.as_ref() != Some(&config) => {
                    (last, since) = (Some(config), Instant::now());
                    trouble = anyhow!("its routers keep changing");
                }
                Ok(config) => match judge(&config) {
                    found if since.elapsed() < SETTLED[usize::from(!found.is_empty())] => {}
                    found if found.is_empty() => return Ok(found),
                    found => return Ok([found, self.errors(&task).await].concat()),
                },
            }
        }
        bail!("no answer within {} s: {trouble:#}", TIMEOUT.as_secs())
    }

    async fn runtime_config(&self, task: &Task) -> anyhow::Result<RuntimeConfig> {
        let forward = Request::post(format!("/tasks/{}/port-forward?port={API_PORT}", task.id));
        let forward = forward.header("connection", "Upgrade").header("upgrade", "tcp");
        let stream = hyper::upgrade::on(self.client.send(forward, Vec::new()).await?).await?;
        let request = Request::get("/api/rawdata").header("host", "localhost").body(full(""))?;
        let response = send(TokioIo::new(stream), request).await?;
        Ok(serde_json::from_slice(&body_of(response.map(boxed)).await?)?)
    }

    /// Why it skips services or files. Errors of routers are left out: they may have passed.
    async fn errors(&self, task: &Task) -> Vec<String> {
        let path = format!("/tasks/{}/logs?stdout=1&stderr=1&tail=1000", task.id);
        let Ok(Ok(log)) = timeout(REQUEST_TIMEOUT, self.client.bytes(&path)).await else {
            return Vec::new();
        };
        let lines = Splitter::framed().push(&log).unwrap_or_default();
        let describe = |line: &LogLine| {
            let line = String::from_utf8_lossy(line.text.trim_ascii_end());
            let entry = serde_json::from_str(&line).unwrap_or_else(|_| json!({"error": line}));
            let parts = ["container", "message", "msg", "error"].map(|key| entry[key].as_str());
            let text = Vec::from_iter(parts.into_iter().flatten()).join(": ");
            let is_left_out = entry.get("entryPointName").is_some()
                || ["resolver", "deprecated"].iter().any(|word| text.contains(word));
            (!is_left_out).then(|| format!("Traefik's log: {text}"))
        };
        let mut errors: Vec<String> = lines.iter().filter_map(describe).collect();
        errors.sort();
        errors.dedup();
        errors
    }

    /// Removes this copy, and abandoned ones.
    async fn remove(&self, name: &str) -> anyhow::Result<()> {
        let limit = jiff::Timestamp::now() - ABANDONED_AFTER;
        let is_due = |object: &&Value| {
            let created = object["CreatedAt"].as_str().and_then(|it| it.parse().ok());
            object["Spec"]["Name"] == name || created.is_some_and(|at: jiff::Timestamp| at < limit)
        };
        for kind in ["services", "secrets"] {
            let found: Vec<Value> = self.client.list(kind, "label", NAME).await?;
            for id in found.iter().filter(is_due).filter_map(|it| it["ID"].as_str()) {
                self.client.send(Request::delete(format!("/{kind}/{id}")), Vec::new()).await?;
            }
        }
        Ok(())
    }
}

/// What decides on routers, and an API. JSON is valid YAML.
fn static_config(original: &Config) -> Value {
    let mut config = json!({});
    for (key, value) in &original.0 {
        let lower = key.to_lowercase();
        let mut path: Vec<&str> = lower.splitn(MAX_DEPTH, '.').collect();
        let value = match path[..] {
            ["entrypoints", _, "http", "middlewares"] if value.is_empty() => continue,
            ["entrypoints", _, "address"] if value.ends_with("/udp") => json!("127.0.0.1:0/udp"),
            ["entrypoints", _, "address"] => json!("127.0.0.1:0"),
            ["entrypoints", _, "http", "middlewares"] => value.split(',').map(str::trim).collect(),
            ["entrypoints", _, "asdefault"]
            | ["entrypoints", _, "http", "tls", "options"]
            | ["providers", "swarm" | "docker" | "file", _, ..]
            | ["core", _] => json!(value),
            ["entrypoints", _, "http", "tls", ..] | ["providers", "swarm" | "docker"]
                if !value.eq_ignore_ascii_case("false") =>
            {
                path.truncate(4);
                json!({})
            }
            _ => continue,
        };
        if path[0] == "entrypoints" {
            path[1] = key.split('.').nth(1).unwrap_or_default();
        }
        insert(&mut config, &path, value);
    }
    config["providers"]["providersthrottleduration"] = json!("100ms");
    if config.get("entrypoints").is_none() {
        config["entrypoints"]["http"]["address"] = json!("127.0.0.1:0");
    }
    config["entrypoints"]["traefik"] = json!({"address": format!("127.0.0.1:{API_PORT}")});
    config["api"] = json!({"insecure": true});
    config["global"] = json!({"checkNewVersion": false, "sendAnonymousUsage": false});
    config["log"] = json!({"level": "ERROR", "format": "json"});
    config
}

/// A section wins over the flag that turns it on. Flags may spell one name in several ways.
fn insert(config: &mut Value, path: &[&str], value: Value) {
    match (path, config) {
        ([], Value::Object(_)) => {}
        ([], config) => *config = value,
        ([first, rest @ ..], Value::Object(map)) => {
            let known = map.keys().find(|key| key.eq_ignore_ascii_case(first)).cloned();
            let entry = map.entry(known.unwrap_or_else(|| (*first).to_owned()));
            insert(entry.or_insert(Value::Null), rest, value);
        }
        (_, config) => {
            *config = json!({});
            insert(config, path, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_routes_alike_but_opens_no_port_and_orders_nothing() {
        let flags = "--entryPoints.webSecure.address=:443 --entrypoints.websecure.http.tls.certResolver=a \
            --entrypoints.webSecure.http.middlewares=a@file,b@file --providers.swarm --accesslog \
            --entrypoints.web.http.middlewares= \
            --providers.swarm.exposedByDefault=false --certificatesresolvers.a.acme.email=a@b.c";
        let config =
            static_config(&Config::of_flags(&Vec::from_iter(flags.split(' ').map(Into::into))));
        let http = json!({"tls": {}, "middlewares": ["a@file", "b@file"]});
        assert_eq!(
            config["entrypoints"]["webSecure"],
            json!({"address": "127.0.0.1:0", "http": http})
        );
        assert_eq!(config["providers"]["swarm"], json!({"exposedbydefault": "false"}));
        assert!(config["entrypoints"]["web"].is_null(), "an empty list names no middleware");
        assert!(!config.to_string().contains("resolver") && config.get("accesslog").is_none());
    }
}
