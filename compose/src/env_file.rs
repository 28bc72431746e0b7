//! Files of variables: `.env`, `env_file`, `label_file`.

use std::collections::BTreeMap;

use crate::interpolate::template::{Lookup, substitute};
use crate::problem::{Problem, Report};
use crate::quantity::split_optional;
use crate::source::{SourceId, Span, to_u32};

/// The two forms of such a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// As the docker CLI reads `env_file`: everything after `=` is the value, quotes and all.
    Raw,
    /// As Compose reads `.env`: quotes, escapes, comments, variables, `export`.
    Dotenv,
}

/// Bytes that variables may put into the values of one file.
const MAX_BYTES: usize = 8 * 1024 * 1024;

/// A variable of a file; without a value it is to be taken from the environment.
pub type Variable = (String, Option<String>);

/// The variables of `text`, in order.
pub fn parse(
    text: &str,
    source: SourceId,
    form: Form,
    lookup: Lookup<'_>,
    problems: &mut Vec<Problem>,
) -> Vec<Variable> {
    if let Some(at) = text.trim_end().find('\r').filter(|_| !text.trim_end().contains('\n')) {
        let span = Span { source, start: 0, end: to_u32(at) };
        let message = "lines end with CR alone, so the file is read as one line";
        problems.warn(span, "", message).help("save it with LF or CRLF line ends");
    }
    match form {
        Form::Raw => raw(text, source, lookup, problems),
        Form::Dotenv => {
            let (done, places) = (Vec::new(), BTreeMap::new());
            let room = MAX_BYTES;
            Dotenv { text, source, at: 0, lookup, problems, done, places, room }.run()
        }
    }
}

fn raw(
    text: &str,
    source: SourceId,
    lookup: Lookup<'_>,
    problems: &mut Vec<Problem>,
) -> Vec<Variable> {
    let mut out = Vec::new();
    let mut start = 0;
    for full in text.split_inclusive('\n') {
        let span =
            Span { source, start: to_u32(start), end: to_u32(start + full.trim_end().len()) };
        start += full.len();
        let line = full.strip_suffix('\n').unwrap_or(full);
        let line = line.strip_suffix('\r').unwrap_or(line).trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let is_known = |name: &str| {
            lookup(name).is_some() || out.iter().any(|(known, _): &Variable| known == name)
        };
        let (name, value) = split_optional(line, '=');
        if let Some(what) = value.and_then(|value| kept_as_is(value, &is_known)) {
            let message = format!("{what} stays in the value as it is written");
            problems.warn(span, "", message).help(AS_COMPOSE);
        }
        let (bare, exported) = match name.strip_prefix("export ") {
            Some(rest) => (rest.trim(), true),
            None => (name.trim_end_matches([' ', '\t']), false),
        };
        if name.is_empty() {
            problems.error(span, "", "a name is missing before `=`");
        } else if bare.is_empty() || bare.contains([' ', '\t']) {
            problems
                .error(span, "", format!("the name `{name}` has a blank in it"))
                .allowed("NAME=value");
        } else if bare == name {
            out.push((name.to_owned(), value.map(str::to_owned)));
        } else {
            // `NAME = value` and `export NAME=value`, as Compose reads them.
            let what = if exported { "the word `export`" } else { "the blank before `=`" };
            problems
                .warn(span, "", format!("{what} of `{bare}` has no effect and is dropped"))
                .allowed("NAME=value");
            let value = value.map(|v| if exported { v } else { v.trim_start_matches([' ', '\t']) });
            out.push((bare.to_owned(), value.map(str::to_owned)));
        }
    }
    out
}

/// The variables of these files and of the environment, which wins.
#[must_use]
pub fn variables(
    environment: &BTreeMap<String, String>,
    files: &[Vec<u8>],
) -> BTreeMap<String, String> {
    let lookup = |name: &str| environment.get(name).cloned();
    let mut all = BTreeMap::new();
    for bytes in files {
        let text = crate::yaml::encoding::decode_any(bytes).0;
        // Their errors are reported when the stack is loaded.
        let read = parse(&text, SourceId(0), Form::Dotenv, &lookup, &mut Vec::new());
        all.extend(read.into_iter().filter_map(|(name, value)| Some((name, value?))));
    }
    all.extend(environment.clone());
    all
}

/// The Compose files that `COMPOSE_FILE` names, in the environment or in files of variables.
#[must_use]
pub fn compose_files(environment: &BTreeMap<String, String>, files: &[Vec<u8>]) -> Vec<String> {
    let all = variables(environment, files);
    let is_windows = cfg!(windows);
    let separator = all.get("COMPOSE_PATH_SEPARATOR").filter(|text| !text.is_empty());
    let separator = separator.map_or(if is_windows { ";" } else { ":" }, String::as_str);
    let named = all.get("COMPOSE_FILE").map_or("", String::as_str);
    named.split(separator).filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

/// The suggested alternative to the short syntax; [`NAME_OF_FILE`] is a placeholder for the file name.
pub(crate) const AS_COMPOSE: &str =
    "to have the file read as Compose reads it: `env_file: [{path: FILE, required: true}]`";
pub(crate) const NAME_OF_FILE: &str = "FILE";

/// Syntax in a value that Compose would interpret. A dollar sign may belong to a password: without
/// braces it begins a variable only if there is one of that name.
fn kept_as_is(value: &str, is_known: &dyn Fn(&str) -> bool) -> Option<&'static str> {
    let value = value.trim_start();
    let quote = value.chars().next().filter(|c| ['"', '\''].contains(c));
    if quote.is_some_and(|quote| !value[1..].contains(quote)) {
        return Some("an open quote");
    }
    if quote == Some('\'') {
        return None;
    }
    let names = value.split('$').skip(1).map(|rest| {
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        &rest[..end.unwrap_or(rest.len())]
    });
    if value.contains("${") || names.into_iter().any(is_known) {
        return Some("a variable");
    }
    if quote.is_some() {
        let escapes = ["\\n", "\\t", "\\r", "\\\""];
        return escapes.iter().any(|e| value.contains(e)).then_some("a backslash");
    }
    if value.contains(" #") || value.contains("\t#") {
        return Some("a comment");
    }
    value.ends_with([' ', '\t']).then_some("trailing whitespace")
}

struct Dotenv<'t, 'p> {
    text: &'t str,
    source: SourceId,
    at: usize,
    lookup: Lookup<'p>,
    problems: &'p mut Vec<Problem>,
    done: Vec<Variable>,
    /// Where in `done` the last value of each name is.
    places: BTreeMap<String, usize>,
    /// Bytes that values may still have.
    room: usize,
}

impl Dotenv<'_, '_> {
    fn run(mut self) -> Vec<Variable> {
        loop {
            self.take(char::is_whitespace);
            match self.peek() {
                None => return self.done,
                Some('#') => _ = self.rest_of_line(),
                Some(_) => self.variable(),
            }
        }
    }

    fn variable(&mut self) {
        let start = self.at;
        let name = self.take(|c| !matches!(c, '=' | ':' | '\n' | '#')).trim_end();
        let name = name.strip_prefix("export ").map_or(name, str::trim_start).to_owned();
        if name.is_empty() {
            self.error(start, "a name is missing");
        } else if name.contains(char::is_whitespace) {
            self.error(start, format!("the name `{name}` has a blank in it"));
        } else {
            let value = matches!(self.peek(), Some('=' | ':')).then(|| self.value(start));
            self.places.insert(name.clone(), self.done.len());
            self.done.push((name, value));
        }
        self.rest_of_line();
    }

    /// What follows the `=` of the variable at `start`.
    fn value(&mut self, start: usize) -> String {
        self.at += 1;
        self.take(|c| c == ' ' || c == '\t');
        if let Some(quote @ ('\'' | '"')) = self.peek() {
            return self.quoted(quote);
        }
        let value = cut_comment(self.rest_of_line()).trim_end().to_owned();
        self.fill(&value, start)
    }

    fn quoted(&mut self, quote: char) -> String {
        let start = self.at;
        self.at += 1;
        let mut value = String::new();
        loop {
            let Some(c) = self.peek() else {
                self.error(start, format!("the quote {quote} is never closed"));
                return value;
            };
            self.at += c.len_utf8();
            match c {
                c if c == quote => break,
                '\\' if quote == '"' => {
                    let Some(next) = self.peek() else { continue };
                    self.at += next.len_utf8();
                    match next {
                        'n' => value.push('\n'),
                        'r' => value.push('\r'),
                        't' => value.push('\t'),
                        '"' | '\\' => value.push(next),
                        '$' => value.push_str("$$"),
                        other => value.extend(['\\', other]),
                    }
                }
                '\\' if self.peek() == Some('\'') => {
                    self.at += 1;
                    value.push('\'');
                }
                c => value.push(c),
            }
        }
        self.rest_of_line();
        if quote == '"' { self.fill(&value, start) } else { value }
    }

    /// Fills in variables: those of this file so far, then the environment's.
    fn fill(&mut self, value: &str, start: usize) -> String {
        let here = |name: &str| self.done[*self.places.get(name)?].1.clone();
        match substitute(value, &|name| (self.lookup)(name).or_else(|| here(name))) {
            Ok(done) if done.text.len() <= self.room => {
                self.room -= done.text.len();
                return done.text;
            }
            Ok(_) if self.room == 0 => {}
            Ok(_) => {
                self.room = 0;
                self.error(start, "variables make the values too long");
            }
            Err(errors) => {
                for (_, error) in errors {
                    self.error(start, &error).maybe_help(error.help());
                }
            }
        }
        String::new()
    }

    fn error(&mut self, start: usize, message: impl ToString) -> &mut Problem {
        let span = Span { source: self.source, start: to_u32(start), end: to_u32(self.at) };
        self.problems.error(span, "", message)
    }

    fn peek(&self) -> Option<char> {
        self.text.get(self.at..)?.chars().next()
    }

    fn rest_of_line(&mut self) -> &str {
        self.take(|c| c != '\n')
    }

    fn take(&mut self, wanted: impl Fn(char) -> bool) -> &str {
        let rest = self.text.get(self.at..).unwrap_or("");
        let len = rest.find(|c| !wanted(c)).unwrap_or(rest.len());
        self.at += len;
        &rest[..len]
    }
}

/// Without a comment: ` #` begins one.
fn cut_comment(line: &str) -> &str {
    let line = if line.starts_with('#') { "" } else { line };
    line.find(" #").or_else(|| line.find("\t#")).map_or(line, |at| &line[..at])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, form: Form) -> Vec<String> {
        let lookup = |name: &str| (name == "OUT").then(|| "out".to_owned());
        let mut problems = Vec::new();
        let variables = parse(text, SourceId(0), form, &lookup, &mut problems);
        assert_eq!(problems, []);
        variables.into_iter().map(|(n, v)| format!("{n}={}", v.unwrap_or("-".into()))).collect()
    }

    #[test]
    fn raw_files_keep_everything_after_the_equals_sign() {
        let text = "# c\nA=\"x\" # y\r\n  B= z\nC\n\nD=\n";
        assert_eq!(read(text, Form::Raw), ["A=\"x\" # y", "B= z", "C=-", "D="]);
    }

    #[test]
    fn variables_and_comments_that_stay_in_a_raw_file_are_named_with_their_line() {
        let mut problems = Vec::new();
        let text = "URL=postgres://${USER}@db\nWORKERS=4 # one for sqlite\nCOLOUR=#fff\nCASH=1$\n";
        let read = parse(text, SourceId(0), Form::Raw, &|_| None, &mut problems);
        assert_eq!(read[1].1.as_deref(), Some("4 # one for sqlite"));
        let said: Vec<_> = problems.iter().map(|p| (p.message.as_str(), p.span)).collect();
        let span = |start, end| Span { source: SourceId(0), start, end };
        assert_eq!(
            said,
            [
                ("a variable stays in the value as it is written", span(0, 25)),
                ("a comment stays in the value as it is written", span(26, 52)),
            ]
        );
    }

    #[test]
    fn env_file_warns_only_where_compose_differs() {
        let told = |value: &str| {
            let known = |name: &str| name == "HOST";
            kept_as_is(value, &known)
        };
        for (value, kept) in [
            ("http://$HOST/", Some("a variable")),
            ("\"${A}\"", Some("a variable")),
            ("\"line\\nline\"", Some("a backslash")),
            ("\"first of several lines", Some("an open quote")),
            ("pa$word", None),
            ("'${A} # b'", None),
            ("\"a # b\"", None),
            ("#fff", None),
            ("C:\\new", None),
        ] {
            assert_eq!(told(value), kept, "{value}");
        }
    }

    #[test]
    fn compose_files_are_named_by_the_environment_or_by_a_file() {
        let none = BTreeMap::new();
        let dotenv = vec![b"COMPOSE_FILE=a.yml:b.yml".to_vec()];
        assert_eq!(compose_files(&none, &dotenv), ["a.yml", "b.yml"]);
        let own = BTreeMap::from([
            ("COMPOSE_FILE".to_owned(), "c.yml,d.yml".to_owned()),
            ("COMPOSE_PATH_SEPARATOR".to_owned(), ",".to_owned()),
        ]);
        assert_eq!(compose_files(&own, &dotenv), ["c.yml", "d.yml"]);
        assert_eq!(compose_files(&none, &[]), [""; 0]);
    }

    #[test]
    fn blanks_before_the_equals_sign_and_export_are_dropped_with_a_word() {
        let mut problems = Vec::new();
        let text = "A = 1\nexport B=2\nC\t=\nD D=3\nexport E\n";
        let read = parse(text, SourceId(0), Form::Raw, &|_| None, &mut problems);
        let one = |name: &str, value: &str| (name.to_owned(), Some(value.to_owned()));
        assert_eq!(read, [one("A", "1"), one("B", "2"), one("C", ""), ("E".to_owned(), None)]);
        let said: Vec<_> = problems.iter().map(|p| p.severity).collect();
        use crate::problem::Severity::{Error, Warning};
        assert_eq!(said, [Warning, Warning, Warning, Error, Warning]);
    }

    #[test]
    fn dotenv_files_know_quotes_comments_and_variables() {
        let text = "A=x # c\nexport B='$A'\nC=\"l1\\nl2 ${A}\"\nD=$OUT/${E:-e}\nF: g\nG\nH=a#b\nI=\"x\ny\"\n";
        assert_eq!(
            read(text, Form::Dotenv),
            ["A=x", "B=$A", "C=l1\nl2 x", "D=out/e", "F=g", "G=-", "H=a#b", "I=x\ny"]
        );
    }

    #[test]
    fn invisible_line_ends_get_a_warning() {
        for (text, words, value) in [
            ("A=true  \n", "trailing whitespace", Some("true  ")),
            ("# c\rA=1\r", "CR alone", None),
        ] {
            let mut problems = Vec::new();
            let read = parse(text, SourceId(0), Form::Raw, &|_| None, &mut problems);
            assert_eq!(read.first().and_then(|(_, value)| value.as_deref()), value);
            assert!(problems.iter().any(|p| p.message.contains(words)), "{problems:?}");
        }
    }
}
