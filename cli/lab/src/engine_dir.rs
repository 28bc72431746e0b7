//! Which Docker Engine a host runs: the machine's own, or the one in a directory.

use std::path::{Path, PathBuf};
use std::str::FromStr;

use anyhow::Context;

use super::Usage;
use super::engine::version_in;
use super::names::HostName;
use super::paths::installed;
use super::state::{ImageStore, Lab};

/// The binaries of an engine. One taken from elsewhere would have a different version.
const PROGRAMS: [&str; 6] =
    ["dockerd", "containerd", "containerd-shim-runc-v2", "runc", "docker-init", "docker-proxy"];

/// Directories of the machine that a host has its own of.
const HIDDEN: [&str; 4] = ["/etc", "/run", "/tmp", "/var"];

/// The first engine whose image store can be chosen by a flag.
const FEATURE_SINCE: u32 = 28;

/// A value of `--engine`: `DIR` for every host, `HOST=DIR` for one, no directory for the machine's
/// own engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct EngineArg {
    host: Option<HostName>,
    directory: Option<PathBuf>,
}

impl FromStr for EngineArg {
    type Err = std::convert::Infallible;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let named = text.split_once('=').and_then(|(host, path)| Some((host.parse().ok()?, path)));
        let (host, path) = named.map_or((None, text), |(host, path)| (Some(host), path));
        Ok(Self { host, directory: Some(path).filter(|path| !path.is_empty()).map(PathBuf::from) })
    }
}

/// Assigns the requested engines to the lab's hosts; a per-host setting takes precedence.
pub(super) fn choose(lab: &mut Lab, requested: &[EngineArg]) -> anyhow::Result<()> {
    let (all, named): (Vec<_>, Vec<_>) = requested.iter().partition(|engine| engine.host.is_none());
    for EngineArg { host, directory } in all.into_iter().chain(named) {
        let found = directory.as_deref().map(find).transpose()?;
        match host {
            Some(host) => lab.host_mut(host)?.engine = found,
            None => {
                lab.hosts.iter_mut().for_each(|host| host.engine.clone_from(&found));
                lab.programs.engine = found;
            }
        }
    }
    Ok(())
}

/// Checks whether every host's engine has the image store that the lab is to have.
pub(super) fn check_image_store(lab: &Lab) -> anyhow::Result<()> {
    if lab.programs.image_store == ImageStore::Classic {
        return Ok(());
    }
    for host in &lab.hosts {
        let version = version(host.engine.as_deref())?;
        let major = version.split('.').next().and_then(|major| major.parse().ok());
        if major.is_some_and(|major: u32| major < FEATURE_SINCE) {
            anyhow::bail!(Usage(format!(
                "{} has Engine {version}; the containerd image store needs {FEATURE_SINCE} or \
                 later, see --engine",
                host.name
            )));
        }
    }
    Ok(())
}

/// The directory with an engine's programs: the one that was named, or `bin` in it.
fn find(named: &Path) -> anyhow::Result<PathBuf> {
    let found = named.canonicalize().ok().filter(|found| found.is_dir());
    let found = found
        .ok_or_else(|| Usage(format!("no engine at {}: no such directory", named.display())))?;
    let below = found.join("bin");
    let found = if below.join("dockerd").is_file() { below } else { found };
    let missing: Vec<_> =
        PROGRAMS.into_iter().filter(|program| !found.join(program).is_file()).collect();
    if !missing.is_empty() {
        let missing = missing.join(", ");
        anyhow::bail!(Usage(format!("{} has no {missing}", found.display())));
    }
    for program in PROGRAMS {
        let file = found.join(program).canonicalize()?;
        if !file.starts_with(&found) && HIDDEN.iter().any(|hidden| file.starts_with(hidden)) {
            anyhow::bail!(Usage(format!(
                "{program} of {} is a link to {}, which hosts do not see; put the engine into \
                 another directory, such as /opt",
                found.display(),
                file.display()
            )));
        }
    }
    Ok(found)
}

/// `28.5.2`, as the program itself reports it.
fn version(directory: Option<&Path>) -> anyhow::Result<String> {
    let program = directory.map_or_else(|| "dockerd".into(), |found| found.join("dockerd"));
    let output = installed(&program).arg("--version").output();
    let output = output.with_context(|| format!("cannot start {}", program.display()))?;
    let printed = String::from_utf8_lossy(&output.stdout);
    version_in(&printed).with_context(|| format!("{} has no version: {printed}", program.display()))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::super::names::LabName;
    use super::super::state::HostRole;
    use super::*;

    fn parse(text: &str) -> EngineArg {
        text.parse().expect("never fails")
    }

    fn lab() -> Lab {
        let subnet = "10.210.4.0/24".parse().expect("a range");
        let mut lab = Lab::empty(LabName::default(), subnet);
        lab.grow(HostRole::Worker, 2).expect("grows");
        lab
    }

    fn engine() -> tempfile::TempDir {
        // Not in `TMPDIR`, which hosts might see.
        let directory = tempfile::tempdir_in("/tmp").expect("a directory");
        for program in PROGRAMS {
            fs::write(directory.path().join(program), "").expect("writes");
        }
        directory
    }

    fn engines(lab: &Lab) -> Vec<Option<&Path>> {
        lab.hosts.iter().map(|host| host.engine.as_deref()).collect()
    }

    #[test]
    fn a_directory_may_be_for_one_host() {
        let one = parse("w1=/opt/e=28");
        assert_eq!(one.host.expect("a host").as_str(), "w1");
        assert_eq!(one.directory.as_deref(), Some(Path::new("/opt/e=28")));
        let all = parse("/opt/e=28");
        assert_eq!((all.host, all.directory), (None, Some("/opt/e=28".into())));
        assert_eq!(parse("w1=").directory, None);
    }

    #[test]
    fn a_named_host_has_its_own_engine_and_later_ones_have_the_labs() {
        let (old, new) = (engine(), engine());
        let (old, new) = (old.path(), new.path());
        let mut lab = lab();
        let requested =
            [parse(&format!("w1={}", old.display())), parse(&new.display().to_string())];
        choose(&mut lab, &requested).expect("both are whole");
        lab.grow(HostRole::Worker, 3).expect("grows");
        assert_eq!(engines(&lab), [Some(old), Some(new), Some(new)]);
        choose(&mut lab, &[parse("w2=")]).expect("the machine's own");
        assert_eq!(engines(&lab), [Some(old), None, Some(new)]);
        choose(&mut lab, &[]).expect("nothing asked");
        assert_eq!(engines(&lab), [Some(old), None, Some(new)]);
        assert!(choose(&mut lab, &[parse("w9=")]).is_err());
    }

    #[test]
    fn an_engine_that_is_not_whole_is_refused_with_what_it_lacks() {
        let directory = engine();
        fs::remove_file(directory.path().join("runc")).expect("removes");
        let error = find(directory.path()).expect_err("not whole");
        assert!(error.to_string().ends_with(" has no runc"), "{error}");
        assert!(error.downcast_ref::<Usage>().is_some());
        assert!(find(&directory.path().join("nowhere")).is_err());
    }

    #[test]
    fn an_engine_whose_files_hosts_do_not_see_is_refused() {
        let (files, links) = (engine(), tempfile::tempdir().expect("a directory"));
        for program in PROGRAMS {
            symlink(files.path().join(program), links.path().join(program)).expect("links");
        }
        let error = find(links.path()).expect_err("links into /tmp").to_string();
        assert!(error.contains("which hosts do not see"), "{error}");
    }
}
