//! `docs/reference/settings.md` has every setting of an agent and of the cluster, and every label of ours.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use clap::CommandFactory as _;
use cluster_tests::{flags, generated};
use compose::schema::ValueKind;
use compose::schema::extensions::{EXTENSIONS, Extension, service_labels};
use model::spec::{ClusterSpec, DEFAULT_HEARTBEAT, DEFAULT_TASK_HISTORY};

const WRITE: &str = "cargo test -p cluster-tests --test settings";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace").to_path_buf()
}

#[test]
fn the_page_and_the_settings_file_have_every_setting_of_an_agent() {
    let mut command = agent::config::Flags::command();
    let help = command.render_long_help().to_string();
    generated::keep("reference/settings.md", "generated agent", &flags::table(&help), WRITE);
    let file = fs::read_to_string(root().join("packaging/agent.toml")).expect("agent.toml");
    let of_flags_only = ["config", "check", "help", "version"];
    for name in command.get_arguments().filter_map(|arg| arg.get_long()) {
        let is_there = file.contains(&format!("\n#{name} = "));
        assert_eq!(is_there, !of_flags_only.contains(&name), "{name} in packaging/agent.toml");
    }
}

/// Where the cluster's spec has a setting, docker's flag for it, its default, and what it does.
fn of_cluster() -> Vec<(&'static str, &'static str, String, &'static str)> {
    let heartbeat = format!("{} ms", DEFAULT_HEARTBEAT.0);
    vec![
        (
            "Orchestration.TaskHistoryRetentionLimit",
            "--task-history-limit",
            DEFAULT_TASK_HISTORY.to_string(),
            "Former tasks that are kept in each slot",
        ),
        (
            "Dispatcher.HeartbeatPeriod",
            "--dispatcher-heartbeat",
            heartbeat,
            "Time between two heartbeats of an agent, from 100 ms to 60 s. A node counts as lost after four of them",
        ),
        (
            "CAConfig.NodeCertExpiry",
            "--cert-expiry",
            "90 days".to_owned(),
            "How long a node's certificate is valid, at least 1 hour. Agents renew it in time",
        ),
        (
            "EncryptionConfig.AutoLockManagers",
            "--autolock",
            "false".to_owned(),
            "Managers wait for a key after a restart; also `swarmctl autolock`",
        ),
        (
            "Raft.HeartbeatTick",
            "",
            "1".to_owned(),
            "2 or 3 for [managers that are far apart](../guides/managers.md#managers-far-apart). More counts as 3",
        ),
        (
            "Raft",
            "--snapshot-interval, --max-snapshots",
            String::new(),
            "The rest is stored, without effect",
        ),
        ("TaskDefaults", "", String::new(), "Stored, without effect"),
    ]
}

#[test]
fn the_page_has_every_setting_of_the_cluster() {
    let mut text = String::from(
        "| `docker swarm update` | in the API | default | meaning |\n|---|---|---|---|\n",
    );
    for (place, flags, default, about) in of_cluster() {
        let flags: Vec<String> =
            flags.split(", ").filter(|f| !f.is_empty()).map(|f| format!("`{f}`")).collect();
        let _ = writeln!(text, "| {} | `{place}` | {default} | {about} |", flags.join(", "));
    }
    generated::keep("reference/settings.md", "generated cluster", &text, WRITE);
    // Name and labels are not settings.
    let spec = serde_json::to_value(ClusterSpec::default()).expect("JSON");
    let groups: BTreeSet<&str> =
        spec.as_object().expect("an object").keys().map(String::as_str).collect();
    let listed = of_cluster().into_iter().map(|row| row.0.split('.').next().unwrap_or_default());
    let listed: BTreeSet<&str> = listed.chain(["Name", "Labels"]).collect();
    assert_eq!(groups, listed);
}

#[test]
fn the_page_on_compose_has_every_extension() {
    let mut text = String::from("| key | goes | does |\n|---|---|---|\n");
    for Extension { field, place, about, .. } in EXTENSIONS {
        let _ = writeln!(text, "| `{}` | {place} | {about} |", field.name);
    }
    generated::keep("reference/compose.md", "generated extensions", &text, WRITE);
}

#[test]
fn the_page_has_every_label_of_ours() {
    let mut text =
        String::from("| label | key | values | default | does |\n|---|---|---|---|---|\n");
    for Extension { field, label, default, about, .. } in service_labels() {
        let (rest, values) = match field.kind {
            ValueKind::Bool => ("", "`true`, `false`".to_owned()),
            ValueKind::Duration => ("", "a duration such as `2m`".to_owned()),
            ValueKind::OneOf(words) => ("", format!("`{}`", words.join("`, `"))),
            _ => ("KEY", format!("the keys of `{}`", field.name)),
        };
        let key = field.name;
        let _ = writeln!(text, "| `{label}{rest}` | `{key}` | {values} | {default} | {about} |");
    }
    generated::keep("reference/settings.md", "generated labels", &text, WRITE);
    // Those that agents set on containers and networks are named below the table.
    let page = fs::read_to_string(root().join("docs/reference/settings.md"))
        .expect("docs/reference/settings.md");
    let mut own = BTreeSet::new();
    constants(&root().join("agent/src"), &mut own);
    constants(&root().join("model/src"), &mut own);
    assert!(own.len() > service_labels().count(), "{own:?}");
    // A name with a slash is that of an image.
    for name in own.iter().filter(|name| !name.contains('/')) {
        let end = if name.ends_with('.') { "" } else { "`" };
        assert!(
            page.contains(&format!("`{name}{end}")),
            "{name} is missing in docs/reference/settings.md"
        );
    }
}

/// Names of labels of ours that sources define.
fn constants(folder: &Path, found: &mut BTreeSet<String>) {
    for entry in fs::read_dir(folder).expect("a folder").flatten() {
        let path = entry.path();
        if path.is_dir() {
            constants(&path, found);
            continue;
        }
        let text = fs::read_to_string(&path).expect("a source");
        let values = text.lines().filter_map(|line| line.split_once(": &str = \"swarmctl."));
        found.extend(values.map(|(_, rest)| format!("swarmctl.{}", rest.trim_end_matches("\";"))));
    }
}
