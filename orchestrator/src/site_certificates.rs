//! Parses the certificates in the cluster's secrets for the core, which has no X.509 code.

use std::collections::BTreeSet;

use data_encoding::BASE64;
use model::Timestamp;
use model::routing::{
    CERTIFICATE_LABEL, ISSUER_LABEL, IngressSecret, IngressSettings, Tls, host_matches,
};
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

/// An invalid certificate has none.
pub(crate) fn hosts(data: &str) -> Vec<String> {
    decode(data).map(|it| it.hosts).unwrap_or_default()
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
    check(after, &valid(before, now), &valid(after, now), now)
}

/// The same for a new secret, which may serve in the place of older ones.
pub(crate) fn check_new(state: &State, spec: &SecretSpec, now: Timestamp) -> Result<(), Refusal> {
    let is_certificate = IngressSecret::of(&spec.labels) == Some(IngressSecret::Certificate);
    let Some(added) = is_certificate.then(|| Stored::of(spec)).flatten() else { return Ok(()) };
    let old = valid(state, now);
    check(state, &old, &[old.clone(), vec![added]].concat(), now)
}

#[derive(Clone)]
struct Stored<'a> {
    certificate: SiteCertificate,
    /// The directory of its ACME authority.
    issuer: Option<&'a str>,
}

impl Stored<'_> {
    fn of(spec: &SecretSpec) -> Option<Stored<'_>> {
        let issuer = spec.labels.get(ISSUER_LABEL).map(String::as_str);
        Some(Stored { certificate: decode(&spec.data).ok()?, issuer })
    }
}

fn valid(state: &State, now: Timestamp) -> Vec<Stored<'_>> {
    let all = certificates(state).filter_map(|it| Stored::of(&it.spec));
    all.filter(|it| it.certificate.valid_to > now).collect()
}

fn check(
    state: &State,
    old: &[Stored<'_>],
    new: &[Stored<'_>],
    now: Timestamp,
) -> Result<(), Refusal> {
    let (table, settings) = (state.route_table(), state.ingress_settings());
    let own = table.routes().iter().filter(|it| it.tls == Tls::Secret && it.is_served());
    let hosts = BTreeSet::from_iter(own.flat_map(|it| it.rule.named_hosts()));
    let problems = Vec::from_iter(hosts.into_iter().filter_map(|host| {
        harm(serving(old, host, &settings, now)?, serving(new, host, &settings, now), host)
    }));
    if problems.is_empty() { Ok(()) } else { Err(Refusal::Invalid(problems.join("\n"))) }
}

/// The one that proxies present.
fn serving<'a>(
    all: &'a [Stored<'_>],
    host: &str,
    settings: &IngressSettings,
    now: Timestamp,
) -> Option<&'a SiteCertificate> {
    let own = all.iter().filter(|it| it.certificate.hosts.iter().any(|it| host_matches(it, host)));
    own.max_by_key(|it| it.certificate.rank(host, it.issuer, settings, now))
        .map(|it| &it.certificate)
}

fn harm(had: &SiteCertificate, next: Option<&SiteCertificate>, host: &str) -> Option<String> {
    let Some(next) = next else {
        return Some(format!(
            "{host} would lose its valid certificate; deploy one that has this name and has not \
             expired, or change its route"
        ));
    };
    let had_chain = !had.lacks_issuer && had.key.cert.len() > 1;
    (had_chain && next.lacks_issuer && next.trust_anchor != had.trust_anchor).then(|| {
        format!(
            "the new certificate for {host} lacks its chain, which the present one has; add that \
             of its issuer after it, as in fullchain.pem"
        )
    })
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, CertifiedIssuer, DnType, KeyPair};

    use super::*;

    type Authority = CertifiedIssuer<'static, KeyPair>;

    fn authority(name: &str, parent: Option<&Authority>) -> anyhow::Result<Authority> {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate()?);
        params.distinguished_name.push(DnType::CommonName, name);
        Ok(match parent {
            Some(parent) => CertifiedIssuer::signed_by(params, key, parent)?,
            None => CertifiedIssuer::self_signed(params, key)?,
        })
    }

    fn issued(
        host: &str,
        by: &Authority,
        chain: Option<&Authority>,
    ) -> anyhow::Result<Stored<'static>> {
        let key = KeyPair::generate()?;
        let leaf = CertificateParams::new([host.to_owned()])?.signed_by(&key, by)?;
        let chain = chain.map(CertifiedIssuer::pem).unwrap_or_default();
        let pem = [leaf.pem(), chain, key.serialize_pem()].concat();
        let certificate = SiteCertificate::parse(pem.as_bytes()).map_err(anyhow::Error::msg)?;
        Ok(Stored { certificate, issuer: None })
    }

    #[test]
    fn replacement_needs_the_name_and_the_chain_of_a_working_certificate() -> anyhow::Result<()> {
        let root = authority("root", None)?;
        let (middle, other) = (authority("middle", Some(&root))?, authority("other", Some(&root))?);
        let (full, lone) =
            (issued("www.a.org", &middle, Some(&middle))?, issued("www.a.org", &middle, None)?);
        let lone_wildcard = issued("*.a.org", &middle, None)?;
        let (settings, now) = (IngressSettings::of(&Labels::new()), full.certificate.valid_from);
        for (case, old, new, is_refused) in [
            ("renewed", &full, vec![full.clone()], false),
            ("never had a chain", &lone, vec![lone.clone()], false),
            ("no chain", &full, vec![lone.clone()], true),
            ("wrong chain", &full, vec![issued("www.a.org", &middle, Some(&other))?], true),
            ("needs no chain", &full, vec![issued("www.a.org", &root, None)?], false),
            ("other name", &full, vec![issued("a.org", &middle, Some(&middle))?], true),
            ("does not serve", &full, vec![full.clone(), lone_wildcard], false),
        ] {
            let next = serving(&new, "www.a.org", &settings, now);
            assert_eq!(harm(&old.certificate, next, "www.a.org").is_some(), is_refused, "{case}");
        }
        Ok(())
    }
}
