//! The identity token of a job of GitHub Actions.

use std::io::Write as _;
use std::process::{Command, Stdio};

use anyhow::Context as _;
use serde_json::Value;

use crate::client::encoded;
use crate::endpoint::environment;

/// Requests it with `curl`, which knows the runner's root certificates and proxy.
pub(super) fn identity_token(audience: &str) -> anyhow::Result<String> {
    let (url, bearer) = environment("ACTIONS_ID_TOKEN_REQUEST_URL")
        .zip(environment("ACTIONS_ID_TOKEN_REQUEST_TOKEN"))
        .context(
            "GitHub offers no identity token here; give the job `permissions: {id-token: write}`",
        )?;
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--show-error", "--fail", "--max-time", "30", "--retry", "3"]);
    curl.args(["--header", "@-", "--url"]);
    curl.arg(format!("{url}&audience={}", encoded(audience)));
    let mut curl =
        curl.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("cannot run curl")?;
    // Not as an argument, which other users of the host can read.
    writeln!(curl.stdin.take().context("curl has no input")?, "Authorization: Bearer {bearer}")?;
    let response: Value =
        serde_json::from_slice(&curl.wait_with_output()?.stdout).unwrap_or_default();
    response["value"].as_str().map(str::to_owned).context("GitHub sent no identity token")
}
