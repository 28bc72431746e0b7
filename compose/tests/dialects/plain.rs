//! Files written for `docker compose`, and services that began under another reading.

use super::*;

/// The stack `new` as it is sent while `old` runs, and the notes about it.
fn redeployed(old: &Loaded, mut new: Loaded) -> (Loaded, Vec<String>) {
    let services = &old.stack.specs.services;
    let notes = new.stack.specs.keep_deployed(|name| services.iter().find(|it| it.name == name));
    (new, notes)
}

#[test]
fn plain_file_gets_the_words_of_compose_and_running_services_keep_theirs() {
    let read = |more| stack(&format!("services: {{a: {{image: x, command: 'run #1 now'{more}}}}}"));
    let (plain, swarm) = (read(""), read(", deploy: {replicas: 1}"));
    assert_eq!(container(&plain, "a").args, ["run", "#1", "now"]);
    assert_eq!(container(&swarm, "a").args, ["run"]);
    assert_eq!((plain.warnings.list.len(), swarm.warnings.list.len()), (0, 1));
    for (old, new) in [(&swarm, &plain), (&plain, &swarm)] {
        let (kept, notes) = redeployed(old, new.clone());
        assert_eq!((&container(&kept, "a").args, notes.len()), (&container(old, "a").args, 1));
    }
}

#[test]
fn replicas_beside_a_restart_key_leave_a_file_plain_unless_it_has_version_3() {
    for (version, keys, is_plain) in [
        ("", "restart: always, deploy: {replicas: 2}", true),
        ("", "container_name: a, deploy: {restart_policy: {condition: any}}", true),
        ("", "restart: always, deploy: {mode: replicated, replicas: 2}", true),
        ("", "deploy: {replicas: 2}", false),
        ("", "restart: always, deploy: {replicas: 2, update_config: {order: start-first}}", false),
        ("version: '3.8'\n", "restart: always, deploy: {replicas: 2}", false),
    ] {
        let loaded =
            stack(&format!("{version}services: {{a: {{image: x, command: 'a #b', {keys}}}}}"));
        assert_eq!(container(&loaded, "a").args.len() == 2, is_plain, "{version}{keys}");
    }
}

#[test]
fn hook_gets_the_words_of_compose() {
    let loaded = stack("services: {a: {image: x, post_start: [{command: 'echo #1 > f'}]}}");
    let options = container(&loaded, "a").engine.as_ref().expect("options");
    assert_eq!(options.post_start[0].command, ["echo", "#1"]);
}

#[test]
fn env_file_in_the_long_syntax_sees_earlier_files_and_the_environment() {
    let reader = MemoryReader::default().with("/p/a.env", "A=x\n").with("/p/b.env", "B=$A$OWN\n");
    let keys = "env_file: [a.env, {path: b.env, required: false}], environment: {OWN: o}";
    let loaded = read_with(&format!("services: {{a: {{image: x, {keys}}}}}"), &reader, &[]);
    let loaded = loaded.unwrap_or_else(|p| panic!("{p}"));
    assert_eq!(container(&loaded, "a").env, ["A=x", "B=xo", "OWN=o"]);
    let released = stack("services: {a: {image: x, environment: {A: x, B: '', OWN: o}}}");
    assert_eq!(container(&redeployed(&released, loaded).0, "a").env, ["A=x", "B=", "OWN=o"]);
}

#[test]
fn volumes_from_passes_mounts_on() {
    let loaded = stack(
        "services: {a: {image: x, volumes_from: [b]}, b: {image: x, volumes_from: ['c:ro']}, \
         c: {image: x, volumes: ['v:/v']}}\nvolumes: {v: }",
    );
    let mounts = container(&loaded, "a").mounts.iter().map(|it| (&*it.source, it.read_only));
    assert_eq!(Vec::from_iter(mounts), [("s_v", true)]);
    let awaited = loaded.stack.specs.services[0].depends_on.iter().map(|it| &*it.service);
    assert_eq!(Vec::from_iter(awaited), ["s_b", "s_c"]);
}

#[test]
fn plain_file_gets_the_values_of_compose_and_running_services_keep_theirs() {
    let reader =
        MemoryReader::default().with("/p/a.env", "A='x' # one\n").with("/p/b.env", "B=$A$OWN\n");
    let read = |more: &str| {
        let keys = "env_file: [a.env, b.env], environment: {OWN: o, TAG: ''}";
        let text = format!("services: {{a: {{image: x, {keys}{more}}}}}");
        read_with(&text, &reader, &[]).unwrap_or_else(|p| panic!("{p}"))
    };
    let (plain, swarm) = (read(""), read(", deploy: {replicas: 1}"));
    assert_eq!(container(&plain, "a").env, ["A=x", "B=xo", "OWN=o", "TAG="]);
    assert_eq!(container(&swarm, "a").env, ["A='x' # one", "B=$A$OWN", "OWN=o", "TAG=7"]);
    assert_eq!((plain.warnings.list.len(), swarm.warnings.list.len()), (0, 3));
    let (kept, notes) = redeployed(&swarm, plain.clone());
    assert_eq!(container(&kept, "a").env, container(&swarm, "a").env);
    assert!(notes[0].contains("A, B, TAG"), "{notes:?}");
    let (kept, _) = redeployed(&plain, swarm);
    assert_eq!(container(&kept, "a").env, container(&plain, "a").env);
}

fn tied(loaded: &Loaded) -> String {
    let services = loaded.stack.specs.services.iter();
    let tied = services.filter(|it| it.task_template.mounts().any(|it| it.source == "s_same-node"));
    tied.map(|it| it.name.trim_start_matches("s_")).collect()
}

#[test]
fn new_containers_get_their_names_beside_a_service_with_the_docker_socket() {
    let read = |a: &str| {
        stack(&format!("services: {{a: {{image: x, {a}}}, b: {{image: x, container_name: db}}}}"))
    };
    let outcome = |it: &Loaded| {
        (container(it, "b").labels.get(model::spec::CONTAINER_NAME_LABEL).cloned(), tied(it))
    };
    let socket = "volumes: ['/var/run/docker.sock:/s']";
    let (named, unnamed) = ((Some("db".to_owned()), "ab".to_owned()), (None, String::new()));
    let (plain, swarm) = (read(socket), read(&format!("{socket}, deploy: {{endpoint_mode: vip}}")));
    assert_eq!(outcome(&read("init: true")), unnamed);
    assert_eq!(outcome(&plain), named);
    assert_eq!(outcome(&redeployed(&swarm, plain.clone()).0), unnamed);
    let created = redeployed(&stack("services: {z: {image: x}}"), plain).0;
    assert_eq!(outcome(&redeployed(&created, swarm).0), named);
    let inactive = read(&format!("{socket}, profiles: [proxy]"));
    let (kept, notes) = redeployed(&created, inactive);
    assert_eq!((container(&kept, "b"), notes.len()), (container(&created, "b"), 0));
}

fn port_counts(loaded: &Loaded) -> Vec<usize> {
    let services = loaded.stack.specs.services.iter();
    services.map(|it| it.endpoint_spec.iter().flat_map(|it| &it.ports).count()).collect()
}

fn three_services(a: &str, b: &str) -> Loaded {
    stack(&format!(
        "services: {{a: {{image: x, {a}}}, b: {{image: x, {b}}}, c: {{image: x}}}}\n\
         volumes: {{v: {{}}, t: {{driver_opts: {{type: tmpfs, device: tmpfs}}}}}}"
    ))
}

#[test]
fn services_that_count_on_one_host_share_a_volume() {
    let (host, socket) = ("network_mode: host", "volumes: ['/var/run/docker.sock:/s']");
    for (a, b, expected) in [
        (host, host, "ab"),
        (host, "extra_hosts: ['h:host-gateway']", "ab"),
        (host, "init: true", ""),
        (host, "network_mode: host, deploy: {replicas: 1}", ""),
        (socket, "init: true", "abc"),
        ("volumes: ['/var/lib/docker/:/d:ro']", "init: true", "abc"),
        ("privileged: true, command: sysctl -w a=b", "depends_on: [a]", "ab"),
        ("privileged: true, restart: always", "depends_on: [a]", ""),
        ("labels: [a=b]", "labels: [a=b]", ""),
        ("volumes: ['t:/t']", "volumes: ['t:/t:ro']", "ab"),
        ("volumes: ['/var/log/nginx:/l']", "volumes: ['/var/log:/l:ro']", "ab"),
        ("volumes: ['v:/d']", "volumes: ['/var/lib/docker/volumes/:/source:ro']", "ab"),
        ("volumes: ['t:/d']", "volumes: ['/var/lib/docker/volumes:/source:ro']", ""),
        ("volumes: ['/run/dbus:/d:ro']", "volumes: ['/run/dbus:/d:ro']", ""),
        ("volumes: ['/srv/a/db:/d']", "volumes: ['/srv/a:/backup:ro']", "ab"),
        ("volumes: ['/srv/a/db:/d']", "volumes: ['/:/host:ro', '/srv/a/web:/d']", ""),
        ("volumes: ['/etc/localtime:/l']", "volumes: ['/etc/localtime:/l']", ""),
    ] {
        assert_eq!(tied(&three_services(a, b)), expected, "{a} and {b}");
    }
    // A file for Swarm without `deploy`.
    for (b, expected) in [
        ("labels: [traefik.enable=true]", "ab"),
        ("environment: [VIRTUAL_HOST=a.org]", "ab"),
        ("labels: [traefik.enable=false]", ""),
        (socket, ""),
    ] {
        let services = format!("a: {{image: x, {socket}}}, b: {{image: x, {b}}}, c: {{image: x}}");
        assert_eq!(
            tied(&stack(&format!("{{version: '3', services: {{{services}}}}}"))),
            expected,
            "{b}"
        );
    }
}

#[test]
fn secret_of_an_inactive_profile_needs_no_content() {
    let loaded = stack(
        "services: {a: {image: x}, b: {image: x, profiles: [mail], secrets: [s, t]}}\n\
         secrets: {s: {file: missing}, t: {environment: UNSET}}",
    );
    assert_eq!(loaded.stack.specs.secrets, []);
}

#[test]
fn running_services_get_that_volume_only_when_another_joins_them() {
    let (host, swarm) = ("network_mode: host", "network_mode: host, deploy: {replicas: 1}");
    for (before, expected) in [(swarm, ""), ("init: true", "ab"), (host, "ab")] {
        let (kept, notes) = redeployed(&three_services(host, before), three_services(host, host));
        assert_eq!((&*tied(&kept), notes.len()), (expected, usize::from(expected.is_empty())));
    }
    assert_eq!(tied(&redeployed(&three_services(host, host), three_services(host, swarm)).0), "ab");
}

#[test]
fn image_that_is_set_up_in_the_browser_is_not_checked_unless_the_file_asks() {
    let awaiting = "depends_on: {a: {condition: service_healthy}}";
    for (image, b, is_checked) in [
        ("graylog/graylog:7.1", "init: true", false),
        ("graylog/graylog-datanode:7.1", "init: true", true),
        ("graylog/graylog:7.1", awaiting, true),
        ("graylog/graylog:7.1", "deploy: {replicas: 1}", true),
    ] {
        let loaded = stack(&format!("services: {{a: {{image: '{image}'}}, b: {{image: x, {b}}}}}"));
        assert_eq!(container(&loaded, "a").healthcheck.is_none(), is_checked, "{image} {b}");
    }
}

#[test]
fn empty_entry_point_and_internal_ports_are_as_under_compose_for_new_services() {
    let read = |more: &str| {
        stack(&format!(
            "services: {{a: {{image: x, entrypoint: [], ports: ['80:80'], networks: [n]{more}}}}}\n\
             networks: {{n: {{internal: true}}}}"
        ))
    };
    let found = |it: &Loaded| (container(it, "a").command.len(), port_counts(it)[0]);
    let (plain, swarm) = (read(""), read(", deploy: {replicas: 1}"));
    assert_eq!((found(&plain), found(&swarm)), ((1, 0), (0, 1)));
    let first = redeployed(&stack("services: {b: {image: x}}"), plain.clone()).0;
    for (next, count) in [(&plain, 0), (&swarm, 2)] {
        let (kept, notes) = redeployed(&first, next.clone());
        assert_eq!((found(&kept), notes.len()), ((1, 0), count));
    }
    let (kept, notes) = redeployed(&swarm, plain);
    assert_eq!((found(&kept), notes.len()), ((0, 1), 2));
    assert!(container(&stack("services: {a: {image: x, entrypoint: }}"), "a").command.is_empty());
}

#[test]
fn project_name_is_the_stacks_unless_it_runs_without() {
    let text = "services: {a: {image: x, volumes: ['/srv/db${COMPOSE_PROJECT_NAME}:/d']}}";
    let source = |loaded: &Loaded| container(loaded, "a").mounts[0].source.clone();
    assert_eq!(source(&redeployed(&stack(text), stack(text)).0), "/srv/dbs");
    let old = stack(&text.replace("${COMPOSE_PROJECT_NAME}", ""));
    assert_eq!(source(&redeployed(&old, stack(text)).0), "/srv/db");
}

#[test]
fn only_a_client_of_the_database_runs_beside_it() {
    let file = |keys: &str| {
        stack(&format!(
            "services:\n  db: {{image: mongo, volumes: ['data:/data/db']}}\n  \
             init: {{image: mongo, volumes: ['data:/data/db'], {keys}}}\nvolumes: {{data: }}\n"
        ))
    };
    let shares = |loaded: &Loaded| {
        container(loaded, "init").labels.contains_key("swarmctl.exclusive./data/db")
    };
    for (keys, is_client) in [
        ("command: 'mongosh mongodb://db:27017'", true),
        ("command: 'sh -c set-up', depends_on: [db]", true),
        ("command: 'tar -xf /old.tar -C /data/db'", false),
        ("command: 'mongod --repair', depends_on: [db]", false),
    ] {
        let loaded = file(keys);
        let warns = loaded.warnings.lines().iter().any(|it| it.contains("`init` and `db`"));
        assert_eq!((shares(&loaded), warns), (is_client, !is_client), "{keys}");
    }
    let (kept, _) = redeployed(&file("command: id"), file("command: id, depends_on: [db]"));
    assert!(!shares(&kept));
}

#[test]
fn service_on_the_hosts_network_publishes_nothing() {
    let loaded = three_services("network_mode: host, ports: ['80:80']", "ports: ['80:80']");
    assert_eq!(port_counts(&loaded), [0, 1, 0]);
}

#[test]
fn proxy_finds_its_services_and_their_ports_unless_the_file_places_them() {
    let read = |more: &str| {
        stack(&format!(
            "version: '3'\nservices: {{a: {{image: x, volumes: ['/var/run/docker.sock:/s']{more}}}, \
             b: {{image: x, labels: [caddy=a.org], expose: [8000, 1-9], ports: ['53:53/udp']}}}}"
        ))
    };
    let bare = read("");
    assert_eq!(tied(&bare), "ab");
    assert_eq!(container(&bare, "b").labels[model::spec::EXPOSE_LABEL], "53/udp,8000/tcp");
    let placed = "deploy: {placement: {constraints: [node.role==manager]}}";
    for (more, is_warned) in [("deploy: {replicas: 1}", true), (placed, false)] {
        let loaded = read(&format!(", {more}"));
        assert_eq!(tied(&loaded), "");
        assert_eq!(container(&loaded, "b").labels[model::spec::EXPOSE_LABEL], "53/udp,8000/tcp");
        assert_eq!(loaded.warnings.lines().concat().contains("count on one host"), is_warned);
    }
}

#[test]
fn refusal_of_the_managers_gets_the_lines_of_what_it_names() {
    let loaded = stack("services:\n  a.b: {image: x}\nvolumes:\n  data: {external: true}\n");
    let told = loaded
        .locations
        .add_to("service s_a-b: no\nvolume data is gone\nservice s_c: no\ns_a-b waits");
    let ends = Vec::from_iter(told.lines().map(|it| &it[it.len() - 3..]));
    assert_eq!(ends, [":2)", ":4)", " no", ":2)"]);
}

#[test]
fn ports_without_an_address_get_the_host_binding_of_their_network() {
    for (binding, expected) in [("127.0.0.1", "127.0.0.1"), ("0.0.0.0", "")] {
        let loaded = stack(&format!(
            "services: {{a: {{image: x, ports: ['80:80', '10.0.0.5:81:80']}}}}\nnetworks: {{default: \
             {{driver_opts: {{com.docker.network.bridge.host_binding_ipv4: {binding}}}}}}}"
        ));
        let ports = loaded.stack.specs.services[0].endpoint_spec.iter().flat_map(|it| &it.ports);
        assert_eq!(Vec::from_iter(ports.map(|it| &*it.host_ip)), [expected, "10.0.0.5"]);
    }
}

#[test]
fn config_that_is_a_script_can_be_run_in_a_plain_file() {
    for (content, more, mode) in [
        ("#!/bin/sh", "", 0o555),
        ("# text", "", 0o444),
        ("#!/bin/sh", ", deploy: {replicas: 1}", 0o444),
    ] {
        let text = format!(
            "services: {{a: {{image: x, configs: [e, i]{more}}}}}\n\
             configs: {{e: {{file: e}}, i: {{content: '#!/bin/sh'}}}}"
        );
        let modes = |loaded: &Loaded| {
            Vec::from_iter(
                container(loaded, "a").configs.iter().flat_map(|it| &it.file).map(|it| it.mode),
            )
        };
        let load = |reader: &MemoryReader, deployed| {
            let input = Input {
                files: vec![InputFile { name: "compose.yml".into(), bytes: text.clone().into() }],
                project_dir: "/p".into(),
                environment: BTreeMap::new(),
                reader,
                stack: "s".into(),
                profiles: Vec::new(),
                env_files: Vec::new(),
                outer_env_files: Vec::new(),
            };
            compose::load_recorded(&input, deployed).expect("valid")
        };
        let first = load(&MemoryReader::default().with("/p/e", content), None);
        assert_eq!(modes(&first), [mode, 0o444]);
        // The dashboard deploys again without the file.
        let (source, services) =
            (first.source.as_ref().expect("a source"), &first.stack.specs.services);
        let again = load(&MemoryReader::default(), Some(compose::Deployed { source, services }));
        assert_eq!(modes(&again), [mode, 0o444]);
    }
}

#[test]
fn database_without_a_restart_policy_is_a_server_unless_it_runs_a_tool() {
    for (command, ends) in
        [("", false), ("--fsync=off", false), ("postgres -c a=b", false), ("psql", true)]
    {
        let command =
            if command.is_empty() { String::new() } else { format!("command: {command}") };
        let loaded = stack(&format!("services: {{db: {{image: 'postgres:14', {command}}}}}"));
        assert_eq!(loaded.stack.specs.services[0].task_template.restart_policy.is_some(), ends);
    }
}

#[test]
fn members_that_name_each_other_are_found_before_they_are_healthy() {
    for (version, second, expected) in [
        ("", "image: x, environment: ['SEEDS=a.db:9300,b:9300']", 2),
        ("", "image: x, environment: ['SEEDS=a.db2']", 0),
        ("", "image: y, environment: ['SEEDS=a.db']", 0),
        ("version: '3'\n", "image: x, environment: ['SEEDS=a.db']", 2),
        ("", "image: x, environment: ['SEEDS=a.db'], deploy: {replicas: 2}", 0),
        ("", "image: x, command: ['http://db{1...4}/data{1...2}']", 2),
        ("", "image: x, command: ['http://db{2...4}/data{1...2}']", 0),
    ] {
        let check = "healthcheck: {test: [CMD, up]}";
        let first = "image: x, hostname: db1, command: [serve, --peer=b]";
        let text =
            format!("{version}services: {{a.db: {{{first}, {check}}}, b: {{{second}, {check}}}}}");
        let services = stack(&text).stack.specs.services;
        let peers = services.iter().filter(|it| it.labels.contains_key("swarmctl.not-ready-peers"));
        assert_eq!(peers.count(), expected, "{text}");
    }
}

#[test]
fn named_network_of_a_service_with_the_docker_socket_is_attachable() {
    for (mode, network, expected) in [
        ("rw", "{name: runtimes}", true),
        ("ro", "{name: runtimes}", false),
        ("rw", "{}", false),
        ("rw", "{name: runtimes, attachable: false}", false),
    ] {
        let mount = format!("/var/run/docker.sock:/var/run/docker.sock:{mode}");
        let text = format!(
            "services: {{a: {{image: x, volumes: ['{mount}'], networks: [n]}}}}\nnetworks: {{n: {network}}}"
        );
        assert_eq!(stack(&text).stack.specs.networks[0].attachable, expected, "{text}");
    }
}

#[test]
fn running_service_keeps_the_way_in_which_its_files_were_merged() {
    let file = |more: &str| {
        stack(&format!(
            "services: {{a: {{image: x, user: old, {more}}}, b: {{extends: a, user: ''}}}}"
        ))
    };
    let (plain, swarm) = ("init: true", "deploy: {replicas: 2}");
    for (before, after, user) in [(swarm, plain, "old"), (plain, plain, ""), (plain, swarm, "")] {
        let mut old = file(before);
        old.stack.specs.keep_deployed(|_| None);
        let (kept, notes) = redeployed(&old, file(after));
        assert_eq!(container(&kept, "b").user, user);
        assert_eq!(notes.iter().any(|it| it.contains("`!reset`")), before != after);
    }
}

#[test]
fn service_that_began_in_a_swarm_file_is_told_that_its_script_cannot_run() {
    let reader = MemoryReader::default().with("/p/e", "#!/bin/sh");
    let read = |version: &str, mode: &str| {
        let text = format!(
            "{version}services: {{a: {{image: x, configs: [{{source: e{mode}}}]}}}}\nconfigs: {{e: {{file: e}}}}"
        );
        read_with(&text, &reader, &[]).expect("valid")
    };
    for (mode, is_told) in [("", true), (", mode: 0555", false)] {
        let (_, notes) = redeployed(&read("version: '3'\n", ""), read("", mode));
        assert_eq!(notes.iter().any(|it| it.contains("`mode: 0555`")), is_told, "{notes:?}");
    }
}

#[test]
fn internal_networks_come_last_for_new_services_of_a_plain_file() {
    let read = |more| {
        let networks = "networks: {back: {internal: true}, front: {}}";
        stack(&format!(
            "{{services: {{a: {{image: x, networks: [back, front]{more}}}}}, {networks}}}"
        ))
    };
    let first = |it: &Loaded| it.stack.specs.services[0].task_template.networks[0].target.clone();
    let (plain, swarm) = (read(""), read(", deploy: {replicas: 1}"));
    assert_eq!([first(&plain), first(&swarm)], ["s_front", "s_back"]);
    assert_eq!(first(&redeployed(&swarm, plain).0), "s_back");
}
