//! Tests of idioms found in real Compose files.

use std::collections::BTreeMap;

use compose::schema::service::SERVICE_SHAPE;
use compose::{Input, InputFile, Loaded, MemoryReader, Problems, load};
use model::spec::ContainerSpec;

fn read_with(text: &str, reader: &MemoryReader, profiles: &[&str]) -> Result<Loaded, Problems> {
    let environment = [("HOME", "/home/me"), ("TAG", "7"), ("EMPTY", "")];
    load(&Input {
        files: vec![InputFile { name: "compose.yml".into(), bytes: text.into() }],
        project_dir: "/p".into(),
        environment: environment.map(|(k, v)| (k.to_owned(), v.to_owned())).into(),
        reader,
        stack: "s".into(),
        profiles: profiles.iter().map(|p| (*p).to_owned()).collect(),
        env_files: Vec::new(),
        outer_env_files: Vec::new(),
    })
}

fn stack(text: &str) -> Loaded {
    read_with(text, &MemoryReader::default(), &[]).unwrap_or_else(|p| panic!("{text}\n{p}"))
}

fn container<'l>(loaded: &'l Loaded, service: &str) -> &'l ContainerSpec {
    let services = &loaded.stack.specs.services;
    let service = services.iter().find(|s| s.name == format!("s_{service}"));
    let service = service.unwrap_or_else(|| panic!("a service in {services:?}"));
    service.task_template.container_spec.as_ref().expect("a container")
}

#[test]
fn x_exclusive_becomes_container_labels() {
    let loaded = stack(
        "services: {db: {image: x, volumes: ['data:/a', 'plain:/b', \
         {type: volume, source: data, target: /c, x-exclusive: false}, \
         {type: bind, source: /srv, target: /d, x-exclusive: true}]}}\n\
         volumes: {data: {external: true, x-exclusive: true}, plain: {}}\n",
    );
    let declared = model::exclusive::declarations(&loaded.stack.specs.services[0].task_template);
    assert_eq!(declared.collect::<Vec<_>>(), [("/a", "true"), ("/c", "false"), ("/d", "true")]);
}

#[test]
fn scalar_extensions_become_service_labels_and_override_written_ones() {
    let loaded = stack(
        "services: {db: {image: x, deploy: {x-local-volumes: shared, x-node-timeout: 90s, \
         x-not-ready-peers: true, x-rebalance: false, labels: {swarmctl.local-volumes: move}}}}",
    );
    let labels = &loaded.stack.specs.services[0].labels;
    for (label, value) in [
        ("swarmctl.local-volumes", "shared"),
        ("swarmctl.node-timeout", "1m30s"),
        ("swarmctl.not-ready-peers", "true"),
        ("swarmctl.rebalance", "false"),
    ] {
        assert_eq!(labels[label], value, "{label}");
    }
}

#[test]
fn x_certificate_labels_a_secret() {
    let loaded = stack(
        "services: {web: {image: x, secrets: [a, b]}}\n\
         secrets: {a: {environment: TAG, x-certificate: true}, b: {environment: TAG, x-certificate: false}}",
    );
    let secrets = loaded.stack.specs.secrets.iter();
    let labels = Vec::from_iter(secrets.map(|it| it.labels.get("swarmctl.certificate").cloned()));
    assert_eq!(labels, [Some("true".to_owned()), None]);
}

#[test]
fn x_disruption_budget_becomes_service_labels() {
    let file = |keys: &str| {
        format!("services: {{db: {{image: x, deploy: {{x-disruption-budget: {keys}}}}}}}")
    };
    let loaded = stack(&file("{group: etcd, min_available: 2}"));
    let labels = &loaded.stack.specs.services[0].labels;
    assert_eq!(labels["swarmctl.disruption-budget.group"], "etcd");
    assert_eq!(labels["swarmctl.disruption-budget.min_available"], "2");
    let both = file("{max_unavailable: 1, min_available: 2}");
    assert!(read_with(&both, &MemoryReader::default(), &[]).is_err());
}

#[test]
fn labels_of_proxies_keep_their_backticks_dollars_and_colons() {
    let loaded = stack(
        "services:\n  web:\n    image: x\n    deploy:\n      labels:\n        \
         - traefik.enable=true\n        \
         - \"traefik.http.routers.w.rule=Host(`a.example`) && PathPrefix(`/x`)\"\n        \
         - traefik.http.middlewares.a.basicauth.users=u:$$apr1$$h$$x\n        \
         - 'caddy.reverse_proxy={{upstreams 80}}'\n",
    );
    let labels = &loaded.stack.specs.services[0].labels;
    assert_eq!(labels["traefik.http.routers.w.rule"], "Host(`a.example`) && PathPrefix(`/x`)");
    assert_eq!(labels["traefik.http.middlewares.a.basicauth.users"], "u:$apr1$h$x");
    assert_eq!(labels["caddy.reverse_proxy"], "{{upstreams 80}}");
    assert!(loaded.warnings.is_empty(), "{}", loaded.warnings);
}

#[test]
fn anchors_merge_keys_and_extension_fields_are_filled_in() {
    let loaded = stack(
        "x-env: &env {A: '1', B: '2'}\nx-base: &base\n  image: x\n  environment: *env\n  \
         logging: {driver: local}\nservices:\n  a:\n    <<: *base\n    environment:\n      \
         <<: *env\n      B: '3'\n  b:\n    <<: [*base, {init: true, image: y}]\n    x-note: [1]\n",
    );
    assert_eq!(container(&loaded, "a").env, ["A=1", "B=3"]);
    assert_eq!(container(&loaded, "b").image, "x:latest");
    assert_eq!(container(&loaded, "b").init, Some(true));
}

#[test]
fn env_files_with_quotes_comments_and_exports_are_read_as_their_form_says() {
    let reader = MemoryReader::default()
        .with("/p/short.env", "# c\nA=\"quoted\"\nB=plain # comment\nHOME\n")
        .with("/p/long.env", "export A='x $TAG'\nB=\"y ${TAG}\"  # c\nC=z#w\n");
    let text = "services:\n  a: {image: x, env_file: short.env}\n  b:\n    image: x\n    \
                env_file: [{path: long.env, required: true}, {path: none.env, required: false}]\n    \
                environment: {C: own}\n";
    let loaded = read_with(text, &reader, &[]).unwrap_or_else(|p| panic!("{p}"));
    let mut env = container(&loaded, "a").env.clone();
    env.sort();
    assert_eq!(env, ["A=quoted", "B=plain", "HOME=/home/me"]);
    assert_eq!(container(&loaded, "b").env, ["A=x $TAG", "B=y 7", "C=own"]);
}

#[test]
fn mounts_of_every_form_windows_paths_among_them_find_their_source_and_target() {
    let loaded = stack(
        "services:\n  a:\n    image: x\n    volumes:\n      - data:/data\n      - ./conf:/etc/conf:ro\n      \
         - ~/.ssh:/root/.ssh\n      - /var/run/docker.sock:/var/run/docker.sock\n      - /anonymous\n      \
         - c:\\data:/win\n      - {type: bind, source: ../up, target: /up, bind: {propagation: rslave}}\n      \
         - {type: tmpfs, target: /tmp, tmpfs: {size: 64m}}\nvolumes: {data: }\n",
    );
    let mounts: Vec<String> = container(&loaded, "a")
        .mounts
        .iter()
        .map(|m| format!("{} {} {}", m.r#type, m.source, m.target))
        .collect();
    assert_eq!(
        mounts,
        [
            "volume s_data /data",
            "bind /p/conf /etc/conf",
            "bind /home/me/.ssh /root/.ssh",
            "bind /var/run/docker.sock /var/run/docker.sock",
            "volume  /anonymous",
            "bind c:\\data /win",
            "bind /up /up",
            "tmpfs  /tmp",
        ]
    );
}

#[test]
fn templates_of_swarm_reach_the_specs_as_they_are() {
    let loaded = stack(
        "services:\n  a:\n    image: x\n    hostname: '{{.Node.Hostname}}-{{.Task.Slot}}'\n    \
         environment: ['ID={{.Task.ID}}', 'N=${NODE:-{{.Node.ID}}}']\n",
    );
    let container = container(&loaded, "a");
    assert_eq!(container.hostname, "{{.Node.Hostname}}-{{.Task.Slot}}");
    assert_eq!(container.env, ["ID={{.Task.ID}}", "N={{.Node.ID}}"]);
}

#[test]
fn included_files_come_in_every_form_with_their_own_folder_and_variables() {
    let reader = MemoryReader::default()
        .with("/p/one/compose.yml", "services: {one: {image: 'x:${V:-0}', volumes: ['./d:/d']}}")
        .with("/p/one/.env", "V=from-one\n")
        .with("/p/two.yml", "services: {two: {image: 'y:${W:-0}'}}")
        .with("/p/two-more.yml", "services: {two: {init: true}}")
        .with("/p/w.env", "W=from-w\n");
    let text = "include:\n  - one/compose.yml\n  - {path: [two.yml, two-more.yml], env_file: w.env}\n\
                services: {own: {image: z, depends_on: [one, two]}}\n";
    let loaded = read_with(text, &reader, &[]).unwrap_or_else(|p| panic!("{p}"));
    assert_eq!(container(&loaded, "one").image, "x:from-one");
    assert_eq!(container(&loaded, "one").mounts[0].source, "/p/one/d");
    assert_eq!(container(&loaded, "two").image, "y:from-w");
    assert_eq!(container(&loaded, "two").init, Some(true));
}

#[test]
fn the_including_file_has_the_last_word_and_included_ones_must_agree() {
    let reader = MemoryReader::default()
        .with("/p/db.yml", "services: {db: {image: x, environment: {A: '1', B: '1'}}}")
        .with("/p/other.yml", "services: {db: {image: y}}");
    let text = "include: [db.yml]\nservices: {db: {init: true, environment: {B: '2'}}}\n";
    let loaded = read_with(text, &reader, &[]).unwrap_or_else(|p| panic!("{p}"));
    let db = container(&loaded, "db");
    assert_eq!((&*db.image, db.init), ("x:latest", Some(true)));
    assert_eq!(db.env, ["A=1", "B=2"]);
    let text = "include: [db.yml, other.yml]\nservices: {}\n";
    let problems = read_with(text, &reader, &[]).expect_err("they disagree").to_string();
    assert!(problems.contains("two included files define `db` differently"), "{problems}");
}

#[test]
fn undefined_dependency_and_external_file_only_warn() {
    let text = "services:\n  a: {image: x, depends_on: [elsewhere], configs: [c]}\n\
                configs: {c: {external: true, file: ./c}}\n";
    let loaded = stack(text);
    let said = loaded.warnings.to_string();
    assert!(said.contains("undefined service `elsewhere`: nothing waits for it"), "{said}");
    assert!(said.contains("`file` has no effect with `external: true`"), "{said}");
    assert!(loaded.stack.specs.services[0].depends_on.is_empty());
    assert!(loaded.stack.specs.configs.is_empty());
}

#[test]
fn files_of_variables_may_be_utf_16_or_windows_1252() {
    let text = "services: {a: {image: x, environment: [PASSWORD]}}";
    let utf_16: Vec<u8> =
        "\u{FEFF}PASSWORD=x\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let windows = b"PASSWORD=gr\xFC\xDFe\n".to_vec();
    for (bytes, value, warnings) in [(utf_16, "x", 0), (windows, "grüße", 1)] {
        let reader = MemoryReader::default().with("/p/.env", bytes);
        let loaded = read_with(text, &reader, &[]).unwrap_or_else(|p| panic!("{p}"));
        assert_eq!(container(&loaded, "a").env, [format!("PASSWORD={value}")]);
        assert_eq!(loaded.warnings.list.len(), warnings, "{}", loaded.warnings);
    }
}

#[test]
fn profiles_choose_services_and_only_active_ones_are_sent() {
    let text = "services:\n  a: {image: x}\n  b: {image: x, profiles: [debug]}\n  \
                c: {image: x, profiles: [test, debug]}\n";
    let names = |profiles: &[&str]| -> Vec<String> {
        let loaded = read_with(text, &MemoryReader::default(), profiles);
        let specs = loaded.unwrap_or_else(|p| panic!("{p}")).stack.specs;
        specs.services.into_iter().map(|s| s.name).collect()
    };
    assert_eq!(names(&[]), ["s_a"]);
    assert_eq!(names(&["test"]), ["s_a", "s_c"]);
    assert_eq!(names(&["*"]), ["s_a", "s_b", "s_c"]);
}

#[test]
fn a_service_that_is_only_built_is_refused_with_the_way_out() {
    let text = "services: {a: {build: .}}";
    let problems = read_with(text, &MemoryReader::default(), &[]).expect_err("refused");
    let lines = problems.lines();
    let told =
        lines.iter().any(|l| l.contains("no image") && l.contains("`swarmctl deploy --build`"));
    assert!(told, "{lines:?}");
}

#[test]
fn gpus_and_devices_are_asked_for_in_every_form() {
    let loaded = stack(
        "services:\n  a: {image: x, gpus: all}\n  b:\n    image: x\n    deploy:\n      resources:\n        \
         reservations:\n          devices: [{driver: nvidia, count: 1, capabilities: [gpu]}]\n  \
         c: {image: x, devices: ['/dev/ttyUSB0', 'vendor.example/class=all']}\n",
    );
    let engine = |service: &str| container(&loaded, service).engine.clone().expect("options");
    assert_eq!(engine("a").device_requests[0].count, -1);
    assert_eq!(engine("b").device_requests[0].driver, "nvidia");
    assert_eq!(engine("c").devices[0].path_in_container, "/dev/ttyUSB0");
    assert_eq!(engine("c").device_requests[0].device_ids, ["vendor.example/class=all"]);
}

#[test]
fn a_seccomp_profile_is_sent_and_one_that_is_missing_is_told_at_its_line() {
    let reader = MemoryReader::default().with("/p/p.json", "{ \"defaultAction\": \"x\" }");
    let text =
        "services:\n  a:\n    image: x\n    security_opt: ['seccomp:p.json', 'seccomp=q.json']\n";
    let problems = read_with(text, &reader, &[]).expect_err("one is missing");
    assert!(problems.lines()[0].starts_with("compose.yml:4:38: error: services.a.security_opt[1]"));
    let loaded = read_with(&text.replace("q.json", "unconfined"), &reader, &[]);
    let loaded = loaded.unwrap_or_else(|p| panic!("{p}"));
    let options = container(&loaded, "a").engine.clone().expect("options");
    assert_eq!(options.security_opt, ["seccomp={\"defaultAction\":\"x\"}", "seccomp=unconfined"]);
}

#[test]
fn an_image_that_is_wrong_or_misspelt_is_told_once() {
    for service in
        ["image: '${NOT_SET:?say which}'", "Image: x", "extends: {file: none.yml, service: b}"]
    {
        let text = format!("services:\n  a:\n    {service}\n");
        let problems = read_with(&text, &MemoryReader::default(), &[]).expect_err("refused");
        assert_eq!(problems.lines().len(), 1, "{:?}", problems.lines());
    }
}

#[test]
fn variables_in_numbers_booleans_and_lists_are_filled_in_before_types_are_judged() {
    let mut text = "services:\n  a:\n    image: x\n    init: ${T:-true}\n    ports: ['${P:-8080}:${Q-80}']\n    \
                    deploy: {replicas: \"${R:-3}\", resources: {limits: {cpus: '${C:-.5}'}}}\n"
        .to_owned();
    let loaded = stack(&text);
    let service = &loaded.stack.specs.services[0];
    assert_eq!(service.mode.replicated.as_ref().and_then(|r| r.replicas), Some(3));
    assert_eq!(service.endpoint_spec.as_ref().map(|e| e.ports[0].published_port), Some(8080));
    text = text.replace(":-3", ":-three");
    let problems = read_with(&text, &MemoryReader::default(), &[]).expect_err("no number");
    assert!(problems.lines()[0].contains("`three` is not a whole number"), "{problems}");
}

#[test]
fn the_same_input_gives_the_same_answer() {
    let all: BTreeMap<u8, String> = (0..3)
        .map(|n| (n, stack(include_str!("seeds/odd.yml")).stack.document.to_yaml()))
        .collect();
    assert!(all.values().all(|text| text == &all[&0]));
}

#[test]
fn a_key_whose_variable_is_empty_reads_back_to_the_same_stack() {
    let read = |text: &str| read_with(text, &MemoryReader::default(), &[]);
    for field in SERVICE_SHAPE.fields {
        for value in ["${EMPTY}", "[\"${EMPTY}\"]", "{a: \"${EMPTY}\"}"] {
            let text = format!("services:\n  a:\n    x-a: 1\n    {}: {value}\n", field.name);
            let text = if field.name == "image" { text } else { text + "    image: x\n" };
            let Ok(first) = read(&text) else { continue };
            let yaml = first.stack.document.to_yaml();
            match read(&yaml) {
                Ok(again) => assert_eq!(again.stack.specs, first.stack.specs, "{text}{yaml}"),
                // A bad value from a variable is a warning; a literal one is an error.
                Err(problems) => {
                    assert!(!first.warnings.is_empty(), "{text}{yaml}{problems}");
                }
            }
        }
    }
}

#[test]
fn one_broken_block_does_not_hide_what_is_wrong_elsewhere() {
    let text = "\
services:
  a:
    image: \"x
    ports: [\"80:80\"]
    replicas: 2
  b:
    image: y
    networks: [gone, there]
    depends_on: [c]
    deploy:
      replicas: [2]
      update_config: {dely: 10 parsecs}
  c: d: e
networks:
  there:
\tdriver: overlay
  x:
";
    let problems = read_with(text, &MemoryReader::default(), &[]).expect_err("broken");
    let lines = problems.lines();
    let places: Vec<&str> = lines.iter().filter_map(|l| l.split(": error").next()).collect();
    let expected = ["3:12", "5:5", "11:17", "12:23", "12:29", "13:7", "16:2"];
    assert_eq!(places, expected.map(|place| format!("compose.yml:{place}")), "{lines:#?}");
}

#[test]
fn volumes_from_refuses_anonymous_volumes() {
    for (volumes, is_refused) in [("[/code]", true), ("[]", true), ("['/a:/code', /own]", false)] {
        let text = format!(
            "services:\n  store: {{image: a, volumes: {volumes}}}\n  \
             user: {{image: a, volumes: [/own], volumes_from: [store]}}\n"
        );
        let problems =
            read_with(&text, &MemoryReader::default(), &[]).err().map(|it| it.to_string());
        assert_eq!(problems.map(|it| it.contains("cannot be shared")), is_refused.then_some(true));
    }
}

#[test]
fn tagged_merge_key_disabled_test_and_days_are_accepted() {
    let loaded = stack(
        "x-base: &base {image: x}\nservices:\n  a:\n    !!merge <<: *base\n    \
         healthcheck: {test: ready, disable: true}\n    stop_grace_period: 1d1s\n",
    );
    let container = container(&loaded, "a");
    assert_eq!(container.healthcheck.as_ref().expect("a check").test, ["NONE"]);
    assert_eq!(container.stop_grace_period, Some(86_401_000_000_000));
}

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
    let (plain, swarm) = (read(socket), read(&format!("{socket}, deploy: {{replicas: 1}}")));
    assert_eq!(outcome(&read("init: true")), unnamed);
    assert_eq!(outcome(&plain), named);
    assert_eq!(outcome(&redeployed(&swarm, plain.clone()).0), unnamed);
    let created = redeployed(&stack("services: {z: {image: x}}"), plain).0;
    assert_eq!(outcome(&redeployed(&created, swarm).0), named);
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
        (socket, "labels: [traefik.enable=true]", "ab"),
        (socket, "environment: [VIRTUAL_HOST=a.org]", "ab"),
        (socket, "labels: [traefik.enable=false]", ""),
        (socket, socket, ""),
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
