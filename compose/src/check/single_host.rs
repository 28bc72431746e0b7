//! Finds services that look for containers through the Docker socket, and would not find them.

use super::{Check, mappings};
use crate::problem::Report;
use crate::yaml::Node;

/// These replace their own container, and join networks behind the cluster's back.
const SELF_MANAGED: [&str; 2] = ["nextcloud/all-in-one", "nextcloud-releases/all-in-one"];

/// These ask the engine whose volumes they have, unless one of the settings names their proxy.
const COMPANIONS: [&str; 2] = ["nginxproxy/acme-companion", "letsencrypt-nginx-proxy-companion"];
const PROXY_VARIABLE: &str = "NGINX_PROXY_CONTAINER";
const PROXY_LABELS: [&str; 2] = [
    "com.github.nginx-proxy.nginx",
    "com.github.jrcs.letsencrypt_nginx_proxy_companion.nginx_proxy",
];

impl Check<'_> {
    /// Tasks get the mounts of `volumes_from` as their own, so the engine knows of no other container.
    fn companion(&mut self, name: &str, service: &Node) {
        let has = |node: &Node, key, name| node.get(key).is_some_and(|it| it.get(name).is_some());
        let is_proxy = |it: &Node| PROXY_LABELS.iter().any(|label| has(it, "labels", *label));
        if let Some(from) = service.get("volumes_from")
            && COMPANIONS.iter().any(|it| service.str("image").unwrap_or_default().contains(it))
            && !has(service, "environment", PROXY_VARIABLE)
            && !self.file.entries("services").any(|(_, it)| is_proxy(&it.node))
        {
            let key = format!("services.{name}.volumes_from");
            self.error(from.span, key, "this image would not find its proxy by `volumes_from`")
                .help(format!("give the proxy's service the label `{}`", PROXY_LABELS[0]));
        }
    }

    pub(super) fn single_host(&mut self) {
        let file = self.file;
        for (name, entry) in file.entries("services") {
            let service = &entry.node;
            self.companion(name, service);
            let has_socket = mappings(service, "volumes")
                .any(|(_, it)| it.str("source").is_some_and(|it| it.ends_with("/docker.sock")));
            if let Some((_, span)) = service.filled("container_name").filter(|_| has_socket) {
                let key = format!("services.{name}.container_name");
                let image = service.str("image").unwrap_or_default();
                if SELF_MANAGED.iter().any(|it| image.contains(it)) {
                    self.error(span, key, "this image replaces its own container and changes its networks, which a task cannot do")
                        .help("deploy the `manual-install` file of Nextcloud AIO, or run this one with `docker compose`");
                } else if !crate::spec::is_plain(file) {
                    self.warn(span, key, "through the Docker socket, no container has its `container_name`, so a log collector or other tool that selects by name finds nothing")
                        .help("select containers by the label `com.docker.swarm.service.name`; each node lists only its own");
                }
            }
        }
    }
}
