//! Tests of how files written for `docker compose` on one machine behave on several hosts.

use std::collections::BTreeMap;

use compose::{Input, InputFile, Loaded, MemoryReader, Problems, load};
use model::spec::{BindOptions, CopyPolicy, ServiceSpec};

fn read(text: &str, reader: &MemoryReader) -> Result<Loaded, Problems> {
    load(&Input {
        files: vec![InputFile { name: "compose.yml".into(), bytes: text.into() }],
        project_dir: "/opt/shop".into(),
        environment: BTreeMap::from([("HOME".to_owned(), "/home/me".to_owned())]),
        reader,
        stack: "s".into(),
        profiles: Vec::new(),
        env_files: Vec::new(),
        outer_env_files: Vec::new(),
    })
}

fn stack(text: &str) -> Loaded {
    read(text, &MemoryReader::default()).unwrap_or_else(|p| panic!("{text}\n{p}"))
}

fn service<'l>(loaded: &'l Loaded, name: &str) -> &'l ServiceSpec {
    let mut services = loaded.stack.specs.services.iter();
    services.find(|s| s.name == format!("s_{name}")).expect("the service")
}

/// The names of a service on its only network.
fn names<'l>(loaded: &'l Loaded, name: &str) -> &'l [String] {
    &service(loaded, name).task_template.networks[0].aliases
}

/// What the mounts of the service `a` ask of the host: made, made only if new.
fn made(loaded: &Loaded) -> Vec<(bool, bool)> {
    let container = service(loaded, "a").task_template.container_spec.as_ref();
    let mounts = container.into_iter().flat_map(|container| &container.mounts);
    let options = mounts.map(|mount| mount.bind_options.clone().unwrap_or_default());
    options
        .map(|BindOptions { create_mountpoint, if_new, .. }| (create_mountpoint, if_new))
        .collect()
}

#[test]
fn a_missing_directory_beside_the_file_is_made_and_one_elsewhere_only_when_asked() {
    let loaded = stack(
        "services:\n  a:\n    image: x\n    volumes:\n      - ./data:/a\n      - ..:/b:ro\n      \
         - /mnt/x:/c\n      - /etc/localtime:/d:ro\n      \
         - {type: bind, source: ./y, target: /e}\n      \
         - {type: bind, source: /srv/z, target: /f, bind: {create_host_path: true}}\n",
    );
    let (implied, asked, not) = ((true, true), (true, false), (false, false));
    assert_eq!(made(&loaded), [implied, implied, not, not, not, asked]);
    let lines = loaded.warnings.lines();
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(lines[0].contains("volumes[2]") && lines[0].contains("create_host_path: true"));
    // The normalised file spells out the short syntax.
    let again = stack(&loaded.stack.document.to_yaml());
    assert_eq!(made(&again), [asked, asked, not, not, not, asked]);
}

#[test]
fn a_file_is_never_made_as_a_directory_and_travels_to_the_nodes() {
    let reader = MemoryReader::default().with("/opt/shop/nginx.conf", "x");
    let text = "services: {a: {image: x, volumes: ['./nginx.conf:/etc/nginx.conf']}}";
    let loaded = read(text, &reader).expect("a stack");
    assert_eq!(made(&loaded), [(false, false)]);
    assert!(!loaded.stack.specs.bind_sources[0].data.is_empty() && loaded.warnings.is_empty());
}

fn with_volumes(volumes: &str) -> Result<Loaded, Problems> {
    let reader = MemoryReader::default()
        .with("/opt/shop/conf/sub/app.conf", "x")
        .with("/opt/shop/data/.gitkeep", "")
        .with("/opt/shop/large", vec![0_u8; model::archive::MAX_BYTES])
        .with("/opt/common/app.conf", "x");
    read(&format!("services: {{a: {{image: x, volumes: [{volumes}]}}}}"), &reader)
}

#[test]
fn source_with_content_is_copied_or_required_but_never_created() {
    let long = |source: &str, copy: bool| {
        format!("{{type: bind, source: {source}, target: /c, read_only: true, x-copy: {copy}}}")
    };
    for (volumes, expected, is_created) in [
        ("'./conf:/c:ro'", Some(("./conf", CopyPolicy::Auto, true)), false),
        ("'./conf:/c'", Some(("./conf", CopyPolicy::Written, true)), false),
        ("'./conf:/c:ro', './conf/sub:/d'", Some(("./conf", CopyPolicy::Written, true)), false),
        ("'./large:/c'", Some(("./large", CopyPolicy::Written, false)), false),
        ("'/srv/data:/c'", Some(("/srv/data", CopyPolicy::Written, false)), false),
        ("'/lib/modules:/c:ro'", Some(("/lib/modules", CopyPolicy::Written, false)), false),
        ("{type: bind, source: /x, target: /c}", Some(("/x", CopyPolicy::Written, false)), false),
        (
            "{type: bind, source: ./conf, target: /c}",
            Some(("./conf", CopyPolicy::Written, true)),
            false,
        ),
        (
            "{type: bind, source: ./conf, target: /c, bind: {create_host_path: true}}",
            Some(("./conf", CopyPolicy::Written, true)),
            true,
        ),
        ("'/var/run/docker.sock:/c'", None, false),
        ("'./large:/c:ro'", Some(("./large", CopyPolicy::Auto, false)), false),
        ("'./data:/c:ro'", Some(("./data", CopyPolicy::Auto, false)), true),
        ("'./data:/c'", None, true),
        ("'../common:/c:ro'", Some(("../common", CopyPolicy::Written, false)), false),
        ("'../common:/c'", Some(("../common", CopyPolicy::Written, true)), false),
        (long("../common", true).as_str(), Some(("../common", CopyPolicy::Always, true)), false),
        (long("./conf", false).as_str(), Some(("./conf", CopyPolicy::Never, false)), false),
    ] {
        let loaded = with_volumes(volumes).expect(volumes);
        let source = loaded.stack.specs.bind_sources.first();
        let found = source.map(|it| (it.path.as_str(), it.mounts[0].copy, !it.data.is_empty()));
        assert_eq!((found, made(&loaded)[0].0), (expected, is_created), "{volumes}");
    }
    assert!(with_volumes("'./conf:/c:ro'").expect("a stack").warnings.is_empty());
    let refused = with_volumes(&long("./large", true)).expect_err("too large").lines();
    assert!(refused[0].contains("larger than 4 MiB"), "{refused:?}");
    assert!(with_volumes("{type: bind, source: ./conf, target: /c, x-copy: true}").is_err());
}

#[test]
fn directory_counts_as_empty_where_compose_would_mount_an_empty_one() {
    for (volumes, is_empty) in [
        ("{type: bind, source: ./data, target: /c}", true),
        ("'${PWD:-/opt/shop}/absent:/c'", true),
        ("{type: bind, source: ./absent, target: /c}", false),
        ("{type: bind, source: ./data, target: /c, bind: {create_host_path: false}}", false),
        ("'/opt/shop/absent:/c'", false),
        ("'/var/mail-server/data:/c'", true),
        ("'/opt/common:/c'", false),
        ("'/mnt/disk/data:/c'", false),
        ("'/lib/modules:/c'", false),
    ] {
        let used = &with_volumes(volumes).expect(volumes).stack.specs.bind_sources[0].mounts[0];
        assert_eq!((used.is_empty, &*used.location), (is_empty, "compose.yml:1"), "{volumes}");
    }
}

#[test]
fn device_of_a_bind_volume_is_relative_to_the_project() {
    let loaded = stack(
        "services: {a: {image: x, volumes: ['data:/d']}}\n\
         volumes: {data: {driver: local, driver_opts: {type: none, o: bind, device: ./d}}}",
    );
    let device = service(&loaded, "a").task_template.mounts().find_map(|it| it.host_path());
    assert_eq!(device, Some("/opt/shop/d"));
}

#[test]
fn resources_alone_do_not_make_a_compose_file_one_for_swarm() {
    for (keys, may_end) in [("restart: always,", true), ("", false)] {
        let limits = "deploy: {resources: {limits: {memory: 64M}}}";
        let loaded = stack(&format!(
            "services: {{a: {{image: x, {keys} {limits}}}, init: {{image: x, {limits}}}}}"
        ));
        assert_eq!(service(&loaded, "init").task_template.restart_policy.is_some(), may_end);
    }
}

#[test]
fn a_port_keeps_its_addresses() {
    let loaded = stack(
        "services:\n  a:\n    image: x\n    ports:\n      - 127.0.0.1:1:1\n      - '[::1]:2:2'\n      \
         - 127.0.0.1:3:3\n      - '[::1]:3:3'\n      - 0.0.0.0:4:4\n      - '[::]:4:4'\n      \
         - {target: 5, published: 5, mode: host, host_ip: 127.0.0.1}\n      - 10.0.0.5:6:6\n      \
         - 0.0.0.0:7:7\n",
    );
    let ports = &service(&loaded, "a").endpoint_spec.as_ref().expect("ports").ports;
    let shown: Vec<String> = ports.iter().map(ToString::to_string).collect();
    let expected = [
        "127.0.0.1:1->1/tcp",
        "::1:2->2/tcp",
        "127.0.0.1,::1:3->3/tcp",
        "*:4->4/tcp",
        "127.0.0.1:5->5/tcp",
        "10.0.0.5:6->6/tcp",
        "0.0.0.0:7->7/tcp",
    ];
    assert_eq!(shown, expected);
    assert!(loaded.warnings.is_empty());
    let named = "services: {a: {image: x, ports: [{target: 1, host_ip: localhost}]}}";
    let refused = read(named, &MemoryReader::default()).expect_err("a name is no address");
    assert!(refused.lines()[0].contains("`localhost` is not an IP address"));
    let two =
        "services: {a: {image: x, ports: ['127.0.0.1:1:1']}, b: {image: x, ports: ['[::1]:1:1']}}";
    let refused = read(two, &MemoryReader::default()).expect_err("one port, two services");
    assert!(refused.lines()[0].contains("publishes port 1/tcp"));
}

#[test]
fn links_and_container_names_are_further_names_of_services() {
    let loaded = stack(
        "services:\n  db: {image: x, container_name: shop-db}\n  \
         web: {image: x, links: ['db:mysql', db, 'cache:redis']}\n  cache: {image: x}\n",
    );
    assert_eq!(names(&loaded, "db"), ["db", "mysql", "shop-db"]);
    assert_eq!(names(&loaded, "cache"), ["cache", "redis"]);
    assert_eq!(names(&loaded, "web"), ["web"]);
}

#[test]
fn a_link_whose_name_means_two_services_gives_none() {
    let text = "services:\n  a: {image: x, links: ['c:db']}\n  b: {image: x, links: ['d:db']}\n  \
                c: {image: x}\n  d: {image: x}\n  e: {image: x, links: ['c:d']}\n";
    let loaded = stack(text);
    assert_eq!((names(&loaded, "c"), names(&loaded, "d")), (&["c".into()][..], &["d".into()][..]));
    let lines = loaded.warnings.lines();
    assert_eq!(lines.len(), 3, "{lines:?}");
    assert!(
        lines[0].contains("`db` is a name of `d` on the network `default` as well"),
        "{lines:?}"
    );
    let apart = "services:\n  a: {image: x, links: ['b:db'], networks: [n]}\n  b: {image: x, networks: [m]}\n\
                 networks: {n: , m: }\n";
    let lines = stack(apart).warnings.lines();
    assert!(lines[0].contains("`a` is on no network of `b`") && lines.len() == 1, "{lines:?}");
}

#[test]
fn dots_static_addresses_and_ipv6_subnets_become_what_the_cluster_accepts() {
    let loaded = stack(
        "services:
  a.b: {image: x, networks: {n.m: {ipv4_address: 10.1.0.9}}}
  c: {image: x, depends_on: [a.b]}
networks:
  n.m: {ipam: {config: [{subnet: 'fd00::/64'}, {subnet: 10.1.0.0/24}]}}
",
    );
    assert_eq!(names(&loaded, "a-b"), ["a.b"]);
    assert_eq!(service(&loaded, "a-b").static_address("s_n-m"), Some("10.1.0.9"));
    assert_eq!(service(&loaded, "c").depends_on[0].service, "s_a-b");
    let network = loaded.stack.specs.networks.iter().find(|it| it.name == "s_n-m");
    let pools = &network.and_then(|it| it.ipam.as_ref()).expect("its pools").config;
    assert_eq!(Vec::from_iter(pools.iter().map(|it| it.subnet.as_str())), ["10.1.0.0/24"]);
}

#[test]
fn nothing_runs_around_the_container_whose_network_it_was_to_share() {
    for mode in ["service:vpn", "container:vpn"] {
        let text =
            format!("services:\n  vpn: {{image: x}}\n  a: {{image: x, network_mode: '{mode}'}}\n");
        let refused = read(&text, &MemoryReader::default()).expect_err("refused");
        let lines = refused.lines();
        assert!(lines[0].contains("would bypass `vpn`") && lines.len() == 1, "{lines:?}");
        assert!(lines[0].contains("internal: true"), "{lines:?}");
    }
}

#[test]
fn a_short_env_file_stays_as_it_is_and_the_way_out_works_as_it_is_written() {
    let reader = MemoryReader::default()
        .with("/opt/shop/conf/x.env", "USER=me\nURL=http://${USER}@db # main\nN=4 # one\n");
    let short = "version: '3'\nservices: {a: {image: x, env_file: conf/x.env}}";
    let loaded = read(short, &reader).expect("a stack");
    let env = |loaded: &Loaded| {
        let container = service(loaded, "a").task_template.container_spec.as_ref();
        container.expect("a container").env.clone()
    };
    assert_eq!(env(&loaded), ["N=4 # one", "URL=http://${USER}@db # main", "USER=me"]);
    let lines = loaded.warnings.lines();
    assert!(
        lines[0].starts_with("/opt/shop/conf/x.env:2:1: warning: the value of `URL`"),
        "{lines:?}"
    );
    let (_, way_out) = lines[0].split_once(": `").expect("a line to write");
    let long = format!("services: {{a: {{image: x, {}}}}}", way_out.trim_end_matches('`'));
    assert_eq!(env(&read(&long, &reader).expect(&long)), ["N=4", "URL=http://me@db", "USER=me"]);
}

#[test]
fn what_counts_on_a_single_host_is_named() {
    let named = |image: &str| {
        format!(
            "services: {{a: {{image: {image}, container_name: a, volumes: ['/var/run/docker.sock:/s']}}}}"
        )
    };
    for (image, is_named) in [("vector", false), ("vector, deploy: {endpoint_mode: vip}", true)] {
        let warnings = stack(&named(image)).warnings.lines().concat();
        assert_eq!(warnings.contains("through the Docker socket"), is_named, "{image}");
    }
    assert!(read(&named("nextcloud/all-in-one"), &MemoryReader::default()).is_err());
}

#[test]
fn two_scripts_on_a_databases_volume_do_not_wait_for_each_other() {
    let script = "{image: tools, command: [sh, -c, 'sleep 9'], volumes: ['data:/data/db']}";
    let loaded = stack(&format!("services: {{a: {script}, b: {script}}}\nvolumes: {{data: }}"));
    let task = &service(&loaded, "a").task_template;
    assert_eq!(model::exclusive::exclusive_mounts(task).count(), 0);
}
