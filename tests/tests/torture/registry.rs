//! A registry on this machine, which the hosts' engines take for a mirror of Docker Hub.
//!
//! It gives the images digests, as most users' images have. Backups of the cluster then leave them
//! out, which would otherwise take most of a run's processor time.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::Result;

pub const PORT: u16 = 5000;

/// It ends when it is dropped, or the test is killed.
pub struct Registry(Child);

impl Registry {
    pub fn start(address: &str, directory: &Path) -> Result<Self> {
        let config = directory.join("registry.yml");
        let storage = directory.join("registry");
        let settings = serde_json::json!({
            "version": "0.1",
            "storage": {"filesystem": {"rootdirectory": storage}},
            "http": {"addr": format!("{address}:{PORT}")},
        });
        std::fs::write(&config, settings.to_string())?;
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig=KILL", "docker-registry", "serve"]).arg(config);
        Ok(Self(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?))
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}
