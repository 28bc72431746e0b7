//! Reads Traefik's configuration from flags, variables, YAML and TOML into the form of its labels:
//! `entrypoints.web.address`, with lists joined by commas.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, bail, ensure};
use model::spec::Labels;
use serde_json::Value;

/// Flat keys and their values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Config(pub Labels);

impl Config {
    /// Takes `--key=value`, `--key value` and `--key`. A repeated key adds to a list.
    pub fn of_flags(arguments: &[String]) -> Config {
        let (mut config, mut rest) = (Builder::default(), arguments.iter().peekable());
        while let Some(argument) = rest.next() {
            let Some(flag) = argument.strip_prefix('-') else { continue };
            let (key, value) = flag.split_once('=').unwrap_or_else(|| {
                (flag, rest.next_if(|next| !next.starts_with('-')).map_or("true", String::as_str))
            });
            config.append(key.trim_start_matches('-'), value);
        }
        config.build()
    }

    /// Takes `TRAEFIK_ENTRYPOINTS_WEB_ADDRESS=:80`; a number in the name is an index.
    pub fn of_variables(variables: &[String]) -> Config {
        let mut config = Builder::default();
        for (name, value) in
            variables.iter().filter_map(|it| it.strip_prefix("TRAEFIK_")?.split_once('='))
        {
            let parts = name.split('_').map(|part| match part.parse::<u32>() {
                Ok(index) => format!("[{index}]"),
                Err(_) => format!(".{part}"),
            });
            config.append(parts.collect::<String>().trim_start_matches('.'), value);
        }
        config.build().lowercased()
    }

    /// Takes the labels below `traefik.`.
    pub fn of_labels(labels: &Labels) -> Config {
        Config(labels.clone()).lowercased().section("traefik")
    }

    /// Errors name the place and quote nothing: these files hold passwords.
    pub fn of_file(path: &str, text: &str) -> anyhow::Result<Config> {
        let text = text.trim_start_matches('\u{feff}');
        let is_template = |line: &str| !line.trim_start().starts_with('#') && line.contains("{{");
        if let Some(line) = text.lines().position(is_template) {
            bail!(
                "{path}:{} has a Go template, which only Traefik can expand; write its result into the file",
                line + 1
            );
        }
        let value: Value = if path.to_lowercase().ends_with(".toml") {
            toml::from_str(text).map_err(|error| {
                let line = error.span().map_or(0, |span| text[..span.start].matches('\n').count());
                anyhow::anyhow!("{path}:{}: invalid TOML", line + 1)
            })?
        } else {
            let invalid = |error: serde_yaml::Error| {
                anyhow::anyhow!(
                    "{path}:{}: invalid YAML",
                    error.location().map_or(1, |it| it.line())
                )
            };
            let mut yaml: serde_yaml::Value = serde_yaml::from_str(text).map_err(invalid)?;
            yaml.apply_merge().map_err(invalid)?;
            serde_json::to_value(yaml).with_context(|| format!("{path}: a key is not text"))?
        };
        ensure!(value.is_object() || value.is_null(), "{path}: expected keys and values");
        let mut config = Builder::default();
        for (key, value) in value.as_object().into_iter().flatten() {
            config.flatten(key, value);
        }
        Ok(config.build())
    }

    /// Traefik ignores the case of keys, except for the names that users give.
    pub fn lowercased(&self) -> Config {
        Config(self.0.iter().map(|(key, value)| (key.to_lowercase(), value.clone())).collect())
    }

    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    pub fn flag(&self, key: &str) -> Option<bool> {
        self.get(key).map(|text| matches!(&*text.to_lowercase(), "true" | "t" | "1"))
    }

    /// Whether a section is there, and not turned off.
    pub fn has(&self, key: &str) -> bool {
        self.flag(key)
            .unwrap_or_else(|| self.0.contains_key(key) || !self.section(key).0.is_empty())
    }

    /// The keys below one, without it.
    pub fn section(&self, key: &str) -> Config {
        let below = self.0.iter().filter_map(|(name, value)| {
            Some((name.strip_prefix(key)?.strip_prefix('.')?.to_owned(), value.clone()))
        });
        Config(below.collect())
    }

    /// The first parts of its keys, each with the keys below.
    pub fn sections(&self) -> Vec<(&str, Config)> {
        let names: BTreeSet<&str> = self.0.keys().filter_map(|key| key.split('.').next()).collect();
        names.into_iter().map(|name| (name, self.section(name))).collect()
    }
}

/// Keys as they were first spelt, and their values, by the key in lower case.
#[derive(Default)]
struct Builder(BTreeMap<String, (String, String)>);

impl Builder {
    fn flatten(&mut self, key: &str, value: &Value) {
        match value {
            // As `tls: {}` does, a section without settings turns something on.
            Value::Object(map) if map.is_empty() => self.append(key, "true"),
            Value::Null => self.append(key, ""),
            Value::Object(map) => {
                map.iter().for_each(|(name, value)| self.flatten(&format!("{key}.{name}"), value));
            }
            Value::Array(items) => {
                for (index, item) in items.iter().enumerate() {
                    let indexed = format!("{key}[{index}]");
                    self.flatten(if item.is_object() { &indexed } else { key }, item);
                }
            }
            Value::String(text) => self.append(key, text),
            Value::Bool(_) | Value::Number(_) => self.append(key, &value.to_string()),
        }
    }

    /// A repeated flag counts once.
    fn append(&mut self, key: &str, value: &str) {
        let new = || (key.to_owned(), value.to_owned());
        let (_, list) = self.0.entry(key.to_ascii_lowercase()).or_insert_with(new);
        if list != value {
            list.extend([",", value]);
        }
    }

    fn build(self) -> Config {
        Config(self.0.into_values().collect())
    }
}

/// Expands `{{ env "NAME" }}`, the one action that is usual in dynamic files. Others stay.
pub(super) fn expand_env<'a>(text: &str, variable: impl Fn(&str) -> Option<&'a str>) -> String {
    let expand = |part: &str| {
        let (action, rest) = part.split_once("}}")?;
        let quoted = action.trim().strip_prefix("env ")?.trim_start();
        let name = quoted.strip_prefix(['"', '`'])?.strip_suffix(['"', '`'])?;
        let is_name = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        is_name.then(|| [variable(name).unwrap_or(""), rest].concat())
    };
    let mut parts = text.split("{{");
    let mut expanded = parts.next().unwrap_or("").to_owned();
    expanded.extend(parts.map(|part| expand(part).unwrap_or_else(|| ["{{", part].concat())));
    expanded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_notation_gives_the_same_keys() {
        let words = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let flags = "traefik --entryPoints.s.address :443 --entrypoints.s.http.middlewares=a \
            --entrypoints.s.http.middlewares=b --entrypoints.s.http.tls.domains[0].main=x --providers.swarm --providers.swarm";
        let variables = "TRAEFIK_ENTRYPOINTS_S_ADDRESS=:443 TRAEFIK_ENTRYPOINTS_S_HTTP_MIDDLEWARES=a,b \
            TRAEFIK_ENTRYPOINTS_S_HTTP_TLS_DOMAINS_0_MAIN=x TRAEFIK_PROVIDERS_SWARM=true HOME=/";
        let yaml = "\u{feff}entryPoints:\r\n  s:\r\n    <<: {address: ':443'}\r\n    http: {middlewares: [a, b], tls: {domains: [{main: x}]}}\r\nproviders: {swarm: {}}";
        let toml = "[entryPoints.s]\naddress = ':443'\nhttp.middlewares = ['a', 'b']\n[[entryPoints.s.http.tls.domains]]\nmain = 'x'\n[providers.swarm]";
        let expected = Config::of_flags(&words(flags)).lowercased();
        assert_eq!(expected.0.len(), 4);
        assert_eq!(Config::of_variables(&words(variables)), expected);
        assert_eq!(Config::of_file("t.yml", yaml).expect("valid").lowercased(), expected);
        assert_eq!(Config::of_file("t.toml", toml).expect("valid").lowercased(), expected);
    }

    #[test]
    fn unreadable_file_is_refused_with_its_line_and_without_its_text() {
        for (path, text) in
            [("a.yml", "a: 1\nb: {{ env \"s3cret\" }}"), ("a.toml", "a = 1\nb = s3cret")]
        {
            let error = Config::of_file(path, text).expect_err("invalid").to_string();
            assert!(
                error.starts_with(&format!("{path}:2")) && !error.contains("s3cret"),
                "{error}"
            );
        }
    }

    #[test]
    fn only_plain_env_actions_are_expanded() {
        let text = r#"a.{{env "D"}} {{ env `UNSET` }}{{ env "D" | default "x" }}"#;
        let expanded = expand_env(text, |name| (name == "D").then_some("org"));
        assert_eq!(expanded, r#"a.org {{ env "D" | default "x" }}"#);
    }
}
