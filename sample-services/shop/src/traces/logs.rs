//! Finds a trace's log lines with the cluster's log search, as `swarmctl logs --field` does.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::chassis::{Error, Result, Settings, client};

/// Less than the gateway waits, so that the reason gets through.
const TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone)]
pub struct LogSearch {
    url: String,
    token: String,
    http: reqwest::Client,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all(deserialize = "PascalCase"))]
pub struct Page {
    entries: Vec<Entry>,
    /// The nodes that did not answer.
    missing: Vec<Node>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all(deserialize = "PascalCase"))]
struct Entry {
    time: String,
    node: String,
    text: String,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all(deserialize = "PascalCase"))]
struct Node {
    name: String,
}

impl LogSearch {
    pub fn new(settings: &Settings, api: &str) -> Result<Self> {
        let tls = transport::tls::trusting(settings.secret("api_ca")?.as_bytes())
            .map_err(Error::setup("a client of the cluster's API"))?;
        let http = client::with_tls(TIMEOUT, tls)?;
        Ok(Self { url: format!("{api}/swarm/logs"), token: settings.secret("api_token")?, http })
    }

    pub async fn of_trace(&self, id: &str) -> Result<Page> {
        let query = [("name", "shop"), ("fields", &format!("trace_id={id}")), ("limit", "500")];
        let request = self.http.get(&self.url).bearer_auth(&self.token).query(&query);
        client::json(request).await.map_err(Error::unavailable("the log search"))
    }
}
