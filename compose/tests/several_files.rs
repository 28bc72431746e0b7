//! `include`, `extends` and overrides together, with the results that Compose has for them.

use compose::{Input, InputFile, MemoryReader, normalise};
use serde_json::{Value, json};

/// The services of the first `given` files. The others lie in the project too.
fn services(given: usize, files: &[(&str, &str)]) -> Value {
    let file =
        |(name, text): &(&str, &str)| InputFile { name: (*name).into(), bytes: (*text).into() };
    let reader = files
        .iter()
        .fold(MemoryReader::default(), |all, (name, text)| all.with(format!("/p/{name}"), *text));
    let shown = normalise(&Input {
        files: files[..given].iter().map(file).collect(),
        project_dir: "/p".into(),
        environment: Default::default(),
        env_files: Vec::new(),
        outer_env_files: Vec::new(),
        reader: &reader,
        stack: "s".into(),
        profiles: Vec::new(),
    });
    shown.unwrap_or_else(|problems| panic!("{problems}")).document.to_json()["services"].take()
}

#[test]
fn builds_start_at_the_file_that_has_them() {
    let all = services(
        1,
        &[
            (
                "a.yml",
                "include: [api/a.yml]\nservices: {web: {build: .}, heir: {extends: {file: x/a.yml, service: x}}}",
            ),
            (
                "api/a.yml",
                "services: {api: {build: .}, bare: {build: {target: t}}, git: {build: 'https://a.org/a.git'}}",
            ),
            (
                "x/a.yml",
                "services: {x: {build: {context: src, additional_contexts: {a: ../lib, b: 'service:web'}}}}",
            ),
        ],
    );
    let contexts = ["web", "api", "bare", "git", "heir"].map(|it| &all[it]["build"]["context"]);
    assert_eq!(contexts, [".", "/p/api", "/p/api", "https://a.org/a.git", "/p/x/src"]);
    assert_eq!(
        all["heir"]["build"]["additional_contexts"],
        json!({"a": "/p/lib", "b": "service:web"})
    );
}

#[test]
fn each_included_project_extends_a_file_with_its_own_variables() {
    let all = services(
        1,
        &[
            (
                "a.yml",
                "include: [blog/a.yml, {path: shop/a.yml, env_file: [all.env, shop/.env]}]\nservices: {top: {extends: {file: base.yml, service: base}}}",
            ),
            (
                "base.yml",
                "services: {base: {image: x, user: '${APP:-none} $COMPOSE_PROJECT_NAME'}}",
            ),
            ("blog/a.yml", "services: {blog: {extends: {file: ../base.yml, service: base}}}"),
            ("blog/.env", "APP=blog\nCOMPOSE_PROJECT_NAME=blog"),
            ("shop/a.yml", "services: {shop: {extends: {file: ../base.yml, service: base}}}"),
            ("shop/.env", "APP=shop.$DOMAIN"),
            ("all.env", "DOMAIN=org"),
        ],
    );
    assert_eq!(
        ["blog", "shop", "top"].map(|it| &all[it]["user"]),
        ["blog s", "shop.org s", "none s"]
    );
}

#[test]
fn reset_and_override_reach_earlier_files_but_not_later_ones_or_heirs() {
    let all = services(
        3,
        &[
            (
                "a.yml",
                "services: {a: {image: x, ports: ['81:80'], dns: [1.1.1.1]}, gone: {image: x}, late: {image: x, dns: !reset []}}",
            ),
            (
                "b.yml",
                "include: [c.yml]\nservices: {gone: !reset null, a: {extends: {file: c.yml, service: base}, ports: !reset [], dns: !override [2.2.2.2]}, heir: {extends: a, ports: ['83:80']}}",
            ),
            ("last.yml", "services: {late: {dns: [4.4.4.4]}}"),
            ("c.yml", "services: {base: {image: x, ports: ['82:80'], dns: [3.3.3.3]}}"),
        ],
    );
    assert_eq!((&all["a"]["ports"], &all["gone"]), (&Value::Null, &Value::Null));
    assert_eq!(
        ["a", "heir", "late"].map(|it| all[it]["dns"].clone()),
        [json!(["2.2.2.2"]), json!(["2.2.2.2"]), json!(["4.4.4.4"])]
    );
    assert_eq!(all["heir"]["ports"].as_array().map(Vec::len), Some(1));
}

#[test]
fn an_override_replaces_what_has_the_same_path_in_the_container() {
    let all = services(
        3,
        &[
            (
                "a.yml",
                "services: {a: {image: x, devices: ['/dev/null:/dev/a', /dev/b], tmpfs: '/tmp:size=1m', volumes: ['/one:/d']}}",
            ),
            (
                "b.yml",
                "services: {a: {devices: ['/dev/zero:/dev/a:r'], tmpfs: ['/tmp:size=2m'], volumes: ['/two:/d/']}}",
            ),
            ("c.yml", "# Nothing yet.\n"),
        ],
    );
    assert_eq!(all["a"]["devices"], json!(["/dev/zero:/dev/a:r", "/dev/b"]));
    assert_eq!(all["a"]["tmpfs"], json!(["/tmp:size=2m"]));
    assert_eq!(all["a"]["volumes"][0]["source"], "/two");
    assert_eq!(all["a"]["volumes"][1], Value::Null);
}

#[test]
fn the_empty_profile_is_active_while_no_other_is() {
    let file = (
        "a.yml",
        "services: {cpu: {image: x, profiles: ['', cpu]}, gpu: {image: x, profiles: [gpu]}}",
    );
    for (variables, expected) in [("", "cpu"), ("COMPOSE_PROFILES=gpu", "gpu")] {
        let all = services(1, &[file, (".env", variables)]);
        assert_eq!(Vec::from_iter(all.as_object().expect("services").keys()), [expected]);
    }
}
