//! Finds the commands that a message advises, as an operator in a hurry does.

/// Commands that only show something, or end what was just begun.
const IGNORED: &[&str] = &[
    "cancel",
    "status",
    "explain",
    "logs",
    "loss",
    "ps",
    "ls",
    "inspect",
    "events",
    "doctor",
    "history",
    "operations",
    "snapshots",
    "--plan",
    "wait",
];

/// The first command of each line that changes something and needs no word filled in.
pub fn commands(message: &str) -> Vec<String> {
    let mut commands = Vec::new();
    for line in message.lines() {
        // A host that has been reinstalled cannot be brought back.
        let line = line.replace("back and run `swarmctl ", "`");
        let quoted = line.split('`').skip(1).step_by(2);
        let unquoted = line.split(". ").filter_map(|it| Some(&it[it.find("swarmctl ")?..]));
        let first = quoted.chain(unquoted).find(|it| is_usable(it)).map(str::to_owned);
        commands.extend(first.filter(|it| !commands.contains(it)));
    }
    commands
}

/// The later copy that a restore's refusal offers, or the command with its first snapshot.
pub fn with_choice(command: &str, refusal: &str) -> Option<String> {
    if let Some((_, copy)) = refusal.split_once("To go back to that copy: ") {
        return commands(copy).into_iter().next();
    }
    let choice = refusal.split('`').find(|it| it.starts_with("--snapshot "))?;
    Some(format!("{command} {choice}"))
        .filter(|it| !command.contains("--snapshot") && is_usable(it))
}

fn is_usable(text: &str) -> bool {
    let is_placeholder =
        |word: &str| word.len() > 1 && word.chars().all(|c| c.is_ascii_uppercase());
    // The text goes to a shell, and can quote the output of a task.
    let is_plain = |c: char| c.is_ascii_alphanumeric() || " -_./=:,@".contains(c);
    text.starts_with("swarmctl ")
        && text.chars().all(is_plain)
        // It would give the service's data up at every later outage too.
        && !text.contains("swarmctl.local-volumes=")
        && !text.split(' ').any(|word| IGNORED.contains(&word) || is_placeholder(word))
}

#[test]
fn first_complete_command_of_each_line_is_taken() {
    let message = "See `swarmctl explain a`, then `swarmctl volume restore a` or `swarmctl node rm w1`\n\
        Run `swarmctl node rm NAME`, `systemctl stop docker` or `swarmctl x; reboot`\n\
        swarmctl: refused\nTo go on: swarmctl volume restore b. Or: swarmctl node rm w2\n  swarmctl volume restore a";
    assert_eq!(commands(message), ["swarmctl volume restore a", "swarmctl volume restore b"]);
    let message = "Bring the former w2 back and run `swarmctl volume move a w1`. Or: `swarmctl x`";
    assert_eq!(commands(message), ["swarmctl x"]);
}

#[test]
fn refused_restore_is_repeated_once_with_the_first_choice() {
    let refusal = "choose one. For this: `--snapshot a1`. For that: `--snapshot b2`";
    let repeated = with_choice("swarmctl volume restore db", refusal).expect("a choice");
    assert_eq!(repeated, "swarmctl volume restore db --snapshot a1");
    assert_eq!(with_choice(&repeated, refusal), None);
    let refusal = "To go back to that copy: `swarmctl volume use v`. Or: `--snapshot a1`";
    assert_eq!(with_choice(&repeated, refusal).as_deref(), Some("swarmctl volume use v"));
}
