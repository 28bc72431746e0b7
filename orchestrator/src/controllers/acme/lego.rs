//! Orders a certificate by the DNS-01 challenge. The program lego does it, because it knows the APIs of
//! the DNS providers. It uses the cluster's account, and never sees the certificate's key.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result, bail};
use data_encoding::{BASE64, BASE64URL_NOPAD};
use model::object::AcmeAccount;
use model::routing::IngressSettings;
use serde_json::json;
use tokio::process::Command;

/// What lego gets of the manager's environment.
const INHERITED: [&str; 7] =
    ["PATH", "HTTPS_PROXY", "https_proxy", "NO_PROXY", "no_proxy", "SSL_CERT_FILE", "SSL_CERT_DIR"];
/// A value that is shorter is a setting, and replacing it would garble a message.
const MIN_SECRET: usize = 8;
const MISSING: &str = "cannot run lego; install it on every manager";

/// The chain for the signing request. `variables` has lines of `NAME=value`, for the provider.
pub(super) async fn obtain(
    request_pem: &str,
    account: &AcmeAccount,
    settings: &IngressSettings,
    variables: &str,
) -> Result<String> {
    let variables = parse(variables)?;
    let (email, provider) = (settings.acme_email.as_ref().zip(settings.acme_dns_provider.as_ref()))
        .context("no DNS provider is set")?;
    let directory = private_directory()?;
    let path = directory.path();
    write_account(path, email, account)?;
    fs::write(path.join("request.pem"), request_pem)?;
    let mut lego = Command::new("lego");
    lego.env_clear().current_dir(path).stdin(Stdio::null()).kill_on_drop(true);
    lego.envs(INHERITED.iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
    if let Some(root) = &settings.acme_ca {
        fs::write(path.join("root.pem"), root)?;
        lego.env("LEGO_CA_CERTIFICATES", path.join("root.pem"));
    }
    // Version 5 takes its flags after the command, and version 4 before it.
    let (before, after) =
        if has_global_flags().await? { (None, Some("run")) } else { (Some("run"), None) };
    lego.envs(variables.iter().copied())
        .args(before)
        .args(["--accept-tos", "--path=.", "--csr=request.pem"])
        .args([format!("--email={email}"), format!("--dns={provider}")])
        .arg(format!("--server={}", settings.acme_directory))
        // Some authorities make lego insist on it. The account is registered, so it needs no key.
        .arg("--eab")
        .args(&settings.acme_dns_flags)
        .args(after);
    let output = lego.output().await.context(MISSING)?;
    if !output.status.success() {
        let log = [output.stdout, output.stderr].concat();
        bail!("lego failed: {}", reason(&String::from_utf8_lossy(&log), &variables));
    }
    let files = fs::read_dir(path.join("certificates"))?.filter_map(|file| Some(file.ok()?.path()));
    let is_chain = |name: &str| name.ends_with(".crt") && !name.ends_with(".issuer.crt");
    let mut chains = files.filter(|file| file.to_str().is_some_and(is_chain));
    Ok(fs::read_to_string(chains.next().context("lego has written no certificate")?)?)
}

/// Asks the help text, because Debian's build calls its version `dev`.
async fn has_global_flags() -> Result<bool> {
    let mut help = Command::new("lego");
    let output = help.arg("--help").stdin(Stdio::null()).kill_on_drop(true).output().await;
    Ok(String::from_utf8_lossy(&output.context(MISSING)?.stdout).contains("--accept-tos"))
}

fn private_directory() -> std::io::Result<tempfile::TempDir> {
    use std::os::unix::fs::PermissionsExt as _;
    let mut builder = tempfile::Builder::new();
    builder.prefix("swarmctl-lego-").permissions(fs::Permissions::from_mode(0o700));
    // In memory if possible, because it holds the account's key.
    builder.tempdir_in("/dev/shm").or_else(|_| builder.tempdir())
}

fn parse(text: &str) -> Result<Vec<(&str, &str)>> {
    let lines = (1..).zip(text.trim_start_matches('\u{feff}').lines().map(str::trim));
    let lines = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    let pairs = lines.map(|(number, line)| {
        let pair = line.strip_prefix("export ").unwrap_or(line).split_once('=');
        let (name, value) = pair.with_context(|| {
            format!("line {number} of the DNS provider's secret is not NAME=value")
        })?;
        Ok((name.trim(), value.trim().trim_matches(['"', '\''])))
    });
    pairs.collect()
}

/// The end of lego's log, without the values of the variables.
fn reason(log: &str, variables: &[(&str, &str)]) -> String {
    let lines: Vec<&str> = log.lines().map(str::trim).filter(|it| !it.contains("INFO")).collect();
    let mut end = lines[lines.len().saturating_sub(3)..].join(" ");
    if end.contains("unrecognized DNS provider") {
        end += "; Debian's lego lacks many providers, so install a release from its makers";
    }
    let secrets = variables.iter().filter(|(_, value)| value.len() >= MIN_SECRET);
    secrets.fold(end, |text, (name, value)| text.replace(value, &format!("${name}")))
}

/// In the layouts of lego 4 and 5 at once: each ignores what only the other reads.
fn write_account(root: &Path, email: &str, account: &AcmeAccount) -> Result<()> {
    anyhow::ensure!(!email.contains('/'), "lego takes no email address with a slash");
    let url: http::Uri = account.directory.parse()?;
    let server = url.authority().context("the directory has no host")?.as_str().replace(':', "_");
    let home = root.join("accounts").join(server).join(email);
    fs::create_dir_all(home.join("keys"))?;
    let registration = json!({"body": {"status": "valid"}, "uri": account.id, "status": "valid", "accountURL": account.id});
    let record = json!({"id": email, "email": email, "server": account.directory, "registration": registration});
    fs::write(home.join("account.json"), record.to_string())?;
    let key = BASE64URL_NOPAD.decode(account.key_pkcs8.as_bytes()).ok().and_then(|der| sec1(&der));
    let key = BASE64.encode(&key.context("the stored account is invalid")?);
    let pem = format!("-----BEGIN EC PRIVATE KEY-----\n{key}\n-----END EC PRIVATE KEY-----\n");
    fs::write(home.join(format!("{email}.key")), &pem)?;
    Ok(fs::write(home.join("keys").join(format!("{email}.key")), pem)?)
}

/// A P-256 key in the form of RFC 5915, which names its curve. lego reads no PKCS #8.
fn sec1(pkcs8: &[u8]) -> Option<Vec<u8>> {
    const VERSION_AND_KEY: [u8; 5] = [0x02, 0x01, 0x01, 0x04, 0x20];
    const CURVE: [u8; 12] =
        [0xa0, 0x0a, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07];
    let key =
        pkcs8.windows(VERSION_AND_KEY.len() + 32).find(|it| it.starts_with(&VERSION_AND_KEY))?;
    Some([&[0x30, (key.len() + CURVE.len()) as u8], key, &CURVE].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_shows_no_value_of_the_secret() {
        let variables =
            parse("# DNS\r\nexport TOKEN=\"s3cret-token\"\r\nTTL = 60\r\n").expect("valid");
        assert_eq!(variables, [("TOKEN", "s3cret-token"), ("TTL", "60")]);
        let shown = reason("[INFO] begun\n403 for s3cret-token after 60 s\n", &variables);
        assert_eq!(shown, "403 for $TOKEN after 60 s");
        assert!(!parse("s3cret").expect_err("no name").to_string().contains("s3cret"));
    }
}
