//! Third-party programs that are run against the API if installed: Python's docker SDK, Ansible's
//! modules, and schemathesis with the OpenAPI document.
//!
//! `SWARMCTL_PYTHON` names a Python that has the package `docker`, and Ansible beside it
//! (`scripts/python-clients.sh`); `SWARMCTL_SCHEMATHESIS` the program.

use std::ffi::OsString;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use model::api::API_VERSION;
use tokio::net::{TcpListener, UnixListener};
use tokio::process::Command;

use test_support::front::front;
use test_support::memory::{Memory, Running};

const SDK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/api/docker_sdk.py");

const PLAYBOOK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/api/ansible.yml");

const SCHEMATHESIS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/api/schemathesis.toml");

/// Longer than either takes.
const TIMEOUT: Duration = Duration::from_secs(1_200);

async fn succeeds(command: &mut Command) {
    let command = command.stdout(Stdio::inherit()).stderr(Stdio::inherit()).kill_on_drop(true);
    let ended = tokio::time::timeout(TIMEOUT, command.status()).await.expect("it ends");
    assert!(ended.expect("it starts").success());
}

/// A cluster in memory behind a socket, as `DOCKER_HOST` has it.
struct Served {
    host: String,
    server: tokio::task::JoinHandle<()>,
    _folder: tempfile::TempDir,
    _running: Running,
}

impl Drop for Served {
    fn drop(&mut self) {
        self.server.abort();
    }
}

fn served() -> Served {
    let folder = tempfile::tempdir().expect("a folder");
    let socket = folder.path().join("docker.sock");
    let cluster: Arc<Memory> = Memory::with_workers(2);
    let api = cluster.api();
    let router = front(&api).fallback_service(api.router());
    let listener = UnixListener::bind(&socket).expect("a socket");
    let server = tokio::spawn(async move {
        axum::serve(listener, router).await.expect("the server runs");
    });
    let host = format!("unix://{}", socket.display());
    Served { host, server, _folder: folder, _running: cluster.run() }
}

fn python() -> OsString {
    std::env::var_os("SWARMCTL_PYTHON").unwrap_or_else(|| OsString::from("python3"))
}

#[tokio::test(flavor = "multi_thread")]
async fn ansibles_modules_change_what_differs_and_nothing_else() {
    let python = python();
    let program = Path::new(&python).with_file_name("ansible-playbook");
    let docker = Command::new("docker").arg("--version").output().await;
    if !program.is_file() || docker.is_err() {
        test_kit::skip("no ansible-playbook beside SWARMCTL_PYTHON, or no docker CLI");
        return;
    }
    let served = served();
    let home = tempfile::tempdir().expect("a folder");
    for (state, value, changed, first) in [
        ("present", "one", true, true),
        ("present", "one", false, false),
        ("present", "two", true, false),
        ("absent", "", true, false),
        ("absent", "", false, false),
    ] {
        let settings = serde_json::json!({
            "state": state, "value": value, "changed": changed, "first": first,
            "ansible_python_interpreter": python.to_string_lossy(),
        });
        let mut playbook = Command::new(&program);
        playbook.args(["-i", "localhost,", "-c", "local", "-e", &settings.to_string(), PLAYBOOK]);
        playbook.env("DOCKER_HOST", &served.host).env("ANSIBLE_HOME", home.path());
        playbook.env("LC_ALL", "C.UTF-8").env("ANSIBLE_DISPLAY_SKIPPED_HOSTS", "false");
        succeeds(&mut playbook).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pythons_docker_sdk_finds_what_its_own_tests_look_for() {
    let python = python();
    let imports = Command::new(&python)
        .args(["-c", "import docker.types; docker.DockerClient"])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .await;
    if !imports.is_ok_and(|status| status.success()) {
        test_kit::skip("no Python with the package docker");
        return;
    }
    let served = served();
    succeeds(Command::new(&python).arg(SDK).env("DOCKER_HOST", &served.host)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes: make schemathesis"]
async fn schemathesis_finds_nothing() {
    let program = std::env::var_os("SWARMCTL_SCHEMATHESIS").expect("set by `make schemathesis`");
    let cluster: Arc<Memory> = Memory::with_workers(2);
    let router = cluster.api().router();
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let base = format!("http://{}", listener.local_addr().expect("an address"));
    let server = tokio::spawn(async move { axum::serve(listener, router).await });
    let _running = cluster.run();
    let mut command = Command::new(program);
    // It leaves what it found where it runs.
    let folder = tempfile::tempdir().expect("a folder");
    command.current_dir(folder.path());
    command.args(["--config-file", SCHEMATHESIS, "run"]).arg(format!("{base}/openapi.json"));
    command.args(["--url", &format!("{base}/v{API_VERSION}")]);
    let more = std::env::var("SWARMCTL_SCHEMATHESIS_ARGS").unwrap_or_default();
    succeeds(command.args(more.split_whitespace())).await;
    server.abort();
}
