//! A project that `docker compose` runs becomes a file that deploys it with its data.

use compose::docker_run::{Project, project};
use compose::{Input, InputFile, Loaded, MemoryReader, load};
use serde_json::{Value, json};

/// As the engine shows it, with what the plugin writes on it.
fn container(service: &str, number: u8, more: Value) -> Value {
    let mut container = json!({
        "Id": format!("{number}c19d0fe8e"), "Name": format!("/shop-{service}-{number}"),
        "Image": "sha256:1", "State": {"Status": "running", "ExitCode": 0},
        "Config": {
            "Image": "registry.example.com/app:1", "Hostname": format!("{number}c19d0fe8e"),
            "Env": ["PATH=/bin", "A=$x"], "Cmd": ["serve"],
            "Labels": {
                "com.docker.compose.project": "shop", "com.docker.compose.service": service,
                "com.docker.compose.container-number": number.to_string(), "own": "label",
                "com.docker.compose.depends_on": "",
            },
        },
        "HostConfig": {"RestartPolicy": {"Name": "unless-stopped"}, "NetworkMode": "shop_default"},
        "NetworkSettings": {"Networks": {"shop_default": {
            "Aliases": [format!("shop-{service}-{number}"), service],
        }}},
        "Mounts": [],
    });
    merge(&mut container, more);
    container
}

fn merge(into: &mut Value, more: Value) {
    match more {
        Value::Object(more) if into.is_object() => {
            more.into_iter().for_each(|(key, value)| merge(&mut into[key.as_str()], value));
        }
        more => *into = more,
    }
}

fn converted(containers: &[Value]) -> compose::docker_run::Converted {
    let networks = [
        json!({"Name": "shop_default", "Labels": {"com.docker.compose.network": "default"}}),
        json!({"Name": "shop_back", "Internal": true,
            "Labels": {"com.docker.compose.network": "back"}}),
    ];
    let image = json!({"Id": "sha256:1", "RepoDigests": ["registry.example.com/app@sha256:2"],
        "Config": {"Env": ["PATH=/bin"], "Cmd": ["serve"]}});
    project(&Project { host: "m1", containers, images: &[image], networks: &networks })
        .expect("a project")
}

fn read(yaml: &str) -> Loaded {
    let reader = MemoryReader::default().with("/srv/shop/password.txt", "hunter2\n");
    load(&Input {
        files: vec![InputFile { name: "shop.yml".into(), bytes: yaml.into() }],
        project_dir: "/".into(),
        environment: Default::default(),
        reader: &reader,
        stack: "shop".into(),
        profiles: Vec::new(),
        env_files: Vec::new(),
        outer_env_files: Vec::new(),
    })
    .unwrap_or_else(|problems| panic!("{problems}\n{yaml}"))
}

#[test]
fn services_find_their_volumes_secrets_and_each_other_again() {
    let db = container(
        "db",
        1,
        json!({
            "HostConfig": {
                "Binds": ["shop_data:/data:rw"],
                "Mounts": [
                    {"Type": "volume", "Target": "/scratch", "VolumeOptions": {}},
                    {"Type": "bind", "Source": "/srv/shop/password.txt",
                        "Target": "/run/secrets/password", "ReadOnly": true},
                ],
            },
            "Mounts": [
                {"Type": "volume", "Name": "shop_data", "Destination": "/data", "RW": true},
                {"Type": "volume", "Name": "f26adaf8", "Destination": "/scratch", "RW": true},
                {"Type": "volume", "Name": "9b1c", "Destination": "/of/image", "RW": true},
            ],
            "NetworkSettings": {"Networks": {"shop_back": {"Aliases": ["shop-db-1", "db"]}}},
        }),
    );
    let web = container(
        "web",
        1,
        json!({
            "Name": "/shopfront",
            "Config": {"Labels": {"com.docker.compose.depends_on": "db:service_started:true,gone:x:false"}},
            "HostConfig": {
                "Binds": ["/etc/localtime:/etc/localtime:ro"],
                "PortBindings": {"8080/tcp": [{"HostIp": "", "HostPort": "80"}]},
            },
            "NetworkSettings": {"Networks": {
                "shop_back": {"Aliases": ["shopfront", "web"]},
                "shop_default": {"Aliases": ["shopfront", "web", "www"]},
                "proxy": {"Aliases": ["web"]},
            }},
        }),
    );
    let made = converted(&[web, db]);
    let stack = read(&made.yaml).stack.specs;
    let of = |name: &str| stack.services.iter().find(|s| s.name == name).expect(name);
    let (db, web) = (&of("shop_db").task_template, &of("shop_web").task_template);
    let container = db.container_spec.as_ref().expect("a container");
    let mut mounts: Vec<_> =
        container.mounts.iter().map(|m| (m.source.as_str(), m.target.as_str())).collect();
    mounts.sort_unstable();
    assert_eq!(mounts, [("9b1c", "/of/image"), ("f26adaf8", "/scratch"), ("shop_data", "/data")]);
    assert_eq!(container.env, ["A=$x"]);
    assert!(container.args.is_empty(), "the image says it: {:?}", container.args);
    assert_eq!(container.secrets[0].secret_name, "shop_password");
    let place = |task: &model::spec::TaskSpec| {
        task.placement.as_ref().map(|p| p.constraints.clone()).unwrap_or_default()
    };
    assert_eq!(place(db), ["node.hostname == m1"]);
    assert!(place(web).is_empty(), "every host has the time: {:?}", place(web));
    let mut joined = stack.services.iter().flat_map(|it| &it.task_template.networks);
    assert!(joined.any(|it| it.target == "proxy"));
    assert!(stack.networks.iter().all(|it| it.name != "proxy"), "it is external");
    let aliases = |network: &str| {
        let joined = web.networks.iter().find(|n| n.target == network).expect(network);
        joined.aliases.clone()
    };
    assert_eq!(aliases("shop_default"), ["shopfront", "www", "web"]);
    assert_eq!(aliases("shop_back"), ["shopfront", "web"]);
    assert!(stack.networks.iter().any(|n| n.name == "shop_back" && n.internal));
    assert!(made.yaml.contains("restart: true"), "{}", made.yaml);
    assert!(!made.yaml.contains("gone"), "{}", made.yaml);
    for note in ["`/scratch` has no name", "network `proxy`"] {
        assert!(made.notes.iter().any(|n| n.contains(note)), "{note}: {:?}", made.notes);
    }
}

#[test]
fn replicas_are_counted_and_what_ended_well_is_not_started_for_ever() {
    let never = json!({"HostConfig": {"RestartPolicy": {"Name": "no"}}});
    let mut done = never.clone();
    merge(&mut done, json!({"State": {"Status": "exited", "ExitCode": 0}}));
    let made = converted(&[
        container("worker", 2, never.clone()),
        container("worker", 1, never),
        container("migrate", 1, done),
    ]);
    let stack = read(&made.yaml).stack.specs;
    let of = |name: &str| stack.services.iter().find(|s| s.name == name).expect(name);
    let replicas = |name: &str| of(name).mode.replicated.as_ref().and_then(|r| r.replicas);
    assert_eq!(replicas("shop_worker"), Some(2));
    let policy = |name: &str| {
        let policy = of(name).task_template.restart_policy.as_ref();
        policy.map(|p| p.condition.clone()).unwrap_or_default()
    };
    assert_eq!((&*policy("shop_migrate"), &*policy("shop_worker")), ("none", ""));
    let notes = made.notes.iter().filter(|n| n.contains("no restart policy")).count();
    assert_eq!(notes, 1, "{:?}", made.notes);
    assert!(!made.yaml.contains("networks"), "the default is enough: {}", made.yaml);
}

#[test]
fn input_without_project_containers_is_refused() {
    let alone = json!({"Name": "/x", "Config": {"Image": "x", "Labels": {}}});
    let project =
        project(&Project { host: "m1", containers: &[alone], images: &[], networks: &[] });
    assert_eq!(project, Err(compose::docker_run::ConvertError::NotContainer));
}
