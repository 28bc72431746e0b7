//! Registry logins: those sent with a request, and those stored with a service.
//!
//! A service stores its login once; every node that pulls for it receives it. A login belongs to
//! the image that it came with, so a rollback restores it: see [`model::registry`].

use std::collections::BTreeMap;

use data_encoding::BASE64URL;
use model::object::Service;
use model::registry::{Login, PreviousLogin, StoredLogins, host_of, registry_of};
use model::spec::ServiceSpec;

use crate::command::RegistryAuth;

/// The logins for a stack's images.
#[derive(Default)]
pub struct Logins {
    /// `X-Registry-Auth`: for every image whose registry it may be sent to.
    one: Option<String>,
    /// `X-Registry-Config`: by registry.
    several: BTreeMap<String, Login>,
}

impl Logins {
    /// Parses a request's logins. Like engines, it ignores malformed ones.
    #[must_use]
    pub fn parse(one: Option<String>, several: Option<&str>) -> Logins {
        let several = several.and_then(read::<BTreeMap<String, Login>>).unwrap_or_default();
        Logins {
            one,
            several: several.into_iter().map(|(key, it)| (host_of(&key).to_owned(), it)).collect(),
        }
    }

    pub(super) fn for_image(&self, image: &str) -> Option<String> {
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
    let before = kept.before.clone();
    let next = if image == current {
        let Some(login) = provided else { return RegistryAuth::Keep };
        StoredLogins { login, before: before.filter(|before| before.image != image) }
    } else {
        let own = kept.own(current);
        let same_image = before.filter(|before| before.image == image).map(|before| before.login);
        let login = provided.or(same_image).unwrap_or_else(|| own.clone());
        let before = (login != *own)
            .then(|| PreviousLogin { image: current.to_owned(), login: own.clone() });
        StoredLogins { login, before }
    };
    match write(&next) {
        Some(text) if next != kept => RegistryAuth::Set(text),
        Some(_) | None => RegistryAuth::Keep,
    }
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
