//! Finds labels that Traefik rejects and the ingress would serve. Nobody may remember what they expose.

use std::collections::{BTreeMap, BTreeSet};

use super::config::Config;

const ROUTER_KEYS: [&str; 9] = [
    "entrypoints",
    "middlewares",
    "observability",
    "parentrefs",
    "priority",
    "rule",
    "rulesyntax",
    "service",
    "tls",
];

/// One line for each. `services` are names with their labels below `traefik.`.
pub(super) fn find(fixed: &Config, services: &[(&str, Config)]) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut definitions: BTreeMap<(&str, String), (&str, Config)> = BTreeMap::new();
    for (service, labels) in services {
        for kind in ["router", "middleware"] {
            for (name, config) in labels.section(&format!("http.{kind}s")).sections() {
                let fault =
                    if kind == "router" { of_router(fixed, &config) } else { mixed(&config) };
                found.extend(fault.map(|fault| format!("{service}: the {kind} {name} {fault}")));
                let (first, known) = (definitions.entry((kind, name.to_owned())))
                    .or_insert_with(|| (service, Config(config.0.clone())));
                if known.0 != config.0 {
                    found.insert(format!(
                        "{service}: the {kind} {name} differs from that of {first}"
                    ));
                }
            }
        }
    }
    found
}

fn of_router(fixed: &Config, router: &Config) -> Option<String> {
    let sections = router.sections();
    if let Some((key, _)) = sections.iter().find(|(key, _)| !ROUTER_KEYS.contains(key)) {
        return Some(format!("has the unknown key {key}, so Traefik ignores the whole service"));
    }
    // Only Traefik 3 has this provider.
    let usual = if fixed.has("providers.swarm") { "v3" } else { "v2" };
    let syntax = router.get("rulesyntax").or(fixed.get("core.defaultrulesyntax")).unwrap_or(usual);
    (syntax != "v2" && has_version_2_syntax(router.get("rule")?))
        .then(|| "has a rule of version 2, which Traefik 3 does not serve".to_owned())
}

fn has_version_2_syntax(rule: &str) -> bool {
    // Text outside of quotes alternates with the arguments.
    let parts: Vec<&str> = rule.split(if rule.contains('`') { '`' } else { '"' }).collect();
    let mut matcher = String::new();
    parts.chunks_exact(2).any(|pair| {
        let (before, argument) = (pair[0].trim(), pair[1]);
        if let Some(call) = before.strip_suffix('(') {
            let name = call.trim_end().rsplit(|c: char| !c.is_alphabetic()).next();
            matcher = name.unwrap_or("").to_lowercase();
        }
        let has_variable = || {
            argument.split('{').skip(1).any(|part| part.starts_with(char::is_alphabetic))
                && !argument.contains("\\p{")
        };
        match &*matcher {
            "headers" | "headersregexp" | "hostheader" => true,
            "header" | "headerregexp" | "query" | "queryregexp" => false,
            "hostregexp" if has_variable() => true,
            _ => before == ",",
        }
    })
}

fn mixed(middleware: &Config) -> Option<String> {
    let kinds: Vec<&str> = middleware.sections().into_iter().map(|(kind, _)| kind).collect();
    (kinds.len() > 1).then(|| format!("is of several kinds: {}", kinds.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(lines: &str) -> Config {
        let pairs = lines.lines().filter_map(|line| line.split_once('='));
        Config(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    }

    #[test]
    fn labels_that_traefik_rejects_are_found() {
        let fixed = config("providers.swarm=true");
        let first = "http.routers.a.rule=Host(`a`)\nhttp.middlewares.m.compress=true";
        for (labels, fault) in [
            (first, None),
            ("http.routers.b.rule=Host(`b`) && (Header(`A`, `1`) || HostRegexp(`b{2}`))", None),
            ("http.routers.b.rule=Host(`b`,`c`)\nhttp.routers.b.rulesyntax=v2", None),
            ("http.routers.a.rule=Host(`b`)", Some("differs from that of one")),
            ("http.middlewares.m.compress=false", Some("differs from that of one")),
            ("http.routers.b.rule=Host(`b`, `c`)", Some("version 2")),
            ("http.routers.b.rule=Host(`b`) && !Headers(`A`,`1`)", Some("version 2")),
            ("http.routers.b.rule=HostRegexp(`{s:[a-z]+}.b`)", Some("version 2")),
            ("http.routers.b.middleware=m", Some("unknown key middleware")),
            ("http.middlewares.n.compress=true\nhttp.middlewares.n.headers.a=1", Some("several")),
        ] {
            let found = find(&fixed, &[("one", config(first)), ("two", config(labels))]);
            let found = Vec::from_iter(found).join("\n");
            assert!(fault.map_or(found.is_empty(), |it| found.contains(it)), "{labels}: {found}");
        }
    }
}
