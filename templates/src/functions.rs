//! The functions of templates: Docker's own, and those of Go that produce strings, each within bounds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};

use gotmpl::{Template, TemplateError, Value};

use crate::TaskContext;

/// Actions that one expansion may take.
pub(crate) const MAX_STEPS: u32 = 100_000;
/// The total bytes that its functions may produce, and the limit for a single call.
const MAX_MEMORY: usize = 64 << 20;
/// The widest field of `printf` that is filled up with blanks.
const MAX_FIELD_WIDTH: usize = 65_535;

/// Called before each action. Not a name that a template can write.
pub(crate) const STEP: &str = "step of the template";

/// Go functions that produce new strings.
const TEXT: [&str; 6] = ["html", "js", "print", "printf", "println", "urlquery"];
/// Go functions that return their input, or part of it.
const OTHERS: [&str; 12] =
    ["and", "call", "eq", "ge", "gt", "index", "le", "len", "lt", "ne", "not", "or"];
const SLICE: &str = "slice";
const DOCKERS: [&str; 4] = ["config", "env", "join", "secret"];

/// Whether a template may call it.
pub(crate) fn exists(name: &str) -> bool {
    name == SLICE || TEXT.contains(&name) || OTHERS.contains(&name) || DOCKERS.contains(&name)
}

/// The state of one expansion: its inputs, its position and its remaining budget.
pub(crate) struct Evaluation {
    env: Vec<String>,
    secrets: BTreeMap<String, Vec<u8>>,
    configs: BTreeMap<String, Vec<u8>>,
    line: AtomicUsize,
    steps: AtomicU32,
    memory: AtomicUsize,
    /// A secret was read, so later errors may contain it.
    is_secret: AtomicBool,
}

impl Evaluation {
    pub(crate) fn of(task: &TaskContext) -> Evaluation {
        Evaluation {
            env: task.env.clone(),
            secrets: task.secrets.clone(),
            configs: task.configs.clone(),
            line: AtomicUsize::new(1),
            steps: AtomicU32::new(MAX_STEPS),
            memory: AtomicUsize::new(MAX_MEMORY),
            is_secret: AtomicBool::new(false),
        }
    }

    /// The line of the last action.
    pub(crate) fn line(&self) -> usize {
        self.line.load(Ordering::Relaxed)
    }

    /// The error, without any secret value.
    pub(crate) fn describe(&self, error: &TemplateError) -> String {
        match error {
            TemplateError::RangeIterLimit | TemplateError::RecursionLimit => {
                "it does not come to an end".to_owned()
            }
            // A key that the template names with a dot.
            TemplateError::MissingKey { key } => format!("there is no {key:?}"),
            _ if self.is_secret.load(Ordering::Relaxed) => {
                "it fails (the reason may quote the secret that it has read, and is left out)"
                    .to_owned()
            }
            TemplateError::Exec(message) => message.clone(),
            other => other.to_string(),
        }
    }

    fn step(&self, args: &[Value]) -> gotmpl::Result<Value> {
        let line = args.first().and_then(Value::as_int).and_then(|line| usize::try_from(line).ok());
        self.line.store(line.unwrap_or(1), Ordering::Relaxed);
        let take = |left: u32| left.checked_sub(1);
        let left = self.steps.try_update(Ordering::Relaxed, Ordering::Relaxed, take);
        left.map(|_| Value::String("".into())).map_err(|_| TemplateError::RangeIterLimit)
    }

    /// Uses up memory before it is needed.
    fn take(&self, bytes: usize) -> gotmpl::Result<()> {
        let take = |left: usize| left.checked_sub(bytes);
        let left = self.memory.try_update(Ordering::Relaxed, Ordering::Relaxed, take);
        left.map(|_| ()).map_err(|_| failed("it makes too much text on its way".to_owned()))
    }

    /// Calls a Go function that produces a string, if the limits allow it.
    fn text(&self, name: &str, args: &[Value]) -> gotmpl::Result<Value> {
        self.take(most(name, args))?;
        let places: String = (0..args.len()).map(|place| format!(" (index . {place})")).collect();
        let call = Template::new("").parse(&format!("{{{{{name}{places}}}}}"))?;
        Ok(Value::String(call.execute_to_string(&Value::List(args.into()))?.into()))
    }

    fn file(&self, kind: &str, args: &[Value]) -> gotmpl::Result<Value> {
        let name = only(kind, args)?;
        let files = if kind == "secret" { &self.secrets } else { &self.configs };
        let Some(bytes) = files.get(name) else {
            let there: Vec<&str> = files.keys().map(String::as_str).collect();
            let there = if there.is_empty() { "none".to_owned() } else { there.join(", ") };
            return Err(failed(format!(
                "the service has no {kind} with the target {name:?} (it has: {there})"
            )));
        };
        let text = std::str::from_utf8(bytes)
            .map_err(|_| failed(format!("the {kind} {name:?} is not text in UTF-8")))?;
        if kind == "secret" {
            self.is_secret.store(true, Ordering::Relaxed);
        }
        self.take(text.len())?;
        Ok(Value::String(text.into()))
    }

    fn variable(&self, args: &[Value]) -> gotmpl::Result<Value> {
        let name = only("env", args)?;
        let mut all = self.env.iter().filter_map(|line| line.split_once('='));
        let value = all.find(|(known, _)| *known == name).map_or("", |(_, value)| value);
        Ok(Value::String(value.into()))
    }

    /// The first argument is the separator.
    fn join(&self, args: &[Value]) -> gotmpl::Result<Value> {
        let texts: Option<Vec<&str>> = args.iter().map(Value::as_str).collect();
        let texts = texts.ok_or_else(|| failed("join takes text only".to_owned()))?;
        let (between, texts) =
            texts.split_first().ok_or_else(|| failed("join needs a separator".to_owned()))?;
        let length: usize = texts.iter().map(|text| text.len() + between.len()).sum();
        self.take(length)?;
        Ok(Value::String(texts.join(between).into()))
    }
}

fn failed(message: String) -> TemplateError {
    TemplateError::Exec(message)
}

fn only<'a>(function: &str, args: &'a [Value]) -> gotmpl::Result<&'a str> {
    match args {
        [Value::String(name)] => Ok(name),
        _ => Err(failed(format!("{function} takes one name"))),
    }
}

/// An upper bound on a Go function's output for these arguments, in bytes.
fn most(name: &str, args: &[Value]) -> usize {
    // A character becomes six at most: `\u003C`.
    let all = |args: &[Value]| args.iter().map(size).sum::<usize>().saturating_mul(6);
    let (Some(Value::String(format)), "printf") = (args.first(), name) else { return all(args) };
    let fields = format.matches('%').count();
    let is_wide = format.contains('*') || has_long_number(format);
    let width = if is_wide { MAX_FIELD_WIDTH } else { 1000 };
    let largest = args[1..].iter().map(size).max().unwrap_or(0).saturating_mul(6);
    format.len().saturating_add(fields.saturating_mul(largest.saturating_add(width)))
}

/// Whether there are four digits side by side.
fn has_long_number(format: &str) -> bool {
    format.as_bytes().windows(4).any(|digits| digits.iter().all(u8::is_ascii_digit))
}

fn size(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len(),
        Value::List(items) => items.iter().map(size).sum(),
        Value::Map(map) => map.iter().map(|(key, value)| key.len() + size(value) + 2).sum(),
        _ => 32,
    }
}

/// As in Go, a missing entry of a string map is the empty string.
fn index(args: &[Value]) -> gotmpl::Result<Value> {
    let (of, keys) = args.split_first().ok_or_else(|| failed("index of nothing".to_owned()))?;
    let found = keys.iter().try_fold(of.clone(), |value, key| value.index(key))?;
    Ok(if matches!(found, Value::Nil) { Value::String("".into()) } else { found })
}

/// Gives a template its functions.
pub(crate) fn add(mut template: Template, run: &Arc<Evaluation>) -> Template {
    let of = || Arc::clone(run);
    for name in TEXT {
        let run = of();
        template = template.func(name, move |args| run.text(name, args));
    }
    for name in ["config", "secret"] {
        let run = of();
        template = template.func(name, move |args| run.file(name, args));
    }
    let (step, env, join) = (of(), of(), of());
    template
        .func(STEP, move |args| step.step(args))
        .func("env", move |args| env.variable(args))
        .func("join", move |args| join.join(args))
        .func("index", index)
}
