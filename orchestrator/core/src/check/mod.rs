//! Validates specs and normalises them for storage.
//!
//! Admission calls these before a spec is proposed. Every problem is reported at once, in Docker's
//! words where Docker has them. A field that is accepted but has no effect produces a warning.
//!
//! Entries of levels 1 and 2 were logged unchecked, so `apply` runs the same rules on them
//! ([`crate::released`]). What `service`, `network`, `secret`, `config` and `cluster` accept at
//! those levels must never change: a new or relaxed rule needs its old form there.

mod cluster;
mod container;
mod endpoint;
mod exclusive;
mod lease;
pub(crate) mod logged;
mod names;
mod probes;
mod resolve;
mod routes;
mod service;
#[cfg(test)]
mod tests;

use model::object::{Service, Subnet};
use model::spec::{ConfigSpec, Extra, NetworkSpec, SecretSpec, ServiceSpec};

pub use cluster::cluster;
pub use exclusive::{exclusive, exclusive_canary};
pub(crate) use lease::lease;
pub use probes::probes;
pub(crate) use resolve::{default_file, fill_in_mode};
pub(crate) use routes::publishes;
pub use routes::{ingress_settings, port_holder, routes};
pub(crate) use service::invalid_labels;

use crate::State;
use crate::command::{CommandError, ObjectKind};
use crate::released::level2;
use crate::upgrade::{Feature, unavailable, usable_level};

/// A spec as it will be stored, with warnings for its author.
#[derive(Clone, Debug, PartialEq)]
pub struct Checked<T> {
    /// Networks, secrets and configs by id; defaults that Docker stores filled in.
    pub spec: T,
    pub warnings: Vec<String>,
}

/// The errors and warnings found so far.
#[derive(Default)]
pub(crate) struct Findings {
    pub(crate) problems: Vec<String>,
    pub(crate) warnings: Vec<String>,
}

impl Findings {
    fn problem(&mut self, text: impl Into<String>) {
        self.problems.push(text.into());
    }

    fn warn(&mut self, text: impl Into<String>) {
        self.warnings.push(text.into());
    }

    /// Fields that this version does not know.
    fn unknown(&mut self, place: &str, extra: &Extra) {
        for name in extra.keys() {
            self.warn(format!("{place}{name} is not supported and has no effect"));
        }
    }

    fn verdict<T>(self, spec: T) -> Result<Checked<T>, CommandError> {
        if self.problems.is_empty() {
            Ok(Checked { spec, warnings: self.warnings })
        } else {
            Err(CommandError::Invalid { problems: self.problems })
        }
    }
}

/// Networks that every engine has; services may use them, but they cannot be created or removed.
pub const PREDEFINED_NETWORKS: &[&str] = &["host", "bridge", "none"];

/// Validates a new service, or the new spec of `old`.
///
/// # Errors
/// [`CommandError::NameTaken`], [`CommandError::NotImplemented`] (rename, change of mode) and
/// [`CommandError::Precondition`] (a feature of a higher level) as such, every other problem at once
/// as [`CommandError::Invalid`].
pub fn service(
    state: &State,
    spec: &ServiceSpec,
    old: Option<&Service>,
) -> Result<Checked<ServiceSpec>, CommandError> {
    let mut found = Findings::default();
    let spec = resolve::service(state, &mut found, spec, old)?;
    // Labels that the service already has do not block its updates.
    let above = model::features::above(usable_level(state), &spec, old.map(|old| &*old.spec));
    if !above.is_empty() {
        return Err(unavailable(state, &above.join(", ")));
    }
    service::validate(state.level(), &mut found, &spec, old)?;
    found.warnings.extend(crate::upgrade::excluded_nodes(state, &spec));
    found.verdict(spec)
}

/// Validates a new network.
///
/// # Errors
/// [`CommandError::NameTaken`], or every other problem as [`CommandError::Invalid`].
pub fn network(state: &State, spec: &NetworkSpec) -> Result<Checked<NetworkSpec>, CommandError> {
    let mut found = Findings::default();
    let resolved = resolve::network(state, &mut found, spec)?;
    if PREDEFINED_NETWORKS.contains(&spec.name.as_str()) {
        found.problem(format!("operation is not permitted on predefined {} network", spec.name));
    }
    names::component(&mut found, &spec.name);
    if !spec.driver.is_empty() && spec.driver != "overlay" {
        found.problem(format!("network driver {} is not supported, use overlay", spec.driver));
    }
    if spec.ingress && spec.attachable {
        found.problem("ingress network cannot be attachable");
    }
    if spec.config_only || spec.config_from.is_some() {
        found.problem("configuration networks are not supported for overlay networks");
    }
    if spec.enable_ipv6 == Some(true) {
        found.warn("EnableIPv6 is not supported yet and has no effect");
    }
    if spec.requests_encryption()
        && let Some(steps) = state.steps_to(Feature::Encryption)
    {
        found.warn(format!("the network is not encrypted yet, and its packets travel in the clear: {steps}, then `swarmctl network encryption enable --requested`"));
    }
    found.unknown("", &spec.extra);
    if let Some(ipam) = &spec.ipam {
        subnets(&mut found, &ipam.config);
    }
    found.verdict(resolved)
}

fn subnets(found: &mut Findings, configs: &[model::spec::IpamConfig]) {
    if configs.len() > 1 {
        found.problem("a network has at most one IPv4 subnet");
    }
    let Some(config) = configs.first() else { return };
    if config.subnet.is_empty() {
        if !config.gateway.is_empty() || !config.ip_range.is_empty() {
            found.problem("a gateway or an address range needs a subnet");
        }
        return;
    }
    let subnet: Subnet = match config.subnet.parse() {
        Ok(subnet) => subnet,
        Err(wrong) => return found.problem(format!("invalid subnet: {wrong}")),
    };
    let inside = |text: &String| {
        text.is_empty() || text.parse().is_ok_and(|address| subnet.contains(address))
    };
    for address in config.auxiliary_addresses.values().chain([&config.gateway]) {
        if !inside(address) {
            found.problem(format!("{address} is not an address of {subnet}"));
        }
    }
    let range = config.ip_range.parse::<Subnet>();
    if !config.ip_range.is_empty() && !range.is_ok_and(|r| subnet.contains(r.address)) {
        found.problem(format!("{} is not a range within {subnet}", config.ip_range));
    }
}

/// The largest secret and config, bytes: Docker's limits.
const SECRET_LIMIT: usize = 500 * 1024;
const CONFIG_LIMIT: usize = 1000 * 1024;

/// Validates a new secret.
///
/// # Errors
/// [`CommandError::NameTaken`], or every other problem as [`CommandError::Invalid`].
pub fn secret(state: &State, spec: &SecretSpec) -> Result<Checked<SecretSpec>, CommandError> {
    resolve::unique(state.secret_named(&spec.name), ObjectKind::Secret, &spec.name)?;
    let mut found = Findings::default();
    names::file(&mut found, &spec.name);
    let is_archive = spec.is_archive() && !level2::has_only_plain_secrets(state);
    if spec.driver.is_some() {
        found.problem("secret drivers are not supported");
    } else {
        let limit = if is_archive { model::archive::MAX_BYTES + 1 } else { SECRET_LIMIT };
        size(&mut found, "secret", &spec.data, limit);
    }
    templating(&mut found, spec.templating.as_ref().filter(|_| !is_archive));
    found.unknown("", &spec.extra);
    found.verdict(spec.clone())
}

/// Validates a new config.
///
/// # Errors
/// [`CommandError::NameTaken`], or every other problem as [`CommandError::Invalid`].
pub fn config(state: &State, spec: &ConfigSpec) -> Result<Checked<ConfigSpec>, CommandError> {
    resolve::unique(state.config_named(&spec.name), ObjectKind::Config, &spec.name)?;
    let mut found = Findings::default();
    names::file(&mut found, &spec.name);
    size(&mut found, "config", &spec.data, CONFIG_LIMIT);
    templating(&mut found, spec.templating.as_ref());
    found.unknown("", &spec.extra);
    found.verdict(spec.clone())
}

fn templating(found: &mut Findings, driver: Option<&model::spec::Driver>) {
    if let Some(driver) = driver.filter(|d| !d.name.is_empty() && d.name != "golang") {
        found.problem(format!("template driver {} is not supported, use golang", driver.name));
    }
}

/// `data` is base64.
fn size(found: &mut Findings, what: &str, data: &str, limit: usize) {
    let digits = data.trim_end_matches('=');
    let legal = |b: u8| b.is_ascii_alphanumeric() || b"+/-_".contains(&b);
    if !digits.bytes().all(legal) || digits.len() % 4 == 1 {
        found.problem(format!("{what} data must be base64"));
        return;
    }
    let bytes = digits.len() * 3 / 4;
    if bytes == 0 || bytes >= limit {
        let way_out =
            if bytes == 0 { "; a line break will do for one that is not used" } else { "" };
        found.problem(format!(
            "{what} data must be larger than 0 and less than {limit} bytes{way_out}"
        ));
    }
}
