//! Shows this node's paths through WireGuard, as its data plane measures them.

use std::io::{self, Write as _};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use model::wire::mesh::{DIRECTORY, MeshPath, MeshPorts, PATHS_REQUEST, PathState, SOCKET};

use super::host::HostFacts;
use super::{Check, Topic};
use crate::screen::printable;

const TOPIC: Topic = Topic("WireGuard");
const TIMEOUT: Duration = Duration::from_secs(3);

pub(super) fn check(host: &HostFacts) -> Vec<Check> {
    if host.orders.cluster.mesh.is_none() {
        return Vec::new();
    }
    match paths(host) {
        Ok(paths) if paths.is_empty() => vec![TOPIC.ok("no other node has a key yet")],
        Ok(paths) => paths.iter().map(|path| judge(path, host.port)).collect(),
        Err(error) => vec![TOPIC.problem(
            format!("the data plane does not answer: {error}"),
            "journalctl -u swarmctl-agent says why",
        )],
    }
}

fn paths(host: &HostFacts) -> io::Result<Vec<MeshPath>> {
    let mut stream = UnixStream::connect(host.data_dir.join(DIRECTORY).join(SOCKET))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(&[PATHS_REQUEST])?;
    Ok(serde_json::from_str(&io::read_to_string(stream)?)?)
}

fn judge(path: &MeshPath, port: u16) -> Check {
    let text = printable(&path.to_string());
    match path.state {
        PathState::Direct | PathState::Relayed => TOPIC.ok(text),
        PathState::Unreachable if path.filtered => {
            TOPIC.problem(text, MeshPorts::below(port).inside_remedy())
        }
        PathState::Unreachable => TOPIC.problem(text, MeshPorts::below(port).remedy()),
    }
}
