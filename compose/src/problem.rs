//! Diagnostics for a file: a single problem, and a collection of them.

pub mod render;

use std::fmt;

use crate::invisible;
use crate::source::{Location, Sources, Span};

/// How bad it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The stack cannot be built.
    Error,
    /// The stack can be built, but probably not as intended.
    Warning,
    /// Something the user may want to know, such as a key that means nothing to an orchestrator.
    /// Only a note with a hint [needs action](Problem::needs_action).
    Note,
}

impl Severity {
    /// `error`, `warning` or `note`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Severity::Error => "error",
            Severity::Warning => "warning",
            Severity::Note => "note",
        }
    }
}

/// What a problem says is absent. It may be in a part of the file that could not be parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Missing {
    /// A key or its value.
    Value,
    /// An entry of this top-level section.
    Definition(&'static str),
}

/// One diagnostic about a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub severity: Severity,
    pub span: Span,
    /// The same, as people count. Filled in by [`Problems::new`].
    pub location: Option<Location>,
    /// The key's path, such as `services.web.ports[0]`; empty for a whole file.
    pub path: String,
    /// The fact: what was found.
    pub message: String,
    /// The accepted values.
    pub allowed: Option<String>,
    /// A hint: a close match, or a suggested replacement.
    pub help: Option<String>,
    /// A second place that explains the first, with a few words.
    pub related: Option<(Span, String)>,
    /// Where that is. Filled in by [`Problems::new`].
    pub related_location: Option<Location>,
    pub(crate) missing: Option<Missing>,
    /// The name in the message. Warnings that differ only in it are shown as one.
    pub(crate) subject: Option<String>,
}

/// Collects problems. Each method returns the new one, so that details can be added.
pub(crate) trait Report {
    fn add(&mut self, problem: Problem) -> &mut Problem;

    fn error(&mut self, span: Span, path: impl ToString, text: impl ToString) -> &mut Problem {
        self.add(Problem::new(Severity::Error, span, path.to_string(), text.to_string()))
    }

    fn warn(&mut self, span: Span, path: impl ToString, text: impl ToString) -> &mut Problem {
        self.add(Problem::new(Severity::Warning, span, path.to_string(), text.to_string()))
    }

    fn note(&mut self, span: Span, path: impl ToString, text: impl ToString) -> &mut Problem {
        self.add(Problem::new(Severity::Note, span, path.to_string(), text.to_string()))
    }
}

impl Report for Vec<Problem> {
    fn add(&mut self, problem: Problem) -> &mut Problem {
        self.push_mut(problem)
    }
}

impl Problem {
    pub(crate) fn new(severity: Severity, span: Span, path: String, message: String) -> Problem {
        Problem {
            severity,
            span,
            location: None,
            path,
            message,
            allowed: None,
            help: None,
            related: None,
            related_location: None,
            missing: None,
            subject: None,
        }
    }

    /// Adds the accepted values.
    pub(crate) fn allowed(&mut self, allowed: impl Into<String>) -> &mut Problem {
        self.allowed = Some(allowed.into());
        self
    }

    /// Marks it as the report of an absence.
    pub(crate) fn missing(&mut self, missing: Missing) -> &mut Problem {
        self.missing = Some(missing);
        self
    }

    /// Marks the name that the message has in backticks.
    pub(crate) fn about(&mut self, subject: &str) -> &mut Problem {
        self.subject = Some(subject.to_owned());
        self
    }

    /// Adds a hint.
    pub(crate) fn help(&mut self, help: impl Into<String>) -> &mut Problem {
        self.maybe_help(Some(help.into()))
    }

    /// Adds an optional hint.
    pub(crate) fn maybe_help(&mut self, help: Option<String>) -> &mut Problem {
        self.help = help;
        self
    }

    /// Adds a second place, if there is one.
    pub(crate) fn related(&mut self, span: impl Into<Option<Span>>, words: &str) -> &mut Problem {
        self.related = span.into().map(|span| (span, words.to_owned()));
        self
    }

    /// Whether the user may have to do something. The others are shown only on request.
    #[must_use]
    pub fn needs_action(&self) -> bool {
        self.severity != Severity::Note || self.help.is_some()
    }

    /// `file:line:column: error: path: message; allowed: …; help`, on one line.
    #[must_use]
    pub fn line(&self) -> String {
        let mut out = String::from_iter(self.location.iter().map(|place| format!("{place}: ")));
        out += &format!("{}: {}", self.severity.name(), self.title());
        out.extend(self.allowed.iter().map(|allowed| format!("; allowed: {allowed}")));
        out.extend(self.help.iter().map(|help| format!("; {help}")));
        if let (Some(place), Some((_, words))) = (&self.related_location, &self.related) {
            out += &format!("; {place}: {words}");
        }
        out
    }

    fn title(&self) -> String {
        let Problem { path, message, .. } = self;
        if path.is_empty() { message.clone() } else { format!("{path}: {message}") }
    }
}

/// All problems in source order, with their sources.
#[derive(Clone, Debug, Default)]
pub struct Problems {
    pub list: Vec<Problem>,
    pub sources: Sources,
}

impl Problems {
    /// Sorts by position, removes duplicates, fills in the locations.
    #[must_use]
    pub fn new(mut list: Vec<Problem>, sources: Sources) -> Problems {
        list.sort_by_key(|it| (it.span.source, it.span.start, it.severity));
        list.dedup_by(|a, b| a.span == b.span && a.message == b.message && a.help == b.help);
        for problem in &mut list {
            let span = problem.span;
            if problem.severity == Severity::Error {
                problem.help = invisible::explanation(&sources, span).or(problem.help.take());
            }
            problem.location = Some(sources.locate(span));
            problem.related_location =
                problem.related.as_ref().map(|(span, _)| sources.locate(*span));
        }
        Problems { list, sources }
    }

    /// True if there are no problems.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// True when at least one problem is an error.
    #[must_use]
    pub fn has_errors(&self) -> bool {
        self.list.iter().any(|p| p.severity == Severity::Error)
    }

    /// One line for each problem.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        self.list.iter().map(Problem::line).collect()
    }

    /// The full report with source lines, coloured according to `colour`.
    #[must_use]
    pub fn render(&self, colour: render::Colour) -> String {
        render::render(self, colour)
    }
}

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.render(render::Colour::Never))
    }
}

impl std::error::Error for Problems {}
