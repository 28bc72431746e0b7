//! Records what the cluster says of itself: `status` every few seconds, and its webhook's calls.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use anyhow::Result;
use serde_json::Value;

use crate::clients::now_ms;

const STATUS_INTERVAL: Duration = Duration::from_secs(4);
const ACCEPT_INTERVAL: Duration = Duration::from_millis(200);

/// Its threads end when it is dropped.
pub struct Monitor {
    pub webhook: String,
    swarmctl: PathBuf,
    manager: Mutex<PathBuf>,
    record: Mutex<Record>,
}

#[derive(Clone, Default)]
pub struct Record {
    pub statuses: Vec<Status>,
    /// When a problem was announced.
    pub alerts_ms: Vec<i64>,
}

#[derive(Clone, Debug, Default)]
pub struct Status {
    pub at_ms: i64,
    /// `None` if no leader answered.
    pub health: Option<String>,
    pub is_exit_code_zero: bool,
    /// The summaries of the critical problems.
    pub critical: Vec<String>,
    pub remedies: Vec<String>,
    /// The services that exist and are not scaled to 0.
    pub wanted: BTreeSet<String>,
}

impl Monitor {
    pub fn start(swarmctl: PathBuf, manager: PathBuf, address: &str) -> Result<Arc<Self>> {
        let listener = TcpListener::bind((address, 0))?;
        listener.set_nonblocking(true)?;
        let webhook = format!("http://{}/", listener.local_addr()?);
        let (manager, record) = (Mutex::new(manager), Mutex::default());
        let monitor = Arc::new(Self { webhook, swarmctl, manager, record });
        monitor.every(STATUS_INTERVAL, |it| {
            let status = it.status();
            it.lock().statuses.push(status);
        });
        monitor.every(ACCEPT_INTERVAL, move |it| {
            if let Ok(true) = listener.accept().map_err(Into::into).and_then(|it| receive(it.0)) {
                it.lock().alerts_ms.push(now_ms());
            }
        });
        Ok(monitor)
    }

    pub fn set_manager(&self, socket: PathBuf) {
        *self.manager.lock().expect("no holder panics") = socket;
    }

    pub fn record(&self) -> Record {
        self.lock().clone()
    }

    pub fn status(&self) -> Status {
        let socket = self.manager.lock().expect("no holder panics").clone();
        let (is_exit_code_zero, report) = self.ask(&socket, &["status"]);
        let at_ms = now_ms();
        let (_, services) = self.ask(&socket, &["service", "ls"]);
        let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let problems = list(&report[0]["Problems"]);
        let critical = problems.iter().filter(|it| it["Severity"] == "critical");
        let services = list(&services);
        let wanted = services.iter().filter(|it| it["Spec"]["Mode"]["Replicated"]["Replicas"] != 0);
        Status {
            at_ms,
            health: text(&report[0]["Health"]),
            is_exit_code_zero,
            critical: critical.filter_map(|it| text(&it["Summary"])).collect(),
            remedies: problems.iter().filter_map(|it| text(&it["Remedy"])).collect(),
            wanted: wanted.filter_map(|it| text(&it["Spec"]["Name"])).collect(),
        }
    }

    fn ask(&self, socket: &Path, arguments: &[&str]) -> (bool, Value) {
        let mut command = Command::new("timeout");
        command.arg("15").arg(&self.swarmctl).arg(format!("--host=unix://{}", socket.display()));
        let output =
            command.args(arguments).args(["--format", "json"]).output().expect("it starts");
        (output.status.success(), serde_json::from_slice(&output.stdout).unwrap_or_default())
    }

    fn every(self: &Arc<Self>, pause: Duration, action: impl Fn(&Self) + Send + 'static) {
        let weak = Arc::downgrade(self);
        thread::spawn(move || {
            while weak.upgrade().map(|monitor| action(&monitor)).is_some() {
                thread::sleep(pause);
            }
        });
    }

    fn lock(&self) -> MutexGuard<'_, Record> {
        self.record.lock().expect("no holder panics")
    }
}

/// Answers a call of the webhook. Returns whether it announced a problem.
fn receive(stream: TcpStream) -> Result<bool> {
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    let (mut reader, mut length) = (BufReader::new(&stream), 0);
    for line in reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()) {
        if let Some(value) = line.to_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse()?;
        }
    }
    let body: Value = serde_json::from_reader(reader.take(length))?;
    (&stream).write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")?;
    let mut notifications = body["notifications"].as_array().into_iter().flatten();
    Ok(notifications.any(|it| it["status"] == "firing" || it["status"] == "failed"))
}
