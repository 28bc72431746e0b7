//! This user's logins at registries, as `docker login` stored them.
//!
//! Input: docker's `config.json` and the credential helpers that it names. Output: the API's
//! registry authentication headers. A helper is called once for each registry.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use data_encoding::{BASE64, BASE64URL};
use model::registry::host_of;
use serde_json::{Map, Value, json};

use crate::endpoint::contexts::docker_folder;
use crate::endpoint::environment;

/// The header that carries the login for one image.
pub const HEADER: &str = "x-registry-auth";

/// The header that carries several logins by registry, as docker uses for builds.
const CONFIG_HEADER: &str = "x-registry-config";

/// The key of Docker Hub in docker's configuration.
const HUB: &str = "https://index.docker.io/v1/";

/// The user name that a credential helper returns with an identity token.
const TOKEN_USER: &str = "<token>";

/// Logins by registry, as docker's file names it. Empty when none are to be sent.
#[derive(Default)]
pub struct Logins(BTreeMap<String, Value>);

impl Logins {
    /// Loads the logins for the registries of `images`.
    ///
    /// # Errors
    /// When docker's file or a credential helper cannot be read.
    pub fn of<'i>(images: impl Iterator<Item = &'i str>) -> anyhow::Result<Logins> {
        let Some(folder) = docker_folder(&environment) else { return Ok(Logins::default()) };
        let path = folder.join("config.json");
        match std::fs::read_to_string(&path) {
            Ok(text) => Logins::stored(&text, images, &path),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(Logins::default()),
            Err(e) => anyhow::bail!("{}: {e}", path.display()),
        }
    }

    fn stored<'i>(
        text: &str,
        images: impl Iterator<Item = &'i str>,
        path: &Path,
    ) -> anyhow::Result<Logins> {
        let config: Value =
            serde_json::from_str(text).map_err(|e| anyhow::anyhow!("{}: {e}", path.display()))?;
        let mut found = BTreeMap::new();
        for registry in images.map(registry_of).collect::<BTreeSet<_>>() {
            found.insert(registry.clone(), login(&config, &registry)?);
        }
        found.retain(|_, login| !login.is_null());
        Ok(Logins(found))
    }

    /// The value of [`HEADER`] for an image; none when there is no login.
    #[must_use]
    pub fn header(&self, image: &str) -> Option<String> {
        self.0.get(&registry_of(image)).map(encoded)
    }

    /// The headers that carry all of them. One alone goes in the header that every manager reads.
    #[must_use]
    pub fn headers(&self) -> Vec<(&'static str, String)> {
        let mut headers = Vec::new();
        if let (1, Some(only)) = (self.0.len(), self.0.values().next()) {
            headers.push((HEADER, encoded(only)));
        }
        if !self.0.is_empty() {
            headers.push((CONFIG_HEADER, encoded(&json!(self.0))));
        }
        headers
    }
}

fn encoded(value: &Value) -> String {
    BASE64URL.encode(value.to_string().as_bytes())
}

/// The credentials for a registry; null if there are none.
fn login(config: &Value, registry: &str) -> anyhow::Result<Value> {
    let helper = entry(&config["credHelpers"], registry).or(config.get("credsStore"));
    let entry = match helper.and_then(Value::as_str).filter(|helper| !helper.is_empty()) {
        Some(helper) => query_helper(helper, registry)?,
        None => entry(&config["auths"], registry).cloned().unwrap_or_default(),
    };
    let mut login = Map::new();
    let pair = entry["auth"].as_str().and_then(|auth| BASE64.decode(auth.as_bytes()).ok());
    let pair = pair.and_then(|pair| String::from_utf8(pair).ok());
    if let Some((user, password)) = pair.as_deref().and_then(|pair| pair.split_once(':')) {
        login.insert("username".into(), user.into());
        login.insert("password".into(), password.trim_end_matches('\0').into());
    }
    for key in ["username", "password", "identitytoken", "registrytoken"] {
        if let Some(value) = entry[key].as_str().filter(|value| !value.is_empty()) {
            login.insert(key.into(), value.into());
        }
    }
    login.retain(|_, value| value != "");
    if login.is_empty() {
        return Ok(Value::Null);
    }
    login.insert("serveraddress".into(), registry.into());
    Ok(Value::Object(login))
}

/// A registry's entry in a map of `config.json`. Older docker versions used URLs as keys.
fn entry<'v>(map: &'v Value, registry: &str) -> Option<&'v Value> {
    let map = map.as_object()?;
    map.get(registry)
        .or_else(|| map.iter().find(|(key, _)| host_of(key) == host_of(registry)).map(|(_, v)| v))
}

/// Queries a credential helper; returns an entry in `config.json` format, or null.
fn query_helper(helper: &str, registry: &str) -> anyhow::Result<Value> {
    let program = format!("docker-credential-{helper}");
    let failed = |why: &str| anyhow::anyhow!("the credential helper {program}: {why}");
    let mut child = Command::new(&program)
        .arg("get")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|e| failed(&e.to_string()))?;
    if let Some(mut stdin) = child.stdin.take() {
        // A helper that fails immediately may not read its input.
        let _ = stdin.write_all(registry.as_bytes());
    }
    let output = child.wait_with_output()?;
    if !output.status.success() {
        // All helpers report missing credentials with the same message on standard output.
        let stdout = String::from_utf8_lossy(&output.stdout);
        if stdout.contains("credentials not found") {
            return Ok(Value::Null);
        }
        return Err(failed(match stdout.trim() {
            "" => "it failed and did not say why",
            stdout => stdout,
        }));
    }
    let response: Value =
        serde_json::from_slice(&output.stdout).map_err(|_| failed("its answer is not JSON"))?;
    Ok(if response["Username"] == TOKEN_USER {
        json!({ "identitytoken": response["Secret"] })
    } else {
        json!({ "username": response["Username"], "password": response["Secret"] })
    })
}

/// The registry of an image, as docker's file names it.
fn registry_of(image: &str) -> String {
    match model::registry::registry_of(image) {
        "docker.io" => HUB.to_owned(),
        host => host.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(text: &str, image: &str) -> Value {
        let logins = Logins::stored(text, [image].into_iter(), Path::new("config.json"));
        let Some(header) = logins.expect("readable").header(image) else { return Value::Null };
        let bytes = BASE64URL.decode(header.as_bytes()).expect("base64");
        serde_json::from_slice(&bytes).expect("JSON")
    }

    #[test]
    fn the_login_of_the_image_s_registry_is_found_under_every_name_that_docker_gave_it() {
        let ann =
            |server: &str| json!({"username":"ann","password":"secret","serveraddress":server});
        for (key, image, server) in [
            ("reg.example:5000", "reg.example:5000/shop/web:1", Some("reg.example:5000")),
            ("https://reg.example:5000", "reg.example:5000/shop/web:1", Some("reg.example:5000")),
            ("https://reg.example/v1/", "reg.example/web", Some("reg.example")),
            (HUB, "shop/web", Some(HUB)),
            (HUB, "docker.io/shop/web", Some(HUB)),
            ("docker.io", "redis", Some(HUB)),
            ("reg.example:5000", "shop/web", None),
            ("reg.example", "reg.example:5000/web", None),
        ] {
            // "ann:secret"
            let text = json!({"auths": {key: {"auth": "YW5uOnNlY3JldA=="}}}).to_string();
            assert_eq!(found(&text, image), server.map_or(Value::Null, ann), "{key} {image}");
        }
        assert!(Logins::stored("{", ["a"].into_iter(), Path::new("config.json")).is_err());
    }

    #[test]
    fn an_entry_without_a_login_is_none() {
        assert_eq!(found(r#"{"auths":{"reg.example":{}}}"#, "reg.example/web"), Value::Null);
        let token = r#"{"auths":{"reg.example":{"auth":"","identitytoken":"t"}}}"#;
        assert_eq!(
            found(token, "reg.example/web"),
            json!({"identitytoken":"t","serveraddress":"reg.example"})
        );
    }

    #[test]
    fn each_registry_has_one_login_and_a_single_one_goes_in_the_old_header_too() {
        let text = r#"{"auths":{"a.example":{"auth":"YW5uOjE="},"b.example":{"auth":"Ym9iOjI="}}}"#;
        let names = |images: &[&str]| {
            let logins = Logins::stored(text, images.iter().copied(), Path::new("config.json"));
            let headers = logins.expect("readable").headers();
            headers.into_iter().map(|(name, _)| name).collect::<Vec<_>>()
        };
        assert_eq!(names(&["a.example/x", "a.example/y", "redis"]), [HEADER, CONFIG_HEADER]);
        assert_eq!(names(&["a.example/x", "b.example/y"]), [CONFIG_HEADER]);
        assert!(names(&["redis"]).is_empty());
    }
}
