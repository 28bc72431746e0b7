//! A real identity provider on loopback; `tests/glewlwyd.sh` has its users and clients.

use std::process::{Child, Command, Stdio};

pub struct Glewlwyd {
    directory: tempfile::TempDir,
    port: u16,
    server: Option<Child>,
}

impl Glewlwyd {
    /// `None` if it is not installed.
    pub fn start() -> Option<Glewlwyd> {
        if Command::new("glewlwyd").arg("--version").output().is_err() {
            test_kit::skip("no glewlwyd");
            return None;
        }
        let port = std::net::TcpListener::bind("127.0.0.1:0")
            .and_then(|it| it.local_addr())
            .expect("a port")
            .port();
        let mut provider =
            Glewlwyd { directory: tempfile::tempdir().expect("a directory"), port, server: None };
        provider.resume();
        provider.run(&["set-up"]);
        Some(provider)
    }

    pub fn issuer(&self) -> String {
        format!("http://127.0.0.1:{}/api/oidc", self.port)
    }

    pub fn run(&self, arguments: &[&str]) -> String {
        let output = self.script().args(arguments).output().expect("the script starts");
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    pub fn resume(&mut self) {
        self.server = Some(
            self.script().arg("serve").stdout(Stdio::null()).spawn().expect("the script starts"),
        );
    }

    pub fn kill(&mut self) {
        if let Some(mut server) = self.server.take() {
            server.kill().and_then(|()| server.wait()).expect("it ends");
        }
    }

    fn script(&self) -> Command {
        let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/glewlwyd.sh"));
        script.current_dir(self.directory.path()).env("PORT", self.port.to_string());
        script
    }
}

impl Drop for Glewlwyd {
    fn drop(&mut self) {
        self.kill();
    }
}
