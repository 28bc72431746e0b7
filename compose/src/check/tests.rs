//! Tests of validation: one line of input, and the location and message of its problem.

use std::collections::BTreeMap;

use crate::{Input, InputFile, MemoryReader, load};

/// All diagnostics of a file.
fn told(text: &str) -> Vec<String> {
    let reader = MemoryReader::default();
    let input = Input {
        files: vec![InputFile { name: "f.yml".into(), bytes: text.into() }],
        project_dir: "/p".into(),
        environment: BTreeMap::new(),
        reader: &reader,
        stack: "s".into(),
        profiles: Vec::new(),
        env_files: Vec::new(),
        outer_env_files: Vec::new(),
    };
    match load(&input) {
        Ok(loaded) => loaded.warnings.lines(),
        Err(problems) => problems.lines(),
    }
}

#[test]
fn every_fault_is_told_at_its_place() {
    for (service, place, words) in [
        ("networks: [frnt]", "3:16", "undefined network `frnt`"),
        ("volumes: ['dta:/d']", "3:15", "undefined volume `dta`"),
        ("secrets: [k]", "3:15", "undefined secret `k`"),
        ("depends_on: [z]", "3:18", "undefined service `z`"),
        ("depends_on: [a]", "3:18", "depends on itself"),
        ("ports: ['80:80', '80:81']", "3:22", "publishes port 80/tcp"),
        ("ports: ['80:0']", "3:13", "0 is out of range"),
        ("volumes: ['front:/x', '/h:/x']", "3:27", "something is mounted at `/x`"),
        ("volumes: ['/h:x']", "3:15", "the target `x` is not absolute"),
        ("restart: sometimes", "3:14", "not a restart policy"),
        ("pull_policy: alwys", "3:18", "did you mean `always`?"),
        ("deploy: {x-at-most-one: {lease: 1s}}", "3:29", "from 10s to 1h"),
        ("deploy: {x-at-most-one: {laese: 30s}}", "3:29", "expected true, false"),
        ("x-at-most-one: true", "3:20", "belongs under `deploy`"),
        ("x-probes: {liveness: {http: /up}}", "3:33", "does not begin with a port"),
        ("x-probes: {liveness: {htp: 80}}", "3:27", "did you mean `http`?"),
        ("x-probes: {liveness: {}}", "3:26", "has nothing to check"),
        ("deploy: {x-probes: {liveness: {tcp: 80}}}", "3:14", "does not belong under `deploy`"),
        ("healthcheck: {test: [curl, x]}", "3:25", "a test cannot begin with `curl`"),
        ("deploy: {mode: global, replicas: 2}", "3:38", "cannot be used with the mode global"),
        (
            "deploy: {placement: {constraints: [node.role = manager]}}",
            "3:40",
            "write `node.role == manager`",
        ),
        (
            "deploy: {resources: {limits: {memory: 64M}, reservations: {memory: 65M}}}",
            "3:72",
            "more memory is reserved",
        ),
        ("deploy: {update_config: {max_failure_ratio: 1.5}}", "3:49", "1.5 is not a ratio"),
        ("deploy: {endpoint_mode: dnsrr}, ports: [80]", "3:45", "needs the endpoint mode vip"),
        ("x-schedule: {cron: '@daily'}", "3:5", "did you mean `x-schedule` under `deploy`?"),
        ("deploy: {x-drin: 5s}", "3:14", "did you mean `x-drain`?"),
        ("x-node-timeout: 10m", "3:5", "did you mean `x-node-timeout` under `deploy`?"),
        ("deploy: {x-local-volume: move}", "3:14", "did you mean `x-local-volumes`?"),
        ("x-cpy: true", "3:5", "did you mean `x-copy`"),
        ("x-probe: {}", "3:5", "did you mean `x-probes`?"),
        ("deploy: {x-route: []}", "3:14", "did you mean `x-routes`?"),
        ("deploy: {x-autoscaling: {}}", "3:14", "did you mean `x-autoscale`?"),
        ("environment: {PY: 3.10}", "3:23", "becomes `3.1`"),
        ("pre_start: [{command: x}]", "3:5", "error: services.a.pre_start: `pre_start` is not"),
        ("imag: y", "3:5", "did you mean `image`?"),
        ("replicas: 3", "3:5", "`replicas` belongs under `deploy`"),
        ("stop_grace_period: 1y", "3:24", "unknown unit `y`"),
        ("tty: 3", "3:10", "allowed: true or false"),
        ("ulimits: {nofile: {soft: 3, hard: 2}}", "3:15", "above the hard one"),
        ("build: .", "3:5", "note: services.a.build: `build` is left out"),
        ("entrypoint: '', deploy: {replicas: 1}", "3:17", "write [\"\"] for none at all"),
    ] {
        let (service, rest) = (service.trim(), "networks: {front: }\nvolumes: {front: }\n");
        let lines: String = split(service).iter().map(|l| format!("    {l}\n")).collect();
        let text = format!(
            "services:\n  a: {{image: x,\n{}  }}\n{rest}",
            lines.trim_end_matches('\n').to_owned() + "\n"
        );
        let lines = told(&text);
        let found =
            lines.iter().any(|l| l.starts_with(&format!("f.yml:{place}:")) && l.contains(words));
        assert!(found, "{service}: {lines:#?}");
    }
}

/// One line; the places above count on it.
fn split(service: &str) -> Vec<&str> {
    vec![service]
}

#[test]
fn cycles_collisions_and_overlaps_are_reported() {
    let lines = told(
        "services:
  a: {image: x, depends_on: [b], ports: ['80:80']}
  b: {image: x, depends_on: [a], ports: ['80:90']}
networks:
  n: {ipam: {config: [{subnet: 10.0.0.0/16}]}}
  m: {ipam: {config: [{subnet: 10.0.1.0/24}]}}
  o: {ipam: {config: [{subnet: 10.0.0.0/40}]}}
secrets: {k: {}}
",
    );
    for words in [
        "dependency cycle: a -> b -> a",
        "the service `a` publishes port 80/tcp",
        "`10.0.1.0/24` overlaps 10.0.0.0/16",
        "`10.0.0.0/40` is not a subnet",
        "the secret has no content",
    ] {
        assert!(lines.iter().any(|l| l.contains(words)), "{words}: {lines:#?}");
    }
}

#[test]
fn names_and_networks_that_the_managers_refuse_are_errors() {
    for (services, network, words) in [
        ("b_: {image: x}", "{}", "DNS does not allow"),
        ("b.c: {image: x}, b-c: {image: x}", "{}", "the name is taken"),
        ("", "{name: 'a b'}", "DNS does not allow"),
        ("", "{name: host}", "every engine has a network `host`"),
        ("", "{driver: macvlan}", "`macvlan` is not supported"),
        ("", "{ipam: {config: [{subnet: 10.1.0.0/24}, {subnet: 10.2.0.0/24}]}}", "at most one"),
        ("", "{ipam: {config: [{subnet: 10.1.0.0/31}]}}", "out of range"),
        ("", "{ipam: {config: [{gateway: 10.1.0.1}]}}", "needs a subnet"),
        (
            "",
            "{ipam: {config: [{subnet: 10.1.0.0/24, aux_addresses: {r: 10.2.0.1}}]}}",
            "is not an address of",
        ),
    ] {
        let lines = told(&format!(
            "services: {{a: {{image: x, networks: [n]}}, {services}}}\nnetworks: {{n: {network}}}\n"
        ));
        let found = lines.iter().any(|l| l.contains(": error: ") && l.contains(words));
        assert!(found, "{words}: {lines:#?}");
    }
}

#[test]
fn isolation_by_a_bridge_option_is_not_dropped_silently() {
    let options = "{driver_opts: {com.docker.network.bridge.enable_icc: 'false'}}";
    let lines = told(&format!("services: {{a: {{image: x}}}}\nnetworks: {{default: {options}}}\n"));
    assert!(lines.iter().any(|it| it.contains("option of a bridge has no effect")), "{lines:?}");
}

#[test]
fn a_static_address_that_cannot_work_is_an_error_if_the_file_depends_on_it() {
    for (address, own, other, severity, words) in [
        ("10.2.0.9", "", "", "warning", "is left out"),
        ("10.2.0.9", "", "dns: [10.2.0.9]", "error", "the file depends on"),
        ("10.1.0.1", "", "", "warning", "gateway"),
        ("10.1.0.9", "deploy: {endpoint_mode: dnsrr}", "dns: [10.1.0.9]", "error", "dnsrr"),
        ("10.1.0.9", "command: [serve, '10.1.0.9:80']", "", "error", "cannot listen"),
        ("10.1.0.9", "", "networks: {n: {ipv4_address: 10.1.0.9}}", "error", "is taken"),
    ] {
        let lines = told(&format!(
            "services:
  a:
    image: x
    networks: {{n: {{ipv4_address: {address}}}}}
    {own}
  b:
    image: x
    {other}
networks: {{n: {{ipam: {{config: [{{subnet: 10.1.0.0/24}}]}}}}}}
"
        ));
        let severity = format!(": {severity}: ");
        let found = lines.iter().any(|l| l.contains(&severity) && l.contains(words));
        assert!(found, "{words}: {lines:#?}");
    }
}

#[test]
fn extension_with_our_name_is_refused_only_if_it_has_our_keys() {
    for (service, severity) in [
        ("deploy: {x-schedule: nightly}", "warning"),
        ("deploy: {x-autoscale: true}", "warning"),
        ("deploy: {x-canary: {owner: ann}}", "warning"),
        ("deploy: {x-routes: [/a, /b]}", "warning"),
        ("deploy: {x-drain: [a]}", "warning"),
        ("deploy: {x-local-volumes: maybe}", "warning"),
        ("deploy: {x-node-timeout: -1s}", "warning"),
        ("deploy: {x-not-ready-peers: 3}", "warning"),
        ("x-probes: [a]", "warning"),
        ("deploy: {x-schedule: {corn: '@daily'}}", "error"),
        ("deploy: {x-routes: {host: a.test}}", "error"),
    ] {
        let lines = told(&format!("version: '3'\nservices:\n  a:\n    image: i\n    {service}\n"));
        let all_match = lines.iter().all(|line| line.contains(&format!(": {severity}: ")));
        assert!(!lines.is_empty() && all_match, "{service}: {lines:?}");
    }
}

#[test]
fn anchors_and_unrelated_extensions_get_no_warning() {
    let lines = told("x-routes: []\nservices: {a: {image: i, x-domain: a.test, x-roles: [b]}}");
    assert!(lines.is_empty(), "{lines:?}");
}

#[test]
fn companion_that_finds_its_proxy_by_volumes_from_is_refused() {
    for (proxy, companion, is_refused) in [
        ("", "", true),
        ("labels: [com.github.nginx-proxy.nginx]", "", false),
        ("", "environment: [NGINX_PROXY_CONTAINER=proxy]", false),
    ] {
        let lines = told(&format!(
            "{{volumes: {{certs: {{}}}}, services: {{
              proxy: {{image: nginxproxy/nginx-proxy, volumes: ['certs:/certs'], {proxy}}},
              acme: {{image: nginxproxy/acme-companion, volumes_from: [proxy], {companion}}}}}}}"
        ));
        let errors = Vec::from_iter(lines.iter().filter(|it| it.contains(": error: ")));
        assert_eq!(errors.len(), usize::from(is_refused), "{lines:?}");
        assert!(errors.iter().all(|it| it.contains("would not find its proxy")), "{lines:?}");
    }
}
