//! Files of variables: `.env`, `env_file`, `label_file`.

use std::collections::BTreeMap;

use crate::interpolate::template::{Lookup, substitute};
use crate::problem::{Problem, Report, Severity};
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
    parse_after(text, source, form, lookup, lookup, problems)
}

/// The same for a file that follows others, whose variables `earlier` has.
pub(crate) fn parse_after(
    text: &str,
    source: SourceId,
    form: Form,
    lookup: Lookup<'_>,
    earlier: Lookup<'_>,
    problems: &mut Vec<Problem>,
) -> Vec<Variable> {
    check_line_ends(text, source, problems);
    match form {
        Form::Raw => raw(text, source, problems).into_iter().map(|(it, _)| it).collect(),
        Form::Dotenv => Dotenv { earlier, ..Dotenv::new(text, source, lookup, problems) }.run(),
    }
}

fn check_line_ends(text: &str, source: SourceId, problems: &mut Vec<Problem>) {
    if let Some(at) = text.trim_end().find('\r').filter(|_| !text.trim_end().contains('\n')) {
        let span = Span { source, start: 0, end: to_u32(at) };
        let message = "lines end with CR alone, so the file is read as one line";
        problems.warn(span, "", message).help("save it with LF or CRLF line ends");
    }
}

/// The variables of a file that the docker CLI and Compose may read differently.
#[derive(Default)]
pub(crate) struct Readings {
    pub(crate) chosen: Vec<Variable>,
    pub(crate) other: Vec<Variable>,
}

impl Readings {
    pub(crate) fn same(variables: Vec<Variable>) -> Readings {
        Readings { other: variables.clone(), chosen: variables }
    }
}

/// Reads a file of the short syntax in both ways. The literal one is chosen unless `is_plain`, or if
/// Compose would refuse the file. `earlier` has the variables of the service's earlier files.
pub(crate) fn parse_short(
    text: &str,
    source: SourceId,
    is_plain: bool,
    lookup: Lookup<'_>,
    earlier: Lookup<'_>,
    problems: &mut Vec<Problem>,
) -> Readings {
    check_line_ends(text, source, problems);
    let (mut of_literal, mut of_compose) = (Vec::new(), Vec::new());
    let mut reader = Dotenv::new(text, source, lookup, &mut of_compose);
    (reader.earlier, reader.is_exact) = (earlier, true);
    let composed = reader.run();
    let mut literal = Vec::new();
    let values: BTreeMap<_, _> = composed.iter().map(|(name, value)| (name, value)).collect();
    let lines = raw(text, source, &mut of_literal);
    let last: BTreeMap<_, _> = lines.iter().map(|((name, _), span)| (name, *span)).collect();
    for ((name, written), span) in &lines {
        let bare = written.as_deref().and_then(unquoted);
        let value = bare.map(str::to_owned).or_else(|| written.clone());
        if last.get(name) == Some(span) && values.get(name) != Some(&&value) {
            let message = format!("the value of `{name}` is taken literally, unlike in Compose");
            of_literal.warn(*span, "", message).help(AS_COMPOSE);
        } else if bare.is_some() {
            let message = format!("the quotes around the value of `{name}` are dropped");
            of_literal.warn(*span, "", message).about(name);
        }
        literal.push((name.clone(), value));
    }
    let refusal = of_compose.iter().find(|it| it.severity == Severity::Error);
    if is_plain {
        let Some(refusal) = refusal else {
            problems.append(&mut of_compose);
            return Readings { chosen: composed, other: literal };
        };
        let message = format!("{}, so all values of the file are taken literally", refusal.message);
        problems.warn(refusal.span, "", message).maybe_help(refusal.help.clone());
    }
    problems.append(&mut of_literal);
    Readings { chosen: literal, other: composed }
}

/// The text inside quotes that enclose the entire value.
fn unquoted(value: &str) -> Option<&str> {
    let value = value.trim_end();
    ['"', '\''].into_iter().find_map(|quote| {
        let inner = value.strip_prefix(quote)?.strip_suffix(quote)?;
        (!inner.contains(quote)).then_some(inner)
    })
}

/// Each variable with its line.
fn raw(text: &str, source: SourceId, problems: &mut Vec<Problem>) -> Vec<(Variable, Span)> {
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
        let (name, value) = split_optional(line, '=');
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
            out.push(((name.to_owned(), value.map(str::to_owned)), span));
        } else {
            // `NAME = value` and `export NAME=value`, as Compose reads them.
            let what = if exported { "the word `export`" } else { "the blank before `=`" };
            problems
                .warn(span, "", format!("{what} of `{bare}` has no effect and is dropped"))
                .allowed("NAME=value");
            let value = value.map(|v| if exported { v } else { v.trim_start_matches([' ', '\t']) });
            out.push(((bare.to_owned(), value.map(str::to_owned)), span));
        }
    }
    out
}

/// The suggested alternative to the short syntax; [`NAME_OF_FILE`] is a placeholder for the file name.
pub(crate) const AS_COMPOSE: &str =
    "to have the file read as Compose reads it: `env_file: [{path: FILE, required: true}]`";
pub(crate) const NAME_OF_FILE: &str = "FILE";

struct Dotenv<'t, 'p> {
    text: &'t str,
    source: SourceId,
    at: usize,
    lookup: Lookup<'p>,
    /// For names that neither `lookup` nor this file has.
    earlier: Lookup<'p>,
    /// Only ` #` after a value begins a comment, as in Compose. Running services have values from
    /// `.env` that end at other comments too.
    is_exact: bool,
    problems: &'p mut Vec<Problem>,
    done: Vec<Variable>,
    /// Where in `done` the last value of each name is.
    places: BTreeMap<String, usize>,
    /// Bytes that values may still have.
    room: usize,
}

impl<'t, 'p> Dotenv<'t, 'p> {
    fn new(
        text: &'t str,
        source: SourceId,
        lookup: Lookup<'p>,
        problems: &'p mut Vec<Problem>,
    ) -> Self {
        let (done, places, room) = (Vec::new(), BTreeMap::new(), MAX_BYTES);
        let earlier = lookup;
        Dotenv {
            text,
            source,
            at: 0,
            lookup,
            earlier,
            is_exact: false,
            problems,
            done,
            places,
            room,
        }
    }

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
        let line = self.rest_of_line().to_owned();
        let exact = line.split_once(" #").map_or(line.as_str(), |(value, _)| value).trim_end();
        let value = if self.is_exact { exact } else { cut_comment(&line).trim_end() };
        if value != exact {
            let span = self.span_from(start);
            let message = "`#` begins a comment here, but Compose takes it for part of the value";
            self.problems.warn(span, "", message).help("put the value in quotes");
        }
        self.fill(value, start)
    }

    fn quoted(&mut self, quote: char) -> String {
        let start = self.at;
        self.at += 1;
        let (mut value, mut is_ambiguous) = (String::new(), false);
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
                        other => {
                            is_ambiguous |= matches!(other, 'a' | 'b' | 'f' | 'v' | '0');
                            value.extend(['\\', other]);
                        }
                    }
                }
                '\\' if self.peek() == Some('\'') => {
                    self.at += 1;
                    value.push('\'');
                }
                c => value.push(c),
            }
        }
        let rest = self.rest_of_line().trim().to_owned();
        let span = self.span_from(start);
        if !rest.is_empty() && !rest.starts_with('#') {
            self.problems
                .warn(span, "", "what follows the closing quote is left out")
                .help("give each variable a line, and its value one pair of quotes");
        } else if is_ambiguous {
            self.problems
                .warn(span, "", "a backslash is kept here, which Compose may take for an escape")
                .help("put the value in single quotes");
        }
        if quote == '"' { self.fill(&value, start) } else { value }
    }

    /// Fills in variables: the environment's, then those of this file so far.
    fn fill(&mut self, value: &str, start: usize) -> String {
        let here = |name: &str| self.done[*self.places.get(name)?].1.clone();
        let lookup = |name: &str| {
            (self.lookup)(name).or_else(|| here(name)).or_else(|| (self.earlier)(name))
        };
        let filled = substitute(&escape_lone_dollars(value), &lookup);
        match filled {
            Ok(done) if done.text.len() <= self.room => {
                self.room -= done.text.len();
                if let Some((name, _)) = done.unset.first() {
                    let span = self.span_from(start);
                    let message = format!("the variable `{name}` is not set; it is taken as empty");
                    let help = "set it, or put the value in single quotes to keep its `$`";
                    self.problems.warn(span, "", message).about(name).help(help);
                }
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
        let span = self.span_from(start);
        self.problems.error(span, "", message)
    }

    fn span_from(&self, start: usize) -> Span {
        Span { source: self.source, start: to_u32(start), end: to_u32(self.at) }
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

/// Compose keeps a dollar sign that begins no variable.
fn escape_lone_dollars(value: &str) -> String {
    let mut out = String::with_capacity(value.len());
    let mut chars = value.chars().peekable();
    while let Some(c) = chars.next() {
        out.push(c);
        let is_variable =
            chars.peek().is_some_and(|it| it.is_ascii_alphabetic() || matches!(*it, '_' | '{'));
        if c == '$' && !is_variable {
            chars.next_if_eq(&'$');
            out.push('$');
        }
    }
    out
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

    /// The chosen value of the last variable, and the number of warnings.
    fn short(text: &str, is_plain: bool) -> (String, usize) {
        let lookup = |name: &str| (name == "HOST").then(|| "h".to_owned());
        let mut problems = Vec::new();
        let mut read = parse_short(text, SourceId(0), is_plain, &lookup, &|_| None, &mut problems);
        assert!(problems.iter().all(|it| it.severity == Severity::Warning), "{problems:?}");
        (read.chosen.pop().and_then(|(_, value)| value).expect("a value"), problems.len())
    }

    #[test]
    fn short_syntax_is_read_as_by_compose_or_warns_where_it_differs() {
        for (written, by_compose) in [
            ("\"s3cret\" # changed", "s3cret"),
            ("$$argon2id$$v=19", "$argon2id$v=19"),
            ("http://$HOST/", "http://h/"),
            ("true  ", "true"),
            ("#fff", "#fff"),
            ("a$%b$", "a$%b$"),
            ("C:\\new", "C:\\new"),
        ] {
            let text = format!("A={written}\n");
            assert_eq!(short(&text, true), (by_compose.to_owned(), 0));
            assert_eq!(
                short(&text, false),
                (written.to_owned(), usize::from(written != by_compose))
            );
        }
    }

    #[test]
    fn unset_variable_and_file_that_compose_refuses_get_a_warning() {
        assert_eq!(short("A=pa$word", true), ("pa".to_owned(), 1));
        assert_eq!(short("A=pa${word", true), ("pa${word".to_owned(), 2));
    }

    #[test]
    fn blanks_before_the_equals_sign_and_export_are_dropped_with_a_word() {
        let mut problems = Vec::new();
        let text = "A = 1\nexport B=2\nC\t=\nD D=3\nexport E\n";
        let read = parse(text, SourceId(0), Form::Raw, &|_| None, &mut problems);
        let one = |name: &str, value: &str| (name.to_owned(), Some(value.to_owned()));
        assert_eq!(read, [one("A", "1"), one("B", "2"), one("C", ""), ("E".to_owned(), None)]);
        let said: Vec<_> = problems.iter().map(|p| p.severity).collect();
        use Severity::{Error, Warning};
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
    fn surprising_ends_of_values_get_a_warning() {
        for (text, words) in [("A=#fff\n", "begins a comment"), ("# c\rA=1\r", "CR alone")] {
            let mut problems = Vec::new();
            parse(text, SourceId(0), Form::Dotenv, &|_| None, &mut problems);
            assert!(problems.iter().any(|p| p.message.contains(words)), "{problems:?}");
        }
    }
}
