//! Registry credentials, as clients send them and managers store them.
//!
//! A login is the content of docker's `X-Registry-Auth` header, and a service stores one such
//! string. After an update to another repository, the string also holds the previous image's
//! login, for tasks that still run that image or return to it in a rollback. Engines and older
//! agents ignore unknown fields. Callers handle the base64 encoding.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// A login with the keys of docker: `username`, `password`, `identitytoken`, `serveraddress` … Empty
/// when there is none.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Login(pub Map<String, Value>);

/// Never with its values: it is a secret.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_empty() { "no login" } else { "a login" })
    }
}

impl Login {
    /// Whether it may be shown to the registry of `image`: a login that names another one may not.
    #[must_use]
    pub fn is_for(&self, image: &str) -> bool {
        let server = self.0.get("serveraddress").and_then(Value::as_str).unwrap_or_default();
        server.is_empty() || host_of(server) == registry_of(image)
    }

    /// Whether it says that it is for the registry of `image`.
    #[must_use]
    pub fn names_registry_of(&self, image: &str) -> bool {
        let server = self.0.get("serveraddress").and_then(Value::as_str);
        server.is_some_and(|server| host_of(server) == registry_of(image))
    }
}

/// The logins of a service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct StoredLogins {
    #[serde(flatten)]
    pub login: Login,
    #[serde(default, rename = "swarmctl.before", skip_serializing_if = "Option::is_none")]
    pub before: Option<PreviousLogin>,
}

/// The login that another image of the service had.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PreviousLogin {
    /// As written in the spec.
    pub image: String,
    pub login: Login,
}

impl StoredLogins {
    /// The newest login for the registry of `image`: an older one may have expired.
    #[must_use]
    pub fn own(&self, image: &str) -> &Login {
        let before = self.before.as_ref().filter(|before| {
            if self.login.is_for(image) {
                before.image == image && !self.login.names_registry_of(image)
            } else {
                registry_of(&before.image) == registry_of(image)
            }
        });
        before.map_or(&self.login, |before| &before.login)
    }

    /// The login to try if the registry refuses the newest, which may be limited to a repository.
    #[must_use]
    pub fn older_login_for(&self, image: &str) -> Option<&Login> {
        let before = self.before.as_ref().filter(|it| same_repository(&it.image, image))?;
        (before.login.is_for(image) && before.login != *self.own(image)).then_some(&before.login)
    }

    /// The login to pull `image` with; an empty one when there is none for its registry.
    #[must_use]
    pub fn login_for(&self, image: &str) -> Login {
        let login = self.own(image);
        if login.is_for(image) { login.clone() } else { Login::default() }
    }
}

/// The registry of an image, as `host[:port]`; `docker.io` when the image names none.
#[must_use]
pub fn registry_of(image: &str) -> &str {
    match image.split_once('/') {
        Some((first, _)) if first.contains(['.', ':']) || first == "localhost" => host_of(first),
        Some(_) | None => "docker.io",
    }
}

/// Whether two images differ at most in tag and digest.
#[must_use]
pub fn same_repository(one: &str, other: &str) -> bool {
    fn repository(image: &str) -> &str {
        let name = image.split_once('@').map_or(image, |(name, _)| name);
        name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(name, |(name, _)| name)
    }
    repository(one) == repository(other)
}

/// The `host[:port]` of a registry's address. The names of docker's hub are one.
#[must_use]
pub fn host_of(address: &str) -> &str {
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    let host = rest.split('/').next().unwrap_or(rest);
    match host.strip_suffix(":443").unwrap_or(host) {
        "index.docker.io" | "registry-1.docker.io" => "docker.io",
        host => host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(json: Value) -> StoredLogins {
        serde_json::from_value(json).expect("logins")
    }

    #[test]
    fn the_registry_is_the_part_before_the_first_slash_if_it_looks_like_a_host() {
        for (image, registry) in [
            ("web:1", "docker.io"),
            ("team/web:1", "docker.io"),
            ("index.docker.io/team/web:1", "docker.io"),
            ("registry.example/web:1", "registry.example"),
            ("registry.example:443/web:1", "registry.example"),
            ("registry.example:5000/web", "registry.example:5000"),
            ("localhost/web", "localhost"),
        ] {
            assert_eq!(registry_of(image), registry, "{image}");
        }
        assert_eq!(host_of("https://index.docker.io/v1/"), "docker.io");
        assert_eq!(host_of("https://registry.example:5000"), "registry.example:5000");
    }

    #[test]
    fn each_image_is_pulled_with_its_own_login() {
        let kept = kept(serde_json::json!({
            "username": "bob", "serveraddress": "b.example",
            "swarmctl.before": {"image": "a.example/web:1", "login": {"username": "ann"}},
        }));
        let user = |image: &str| {
            let login = kept.login_for(image);
            login.0.get("username").and_then(Value::as_str).unwrap_or_default().to_owned()
        };
        assert_eq!(user("b.example/web:2"), "bob");
        assert_eq!(user("a.example/web:1"), "ann");
        assert_eq!(user("redis:7"), "", "no registry is shown the login of another");
    }

    #[test]
    fn logins_of_one_registry_are_tried_newest_first() {
        let kept = kept(serde_json::json!({
            "username": "bob", "serveraddress": "a.example:5000",
            "swarmctl.before": {"image": "a.example:5000/web:1", "login": {"username": "ann"}},
        }));
        assert_eq!(kept.login_for("a.example:5000/web:1").0["username"], "bob");
        let older = kept.older_login_for("a.example:5000/web@sha256:00").expect("a login");
        assert_eq!(older.0["username"], "ann");
        assert_eq!(kept.older_login_for("a.example:5000/api"), None);
    }

    #[test]
    fn registry_auth_round_trips_and_is_hidden_from_debug() {
        let sent = serde_json::json!({"username": "ann", "email": "x", "new": {"a": 1}});
        assert_eq!(serde_json::to_value(kept(sent.clone())).expect("JSON"), sent);
        assert!(!format!("{:?}", kept(sent)).contains("ann"));
    }
}
