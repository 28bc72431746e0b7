//! Examples for the help of commands that do not bring their own.

use clap::Command;

/// Each goes to the help of the command that it runs.
const EXAMPLES: &[&str] = &[
    "swarmctl leave",
    "swarmctl leave --force      on a manager; can break the quorum",
    "swarmctl takeover --plan",
    "swarmctl takeover --accept node:w3",
    "swarmctl takeover --back",
    "swarmctl takeover --finish --yes",
    "swarmctl scale web=3",
    "swarmctl scale web=3 worker=5 --detach",
    "swarmctl restart shop_web",
    "swarmctl rollout status shop_web",
    "swarmctl rollout pause shop_web",
    "swarmctl rollout resume shop_web",
    "swarmctl rollout promote shop_web",
    "swarmctl rollout abort shop_web",
    "swarmctl service restart shop_web",
    "swarmctl inspect web",
    "swarmctl inspect -f '{{.Spec.Name}}' web",
    "swarmctl autolock on",
    "swarmctl autolock off",
    "swarmctl unlock-key -q",
    "swarmctl unlock-key --rotate",
    "swarmctl unlock",
    "swarmctl unlock < key.txt",
    "swarmctl token worker",
    "swarmctl token manager --rotate -q",
    "swarmctl context create prod -H tcp://192.0.2.10:2376 --tlscacert ca.pem --token-file token",
    "swarmctl context create prod -H tcp://192.0.2.10:2376 --tlscacert ca.pem --tlscert cert.pem --tlskey key.pem",
    "swarmctl context ls --format '{{.Name}} {{.Host}}'",
    "swarmctl context inspect prod",
    "swarmctl context show",
    "swarmctl context use prod",
    "swarmctl context use default",
    "swarmctl context rm --force prod",
    "swarmctl config ls --filter label=team=web",
    "swarmctl config inspect site.conf",
    "swarmctl config inspect --data site.conf",
    "swarmctl config rm site.conf",
    "swarmctl secret ls",
    "swarmctl secret ls -q --filter name=db",
    "swarmctl secret inspect db_password",
    "swarmctl secret rm db_password",
    "swarmctl network ls --filter driver=overlay",
    "swarmctl network inspect --verbose back",
    "swarmctl network inspect -f '{{.IPAM.Config.0.Subnet}}' back",
    "swarmctl network rm back",
    "swarmctl volume ls",
    "swarmctl volume ls --cluster -f dangling=true",
    "swarmctl volume inspect data",
    "swarmctl volume rm data",
    "swarmctl volume rm --node w1 shop_data",
    "swarmctl volume move shop_data w2",
    "swarmctl volume move --rate 50M /srv/uploads",
    "swarmctl volume backup shop_db",
    "swarmctl volume snapshots shop_db",
    "swarmctl volume restore shop_db",
    "swarmctl volume restore shop_db --snapshot 6d4f97d8 --into rehearsal",
    "swarmctl volume operations",
    "swarmctl volume wait 7",
    "swarmctl volume cancel 7",
    "swarmctl repository add offsite s3:https://s3.example.com/backups --password-file password --env-file s3.env",
    "swarmctl repository ls",
    "swarmctl recover s3:https://s3.example.com/backups --password-file password --env-file s3.env",
    "swarmctl repository snapshots offsite",
    "swarmctl repository backup offsite",
    "swarmctl repository check offsite",
    "swarmctl repository unlock offsite",
    "swarmctl repository rm offsite",
    "swarmctl volume forget --node w1 shop_data",
    "swarmctl volume use --node w2 shop_data",
    "swarmctl node ls",
    "swarmctl node ls --filter role=worker --format '{{.Hostname}} {{.Status}}'",
    "swarmctl node inspect self",
    "swarmctl node inspect -f '{{.Status.Addr}}' w1",
    "swarmctl node ps w1",
    "swarmctl node ps --running w1 w2",
    "swarmctl node promote w1 w2",
    "swarmctl node demote m3",
    "swarmctl node rm w2",
    "swarmctl node rm --force w2      even if it is up, and gives up its data",
    "swarmctl service ls",
    "swarmctl service ls --filter label=tier=front --format json",
    "swarmctl service ps web",
    "swarmctl service ps --running --no-trunc web db",
    "swarmctl service inspect web",
    "swarmctl service inspect -f '{{json .Endpoint.Ports}}' web",
    "swarmctl service scale web=5",
    "swarmctl service scale web=5 api=3 --timeout 2m",
    "swarmctl service rollback web",
    "swarmctl service logs -f --tail 20 web",
    "swarmctl service logs --since 10m web",
    "swarmctl service rm web api",
    "swarmctl stack ls",
    "swarmctl stack services shop",
    "swarmctl stack ps --running shop",
    "swarmctl stack history shop",
    "swarmctl stack history shop 3      print revision 3 as JSON",
    "swarmctl stack rollback shop             to the last working revision",
    "swarmctl stack rollback shop --to 3",
    "swarmctl stack rollback shop --to 3 --plan   what would change",
    "swarmctl stack rm shop",
    "swarmctl stack rm --detach=false shop",
    "swarmctl ps",
    "swarmctl ps shop",
    "swarmctl ps --filter node=w1 --format '{{.Name}} {{.CurrentState}}'",
    "swarmctl logs -f web worker",
    "swarmctl logs --tail 50 -t web.2",
    "swarmctl logs --since 1d --until 8h web",
    "swarmctl logs --all --since 8h web      include removed containers",
    "swarmctl logs --grep timeout --since 1h      in the whole cluster",
    "swarmctl logs --field level=error shop",
    "swarmctl job ls",
    "swarmctl job rm resize",
];

/// Adds the examples to the command's help.
pub fn with_examples(command: Command) -> Command {
    add(command, "swarmctl")
}

fn add(command: Command, above: &str) -> Command {
    command.mut_subcommands(|mut sub| {
        let words = format!("{above} {}", sub.get_name());
        let is_below = |line: &str| {
            sub.get_subcommands().any(|it| runs(line, &format!("{words} {}", it.get_name())))
        };
        let mut lines = EXAMPLES.to_vec();
        lines.retain(|line| runs(line, &words) && !is_below(line));
        if !lines.is_empty() && sub.get_after_help().is_none() {
            let title = if lines.len() == 1 { "Example" } else { "Examples" };
            sub = sub.after_help(format!("{title}:\n  {}", lines.join("\n  ")));
        }
        add(sub, &words)
    })
}

fn runs(line: &str, command: &str) -> bool {
    line.strip_prefix(command).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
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
        for line in EXAMPLES {
            let runs = |words: &str| runs(line, &format!("swarmctl {words}"));
            assert!(
                found.iter().any(|(words, _)| runs(words)) || runs("token"),
                "no command: {line}"
            );
        }
    }
}
