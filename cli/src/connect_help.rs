//! What to do when the API cannot be reached.

use std::io::ErrorKind::{self, ConnectionRefused, NotFound, PermissionDenied};

use rustls::{AlertDescription, CertificateError};

/// The kind of error of a login that may succeed if `ssh` can ask the user.
pub const NEEDS_USER: ErrorKind = ErrorKind::WouldBlock;

/// Advice for an address that accepts no connection.
pub fn unreachable(host: &str, kind: ErrorKind) -> String {
    match (host.split("://").next(), kind) {
        (Some("ssh"), PermissionDenied) => {
            "log in as root, or as a member of the group swarmctl".to_owned()
        }
        (Some("ssh"), NotFound) => {
            "is the agent running there? systemctl status swarmctl-agent".to_owned()
        }
        (Some("ssh"), _) => {
            "does `ssh` log in there, and may it run a command and forward a socket?\n\
             if that host is lost, use another manager: -H ssh://user@host"
                .to_owned()
        }
        (_, PermissionDenied) => {
            "run it as root, or as a member of the socket's group (usually swarmctl)".to_owned()
        }
        (Some("unix"), NotFound | ConnectionRefused) => {
            let advice = "is the agent running on this host? another host: -H ssh://user@host, -H tcp://host:port, --context NAME, or SWARMCTL_HOST";
            #[cfg(target_os = "linux")]
            if let Some(socket) = lab::manager_socket() {
                return format!(
                    "{advice}\na lab is running here: export SWARMCTL_HOST=unix://{}",
                    socket.display()
                );
            }
            advice.to_owned()
        }
        _ => "is the address right, and does it listen there? another one: -H, or SWARMCTL_HOST"
            .to_owned(),
    }
}

/// Replaces Docker's advice for a host that is in no cluster: it would make a stock Swarm.
pub fn with_our_commands(message: &str) -> String {
    message.replace(
        r#"Use "docker swarm init" or "docker swarm join" to connect this node to swarm and try again."#,
        "Create a cluster with `swarmctl init`, join one with `swarmctl join`, or name a manager with -H.",
    )
}

/// What went wrong in TLS, as the rest of a sentence that begins with the address; and advice.
pub fn tls(error: &(dyn std::error::Error + 'static)) -> Option<(&'static str, &'static str)> {
    let error = std::iter::successors(Some(error), |error| error.source())
        .find_map(|error| error.downcast_ref::<std::io::Error>()?.get_ref()?.downcast_ref())?;
    Some(match error {
        rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => (
            "is not trusted: its certificate is signed by another authority",
            "--tlscacert must be the authority of the agent's api-tls-cert. Port 2377 is for nodes, not for clients",
        ),
        rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => (
            "is not trusted: its certificate is for another name",
            "use a name that the certificate lists, or add this one to the agent's api-tls-cert (swarmctl cluster up --api --api-name NAME)",
        ),
        rustls::Error::InvalidCertificate(_) => {
            ("is not trusted", "check this machine's clock, and the agent's api-tls-cert")
        }
        rustls::Error::AlertReceived(AlertDescription::CertificateRequired) => {
            ("requires a client certificate", "give --tlscert FILE and --tlskey FILE")
        }
        rustls::Error::AlertReceived(
            AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::DecryptError
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnsupportedCertificate,
        ) => (
            "refuses your certificate",
            "--tlscert must be valid, and signed by the agent's api-tls-client-ca",
        ),
        _ => return None,
    })
}
