//! Keeps the lists of commands in `docs/cli.md` and of the client's variables in `docs/settings.md`
//! up to date.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use clap::{Arg, Command};

#[path = "../../tests/src/generated.rs"]
mod generated;

const WRITE: &str = "cargo test -p swarmctl";

/// Writes a row for each runnable command.
fn rows(command: &Command, above: &str, text: &mut String) {
    for sub in command.get_subcommands().filter(|s| !s.is_hide_set() && s.get_name() != "help") {
        let words = format!("{above} {}", sub.get_name()).trim().to_owned();
        // Skip the arguments that every command has.
        let is_own = |arg: &&Arg| {
            !arg.is_positional()
                && !arg.is_hide_set()
                && !arg.is_global_set()
                && arg.get_id() != "help"
        };
        let has_flags = sub.get_arguments().any(|arg| is_own(&arg));
        if sub.get_subcommands().next().is_none() || has_own_use(sub) {
            let about = sub.get_about().map(ToString::to_string).unwrap_or_default();
            let flags = if has_flags { " [flags]" } else { "" };
            let line: Vec<String> = sub.get_positionals().map(positional).collect();
            let line = line.iter().map(|word| format!(" {word}")).collect::<String>();
            // clap separates paragraphs in `about` with newlines.
            let about = about.replace('\n', " ");
            let _ = writeln!(text, "| `{words}{flags}{line}` | {about} |");
        }
        rows(sub, &words, text);
    }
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
    let mut text = String::from("| command | does |\n|---|---|\n");
    rows(&command, "", &mut text);
    generated::keep("cli.md", "generated", &text, WRITE);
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
    generated::keep("settings.md", "generated client", &text, WRITE);
}
