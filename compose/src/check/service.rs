//! Checks a single service: image, health check, and values that otherwise only the engine would validate.

use std::net::IpAddr;

use super::deploy::MIN_MEMORY;
use super::{Check, items};
use crate::nearest::did_you_mean;
use crate::path::KeyPath;
use crate::problem::{Missing, Report, Severity};
use crate::quantity::{duration, image, size, split_optional};
use crate::spec::{is_anothers, is_plain};
use crate::yaml::Node;

impl Check<'_> {
    pub(super) fn service(&mut self, service: &Node, path: &KeyPath<'_>) {
        self.image(service, path);
        self.health(service, path);
        self.restart(service, path);
        self.values(service, path);
        self.limits(service, path);
        self.modes(service, path);
    }

    fn image(&mut self, service: &Node, path: &KeyPath<'_>) {
        if let Some((text, span)) = service.filled("image") {
            let Err(error) = image::check(text) else { return };
            let has_capital = matches!(error, image::ImageError::Capital(_));
            self.error(span, path.key("image"), format!("`{text}` is not an image: {error}"))
                .allowed(image::ALLOWED)
                .maybe_help(has_capital.then(|| format!("write `{}`", text.to_lowercase())));
        } else if !self.image_was_meant(path) {
            let entry = service.as_map().and_then(|map| map.get("image").or(map.values().next()));
            let span = entry.map_or(service.span, |entry| entry.key);
            let help = if service.get("build").is_some() {
                "build it with the deploy: `swarmctl deploy --build`; or push it to a registry, \
                 and name it by `image:`"
            } else if service.get("provider").is_some() {
                "providers run on one machine; a cluster needs an image"
            } else {
                "add `image:`"
            };
            self.error(span, path, "the service has no image").missing(Missing::Value).help(help);
        }
    }

    /// True if an error already explains the missing image: it is invalid, its key is misspelt, or
    /// its source is missing.
    fn image_was_meant(&self, path: &KeyPath<'_>) -> bool {
        // In a sea of problems it costs more than it helps.
        if self.problems.len() > 300 {
            return false;
        }
        let path = path.to_string();
        self.problems.iter().filter(|p| p.severity == Severity::Error).any(|problem| {
            let key = problem.path.strip_prefix(&path).and_then(|rest| rest.strip_prefix('.'));
            key.is_some_and(|key| {
                key == "image"
                    || key.starts_with("extends")
                    || did_you_mean(key, ["image"]).is_some()
            })
        })
    }

    fn health(&mut self, service: &Node, path: &KeyPath<'_>) {
        let Some(health) = service.get("healthcheck") else { return };
        let path = path.key("healthcheck");
        let words = health.strings("test");
        if let (Some(first), Some(test)) = (words.first(), health.get("test"))
            && !matches!(first.as_str(), "NONE" | "CMD" | "CMD-SHELL")
        {
            let key = path.key("test");
            let problem =
                self.refusal(test.span, key, format!("a test cannot begin with `{first}`"));
            problem.allowed("NONE, CMD, CMD-SHELL");
            problem.help = did_you_mean(first, ["NONE", "CMD", "CMD-SHELL"])
                .or_else(|| Some(format!("write [\"CMD\", \"{first}\", …], or one string")));
        }
        for key in ["interval", "timeout", "start_period", "start_interval"] {
            let Some((text, span)) = health.located(key) else { continue };
            if let Ok(1..1_000_000) = duration::parse(text) {
                self.refusal(span, path.key(key), "less than a millisecond")
                    .allowed("0 for the default, or 1ms and more");
            }
        }
    }

    fn restart(&mut self, service: &Node, path: &KeyPath<'_>) {
        let Some((text, span)) = service.filled("restart") else { return };
        let (word, count) = split_optional(text, ':');
        let key = path.key("restart");
        let overruled = service.get("deploy").and_then(|d| d.get("restart_policy")).is_some();
        const WORDS: [&str; 4] = ["no", "always", "unless-stopped", "on-failure"];
        let counted = count.is_none_or(|c| word == "on-failure" && c.parse::<u32>().is_ok());
        if !WORDS.contains(&word) || !counted {
            let message = format!("`{text}` is not a restart policy");
            let report = if overruled { Self::warn } else { Self::error };
            report(self, span, key, message)
                .allowed("no, always, unless-stopped, on-failure[:N]")
                .maybe_help(did_you_mean(word, WORDS));
        }
        if overruled {
            self.warn(span, key, "`deploy.restart_policy` counts, not `restart`");
        }
    }

    /// Limits of the service itself, which the engine compares with one another.
    fn limits(&mut self, service: &Node, path: &KeyPath<'_>) {
        let resources = service.get("deploy").and_then(|d| d.get("resources"));
        let bytes = |node: Option<&Node>| size::parse(node?.as_str()?).ok().filter(|b| *b > 0);
        let own = bytes(service.get("mem_limit"));
        let limit = bytes(resources.and_then(|r| r.get("limits")?.get("memory"))).or(own);
        if let Some(swap) = service.get("memswap_limit") {
            let key = path.key("memswap_limit");
            match (bytes(Some(swap)), limit) {
                (Some(_), None) => {
                    let message = "`memswap_limit` needs a limit of memory";
                    self.refusal(swap.span, key, message)
                        .help("it is memory and swap together: add `mem_limit:`");
                }
                (Some(both), Some(limit)) if both < limit => {
                    let message =
                        format!("{both} bytes of memory and swap are less than the memory");
                    self.refusal(swap.span, key, message)
                        .allowed(format!("{limit} and more, or -1"));
                }
                _ => {}
            }
        }
        if let (Some(reserved), Some(limit), Some(node)) =
            (bytes(service.get("mem_reservation")), limit, service.get("mem_reservation"))
            && reserved > limit
        {
            let message = "more memory is reserved than the limit allows";
            self.refusal(node.span, path.key("mem_reservation"), message);
        }
        if let (Some(own), Some(node)) = (own, service.get("mem_limit"))
            && own < MIN_MEMORY
        {
            let message = format!("{own} bytes are too few for a container to start");
            self.refusal(node.span, path.key("mem_limit"), message).allowed("6 MiB and more");
        }
        let limited = resources.and_then(|r| r.get("limits")?.get("cpus")).or(service.get("cpus"));
        for key in ["cpu_period", "cpu_quota"] {
            if let (Some(node), Some(cpus)) = (service.get(key), limited) {
                let message = format!("`{key}` and `cpus` set the same limit");
                self.refusal(node.span, path.key(key), message)
                    .help("keep one of the two")
                    .related(cpus.span, "the other one");
            }
        }
    }

    /// Namespaces that a container shares with its host or other containers.
    fn modes(&mut self, service: &Node, path: &KeyPath<'_>) {
        for (key, allowed) in [
            ("pid", &["host"][..]),
            ("ipc", &["host", "private", "shareable", "none"][..]),
            ("uts", &["host"][..]),
            ("userns_mode", &["host"][..]),
        ] {
            let Some((text, span)) = service.filled(key) else { continue };
            if is_anothers(text) {
                let message = format!(
                    "tasks cannot share the {key} of another container: they may be on different nodes; this is left out"
                );
                self.warn(span, path.key(key), message);
            } else if !allowed.contains(&text) {
                self.refusal(span, path.key(key), format!("unknown value `{text}`"))
                    .allowed(allowed.join(", "))
                    .maybe_help(did_you_mean(text, allowed.iter().copied()));
            }
        }
        let on_networks = service.entries("networks").map(|(_, entry)| &entry.node);
        for (text, span) in on_networks.chain([service]).filter_map(|it| it.located("mac_address"))
        {
            let parts: Vec<&str> = text.split([':', '-']).collect();
            let fine = parts.len() == 6
                && parts.iter().all(|p| p.len() == 2 && p.bytes().all(|b| b.is_ascii_hexdigit()));
            if fine {
                let message = "other nodes find a task by the MAC address that belongs to its IP address: with its own it is reached from its own node only";
                self.warn(span, path.key("mac_address"), message);
            } else {
                let message = format!("`{text}` is not a MAC address");
                self.refusal(span, path.key("mac_address"), message)
                    .allowed("six bytes such as 02:42:ac:11:00:02");
            }
        }
    }

    fn values(&mut self, service: &Node, path: &KeyPath<'_>) {
        if let Some(node) = service.get("entrypoint").filter(|node| node.is_empty())
            && !is_plain(self.file)
        {
            let message = "an empty entry point is that of the image";
            self.warn(node.span, path.key("entrypoint"), message)
                .help("write [\"\"] for none at all");
        }
        let key = path.key("dns");
        for (index, node) in items(service, "dns") {
            let text = node.as_str().unwrap_or("");
            if text.parse::<IpAddr>().is_err() && !text.contains("{{") {
                let message = format!("`{text}` is not an IP address");
                self.refusal(node.span, key.index(index), message);
            }
        }
        let key = path.key("ulimits");
        for (name, entry) in service.entries("ulimits") {
            let limit = |k: &str| entry.node.get(k).and_then(Node::as_int);
            if let (Some(soft), Some(hard)) = (limit("soft"), limit("hard"))
                && hard >= 0
                && (soft > hard || soft < 0)
            {
                let message = format!("the soft limit {soft} is above the hard one, {hard}");
                self.refusal(entry.key, key.key(name), message);
            }
        }
        const POLICIES: [&str; 8] =
            ["always", "never", "missing", "if_not_present", "build", "refresh", "daily", "weekly"];
        if let Some((text, span)) = service.located("pull_policy") {
            let every = text.strip_prefix("every_").is_some_and(|d| {
                !d.is_empty() && d.chars().all(|c| c.is_ascii_digit() || "wdhms".contains(c))
            });
            if !POLICIES.contains(&text) && !every {
                self.error(span, path.key("pull_policy"), format!("unknown value `{text}`"))
                    .allowed("always, missing, never, build, daily, weekly, every_12h …")
                    .maybe_help(did_you_mean(text, POLICIES));
            }
        }
        if let Some((text, span)) = service.located("hostname") {
            let fine = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_');
            if !text.contains("{{") && (text.len() > 253 || !text.chars().all(fine)) {
                self.refusal(span, path.key("hostname"), format!("`{text}` is not a host name"))
                    .allowed("letters, digits, `-`, `.` and `_`");
            }
        }
        if let Some(spec) = service.get("credential_spec") {
            let given = ["config", "file", "registry"]
                .into_iter()
                .filter(|k| spec.str(k).is_some_and(|v| !v.is_empty()))
                .count();
            if given > 1 {
                let message = "more than one source is given";
                self.error(spec.span, path.key("credential_spec"), message)
                    .allowed("one of config, file, registry");
            }
        }
    }
}
