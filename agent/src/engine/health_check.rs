//! Reads a container's health check, in which the engine has merged those of spec and image.

use model::spec::Hook;
use model::{Millis, Timestamp};
use serde_json::Value;
use transport::image_archive::strings;

/// Docker's default of both `Interval` and `Timeout`.
const DEFAULT_PERIOD: Millis = Millis::from_secs(30);

/// A health check that the agent runs ahead of the engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthCheck {
    /// Like the engine's check, it gets the container's user, directory and variables.
    pub exec: Hook,
    pub interval: Millis,
    pub timeout: Millis,
    /// When the engine's last check began, if it failed.
    pub failed_at: Option<Timestamp>,
}

impl HealthCheck {
    /// `None` if the container has no check, or has the engine check early.
    pub(super) fn read(document: &Value) -> Option<HealthCheck> {
        let config = &document["Config"];
        let check = &config["Healthcheck"];
        let period = |key: &str| check[key].as_i64().filter(|it| *it > 0).map(Millis::from_nanos);
        // Engines before 25 drop `StartInterval`.
        if period("StartInterval").is_some() && period("StartPeriod").is_some() {
            return None;
        }
        let (test, shell) = (strings(&check["Test"]), strings(&config["Shell"]));
        let (kind, arguments) = test.split_first().filter(|(_, rest)| !rest.is_empty())?;
        let mut command = match kind.as_str() {
            "CMD" => Vec::new(),
            "CMD-SHELL" if shell.is_empty() => vec!["/bin/sh".to_owned(), "-c".to_owned()],
            "CMD-SHELL" => shell,
            _ => return None,
        };
        command.extend_from_slice(arguments);
        // PostgreSQL's image sets a new database up with a temporary server on its Unix socket.
        // Frequent checks would find that one, and dependents would start too soon.
        let needs_tcp = command.iter().any(|word| word.contains("pg_isready"))
            && !strings(&config["Env"]).iter().any(|it| it.starts_with("PGHOST="));
        let env = Vec::from_iter(needs_tcp.then(|| "PGHOST=127.0.0.1".to_owned()));
        Some(HealthCheck {
            exec: Hook { command, env, ..Hook::default() },
            interval: period("Interval").unwrap_or(DEFAULT_PERIOD),
            timeout: period("Timeout").unwrap_or(DEFAULT_PERIOD),
            failed_at: failed_at(document),
        })
    }
}

fn failed_at(document: &Value) -> Option<Timestamp> {
    let log = document["State"]["Health"]["Log"].as_array()?;
    let failed = log.last().filter(|entry| entry["ExitCode"] != 0)?;
    let began: jiff::Timestamp = failed["Start"].as_str()?.parse().ok()?;
    u64::try_from(began.as_millisecond()).ok().map(Timestamp)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn command_is_the_one_that_the_engine_runs() {
        for (check, shell, expected) in [
            (json!({"Test": ["CMD", "a", "b"]}), json!(["bash", "-c"]), Some("a|b")),
            (json!({"Test": ["CMD-SHELL", "a b"]}), Value::Null, Some("/bin/sh|-c|a b")),
            (json!({"Test": ["CMD-SHELL", "a"]}), json!(["bash", "-c"]), Some("bash|-c|a")),
            (
                json!({"Test": ["CMD", "a"], "StartPeriod": 9, "StartInterval": 1}),
                Value::Null,
                None,
            ),
            (json!({"Test": ["NONE"]}), Value::Null, None),
            (Value::Null, Value::Null, None),
        ] {
            let read =
                HealthCheck::read(&json!({"Config": {"Healthcheck": check, "Shell": shell}}));
            assert_eq!(read.map(|it| it.exec.command.join("|")).as_deref(), expected);
        }
    }

    #[test]
    fn pg_isready_without_a_host_asks_over_tcp() {
        for (variable, added) in [("A=1", "PGHOST=127.0.0.1"), ("PGHOST=/run", "")] {
            let config = json!({"Healthcheck": {"Test": ["CMD", "pg_isready"]}, "Env": [variable]});
            let check = HealthCheck::read(&json!({"Config": config})).expect("a check");
            assert_eq!(check.exec.env.concat(), added);
        }
    }

    #[test]
    fn last_check_has_a_time_only_if_it_failed() {
        for (code, expected) in [(0, None), (-1, Some(Timestamp(1_500)))] {
            let log = json!([{"Start": "1970-01-01T01:00:01.5+01:00", "ExitCode": code}]);
            assert_eq!(failed_at(&json!({"State": {"Health": {"Log": log}}})), expected);
        }
    }
}
