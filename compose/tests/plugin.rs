//! The output of `docker compose config` is deployable and equivalent to its input.

use compose::wire::specs_json;
use compose::{Input, InputFile, Loaded, MemoryReader, load};

const FILE: &str = include_str!("plugin/shop.yml");
const PRINTED: &str = include_str!("plugin/shop.config.yml");

fn read(text: &str) -> Loaded {
    let reader = MemoryReader::default().with("/project/password.txt", "hunter2\n");
    load(&Input {
        files: vec![InputFile { name: "stdin".into(), bytes: text.into() }],
        project_dir: "/project".into(),
        environment: Default::default(),
        reader: &reader,
        stack: "shop".into(),
        profiles: Vec::new(),
        env_files: Vec::new(),
        outer_env_files: Vec::new(),
    })
    .unwrap_or_else(|problems| panic!("{problems}"))
}

#[test]
fn what_the_plugin_prints_becomes_the_same_services_networks_and_secrets() {
    let (file, printed) = (read(FILE), read(PRINTED));
    let names: Vec<&str> =
        printed.stack.specs.services.iter().map(|service| &*service.name).collect();
    assert_eq!(names, ["shop_db", "shop_web"]);
    assert_eq!(specs_json(&printed.stack.specs), specs_json(&file.stack.specs));
}
