//! Keeps `docs/reference/commands.md`, and the client's variables in
//! `docs/reference/settings.md`, up to date.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use clap::{Arg, Command};

#[path = "../../tests/src/generated.rs"]
mod generated;

const WRITE: &str = "cargo test -p swarmctl";

/// Writes a section for each runnable command.
fn sections(command: &Command, above: &str, text: &mut String) {
    for sub in command.get_subcommands().filter(|s| !s.is_hide_set() && s.get_name() != "help") {
        let words = format!("{above} {}", sub.get_name());
        if sub.get_subcommands().next().is_none() || has_own_use(sub) {
            let _ = write!(text, "\n## {words}\n\n{}", section(sub, &words));
        }
        sections(sub, &words, text);
    }
}

fn section(command: &Command, words: &str) -> String {
    let is_own = |arg: &&Arg| !arg.is_hide_set() && !arg.is_global_set() && arg.get_id() != "help";
    let own = Vec::from_iter(command.get_arguments().filter(is_own));
    let flags = if own.iter().all(|it| it.is_positional()) { "" } else { " [flags]" };
    let operands = command.get_positionals().map(|it| format!(" {}", positional(it)));
    let about = command.get_long_about().or(command.get_about()).map(ToString::to_string);
    let about = escaped(about.unwrap_or_default().trim_end_matches('.'));
    let mut text = format!("`{words}{flags}{}`\n\n{about}.\n", operands.collect::<String>());
    if !own.is_empty() {
        text += &format!("\n{}", own.into_iter().map(item).collect::<String>());
    }
    if let Some(examples) = command.get_after_long_help().or(command.get_after_help()) {
        let _ = write!(text, "\n```text\n{}\n```\n", examples.to_string().trim_end());
    }
    text
}

fn item(arg: &Arg) -> String {
    let short = arg.get_short().map(|it| format!("-{it}, ")).unwrap_or_default();
    let has_value = arg.get_action().takes_values();
    let name = match arg.get_long() {
        Some(_) => format!("{short}{arg}"),
        None if arg.is_positional() => positional(arg),
        None => arg.to_string(),
    };
    let help = arg.get_long_help().or(arg.get_help()).map(ToString::to_string).unwrap_or_default();
    let mut text = escaped(help.replace("\n\n", ". ").replace('\n', " ").trim_end_matches('.'));
    let values = arg.get_possible_values();
    let values = values.iter().filter(|it| !it.is_hide_set()).map(|it| it.get_name().into());
    let defaults = arg.get_default_values().iter().map(|it| it.to_string_lossy());
    let lists: [(&str, Vec<_>); 2] =
        [("One of", values.collect()), ("Default:", defaults.collect())];
    for (label, list) in lists.into_iter().filter(|it| has_value && !it.1.concat().is_empty()) {
        let _ = write!(text, ". {label} `{}`", list.join("`, `"));
    }
    match text.trim_start_matches(". ").replace(".. ", ". ") {
        text if text.is_empty() => format!("- `{name}`\n"),
        text => format!("- `{name}`: {text}.\n"),
    }
}

/// Help is plain text, but for its code spans.
fn escaped(text: &str) -> String {
    let parts = text.split('`').zip([true, false].into_iter().cycle());
    let escape = |it: &str| it.replace('<', "\\<").replace('*', "\\*");
    Vec::from_iter(parts.map(|(it, is_prose)| if is_prose { escape(it) } else { it.to_owned() }))
        .join("`")
}

/// Whether a command with subcommands can also run by itself.
fn has_own_use(command: &Command) -> bool {
    !command.is_subcommand_required_set() && !command.is_arg_required_else_help_set()
}

fn positional(arg: &Arg) -> String {
    let names = arg.get_value_names().map(|names| names.to_vec()).unwrap_or_default();
    if let [first, rest] = names.as_slice() {
        return format!("{first} [{rest}…]");
    }
    let name =
        names.first().map_or_else(|| arg.get_id().to_string().to_uppercase(), ToString::to_string);
    let many = arg.get_num_args().is_some_and(|n| n.max_values() > 1);
    let dots = if many { "…" } else { "" };
    if arg.is_required_set() { format!("{name}{dots}") } else { format!("[{name}{dots}]") }
}

#[test]
fn the_reference_lists_every_command() {
    let mut command = crate::command();
    command.build();
    let mut text = String::new();
    sections(&command, "swarmctl", &mut text);
    generated::keep("reference/commands.md", "generated", &text, WRITE);
}

/// Collects the environment variables of a command's flags: those declared to clap and those
/// mentioned in help text.
fn variables(command: &Command, above: &str, found: &mut BTreeMap<String, (String, String)>) {
    for arg in command.get_arguments().filter(|arg| !arg.is_hide_set()) {
        let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
        let (about, named) = help.split_once(" [env: ").unwrap_or((&help, ""));
        // `NAME` or `NAME: description`; files under a directory variable are docker's concern.
        let named = named.split(']').next().unwrap_or_default().split(", ");
        let mut all: Vec<(String, &str)> = named
            .filter(|name| !name.is_empty() && !name.contains('/'))
            .map(|name| name.split_once(": ").unwrap_or((name, about)))
            .map(|(name, about)| (name.to_owned(), about))
            .collect();
        all.extend(arg.get_env().map(|name| (name.to_string_lossy().into_owned(), about)));
        for (name, about) in all {
            let about = about.split(" [default").next().unwrap_or_default().to_owned();
            let flag = format!("{above} --{}", arg.get_long().unwrap_or_default());
            found.entry(name).or_insert((flag.trim().to_owned(), about));
        }
    }
    for sub in command.get_subcommands().filter(|sub| !sub.is_hide_set()) {
        variables(sub, format!("{above} {}", sub.get_name()).trim(), found);
    }
}

#[test]
fn the_settings_list_every_variable_of_the_client() {
    let mut found = BTreeMap::new();
    variables(&crate::command(), "", &mut found);
    let mut text = String::from("| variable | stands for | meaning |\n|---|---|---|\n");
    for (name, (flag, about)) in found {
        let _ = writeln!(text, "| `{name}` | `{flag}` | {about} |");
    }
    generated::keep("reference/settings.md", "generated client", &text, WRITE);
}
