//! Renders problems as text, each with its source line.

use std::collections::{BTreeMap, BTreeSet};

use annotate_snippets::{AnnotationKind, Group, Level, Renderer, Snippet};

use crate::problem::{Problem, Problems, Severity};
use crate::source::Span;

/// Whether escape codes may be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Colour {
    Always,
    Never,
}

/// The number of problems shown with their source line; more would not be read.
const MAX_SNIPPETS: usize = 100;

/// Further problems get one line each, up to this total.
const MAX_PROBLEMS: usize = 2_000;

/// A list of allowed values longer than this is printed only once: the keys of a service fill ten lines.
const MAX_REPEATED_LENGTH: usize = 200;

/// The full report: notes, warnings, then errors, because the end is read first.
pub(crate) fn render(problems: &Problems, colour: Colour) -> String {
    let renderer = match colour {
        Colour::Always => Renderer::styled(),
        Colour::Never => Renderer::plain(),
    };
    let (errors, mut others): (Vec<_>, Vec<_>) =
        problems.list.iter().partition(|problem| problem.severity == Severity::Error);
    others.sort_by_key(|problem| std::cmp::Reverse(problem.severity));
    let others = grouped(&others);
    let errors = Vec::from_iter(errors.into_iter().map(|problem| (problem, Vec::new())));
    let mut out = String::new();
    // Errors take the room first.
    let detailed_errors = errors.len().min(MAX_SNIPPETS);
    let detailed_others = others.len().min(MAX_SNIPPETS - detailed_errors);
    let mut reported = BTreeMap::new();
    for (list, detailed) in [(others, detailed_others), (errors, detailed_errors)] {
        for message in &list[..detailed] {
            out.push_str(&one(message, problems, &renderer, &mut reported));
            out.push_str("\n\n");
        }
        for (problem, also) in list.iter().take(MAX_PROBLEMS).skip(detailed) {
            out.push_str(&problem.line());
            if !also.is_empty() {
                out.push_str(&format!("; {}", same_for(problem, also)));
            }
            out.push('\n');
        }
        if list.len() > MAX_PROBLEMS {
            out.push_str(&format!("… and {} more\n", list.len() - MAX_PROBLEMS));
        }
    }
    out
}

/// A problem, and the locations of identical ones.
type Message<'a> = (&'a Problem, Vec<String>);

/// Each message once: thirty services with the same useless key are one note.
fn grouped<'a>(list: &[&'a Problem]) -> Vec<Message<'a>> {
    let mut places: BTreeMap<String, usize> = BTreeMap::new();
    let mut messages: Vec<Message<'a>> = Vec::new();
    for &problem in list {
        let key = wording(problem);
        let equal = places.get(&key).and_then(|at| messages.get_mut(*at));
        let path = (!problem.path.is_empty()).then(|| problem.path.clone());
        let location = || problem.location.as_ref().map(ToString::to_string);
        let place = problem.subject.clone().or(path).or_else(location);
        match equal.zip(place).filter(|_| problem.related.is_none()) {
            Some(((_, also), place)) => also.push(place),
            None => {
                places.insert(key, messages.len());
                messages.push((problem, Vec::new()));
            }
        }
    }
    messages
}

/// The message and the hint, without their subject.
fn wording(problem: &Problem) -> String {
    let text = format!("{}\n{}", problem.message, problem.help.as_deref().unwrap_or(""));
    match &problem.subject {
        Some(name) => text.replace(&format!("`{name}`"), "").replace(&format!("${{{name}:"), ""),
        None => text,
    }
}

/// The maximum number of paths listed for identical problems.
const MAX_LISTED_PATHS: usize = 3;

/// `the same for services.b.x, services.c.x and 28 more`.
fn same_for(problem: &Problem, paths: &[String]) -> String {
    // Names are all listed: each may need a value.
    if problem.subject.is_some() {
        let names: BTreeSet<&str> = paths.iter().map(|name| &**name).collect();
        return format!("the same for {}", Vec::from_iter(names).join(", "));
    }
    let named = paths[..paths.len().min(MAX_LISTED_PATHS)].join(", ");
    match paths.len().saturating_sub(MAX_LISTED_PATHS) {
        0 => format!("the same for {named}"),
        left => format!("the same for {named} and {left} more"),
    }
}

/// Long lists of allowed values already shown, each with the problem that showed it.
type ShownLists<'a> = BTreeMap<&'a str, &'a Problem>;

fn one<'a>(
    &(problem, ref also): &Message<'a>,
    problems: &Problems,
    renderer: &Renderer,
    reported: &mut ShownLists<'a>,
) -> String {
    let level = match problem.severity {
        Severity::Error => Level::ERROR,
        Severity::Warning => Level::WARNING,
        Severity::Note => Level::NOTE,
    };
    let mut group = Group::with_title(level.primary_title(problem.title()));
    let span = problem.span;
    if let Some(source) = problems.sources.get(span.source) {
        let other = problem.related.as_ref().filter(|(other, _)| other.source == span.source);
        // Pass only the relevant lines, because the renderer scans all its input.
        let first = other.map_or(span.start, |(other, _)| other.start.min(span.start));
        let (line, from) = source.line_of(first);
        let text = &source.text[from..];
        let within = |span: Span| {
            one_line(text, (span.start as usize) - from, (span.end as usize).max(from) - from)
        };
        let last = within(span).end.max(other.map_or(0, |(other, _)| within(*other).end));
        let to = text[last..].find('\n').map_or(text.len(), |at| last + at);
        let mut snippet = Snippet::source(&text[..to])
            .path(source.name.as_str())
            .line_start(line)
            .annotation(AnnotationKind::Primary.span(within(span)));
        if let Some((other, words)) = other {
            snippet = snippet
                .annotation(AnnotationKind::Context.span(within(*other)).label(words.as_str()));
        }
        group = group.element(snippet);
    }
    // The hint comes first, because the list of allowed values may be long.
    if let Some(help) = &problem.help {
        group = group.element(Level::HELP.message(help.clone()));
    }
    if let Some(allowed) = &problem.allowed {
        let note = match reported.get(allowed.as_str()) {
            Some(first) => format!("allowed: the same as for `{}`, above", first.path),
            None => format!("allowed: {allowed}"),
        };
        group = group.element(Level::NOTE.message(note));
        if allowed.len() > MAX_REPEATED_LENGTH {
            reported.entry(allowed).or_insert(problem);
        }
    }
    if !also.is_empty() {
        group = group.element(Level::NOTE.message(same_for(problem, also)));
    }
    renderer.render(&[group])
}

/// Cut to the first line, at character boundaries, never past the end.
fn one_line(text: &str, start: usize, end: usize) -> std::ops::Range<usize> {
    let start = text.floor_char_boundary(start);
    let end = text.floor_char_boundary(end).max(start);
    let line_end = text[start..end].find(['\n', '\r']).map_or(end, |at| start + at);
    start..line_end
}

#[cfg(test)]
mod tests {
    use crate::{Input, InputFile, MemoryReader, load};

    /// All problems of a file.
    fn report(text: &str) -> String {
        let reader = MemoryReader::default();
        let loaded = load(&Input {
            files: vec![InputFile { name: "f.yml".into(), bytes: text.into() }],
            project_dir: "/p".into(),
            environment: std::collections::BTreeMap::new(),
            reader: &reader,
            stack: "s".into(),
            profiles: Vec::new(),
            env_files: Vec::new(),
            outer_env_files: Vec::new(),
        });
        loaded.map_or_else(|problems| problems, |loaded| loaded.warnings).to_string()
    }

    #[test]
    fn equal_notes_are_one_and_warnings_stand_behind_them() {
        let services: Vec<String> =
            (1..=6).map(|n| format!("  s{n}: {{image: a, container_name: c{n}}}\n")).collect();
        let text = format!("services:\n{}  w: {{image: a, depends_on: [x]}}\n", services.concat());
        let report = report(&text);
        assert_eq!(report.matches("note: services.").count(), 1, "{report}");
        assert!(report.contains("services.s4.container_name and 2 more"), "{report}");
        let at = |words: &str| report.find(words).unwrap_or_else(|| panic!("{words}: {report}"));
        assert!(at("and 2 more") < at("undefined service `x`"), "{report}");
    }

    #[test]
    fn the_way_out_stands_before_what_is_allowed_which_is_told_once() {
        let text = "services:\n  web:\n    imag: a\n    prots: [80]\n    tty: 3\n  db:\n    image: b\n    tty: 4\n";
        let report = report(text);
        let at = |words: &str| report.find(words).unwrap_or_else(|| panic!("{words}: {report}"));
        assert!(at("did you mean `image`?") < at("allowed: annotations, attach"), "{report}");
        assert!(at("did you mean `ports`?") < at("the same as for `services.web.imag`, above"));
        assert_eq!(report.matches("working_dir").count(), 1, "{report}");
        // Short lists are repeated each time.
        assert_eq!(report.matches("allowed: true or false").count(), 2, "{report}");
    }

    #[test]
    fn unset_variables_and_inactive_services_are_one_message_each() {
        let report = report(
            "services:\n  a: {image: i, command: 'x $A $B $C $D $E'}\n  \
             b: {image: i, profiles: [p]}\n  c: {image: i, profiles: [p]}\n",
        );
        for words in ["is not set", "the same for B, C, D, E", "is not active", "the same for c"] {
            assert_eq!(report.matches(words).count(), 1, "{words}: {report}");
        }
    }
}
