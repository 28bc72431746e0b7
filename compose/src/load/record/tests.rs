//! Tests of loading a deployed stack again from its Compose text alone.

use crate::{
    BUILD_OVERRIDE, Colour, Deployed, Input, InputFile, Loaded, MemoryReader, load_recorded,
};

const FILE: &str = "
services:
  web:
    build: .
    env_file: web.env
    environment: {MODE: '${MODE:-test}', LEVEL: info}
    secrets: [key, token]
    configs: [site]
    volumes: ['./conf:/conf:ro', './data:/data']
secrets:
  key: {file: key.txt}
  token: {environment: TOKEN}
configs:
  site: {file: site.conf}
";
const BUILT: &str =
    "services:\n  web:\n    build: !reset null\n    image: web:abc\n    pull_policy: never\n";

fn input<'a>(text: &str, reader: &'a MemoryReader) -> Input<'a> {
    Input {
        files: vec![InputFile { name: "compose.yml".into(), bytes: text.into() }],
        project_dir: "/app".into(),
        environment: Default::default(),
        env_files: Vec::new(),
        outer_env_files: Vec::new(),
        reader,
        stack: "shop".into(),
        profiles: Vec::new(),
    }
}

fn deployed(text: &str) -> Loaded {
    let reader = MemoryReader::default()
        .with("/app/.env", "MODE=live\nTOKEN=hunter1\nUNUSED=hunter2")
        .with("/app/web.env", "PASSWORD=hunter3\nLEVEL=hunter4")
        .with("/app/key.txt", "hunter5")
        .with("/app/site.conf", "site")
        .with("/app/conf/a", "hunter6")
        .with("/app/data/a", "rows");
    let mut input = input(text, &reader);
    input.files.push(InputFile { name: BUILD_OVERRIDE.into(), bytes: BUILT.into() });
    load_recorded(&input, None).expect("valid")
}

fn edited(first: &Loaded, text: &str, uploads: &MemoryReader) -> Result<Loaded, String> {
    let source = first.source.as_ref().expect("recorded");
    let deployed = Deployed { source, services: &first.stack.specs.services };
    load_recorded(&input(text, uploads), Some(deployed)).map_err(|it| it.render(Colour::Never))
}

#[test]
fn text_alone_gives_the_same_stack() {
    let first = deployed(FILE);
    assert!(!serde_json::json!(first.source).to_string().contains("hunter"));
    let again = edited(&first, FILE, &MemoryReader::default()).expect("valid");
    assert_eq!(again.stack.specs.services, first.stack.specs.services);
    assert_eq!(again.source, first.source);
    let kept = serde_json::json!({
        "Secrets": ["shop_key", "shop_token"], "Configs": ["shop_site"], "Copies": ["./conf", "./data"],
    });
    assert_eq!(serde_json::json!(again.kept), kept);
    assert!(again.stack.specs.secrets.iter().all(|secret| secret.data.is_empty()));
}

#[test]
fn uploads_replace_what_is_deployed() {
    let uploads = MemoryReader::default()
        .with("/app/key.txt", "new")
        .with("/app/conf/b", "new")
        .with("/app/.env", "MODE=other");
    let again = edited(&deployed(FILE), FILE, &uploads).expect("valid");
    assert!(!again.kept.secrets.contains("shop_key") && !again.kept.copies.contains("./conf"));
    assert_eq!(again.source.expect("recorded").variables["MODE"], "other");
}

#[test]
fn unstored_inputs_are_requested() {
    let hidden = FILE.replace("${MODE:-test}", "${TOKEN:+on}");
    for (before, after, asked) in [
        (FILE, FILE.replace("key.txt", "other.txt"), "other.txt` cannot be read"),
        (FILE, FILE.replace(", LEVEL: info", ""), "web.env` is needed"),
        (hidden.as_str(), hidden.clone(), "`TOKEN` is needed"),
    ] {
        let refusal = edited(&deployed(before), &after, &MemoryReader::default()).expect_err(asked);
        assert!(refusal.contains(asked), "{refusal}");
    }
}
