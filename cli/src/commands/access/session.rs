//! `login`, `logout` and `whoami`.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use http::StatusCode;
use model::access::{
    DeviceAuthorization, Identity, IssuedToken, LoginOption, LoginProof, LoginResult,
};

use super::{expiry, github, read_text};
use crate::UsageError;
use crate::client::{CallError, Client, encoded};
use crate::commands::common::needs_newer_managers;
use crate::endpoint::contexts::Contexts;
use crate::endpoint::{Token, environment};
use crate::output::{Format, Table, print};
use crate::screen::printable;

const SESSION: &str = "/access/session";
const EXCHANGE: &str = "/login/token";

/// The default pause between polls in RFC 8628, and the step by which it grows.
const POLL_SECONDS: u32 = 5;

/// `swarmctl login`
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  swarmctl --context prod login\n  swarmctl login --github\n  swarmctl login --identity-token-file token.jwt"
)]
pub struct LoginArgs {
    /// The provider, if the cluster has several
    provider: Option<String>,
    /// Log in with the identity of the current GitHub Actions job
    #[arg(long)]
    github: bool,
    /// Log in with a pipeline's identity token from this file, or from standard input with -
    #[arg(long, value_name = "FILE", conflicts_with_all = ["github", "provider"])]
    identity_token_file: Option<PathBuf>,
}

/// `swarmctl whoami`
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  swarmctl whoami")]
pub struct WhoamiArgs {
    /// Print only the token in use, for other clients
    #[arg(long)]
    token: bool,
    /// Output format: table, json, yaml, or a template such as '{{.User}}'
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    format: Format,
}

/// Opens a session and stores it for the client's address.
///
/// # Errors
/// When the provider or the cluster refuses.
pub async fn login(client: &Client, args: &LoginArgs) -> anyhow::Result<()> {
    let (host, contexts) = (client.host(), Contexts::at_home(&environment));
    if !client.uses_tls() {
        anyhow::bail!(UsageError(format!(
            "a login is for the API over TLS, not for {host}; use -H tcp://HOST:2376 --tlscacert FILE, or a context. For a registry, use `docker login`"
        )));
    }
    let IssuedToken { token, identity } = match &args.identity_token_file {
        Some(file) => exchange(client, read_text(file)?).await?,
        None if args.github => {
            exchange(client, github::identity_token(&provider(client, args).await?.audience)?)
                .await?
        }
        None => device_flow(client, provider(client, args).await?.provider).await?,
    };
    let previous = contexts.session(host);
    if client.token().is_some_and(|it| Some(it) != previous.as_ref()) {
        eprintln!(
            "warning: the token from --token-file, the context or SWARMCTL_TOKEN overrides this login"
        );
    }
    contexts.save_session(host, &Token(token))?;
    if let Some(previous) = previous
        && let Err(error) = end_session(client, previous).await
    {
        eprintln!("warning: your previous session stays valid: {error}");
    }
    print(&format!(
        "Logged in as {}: {}, until {}\n",
        printable(&identity.user),
        identity.roles,
        expiry(identity.expires_at)
    ))
}

async fn provider(client: &Client, args: &LoginArgs) -> anyhow::Result<LoginOption> {
    let mut options: Vec<LoginOption> =
        client.get("/login/options").await.map_err(needs_newer_managers)?;
    options.retain(|it| it.interactive != args.github);
    anyhow::ensure!(
        !options.is_empty(),
        "the cluster has no identity provider for this kind of login; an admin can add one with `swarmctl oidc add`"
    );
    let names = Vec::from_iter(options.iter().map(|it| it.provider.as_str())).join(", ");
    match &args.provider {
        Some(name) => options.retain(|it| it.provider == *name),
        None if options.iter().any(|it| it.github) => options.retain(|it| it.github),
        None => {}
    }
    let [only] = options
        .try_into()
        .map_err(|_| UsageError(format!("name one of the cluster's providers: {names}")))?;
    Ok(only)
}

async fn exchange(client: &Client, token: String) -> anyhow::Result<IssuedToken> {
    match client.post(EXCHANGE, &LoginProof::IdentityToken(token)).await? {
        LoginResult::Session(session) => Ok(session),
        LoginResult::Pending | LoginResult::SlowDown => {
            anyhow::bail!("the cluster opened no session")
        }
    }
}

async fn device_flow(client: &Client, provider: String) -> anyhow::Result<IssuedToken> {
    let flow: DeviceAuthorization =
        client.post(&format!("/login/device/{}", encoded(&provider)), &()).await?;
    let address = flow.verification_uri_complete.unwrap_or(flow.verification_uri);
    eprintln!("Open {}\nand confirm the code {}", printable(&address), printable(&flow.user_code));
    let proof = LoginProof::DeviceCode { provider, code: flow.device_code };
    let (began, mut seconds) = (Instant::now(), flow.interval.unwrap_or(POLL_SECONDS).max(1));
    while began.elapsed().as_secs() < flow.expires_in.into() {
        tokio::time::sleep(Duration::from_secs(seconds.into())).await;
        match client.post(EXCHANGE, &proof).await {
            Ok(LoginResult::Session(session)) => return Ok(session),
            Ok(LoginResult::Pending) => continue,
            Ok(LoginResult::SlowDown) => {}
            Err(error) if error.is_transient() => eprintln!("warning: {error}; still waiting"),
            Err(error) => return Err(error.into()),
        }
        seconds = seconds.saturating_add(POLL_SECONDS);
    }
    anyhow::bail!("the code has expired; run `swarmctl login` again")
}

/// Ends the stored session for the client's address.
///
/// # Errors
/// When the cluster cannot be told. The session is then kept, for another attempt.
pub async fn logout(client: &Client) -> anyhow::Result<()> {
    let (host, contexts) = (client.host(), Contexts::at_home(&environment));
    let Some(session) = contexts.session(host) else {
        return print(&format!("Not logged in to {host}\n"));
    };
    end_session(client, session).await?;
    contexts.forget_session(host)?;
    print(&format!("Logged out of {host}\n"))
}

async fn end_session(client: &Client, session: Token) -> Result<(), CallError> {
    match client.with_token(session).delete(SESSION).await {
        Err(CallError::Refused { status: StatusCode::UNAUTHORIZED, .. }) => Ok(()),
        ended => ended,
    }
}

/// Prints who the cluster takes this client for.
///
/// # Errors
/// When it refuses the client.
pub async fn whoami(client: &Client, args: &WhoamiArgs) -> anyhow::Result<()> {
    let identity: Identity = client.get(SESSION).await.map_err(needs_newer_managers)?;
    if args.token {
        return print(&format!("{}\n", client.token().context("this connection uses no token")?.0));
    }
    let mut table = Table::new(&["USER", "ROLE", "EXPIRES"]);
    table.row(vec![
        printable(&identity.user),
        identity.roles.to_string(),
        identity.expires_at.map_or("-".to_owned(), |it| it.for_people()),
    ]);
    args.format.print(&[identity], &table)
}

/// A manager just closes the streams of a token that has ended. The next request says why.
pub async fn explain_disconnect(client: &Client, error: anyhow::Error) -> anyhow::Error {
    let mut causes = error.chain().filter_map(|it| it.downcast_ref::<std::io::Error>());
    if client.token().is_none() || !causes.any(|it| it.kind() == std::io::ErrorKind::UnexpectedEof)
    {
        return error;
    }
    match client.get::<Identity>(SESSION).await {
        Err(refusal @ CallError::Refused { status: StatusCode::UNAUTHORIZED, .. }) => {
            refusal.into()
        }
        Ok(_) | Err(_) => error,
    }
}
