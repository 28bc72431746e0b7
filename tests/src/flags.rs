//! A program's `--help` as a table, for the reference of settings.

use std::fmt::Write as _;

/// A row for each flag, but those that every program has.
#[must_use]
pub fn table(help: &str) -> String {
    let mut text = String::from("| flag | variable | default | meaning |\n|---|---|---|---|\n");
    let (_, options) = help.split_once("\nOptions:\n").unwrap_or_default();
    let (options, _) = options.split_once("\n  -h, --help").unwrap_or((options, ""));
    // clap's form: the flag, and everything about it in the lines below, further in.
    for flag in options.split("\n      --") {
        let (name, about) = flag.split_once('\n').unwrap_or((flag, ""));
        let mut about = about.split_whitespace().collect::<Vec<_>>().join(" ");
        let variable = taken(&mut about, "[env: ");
        // The current value follows the sign.
        let variable = variable.split('=').next().unwrap_or_default();
        let default = taken(&mut about, "[default: ");
        let values = taken(&mut about, "[possible values: ");
        let name = name.trim().trim_start_matches("--");
        let variable = if variable.is_empty() { String::new() } else { format!("`{variable}`") };
        let about = about.trim().replace('|', "\\|");
        let said = values.split(", ").all(|value| about.contains(value));
        let values = if said { String::new() } else { format!(" ({values})") };
        let _ = writeln!(text, "| `--{name}` | {variable} | {default} | {about}{values} |");
    }
    text
}

/// Takes `[what: VALUE]` out of a string.
fn taken(about: &mut String, what: &str) -> String {
    let Some(from) = about.find(what) else { return String::new() };
    let Some(length) = about[from..].find(']') else { return String::new() };
    let value = about[from + what.len()..from + length].to_owned();
    about.replace_range(from..=from + length, "");
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_flag_has_a_row_with_its_variable_and_default() {
        let help = "Usage: x\n\nOptions:\n      --dir <DIR>\n          Where files\n          are\n          \n          \
                    [env: X_DIR=/now]\n          [default: /var]\n\n      --on\n          Does it\n\n  -h, --help\n          Print help\n";
        let rows: Vec<String> = table(help).lines().skip(2).map(str::to_owned).collect();
        assert_eq!(
            rows,
            ["| `--dir <DIR>` | `X_DIR` | /var | Where files are |", "| `--on` |  |  | Does it |"]
        );
    }
}
