//! `cluster up --api`: serves the API over TCP on every manager.
//!
//! The managers share an authority, which a new one gets from any other. Each certificate has every
//! name that a manager has ever had, so a dead host's name can be pointed at its successor.

use std::collections::BTreeSet;

use model::api::Node;
use rustls::pki_types::ServerName;

use super::facts::{Facts, Problems, TcpApi};
use super::plan::HostPlan;

/// The flags of `cluster up` for the API.
#[derive(Debug, Default, clap::Args)]
pub(super) struct ApiArgs {
    /// Serve the API with TLS on port 2376 of every manager, also of those that are added later
    #[arg(long)]
    pub api: bool,
    /// Another DNS name or IP address for the API's certificates (repeatable)
    #[arg(long, value_name = "NAME", requires = "api", value_parser = certificate_name)]
    pub api_name: Vec<String>,
}

/// A name as `openssl` takes it.
fn certificate_name(text: &str) -> Result<String, &'static str> {
    match ServerName::try_from(text) {
        Ok(ServerName::DnsName(_)) => Ok(format!("DNS:{}", text.trim_end_matches('.'))),
        Ok(_) => Ok(format!("IP:{text}")),
        Err(_) => Err("expected a DNS name or an IP address"),
    }
}

/// The host of `[USER@]HOST[:PORT]`.
pub(super) fn host_of(destination: &str) -> &str {
    let host = destination.rsplit('@').next().unwrap_or(destination);
    host.rsplit_once(':').filter(|it| !it.1.ends_with(']')).map_or(host, |it| it.0)
}

/// Where the API is served, and under which names.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ApiPlan {
    pub hosts: Vec<usize>,
    /// The host that has the authority, or creates it. `None` if the API stays closed.
    pub source: Option<usize>,
    /// Separated by commas.
    pub names: String,
}

impl ApiArgs {
    pub fn decide(
        &self,
        hosts: &[Facts],
        plans: &[HostPlan],
        nodes: &[Node],
        has_autolock: bool,
        problems: &mut Problems,
    ) -> ApiPlan {
        let mut managers = Vec::from_iter((0..hosts.len()).filter(|it| plans[*it].is_manager));
        // A new host may have the authority of a cluster that it has left.
        let source = hosts.iter().position(|it| it.is_manager() && it.api == TcpApi::Managed);
        if !self.api && source.is_none() {
            return ApiPlan::default();
        }
        for node in nodes.iter().filter(|it| self.api && it.manager_status.is_some()) {
            let is_named = hosts.iter().any(|it| it.node(std::slice::from_ref(node)).is_some());
            if !is_named && node.status.state == "ready" {
                problems
                    .add("--api", format!("name the manager {} too", node.description.hostname));
            }
        }
        let mut names = BTreeSet::from_iter(self.api_name.iter().cloned());
        for &index in &managers {
            let host = &hosts[index];
            if host.api == TcpApi::Other && self.api {
                problems.add(&host.name, "has API settings of its own, or uses port 2376\nremove the api-* settings of its agent, or free the port");
            } else if host.api == TcpApi::Closed && host.is_manager() && has_autolock {
                problems.add(&host.name, "must restart to serve the API, and would wait for its key\nrun `swarmctl autolock off` first");
            }
            let advertised = host.agent.as_ref().map(|it| it.node_addr.clone()).unwrap_or_default();
            let advertised = plans[index].new_address.map_or(advertised, |it| it.to_string());
            let own = [host_of(&host.name), advertised.as_str()];
            names.extend(own.iter().flat_map(|it| certificate_name(it.trim_matches(['[', ']']))));
            names.extend(host.api_names.iter().cloned());
        }
        managers.retain(|it| hosts[*it].api != TcpApi::Other);
        let source = source.or(managers.first().copied());
        ApiPlan { hosts: managers, source, names: Vec::from_iter(names).join(",") }
    }
}
