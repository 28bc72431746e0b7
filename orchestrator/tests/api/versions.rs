//! Secrets and configs whose content changes under one name: by `POST /stacks`, and by docker's CLI afterwards.

use data_encoding::BASE64;
use orchestrator::api::ClusterApi as _;
use serde_json::{Value, json};

use crate::client::Client;
use crate::docker_cli::{Docker, STACK};

/// `web` with a config and a secret, `db` with the same secret.
fn stack(config: &str, secret: &str) -> Value {
    let file = |name: &str| json!({"Name": name, "UID": "0", "GID": "0", "Mode": 292});
    let secret_of = |name: &str| json!({"SecretName": "demo_pw", "File": file(name)});
    json!({
        "Secrets": [{"Name": "demo_pw", "Data": BASE64.encode(secret.as_bytes())}],
        "Configs": [{"Name": "demo_site", "Data": BASE64.encode(config.as_bytes())}],
        "Services": [
            {"Name": "demo_web", "TaskTemplate": {"ContainerSpec": {
                "Image": "demo/web:1",
                "Configs": [{"ConfigName": "demo_site", "File": file("/etc/site")}],
                "Secrets": [secret_of("pw")],
            }}},
            {"Name": "demo_db", "TaskTemplate": {"ContainerSpec": {
                "Image": "demo/db:1", "Secrets": [secret_of("key")],
            }}},
        ],
    })
}

async fn deploy(client: &Client, query: &str, stack: &Value) -> Vec<String> {
    let done = client.post(&format!("/stacks/demo?{query}"), stack).await.ok();
    client.cluster.settle();
    changes(&done)
}

/// What is no `keep`.
fn changes(reply: &Value) -> Vec<String> {
    let changes = reply["Changes"].as_array().expect("changes").iter();
    let shown = changes.map(|c| format!("{} {}", c["Action"], c["Name"]).replace('"', ""));
    shown.filter(|change| !change.starts_with("keep")).collect()
}

/// Name and place of the first file of a kind that a service uses.
async fn used(client: &Client, service: &str, kind: &str) -> (String, String) {
    let shown = client.get(&format!("/services/{service}")).await.ok();
    let file = &shown["Spec"]["TaskTemplate"]["ContainerSpec"][format!("{kind}s")][0];
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    (text(&file[format!("{kind}Name")]), text(&file["File"]["Name"]))
}

async fn names(client: &Client, kind: &str) -> Vec<String> {
    let listed = client.get(&format!("/{kind}s")).await.ok();
    let names = listed.as_array().expect("a list").iter();
    let mut names: Vec<String> =
        names.map(|o| o["Spec"]["Name"].as_str().expect("a name").to_owned()).collect();
    names.sort();
    names
}

fn tasks(client: &Client) -> Vec<model::TaskId> {
    client.cluster.state().tasks().map(|task| task.id).collect()
}

#[tokio::test]
async fn changed_content_is_a_new_version_that_the_services_use_in_the_same_place() {
    let client = Client::new(1);
    deploy(&client, "", &stack("one", "a")).await;
    assert_eq!(used(&client, "demo_web", "Config").await.0, "demo_site", "the plain name first");
    let tried = client.post("/stacks/demo?dryRun=1", &stack("two", "a")).await.ok();
    assert_eq!(changes(&tried), ["create demo_site-2", "update demo_web"]);
    assert_eq!(tried["Changes"][1]["VersionOf"], "demo_site", "{tried}");
    assert_eq!(deploy(&client, "", &stack("two", "a")).await, changes(&tried));
    let at = |name: &str| (name.to_owned(), "/etc/site".to_owned());
    assert_eq!(used(&client, "demo_web", "Config").await, at("demo_site-2"));
    let before = tasks(&client);
    assert_eq!(deploy(&client, "", &stack("two", "a")).await, [""; 0], "an unchanged file");
    assert_eq!(tasks(&client), before);

    deploy(&client, "", &stack("three", "a")).await;
    assert_eq!(names(&client, "config").await, ["demo_site", "demo_site-2", "demo_site-3"]);
    let back = deploy(&client, "", &stack("one", "a")).await;
    assert_eq!(back[0], "update demo_web", "the old file has its old object: {back:?}");
    assert_eq!(used(&client, "demo_web", "Config").await, at("demo_site"));
    assert!(back.contains(&"remove demo_site-2".to_owned()), "nobody needs it: {back:?}");
    assert_eq!(names(&client, "config").await, ["demo_site", "demo_site-3"], "a rollback needs 3");
    deploy(&client, "", &stack("four", "a")).await;
    assert_eq!(used(&client, "demo_web", "Config").await, at("demo_site-4"), "no number twice");
}

#[tokio::test]
async fn a_stack_goes_back_to_the_secret_of_its_revision() {
    let client = Client::new(1);
    deploy(&client, "", &stack("one", "hunter2")).await;
    let done = client.post("/stacks/demo", &stack("two", "correct horse")).await;
    client.cluster.settle();
    for (text, secret) in [(&done.text, "hunter2"), (&done.text, "correct horse")] {
        assert!(!text.contains(&BASE64.encode(secret.as_bytes())[..8]), "{text}");
    }
    assert_eq!(used(&client, "demo_db", "Secret").await, ("demo_pw-2".into(), "key".into()));
    let listed = client.get("/stacks/demo/revisions").await.ok();
    assert_eq!(listed[1]["Changed"], json!(["demo_db", "demo_web"]), "{listed}");
    for (to, secret, config) in [(1, "demo_pw", "demo_site"), (2, "demo_pw-2", "demo_site-2")] {
        let path = format!("/stacks/demo/rollback?to={to}");
        client.post(&path, &Value::Null).await.ok();
        client.cluster.settle();
        assert_eq!(used(&client, "demo_web", "Secret").await.0, secret);
        assert_eq!(used(&client, "demo_web", "Config").await.0, config);
    }
    // Others come and go; the value of the second revision stays.
    for secret in ["c", "d", "e"] {
        deploy(&client, "prune=all", &stack("one", secret)).await;
    }
    client.post("/stacks/demo/rollback?to=2", &Value::Null).await.ok();
    assert_eq!(used(&client, "demo_web", "Secret").await.0, "demo_pw-2");
}

#[tokio::test]
async fn changed_file_without_new_versions_is_refused_with_hint() {
    let client = Client::new(1);
    deploy(&client, "", &stack("one", "a")).await;
    let refused = client.post("/stacks/demo?changedFiles=refuse", &stack("two", "a")).await;
    assert_eq!(refused.status, 400);
    assert!(refused.message().starts_with("config demo_site: its content"), "{}", refused.text);
    assert!(refused.message().contains("without --no-new-versions"), "{}", refused.text);
    assert_eq!(deploy(&client, "changedFiles=refuse", &stack("one", "a")).await, [""; 0]);
    let odd = client.post("/stacks/demo?changedFiles=maybe", &stack("one", "a")).await;
    assert_eq!(odd.message(), "changedFiles: \"maybe\" is neither version nor refuse");

    let other = json!({"Name": "demo_other", "Data": "YQ=="});
    client.post("/configs/create", &other).await.ok();
    let mut taken = stack("one", "a");
    taken["Configs"] = json!([{"Name": "demo_other", "Data": "Yg=="}]);
    taken["Services"] = json!([]);
    let refused = client.post("/stacks/demo", &taken).await;
    assert!(refused.message().contains("config demo_other: only updates"), "{}", refused.text);
}

#[tokio::test]
async fn prune_takes_what_nothing_needs_and_names_the_rest() {
    let client = Client::new(1);
    let mut first = stack("one", "a");
    first["Networks"] = json!([{"Name": "demo_back", "Driver": "overlay"}, {"Name": "demo_old"}]);
    first["Services"][1]["TaskTemplate"]["Networks"] = json!([{"Target": "demo_back"}]);
    deploy(&client, "", &first).await;
    deploy(&client, "", &stack("two", "a")).await;
    let mut less = stack("two", "a");
    less["Configs"] = json!([]);
    less["Services"] = json!([less["Services"][1]]);
    let narrow = client.post("/stacks/demo?prune=1&dryRun=1", &less).await.ok();
    assert_eq!(changes(&narrow), ["remove demo_web"]);
    let done = client.post("/stacks/demo?prune=all", &less).await.ok();
    client.cluster.settle();
    let done_changes = changes(&done);
    for gone in ["remove demo_web", "remove demo_site", "remove demo_site-2", "remove demo_old"] {
        assert!(done_changes.contains(&gone.to_owned()), "{gone}: {done}");
    }
    let warnings = done["Warnings"].to_string();
    let why = "network demo_back is not in the files any more and stays: service demo_db can be rolled back";
    assert!(warnings.contains(why), "{warnings}");
    assert_eq!(names(&client, "config").await, [""; 0]);
    less["Secrets"] = json!([]);
    less["Services"] = json!([]);
    let done = client.post("/stacks/demo?prune=all", &less).await.ok();
    client.cluster.settle();
    assert!(changes(&done).contains(&"remove demo_back".to_owned()), "{done}");
    let warnings = done["Warnings"].to_string();
    assert!(warnings.contains("secret demo_pw is not in the files any more"), "{warnings}");
    client.post("/stacks/demo/rollback?to=1", &Value::Null).await.ok();
    assert_eq!(used(&client, "demo_web", "Config").await.0, "demo_site");
}

#[tokio::test]
async fn a_template_that_cannot_be_read_is_refused_with_its_line() {
    let client = Client::new(1);
    let wrong = BASE64.encode(b"a\n{{if .Task.Slot}}");
    let wrong = json!({"Name": "site", "Data": wrong, "Templating": {"Name": "golang"}});
    let refused = client.post("/configs/create", &wrong).await;
    assert_eq!(refused.status, 400);
    assert_eq!(refused.message(), "line 2 of the template: {{if}} has no {{end}}");
    assert_eq!(client.post("/secrets/create", &wrong).await.status, 400);
    let mut all = stack("one", "a");
    all["Configs"][0]["Data"] = wrong["Data"].clone();
    all["Configs"][0]["Templating"] = wrong["Templating"].clone();
    let refused = client.post("/stacks/demo", &all).await;
    let first = refused.message().lines().next().unwrap_or_default();
    assert_eq!(first, "config demo_site: line 2 of the template: {{if}} has no {{end}}");
}

#[tokio::test(flavor = "multi_thread")]
async fn docker_deploys_the_same_files_after_a_new_version() {
    let Some(docker) = Docker::start(1).await else { return };
    if docker.is_old() {
        return;
    }
    docker.write("stack.yml", STACK);
    docker.write("app.conf", "one\n");
    docker.write("pw.txt", "hunter2\n");
    let deploy = "stack deploy --detach=false -c stack.yml demo";
    docker.ok(deploy).await;
    let client = Client { cluster: docker.cluster.clone(), router: docker.cluster.api().router() };
    let services = client.get("/services").await.ok();
    let services: Vec<&Value> =
        services.as_array().expect("a list").iter().map(|service| &service["Spec"]).collect();
    let ours = json!({
        "Configs": [{"Name": "demo_app", "Data": BASE64.encode(b"two\n")}],
        "Services": services,
    });
    let done = client.post("/stacks/demo", &ours).await.ok();
    let done = changes(&done);
    assert_eq!(done[0], "create demo_app-2");
    assert!(done.contains(&"update demo_web".to_owned()), "{done:?}");
    let template = || {
        let state = docker.cluster.state();
        state.service_named("demo_web").expect("a service").template
    };
    let ours = template();

    docker.write("app.conf", "two\n");
    docker.ok(deploy).await;
    assert_eq!(template(), ours, "the same files restart nothing");
    assert_eq!(used(&client, "demo_web", "Config").await.0, "demo_app-2");
    docker.ok("service scale --detach demo_web=1").await;
    assert_eq!(template(), ours);

    docker.write("app.conf", "three\n");
    let refused = docker.run(deploy).await;
    assert!(refused.err.contains("only updates to Labels are allowed"), "{}", refused.err);
    assert!(refused.err.contains("swarmctl deploy makes a new version"), "{}", refused.err);

    docker.write("app.conf", "one\n");
    docker.ok(deploy).await;
    assert_eq!(used(&client, "demo_web", "Config").await.0, "demo_app", "what the file says");
    docker.ok("stack rm --detach=false demo").await;
    assert_eq!(docker.ok("config ls -q").await, "");
}
