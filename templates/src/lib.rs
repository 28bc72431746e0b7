//! Secrets and configs that are templates (`--template-driver golang`): Go's `text/template` with
//! the variables and functions that Docker gives it.
//!
//! Managers check a template when it is created, agents expand it for each task. Both are bounded,
//! in time and in memory: a template is untrusted code.

mod blocks;
mod functions;
mod steps;

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;

use gotmpl::parse::{ListNode, Parser};
use gotmpl::{MissingKey, Template, TemplateError, Value};

use functions::Evaluation;

/// The tree of the text itself, beside those that it defines. No `define` can have a line break in its name
/// by accident.
const MAIN: &str = "main\n";

/// The task data available to a template.
#[derive(Clone, Default)]
pub struct TaskContext {
    pub service_id: String,
    pub service_name: String,
    pub service_labels: BTreeMap<String, String>,
    pub node_id: String,
    pub node_hostname: String,
    pub node_os: String,
    pub node_architecture: String,
    pub task_id: String,
    pub task_name: String,
    /// A number; of a global service, the node's id.
    pub task_slot: String,
    /// `NAME=value`.
    pub env: Vec<String>,
    /// Content by the name of the file in the container, as the service's spec has it.
    pub secrets: BTreeMap<String, Vec<u8>>,
    pub configs: BTreeMap<String, Vec<u8>>,
}

/// A template error and its location.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("the template is not text in UTF-8")]
    NotText,
    #[error("line {line} of the template: {message}")]
    Wrong { line: usize, message: String },
    #[error("the template expands to more than {limit} bytes")]
    TooLarge { limit: usize },
}

/// Whether the text can be read as a template.
///
/// # Errors
/// The first thing that is wrong, with its line.
pub fn check(template: &[u8]) -> Result<(), Error> {
    parsed(template, &Arc::new(Evaluation::of(&TaskContext::default()))).map(|_| ())
}

/// Expands a template for a task, to at most `limit` bytes.
///
/// # Errors
/// See [`Error`]. It never contains a secret value.
pub fn expand(template: &[u8], task: &TaskContext, limit: usize) -> Result<Vec<u8>, Error> {
    let run = Arc::new(Evaluation::of(task));
    let parsed = parsed(template, &run)?;
    let mut out = Limited { text: String::new(), limit };
    match parsed.execute_template_fmt(&mut out, MAIN, &words(task)) {
        Ok(()) => Ok(out.text.into_bytes()),
        Err(TemplateError::Write) => Err(Error::TooLarge { limit }),
        Err(error) => Err(Error::Wrong { line: run.line(), message: run.describe(&error) }),
    }
}

fn parsed(template: &[u8], run: &Arc<Evaluation>) -> Result<Template, Error> {
    let text = std::str::from_utf8(template).map_err(|_| Error::NotText)?;
    let mut parsed = functions::add(Template::new(""), run)
        .missing_key(MissingKey::Error)
        .max_range_iters(functions::MAX_STEPS.into())
        .parse(text)
        .map_err(|error| unreadable(&error))?;
    blocks::check(text)?;
    let (main, _) = Parser::new(text, "{{", "}}")
        .and_then(Parser::parse)
        .map_err(|error| unreadable(&error))?;
    let defined: Vec<String> = parsed.templates().into_iter().map(str::to_owned).collect();
    let mut trees: Vec<(String, ListNode)> = defined
        .into_iter()
        .filter_map(|name| parsed.lookup(&name).cloned().map(|tree| (name, tree)))
        .collect();
    trees.push((MAIN.to_owned(), main));
    for (name, mut tree) in trees {
        steps::count(&mut tree)?;
        parsed = parsed.add_parse_tree(&name, tree);
    }
    Ok(parsed)
}

fn unreadable(error: &TemplateError) -> Error {
    match error {
        TemplateError::Parse { line, message, .. } | TemplateError::Lex { line, message, .. } => {
            Error::Wrong { line: *line, message: message.clone() }
        }
        other => Error::Wrong { line: 1, message: other.to_string() },
    }
}

/// `.Service`, `.Node` and `.Task`.
fn words(task: &TaskContext) -> Value {
    let text = |text: &str| Value::String(text.into());
    let map = |entries: &[(&str, Value)]| {
        let entries = entries.iter().map(|(key, value)| (Arc::from(*key), value.clone()));
        Value::Map(Arc::new(entries.collect()))
    };
    let labels = task.service_labels.iter().map(|(k, v)| (Arc::from(k.as_str()), text(v)));
    let service = map(&[
        ("ID", text(&task.service_id)),
        ("Name", text(&task.service_name)),
        ("Labels", Value::Map(Arc::new(labels.collect()))),
    ]);
    let platform =
        map(&[("Architecture", text(&task.node_architecture)), ("OS", text(&task.node_os))]);
    let node = map(&[
        ("ID", text(&task.node_id)),
        ("Hostname", text(&task.node_hostname)),
        ("Platform", platform),
    ]);
    let task = map(&[
        ("ID", text(&task.task_id)),
        ("Name", text(&task.task_name)),
        ("Slot", text(&task.task_slot)),
    ]);
    map(&[("Service", service), ("Node", node), ("Task", task)])
}

/// A writer with a size limit.
struct Limited {
    text: String,
    limit: usize,
}

impl Write for Limited {
    fn write_str(&mut self, more: &str) -> std::fmt::Result {
        if self.text.len() + more.len() > self.limit {
            return Err(std::fmt::Error);
        }
        self.text.push_str(more);
        Ok(())
    }
}
