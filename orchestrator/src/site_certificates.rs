//! Parses the certificates in the cluster's secrets for the core, which has no X.509 code.

use std::collections::BTreeSet;

use data_encoding::BASE64;
use model::Timestamp;
use model::routing::{CERTIFICATE_LABEL, IngressSecret, Tls, host_matches};
use model::spec::{Labels, SecretSpec};
use orchestrator_core::State;
use orchestrator_core::admission::{Context, Refusal};
use orchestrator_core::automation::acme::{Coverage, certificates};
use transport::web::SiteCertificate;

/// What admission needs of the shell.
pub(crate) fn context(now: Timestamp) -> Context {
    Context { now, invalid_certificate: |secret| invalid_certificate(&secret.labels, &secret.data) }
}

/// Why a new secret is not the certificate that its labels say.
pub(crate) fn invalid_certificate(labels: &Labels, data: &str) -> Option<String> {
    let is_certificate = IngressSecret::of(labels) == Some(IngressSecret::Certificate);
    let error = is_certificate.then(|| parse(data))?.err()?;
    Some(format!("it has the label {CERTIFICATE_LABEL}, but {error}"))
}

pub(crate) fn parse(data: &str) -> Result<Coverage, String> {
    let SiteCertificate { hosts, valid_from, valid_to, .. } = decode(data)?;
    Ok(Coverage { hosts, valid_from, valid_to })
}

fn decode(data: &str) -> Result<SiteCertificate, String> {
    let pem = BASE64.decode(data.as_bytes()).map_err(|_| "its data is not standard base64")?;
    SiteCertificate::parse(&pem)
}

/// Refuses to take a working certificate from a route. Failed handshakes are no requests, so
/// nothing would show the harm later.
pub(crate) fn check_change(before: &State, after: &State, now: Timestamp) -> Result<(), Refusal> {
    let ids = |state| Vec::from_iter(certificates(state).map(|it| it.id));
    if ids(before) == ids(after) {
        return Ok(());
    }
    check(after, &valid(before, now), &valid(after, now))
}

/// The same for a new secret, which serves in the place of older ones.
pub(crate) fn check_new(state: &State, spec: &SecretSpec, now: Timestamp) -> Result<(), Refusal> {
    let is_certificate = IngressSecret::of(&spec.labels) == Some(IngressSecret::Certificate);
    let Some(Ok(added)) = is_certificate.then(|| decode(&spec.data)) else { return Ok(()) };
    let old = valid(state, now);
    check(state, &old, &[old.clone(), vec![added]].concat())
}

fn valid(state: &State, now: Timestamp) -> Vec<SiteCertificate> {
    let all = certificates(state).filter_map(|it| decode(&it.spec.data).ok());
    all.filter(|it| it.valid_to > now).collect()
}

fn check(state: &State, old: &[SiteCertificate], new: &[SiteCertificate]) -> Result<(), Refusal> {
    let table = state.route_table();
    let own = table.routes().iter().filter(|it| it.tls == Tls::Secret && it.is_served());
    let hosts = BTreeSet::from_iter(own.flat_map(|it| it.rule.named_hosts()));
    let problems = Vec::from_iter(hosts.into_iter().filter_map(|host| harm(old, new, host)));
    if problems.is_empty() { Ok(()) } else { Err(Refusal::Invalid(problems.join("\n"))) }
}

fn harm(old: &[SiteCertificate], new: &[SiteCertificate], host: &str) -> Option<String> {
    let covers = |it: &&SiteCertificate| it.hosts.iter().any(|name| host_matches(name, host));
    let had = old.iter().filter(covers).max_by_key(|it| it.valid_from)?;
    match new.iter().filter(covers).max_by_key(|it| it.valid_from) {
        None => Some(format!(
            "{host} would lose its valid certificate; deploy one that has this name and has not \
             expired, or change its route"
        )),
        Some(next) if next.lacks_issuer && !had.lacks_issuer && had.key.cert.len() > 1 => {
            Some(format!(
                "the new certificate for {host} lacks its chain, which the present one has; add that \
             of its issuer after it, as in fullchain.pem"
            ))
        }
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, CertifiedIssuer, DnType, KeyPair};

    use super::*;

    fn issued(host: &str, has_chain: bool) -> anyhow::Result<SiteCertificate> {
        let mut authority = CertificateParams::default();
        authority.distinguished_name.push(DnType::CommonName, "authority");
        let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate()?)?;
        let key = KeyPair::generate()?;
        let leaf = CertificateParams::new([host.to_owned()])?.signed_by(&key, &authority)?;
        let chain = if has_chain { authority.pem() } else { String::new() };
        let pem = [leaf.pem(), chain, key.serialize_pem()].concat();
        SiteCertificate::parse(pem.as_bytes()).map_err(anyhow::Error::msg)
    }

    #[test]
    fn replacement_needs_the_name_and_the_chain_of_a_working_certificate() -> anyhow::Result<()> {
        for (had_chain, host, has_chain, is_refused) in [
            (true, "a.org", true, false),
            (false, "a.org", false, false),
            (true, "a.org", false, true),
            (true, "www.a.org", true, true),
        ] {
            let (old, new) = ([issued("a.org", had_chain)?], [issued(host, has_chain)?]);
            assert_eq!(harm(&old, &new, "a.org").is_some(), is_refused, "{host} {has_chain}");
            assert_eq!(harm(&[], &new, "a.org"), None);
        }
        Ok(())
    }
}
