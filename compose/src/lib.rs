//! Parses and validates Compose files into a [`Stack`].
//!
//! # Use
//! ```
//! use compose::{Input, InputFile, MemoryReader, load};
//!
//! let reader = MemoryReader::default();
//! let loaded = load(&Input {
//!     files: vec![InputFile {
//!         name: "stack.yml".into(),
//!         bytes: b"services: {web: {image: nginx, ports: ['80:80']}}".to_vec(),
//!     }],
//!     project_dir: "/project".into(),
//!     environment: Default::default(),
//!     reader: &reader,
//!     stack: "demo".into(),
//!     profiles: vec![],
//!     env_files: Vec::new(),
//!     outer_env_files: Vec::new(),
//! })
//! .expect("a stack");
//! assert_eq!(loaded.stack.specs.services[0].name, "demo_web");
//! ```
//!
//! - [`load`]: everything; [`Loaded`] has the [`Stack`] and the warnings, [`Problems`] all errors.
//! - `stack.specs`: the requests to send, in this order: networks, secrets, configs, services.
//! - [`normalise`]: only read and merge, for `config`: deployment errors are reported but not fatal.
//! - `stack.document`: the normalised file, [`Document::to_yaml`], [`Document::to_json`].
//! - [`wire::specs_json`]: `{networks, secrets, configs, services}` as the docker CLI writes them.
//! - [`diff::diff`]: what a deploy would change, and whether tasks are replaced.
//! - [`docker_run::convert`]: the words of a `docker run` line to a Compose file.
//! - [`Problems::render`] for people, [`Problems::lines`] for machines.
//!
//! Pure: no files, clock or environment but those of the [`Input`]. Read `load` for the order of
//! the passes, `schema` for the allowed keys, `spec` for the conversion to specs.

pub mod canon;
pub mod check;
pub mod diff;
pub mod docker_run;
pub mod document;
pub mod env_file;
pub mod input;
pub mod interpolate;
mod invisible;
mod load;
pub mod locations;
mod merge;
pub mod nearest;
pub mod path;
pub mod pin;
pub mod problem;
pub mod quantity;
pub mod schema;
pub mod source;
pub mod spec;
pub mod variables;
pub mod wire;
pub mod yaml;

pub use document::Document;
pub use input::{Deployed, FileReader, Input, InputFile, MemoryReader, ReadError};
pub use load::{load, load_recorded, normalise};
pub use locations::Locations;
pub use problem::render::{self, Colour};
pub use problem::{Problem, Problems, Severity};
pub use spec::Specs;

/// The name of the generated override file that replaces builds with their images.
pub const BUILD_OVERRIDE: &str = "--build";

/// A stack that can be sent.
#[derive(Clone, Debug)]
pub struct Stack {
    pub name: String,
    pub specs: Specs,
    pub document: Document,
}

/// The result of [`load`].
#[derive(Clone, Debug)]
pub struct Loaded {
    pub stack: Stack,
    /// Warnings and notes, in the order of the text.
    pub warnings: Problems,
    /// Only from [`load_recorded`], and not if a file holds the value of a secret.
    pub source: Option<model::spec::StackSource>,
    /// What has no content in the specs, because the deployed one stays.
    pub kept: model::spec::KeptContent,
    pub locations: Locations,
}

/// The result of [`normalise`].
#[derive(Clone, Debug)]
pub struct Normalised {
    pub document: Document,
    /// All problems; the errors among them would make [`load`] fail.
    pub problems: Problems,
}

impl From<Specs> for model::api::StackRequest {
    fn from(specs: Specs) -> Self {
        let Specs { networks, secrets, configs, services, bind_sources, project, .. } = specs;
        Self { networks, secrets, configs, services, bind_sources, project, ..Self::default() }
    }
}
