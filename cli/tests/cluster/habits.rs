//! What users of Docker Compose type.

use crate::world::TestCluster;

async fn shop() -> TestCluster {
    let world = TestCluster::start(1);
    world.write("compose.yml", "version: '3'\nservices: {front-end: {image: 'demo/web:1'}}\n");
    world.ok("deploy shop --verify 0s").await;
    world
}

async fn refused(world: &TestCluster, line: &str, code: i32, words: &str) {
    let done = world.run(line).await;
    assert!(done.code == code && done.err.contains(words), "{line}: {done:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn short_name_works_until_it_is_ambiguous() {
    let world = shop().await;
    assert!(world.ok("service ps front-end").await.contains("shop_front-end.1"));
    assert!(world.run("explain front-end.1").await.out.contains("shop_front-end.1"));
    world.ok("scale front-end=2 --detach").await;
    world.ok("deploy blog --detach").await;
    refused(&world, "logs front-end", 1, "use blog_front-end or shop_front-end").await;
    world.ok("service create --detach --name front-end demo/web:1").await;
    assert_eq!(world.ok("restart front-end --detach").await, "front-end is restarting\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn short_name_removes_nothing() {
    let world = shop().await;
    for line in [
        "service rm front-end",
        "job rm front-end",
        "scale front-end=0",
        "service update --replicas 0 front-end",
        "service inspect -f {{.ID}} front-end",
        "inspect -f {{.ID}} front-end",
    ] {
        refused(&world, line, 1, "shop_front-end").await;
    }
    assert!(world.ok("service ls").await.contains("1/1"));
}

#[tokio::test(flavor = "multi_thread")]
async fn escape_sequences_from_the_cluster_are_not_printed() {
    let world = TestCluster::start(0);
    world.ok("service create --detach --name web --label note=a\x1b[2Jb demo/web:1").await;
    assert_eq!(world.ok("inspect -f {{.Spec.Labels.note}} web").await, "ab\n");
    assert!(world.ok("inspect web").await.contains("a\\u001b[2Jb"));
    refused(&world, "service rm no\x1b[31mne", 1, "service none not found").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_of_compose_work_or_name_ours() {
    let world = shop().await;
    assert!(world.ok("stack deploy -c compose.yml shop --detach").await.contains("unchanged"));
    refused(&world, "up -d", 2, "swarmctl deploy STACK").await;
    refused(&world, "down", 2, "swarmctl stack rm STACK").await;
    refused(&world, "rollback shop", 2, "swarmctl stack rollback STACK").await;
    refused(&world, "node down", 2, "unrecognized subcommand").await;
    refused(&world, "deploy shop -c absent.yml", 2, "absent.yml").await;
    assert!(world.ok("--help").await.contains("Everyday commands:\n  deploy "));
}

#[tokio::test(flavor = "multi_thread")]
async fn plain_engine_is_not_made_a_swarm() {
    let world = TestCluster::stopped(0);
    let version = serde_json::json!({"Components": [{"Name": "Engine"}]});
    let refusal = serde_json::json!({"message": "This node is not a swarm manager. Use \"docker swarm init\" \
        or \"docker swarm join\" to connect this node to swarm and try again."});
    let engine = axum::Router::new()
        .route("/version", axum::routing::get(move || async move { axum::Json(version) }))
        .fallback(
            move || async move { (http::StatusCode::SERVICE_UNAVAILABLE, axum::Json(refusal)) },
        );
    let listener = tokio::net::UnixListener::bind(world.path("engine.sock")).expect("a socket");
    let server = tokio::spawn(async move { axum::serve(listener, engine).await });
    let host = format!("-H unix://{}", world.path("engine.sock").display());
    refused(&world, &format!("{host} init"), 1, "plain Docker Engine").await;
    refused(&world, &format!("{host} join --token t 192.0.2.1"), 1, "plain Docker Engine").await;
    refused(&world, &format!("{host} service ls"), 1, "`swarmctl init`").await;
    server.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn running_server_keeps_its_restart_policy_until_the_file_sets_one() {
    let world = shop().await;
    for (keys, code) in [("", 0), (", restart: on-failure", 3)] {
        world.write(
            "compose.yml",
            &format!("services: {{front-end: {{image: 'demo/web:1'{keys}}}}}"),
        );
        let done = world.run("deploy shop --plan --detailed-exitcode").await;
        assert_eq!(done.code, code, "{done:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ps_takes_stacks_and_services() {
    let world = shop().await;
    world.ok("service create --name other --verify 0s demo/web:1").await;
    for (names, expected) in [
        ("shop", "shop_front-end.1\n"),
        ("front-end", "shop_front-end.1\n"),
        ("shop other", "other.1\nshop_front-end.1\n"),
    ] {
        assert_eq!(world.ok(&("ps --format {{.Name}} ".to_owned() + names)).await, expected);
    }
    refused(&world, "ps absent", 1, "absent").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_finds_a_stack_by_its_project_and_before_the_beginning_of_an_id() {
    use axum::Json;
    use axum::routing::get;
    use serde_json::json;

    let world = TestCluster::stopped(0);
    let spec = json!({"Name": "db_pg", "Labels": {model::spec::STACK_LABEL: "db"}});
    let services = get(async move || Json(json!([{"ID": "x", "Spec": spec}])));
    let raw = [(http::header::CONTENT_TYPE, "application/vnd.docker.raw-stream")];
    let api = axum::Router::new()
        .route("/services", services.clone())
        .route("/services/db", get(async || Json(json!({"ID": "db7", "Spec": {"Name": "other"}}))))
        .route("/stacks/db/services", services)
        .route("/stacks/db/logs", get(async move || (raw, "2026-11-21T09:41:14Z details up\n")));
    let listener = tokio::net::UnixListener::bind(world.path("logs.sock")).expect("a socket");
    let server = tokio::spawn(async move { axum::serve(listener, api).await });
    let logs = format!("-H unix://{} logs --raw", world.path("logs.sock").display());
    assert_eq!(world.ok(&format!("{logs} db")).await, "up\n");
    refused(&world, &logs, 2, "no single stack").await;
    world.write(".env", "COMPOSE_PROJECT_NAME=db\n");
    assert_eq!(world.ok(&logs).await, "up\n");
    server.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_prints_several_services() {
    use axum::extract::Path;
    use axum::routing::get;

    let world = TestCluster::stopped(0);
    let service = |Path(name): Path<String>| async move {
        axum::Json(serde_json::json!({"ID": name, "Spec": {"Name": name}}))
    };
    let log = |Path(name): Path<String>| async move {
        let raw = [(http::header::CONTENT_TYPE, "application/vnd.docker.raw-stream")];
        (raw, format!("2026-11-21T09:41:14Z details from {name}\n"))
    };
    let api = axum::Router::new()
        .route("/services/{id}", get(service))
        .route("/services/{id}/logs", get(log));
    let listener = tokio::net::UnixListener::bind(world.path("logs.sock")).expect("a socket");
    let server = tokio::spawn(async move { axum::serve(listener, api).await });
    let host = format!("-H unix://{}", world.path("logs.sock").display());
    let out = world.ok(&format!("{host} logs --raw web db web")).await;
    let mut lines = Vec::from_iter(out.lines());
    lines.sort_unstable();
    assert_eq!(lines, ["from db", "from web"]);
    refused(&world, "logs --all web db", 2, "a search takes one name").await;
    server.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn notes_that_need_no_action_are_counted() {
    let world = TestCluster::stopped(0);
    let services = [
        "a: {image: i, expose: [80], depends_on: {b: {condition: service_started, required: false}}}",
        "b: {image: i, profiles: [debug]}",
    ];
    world.write("compose.yml", &format!("services: {{{}}}", services.join(", ")));
    let counted = "no action is needed for 2 notes (show with --verbose)\n";
    assert_eq!(world.run("config").await.err, counted);
    let all = world.run("config --verbose").await.err;
    assert!(all.contains("`expose` is left out") && all.contains("is not active"), "{all}");
    world.write("compose.yml", "services: {a: {image: i, volume_driver: nfs}}");
    assert!(world.run("config").await.err.contains("`volume_driver` is left out"));
}

#[tokio::test(flavor = "multi_thread")]
async fn project_name_is_the_default_stack() {
    let world = shop().await;
    refused(&world, "deploy", 2, "the stack has no name").await;
    world.write("compose.yml", "name: file\nservices: {front-end: {image: 'demo/web:1'}}\n");
    assert!(world.ok("deploy -d").await.contains("file_front-end"));
    world.write(".env", "COMPOSE_PROJECT_NAME=blog\n");
    assert!(world.ok("deploy -d").await.contains("blog_front-end"));
    assert!(world.ok("deploy given -d").await.contains("given_front-end"));
    assert!(world.ok("config --specs").await.contains("blog_front-end"));
    assert_eq!(world.with_input(&["deploy", ""], "", &[]).await.code, 2);
    let shell = [("COMPOSE_PROJECT_NAME", "shop")];
    let done = world.with_input(&["ps", "front-end"], "", &shell).await;
    assert!(done.out.contains("shop_front-end.1"), "{done:?}");
    world.write("compose.yml", "services: {cache: {image: 'demo/web:1'}}\n");
    world.ok("deploy prod -d").await;
    let done = world.with_input(&["restart", "cache"], "", &shell).await;
    assert!(done.code == 1 && done.err.contains("did you mean prod_cache"), "{done:?}");

    assert!(world.ok("ps front-end").await.contains("blog_front-end.1"));
    refused(&world, "restart cache", 1, "the current project is blog").await;
    world.write(".env", "");
    world.write("compose.yml", "name: file\nservices: {cache: {image: 'demo/web:1'}}\n");
    refused(&world, "restart cache", 1, "the current project is file").await;
    std::fs::create_dir(world.path("src")).expect("a directory");
    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_swarmctl"));
    command.args(["-H", &world.host(), "restart", "cache"]);
    let done = crate::world::run(&mut command, &world.path("src"), "").await;
    assert!(done.code == 1 && done.err.contains("the current project is file"), "{done:?}");
    world.write(".env", "COMPOSE_PROJECT_NAME=never-deployed\n");
    assert!(world.ok("ps cache").await.contains("prod_cache.1"));

    let named = "container_name: app-db, volumes: ['/var/run/docker.sock:/s']";
    world.write("compose.yml", &format!("services: {{store: {{image: 'demo/web:1', {named}}}}}\n"));
    world.ok("deploy prod -d").await;
    world.ok("deploy blog -d").await;
    refused(&world, "restart app-db", 1, "ambiguous").await;
    world.write(".env", "COMPOSE_PROJECT_NAME=blog\n");
    assert!(world.ok("ps app-db").await.contains("blog_store.1"));
}

#[tokio::test(flavor = "multi_thread")]
async fn short_name_in_a_project_without_a_name_reaches_no_other_app() {
    let world = shop().await;
    let run = async |directory: &str, line: &str| {
        let service = if directory.starts_with("other") { "queue" } else { "cache" };
        let directory = world.path(directory);
        std::fs::create_dir_all(&directory).expect("a directory");
        let file = format!("services: {{{service}: {{image: 'demo/web:1'}}}}\n");
        std::fs::write(directory.join("compose.yml"), file).expect("written");
        let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_swarmctl"));
        command.args(["-H", &world.host()]).args(line.split(' '));
        crate::world::run(&mut command, &directory, "").await
    };
    assert_eq!(run("wiki", "deploy docs -d").await.code, 0);
    for directory in ["blog", "other/wiki"] {
        let done = run(directory, "restart cache").await;
        assert!(done.code == 1 && done.err.contains("did you mean docs_cache"), "{done:?}");
    }
    assert_eq!(run("blog", "deploy news -d").await.code, 0);
    for (directory, stack) in
        [("blog", "news"), ("wiki", "docs"), ("clone/wiki", "docs"), ("clone/News", "news")]
    {
        let done = run(directory, "ps cache").await;
        assert!(done.out.contains(&format!("{stack}_cache.1")), "{directory}: {done:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn run_refuses_to_ignore_an_edit_of_its_service() {
    let world = shop().await;
    let write = |image: &str, value: &str| {
        let service =
            format!("{{image: '{image}', profiles: [tools], environment: {{A: {value}}}}}");
        world.write(
            "prod.yml",
            &format!("services: {{app: {service}, db: {{image: '{image}'}}}}\n"),
        );
    };
    write("demo/web:1", "one");
    world.ok("deploy blog -d -c prod.yml --profile tools").await;
    write("demo/web:2", "one");
    world.ok("deploy blog -d -c prod.yml").await;
    for (image, value, flags, is_refused) in [
        ("demo/web:1", "one", "", false),
        ("demo/web:2", "one", "", true),
        ("demo/web:1", "two", "", true),
        ("demo/web:2", "one", "--deployed ", false),
    ] {
        write(image, value);
        let line = format!("run --start-timeout 1s {flags}app true");
        let done = world.with_input(&Vec::from_iter(line.split(' ')), "", &[]).await;
        assert_eq!(done.err.contains("the files here give"), is_refused, "{line}: {done:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn variables_come_from_the_files_that_compose_would_read() {
    let world = TestCluster::stopped(0);
    std::fs::create_dir(world.path("docker")).expect("a directory");
    world.write(
        "docker/a.yml",
        "services: {a: {image: x, user: '${A:-none} ${B:-none}'}}\nname: file\nversion: '3'",
    );
    world.write("docker/.env", "A=inner\nB=inner-$C");
    world.write(".env", "COMPOSE_FILE=docker/a.yml\nA=outer\nC=c\nCOMPOSE_PROJECT_NAME=dev");
    world.write("prod.env", "A=prod\nCOMPOSE_PROJECT_NAME=prod");
    for (words, variable, user, name) in [
        ("config", None, "outer inner-c", "dev"),
        ("config -c docker/a.yml", None, "inner inner-", "file"),
        ("config", Some(("COMPOSE_ENV_FILES", ".env,prod.env")), "prod none", "prod"),
        ("config -c docker/a.yml", Some(("COMPOSE_DISABLE_ENV_FILE", "1")), "none none", "file"),
    ] {
        let done =
            world.with_input(&Vec::from_iter(words.split(' ')), "", variable.as_slice()).await;
        for line in [format!("user: {user}\n"), format!("name: {name}\n")] {
            assert!(done.out.contains(&line), "{words}, {variable:?}: {done:?}");
        }
    }
}

/// A project in `docker/`, to which the `.env` of the working directory leads.
fn nested(file: &str) -> TestCluster {
    let world = TestCluster::start(0);
    std::fs::create_dir(world.path("docker")).expect("a directory");
    world.write("docker/a.yml", file);
    world.write("docker/.env", "COMPOSE_PROJECT_NAME=shop-${STAGE:-prod}");
    world.write(".env", "COMPOSE_FILE=docker/a.yml\nSTAGE=test");
    world
}

const OUTER: &str = "COMPOSE_FILE=docker/a.yml\nSTAGE=test\nA=outer";

#[tokio::test(flavor = "multi_thread")]
async fn all_commands_see_the_same_project_through_compose_file() {
    let world = nested("services: {a: {image: 'demo/web:1', environment: [A=$A.]}}");
    world.ok("deploy -d").await;
    world.ok("deploy other -d").await;
    assert!(world.ok("ps a").await.contains("shop-test_a.1"));
    world.write(".env", OUTER);
    refused(&world, "run a true", 125, "another value of A").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn outer_variables_change_no_stack_of_an_earlier_release_unasked() {
    let world = nested("version: '3'\nservices: {a: {image: 'demo/web:1', user: '${A:-default}'}}");
    world.ok("service create -d --name old_a -l com.docker.stack.namespace=old demo/web:1").await;
    world.ok("deploy new -d").await;
    world.write(".env", OUTER);
    refused(&world, "deploy old -d", 2, "--env-file").await;
    for (stack, flags) in [("new", ""), ("old", "--env-file .env"), ("old", "")] {
        world.ok(&format!("deploy {stack} -d {flags}")).await;
        let service = world.get(&format!("/services/{stack}_a")).await;
        assert_eq!(service["Spec"]["TaskTemplate"]["ContainerSpec"]["User"], "outer", "{stack}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn short_name_leads_to_no_other_stack_while_the_project_is_down() {
    let world = TestCluster::start(0);
    std::fs::create_dir(world.path("live")).expect("a directory");
    for file in ["live/compose.yml", "compose.yml"] {
        world.write(file, "services: {db: {image: 'demo/web:1'}}");
    }
    world.ok("deploy live -d -c live/compose.yml").await;
    world.write("compose.override.yml", "name: staging\nservices: {db: {env_file: missing}}");
    refused(&world, "restart db", 1, "did you mean live_db").await;
    world.write("compose.override.yml", "");
    world.write(".env", "COMPOSE_PROJECT_NAME=staging");
    refused(&world, "restart db", 1, "did you mean live_db").await;
    world.ok("deploy live -d").await;
    assert!(world.ok("ps db").await.contains("live_db.1"));
    for (file, message) in [(".env", "did you mean live_db"), ("typo.env", "typo.env")] {
        let done = world.with_input(&["restart", "db"], "", &[("COMPOSE_ENV_FILES", file)]).await;
        assert!(done.code != 0 && done.err.contains(message), "{done:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn service_of_an_inactive_profile_is_no_orphan() {
    let world = shop().await;
    let both = "web: {image: 'demo/web:1'}, admin: {image: 'demo/web:1', profiles: [tools]}";
    world.write("compose.yml", &format!("services: {{{both}, old: {{image: 'demo/web:1'}}}}"));
    world.ok("deploy blog -d --profile tools").await;
    world.write("compose.yml", &format!("services: {{{both}}}"));
    let done = world.ok("deploy blog -d --remove-orphans").await;
    assert!(done.contains("removed   service  blog_old") && !done.contains("admin"), "{done}");
    assert!(world.ok("deploy blog -d --prune").await.contains("removed   service  blog_admin"));
}

#[tokio::test(flavor = "multi_thread")]
async fn name_of_a_service_makes_no_second_stack() {
    let world = shop().await;
    let services = "services: {tool: {image: i, profiles: [a]}, worker: {image: 'demo/web:1'}}\n";
    world.write("blog.yml", services);
    world.ok("deploy blog -c blog.yml -d").await;
    for name in ["worker", "tool"] {
        let line = format!("deploy {name} -c blog.yml -d");
        refused(&world, &line, 2, "a service of the stack blog").await;
    }
    world.write("wiki.yml", &format!("name: wiki\n{services}"));
    refused(&world, "deploy worker -c wiki.yml -d", 2, "a service of the stack wiki").await;
    let meant = [("COMPOSE_PROJECT_NAME", "tool")];
    assert_eq!(world.with_input(&["deploy", "-c", "blog.yml", "-d"], "", &meant).await.code, 0);
    world.write("worker.yml", services);
    world.ok("deploy worker -c worker.yml -d").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn renamed_service_is_told_how_to_get_its_port() {
    let world = shop().await;
    let file = |name| format!("services: {{{name}: {{image: 'demo/web:1', ports: ['8099:80']}}}}");
    world.write("compose.yml", &file("old"));
    world.ok("deploy blog -d").await;
    world.write("compose.yml", &file("new"));
    refused(&world, "deploy blog -d", 1, "blog_old is not in the files").await;
    world.ok("deploy blog -d --remove-orphans").await;
}
