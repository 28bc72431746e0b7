//! Takes packages from a release, at a URL or in a directory, and verifies their checksums.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use sha2::{Digest as _, Sha256};

use super::facts::{Facts, Problems};
use super::remote::Remote;

const CHECKSUMS: &str = "SHA256SUMS";

/// Where packages come from.
#[derive(Debug, clap::Args)]
pub(super) struct ReleaseArgs {
    /// Release URL or `dist` directory with the packages [default: where this client was installed from]
    #[arg(long, value_name = "URL|DIR", env = "SWARMCTL_RELEASE")]
    pub from: Option<String>,
}

/// A verified Debian package.
pub(super) struct Package {
    pub version: String,
    pub checksum: String,
    bytes: Vec<u8>,
}

impl Package {
    pub fn is_on(&self, host: &Facts) -> bool {
        // Builds of different commits can have the same version.
        host.package.as_ref() == Some(&self.version)
            && host.checksum.as_ref() == Some(&self.checksum)
            && !host.is_upgrading
    }

    pub async fn send(&self, remote: &Remote) -> anyhow::Result<()> {
        remote.run_with_input(&["receive", &self.checksum], &self.bytes).await.map(drop)
    }
}

/// By architecture.
#[derive(Default)]
pub(super) struct Packages(BTreeMap<String, Package>);

impl Packages {
    pub fn for_host(&self, host: &Facts) -> Option<&Package> {
        self.0.get(host.architecture.as_ref()?)
    }
}

impl ReleaseArgs {
    /// The packages for these hosts. Without hosts, no release is needed.
    pub async fn load(
        &self,
        hosts: impl Iterator<Item = &Facts>,
        problems: &mut Problems,
    ) -> Packages {
        let needed: std::collections::BTreeSet<_> = hosts.flat_map(|it| &it.architecture).collect();
        let mut packages = Packages::default();
        for architecture in needed {
            match self.package(architecture).await {
                Ok(package) => drop(packages.0.insert(architecture.clone(), package)),
                Err(error) => problems.add(format!("the package for {architecture}"), error),
            }
        }
        packages
    }

    pub async fn package(&self, architecture: &str) -> anyhow::Result<Package> {
        let source = self.from.clone().or_else(own_source);
        let source = source
            .context("name a release with --from URL, or run `make package` and use --from dist")?;
        let list = String::from_utf8_lossy(&read(&source, CHECKSUMS).await?).into_owned();
        let suffix = format!("_{architecture}.deb");
        let found = list.lines().filter_map(|line| {
            let (checksum, name) = line.trim().split_once(' ')?;
            let name = name.trim_start_matches([' ', '*']).trim_start_matches("./");
            let version = name.strip_prefix("swarmctl_")?.strip_suffix(&suffix)?;
            (!version.contains('/')).then_some((checksum, name, version))
        });
        let Some((checksum, name, version)) = found.max_by_key(|it| numbers(it.2)) else {
            bail!("{source} has none; packaging/README.md says how to build one");
        };
        let bytes = read(&source, name).await?;
        let actual = data_encoding::HEXLOWER.encode(&Sha256::digest(&bytes));
        ensure!(
            actual.eq_ignore_ascii_case(checksum),
            "{name} does not match {CHECKSUMS}; download or build it again"
        );
        Ok(Package { version: version.to_owned(), checksum: actual, bytes })
    }
}

/// Orders versions such as 0.10.2.
pub(super) fn numbers(version: &str) -> Vec<u64> {
    version.split(['.', '+', '-', '~']).take(3).map(|it| it.parse().unwrap_or(0)).collect()
}

/// The `dist` that this program lies in, or what the install script has noted.
fn own_source() -> Option<String> {
    let program = std::env::current_exe().ok()?.canonicalize().ok()?;
    let folder = program.parent()?;
    if folder.join(CHECKSUMS).exists() {
        return Some(folder.display().to_string());
    }
    Some(std::fs::read_to_string(folder.join("../share/swarmctl/release")).ok()?.trim().to_owned())
}

async fn read(source: &str, name: &str) -> anyhow::Result<Vec<u8>> {
    if !source.contains("://") {
        let path = Path::new(source).join(name);
        return std::fs::read(&path).with_context(|| format!("cannot read {}", path.display()));
    }
    ensure!(source.starts_with("https://"), "a release URL must begin with https://");
    let url = format!("{}/{name}", source.trim_end_matches('/'));
    // It knows the user's proxy and certificate authorities.
    let mut curl = tokio::process::Command::new("curl");
    curl.args(["-fsSL", "--proto", "=https", "--connect-timeout", "20", "--speed-time", "60"]);
    let output =
        curl.args(["--", &url]).kill_on_drop(true).output().await.context("cannot run curl")?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "cannot download {name}: {}", error.trim());
    Ok(output.stdout)
}
