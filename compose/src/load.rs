//! Runs the passes that turn the input into a validated stack.
//!
//! Each file on its own: text, tree, variables, canonical form, paths, `extends`. Then all
//! together: merged, profiles, env files, checks, specs. A problem stops only the work that depends
//! on the faulty value; everything else is still checked.

mod commands;
mod env;
mod extends;
mod include;
mod mounts;
mod paths;
mod profiles;
mod record;
mod remains;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use model::encoding::{EncodingError, decode, decode_any};
use model::spec::{KeptContent, StackSource};

use self::record::{KeptMounts, Lookups, Record};
use crate::canon::Canon;
use crate::document;
use crate::env_file::{self, Form};
use crate::input::{Deployed, FileReader, Input, InputFile, ReadError};
use crate::interpolate::interpolate;
use crate::locations::Locations;
use crate::merge::{Merger, unmark};
use crate::path::{KeyPath, absolute, parent};
use crate::problem::{Problem, Problems, Report, Severity};
use crate::schema::top::FILE;
use crate::source::{SourceId, Sources, Span, to_u32};
use crate::spec;
use crate::variables::Variables;
use crate::yaml::parse::{self, Reading};
use crate::yaml::{Map, Node, Value};
use crate::{Loaded, Normalised, Stack, check};

/// Files that may take part, by `include` and `extends`: enough for anything real.
const MAX_FILES: usize = 200;

/// The total size of env and label files in bytes, counting each use, so that reuse by many
/// services is bounded.
const MAX_VARIABLE_BYTES: usize = 64 * 1024 * 1024;

/// Their maximum total size in bytes, which bounds amplification through `include`.
const MAX_BYTES: usize = 8 * 1024 * 1024;

/// The variable in which Compose gives files the name of their project.
const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";

/// Reads, merges, checks and converts Compose files.
///
/// # Errors
/// All problems, each with its location.
pub fn load(input: &Input<'_>) -> Result<Loaded, Problems> {
    loaded(run(input, input.reader, None, Purpose::Deploy))
}

/// As [`load`], with the source to store. What the input lacks is taken from `deployed`.
///
/// # Errors
/// As [`load`], and when something is neither in the input nor stored.
pub fn load_recorded(
    input: &Input<'_>,
    deployed: Option<Deployed<'_>>,
) -> Result<Loaded, Problems> {
    let Some(deployed) = deployed else {
        return loaded(run(input, input.reader, None, Purpose::Record));
    };
    let reader = KeptMounts { reader: input.reader, deployed };
    loaded(run(input, &reader, Some(deployed), Purpose::Record))
}

fn loaded((made, report): Pass) -> Result<Loaded, Problems> {
    match made {
        Some(made) if !report.has_errors() => Ok(Loaded {
            stack: made.stack,
            warnings: report,
            source: made.source,
            kept: made.kept,
            locations: made.locations,
        }),
        _ => Err(report),
    }
}

/// Reads and merges Compose files for display. A well-formed file that could not be deployed (for
/// example, with an undefined network) is still shown.
///
/// # Errors
/// When the files cannot be read: syntax, variables, unknown keys, values of the wrong type.
pub fn normalise(input: &Input<'_>) -> Result<Normalised, Problems> {
    let (made, report) = run(input, input.reader, None, Purpose::Show);
    match made {
        Some(made) if made.readable => {
            Ok(Normalised { document: made.stack.document, problems: report })
        }
        _ => Err(report),
    }
}

/// The purpose of loading the files.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Deploy,
    /// A deploy whose source is stored.
    Record,
    /// Nothing is named after the stack, so it needs no name.
    Show,
}

/// Only the merged files show whether they are plain, so they are merged in both ways where those differ.
fn run<'a>(
    input: &Input<'_>,
    reader: &'a dyn FileReader,
    deployed: Option<Deployed<'a>>,
    purpose: Purpose,
) -> Pass {
    let pass = |as_compose| {
        with_project_name(|project_name| {
            let mut loader = Loader {
                reader,
                deployed,
                merger: Merger { as_compose, is_ambiguous: false },
                record: Record::default(),
                sources: Sources::default(),
                problems: Vec::new(),
                alone: input.files.len() == 1,
                files_read: 0,
                bytes_read: 0,
                variable_bytes: 0,
                open: Vec::new(),
                trees: BTreeMap::new(),
                relative_sources: BTreeSet::new(),
                empty_variables: BTreeSet::new(),
            };
            let made = loader.stack(input, purpose, project_name);
            (made, Problems::new(loader.problems, loader.sources))
        })
    };
    let by_cli = pass(false);
    let Some(first) = by_cli.0.as_ref().filter(|it| it.is_merge_ambiguous) else { return by_cli };
    let ((mut made, report), (other, problems)) =
        if first.is_plain { (pass(true), by_cli) } else { (by_cli, pass(true)) };
    if let Some(made) = &mut made {
        let other = other.filter(|_| !problems.has_errors());
        made.stack.specs.alternatives.other_merge = other.map(|it| Box::new(it.stack.specs));
    }
    (made, report)
}

/// Files that lack [`PROJECT_NAME`] are read a second time, because they may name the stack themselves.
fn with_project_name(pass: impl Fn(Option<String>) -> Pass) -> Pass {
    match pass(None) {
        (Some(first), problems) if first.lacks_project_name => {
            let (mut made, report) = pass(Some(first.stack.name));
            if let Some(made) = made.as_mut().filter(|_| !problems.has_errors()) {
                made.stack.specs.alternatives.unnamed = Some(Box::new(first.stack.specs));
            }
            (made, report)
        }
        done => done,
    }
}

/// The result of reading the files once.
type Pass = (Option<MergedFile>, Problems);

struct MergedFile {
    stack: Stack,
    source: Option<StackSource>,
    kept: KeptContent,
    locations: Locations,
    /// No error was found before the checks across keys.
    readable: bool,
    lacks_project_name: bool,
    is_plain: bool,
    /// Compose and the docker CLI may merge the files differently.
    is_merge_ambiguous: bool,
}

/// The environment in which a file is read.
#[derive(Clone, Default)]
struct FileContext {
    /// Where relative paths start.
    dir: String,
    variables: Variables,
    /// The values of the last deploy, for variables that are not set.
    deployed: Variables,
    lookups: Lookups,
    /// The default of [`PROJECT_NAME`].
    project_name: Option<String>,
    /// Another file includes or extends it.
    is_foreign: bool,
}

impl FileContext {
    fn lookup(&self, name: &str) -> Option<String> {
        let value = self.variables.get(name).or_else(|| self.deployed.get(name)).cloned();
        self.lookups.borrow_mut().entry(name.to_owned()).or_default().insert(value.clone());
        value.or_else(|| self.project_name.as_ref().filter(|_| name == PROJECT_NAME).cloned())
    }
}

struct Loader<'a> {
    reader: &'a dyn FileReader,
    deployed: Option<Deployed<'a>>,
    merger: Merger,
    record: Record,
    sources: Sources,
    problems: Vec<Problem>,
    /// Only one file was given.
    alone: bool,
    files_read: usize,
    bytes_read: usize,
    variable_bytes: usize,
    /// Files being read, to find cycles: absolute paths.
    open: Vec<String>,
    /// Trees of files that `extends` has read already, with the variables of the present project.
    trees: BTreeMap<String, Node>,
    /// The sources of bind mounts that depend on the checkout.
    relative_sources: BTreeSet<Span>,
    /// The keys under `environment` whose value is an empty string in their file.
    empty_variables: BTreeSet<Span>,
}

impl Loader<'_> {
    fn stack(
        &mut self,
        input: &Input<'_>,
        purpose: Purpose,
        project_name: Option<String>,
    ) -> Option<MergedFile> {
        let dir = absolute("/", &input.project_dir);
        let place = FileContext {
            variables: input.variables_by(&mut |file, known| self.dotenv(file, known)),
            dir,
            deployed: self.deployed.map(|it| it.source.variables.clone()).unwrap_or_default(),
            lookups: Lookups::default(),
            project_name,
            is_foreign: false,
        };
        let mut file: Option<Node> = None;
        let mut whole = true;
        for given in &input.files {
            let path = absolute(&place.dir, &given.name);
            match (self.file(&given.name, &path, &given.bytes, &place), &mut file) {
                (Some(tree), Some(base)) => {
                    if given.name == crate::BUILD_OVERRIDE {
                        self.record.note_builds(base, &tree);
                    }
                    self.merger.merge(base, tree, &FILE);
                }
                (Some(tree), None) => file = Some(tree),
                (None, _) => whole = false,
            }
            file.iter_mut().for_each(unmark);
        }
        let mut file = file?;
        let name = self.name(input, &file, purpose);
        let active = profiles::active(input, &place.variables);
        let inactive = profiles::filter(&mut file, &active, &mut self.problems);
        self.record.source.profiles = active.into_iter().collect();
        self.keep_builds(&mut file);
        let other_values = self.settle_environment(&mut file, &place);
        let other_words = commands::settle(&mut file, &mut self.problems);
        let lacks_project_name = self.lacks_project_name(&name, &file, &place);
        let nowhere = FileContext { dir: "/".to_owned(), ..FileContext::default() };
        self.read_into(&mut file, "label_file", "labels", &nowhere, false);
        let readable = self.problems.iter().all(|p| p.severity != Severity::Error);
        if whole {
            check::check(&file, &self.sources, &mut self.problems);
        }
        if purpose == Purpose::Record {
            self.keep_contents(&mut file, &name, &place);
        }
        let source = spec::SpecSource {
            stack: &name,
            file: &file,
            reader: self.reader,
            // Not a recorded lookup: these are the values of secrets.
            environment: &|name| place.variables.get(name).cloned(),
            room: std::cell::Cell::new(spec::MAX_CONTENT),
        };
        let mut specs = match purpose {
            Purpose::Deploy | Purpose::Record => spec::specs(&source, &mut self.problems),
            // Any further problems are in the files that they reference.
            Purpose::Show => spec::files_only(&source, &mut self.problems),
        };
        specs.bind_sources = spec::bind_sources::collect(
            &source,
            &place.dir,
            &self.relative_sources,
            &self.sources,
            &mut self.problems,
        );
        let mut project = spec::bind_sources::project(&source, &place.dir, &self.relative_sources);
        project.inactive_services =
            inactive.iter().map(|it| spec::service_name(&name, it)).collect();
        specs.project = Some(Box::new(project));
        specs.alternatives.variables = other_values
            .into_iter()
            .map(|(key, values)| (spec::service_name(&name, &key), values))
            .collect();
        specs.alternatives.words = other_words
            .into_iter()
            .map(|((service, key), words)| ((spec::service_name(&name, &service), key), words))
            .collect();
        check::check_names(&name, &file, &mut self.problems);
        self.settle_kept(&mut specs, input, &place);
        let source = match purpose {
            Purpose::Record => self.stack_source(&file, &specs, input, &place),
            Purpose::Deploy | Purpose::Show => None,
        };
        let kept = std::mem::take(&mut self.record.kept);
        let (is_plain, is_merge_ambiguous) = (spec::is_plain(&file), self.merger.is_ambiguous);
        whole.then(|| {
            let locations = Locations::of(&name, &file, &self.sources);
            let document = match purpose {
                Purpose::Deploy | Purpose::Record => document::document(file, &name),
                Purpose::Show => document::shown(file, &name),
            };
            let stack = Stack { document, name, specs };
            MergedFile {
                stack,
                source,
                kept,
                locations,
                readable,
                lacks_project_name,
                is_plain,
                is_merge_ambiguous,
            }
        })
    }

    /// Whether the files use [`PROJECT_NAME`] while it is not set. Warns if it is not the stack's name.
    fn lacks_project_name(&mut self, stack: &str, file: &Node, place: &FileContext) -> bool {
        let lookups = place.lookups.borrow();
        let Some(values) = lookups.get(PROJECT_NAME).filter(|_| !stack.is_empty()) else {
            return false;
        };
        if let Some(value) = values.iter().flatten().find(|it| !it.is_empty() && *it != stack) {
            let message = format!("`{PROJECT_NAME}` is `{value}`, but the stack is `{stack}`");
            self.problems
                .warn(Span::start_of(file.span.source), "", message)
                .help("unset it to have the stack's name there, as with `docker compose -p`");
        }
        values.contains(&None)
    }

    /// The name of the stack: the caller's, else the file's.
    fn name(&mut self, input: &Input<'_>, file: &Node, purpose: Purpose) -> String {
        let own = file.located("name").filter(|_| input.stack.is_empty());
        let (name, span) = own.unwrap_or((&input.stack, file.span));
        let name = name.to_owned();
        let fine = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-');
        let starts = name.chars().next().is_some_and(|c| c.is_ascii_alphanumeric());
        if name.is_empty() && purpose == Purpose::Show {
            return name;
        }
        if name.is_empty() {
            self.problems
                .error(Span::start_of(SourceId(0)), "", "the stack has no name")
                .help("name it in the command, or by `name:` in the file");
        } else if !starts || !name.chars().all(fine) {
            self.problems
                .error(span, "name", format!("`{name}` cannot be the name of a stack"))
                .allowed("letters, digits, `_` and `-`, a letter or digit first");
        }
        name
    }

    /// The tree of one file with all that it includes and extends, in its one form.
    fn file(&mut self, name: &str, path: &str, bytes: &[u8], place: &FileContext) -> Option<Node> {
        self.files_read += 1;
        let mut tree = self.tree(name, bytes, place)?;
        self.open.push(path.to_owned());
        self.form(&mut tree, place);
        self.extend_services(&mut tree, path, place);
        let tree = self.with_included(tree, place);
        self.open.pop();
        Some(tree)
    }

    /// Text, tree and variables.
    fn tree(&mut self, name: &str, bytes: &[u8], place: &FileContext) -> Option<Node> {
        self.bytes_read = self.bytes_read.saturating_add(bytes.len());
        if self.files_read > MAX_FILES || self.bytes_read > MAX_BYTES {
            let span = Span::start_of(SourceId(0));
            self.problems
                .error(span, "", "the stack is too large")
                .allowed(format!("{MAX_FILES} files, {MAX_BYTES} bytes in all"));
            return None;
        }
        let text = decode(bytes).map_err(|error| self.undecodable(name, bytes, &error)).ok()?;
        let id = self.sources.add(name, text);
        let text = self.sources.get(id).map_or("", |source| source.text.as_str());
        let before = self.problems.len();
        let Reading { tree, lost } = parse::read(text, id, &mut self.problems);
        let Some(mut tree) = tree else {
            if self.problems.len() == before {
                let span = Span::start_of(id);
                // An override may be all comments. Empty input is that of a generator that failed.
                if self.files_read > 1 && name != "stdin" {
                    return Some(empty_map(span));
                }
                self.problems.error(span, "", "the file is empty").allowed("`services:` and more");
            }
            return None;
        };
        if tree.as_map().is_none() {
            let message = format!("the file is {}", tree.kind());
            self.problems.error(tree.span, "", message).allowed("a mapping: `services:` and more");
            return None;
        }
        self.record.note_file(name, id, &tree);
        let lookup = |name: &str| place.lookup(name);
        interpolate(&mut tree, &lookup, &self.sources, &mut self.problems);
        if !lost.is_empty() {
            self.check_partial(tree, &lost, place);
            return None;
        }
        Some(tree)
    }

    /// Reports the other problems of a file that has YAML syntax errors.
    fn check_partial(&mut self, mut tree: Node, lost: &[Range<usize>], place: &FileContext) {
        let before = self.problems.len();
        self.form(&mut tree, place);
        // One file may define what another uses.
        if self.alone && self.open.is_empty() {
            check::check(&tree, &self.sources, &mut self.problems);
        }
        let reported = self.problems.split_off(before);
        self.problems
            .extend(reported.into_iter().filter(|p| remains::applies_to_full_file(p, &tree, lost)));
    }

    fn undecodable(&mut self, name: &str, bytes: &[u8], error: &EncodingError) {
        let at = match error {
            EncodingError::NotUtf8 { at, .. } | EncodingError::Control { at, .. } => *at,
            EncodingError::TooLarge | EncodingError::NotUtf16 => 0,
        };
        let shown = String::from_utf8_lossy(&bytes[..bytes.len().min(64 * 1024)]).into_owned();
        let shown = shown.replace('\0', "␀");
        let id = self.sources.add(name, shown);
        let line = bytes.iter().take(at).filter(|&&b| b == b'\n').count();
        let start = self.sources.get(id).map_or(0, |s| s.line_start(line));
        let span = Span { source: id, start, end: start };
        self.problems.error(span, "", error.to_string());
    }

    /// One form, own variables and absolute paths.
    fn form(&mut self, tree: &mut Node, place: &FileContext) {
        let mut canon = Canon::new(&self.sources, &mut self.problems);
        let path = KeyPath::Root;
        for section in ["networks", "volumes", "secrets", "configs"] {
            if let Some(node) = tree.get_mut(section) {
                canon.external_names(node, &path.key(section));
            }
        }
        canon.node(tree, &FILE, &path);
        let home = place.lookup("HOME");
        self.relative_sources.extend(paths::relative_sources(tree, &self.sources));
        paths::resolve(tree, &place.dir, home.as_deref());
        if place.is_foreign {
            paths::resolve_builds(tree, &place.dir, home.as_deref());
        }
        mounts::settle(tree, self.reader, &mut self.problems);
        self.empty_variables.extend(env::fill_in(tree, &|name| place.lookup(name)));
    }

    fn dotenv(&mut self, file: &InputFile, environment: &Variables) -> Variables {
        let (id, text) = self.variables_text(&file.name, &file.bytes);
        let lookup = |name: &str| environment.get(name).cloned();
        let read = env_file::parse(&text, id, Form::Dotenv, &lookup, &mut self.problems);
        read.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }

    /// The text of a file of variables, in whatever encoding editors save such files.
    fn variables_text(&mut self, name: &str, bytes: &[u8]) -> (SourceId, String) {
        let (text, guessed_at) = decode_any(bytes);
        let id = self.sources.add(name, text.as_str());
        if let Some(at) = guessed_at {
            let (start, end) = (to_u32(at), to_u32(at + 1));
            let span = Span { source: id, start, end };
            self.problems
                .warn(span, "", format!("`{name}` is not UTF-8 and is read as Windows-1252"))
                .help("save it as UTF-8 if a letter is wrong");
        }
        (id, text)
    }

    /// A file that another one names at `span`.
    fn named_file(&mut self, name: &str, span: Span, path: &KeyPath<'_>) -> Option<Vec<u8>> {
        let read = self.reader.read(name).inspect_err(|error| {
            let help = match error {
                ReadError::NotFound => format!("paths start at `{}`", parent(name)),
                ReadError::Other(_) => "it must be a file that can be read".to_owned(),
            };
            self.problems.error(span, path, format!("`{name}` cannot be read: {error}")).help(help);
        });
        read.ok()
    }
}

/// An empty mapping at `span`.
fn empty_map(span: Span) -> Node {
    Node::new(Value::Map(Map::new()), span)
}
