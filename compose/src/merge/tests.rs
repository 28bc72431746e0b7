//! Tests of merging two files.

use std::collections::BTreeMap;

use crate::{Input, InputFile, MemoryReader, load};

/// The service `a` of the merged files, as JSON; image and network are added automatically.
fn merged(files: &[&str]) -> serde_json::Value {
    let reader = MemoryReader::default();
    let loaded = load(&Input {
        files: files
            .iter()
            .enumerate()
            .map(|(n, text)| InputFile {
                name: format!("f{n}.yml"),
                bytes: format!("services: {{a: {{image: x, {text}}}}}\nvolumes: {{v: , w: }}")
                    .into_bytes(),
            })
            .collect(),
        project_dir: "/p".into(),
        environment: BTreeMap::new(),
        reader: &reader,
        stack: "s".into(),
        profiles: Vec::new(),
        env_files: Vec::new(),
        outer_env_files: Vec::new(),
    })
    .unwrap_or_else(|p| panic!("{p}"));
    let mut service = loaded.stack.document.to_json()["services"]["a"].take();
    service.as_object_mut().expect("a mapping").remove("image");
    service
}

#[test]
fn each_key_merges_by_its_rule() {
    for (base, over, result) in [
        ("user: u", "hostname: h", r#"{"hostname":"h","user":"u"}"#),
        ("command: [a]", "command: [b, c]", r#"{"command":["b","c"]}"#),
        ("cap_add: [A]", "cap_add: [B, A]", r#"{"cap_add":["A","B"]}"#),
        ("labels: {a: 1, b: 2}", "labels: [b=3]", r#"{"labels":{"a":"1","b":"3"}}"#),
        ("labels: {a: 1, b: 2}", "labels: {a: '', b: }", r#"{"labels":{"a":"","b":""}}"#),
        ("sysctls: {a: 1}", "sysctls: [a=]", r#"{"sysctls":{"a":""}}"#),
        ("environment: {A: x}", "environment: {A: ''}", r#"{"environment":{"A":""}}"#),
        (
            "logging: {options: {a: x}}",
            "logging: {options: {a: ''}}",
            r#"{"logging":{"options":{"a":""}}}"#,
        ),
        ("read_only: true", "read_only: false", "{}"),
        (
            "healthcheck: {test: a, interval: 5s}",
            "healthcheck: {test: b}",
            r#"{"healthcheck":{"interval":"5s","test":["CMD-SHELL","b"]}}"#,
        ),
        (
            "healthcheck: {test: a}",
            "healthcheck: {disable: true}",
            r#"{"healthcheck":{"disable":true}}"#,
        ),
        (
            "ports: ['80:80', '53:53', '53:53/udp']",
            "ports: ['80:81']",
            r#"{"ports":[{"mode":"ingress","protocol":"tcp","published":53,"target":53},{"mode":"ingress","protocol":"udp","published":53,"target":53},{"mode":"ingress","protocol":"tcp","published":80,"target":81}]}"#,
        ),
        (
            "volumes: ['v:/a', 'v:/b']",
            "volumes: ['w:/a']",
            r#"{"volumes":[{"source":"w","target":"/a","type":"volume"},{"source":"v","target":"/b","type":"volume"}]}"#,
        ),
        (
            "logging: {driver: a, options: {x: 1}}",
            "logging: {driver: b}",
            r#"{"logging":{"driver":"b"}}"#,
        ),
        (
            "ulimits: {a: 1}",
            "ulimits: {a: {soft: 1, hard: 2}}",
            r#"{"ulimits":{"a":{"hard":2,"soft":1}}}"#,
        ),
        ("user: u, hostname: h", "user: !reset null", r#"{"hostname":"h"}"#),
        ("dns: [1.1.1.1]", "dns: !override [2.2.2.2]", r#"{"dns":["2.2.2.2"]}"#),
    ] {
        let expected: serde_json::Value = serde_json::from_str(result).expect("json");
        assert_eq!(merged(&[base, over]), expected, "{base} + {over}");
    }
}

#[test]
fn plain_files_are_merged_as_by_compose_and_others_as_by_the_docker_cli() {
    let aliases = |name| format!("networks: {{default: {{aliases: [{name}]}}}}");
    let (one, two) = (aliases("one"), aliases("two"));
    // Whether the earlier file's text is left.
    for (base, over, earlier, by_compose) in [
        ("user: old", "user: ''", "old", false),
        ("command: [old]", "command: []", "old", false),
        ("entrypoint: old", "entrypoint: ''", "old", false),
        ("environment: {A: old}", "environment: [A]", "old", false),
        (&one, &two, "one", true),
        ("ports: ['127.0.0.1:80:80']", "ports: ['10.0.0.5:80:80']", "127.0.0.1", true),
        ("healthcheck: {disable: true}", "healthcheck: {test: b}", "disable", true),
    ] {
        let is_left = |files: &[&str]| merged(files).to_string().contains(earlier);
        assert_eq!(is_left(&[base, over]), by_compose, "{base} + {over}");
        assert_eq!(is_left(&[base, over, "deploy: {replicas: 2}"]), !by_compose, "{base} + {over}");
    }
    let restricted = merged(&["ports: ['80:80']", "ports: ['127.0.0.1:80:80']"]);
    assert_eq!(restricted["ports"].as_array().map(Vec::len), Some(1));
}
