//! The files in `specs/` are accepted as they are, and every image they name is one that we build.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use compose::{Input, InputFile, MemoryReader};
use sample_services::images::catalogue::Catalogue;

const MICROSERVICES: [&str; 4] =
    ["swarm-demo/nginx:1", "swarm-demo/microservices:1", "postgres:15", "mariadb:10.11"];
const DATABASES: [&str; 3] = ["swarm-demo/postgres:1", "swarm-demo/redis:1", "swarm-demo/etcd:1"];
const BACKUPS: [&str; 6] =
    ["postgres:18", "mariadb:1", "mysql:1", "mongo:1", "valkey:1", "sqlite:1"];
const SHOP: [&str; 4] =
    ["shop:latest", "swarm-demo/nats:1", "swarm-demo/glewlwyd:1", "swarm-demo/prometheus:1"];

/// The files that `shop.yml` names.
fn shop_files(specs: &Path) -> MemoryReader {
    let files = fs::read_dir(specs.join("shop")).expect("the folder specs/shop").flatten();
    files.fold(MemoryReader::default(), |reader, file| {
        let path = format!("/specs/shop/{}", file.file_name().display());
        reader.with(path, fs::read(file.path()).expect("a file"))
    })
}

#[test]
fn every_spec_is_a_stack_without_a_problem_made_of_images_that_we_make() {
    let made: BTreeSet<String> = Catalogue::demo(b"")
        .and(Catalogue::probe(b""))
        .images
        .into_iter()
        .flat_map(|image| image.tags)
        // Packed from Debian's package, where that is installed.
        .chain(["redis:latest".to_owned()])
        // Made by scripts/images-microservices.sh.
        .chain(MICROSERVICES.map(str::to_owned))
        // Made by scripts/images-databases.sh.
        .chain(DATABASES.map(str::to_owned))
        // Made by scripts/images-shop.sh, and by `deploy --build`.
        .chain(SHOP.map(str::to_owned))
        // Made by `deploy --build`.
        .chain(["postgres-ha:latest".to_owned()])
        // Made by scripts/images-backups.sh.
        .chain(BACKUPS.map(|it| format!("swarm-demo/{it}")))
        .collect();
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../specs");
    let mut names = BTreeSet::new();
    for entry in fs::read_dir(&folder).expect("the folder specs") {
        let path = entry.expect("an entry").path();
        let name = path.file_name().expect("a name").to_string_lossy().into_owned();
        if !name.ends_with(".yml") {
            continue;
        }
        let loaded = compose::load(&Input {
            files: vec![InputFile { name: name.clone(), bytes: fs::read(&path).expect("a file") }],
            project_dir: "/specs".into(),
            environment: Default::default(),
            reader: &shop_files(&folder),
            stack: "demo".into(),
            profiles: vec![],
            env_files: Vec::new(),
            outer_env_files: Vec::new(),
        });
        let loaded = loaded.unwrap_or_else(|problems| panic!("{name}: {problems}"));
        // A `build:` always gets a note.
        let only_builds = loaded.warnings.list.iter().all(|note| note.path.ends_with(".build"));
        assert!(only_builds, "{name}: {}", loaded.warnings);
        for service in &loaded.stack.specs.services {
            let container = service.task_template.container_spec.as_ref().expect("a container");
            assert!(made.contains(&container.image), "{name}: no image {}", container.image);
        }
        names.insert(name);
    }
    for wanted in
        ["demo.yml", "self-healing.yml", "global-agent.yml", "jobs.yml", "microservices.yml"]
    {
        assert!(names.contains(wanted), "{wanted} is missing in {names:?}");
    }
}

#[test]
fn the_script_makes_every_image_of_the_microservices() {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/images-microservices.sh");
    let script = fs::read_to_string(script).expect("the script");
    for image in MICROSERVICES {
        assert!(script.contains(&format!("pack \"$root\" {image} ")), "{image} is not made");
    }
}
