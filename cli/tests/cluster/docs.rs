//! The stack files of the documentation and of `specs`, against the API.

use std::fs;

use crate::world::TestCluster;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// `make test-servers` runs their commands.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn compose_files_of_the_first_steps_are_valid() {
    let world = TestCluster::start(2);
    for page in ["README.md", "docs/guides/getting-started.md"] {
        let text = fs::read_to_string(format!("{ROOT}/{page}")).expect(page);
        let blocks = text.split("```").filter_map(|it| it.strip_prefix("yaml")?.split_once('\n'));
        world.write("compose.yml", &String::from_iter(blocks.map(|it| it.1)));
        world.ok("config -c compose.yml").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn specs_deploy_beside_the_demo_and_each_other() {
    let world = TestCluster::start(2);
    // As `scripts/demo.sh` does.
    world.ok("ingress update --http-port 8088").await;
    world.write("secret", "text");
    for name in ["token_key", "auth_db_password", "users_db_password"] {
        world.ok(&format!("secret create {name} secret")).await;
    }
    let files = fs::read_dir(format!("{ROOT}/specs")).expect("specs").flatten();
    let names =
        files.filter_map(|it| Some(it.file_name().to_str()?.strip_suffix(".yml")?.to_owned()));
    // The whole shop has its own hosts, images and secrets. Backups need a real repository.
    let names = Vec::from_iter(
        names.filter(|it| !matches!(it.as_str(), "shop" | "backups" | "postgres-ha")),
    );
    assert!(names.iter().any(|it| it == "demo"), "{names:?}");
    for name in names {
        world
            .ok(&format!("deploy {name} -d --resolve-image never -c {ROOT}/specs/{name}.yml"))
            .await;
    }
}
