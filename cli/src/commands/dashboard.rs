//! `swarmctl dashboard`: the cluster's web page in the browser of whoever may use the API.
//!
//! Listens on this machine's loopback and passes on what the page asks. Everyone on the machine, and
//! every web site in the same browser, can reach a loopback port; so a request counts only with the
//! key from the printed address, under the address's own name, and for the paths that the page uses.

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Context as _;
use bytes::Bytes;
use clap::Args;
use futures_util::FutureExt as _;
use http::{HeaderMap, Method, Request, Response, StatusCode, header};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use model::api::ErrorBody;
use model::api_routes::is_for_dashboard;
use ring::rand::{SecureRandom as _, SystemRandom};
use tokio::net::TcpListener;
use transport::sealed::NoRandom;

use crate::client::{CallError, Client};
use crate::endpoint::{Environment, environment};

/// Shows the cluster in a browser: nodes, services, logs, events, and what can be done with them
#[derive(Args)]
#[command(
    after_help = "Examples:\n  swarmctl dashboard\n  swarmctl --host unix:///run/swarmctl/docker.sock dashboard --port 7070"
)]
pub struct DashboardArgs {
    /// Port on 127.0.0.1 [default: a free port]
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    port: u16,
}

/// The headers that open a WebSocket.
const WEBSOCKET_HEADERS: [&str; 4] =
    ["connection", "upgrade", "sec-websocket-key", "sec-websocket-version"];

/// The largest body that is forwarded, in bytes: the files of a stack.
const MAX_BODY: usize = 32 << 20;

type HttpResponse = Response<BoxBody<Bytes, hyper::Error>>;

struct RequestGuard {
    client: Client,
    port: u16,
    key: String,
}

/// Serves until it is interrupted.
///
/// # Errors
/// When the cluster does not answer or the port is taken.
pub async fn run(client: &Client, args: &DashboardArgs) -> anyhow::Result<ExitCode> {
    // A wrong address is better told here than in a browser.
    client.open(Method::GET, "/dashboard/settings.json").await?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, args.port))
        .await
        .with_context(|| format!("listen on 127.0.0.1:{}", args.port))?;
    let port = listener.local_addr()?.port();
    let guard = Arc::new(RequestGuard { client: client.clone(), port, key: new_key()? });
    println!("http://127.0.0.1:{port}/?key={}", guard.key);
    eprintln!("{}", instructions(port, &environment));
    loop {
        let (stream, _) = transport::accept("dashboard", || listener.accept()).await;
        let guard = Arc::clone(&guard);
        tokio::spawn(async move {
            let service = service_fn(|request| guard.answer(request).map(Ok::<_, Infallible>));
            // A browser that goes away is no news.
            let _ = hyper::server::conn::http1::Builder::new()
                .serve_connection(TokioIo::new(stream), service)
                .with_upgrades()
                .await;
        });
    }
}

/// How to reach the port. `sudo` hides that a session is over ssh, so the tunnel is always mentioned.
fn instructions(port: u16, env: Environment<'_>) -> String {
    let user = env("SUDO_USER").or_else(|| env("USER")).unwrap_or_else(|| "USER".to_owned());
    let connection = env("SSH_CONNECTION").unwrap_or_default();
    let server = match connection.split(' ').collect::<Vec<_>>()[..] {
        [_, _, host, "22"] => format!("{user}@{host}"),
        [_, _, host, port] => format!("-p {port} {user}@{host}"),
        _ => format!("{user}@THIS-HOST"),
    };
    format!(
        "Open this address in a browser; Ctrl-C ends it. If the browser is on another\n\
         machine, first run there: ssh -N -L {port}:127.0.0.1:{port} {server}"
    )
}

fn new_key() -> anyhow::Result<String> {
    let mut bytes = [0; 16];
    SystemRandom::new().fill(&mut bytes).map_err(|_| NoRandom)?;
    Ok(data_encoding::HEXLOWER.encode(&bytes))
}

impl RequestGuard {
    async fn answer(&self, mut request: Request<Incoming>) -> HttpResponse {
        let browser = hyper::upgrade::on(&mut request);
        let (head, body) = request.into_parts();
        let path = head.uri.path_and_query().map_or("/", http::uri::PathAndQuery::as_str);
        match self.judge(&head.method, path, &head.headers) {
            GuardDecision::Refuse(status, why) => refusal(status, why),
            GuardDecision::LogIn => self.log_in(),
            GuardDecision::Forward => {
                let body = match Limited::new(body, MAX_BODY).collect().await {
                    Ok(body) => body.to_bytes(),
                    Err(error) => return refusal(StatusCode::BAD_REQUEST, &error.to_string()),
                };
                let mut response = self.forward(&head, path, body).await;
                if response.status() == StatusCode::SWITCHING_PROTOCOLS {
                    tokio::spawn(join(browser, hyper::upgrade::on(&mut response)));
                }
                response
            }
        }
    }

    fn judge(&self, method: &Method, path: &str, headers: &HeaderMap) -> GuardDecision {
        let text = |name| headers.get(name).and_then(|v| v.to_str().ok()).unwrap_or("");
        let own = [format!("127.0.0.1:{}", self.port), format!("localhost:{}", self.port)];
        // Another name for this address is another site's.
        if !own.iter().any(|host| host == text(header::HOST)) {
            return GuardDecision::Refuse(
                StatusCode::FORBIDDEN,
                "open it as 127.0.0.1 or localhost",
            );
        }
        let origin = text(header::ORIGIN);
        if !origin.is_empty() && !own.iter().any(|host| origin == format!("http://{host}")) {
            return GuardDecision::Refuse(StatusCode::FORBIDDEN, "asked by another site");
        }
        if method == Method::GET && path == format!("/?key={}", self.key) {
            return GuardDecision::LogIn;
        }
        let cookie = format!("{}={}", self.cookie(), self.key);
        if !text(header::COOKIE).split(';').any(|known| known.trim() == cookie) {
            let why = "open the address that swarmctl dashboard printed, with its key";
            return GuardDecision::Refuse(StatusCode::FORBIDDEN, why);
        }
        // A search may have dots in its query.
        let route = path.split('?').next().unwrap_or("");
        let is_used = is_for_dashboard("GET", route) || is_for_dashboard("POST", route);
        if route.contains("..") || !is_used {
            return GuardDecision::Refuse(StatusCode::NOT_FOUND, "page not found");
        }
        match *method {
            Method::GET | Method::POST if is_for_dashboard(method.as_str(), route) => {
                GuardDecision::Forward
            }
            _ => GuardDecision::Refuse(StatusCode::METHOD_NOT_ALLOWED, "method not allowed"),
        }
    }

    /// Cookies are shared by all ports of a host: the name says whose this is.
    fn cookie(&self) -> String {
        format!("swarmctl-{}", self.port)
    }

    fn log_in(&self) -> HttpResponse {
        let cookie = format!("{}={}; Path=/; HttpOnly; SameSite=Strict", self.cookie(), self.key);
        let mut answer = refusal(StatusCode::SEE_OTHER, "come in");
        for (name, value) in [(header::LOCATION, "/dashboard/"), (header::SET_COOKIE, &cookie)] {
            if let Ok(value) = value.parse() {
                answer.headers_mut().insert(name, value);
            }
        }
        answer
    }

    async fn forward(&self, head: &http::request::Parts, path: &str, body: Bytes) -> HttpResponse {
        let names =
            WEBSOCKET_HEADERS.into_iter().filter(|_| head.headers.contains_key(header::UPGRADE));
        let headers: Vec<_> =
            names.filter_map(|name| Some((name, head.headers.get(name)?.to_str().ok()?))).collect();
        match self.client.send(head.method.clone(), path, &headers, body).await {
            Ok(answer) => answer.map(BoxBody::new),
            Err(CallError::Refused { status, message }) => refusal(status, &message),
            Err(error) => refusal(StatusCode::BAD_GATEWAY, &error.to_string()),
        }
    }
}

/// Copies a WebSocket's bytes in both directions.
async fn join(browser: OnUpgrade, api: OnUpgrade) {
    if let (Ok(browser), Ok(api)) = tokio::join!(browser, api) {
        // The page reports a connection that breaks.
        let _ =
            tokio::io::copy_bidirectional(&mut TokioIo::new(browser), &mut TokioIo::new(api)).await;
    }
}

#[derive(Debug, PartialEq, Eq)]
enum GuardDecision {
    LogIn,
    Forward,
    Refuse(StatusCode, &'static str),
}

fn refusal(status: StatusCode, message: &str) -> HttpResponse {
    let body = serde_json::to_vec(&ErrorBody { message: message.to_owned() }).unwrap_or_default();
    let body = Full::new(Bytes::from(body)).map_err(|never| match never {}).boxed();
    let mut answer = Response::new(body);
    *answer.status_mut() = status;
    let json = header::HeaderValue::from_static("application/json");
    answer.headers_mut().insert(header::CONTENT_TYPE, json);
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(method: Method, path: &str, headers: &[(&'static str, &str)]) -> GuardDecision {
        let client = Client::new("unix:///nowhere").expect("an address");
        let guard = RequestGuard { client, port: 7070, key: "secret".into() };
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.insert(*name, value.parse().expect("a header"));
        }
        guard.judge(&method, path, &map)
    }

    fn is_refused(verdict: &GuardDecision) -> bool {
        matches!(verdict, GuardDecision::Refuse(..))
    }

    const HOST: (&str, &str) = ("host", "127.0.0.1:7070");
    const COOKIE: (&str, &str) = ("cookie", "other=1; swarmctl-7070=secret");

    #[test]
    fn dashboard_key_allows_page_requests() {
        assert_eq!(verdict(Method::GET, "/?key=secret", &[HOST]), GuardDecision::LogIn);
        for path in [
            "/dashboard/",
            "/watch?since=0",
            "/services/a/logs?stdout=1",
            "/services/a/traffic?range=day",
            "/swarm/logs?pattern=a..b",
        ] {
            assert_eq!(
                verdict(Method::GET, path, &[HOST, COOKIE]),
                GuardDecision::Forward,
                "{path}"
            );
        }
        let own = ("origin", "http://127.0.0.1:7070");
        let update = "/services/a/update?version=1";
        assert_eq!(verdict(Method::POST, update, &[HOST, COOKIE, own]), GuardDecision::Forward);
    }

    #[test]
    fn over_ssh_the_tunnel_command_is_complete() {
        let env = |name: &str| {
            Some(
                if name == "SSH_CONNECTION" { "192.0.2.7 50000 192.0.2.1 2222" } else { "ann" }
                    .to_owned(),
            )
        };
        assert!(
            instructions(7070, &env)
                .ends_with("ssh -N -L 7070:127.0.0.1:7070 -p 2222 ann@192.0.2.1")
        );
    }

    #[test]
    fn dashboard_refuses_other_clients_and_requests() {
        let (get, post) = (Method::GET, Method::POST);
        assert!(is_refused(&verdict(get.clone(), "/?key=guess", &[HOST])));
        assert!(is_refused(&verdict(get.clone(), "/dashboard/", &[HOST])));
        let rebound = ("host", "evil.example:7070");
        assert!(is_refused(&verdict(get.clone(), "/?key=secret", &[rebound])));
        let foreign = ("origin", "http://evil.example");
        assert!(is_refused(&verdict(post.clone(), "/services/a/update", &[HOST, COOKIE, foreign])));
        for path in [
            "/containers/json",
            "/backup",
            "/swarm",
            "/swarm/unlockkey",
            "/",
            "/dashboard/../containers/json",
        ] {
            assert!(is_refused(&verdict(get.clone(), path, &[HOST, COOKIE])), "{path}");
        }
        assert!(is_refused(&verdict(Method::DELETE, "/services/a", &[HOST, COOKIE])));
        assert!(is_refused(&verdict(post, "/containers/create", &[HOST, COOKIE])));
    }
}
