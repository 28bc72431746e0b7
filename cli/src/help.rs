//! The top-level help, grouped by task, and hints for the commands of Docker and Compose.

use std::ffi::OsString;
use std::fmt::Write as _;

use clap::Command;

/// Commands that are in no group are listed last.
const GROUPS: [(&str, &str); 5] = [
    ("Everyday", "deploy status ps logs run exec restart scale dashboard"),
    ("Application", "stack service rollout job config secret volume network ingress edit convert"),
    ("Troubleshooting", "explain events top stats inspect cp port-forward doctor"),
    (
        "Cluster",
        "cluster init join leave takeover node rebalance backup restore repository recover notify",
    ),
    ("Security", "login logout whoami token oidc audit ca autolock unlock unlock-key"),
];

/// Lists the commands under headings, of which clap has only one.
pub fn grouped(command: Command) -> Command {
    let (header, literal) =
        (*command.get_styles().get_header(), *command.get_styles().get_literal());
    let mut rest: Vec<&Command> =
        command.get_subcommands().filter(|sub| !sub.is_hide_set()).collect();
    let width = rest.iter().map(|sub| sub.get_name().len()).max().unwrap_or(0);
    let mut groups = Vec::new();
    for (title, names) in GROUPS {
        let members = names.split(' ').filter_map(|name| {
            let at = rest.iter().position(|sub| sub.get_name() == name)?;
            Some(rest.remove(at))
        });
        groups.push((title, members.collect::<Vec<_>>()));
    }
    groups.push(("Other", rest));
    let mut text = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (title, members) in groups {
        let _ = writeln!(text, "\n{header}{title} commands:{header:#}");
        for sub in members {
            let about = sub.get_about().map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(text, "  {literal}{:<width$}{literal:#}  {about}", sub.get_name());
        }
    }
    let _ = write!(text, "\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    command.help_template(text)
}

/// What to type instead, if the line has a command of Docker or Compose that we lack.
///
/// They are no aliases: Compose takes the project from the directory, and `down web` means a service.
pub fn instead(command: Command, words: &[OsString]) -> Option<String> {
    let matches = command.allow_external_subcommands(true).try_get_matches_from(words).ok()?;
    let name = matches.subcommand_name()?;
    let advice = match name {
        "up" | "compose" | "apply" => "to start or update a stack: swarmctl deploy STACK",
        "down" => "to remove a stack and keep its named volumes: swarmctl stack rm STACK",
        "rollback" => "use swarmctl stack rollback STACK, or swarmctl service rollback SERVICE",
        "build" | "push" => "to build images and deploy them: swarmctl deploy STACK --build",
        "pull" => "nodes pull images when you deploy: swarmctl deploy STACK",
        "stop" | "kill" => "to stop a service: swarmctl scale STACK_SERVICE=0",
        "start" => "to start a stopped service: swarmctl scale SERVICE=1",
        "ls" | "images" | "port" => "use swarmctl service ls, or swarmctl stack ls",
        "rm" => "use swarmctl service rm STACK_SERVICE, or swarmctl stack rm STACK",
        "swarm" => "use swarmctl init, join, leave or token",
        _ => return None,
    };
    Some(format!("there is no command `{name}`\n{advice}"))
}
