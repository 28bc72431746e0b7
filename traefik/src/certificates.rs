//! Finds Traefik's certificates, in `acme.json` and in files, and makes secrets of them.

use anyhow::Context as _;
use data_encoding::{BASE64, HEXLOWER};
use model::routing::{CERTIFICATE_LABEL, ISSUER_LABEL};
use model::spec::SecretSpec;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::config::Config;
use super::container::Container;
use super::settings::{Translation, directory};

/// A chain with its key.
pub(super) struct Certificate {
    /// Its name follows from its content, so a second import finds it.
    pub secret: SecretSpec,
    /// For clients that name no known host.
    pub is_default: bool,
}

impl Certificate {
    fn new(name: &str, pem: &[u8], issuer: Option<&str>) -> Certificate {
        let name = name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '.' && c != '-', "_");
        let labels =
            issuer.map(|it| (ISSUER_LABEL, it)).into_iter().chain([(CERTIFICATE_LABEL, "true")]);
        let secret = SecretSpec {
            name: format!("traefik-{name:.46}-{}", HEXLOWER.encode(&Sha256::digest(pem)[..4])),
            labels: labels.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
            data: BASE64.encode(pem),
            ..SecretSpec::default()
        };
        Certificate { secret, is_default: false }
    }
}

/// Those that Traefik has ordered. The managers renew them like their own.
pub(super) async fn ordered(
    container: &Container<'_>,
    fixed: &Config,
    translation: &mut Translation,
) -> anyhow::Result<Vec<Certificate>> {
    let mut found = Vec::new();
    for (resolver, config) in fixed.section("certificatesresolvers").sections() {
        let acme = config.section("acme");
        let path = acme.get("storage").unwrap_or("acme.json");
        let Some(text) = container.file(path).await?.filter(|text| !text.trim().is_empty()) else {
            translation.differ(format!(
                "{path} is missing or empty, so the certificates of {resolver} are ordered anew"
            ));
            continue;
        };
        let store: Value =
            serde_json::from_str(&text).ok().with_context(|| format!("{path} is not JSON"))?;
        let mut resolvers = store.as_object().into_iter().flatten();
        let own = resolvers.find(|(name, _)| name.eq_ignore_ascii_case(resolver));
        for stored in own.and_then(|(_, it)| it["Certificates"].as_array()).into_iter().flatten() {
            let host = stored["domain"]["main"].as_str().unwrap_or("unnamed");
            let part = |key: &str| BASE64.decode(stored[key].as_str()?.as_bytes()).ok();
            let (chain, key) = part("certificate")
                .zip(part("key"))
                .with_context(|| format!("{path} has an invalid certificate for {host}"))?;
            found.push(Certificate::new(host, &[chain, key].join(&b'\n'), Some(directory(&acme))));
        }
    }
    Ok(found)
}

/// Those that one file of the dynamic configuration names.
pub(super) async fn configured(
    container: &Container<'_>,
    file: &Config,
    translation: &mut Translation,
) -> anyhow::Result<Vec<Certificate>> {
    let mut found = Vec::new();
    let keys = file.0.keys().filter(|key| key.starts_with("tls."));
    for place in keys.filter_map(|key| key.strip_suffix(".certfile")) {
        let (mut pem, mut name) = (String::new(), "inline");
        for key in ["keyfile", "certfile"] {
            // Traefik takes a path, or the content itself.
            let value = file.get(&format!("{place}.{key}")).unwrap_or("");
            let text = if value.contains("-----BEGIN") {
                Some(value.to_owned())
            } else {
                name = value.rsplit('/').next().unwrap_or(value);
                container.file(value).await?
            };
            match text {
                Some(text) => pem = format!("{text}\n{pem}"),
                None => translation
                    .differ(format!("{value} is missing, so its certificate is not imported")),
            }
        }
        if pem.contains("PRIVATE KEY") && pem.contains("BEGIN CERTIFICATE") {
            let is_default = place.ends_with("defaultcertificate");
            found.push(Certificate { is_default, ..Certificate::new(name, pem.as_bytes(), None) });
        }
    }
    Ok(found)
}
