//! A lab's persistent state: one JSON file, replaced atomically.
//!
//! Every resource is recorded before it is created, so that a command that died half way can be
//! undone by another.

use std::fs;
use std::io::ErrorKind;

use anyhow::Context;

use super::Usage;
use super::paths::Paths;
use super::state::{Lab, VERSION};

impl Lab {
    /// Reads a lab; `None` when there is none of this name.
    pub(super) fn load(paths: &Paths) -> anyhow::Result<Option<Self>> {
        let (name, file) = (&paths.name, paths.lab_file());
        let text = match fs::read(&file) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            other => other.with_context(|| format!("cannot read {}", file.display()))?,
        };
        let lab: Self = serde_json::from_slice(&text).with_context(|| {
            format!("{} is damaged; `swarmctl lab down --name {name}` removes it", file.display())
        })?;
        anyhow::ensure!(
            lab.version == VERSION,
            "{} was written by another version of swarmctl; `swarmctl lab down --name {name}` removes it",
            file.display()
        );
        Ok(Some(lab))
    }

    /// Reads a lab that must be there.
    pub(super) fn load_known(paths: &Paths) -> anyhow::Result<Self> {
        Self::load(paths)?.ok_or_else(|| {
            let names = Vec::from_iter(paths.labs().iter().map(|it| it.name.to_string()));
            let known = match names[..] {
                [] => "there is none; `swarmctl lab up` makes one".into(),
                _ => format!("known: {}", names.join(", ")),
            };
            Usage(format!("no lab is named `{}` ({known})", paths.name)).into()
        })
    }

    /// Writes the lab; afterwards the file is the old or the new one, never half of either.
    pub(super) fn save(&self, paths: &Paths) -> anyhow::Result<()> {
        let file = paths.lab_file();
        let fresh = file.with_extension("json.new");
        fs::write(&fresh, serde_json::to_vec_pretty(self)?)
            .and_then(|()| fs::rename(&fresh, &file))
            .with_context(|| format!("cannot write {}", file.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::super::names::LabName;
    use super::super::process::ProcessRef;
    use super::super::state::{Boot, Cut, HostRole, Power, Programs};
    use super::*;

    fn lab() -> Lab {
        let subnet = "10.210.4.0/24".parse().expect("a range");
        Lab::empty(LabName::default(), subnet)
    }

    #[test]
    fn a_saved_lab_is_read_back_the_same() {
        let dir = tempfile::tempdir().expect("a directory");
        let paths = Paths::new(dir.path().to_owned(), LabName::default());
        let mut lab = lab();
        lab.grow(HostRole::Manager, 2).expect("grows");
        let init = ProcessRef { pid: 42, started_ticks: 7, boot: "b".into() };
        let boot = Boot { init, programs: Programs::default(), agent_build: "1".into() };
        lab.hosts[0].power = Power::On(boot);
        lab.cuts.insert(Cut { from: lab.hosts[0].name.clone(), to: lab.hosts[1].name.clone() });
        fs::create_dir_all(paths.lab_state()).expect("a directory");
        lab.save(&paths).expect("saves");
        assert_eq!(Lab::load(&paths).expect("loads"), Some(lab));
    }

    #[test]
    fn a_damaged_file_is_an_error_that_says_how_to_go_on() {
        let dir = tempfile::tempdir().expect("a directory");
        let paths = Paths::new(dir.path().to_owned(), LabName::default());
        fs::create_dir_all(paths.lab_state()).expect("a directory");
        fs::write(paths.lab_file(), "{").expect("writes");
        let error = Lab::load(&paths).expect_err("damaged").to_string();
        assert!(error.contains("swarmctl lab down --name lab"), "{error}");
    }

    #[test]
    fn a_lab_of_an_earlier_release_is_read() {
        let dir = tempfile::tempdir().expect("a directory");
        let paths = Paths::new(dir.path().to_owned(), LabName::default());
        let mut lab = lab();
        lab.grow(HostRole::Manager, 1).expect("grows");
        let init = ProcessRef { pid: 42, started_ticks: 7, boot: "b".into() };
        let boot = Boot { init, programs: Programs::default(), agent_build: "1".into() };
        lab.hosts[0].power = Power::On(boot);
        let before = r#"{
            "version": 1, "name": "lab", "subnet": "10.210.4.0/24", "cluster": "bare",
            "programs": {"agent": null, "agent_flags": [], "engine_flags": []},
            "hosts": [{
                "name": "m1", "role": "manager", "address": "10.210.4.11", "power": {
                    "power": "on", "init": {"pid": 42, "started_ticks": 7, "boot": "b"},
                    "programs": {"agent": null, "agent_flags": [], "engine_flags": []},
                    "agent_build": "1"
                }
            }],
            "cuts": [], "cgroups": []
        }"#;
        fs::create_dir_all(paths.lab_state()).expect("a directory");
        fs::write(paths.lab_file(), before).expect("writes");
        assert_eq!(Lab::load(&paths).expect("loads"), Some(lab));
    }
}
