//! Builds with the docker CLI, translating a `build` section into `docker build` arguments.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::Context as _;
use serde_json::Value;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;
use transport::image_archive::ImageArchive;

use super::object;
use super::project::Builder;

/// Variables that the docker CLI reads. In its environment, a build argument of such a name would
/// change where it looks for its engine, logins and plugins.
const CLI_VARIABLES: &[&str] = &[
    "HOME",
    "USERPROFILE",
    "PATH",
    "TMPDIR",
    "LD_LIBRARY_PATH",
    "LD_PRELOAD",
    "SSH_AUTH_SOCK",
    "SSL_CERT_DIR",
    "SSL_CERT_FILE",
    "DOCKER_API_VERSION",
    "DOCKER_BUILDKIT",
    "DOCKER_CERT_PATH",
    "DOCKER_CONFIG",
    "DOCKER_CONTEXT",
    DEFAULT_PLATFORM,
    "DOCKER_HOST",
    "DOCKER_TLS",
    "DOCKER_TLS_VERIFY",
];
const DEFAULT_PLATFORM: &str = "DOCKER_DEFAULT_PLATFORM";
const CLI_PREFIXES: &[&str] = &["BUILDKIT_", "BUILDX_", "XDG_"];

/// One image to build.
#[derive(Debug, Default)]
pub(super) struct BuildSpec {
    service: String,
    tag: String,
    arguments: Vec<String>,
    /// Build arguments with their values: these are not shown to other users of the machine.
    variables: Vec<(String, String)>,
    /// The variables from which arguments without a value and secrets take theirs.
    unset: Vec<String>,
    /// The Dockerfile's text, when the Compose file has it.
    inline: Option<String>,
}

impl BuildSpec {
    /// One for each of the builders of a normalised file.
    pub(super) fn all(
        document: &Value,
        builders: &[Builder],
        project: &Path,
    ) -> anyhow::Result<Vec<BuildSpec>> {
        builders
            .iter()
            .map(|Builder { service: name, tag, .. }| {
                let spec = BuildSpec { service: name.clone(), tag: tag.clone(), ..Self::default() };
                spec.with(document, &document["services"][name], builders, project)
                    .with_context(|| format!("services.{name}.build"))
            })
            .collect()
    }

    fn with(
        mut self,
        document: &Value,
        service: &Value,
        builders: &[Builder],
        project: &Path,
    ) -> anyhow::Result<Self> {
        let build = &service["build"];
        let text = |key: &str| build.get(key).and_then(Value::as_str);
        let context = text("context").unwrap_or(".");
        let directory = local_directory(context, project);
        self.add("--tag", self.tag.clone());
        for tag in list(build, "tags") {
            self.add("--tag", tag);
        }
        match (text("dockerfile_inline"), text("dockerfile")) {
            (Some(inline), _) => {
                self.inline = Some(inline.to_owned());
                self.add("--file", "-".to_owned());
            }
            (None, Some(file)) => {
                let file = directory.clone().unwrap_or_default().join(file);
                self.add("--file", file.display().to_string());
            }
            (None, None) => {}
        }
        for (name, value) in object(build, "args") {
            if is_read_by_cli(name) && !value.is_null() {
                self.add("--build-arg", format!("{name}={}", shown(value)));
                continue;
            }
            self.add("--build-arg", name.clone());
            if value.is_null() {
                self.unset.push(name.clone());
            } else {
                self.variables.push((name.clone(), shown(value)));
            }
        }
        for (name, value) in object(build, "additional_contexts") {
            let value = shown(value);
            let value = match value.strip_prefix("service:") {
                Some(base) => {
                    let builder = builders.iter().find(|it| it.service == base).with_context(|| {
                        format!("additional_contexts.{name}: no service {base:?} with a `build` section takes part; check its name and profile")
                    })?;
                    format!("docker-image://{}", builder.tag)
                }
                None => local_directory(&value, project)
                    .map_or(value, |path| path.display().to_string()),
            };
            self.add("--build-context", format!("{name}={value}"));
        }
        for (name, value) in object(build, "ssh") {
            let value = shown(value);
            self.add(
                "--ssh",
                if value.is_empty() { name.clone() } else { format!("{name}={value}") },
            );
        }
        for secret in build.get("secrets").and_then(Value::as_array).into_iter().flatten() {
            let source = secret["source"].as_str().unwrap_or_default();
            let id = secret["target"].as_str().unwrap_or(source);
            let defined = &document["secrets"][source];
            let from = match (defined["file"].as_str(), defined["environment"].as_str()) {
                (Some(file), _) => format!("src={file}"),
                (None, Some(variable)) => {
                    self.unset.push(variable.to_owned());
                    format!("env={variable}")
                }
                (None, None) => {
                    anyhow::bail!("secret {source:?} has neither `file` nor `environment`")
                }
            };
            self.add("--secret", format!("id={id},{from}"));
        }
        let platforms =
            [list(build, "platforms"), list(service, "platform")].map(|it| it.join(","));
        if let Some(platforms) = platforms.into_iter().find(|it| !it.is_empty()) {
            self.add("--platform", platforms);
        }
        let mut unknown = Vec::new();
        for (key, value) in build.as_object().into_iter().flatten() {
            let flag = match key.as_str() {
                "labels" => "--label".to_owned(),
                "target" | "network" | "isolation" | "shm_size" | "cache_from" | "cache_to"
                | "no_cache_filter" | "provenance" | "sbom" => {
                    format!("--{}", key.replace('_', "-"))
                }
                "extra_hosts" => "--add-host".to_owned(),
                "entitlements" => "--allow".to_owned(),
                "no_cache" | "pull" => {
                    if value.as_bool() == Some(true) {
                        self.arguments.push(format!("--{}", key.replace('_', "-")));
                    }
                    continue;
                }
                // Handled above.
                "context"
                | "dockerfile"
                | "dockerfile_inline"
                | "args"
                | "secrets"
                | "additional_contexts"
                | "platforms"
                | "ssh"
                | "tags" => continue,
                key => {
                    unknown.push(key.to_owned());
                    continue;
                }
            };
            for value in list(build, key) {
                self.add(&flag, value);
            }
        }
        if !unknown.is_empty() {
            eprintln!(
                "warning: services.{}.build: {} is not passed to docker build",
                self.service,
                unknown.join(", ")
            );
        }
        self.arguments
            .push(directory.map_or(context.to_owned(), |path| path.display().to_string()));
        Ok(self)
    }

    /// The docker CLI sees the environment, but not the project's `.env`.
    pub(super) fn fill_in(&mut self, variables: &BTreeMap<String, String>) {
        let unset = self.unset.drain(..).filter(|it| !is_read_by_cli(it));
        self.variables
            .extend(unset.filter_map(|name| Some((name.clone(), variables.get(&name)?.clone()))));
    }

    fn add(&mut self, flag: &str, value: String) {
        self.arguments.extend([flag.to_owned(), value]);
    }

    /// Builds the image and returns its id. Progress goes to standard error.
    pub(super) async fn run(&self, default_platform: Option<&str>) -> anyhow::Result<String> {
        let directory = tempfile::tempdir()?;
        let id = directory.path().join("id");
        let mut command = docker();
        command.arg("build").arg("--iidfile").arg(&id).args(&self.arguments);
        command.envs(self.variables.iter().map(|(name, value)| (name, value)));
        // The file's platform is a flag, which wins over the variable.
        if std::env::var_os(DEFAULT_PLATFORM).is_none_or(|it| it.is_empty()) {
            command.envs(default_platform.map(|it| (DEFAULT_PLATFORM, it)));
        }
        // A build timestamp in the image's metadata would give every build a different id.
        command.env("BUILDX_NO_DEFAULT_ATTESTATIONS", "1");
        command.stdin(if self.inline.is_some() { Stdio::piped() } else { Stdio::null() });
        command.stdout(std::io::stderr());
        let mut child = command.spawn().context(NO_DOCKER)?;
        if let (Some(text), Some(mut input)) = (&self.inline, child.stdin.take()) {
            input.write_all(text.as_bytes()).await?;
        }
        let status = child.wait().await?;
        anyhow::ensure!(status.success(), "building {} failed: nothing was changed", self.service);
        Ok(std::fs::read_to_string(&id)?.trim().to_owned())
    }
}

fn is_read_by_cli(name: &str) -> bool {
    CLI_VARIABLES.contains(&name) || CLI_PREFIXES.iter().any(|prefix| name.starts_with(*prefix))
}

const NO_DOCKER: &str = "--build needs the docker CLI on this machine";

fn docker() -> Command {
    let mut command = Command::new("docker");
    command.kill_on_drop(true);
    command
}

/// Tags an image.
pub(super) async fn tag(image: &str, name: &str) -> anyhow::Result<()> {
    let status = docker().args(["image", "tag", image, name]).status().await?;
    anyhow::ensure!(
        status.success(),
        "the built image is not in this machine's engine (a builder of its own? docker buildx use default)"
    );
    Ok(())
}

/// Pushes an image to the registry in its name.
pub(super) async fn push(image: &str) -> anyhow::Result<()> {
    let status = docker().args(["image", "push", image]).stdout(std::io::stderr()).status().await?;
    anyhow::ensure!(status.success(), "pushing {image} failed: nothing was changed");
    Ok(())
}

/// Starts a process that writes the image's archive to its standard output.
pub(super) fn save(image: &str) -> anyhow::Result<tokio::process::Child> {
    let mut command = docker();
    command.args(["image", "save", image]).stdin(Stdio::null()).stdout(Stdio::piped());
    command.spawn().context(NO_DOCKER)
}

/// Saves an image to a temporary file.
pub(super) async fn archive(image: &str) -> anyhow::Result<ImageArchive> {
    let file = tempfile::tempfile()?;
    let mut command = docker();
    command.args(["image", "save", image]).stdin(Stdio::null());
    command.stdout(file.try_clone()?).stderr(Stdio::piped());
    let output = command.spawn().context(NO_DOCKER)?.wait_with_output().await?;
    anyhow::ensure!(
        output.status.success(),
        "cannot save {image} from this machine's engine: {} (a builder of its own? docker buildx use default)",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(ImageArchive::open(file).await?)
}

/// The context's local directory; `None` for a URL or another image.
fn local_directory(context: &str, project: &Path) -> Option<PathBuf> {
    let elsewhere = compose::path::is_remote_context(context);
    (!elsewhere).then(|| compose::path::absolute(&project.display().to_string(), context).into())
}

/// A list, a single value, or a map as `key=value`.
fn list(of: &Value, key: &str) -> Vec<String> {
    match of.get(key) {
        Some(Value::Array(items)) => items.iter().map(shown).collect(),
        Some(Value::Object(map)) => {
            map.iter().map(|(key, value)| format!("{key}={}", shown(value))).collect()
        }
        Some(Value::Null) | None => Vec::new(),
        Some(value) => vec![shown(value)],
    }
}

fn shown(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_build_section_is_said_in_the_words_of_docker_build() {
        let document = json!({
            "services": {
                "db": {"image": "postgres"},
                "web": {"build": {
                    "context": "./web", "dockerfile": "Dockerfile.dev", "target": "prod",
                    "args": {"A": "1", "B": null}, "labels": {"x": "y"}, "no_cache": true,
                    "platforms": ["linux/amd64", "linux/arm64"], "ssh": {"default": null},
                    "secrets": [{"source": "npm"}], "extra_hosts": ["a:1.2.3.4"],
                }},
                "api": {"image": "foo/api:1", "build": {"context": "https://example.com/a.git"}},
            },
            "secrets": {"npm": {"file": "/project/npm"}},
        });
        let specs =
            BuildSpec::all(&document, &Builder::all(&document, "Shop"), Path::new("/project"))
                .expect("two images");
        let [api, web] = &specs[..] else { panic!("{specs:?}") };
        assert_eq!(api.arguments, ["--tag", "foo/api:1", "https://example.com/a.git"]);
        assert_eq!(
            web.arguments.join(" "),
            "--tag shop-web --file /project/web/Dockerfile.dev --build-arg A --build-arg B --ssh default \
             --secret id=npm,src=/project/npm --platform linux/amd64,linux/arm64 \
             --add-host a:1.2.3.4 --label x=y --no-cache --target prod /project/web"
        );
        assert_eq!(web.variables, [("A".to_owned(), "1".to_owned())]);
    }

    fn spec_of(service: &Value) -> BuildSpec {
        let document = json!({"services": {"web": service}});
        let specs = BuildSpec::all(&document, &Builder::all(&document, "shop"), Path::new("/p"));
        specs.expect("valid").pop().expect("one image")
    }

    #[test]
    fn argument_without_a_value_gets_the_projects_variable() {
        let mut spec = spec_of(&json!({"build": {"args": {"A": null, "B": null, "PATH": null}}}));
        spec.fill_in(&["A", "C", "PATH"].map(|it| (it.to_owned(), "1".to_owned())).into());
        assert_eq!(spec.variables, [("A".to_owned(), "1".to_owned())]);
    }

    #[test]
    fn dependencies_are_built_first() {
        let text = "services: {app: {build: ., depends_on: {db: {condition: service_healthy}}}, \
                    base: {build: .}, cron: {build: .}, db: {image: x, depends_on: [base]}}";
        let input = compose::Input {
            files: vec![compose::InputFile { name: "compose.yml".into(), bytes: text.into() }],
            project_dir: "/project".into(),
            environment: BTreeMap::new(),
            reader: &compose::MemoryReader::default(),
            stack: "s".into(),
            profiles: Vec::new(),
            env_files: Vec::new(),
            outer_env_files: Vec::new(),
        };
        let document = compose::normalise(&input).expect("valid").document.to_json();
        let order = Vec::from_iter(Builder::all(&document, "s").into_iter().map(|it| it.service));
        assert_eq!(order, ["base", "cron", "app"]);
    }

    #[test]
    fn platform_of_the_service_is_the_default() {
        for (build, expected) in [
            (json!({"context": "."}), "linux/amd64"),
            (json!({"platforms": ["linux/amd64", "linux/arm64"]}), "linux/amd64,linux/arm64"),
        ] {
            let spec = spec_of(&json!({"platform": "linux/amd64", "build": build}));
            assert_eq!(spec.arguments[2..4], ["--platform", expected]);
        }
    }

    #[test]
    fn argument_does_not_change_the_home_of_the_docker_cli() {
        let spec = spec_of(&json!({"build": {"args": {"HOME": "/home/app"}}}));
        assert_eq!(spec.arguments[2..4], ["--build-arg", "HOME=/home/app"]);
        assert!(spec.variables.is_empty());
    }

    #[test]
    fn a_secret_that_the_file_does_not_define_is_named() {
        let document = json!({"services": {"web": {"build": {"secrets": [{"source": "npm"}]}}}});
        let error =
            BuildSpec::all(&document, &Builder::all(&document, "shop"), Path::new("/project"))
                .expect_err("refused");
        assert!(format!("{error:#}").starts_with("services.web.build: secret \"npm\" has neither"));
    }

    #[test]
    fn a_service_as_context_is_built_first_and_named_by_its_tag() {
        let document = json!({"services": {
            "app": {"build": {"additional_contexts": {"from": "service:base"}}},
            "base": {"build": {}},
        }});
        let specs = BuildSpec::all(&document, &Builder::all(&document, "s"), Path::new("/p"))
            .expect("valid");
        assert_eq!(specs[0].service, "base");
        assert!(specs[1].arguments.contains(&"from=docker-image://s-base".to_owned()));
    }
}
