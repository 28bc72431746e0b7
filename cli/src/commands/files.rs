//! Loads a stack from Compose files or standard input, printing their problems.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal as _, Read as _};
use std::path::{Path, PathBuf};

use compose::{
    Colour, FileReader, Input, InputFile, Loaded, Normalised, Problems, ReadError, Severity,
};
use model::spec::StackSource;

use super::common::read_argument;
use crate::UsageError;
use crate::output::counted;

/// Which files make a stack.
#[derive(Debug, Default, clap::Args)]
pub struct ComposeFiles {
    /// Compose file, or `-` for standard input; repeat to merge files [default: COMPOSE_FILE, or
    /// compose.yml or docker-compose.yml with its override file]
    #[arg(
        short = 'c',
        short_alias = 'f',
        long = "compose-file",
        alias = "file",
        value_name = "FILE"
    )]
    compose_file: Vec<String>,
    /// Base directory for relative paths [default: the first file's directory]
    #[arg(long, value_name = "DIR")]
    project_directory: Option<PathBuf>,
    /// Enable a profile; `*` enables all
    #[arg(long, value_name = "PROFILE")]
    profile: Vec<String>,
    /// Read variables from this file instead of `.env`; later files override earlier ones
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Also print the notes about the files that need no action
    #[arg(long)]
    verbose: bool,
}

/// The files are invalid. The problems have been printed.
#[derive(Debug, thiserror::Error)]
#[error("nothing was changed")]
pub struct InvalidFiles;

/// The default names of the file and of its override, in the order in which Compose looks for them.
const DEFAULTS: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
const OVERRIDES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";

/// The maximum size of a referenced file in bytes; above the limit for secrets.
const MAX_FILE: u64 = 4 << 20;

impl ComposeFiles {
    /// Reads all inputs of a stack. An empty `stack` stands for `COMPOSE_PROJECT_NAME`.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn input(&self, stack: &str) -> anyhow::Result<Input<'static>> {
        let cwd = std::env::current_dir()?;
        let mut input = self.without_files()?;
        let named = self.names(&cwd, &input)?;
        let project_dir = self.project_directory(&cwd, &named)?;
        // `COMPOSE_FILE` has led elsewhere, after Compose has read the `.env` here.
        if self.compose_file.is_empty()
            && self.project_directory.is_none()
            && project_dir != cwd
            && input.reads_dotenv()
            && Path::new(".env").is_file()
        {
            input.outer_env_files = read_env_files([Path::new(".env")])?;
        }
        input.project_dir = project_dir.display().to_string();
        for name in &named {
            // One byte past the limit, so that the parser reports it.
            let bytes = read_argument(
                name,
                model::encoding::MAX_FILE_SIZE as u64 + 1,
                "another file: -c FILE",
            )?;
            // Names are shown as typed if they also resolve from the project directory.
            let path = cwd.join(name);
            let name = match path.strip_prefix(&project_dir) {
                _ if name == "-" => "stdin".to_owned(),
                Ok(below) => below.display().to_string(),
                Err(_) => std::path::absolute(&path)?.display().to_string(),
            };
            input.files.push(InputFile { name, bytes });
        }
        input.stack = match stack {
            "" => input.variables().remove(PROJECT_NAME).unwrap_or_default(),
            given => given.to_owned(),
        };
        Ok(input)
    }

    /// The arguments of `--env-file`, as another checkout of the project would find them.
    pub(super) fn variable_files(&self, project_dir: &Path) -> std::io::Result<Vec<String>> {
        self.env_file.iter().map(|it| Ok(shown(&std::path::absolute(it)?, project_dir))).collect()
    }

    /// For commands that need their standard input themselves.
    fn input_from_disk(&self, stack: &str) -> Option<Input<'static>> {
        let names = self.names(&std::env::current_dir().ok()?, &self.without_files().ok()?).ok()?;
        names.iter().all(|it| it != "-").then(|| self.input(stack).ok())?
    }

    /// The variables in the directory where the Compose files are searched.
    fn without_files(&self) -> anyhow::Result<Input<'static>> {
        let dir = std::path::absolute(self.project_directory.as_deref().unwrap_or(Path::new(".")))?;
        let listed = std::env::var(compose::variables::ENV_FILES).unwrap_or_default();
        let listed = listed.split(',').filter(|it| !it.is_empty() && self.env_file.is_empty());
        Ok(Input {
            files: Vec::new(),
            project_dir: dir.display().to_string(),
            environment: environment(),
            env_files: read_env_files(self.env_file.iter().map(PathBuf::as_path))?,
            outer_env_files: read_env_files(listed.map(Path::new))?,
            reader: &DiskReader,
            stack: String::new(),
            profiles: self.profile.clone(),
        })
    }

    /// The Compose files: the named ones, those of `COMPOSE_FILE`, or the first that has a default
    /// name.
    fn names(&self, cwd: &Path, input: &Input<'_>) -> anyhow::Result<Vec<String>> {
        if !self.compose_file.is_empty() {
            return Ok(self.compose_file.clone());
        }
        let dir = self.project_directory.as_deref().map_or(cwd.to_owned(), |dir| cwd.join(dir));
        let set = compose::variables::compose_files(&input.variables());
        if !set.is_empty() {
            return Ok(set.iter().map(|name| shown(&dir.join(name), cwd)).collect());
        }
        let found = default_files(|name| dir.join(name).is_file());
        if !found.is_empty() {
            return Ok(found.iter().map(|name| shown(&dir.join(name), cwd)).collect());
        }
        let searched = DEFAULTS.join(", ");
        let dir = dir.display();
        let text =
            format!("no Compose file in {dir}: looked for {searched} (another file: -c FILE)");
        Err(UsageError(text).into())
    }

    /// The input's files that were found by their names, and that releases before 0.3.0 passed over.
    pub(super) fn newly_found(&self, input: &Input<'_>) -> Vec<&'static str> {
        if !self.compose_file.is_empty() || input.variables().contains_key("COMPOSE_FILE") {
            return Vec::new();
        }
        newly_found(|name| Path::new(&input.project_dir).join(name).is_file())
    }

    fn project_directory(&self, cwd: &Path, named: &[String]) -> anyhow::Result<PathBuf> {
        let directory = match (&self.project_directory, named.first()) {
            (Some(directory), _) => cwd.join(directory),
            (None, Some(file)) if file != "-" => {
                cwd.join(Path::new(file).parent().unwrap_or(Path::new("")))
            }
            (None, _) => cwd.to_owned(),
        };
        // Without `.` and `..`, and symbolic links as they are: paths are shown as they were typed.
        anyhow::ensure!(
            directory.is_dir(),
            UsageError(format!("the project's directory {} does not exist", directory.display()))
        );
        Ok(PathBuf::from(compose::path::absolute("/", &directory.display().to_string())))
    }

    /// Loads a stack from its inputs, printing the problems.
    ///
    /// # Errors
    /// [`InvalidFiles`] when the files are invalid.
    pub fn load(&self, input: &Input<'_>) -> anyhow::Result<Loaded> {
        let loaded = compose::load_recorded(input, None).map_err(|it| self.refuse(&it))?;
        self.print_problems(&loaded.warnings);
        Ok(loaded)
    }

    /// The normalised files, even if they cannot be deployed, and whether they can.
    ///
    /// # Errors
    /// [`InvalidFiles`] when the files cannot be parsed.
    pub fn normalise(&self, input: &Input<'_>) -> anyhow::Result<Normalised> {
        let shown = compose::normalise(input).map_err(|it| self.refuse(&it))?;
        self.print_problems(&shown.problems);
        Ok(shown)
    }

    fn refuse(&self, problems: &Problems) -> InvalidFiles {
        self.print_problems(problems);
        InvalidFiles
    }

    /// Prints problems, the errors last, where they are read first.
    fn print_problems(&self, all: &Problems) {
        let mut problems = all.clone();
        problems.list.retain(|problem| self.verbose || problem.needs_action());
        let hidden = all.list.len() - problems.list.len();
        if hidden > 0 {
            eprintln!("no action is needed for {} (show with --verbose)", counted(hidden, "note"));
        }
        let colour = if std::io::stderr().is_terminal() { Colour::Always } else { Colour::Never };
        std::eprint!("{}", problems.render(colour));
        let count = |severity| problems.list.iter().filter(|p| p.severity == severity).count();
        let errors = count(Severity::Error);
        if errors > 0 {
            let warnings = counted(count(Severity::Warning), "warning");
            eprintln!("{}, {warnings}: nothing was changed", counted(errors, "error"));
        }
    }
}

fn read_env_files<'a>(paths: impl IntoIterator<Item = &'a Path>) -> anyhow::Result<Vec<InputFile>> {
    let read = |path: &Path| {
        let name = path.display().to_string();
        let bytes = DiskReader.read(&name).map_err(|e| UsageError(format!("{name}: {e}")))?;
        Ok(InputFile { name, bytes })
    };
    paths.into_iter().map(read).collect()
}

/// The first default file that exists, and the first override.
fn default_files(exists: impl Fn(&str) -> bool) -> Vec<&'static str> {
    let [file, over] = [DEFAULTS, OVERRIDES].map(|all| all.into_iter().find(|it| exists(it)));
    file.into_iter().chain(file.and(over)).collect()
}

/// Earlier releases preferred `compose.yml`, and read only the override with the file's own name.
fn newly_found(exists: impl Fn(&str) -> bool) -> Vec<&'static str> {
    let Some(file) = ["compose.yml"].into_iter().chain(DEFAULTS).find(|it| exists(it)) else {
        return Vec::new();
    };
    let over = file.replace('.', ".override.");
    default_files(exists).into_iter().filter(|it| *it != file && *it != over).collect()
}

fn environment() -> BTreeMap<String, String> {
    std::env::vars_os()
        .filter_map(|(k, v)| Some((k.into_string().ok()?, v.into_string().ok()?)))
        .collect()
}

/// The project of the working directory, or of the nearest one above that has a Compose file.
#[derive(Default)]
pub(super) struct Project {
    /// The stack that `deploy` would make of it, unless it is given a name.
    pub(super) name: Option<String>,
    pub(super) directory: String,
    /// As its files call them.
    pub(super) services: BTreeSet<String>,
}

/// # Errors
/// When a file of `COMPOSE_ENV_FILES` cannot be read.
pub(super) fn project_here() -> anyhow::Result<Option<Project>> {
    let here = ComposeFiles::default();
    let above = || {
        let cwd = std::env::current_dir().ok()?;
        let dir = cwd.ancestors().find(|dir| DEFAULTS.iter().any(|it| dir.join(it).is_file()))?;
        let project_directory = Some(dir.to_owned());
        ComposeFiles { project_directory, ..ComposeFiles::default() }.input_from_disk("")
    };
    let input = here.input_from_disk("").or_else(above).map_or_else(|| here.without_files(), Ok)?;
    let name = project_name(&input);
    let exists = name.is_some() || !input.files.is_empty();
    let services = service_names(&input);
    Ok(exists.then_some(Project { name, directory: input.project_dir, services }))
}

/// With those of inactive profiles, and also if a fresh clone lacks a variable or a file.
fn service_names(input: &Input<'_>) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for tree in input.files.iter().filter_map(parsed) {
        names.extend(tree.entries("services").map(|(name, _)| name.as_str().to_owned()));
    }
    if let Some(Ok(read)) = (!input.files.is_empty()).then(|| compose::normalise(input)) {
        let all = read.document.to_json();
        names.extend(all["services"].as_object().into_iter().flat_map(|it| it.keys().cloned()));
    }
    names
}

fn parsed(file: &InputFile) -> Option<compose::yaml::Node> {
    let text = model::encoding::decode_any(&file.bytes).0;
    compose::yaml::parse::read(&text, compose::source::SourceId(0), &mut Vec::new()).tree
}

/// The stack's name unless the command gives one.
pub(super) fn project_name(input: &Input<'_>) -> Option<String> {
    let input = Input { stack: String::new(), ..input.clone() };
    let name = input.variables().remove(PROJECT_NAME).filter(|it| !it.is_empty()).or_else(|| {
        match (!input.files.is_empty()).then(|| compose::normalise(&input))? {
            Ok(read) => read.document.to_json()["name"].as_str().map(str::to_owned),
            // A fresh clone may lack a variable or a file, and is the same project.
            Err(_) => {
                input.files.iter().rev().find_map(|it| parsed(it)?.str("name").map(str::to_owned))
            }
        }
    });
    name.filter(|it| !it.is_empty())
}

/// The project that was deployed from `source`, if the working directory belongs to it. It has its
/// default files if those begin with the ones that were named.
pub(super) fn deployed_here(source: &StackSource, stack: &str) -> Option<Input<'static>> {
    let directory = Path::new(&source.directory);
    let named = Vec::from_iter(source.files.iter().filter(|it| !it.included).map(|it| &*it.name));
    let in_directory = |dir: &Path| ComposeFiles {
        env_file: source.variable_files.iter().map(|it| dir.join(it)).collect(),
        ..ComposeFiles::default()
    };
    let cwd = std::env::current_dir().ok()?;
    let named_here = project_here().ok()?.filter(|it| it.name.as_deref() == Some(stack));
    let begins = |input: &Input<'_>| {
        input.files.iter().map(|it| &*it.name).take(named.len()).eq(named.iter().copied())
    };
    let here = in_directory(Path::new(".")).input_from_disk(stack);
    let here = here.filter(|it| named_here.is_some() || Path::new(&it.project_dir) == directory);
    if here.as_ref().is_some_and(begins) {
        return here;
    }
    let dir = if cwd.starts_with(directory) {
        directory
    } else {
        Path::new(&named_here.as_ref()?.directory)
    };
    let mut files = ComposeFiles { project_directory: Some(dir.to_owned()), ..in_directory(dir) };
    files.input_from_disk(stack).filter(begins).or_else(|| {
        files.compose_file = named.iter().map(|it| dir.join(it).display().to_string()).collect();
        files.input_from_disk(stack)
    })
}

fn shown(path: &Path, cwd: &Path) -> String {
    path.strip_prefix(cwd).unwrap_or(path).display().to_string()
}

/// Windows' drives below WSL, and other foreign file systems, let everybody write everywhere.
#[cfg(target_os = "linux")]
fn has_modes(path: &str) -> bool {
    // 9p, FAT, exFAT, NTFS, FUSE, VirtualBox and the two of SMB.
    const FOREIGN: [u32; 8] = [
        0x0102_1997,
        0x4d44,
        0x2011_bab0,
        0x7366_746e,
        0x6573_5546,
        0x786f_4256,
        0xff53_4d42,
        0xfe53_4d42,
    ];
    let found = nix::sys::statfs::statfs(path).ok();
    found
        .and_then(|it| u32::try_from(it.filesystem_type().0).ok())
        .is_some_and(|it| !FOREIGN.contains(&it))
}

/// Elsewhere the directory above is the only hint.
#[cfg(unix)]
#[cfg(not(target_os = "linux"))]
fn has_modes(path: &str) -> bool {
    let parent = Path::new(path).parent().and_then(|it| it.metadata().ok());
    parent.is_some_and(|it| std::os::unix::fs::MetadataExt::mode(&it) & 0o002 == 0)
}

/// Reads local files.
struct DiskReader;

impl FileReader for DiskReader {
    fn read(&self, path: &str) -> Result<Vec<u8>, ReadError> {
        let other = |e: std::io::Error| match e.kind() {
            std::io::ErrorKind::NotFound => ReadError::NotFound,
            _ => ReadError::Other(e.to_string()),
        };
        // Opening a pipe that nobody writes to would wait forever.
        if !std::fs::metadata(path).map_err(other)?.is_file() {
            return Err(ReadError::Other("it is not a file".to_owned()));
        }
        let file = std::fs::File::open(path).map_err(other)?;
        let mut bytes = Vec::new();
        file.take(MAX_FILE + 1).read_to_end(&mut bytes).map_err(other)?;
        if bytes.len() as u64 > MAX_FILE {
            return Err(ReadError::Other(format!("larger than {MAX_FILE} bytes")));
        }
        Ok(bytes)
    }

    fn is_file(&self, path: &str) -> bool {
        std::fs::metadata(path).is_ok_and(|found| !found.is_dir())
    }

    fn has_content(&self, path: &str) -> bool {
        super::copies::has_content(path)
    }

    #[cfg(unix)]
    fn inode(&self, path: &str) -> Option<u64> {
        std::fs::metadata(path).ok().as_ref().map(std::os::unix::fs::MetadataExt::ino)
    }

    #[cfg(unix)]
    fn ownership(&self, path: &str) -> Option<([u32; 2], u32)> {
        use std::os::unix::fs::MetadataExt as _;
        let found = std::fs::metadata(path).ok()?;
        // Elsewhere the engine runs in a VM, which shows containers other owners.
        let owner = if cfg!(target_os = "linux") { [found.uid(), found.gid()] } else { [0, 0] };
        (found.mode() & 0o777 != 0o777 || has_modes(path)).then(|| (owner, found.mode()))
    }

    fn archive(&self, path: &str) -> Result<model::archive::Archive, ReadError> {
        super::copies::archive(path)
    }
}

#[cfg(test)]
mod tests {
    use super::{default_files, newly_found};

    #[test]
    fn files_are_found_as_by_compose() {
        const OVER: &str = "compose.override.yml";
        for (there, read, new) in [
            (&["compose.yml", OVER][..], &["compose.yml", OVER][..], &[][..]),
            (&[OVER], &[], &[]),
            (&["docker-compose.yaml", OVER], &["docker-compose.yaml", OVER], &[OVER]),
            (&["compose.yml", "compose.yaml"], &["compose.yaml"], &["compose.yaml"]),
        ] {
            let exists = |name: &str| there.contains(&name);
            assert_eq!((&*default_files(exists), &*newly_found(exists)), (read, new));
        }
    }
}
