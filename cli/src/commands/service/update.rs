//! `service update`: a service's spec changed by flags.
//!
//! The spec is read, edited and written over the version that was read, so that fields this version
//! does not know, and concurrent changes, are not lost.

use clap::Args;
use model::object::Goal;
use model::spec::{
    ConfigReference, GenericResource, NetworkAttachmentConfig, PlacementPreference, PortConfig,
    Protocol, SecretReference, ServiceSpec, Ulimit,
};

use super::find_exact;
use super::settings::{Common, Number, set};
use super::values::{self, Ports, Words, variable_name};
use crate::client::Client;
use crate::commands::common::label;
use crate::wait;

/// `swarmctl service update`
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarmctl service update --image shop/web:2 --update-parallelism 2 web\n  \
    swarmctl service update --env-add LEVEL=debug --publish-add 8443:443 web\n  \
    swarmctl service update --secret-rm old --secret-add source=new,target=old web\n  \
    swarmctl service update --force web       replace every task, and so spread them again\n\n\
    Exit code: 0 when it runs, 1 when it does not, 2 when a flag is wrong.")]
pub struct UpdateArgs {
    /// Service name, ID or ID prefix
    #[arg(add = crate::names::of(crate::names::NameKind::Service))]
    service: String,
    /// The new image
    #[arg(long)]
    image: Option<String>,
    /// Override the image's command
    #[arg(long, value_name = "COMMAND", value_parser = values::command, allow_hyphen_values = true)]
    args: Option<Words>,
    #[command(flatten)]
    number: Number,
    /// Roll back to the last working version
    #[arg(long)]
    rollback: bool,
    /// Replace every task even if nothing changed
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    data_loss: crate::commands::impact::DataLossArgs,
    #[command(flatten)]
    lists: Lists,
    #[command(flatten)]
    common: Common,
}

/// What is added to lists, changed in them, and taken away. Removals are done first.
#[derive(Debug, Args)]
struct Lists {
    /// Set an environment variable; NAME alone copies it from your shell
    #[arg(long, value_name = "NAME=VALUE", value_parser = values::variable)]
    env_add: Vec<String>,
    /// Remove an environment variable
    #[arg(long, value_name = "NAME")]
    env_rm: Vec<String>,
    /// Set a service label
    #[arg(long, value_name = "KEY=VALUE", value_parser = label)]
    label_add: Vec<(String, String)>,
    /// Remove a service label
    #[arg(long, value_name = "KEY")]
    label_rm: Vec<String>,
    /// Set a container label
    #[arg(long, value_name = "KEY=VALUE", value_parser = label)]
    container_label_add: Vec<(String, String)>,
    /// Remove a container label
    #[arg(long, value_name = "KEY")]
    container_label_rm: Vec<String>,
    /// Add or replace a mount
    #[arg(long, value_name = "MOUNT", value_parser = values::mount)]
    mount_add: Vec<values::MountFlag>,
    /// Remove a mount by its target path
    #[arg(long, value_name = "PATH")]
    mount_rm: Vec<String>,
    /// Add or update a published port
    #[arg(long, value_name = "PORT", value_parser = values::ports)]
    publish_add: Vec<Ports>,
    /// Remove a published port by its target port
    #[arg(long, value_name = "PORT[/PROTOCOL]", value_parser = values::target_port)]
    publish_rm: Vec<(u16, Protocol)>,
    /// Add a network
    #[arg(long, value_name = "NETWORK", value_parser = values::network)]
    network_add: Vec<NetworkAttachmentConfig>,
    /// Remove a network
    #[arg(long, value_name = "NETWORK")]
    network_rm: Vec<String>,
    /// Resolve the service name to a virtual IP (vip) or to its tasks' addresses (dnsrr)
    #[arg(long, value_parser = ["vip", "dnsrr"])]
    endpoint_mode: Option<String>,
    /// Add or replace a secret
    #[arg(long, value_name = "SECRET", value_parser = values::secret)]
    secret_add: Vec<SecretReference>,
    /// Remove a secret
    #[arg(long, value_name = "SECRET")]
    secret_rm: Vec<String>,
    /// Add or replace a config
    #[arg(long, value_name = "CONFIG", value_parser = values::config)]
    config_add: Vec<ConfigReference>,
    /// Remove a config
    #[arg(long, value_name = "CONFIG")]
    config_rm: Vec<String>,
    /// Add a constraint
    #[arg(long, value_name = "EXPRESSION")]
    constraint_add: Vec<String>,
    /// Remove a constraint
    #[arg(long, value_name = "EXPRESSION")]
    constraint_rm: Vec<String>,
    /// Add a placement preference
    #[arg(long, value_name = "PREFERENCE", value_parser = values::preference)]
    placement_pref_add: Vec<PlacementPreference>,
    /// Remove a placement preference
    #[arg(long, value_name = "PREFERENCE", value_parser = values::preference)]
    placement_pref_rm: Vec<PlacementPreference>,
    /// Add or update a generic resource
    #[arg(long, value_name = "KIND=VALUE", value_parser = values::generic)]
    generic_resource_add: Vec<GenericResource>,
    /// Remove a generic resource
    #[arg(long, value_name = "KIND")]
    generic_resource_rm: Vec<String>,
    /// Add a supplementary user group
    #[arg(long, value_name = "GROUP")]
    group_add: Vec<String>,
    /// Remove a supplementary user group
    #[arg(long, value_name = "GROUP")]
    group_rm: Vec<String>,
    /// Add an entry to /etc/hosts
    #[arg(long, value_name = "NAME:ADDRESS", value_parser = values::host)]
    host_add: Vec<String>,
    /// Remove an entry from /etc/hosts
    #[arg(long, value_name = "NAME[:ADDRESS]")]
    host_rm: Vec<String>,
    /// Add a DNS server
    #[arg(long, value_name = "ADDRESS", value_parser = values::address)]
    dns_add: Vec<String>,
    /// Remove a DNS server
    #[arg(long, value_name = "ADDRESS")]
    dns_rm: Vec<String>,
    /// Add a DNS search domain
    #[arg(long, value_name = "DOMAIN")]
    dns_search_add: Vec<String>,
    /// Remove a DNS search domain
    #[arg(long, value_name = "DOMAIN")]
    dns_search_rm: Vec<String>,
    /// Add a DNS option
    #[arg(long, value_name = "OPTION")]
    dns_option_add: Vec<String>,
    /// Remove a DNS option
    #[arg(long, value_name = "OPTION")]
    dns_option_rm: Vec<String>,
    /// Add a Linux capability, or undo --cap-drop
    #[arg(long, value_name = "NAME", value_parser = values::capability)]
    cap_add: Vec<String>,
    /// Drop a Linux capability, or undo --cap-add
    #[arg(long, value_name = "NAME", value_parser = values::capability)]
    cap_drop: Vec<String>,
    /// Set a ulimit, such as nofile=1024:2048
    #[arg(long, value_name = "NAME=SOFT[:HARD]", value_parser = values::ulimit)]
    ulimit_add: Vec<Ulimit>,
    /// Remove a ulimit
    #[arg(long, value_name = "NAME")]
    ulimit_rm: Vec<String>,
    /// Set a sysctl
    #[arg(long, value_name = "KEY=VALUE", value_parser = label)]
    sysctl_add: Vec<(String, String)>,
    /// Remove a sysctl
    #[arg(long, value_name = "KEY")]
    sysctl_rm: Vec<String>,
}

/// Runs `service update`.
///
/// # Errors
/// When an API call fails, or the service does not converge.
pub async fn run(client: &Client, args: &UpdateArgs) -> anyhow::Result<()> {
    // `service update web || service create …` must not change a stack's `web`.
    let found = find_exact(client, &args.service).await?;
    if args.rollback {
        super::roll_back(client, &found, args.data_loss).await?;
        println!("{}", args.service);
        return wait::converged(client, &[(found.id, Goal::Rollback)], &args.common.wait).await;
    }
    let mut spec = (*found.spec).clone();
    args.edit(client, &mut spec).await?;
    let mut login = None;
    if let Some(container) = &spec.task_template.container_spec {
        let logins = args.common.logins(&container.image)?;
        login = logins.header(&container.image);
        // Other changes keep the running image. An unpinned tag does not identify one: with --force
        // every node would pull whatever it points to at that moment.
        if args.image.is_some() || (args.force && !container.image.contains('@')) {
            args.common.pin(client, &mut spec, &logins, Some(&found.spec)).await;
        }
    }
    super::update(client, &found, &spec, login.as_deref(), args.data_loss).await?;
    println!("{}", args.service);
    wait::converged(client, &[(found.id, Goal::Spec)], &args.common.wait).await
}

impl UpdateArgs {
    async fn edit(&self, client: &Client, spec: &mut ServiceSpec) -> anyhow::Result<()> {
        self.number.apply(spec)?;
        let old = spec.task_template.container_spec.as_ref();
        if self.image.as_ref().zip(old).is_some_and(|(image, old)| *image != old.image) {
            spec.task_template.clear_image_platforms();
        }
        let container = spec.task_template.container_spec.get_or_insert_default();
        set(&mut container.image, &self.image);
        set(&mut container.args, &self.args.clone().map(|words| words.0));
        if !self.lists.network_rm.is_empty() || !self.lists.network_add.is_empty() {
            self.lists.networks(client, spec).await?;
        }
        self.lists.container(spec);
        self.lists.placement(spec);
        self.lists.endpoint(spec);
        self.common.apply(spec);
        if self.force {
            spec.task_template.force_update += 1;
        }
        Ok(())
    }
}

impl Lists {
    fn container(&self, spec: &mut ServiceSpec) {
        merge_map(&mut spec.labels, &self.label_rm, &self.label_add);
        let container = spec.task_template.container_spec.get_or_insert_default();
        container.env.retain(|it| !self.env_rm.iter().any(|gone| gone == variable_name(it)));
        replace(&mut container.env, &self.env_add, |it| variable_name(it).to_owned());
        merge_map(&mut container.labels, &self.container_label_rm, &self.container_label_add);
        container.mounts.retain(|m| !self.mount_rm.contains(&m.target));
        for target in &self.mount_rm {
            container.labels.remove(&model::exclusive::label(target));
        }
        for flag in &self.mount_add {
            replace(&mut container.mounts, std::slice::from_ref(&flag.mount), |it| {
                it.target.clone()
            });
            flag.declare(container);
        }
        container.secrets.retain(|s| {
            !self.secret_rm.contains(&s.secret_name) && !self.secret_rm.contains(&s.secret_id)
        });
        replace(&mut container.secrets, &self.secret_add, |it| it.file.clone().map(|f| f.name));
        container.configs.retain(|c| {
            !self.config_rm.contains(&c.config_name) && !self.config_rm.contains(&c.config_id)
        });
        replace(&mut container.configs, &self.config_add, |it| it.file.clone().map(|f| f.name));
        merge(&mut container.groups, &self.group_rm, &self.group_add);
        container.hosts.retain(|line| !self.host_rm.iter().any(|gone| is_host(line, gone)));
        merge(&mut container.hosts, &[], &self.host_add);
        container.ulimits.retain(|u| !self.ulimit_rm.contains(&u.name));
        replace(&mut container.ulimits, &self.ulimit_add, |it| it.name.clone());
        merge_map(&mut container.sysctls, &self.sysctl_rm, &self.sysctl_add);
        merge(&mut container.capability_add, &self.cap_drop, &self.cap_add);
        merge(&mut container.capability_drop, &self.cap_add, &self.cap_drop);
        let added = [&self.dns_add, &self.dns_search_add, &self.dns_option_add];
        let removed = [&self.dns_rm, &self.dns_search_rm, &self.dns_option_rm];
        if added.iter().chain(&removed).any(|list| !list.is_empty()) {
            let dns = container.dns_config.get_or_insert_default();
            merge(&mut dns.nameservers, &self.dns_rm, &self.dns_add);
            merge(&mut dns.search, &self.dns_search_rm, &self.dns_search_add);
            merge(&mut dns.options, &self.dns_option_rm, &self.dns_option_add);
        }
    }

    fn placement(&self, spec: &mut ServiceSpec) {
        let template = &mut spec.task_template;
        let lists = [&self.constraint_add, &self.constraint_rm];
        let preferences = [&self.placement_pref_add, &self.placement_pref_rm];
        if lists.iter().any(|l| !l.is_empty()) || preferences.iter().any(|l| !l.is_empty()) {
            let placement = template.placement.get_or_insert_default();
            merge(&mut placement.constraints, &self.constraint_rm, &self.constraint_add);
            placement.preferences.retain(|p| !self.placement_pref_rm.contains(p));
            placement.preferences.extend(self.placement_pref_add.iter().cloned());
        }
        if !self.generic_resource_rm.is_empty() || !self.generic_resource_add.is_empty() {
            let reserved =
                template.resources.get_or_insert_default().reservations.get_or_insert_default();
            let gone = |resource: &GenericResource| {
                self.generic_resource_rm.iter().any(|name| name == kind_of(resource))
            };
            reserved.generic_resources.retain(|resource| !gone(resource));
            let key =
                |it: &GenericResource| (kind_of(it).to_owned(), it.named_resource_spec.clone());
            replace(&mut reserved.generic_resources, &self.generic_resource_add, key);
        }
    }

    fn endpoint(&self, spec: &mut ServiceSpec) {
        let added: Vec<_> = self.publish_add.iter().flat_map(|p| p.0.iter().cloned()).collect();
        if added.is_empty() && self.publish_rm.is_empty() && self.endpoint_mode.is_none() {
            return;
        }
        let endpoint = spec.endpoint_spec.get_or_insert_default();
        set(&mut endpoint.mode, &self.endpoint_mode);
        endpoint
            .ports
            .retain(|it| !self.publish_rm.contains(&(it.target_port, it.protocol.effective())));
        // Like docker, treat the same target port with another published port as a separate entry.
        let key = |p: &PortConfig| (p.target_port, p.protocol.effective(), p.published_port);
        replace(&mut endpoint.ports, &added, key);
    }

    /// Networks are stored by id: names are looked up before they are compared.
    async fn networks(&self, client: &Client, spec: &mut ServiceSpec) -> anyhow::Result<()> {
        let networks = &mut spec.task_template.networks;
        // Older clients store networks at the top level.
        if networks.is_empty() {
            *networks = std::mem::take(&mut spec.networks);
        }
        for name in &self.network_rm {
            let id = network_id(client, name).await?;
            networks.retain(|attached| attached.target != id && attached.target != *name);
        }
        for added in &self.network_add {
            let id = network_id(client, &added.target).await?;
            networks.retain(|attached| attached.target != id && attached.target != added.target);
            networks.push(NetworkAttachmentConfig { target: id, ..added.clone() });
        }
        Ok(())
    }
}

async fn network_id(client: &Client, name: &str) -> anyhow::Result<String> {
    let path = format!("/networks/{}", crate::client::encoded(name));
    let found: model::api::Network = client.get(&path).await?;
    Ok(found.id)
}

fn kind_of(resource: &GenericResource) -> &str {
    match (&resource.discrete_resource_spec, &resource.named_resource_spec) {
        (Some(discrete), _) => &discrete.kind,
        (None, Some(named)) => &named.kind,
        (None, None) => "",
    }
}

/// Whether the line `address name` matches `NAME` or `NAME:ADDRESS`.
fn is_host(line: &str, gone: &str) -> bool {
    let (address, name) = line.split_once(' ').unwrap_or((line, ""));
    match gone.split_once(':') {
        Some((n, a)) => n == name && a == address,
        None => gone == name,
    }
}

fn merge_map(map: &mut model::spec::Labels, gone: &[String], added: &[(String, String)]) {
    map.retain(|key, _| !gone.contains(key));
    map.extend(added.iter().cloned());
}

/// Removes items, then adds those not yet present.
fn merge(list: &mut Vec<String>, gone: &[String], added: &[String]) {
    list.retain(|item| !gone.contains(item));
    replace(list, added, String::clone);
}

/// Adds items, replacing equivalent ones.
pub(super) fn replace<T: Clone, K: PartialEq>(
    list: &mut Vec<T>,
    added: &[T],
    key: impl Fn(&T) -> K,
) {
    for item in added {
        match list.iter_mut().find(|known| key(known) == key(item)) {
            Some(known) => *known = item.clone(),
            None => list.push(item.clone()),
        }
    }
}
