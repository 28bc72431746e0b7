//! Examples for the help of commands that do not bring their own.

use clap::Command;

/// Each command's path and its examples, one per line.
const EXAMPLES: &[(&str, &[&str])] = &[
    (
        "leave",
        &["swarmctl leave", "swarmctl leave --force      on a manager; can break the quorum"],
    ),
    (
        "takeover",
        &[
            "swarmctl takeover --plan",
            "swarmctl takeover --accept node:w3",
            "swarmctl takeover --back",
            "swarmctl takeover --finish --yes",
        ],
    ),
    ("scale", &["swarmctl scale web=3", "swarmctl scale web=3 worker=5 --detach"]),
    ("restart", &["swarmctl restart shop_web"]),
    ("rollout status", &["swarmctl rollout status shop_web"]),
    ("rollout pause", &["swarmctl rollout pause shop_web"]),
    ("rollout resume", &["swarmctl rollout resume shop_web"]),
    ("rollout promote", &["swarmctl rollout promote shop_web"]),
    ("rollout abort", &["swarmctl rollout abort shop_web"]),
    ("service restart", &["swarmctl service restart shop_web"]),
    ("inspect", &["swarmctl inspect web", "swarmctl inspect -f '{{.Spec.Name}}' web"]),
    ("autolock", &["swarmctl autolock on", "swarmctl autolock off"]),
    ("unlock-key", &["swarmctl unlock-key -q", "swarmctl unlock-key --rotate"]),
    ("unlock", &["swarmctl unlock", "swarmctl unlock < key.txt"]),
    ("token", &["swarmctl token worker", "swarmctl token manager --rotate -q"]),
    (
        "context create",
        &[
            "swarmctl context create prod -H tcp://192.0.2.10:2376 --tlscacert ca.pem --token-file token",
            "swarmctl context create prod -H tcp://192.0.2.10:2376 --tlscacert ca.pem --tlscert cert.pem --tlskey key.pem",
        ],
    ),
    ("context ls", &["swarmctl context ls --format '{{.Name}} {{.Host}}'"]),
    ("context inspect", &["swarmctl context inspect prod"]),
    ("context show", &["swarmctl context show"]),
    ("context use", &["swarmctl context use prod", "swarmctl context use default"]),
    ("context rm", &["swarmctl context rm --force prod"]),
    (
        "config",
        &[
            "swarmctl config -c compose.yml              validate and print a Compose file",
            "swarmctl config create site.conf ./site.conf",
            "swarmctl config ls",
        ],
    ),
    ("config ls", &["swarmctl config ls --filter label=team=web"]),
    (
        "config inspect",
        &["swarmctl config inspect site.conf", "swarmctl config inspect --data site.conf"],
    ),
    ("config rm", &["swarmctl config rm site.conf"]),
    ("secret ls", &["swarmctl secret ls", "swarmctl secret ls -q --filter name=db"]),
    ("secret inspect", &["swarmctl secret inspect db_password"]),
    ("secret rm", &["swarmctl secret rm db_password"]),
    ("network ls", &["swarmctl network ls --filter driver=overlay"]),
    (
        "network inspect",
        &[
            "swarmctl network inspect --verbose back",
            "swarmctl network inspect -f '{{.IPAM.Config.0.Subnet}}' back",
        ],
    ),
    ("network rm", &["swarmctl network rm back"]),
    ("volume ls", &["swarmctl volume ls", "swarmctl volume ls --cluster -f dangling=true"]),
    ("volume inspect", &["swarmctl volume inspect data"]),
    ("volume rm", &["swarmctl volume rm data", "swarmctl volume rm --node w1 shop_data"]),
    (
        "volume move",
        &["swarmctl volume move shop_data w2", "swarmctl volume move --rate 50M /srv/uploads"],
    ),
    ("volume backup", &["swarmctl volume backup shop_db"]),
    ("volume snapshots", &["swarmctl volume snapshots shop_db"]),
    (
        "volume restore",
        &[
            "swarmctl volume restore shop_db",
            "swarmctl volume restore shop_db --snapshot 6d4f97d8 --into rehearsal",
        ],
    ),
    ("volume operations", &["swarmctl volume operations"]),
    ("volume wait", &["swarmctl volume wait 7"]),
    ("volume cancel", &["swarmctl volume cancel 7"]),
    (
        "repository add",
        &[
            "swarmctl repository add offsite s3:https://s3.example.com/backups --password-file password --env-file s3.env",
        ],
    ),
    ("repository ls", &["swarmctl repository ls"]),
    (
        "recover",
        &[
            "swarmctl recover s3:https://s3.example.com/backups --password-file password --env-file s3.env",
        ],
    ),
    ("repository snapshots", &["swarmctl repository snapshots offsite"]),
    ("repository backup", &["swarmctl repository backup offsite"]),
    ("repository check", &["swarmctl repository check offsite"]),
    ("repository unlock", &["swarmctl repository unlock offsite"]),
    ("repository rm", &["swarmctl repository rm offsite"]),
    ("volume forget", &["swarmctl volume forget --node w1 shop_data"]),
    ("volume use", &["swarmctl volume use --node w2 shop_data"]),
    (
        "node ls",
        &[
            "swarmctl node ls",
            "swarmctl node ls --filter role=worker --format '{{.Hostname}} {{.Status}}'",
        ],
    ),
    (
        "node inspect",
        &["swarmctl node inspect self", "swarmctl node inspect -f '{{.Status.Addr}}' w1"],
    ),
    ("node ps", &["swarmctl node ps w1", "swarmctl node ps --running w1 w2"]),
    ("node promote", &["swarmctl node promote w1 w2"]),
    ("node demote", &["swarmctl node demote m3"]),
    ("node rm", &["swarmctl node rm w2", "swarmctl node rm --force w2      even if it is up"]),
    (
        "service ls",
        &["swarmctl service ls", "swarmctl service ls --filter label=tier=front --format json"],
    ),
    ("service ps", &["swarmctl service ps web", "swarmctl service ps --running --no-trunc web db"]),
    (
        "service inspect",
        &[
            "swarmctl service inspect web",
            "swarmctl service inspect -f '{{json .Endpoint.Ports}}' web",
        ],
    ),
    (
        "service scale",
        &["swarmctl service scale web=5", "swarmctl service scale web=5 api=3 --timeout 2m"],
    ),
    ("service rollback", &["swarmctl service rollback web"]),
    (
        "service logs",
        &["swarmctl service logs -f --tail 20 web", "swarmctl service logs --since 10m web"],
    ),
    ("service rm", &["swarmctl service rm web api"]),
    ("stack ls", &["swarmctl stack ls"]),
    ("stack services", &["swarmctl stack services shop"]),
    ("stack ps", &["swarmctl stack ps --running shop"]),
    (
        "stack history",
        &[
            "swarmctl stack history shop",
            "swarmctl stack history shop 3      print revision 3 as JSON",
        ],
    ),
    (
        "stack rollback",
        &[
            "swarmctl stack rollback shop             to the last working revision",
            "swarmctl stack rollback shop --to 3",
            "swarmctl stack rollback shop --to 3 --plan   what would change",
        ],
    ),
    ("stack rm", &["swarmctl stack rm shop", "swarmctl stack rm --detach=false shop"]),
    ("ps", &["swarmctl ps", "swarmctl ps --filter node=w1 --format '{{.Name}} {{.CurrentState}}'"]),
    (
        "logs",
        &[
            "swarmctl logs -f web",
            "swarmctl logs --tail 50 -t web.2",
            "swarmctl logs --since 1d --until 8h web",
            "swarmctl logs --all --since 8h web      include removed containers",
            "swarmctl logs --grep timeout --since 1h      in the whole cluster",
            "swarmctl logs --field level=error shop",
        ],
    ),
    ("job ls", &["swarmctl job ls"]),
    ("job rm", &["swarmctl job rm resize"]),
];

/// Adds the examples to the command's help.
pub fn with_examples(command: Command) -> Command {
    add(command, "")
}

fn add(command: Command, above: &str) -> Command {
    command.mut_subcommands(|sub| {
        let words = format!("{above} {}", sub.get_name()).trim().to_owned();
        let known = EXAMPLES.iter().find(|(name, _)| *name == words);
        let sub = match known {
            Some((_, lines)) if sub.get_after_help().is_none() => {
                let title = if lines.len() == 1 { "Example" } else { "Examples" };
                sub.after_help(format!("{title}:\n  {}", lines.join("\n  ")))
            }
            _ => sub,
        };
        add(sub, &words)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Collects every runnable command with its path.
    fn leaves(command: &Command, above: &str, found: &mut Vec<(String, bool)>) {
        for sub in command.get_subcommands().filter(|s| !s.is_hide_set()) {
            let words = format!("{above} {}", sub.get_name()).trim().to_owned();
            if sub.get_subcommands().next().is_some() {
                leaves(sub, &words, found);
            } else {
                let help = sub.get_after_help().or(sub.get_after_long_help());
                let shown = help.is_some_and(|help| help.to_string().contains("swarmctl "));
                found.push((words, shown));
            }
        }
    }

    #[test]
    fn every_command_shows_an_example() {
        let mut found = Vec::new();
        leaves(&crate::command(), "", &mut found);
        // The lab's own help says how it is used.
        let without: Vec<&str> = found
            .iter()
            .filter(|(words, shown)| !shown && !words.starts_with("lab"))
            .map(|(words, _)| words.as_str())
            .collect();
        assert!(without.is_empty(), "no example: {}", without.join(", "));
        for (words, lines) in EXAMPLES {
            let known =
                found.iter().any(|(name, _)| name == words) || ["config", "token"].contains(words);
            assert!(known, "there is no command {words}");
            assert!(lines.iter().all(|line| line.starts_with("swarmctl")), "{words}");
        }
    }
}
