//! Reads a running Traefik's whole configuration, and makes it the ingress's.
//!
//! The leader runs this for `POST /ingress/import`. It needs only the API, so the client runs the same
//! code against managers of 0.2.0, which lack that route.
//!
//! `container` and `config` read, `settings` and `certificates` translate, `dry_run` and `exposure`
//! check the result against a copy of Traefik, and `report` describes it.

mod certificates;
mod client;
mod config;
mod container;
mod differences;
mod dry_run;
mod exposure;
mod report;
mod settings;

use std::collections::BTreeSet;

use anyhow::{Context as _, bail, ensure};
use http::StatusCode;
use model::api::{ImportReport, ImportRequest, IngressStatus, Service, Task};
use model::routing::{
    INGRESS_PREFIX, IngressSettings, Route, RouteTable, RoutedService, TRAEFIK_PREFIX, is_routed,
};
use model::spec::{Labels, ServiceSpec};
use serde_json::Value;
use tokio_util::sync::CancellationToken;
use transport::client::encoded;

use certificates::Certificate;
use client::Client;
pub use client::{Refused, Transport};
use config::Config;
use container::Container;
use dry_run::DryRun;
use settings::{IngressPorts, Translation};

const EXTENSIONS: [&str; 3] = [".toml", ".yaml", ".yml"];

/// The context of an error that came after the report, when a part may have been stored.
#[derive(Debug, thiserror::Error)]
#[error("the import is incomplete")]
pub struct Incomplete(pub ImportReport);

/// Imports, or only reports. `cancel` ends it unless it has begun to store its result.
///
/// # Errors
/// When a call fails, or the ingress would serve what Traefik refuses. It is safe to repeat.
pub async fn run(
    api: &dyn Transport,
    request: &ImportRequest,
    cancel: &CancellationToken,
) -> anyhow::Result<ImportReport> {
    let client = Client(api);
    let traefik: Service = client.get(&format!("/services/{}", encoded(&request.service))).await?;
    let mut services: Vec<Service> = client.get("/services?status=true").await?;
    services.retain(|service| service.id != traefik.id);
    let others = services.iter().filter_map(|it| Some((it.id.parse().ok()?, &*it.spec)));
    let others: Vec<(model::ServiceId, &ServiceSpec)> = others.collect();
    let mut cluster: Value = client.get("/swarm").await?;
    let labels: Option<Labels> = serde_json::from_value(cluster["Spec"]["Labels"].take())?;
    let mut labels = labels.unwrap_or_default();
    let old = IngressSettings::of(&labels);
    let are_free = !others.iter().any(|(_, spec)| is_routed(&spec.labels, false));
    let ports = IngressPorts { http: old.http_port, https: old.https_port, are_free };

    let (node, container) = running_container(client, &traefik).await?;
    let container = Container::inspect(client, container).await?;
    let config = static_config(&container).await.context("nothing was imported")?;
    let read = read(&container, config.lowercased(), &traefik.spec, &others, ports).await;
    let (mut translation, certificates) = read.context("nothing was imported")?;
    translation.limit_trust(&labels);
    merge(&mut labels, &mut translation);
    let (settings, errors) = IngressSettings::read(&labels);
    let errors: Vec<String> = errors.iter().map(ToString::to_string).collect();
    ensure!(errors.is_empty(), "nothing was imported: {}", errors.join("; "));
    let routed = others.iter().map(|(id, spec)| RoutedService::new(*id, spec, &settings));
    let routed: Vec<_> = routed.filter(|service| is_routed(&service.labels, true)).collect();
    let table = RouteTable::new(&routed, &settings.imported());
    if !request.no_verify {
        let (spec, node, command) = (&*traefik.spec, &*node, &*container.command);
        let copy = DryRun { client, cancel, spec, node, command, config: &config };
        verify(&copy, &services, &table, &mut translation).await?;
    }
    ensure!(
        translation.objections.is_empty(),
        "nothing was imported, because the ingress would serve what Traefik refuses:\n  {}\nCorrect or remove what is named, and import again.",
        translation.objections.join("\n  ")
    );
    let mut report = ImportReport {
        service: traefik.spec.name.clone(),
        certificates: certificates.len(),
        ..report::of(&others, &table, &settings, &translation)
    };
    ensure!(!cancel.is_cancelled(), "nothing was imported: interrupted");
    if !request.apply {
        return Ok(report);
    }
    // Before the settings, which would have them ordered anew.
    let is_sni_strict = table.routes().iter().any(|route| route.is_sni_strict);
    let stored = async {
        if let Some(host) =
            store(client, &certificates, is_sni_strict, &mut report.warnings).await?
        {
            labels.entry(format!("{INGRESS_PREFIX}default_certificate")).or_insert(host);
        }
        cluster["Spec"]["Labels"] = serde_json::to_value(labels)?;
        let update = format!("/swarm/update?version={}", cluster["Version"]["Index"]);
        let written = client.post(&update, &cluster["Spec"]).await;
        written.context("cannot store the settings; import again")
    }
    .await;
    stored.with_context(|| Incomplete(report.clone()))?;
    Ok(report)
}

/// The ids of the node and the container of the service's first running task.
async fn running_container(
    client: Client<'_>,
    service: &Service,
) -> anyhow::Result<(String, String)> {
    let mut tasks: Vec<Task> = client.list("tasks", "service", &service.id).await?;
    tasks.retain(|it| it.desired_state == "running" && it.status.state == "running");
    let (first, name) = (tasks.into_iter().min_by_key(|it| it.slot), &service.spec.name);
    first.and_then(|it| Some((it.node_id, it.status.container_status?.container_id))).with_context(
        || format!("no task of {name} is running (why: swarmctl explain service {name})"),
    )
}

/// Objects to each route that would lead to a service while Traefik's router does not.
async fn verify(
    copy: &DryRun<'_>,
    services: &[Service],
    table: &RouteTable,
    translation: &mut Translation,
) -> anyhow::Result<()> {
    let (mut routes, mut apart) = (Vec::new(), BTreeSet::new());
    let is_open = |it: &&Route| it.is_traefik && it.errors.is_empty() && it.target.is_some();
    for route in table.routes().iter().filter(is_open) {
        let owner = services.iter().find(|it| it.id == route.owner.to_string());
        let spec = owner.map_or(copy.spec, |it| &*it.spec);
        if owner.and_then(|it| it.service_status.as_ref()).is_some_and(|it| it.running_tasks == 0) {
            translation.differ(format!(
                "{} runs no task, so Traefik could not check its routers",
                spec.name
            ));
        } else if exposure::is_unreachable(spec, copy.spec) {
            apart.insert(format!("{} shares no network with Traefik", spec.name));
        } else {
            routes.push((&*spec.name, route));
        }
    }
    let found = copy.objections(|config| config.objections(&routes, translation)).await;
    let found =
        found.context("nothing was imported: cannot ask the copy (--no-verify skips that)")?;
    translation.objections.extend(apart.into_iter().chain(found));
    Ok(())
}

async fn read(
    container: &Container<'_>,
    fixed: Config,
    traefik: &ServiceSpec,
    others: &[(model::ServiceId, &ServiceSpec)],
    ports: IngressPorts,
) -> anyhow::Result<(Translation, Vec<Certificate>)> {
    let files = dynamic_files(container, &fixed.section("providers.file")).await?;
    let dynamic = Config(files.iter().rev().flat_map(|file| file.0.clone()).collect());
    let mut translation = Translation::new(&fixed, &dynamic, traefik, ports)?;
    let mut labels = Labels::new();
    merge(&mut labels, &mut translation);
    if IngressSettings::of(&labels).reads_traefik_labels(&traefik.labels) {
        translation.definitions("labels", &Config::of_labels(&traefik.labels));
    }
    let (specs, settings) =
        (others.iter().map(|(_, spec)| *spec).chain([traefik]), IngressSettings::of(&labels));
    let read = specs.filter(|spec| settings.reads_traefik_labels(&spec.labels));
    let all = read.map(|spec| Config::of_labels(&spec.labels)).chain([dynamic]);
    let named: Vec<(String, String)> = all.flat_map(|config| config.0).collect();
    translation.judges_addresses = named.iter().any(|(key, value)| {
        key.ends_with("list.sourcerange") || value.to_lowercase().contains("clientip(")
    });
    translation.differences.extend(differences::of(&named).map(str::to_owned));
    let paths = named.into_iter().filter(|(key, _)| key.ends_with(".basicauth.usersfile"));
    let paths = paths.map(|(_, path)| path);
    for path in paths.collect::<BTreeSet<String>>() {
        let Some(text) = container.file(path.trim()).await? else { continue };
        let users = text.lines().map(str::trim).filter(|it| !it.is_empty() && !it.starts_with('#'));
        // A label may name any file, and all nodes get these.
        let users: Vec<&str> = users.collect();
        if users.iter().all(|line| line.contains(":$") || line.contains(":{SHA}")) {
            translation.set(&format!("traefik.users.{}", path.trim()), users.join("\n"));
        }
    }
    let mut found = certificates::ordered(container, &fixed, &mut translation).await?;
    for file in &files {
        found.extend(certificates::configured(container, file, &mut translation).await?);
    }
    Ok((translation, found))
}

/// Traefik takes the first of these that it finds: a file, flags, variables.
async fn static_config(container: &Container<'_>) -> anyhow::Result<Config> {
    if container.command.iter().any(|word| word == "-c" || word == "-ec") {
        bail!(
            "a shell starts Traefik, so its flags cannot be read; give them as the service's command"
        );
    }
    let flags = Config::of_flags(&container.command);
    let home = container.variable("HOME").unwrap_or("/root");
    let config_home = container.variable("XDG_CONFIG_HOME").unwrap_or("");
    let places = ["/etc/traefik", config_home, &format!("{home}/.config"), "."]
        .map(|it| format!("{it}/traefik"));
    let usual =
        places.iter().flat_map(|place| EXTENSIONS.map(|extension| [place, extension].concat()));
    let named = flags.lowercased().get("configfile").map(str::to_owned);
    for path in named.into_iter().chain(usual) {
        if let Some(text) = container.file_of_start(&path).await? {
            return Config::of_file(&path, &text);
        }
    }
    Ok(if flags.0.is_empty() { Config::of_variables(&container.variables) } else { flags })
}

async fn dynamic_files(
    container: &Container<'_>,
    provider: &Config,
) -> anyhow::Result<Vec<Config>> {
    let paths = match provider.get("directory") {
        Some(directory) => {
            let mut paths = container.list(directory).await?;
            paths.retain(|path| EXTENSIONS.iter().any(|it| path.to_lowercase().ends_with(it)));
            paths.sort();
            paths
        }
        None => Vec::from_iter(provider.get("filename").map(str::to_owned)),
    };
    let mut files = Vec::new();
    for path in paths {
        let text = if provider.flag("watch") == Some(false) {
            container.file_of_start(&path).await?
        } else {
            container.file(&path).await?
        };
        let text = text.with_context(|| format!("Traefik's container has no {path}"))?;
        let text = config::expand_env(&text, |name| container.variable(name));
        files.push(Config::of_file(&path, &text)?.lowercased());
    }
    Ok(files)
}

/// Replaces an earlier import. An authority that the cluster already uses stays.
fn merge(labels: &mut Labels, translation: &mut Translation) {
    labels.retain(|key, _| !key.starts_with(TRAEFIK_PREFIX));
    let own = IngressSettings::of(labels);
    for (key, value) in &translation.settings {
        if own.acme_email.is_none() || !key.starts_with("acme_") {
            labels.insert([INGRESS_PREFIX, key].concat(), value.clone());
        }
    }
    let theirs = translation.settings.get("acme_directory");
    if own.acme_email.is_some() && theirs.is_some_and(|it| *it != own.acme_directory) {
        translation.differ(format!(
            "certificates are ordered from {}, as the cluster's are",
            own.acme_directory
        ));
    }
}

/// Returns a host of the default certificate.
async fn store(
    client: Client<'_>,
    certificates: &[Certificate],
    is_sni_strict: bool,
    warnings: &mut Vec<String>,
) -> anyhow::Result<Option<String>> {
    for Certificate { secret, .. } in certificates {
        let Err(error) = client.post("/secrets/create", secret).await else { continue };
        match Refused::status_of(&error) {
            Some(StatusCode::CONFLICT) => {}
            Some(StatusCode::BAD_REQUEST) => {
                ensure!(
                    !is_sni_strict,
                    "the settings were not imported, because sniStrict would refuse the hosts of the certificate {}: {error}\nReplace or remove that certificate, and import again.",
                    secret.name
                );
                warnings.push(format!("the certificate {} is not imported: {error}", secret.name));
            }
            _ => return Err(error),
        }
    }
    let Some(default) = certificates.iter().find(|it| it.is_default) else { return Ok(None) };
    let stored = client.get::<IngressStatus>("/ingress").await?.certificates;
    let stored = stored.into_iter().find(|it| it.secret == default.secret.name);
    Ok(stored.and_then(|it| it.hosts.into_iter().next()))
}
