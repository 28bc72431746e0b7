//! Who a client is, and which requests it may make.
//!
//! Read-only access is limited to the routes of viewers, because many `GET` requests reveal secrets or lead
//! to full access: join tokens, backups, files of containers. It is enforced here, since a leader of 0.1.0
//! would not. Roles are enforced by the managers.

use http::header::{HOST, ORIGIN, UPGRADE};
use http::{HeaderValue, Method, Request, StatusCode};
use model::access::{AUDIT_HEADER, Identity, PERMISSIONS_HEADER, Permissions};
use model::api::{READ_ONLY_HEADER, USER_HEADER};
use model::api_routes::ApiRoute;
use rustls::pki_types::CertificateDer;
use tokio::net::UnixStream;

use super::reply::{Reply, message};
use super::route;

/// The word after a token, or a certificate's organizational unit, that limits a client to reading.
pub(super) const READ_ONLY: &str = "read-only";

/// An authenticated client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Principal {
    /// Recorded with the changes that it requests.
    pub name: String,
    pub access: Access,
}

/// What a client may do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Access {
    Full,
    ReadOnly,
    /// Roles below admin. Such a client never reaches the engine directly.
    Roles(Permissions),
}

impl From<Identity> for Principal {
    fn from(Identity { user, roles, .. }: Identity) -> Principal {
        Principal {
            name: user,
            access: if roles.is_admin() { Access::Full } else { Access::Roles(roles) },
        }
    }
}

impl Principal {
    /// The user at the other end of the socket, as `ann@m1`; after `sudo`, the one who logged in.
    pub(super) fn of_peer(stream: &UnixStream) -> Principal {
        let user = stream.peer_cred().map(|peer| {
            let login = peer.pid().and_then(|pid| {
                std::fs::read_to_string(format!("/proc/{pid}/loginuid")).ok()?.parse().ok()
            });
            let uid = login.filter(|uid| *uid != u32::MAX).unwrap_or(peer.uid());
            user_name(&std::fs::read_to_string("/etc/passwd").unwrap_or_default(), uid)
        });
        let host = nix::unistd::gethostname().unwrap_or_default();
        let name = format!("{}@{}", user.as_deref().unwrap_or("unknown"), host.display());
        Principal { name, access: Access::Full }
    }

    /// The holder of a verified client certificate; `None` if its subject cannot be read.
    pub(super) fn of_certificate(certificate: &CertificateDer<'_>) -> Option<Principal> {
        let (name, units) = transport::certificate::client_names(certificate)?;
        let is_reader = units.iter().any(|unit| unit.eq_ignore_ascii_case(READ_ONLY));
        Some(Principal {
            name: name.unwrap_or_else(|| "a client certificate".to_owned()),
            access: if is_reader { Access::ReadOnly } else { Access::Full },
        })
    }

    /// Refuses a request, or writes into its headers who made it.
    pub(super) fn admit<B>(&self, request: &mut Request<B>, is_remote: bool) -> Result<(), Reply> {
        let forbidden = |text: &str| message(StatusCode::FORBIDDEN, text);
        if is_remote && is_cross_site(request) {
            return Err(forbidden("requests from other web sites are refused"));
        }
        if self.access == Access::ReadOnly && !only_reads(request) {
            let (name, method, path) = (&self.name, request.method(), request.uri().path());
            return Err(forbidden(&format!(
                "{name} has read-only access, which does not allow {method} {path}"
            )));
        }
        let headers = request.headers_mut();
        let name = HeaderValue::from_bytes(self.name.as_bytes());
        headers.insert(USER_HEADER, name.unwrap_or(HeaderValue::from_static("unknown")));
        for name in [READ_ONLY_HEADER, PERMISSIONS_HEADER, AUDIT_HEADER] {
            headers.remove(name);
        }
        match &self.access {
            Access::Full => None,
            Access::ReadOnly => headers.insert(READ_ONLY_HEADER, HeaderValue::from_static("1")),
            Access::Roles(roles) => headers.insert(
                PERMISSIONS_HEADER,
                json_header(roles).ok_or_else(|| forbidden("invalid roles"))?,
            ),
        };
        Ok(())
    }
}

pub(super) fn json_header(value: &impl serde::Serialize) -> Option<HeaderValue> {
    HeaderValue::from_bytes(&serde_json::to_vec(value).ok()?).ok()
}

/// A browser that is logged in sends its credentials also when another site makes the request.
fn is_cross_site<B>(request: &Request<B>) -> bool {
    let header = |name: &str| request.headers().get(name).and_then(|value| value.to_str().ok());
    let upgrades = request.headers().contains_key(UPGRADE);
    match header("sec-fetch-site") {
        Some("same-origin" | "none") => false,
        // A link to the dashboard is harmless.
        Some(_) => upgrades || request.method() != Method::GET,
        // Not every browser sends that header when it opens a WebSocket; all send the origin.
        None => {
            let origin = header(ORIGIN.as_str()).filter(|_| upgrades);
            origin.is_some_and(|origin| origin.split("://").nth(1) != header(HOST.as_str()))
        }
    }
}

fn only_reads<B>(request: &Request<B>) -> bool {
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        return false;
    }
    // An unsupported version is refused afterwards, with the message that clients negotiate by.
    let Ok(versioned) = route::strip_version(request.uri()) else { return true };
    let Some(words) = route::plain_words(&versioned.path) else { return false };
    matches!(words[..], ["_ping" | "version" | "info"])
        || route::api_route(request.method(), &words).is_some_and(ApiRoute::allows_read_only)
}

/// Read from the file, because the C library's name service can crash a static program.
fn user_name(passwd: &str, uid: u32) -> String {
    let name = passwd.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)?.parse() == Ok(uid)).then(|| name.to_owned())
    });
    name.unwrap_or_else(|| format!("uid {uid}"))
}

#[cfg(test)]
mod tests {
    use http::HeaderMap;

    use super::*;

    /// The headers that are forwarded, or `None` if the request is refused.
    fn check(read_only: bool, line: &str, headers: &[(&str, &str)]) -> Option<HeaderMap> {
        let (method, path) = line.split_once(' ').expect("a request line");
        let request = Request::builder().method(method).uri(path).header("host", "m1:2376");
        let request = headers.iter().fold(request, |r, (name, value)| r.header(*name, *value));
        let mut request = request.body(()).expect("a request");
        let ann = Principal {
            name: "ann".to_owned(),
            access: if read_only { Access::ReadOnly } else { Access::Full },
        };
        ann.admit(&mut request, true).ok().map(|()| request.headers().clone())
    }

    #[test]
    fn a_reader_changes_nothing_and_gets_no_secret() {
        for line in [
            "GET /v1.41/services?x=%7B",
            "HEAD /_ping",
            "GET /dashboard/",
            "GET /tasks/a.1/logs",
            "GET /cluster-volumes?name=%2Fsrv&size=1",
        ] {
            assert!(
                check(true, line, &[]).is_some_and(|h| h.contains_key(READ_ONLY_HEADER)),
                "{line}"
            );
        }
        for line in [
            "POST /services/a/update",
            "DELETE /stacks/a",
            "DELETE /cluster-volumes?name=a&node=w1",
            "POST /cluster-volumes/forget?name=a",
            "GET /swarm",
            "GET /swarm/unlockkey",
            "GET /v1.41//backup",
            "GET /_swarm/disk",
            "GET /tasks/a/shell",
            "GET /containers/a/archive?path=/run/secrets",
            "GET /containers/a/attach/ws",
            "GET /images/get",
            "GET /dashboard/../backup",
            "GET /networks/..%2Fimages%2Fget",
        ] {
            assert!(
                check(true, line, &[]).is_none() && check(false, line, &[]).is_some(),
                "{line}"
            );
        }
    }

    #[test]
    fn released_routes_keep_their_read_only_access() {
        let released = include_str!("../../../tests/released/a9e1dc0d/routes.tsv");
        for line in released.lines().skip(1) {
            let columns = Vec::from_iter(line.split('\t'));
            let is_allowed = check(true, &columns[..2].join(" "), &[]).is_some();
            assert_eq!(is_allowed, columns[6] == "yes", "{line}");
        }
    }

    #[test]
    fn a_client_cannot_choose_its_name() {
        let headers = check(false, "GET /info", &[(USER_HEADER, "bob"), (USER_HEADER, "eve")]);
        let headers = headers.expect("allowed");
        assert_eq!(headers.get_all(USER_HEADER).iter().collect::<Vec<_>>(), ["ann"]);
        assert_eq!(user_name("root:x:0:0\nann:x:1000:7", 1000), "ann");
        assert_eq!(user_name("root:x:0:0\nann:x:1000:7", 7), "uid 7");
    }

    #[test]
    fn another_site_cannot_use_the_login_of_a_browser() {
        let from = |line, site| check(false, line, &[("sec-fetch-site", site)]).is_some();
        assert!(from("POST /rebalance", "same-origin") && from("GET /dashboard/", "cross-site"));
        assert!(!from("POST /rebalance", "cross-site") && !from("POST /rebalance", "same-site"));
        let shell = |origin| {
            check(false, "GET /tasks/a/shell", &[("upgrade", "websocket"), ("origin", origin)])
                .is_some()
        };
        assert!(shell("https://m1:2376") && !shell("https://m1:8080") && !shell("null"));
    }

    #[test]
    fn client_headers_do_not_change_its_roles_or_audit_record() {
        let mut request = Request::post("/services/create")
            .header(PERMISSIONS_HEADER, r#"[{"Role":"admin"}]"#)
            .header(AUDIT_HEADER, "{}")
            .body(())
            .expect("a request");
        assert!(Principal::from(Identity::default()).admit(&mut request, true).is_ok());
        assert_eq!(Vec::from_iter(request.headers().get_all(PERMISSIONS_HEADER)), ["[]"]);
        assert!(!request.headers().contains_key(AUDIT_HEADER));
    }
}
