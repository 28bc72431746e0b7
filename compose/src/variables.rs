//! The variables of a project: which files they come from, and which value wins.

use std::collections::BTreeMap;

use crate::env_file::{Form, parse};
use crate::input::{Input, InputFile};
use crate::path::absolute;
use crate::source::SourceId;

/// Values by name.
pub type Variables = BTreeMap<String, String>;

/// Reads one file, which may use the given variables.
pub(crate) type Parser<'a> = &'a mut dyn FnMut(&InputFile, &Variables) -> Variables;

/// The variable that lists, with commas, the files to read instead of `.env`.
pub const ENV_FILES: &str = "COMPOSE_ENV_FILES";
const DISABLE: &str = "COMPOSE_DISABLE_ENV_FILE";

impl Input<'_> {
    /// The variables that the files see. Errors are reported when the stack is loaded.
    #[must_use]
    pub fn variables(&self) -> Variables {
        self.variables_by(&mut |file, known| {
            let text = model::encoding::decode_any(&file.bytes).0;
            let lookup = |name: &str| known.get(name).cloned();
            let read = parse(&text, SourceId(0), Form::Dotenv, &lookup, &mut Vec::new());
            read.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
        })
    }

    pub(crate) fn variables_by(&self, parser: Parser<'_>) -> Variables {
        if !self.env_files.is_empty() {
            return layered(&self.env_files, &self.environment, parser);
        }
        let outer = layered(&self.outer_env_files, &self.environment, parser);
        let own =
            self.reads_dotenv().then(|| self.reader.read(&absolute(&self.project_dir, ".env")));
        let own =
            own.and_then(Result::ok).map(|bytes| InputFile { name: ".env".to_owned(), bytes });
        layered(own.as_slice(), &outer, parser)
    }

    /// Whether `.env` is read, and not replaced by other files or switched off.
    #[must_use]
    pub fn reads_dotenv(&self) -> bool {
        let value =
            |name| self.environment.get(name).map_or("", String::as_str).to_ascii_lowercase();
        self.env_files.is_empty()
            && value(ENV_FILES).is_empty()
            && !["1", "t", "true"].contains(&&*value(DISABLE))
    }

    /// As releases before 0.3.0 read it, with only the project's `.env`. `None` if that is the same.
    #[must_use]
    pub fn with_own_dotenv(&self) -> Option<Self> {
        let mut own = Input { outer_env_files: Vec::new(), ..self.clone() };
        own.environment.retain(|name, _| name != ENV_FILES && name != DISABLE);
        (own.variables() != self.variables()).then_some(own)
    }
}

/// Each file may use and override the variables of earlier ones. `environment` overrides all.
pub(crate) fn layered(
    files: &[InputFile],
    environment: &Variables,
    parser: Parser<'_>,
) -> Variables {
    let mut all = environment.clone();
    for file in files {
        let read = parser(file, &all);
        all.extend(read.into_iter().filter(|(name, _)| !environment.contains_key(name)));
    }
    all
}

/// The Compose files that `COMPOSE_FILE` names.
#[must_use]
pub fn compose_files(all: &Variables) -> Vec<String> {
    let separator = all.get("COMPOSE_PATH_SEPARATOR").filter(|text| !text.is_empty());
    let separator = separator.map_or(if cfg!(windows) { ";" } else { ":" }, String::as_str);
    let named = all.get("COMPOSE_FILE").map_or("", String::as_str);
    named.split(separator).filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compose_files_are_split_at_the_separator() {
        let mut all = Variables::new();
        assert_eq!(compose_files(&all), [""; 0]);
        all.insert("COMPOSE_FILE".to_owned(), "a.yml:b.yml,c.yml".to_owned());
        assert_eq!(compose_files(&all), ["a.yml", "b.yml,c.yml"]);
        all.insert("COMPOSE_PATH_SEPARATOR".to_owned(), ",".to_owned());
        assert_eq!(compose_files(&all), ["a.yml:b.yml", "c.yml"]);
    }
}
