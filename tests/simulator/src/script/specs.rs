//! Specs from a few words, or from a stack file.

use std::path::Path;

use compose::{FileReader, Input, InputFile, Loaded, ReadError};
use model::spec::{ServiceMode, ServiceSpec, UpdateConfig};

use super::span;

/// The spec that `create` means.
pub(super) fn spec_of(name: &str, image: &str, words: &[&str]) -> Result<ServiceSpec, String> {
    let mut spec = ServiceSpec { name: name.to_owned(), ..ServiceSpec::default() };
    let container = spec.task_template.container_spec.get_or_insert_default();
    image.clone_into(&mut container.image);
    let mut config = UpdateConfig { parallelism: 1, ..spec.effective_update() };
    for word in words {
        let (key, value) = word.split_once('=').unwrap_or((word, ""));
        let number = || value.parse::<u64>().map_err(|_| format!("{key} needs a number"));
        match key {
            "replicas" => spec.mode = ServiceMode::replicated(number()?),
            "global" => {
                spec.mode = ServiceMode { global: Some(Default::default()), ..Default::default() };
            }
            "order" => value.clone_into(&mut config.order),
            "parallelism" => config.parallelism = number()?,
            "delay" => {
                config.delay = i64::try_from(span(value)?.0 * 1_000_000).unwrap_or(i64::MAX);
            }
            "failure" => value.clone_into(&mut config.failure_action),
            "max" => {
                spec.task_template.placement.get_or_insert_default().max_replicas = number()?;
            }
            "zone" => {
                let constraints =
                    &mut spec.task_template.placement.get_or_insert_default().constraints;
                constraints.push(format!("node.labels.zone=={value}"));
            }
            "cpus" => {
                let cpus = i64::try_from(number()? * 1_000_000_000).unwrap_or(i64::MAX);
                let resources = spec.task_template.resources.get_or_insert_default();
                resources.reservations.get_or_insert_default().nano_cpus = cpus;
            }
            "checked" => {
                let container = spec.task_template.container_spec.get_or_insert_default();
                let check = container.healthcheck.get_or_insert_default();
                check.test = vec!["CMD".to_owned(), "/check".to_owned()];
            }
            other => return Err(format!("{other:?} is not a service option; see help")),
        }
    }
    spec.update_config = Some(config);
    Ok(spec)
}

/// Reads the files that a stack file names.
struct DiskReader;

impl FileReader for DiskReader {
    fn read(&self, path: &str) -> Result<Vec<u8>, ReadError> {
        std::fs::read(path).map_err(|error| match error.kind() {
            std::io::ErrorKind::NotFound => ReadError::NotFound,
            _ => ReadError::Other(error.to_string()),
        })
    }
}

/// Reads a stack file. Returns the name of the stack too, by default that of the file.
pub(super) fn load(file: &str, stack: Option<&str>) -> Result<(String, Loaded), String> {
    let path = Path::new(file);
    let bytes = std::fs::read(path).map_err(|error| format!("{file}: {error}"))?;
    let absolute = std::path::absolute(path).map_err(|error| format!("{file}: {error}"))?;
    let folder = absolute.parent().map(|p| p.display().to_string()).unwrap_or_default();
    let stem = path.file_stem().map(|s| s.to_string_lossy().into_owned());
    let name = stack.map(str::to_owned).or(stem).unwrap_or_default();
    let loaded = compose::load(&Input {
        files: vec![InputFile { name: file.to_owned(), bytes }],
        project_dir: folder,
        environment: Default::default(),
        reader: &DiskReader,
        stack: name.clone(),
        profiles: Vec::new(),
        env_files: Vec::new(),
        outer_env_files: Vec::new(),
    })
    .map_err(|problems| problems.to_string())?;
    Ok((name, loaded))
}
