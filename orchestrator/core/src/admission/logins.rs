//! Registry logins: those sent with a request, and those stored with a service.
//!
//! A service stores its login once; every node that pulls for it receives it. A rollback pulls
//! with the newest login for its registry: see [`model::registry`].

use std::collections::BTreeMap;
use std::sync::Arc;

use data_encoding::BASE64URL;
use model::object::Service;
use model::registry::{Login, PreviousLogin, StoredLogins, host_of, registry_of, same_repository};
use model::spec::ServiceSpec;

use crate::command::RegistryAuth;

/// The logins for a stack's images.
#[derive(Default)]
pub struct Logins {
    /// `X-Registry-Auth`: for every image whose registry it may be sent to.
    one: Option<String>,
    /// `X-Registry-Config`: by registry.
    several: BTreeMap<String, Login>,
    /// What the services of the stack have stored, by registry.
    stored: BTreeMap<String, Login>,
}

impl Logins {
    /// Parses a request's logins. Like engines, it ignores malformed ones.
    #[must_use]
    pub fn parse(one: Option<String>, several: Option<&str>) -> Logins {
        let several = several.and_then(read::<BTreeMap<String, Login>>).unwrap_or_default();
        Logins {
            one,
            stored: BTreeMap::new(),
            several: several.into_iter().map(|(key, it)| (host_of(&key).to_owned(), it)).collect(),
        }
    }

    /// Adds the newest login that these services have for each registry.
    pub(super) fn with_stored(mut self, mut services: Vec<&Arc<Service>>) -> Logins {
        services.sort_by_key(|service| service.meta.version);
        for service in services {
            let image = image_of(&service.spec);
            self.stored.extend(stored(service).map(|login| (registry_of(image).to_owned(), login)));
        }
        self
    }

    /// For a service that a rollback creates again: its own login was removed with it.
    pub(super) fn stored_for(&self, spec: &ServiceSpec) -> Option<String> {
        write(self.stored.get(registry_of(image_of(spec)))?)
    }

    /// The `X-Registry-Auth` that was sent for the image's registry.
    #[must_use]
    pub fn for_image(&self, image: &str) -> Option<String> {
        if let Some(login) = self.several.get(registry_of(image)) {
            return write(login);
        }
        let fits =
            |text: &String| read::<StoredLogins>(text).is_none_or(|kept| kept.login.is_for(image));
        self.one.clone().filter(fits)
    }
}

/// Which login an update without one keeps: `registryAuthFrom`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AuthFrom {
    #[default]
    Spec,
    PreviousSpec,
}

/// The change to a service's login when its spec becomes `new`.
pub(super) fn after(
    old: &Service,
    new: &ServiceSpec,
    sent: Option<&str>,
    from: AuthFrom,
) -> RegistryAuth {
    let kept = match old.registry_auth.as_deref() {
        None => StoredLogins::default(),
        Some(text) => match read::<StoredLogins>(text) {
            Some(kept) => kept,
            // An unknown format is stored as is, because engines may understand it.
            None => return sent.map_or(RegistryAuth::Keep, |it| RegistryAuth::Set(it.to_owned())),
        },
    };
    let (image, current) = (image_of(new), image_of(&old.spec));
    let provided = match (sent, from, &old.previous_spec) {
        (Some(text), _, _) => match read::<StoredLogins>(text) {
            Some(sent) => Some(sent.login),
            None => return RegistryAuth::Set(text.to_owned()),
        },
        (None, AuthFrom::PreviousSpec, Some(previous)) => {
            Some(kept.own(image_of(previous)).clone())
        }
        (None, AuthFrom::PreviousSpec, None) | (None, AuthFrom::Spec, _) => None,
    };
    if image == current && provided.is_none() {
        return RegistryAuth::Keep;
    }
    let own = kept.own(current);
    let moves = !same_repository(image, current);
    // A login is obsolete once its repository has a newer one.
    let is_renewed = provided.is_some() || (!moves && *own != kept.login);
    let older = kept.before.clone().filter(|it| !(is_renewed && same_repository(&it.image, image)));
    let login = provided.unwrap_or_else(|| match &kept.before {
        _ if registry_of(image) == registry_of(current) => own.clone(),
        _ if kept.login.names_registry_of(image) => kept.login.clone(),
        Some(before) if registry_of(&before.image) == registry_of(image) => before.login.clone(),
        Some(_) | None => own.clone(),
    });
    let left = (moves && login != *own)
        .then(|| PreviousLogin { image: current.to_owned(), login: own.clone() });
    let next = StoredLogins { login, before: left.or(older) };
    match write(&next) {
        Some(text) if next != kept => RegistryAuth::Set(text),
        Some(_) | None => RegistryAuth::Keep,
    }
}

/// The service's image without its digest, and the `X-Registry-Auth` that nodes pull it with.
#[must_use]
pub fn tag_with_login(service: &Service) -> (&str, Option<String>) {
    let image = image_of(&service.spec);
    (image.split_once('@').map_or(image, |(tag, _)| tag), stored(service).and_then(|it| write(&it)))
}

fn stored(service: &Service) -> Option<Login> {
    let kept = read::<StoredLogins>(service.registry_auth.as_deref()?)?;
    Some(kept.login_for(image_of(&service.spec))).filter(|it| !it.0.is_empty())
}

fn image_of(spec: &ServiceSpec) -> &str {
    spec.task_template.container_spec.as_ref().map_or("", |container| &container.image)
}

fn read<T: serde::de::DeserializeOwned>(text: &str) -> Option<T> {
    serde_json::from_slice(&BASE64URL.decode(text.as_bytes()).ok()?).ok()
}

fn write<T: serde::Serialize>(value: &T) -> Option<String> {
    Some(BASE64URL.encode(&serde_json::to_vec(value).ok()?))
}
