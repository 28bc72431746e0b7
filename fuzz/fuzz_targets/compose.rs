//! Any bytes at all as a Compose file: no panic, and what is accepted reads back to the same stack.
//!
//! What it finds goes into `compose/tests/properties.rs`.
#![no_main]

use std::collections::BTreeMap;

use compose::{Input, InputFile, MemoryReader, Severity, Specs, load, normalise};
use libfuzzer_sys::fuzz_target;

/// The document makes the implicit options of a short mount explicit.
fn in_full(mut specs: Specs) -> Specs {
    let containers = specs.services.iter_mut().flat_map(|s| &mut s.task_template.container_spec);
    for options in containers.flat_map(|c| &mut c.mounts).flat_map(|m| &mut m.bind_options) {
        options.if_new = false;
    }
    specs.bind_sources.clear();
    specs.alternatives = compose::spec::Alternatives::default();
    specs.project.iter_mut().for_each(|it| it.relative_mounts.clear());
    specs
}

fuzz_target!(|data: &[u8]| {
    let reader = MemoryReader::default().with("/p/f.env", "A=b\n");
    let input = |bytes: &[u8]| Input {
        files: vec![InputFile { name: "f.yml".into(), bytes: bytes.to_vec() }],
        project_dir: "/p".into(),
        environment: BTreeMap::from([("HOME".to_owned(), "/home".to_owned())]),
        reader: &reader,
        stack: "s".into(),
        profiles: Vec::new(),
        env_files: Vec::new(),
        outer_env_files: Vec::new(),
    };
    if let Ok(shown) = normalise(&input(data)) {
        let yaml = shown.document.to_yaml();
        let again = normalise(&input(yaml.as_bytes())).expect("what is printed reads back");
        assert_eq!(again.document.to_yaml(), yaml);
    }
    match load(&input(data)) {
        Ok(loaded) => {
            let yaml = loaded.stack.document.to_yaml();
            match load(&input(yaml.as_bytes())) {
                Ok(again) => assert_eq!(in_full(again.stack.specs), in_full(loaded.stack.specs)),
                // A bad value from a variable is a warning; a literal one is an error.
                Err(problems) => {
                    let warned = |path: &str| loaded.warnings.list.iter().any(|w| w.path == path);
                    let mut errors = problems.list.iter().filter(|p| p.severity == Severity::Error);
                    assert!(errors.all(|p| warned(&p.path)), "{problems}");
                }
            }
        }
        Err(problems) => assert!(!problems.to_string().is_empty()),
    }
});
