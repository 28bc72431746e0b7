//! Records what a load took from outside its Compose files, and supplies it again to a load
//! that has only those files.

#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use model::archive::{Archive, Kind};
use model::spec::{KeptContent, ServiceSpec, SourceBuild, SourceFile, StackSource};

use super::{FileContext, Loader};
use crate::input::{Deployed, FileReader, Input, ReadError};
use crate::path::absolute;
use crate::problem::Report;
use crate::source::{SourceId, Span};
use crate::spec::Specs;
use crate::spec::plain::targets;
use crate::yaml::{MapEntry, Node};

/// Stands for a value that is not known here. It never leaves the load.
const UNKNOWN: &str = "swarmctl-value-not-uploaded:";

/// The results of looking up each variable. Included files may see different ones.
pub(super) type Lookups = Rc<RefCell<BTreeMap<String, BTreeSet<Option<String>>>>>;

/// What a load has used so far.
#[derive(Default)]
pub(super) struct Record {
    pub(super) source: StackSource,
    pub(super) kept: KeptContent,
    /// The Compose files, by name.
    texts: Vec<(String, SourceId)>,
    /// The variables of each env file.
    pub(super) env_files: BTreeMap<String, BTreeMap<String, String>>,
    has_inline_secret: bool,
}

impl Record {
    pub(super) fn note_file(&mut self, name: &str, id: SourceId, tree: &Node) {
        self.has_inline_secret |=
            entries(tree, "secrets").any(|(_, secret)| secret.get("content").is_some());
        if name != crate::BUILD_OVERRIDE {
            self.texts.push((name.to_owned(), id));
        }
    }

    /// Notes the images that `built` is about to give to the services of `file`.
    pub(super) fn note_builds(&mut self, file: &Node, built: &Node) {
        for (name, service) in entries(built, "services") {
            let Some(declared) = file.get("services").and_then(|it| it.get(name)) else { continue };
            let build = SourceBuild {
                declared: declared.str("image").unwrap_or_default().to_owned(),
                has_section: declared.get("build").is_some(),
                image: service.str("image").unwrap_or_default().to_owned(),
                pushed: service.str("pull_policy") != Some("never"),
            };
            self.source.builds.insert(name.to_owned(), build);
        }
    }
}

impl Loader<'_> {
    /// Gives the deployed builds to the services that still ask for them.
    pub(super) fn keep_builds(&mut self, file: &mut Node) {
        let Some(deployed) = self.deployed else { return };
        let Some(services) = file.map_mut("services") else { return };
        let builds = &deployed.source.builds;
        let built: BTreeSet<String> = services
            .values()
            .filter(|entry| entry.node.get("build").is_some())
            .filter_map(|entry| entry.node.str("image").map(str::to_owned))
            .collect();
        for (name, entry) in services.iter_mut() {
            let declared = entry.node.str("image").unwrap_or_default().to_owned();
            let has_section = entry.node.get("build").is_some();
            let own = builds
                .get(name.as_str())
                .filter(|it| it.declared == declared && it.has_section == has_section);
            let shared =
                builds.values().find(|it| it.declared == declared && built.contains(&declared));
            let span = entry.key;
            let (Some(build), Some(service)) = (own.or(shared), entry.node.as_map_mut()) else {
                continue;
            };
            service.shift_remove("build");
            service.shift_remove("pull_policy");
            service.insert("image".into(), MapEntry::text(&build.image, span));
            if !build.pushed {
                service.insert("pull_policy".into(), MapEntry::text("never", span));
            }
            let build = SourceBuild { has_section, ..build.clone() };
            self.record.source.builds.insert(name.to_string(), build);
        }
    }

    /// Notes where each secret and config comes from. One whose origin is unchanged and absent is kept.
    pub(super) fn keep_contents(&mut self, file: &mut Node, stack: &str, place: &FileContext) {
        let Record { kept, source, .. } = &mut self.record;
        for (section, kept) in [("secrets", &mut kept.secrets), ("configs", &mut kept.configs)] {
            for (key, MapEntry { key: span, node }) in file.map_mut(section).into_iter().flatten() {
                let (path, variable) = (node.str("file"), node.str("environment"));
                let Some(origin) = path.or(variable) else { continue };
                if crate::document::is_external(node) || node.get("driver").is_some() {
                    continue;
                }
                let name = crate::spec::full_name(stack, key, Some(node));
                let id = format!("{section}/{name}");
                let before = self.deployed.and_then(|it| it.source.origins.get(&id));
                source.origins.insert(id, origin.to_owned());
                if before.is_some_and(|before| before == origin)
                    && !path.is_some_and(|path| self.reader.is_file(path))
                    && !variable.is_some_and(|variable| place.variables.contains_key(variable))
                    && let Some(map) = node.as_map_mut()
                {
                    map.shift_remove("file");
                    map.shift_remove("environment");
                    map.insert("content".into(), MapEntry::text(UNKNOWN, *span));
                    kept.insert(name);
                }
            }
        }
    }

    /// The deployed variables of an env file that is absent.
    pub(super) fn kept_variables(&self, path: &str) -> Option<BTreeMap<String, String>> {
        let deployed = self.deployed?;
        let holders = deployed.source.env_files.get(path).filter(|_| !self.reader.is_file(path))?;
        let values = holders.iter().map(|(name, holder)| {
            let service = deployed.services.iter().find(|it| it.name == *holder);
            let value = service.and_then(|service| variable_of(service, name));
            (name.clone(), value.map_or_else(|| format!("{UNKNOWN}{path}"), str::to_owned))
        });
        Some(values.collect())
    }

    /// Removes the stand-ins from the specs, and asks for what could not be kept.
    pub(super) fn settle_kept(
        &mut self,
        specs: &mut Specs,
        input: &Input<'_>,
        place: &FileContext,
    ) {
        let Some(deployed) = self.deployed else { return };
        let start = Span::start_of(SourceId(0));
        let kept = &mut self.record.kept;
        for secret in specs.secrets.iter_mut().filter(|it| kept.secrets.contains(&it.name)) {
            secret.data.clear();
        }
        for config in specs.configs.iter_mut().filter(|it| kept.configs.contains(&it.name)) {
            config.data.clear();
        }
        // Only the absent file shows whether it may be run.
        for service in &mut specs.services {
            let old = deployed.services.iter().find(|it| it.name == service.name);
            let old = old.and_then(|it| it.task_template.container_spec.clone());
            let Some((mut old, new)) = old.zip(service.task_template.container_spec.as_mut())
            else {
                continue;
            };
            for (name, file) in targets(new).filter(|it| it.1.mode == 0o444) {
                if (kept.secrets.contains(name) || kept.configs.contains(name))
                    && targets(&mut old).any(|(_, it)| it.name == file.name && it.mode == 0o555)
                {
                    file.mode = 0o555;
                }
            }
        }
        for source in specs.bind_sources.iter_mut().filter(|it| !it.data.is_empty()) {
            let path = absolute(&place.dir, &source.path);
            if !deployed.source.filled_mounts.contains(&path) {
                continue;
            }
            if !is_replaced(input.reader, deployed.source, &path) {
                source.data.clear();
                source.problem = "its files were not uploaded".to_owned();
                kept.copies.insert(source.path.clone());
            } else if !input.reader.is_file(&path) {
                let message = format!("`{}` will hold only the uploaded files", source.path);
                self.problems.warn(start, "", message);
            }
        }
        let services = serde_json::to_string(&specs.services).unwrap_or_default();
        for path in deployed.source.env_files.keys() {
            if services.contains(&format!("{UNKNOWN}{}\"", escaped(path))) {
                let message = format!("`{path}` is needed: not all of its values are stored");
                self.problems.error(start, "", message).help("upload it");
            }
        }
        for (name, results) in place.lookups.borrow().iter() {
            if results.contains(&None) && deployed.source.withheld.contains(name) {
                let message = format!("the variable `{name}` is needed: its value is not stored");
                self.problems.error(start, "", message).help("enter it again");
            }
        }
    }

    /// The source to store, without any value that the specs do not reveal.
    pub(super) fn stack_source(
        &mut self,
        file: &Node,
        specs: &Specs,
        input: &Input<'_>,
        place: &FileContext,
    ) -> Option<StackSource> {
        if self.record.has_inline_secret {
            return None;
        }
        let mut source = std::mem::take(&mut self.record.source);
        source.directory.clone_from(&place.dir);
        (source.has_port_addresses, source.is_plain) = (true, crate::spec::is_plain(file));
        let prefix = format!("{}/", place.dir);
        for (name, id) in &self.record.texts {
            let file = SourceFile {
                name: name.strip_prefix(prefix.as_str()).unwrap_or(name).to_owned(),
                text: self.sources.get(*id)?.text.clone(),
                included: input.files.iter().all(|given| given.name != *name),
            };
            if !source.files.contains(&file) {
                source.files.push(file);
            }
        }
        for (_, service) in entries(file, "services") {
            let mounts = service.list("volumes").iter();
            let binds = mounts.filter(|mount| mount.str("type") == Some("bind"));
            let paths = binds.filter_map(|mount| mount.str("source")).map(|it| absolute("/", it));
            source.filled_mounts.extend(paths.filter(|path| self.reader.has_content(path)));
        }
        for (path, variables) in &self.record.env_files {
            let holders = variables.iter().map(|(name, value)| {
                let holder =
                    specs.services.iter().find(|it| variable_of(it, name) == Some(value.as_str()));
                (name.clone(), holder.map(|it| it.name.clone()).unwrap_or_default())
            });
            source.env_files.insert(path.clone(), holders.collect());
        }
        let configs: Vec<&str> =
            entries(file, "configs").filter_map(|(_, config)| config.str("content")).collect();
        let stored = (&specs.services, &specs.networks, configs, &source.builds, &source.origins);
        let stored = serde_json::to_string(&stored).ok()?;
        for (name, results) in place.lookups.borrow().iter() {
            let Some(value) = results.iter().flatten().next() else { continue };
            let is_revealed = name == "HOME"
                || is_quantity(value)
                || stored.contains(&escaped(value.trim_start_matches("./")));
            if results.len() == 1 && is_revealed {
                source.variables.insert(name.clone(), value.clone());
            } else {
                source.withheld.insert(name.clone());
            }
        }
        Some(source)
    }
}

/// Makes the mounted paths that had content at the last deploy appear to have it still.
pub(super) struct KeptMounts<'a> {
    pub(super) reader: &'a dyn FileReader,
    pub(super) deployed: Deployed<'a>,
}

impl FileReader for KeptMounts<'_> {
    fn read(&self, path: &str) -> Result<Vec<u8>, ReadError> {
        self.reader.read(path)
    }

    fn has_content(&self, path: &str) -> bool {
        self.deployed.source.filled_mounts.contains(path) || self.reader.has_content(path)
    }

    fn archive(&self, path: &str) -> Result<Archive, ReadError> {
        let source = self.deployed.source;
        if !source.filled_mounts.contains(path) || is_replaced(self.reader, source, path) {
            return self.reader.archive(path);
        }
        let mut stand_in = Archive::default();
        let added = stand_in.add_with_parents("", Kind::File, Vec::new());
        added.map_err(|error| ReadError::Other(error.to_string()))?;
        Ok(stand_in)
    }
}

/// Whether files for a mounted path were uploaded. The Compose files always are, so they do not count.
fn is_replaced(reader: &dyn FileReader, source: &StackSource, path: &str) -> bool {
    let own: Vec<String> =
        source.files.iter().map(|file| absolute(&source.directory, &file.name)).collect();
    match reader.archive(path) {
        Ok(archive) => archive.entries().any(|(name, _)| {
            archive.kind(name) == Some(Kind::File) && !own.contains(&absolute(path, name))
        }),
        Err(error) => error != ReadError::NotFound,
    }
}

/// Such as `512M`, `30s` or `0.5`, which specs hold in another unit.
fn is_quantity(value: &str) -> bool {
    let unit = value.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    let units = ["", "k", "kb", "m", "mb", "g", "gb", "ms", "s", "h"];
    (1..=4).contains(&(value.len() - unit.len()))
        && (!unit.is_empty() || value.contains('.'))
        && units.iter().any(|known| known.eq_ignore_ascii_case(unit))
}

/// As it appears inside a JSON string.
fn escaped(text: &str) -> String {
    let quoted = serde_json::Value::from(text).to_string();
    quoted[1..quoted.len() - 1].to_owned()
}

fn variable_of<'a>(service: &'a ServiceSpec, name: &str) -> Option<&'a str> {
    let container = service.task_template.container_spec.as_ref()?;
    container.env.iter().find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

fn entries<'a>(file: &'a Node, section: &'a str) -> impl Iterator<Item = (&'a str, &'a Node)> {
    file.entries(section).map(|(key, entry)| (key.as_str(), &entry.node))
}
