//! A customer that is a program: it logs in with OAuth's client credentials and uses the public API.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use reqwest::{Method, RequestBuilder, Url};

use crate::chassis::identity::RESOURCE;
use crate::chassis::process::RETRY;
use crate::chassis::{Settings, client};

/// More than the gateway's own timeout.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Long enough for a service to start, or for a saga to time out and be undone.
const PATIENCE: Duration = Duration::from_secs(60);

pub struct Robot {
    http: reqwest::Client,
    nodes: Vec<Url>,
    token: String,
}

#[derive(serde::Deserialize)]
struct Grant {
    access_token: String,
}

impl Robot {
    /// The login lasts for an hour.
    pub async fn log_in(settings: &Settings, nodes: Vec<Url>) -> Result<Self> {
        let secret = settings.secret("client_robot")?;
        let robot = Self { http: client::new(TIMEOUT)?, nodes, token: String::new() };
        let form =
            [("grant_type", "client_credentials"), ("scope", "customer"), ("resource", RESOURCE)];
        let grant = persist(async || {
            let request = robot.http.post(robot.url("/login/api/oidc/token"));
            Ok(client::json::<Grant>(request.basic_auth("robot", Some(&secret)).form(&form))
                .await?)
        });
        let token = grant.await.context("log in")?.access_token;
        Ok(Self { token, ..robot })
    }

    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.http.request(method, self.url(path)).bearer_auth(&self.token)
    }

    /// Takes any node, as DNS with several addresses would.
    fn url(&self, path: &str) -> Url {
        let mut url = self.nodes[rand::random_range(0..self.nodes.len())].clone();
        url.set_path(path);
        url
    }
}

/// Repeats `attempt` until it succeeds, or for a minute.
pub async fn persist<T>(attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
    let (began, mut backoff) = (Instant::now(), RETRY);
    loop {
        match attempt().await {
            Err(_) if began.elapsed() < PATIENCE => backoff.pause().await,
            outcome => return outcome,
        }
    }
}
