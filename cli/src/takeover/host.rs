//! What a takeover does on one host, in this process or in a helper.

use std::fs::File;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::net::{TcpListener, UdpSocket};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::client::{Client, encoded};
use crate::doctor::agent_setting;

pub const SECRETS: &str = "/run/secrets";

#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Socket {
    Engine,
    Agent,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Port {
    pub number: u16,
    pub is_udp: bool,
}

impl std::fmt::Display for Port {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.number, if self.is_udp { "udp" } else { "tcp" })
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub enum Request {
    /// Null if there is no such object.
    Get(Socket, String),
    Post(Socket, String, Value),
    /// The base64 of a mounted secret.
    Secret(String),
    /// The inode of a volume's directory; null unless it is a plain local volume.
    Inode(String),
    Exists(String),
    /// Swaps the directories of two volumes, unless `to` already has this inode.
    MoveData {
        from: String,
        to: String,
        inode: u64,
    },
    /// Answers probes on these ports, and no longer on any others.
    Listen {
        ports: Vec<Port>,
        is_ipv6: bool,
    },
    Probe(IpAddr, Port),
    AreFree(Vec<Port>),
}

pub struct LocalHost {
    pub engine: Client,
    pub agent: Client,
    listeners: JoinSet<()>,
}

impl LocalHost {
    /// By the agent's settings: `DOCKER_HOST` and contexts may name other hosts.
    pub fn new() -> anyhow::Result<LocalHost> {
        let client = |variable, key, default| {
            let address = agent_setting(variable, key, default);
            Client::new(&format!("unix://{}", address.trim_start_matches("unix://")))
        };
        Ok(LocalHost {
            engine: client("SWARMCTL_ENGINE", "engine", "/var/run/docker.sock")?,
            agent: client("SWARMCTL_SOCKET", "socket", "/run/swarmctl/docker.sock")?,
            listeners: JoinSet::new(),
        })
    }

    fn client(&self, socket: Socket) -> &Client {
        match socket {
            Socket::Engine => &self.engine,
            Socket::Agent => &self.agent,
        }
    }

    async fn get(&self, socket: Socket, path: &str) -> anyhow::Result<Value> {
        Ok(self.client(socket).find(path).await?.unwrap_or_default())
    }

    pub async fn answer(&mut self, request: Request) -> Result<Value, String> {
        self.carry_out(request).await.map_err(|error| format!("{error:#}"))
    }

    async fn carry_out(&mut self, request: Request) -> anyhow::Result<Value> {
        Ok(match request {
            Request::Get(socket, path) => self.get(socket, &path).await?,
            Request::Post(socket, path, body) => self.client(socket).post(&path, &body).await?,
            Request::Secret(id) => {
                json!(data_encoding::BASE64.encode(&std::fs::read(Path::new(SECRETS).join(id))?))
            }
            Request::Inode(volume) => match self.directory(&volume).await? {
                Some(path) => json!(path.metadata()?.ino()),
                None => Value::Null,
            },
            Request::Exists(path) => json!(Path::new(&path).try_exists()?),
            Request::MoveData { from, to, inode } => {
                let target =
                    self.directory(&to).await?.with_context(|| format!("volume {to} is gone"))?;
                move_data(self.directory(&from).await?.as_deref(), &target, inode)
                    .with_context(|| format!("cannot move the data of volume {from} to {to}"))?;
                Value::Null
            }
            Request::Listen { ports, is_ipv6 } => {
                self.listeners.shutdown().await;
                for port in ports {
                    self.listen(any(is_ipv6), port)
                        .await
                        .with_context(|| format!("cannot use port {port}"))?;
                }
                Value::Null
            }
            Request::Probe(address, port) => json!(probe(address, port).await.is_some()),
            Request::AreFree(ports) => json!(ports.iter().all(|it| match it.is_udp {
                true => std::net::UdpSocket::bind((any(false), it.number)).is_ok(),
                false => std::net::TcpListener::bind((any(false), it.number)).is_ok(),
            })),
        })
    }

    async fn directory(&self, name: &str) -> anyhow::Result<Option<PathBuf>> {
        let volume = self.get(Socket::Engine, &format!("/volumes/{}", encoded(name))).await?;
        let is_plain = volume["Driver"] == "local" && volume["Options"]["device"].is_null();
        Ok(volume["Mountpoint"].as_str().filter(|_| is_plain).map(PathBuf::from))
    }

    async fn listen(&mut self, address: IpAddr, port: Port) -> std::io::Result<()> {
        if port.is_udp {
            let socket = UdpSocket::bind((address, port.number)).await?;
            self.listeners.spawn(async move {
                while let Ok((length, peer)) = socket.recv_from(&mut [0]).await {
                    if length > 0 {
                        let _ = socket.send_to(&[], peer).await;
                    }
                }
            });
        } else {
            let listener = TcpListener::bind((address, port.number)).await?;
            self.listeners.spawn(async move { while listener.accept().await.is_ok() {} });
        }
        Ok(())
    }
}

pub fn any(is_ipv6: bool) -> IpAddr {
    if is_ipv6 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() }
}

async fn probe(address: IpAddr, port: Port) -> Option<()> {
    let peer = SocketAddr::new(address, port.number);
    if !port.is_udp {
        let peer = peer.to_string();
        let connect = transport::resolve::connect(&peer);
        return timeout(Duration::from_secs(7), connect).await.ok()?.ok().map(drop);
    }
    let socket = UdpSocket::bind((any(address.is_ipv6()), 0)).await.ok()?;
    for seconds in [1, 2, 4] {
        socket.send_to(&[0], peer).await.ok()?;
        if let Ok(answer) = timeout(Duration::from_secs(seconds), socket.recv_from(&mut [0])).await
        {
            return answer.ok().map(drop);
        }
    }
    None
}

/// A mount follows its directory, so a running container goes on writing to the same files. When
/// Swarm deletes its anonymous volume, it deletes the empty directory. Nothing is copied.
fn move_data(from: Option<&Path>, to: &Path, inode: u64) -> anyhow::Result<()> {
    if to.metadata()?.ino() == inode {
        return Ok(());
    }
    let from = from.context("its task has been replaced")?;
    anyhow::ensure!(from.metadata()?.ino() == inode, "it has another directory than before");
    renameat2(AT_FDCWD, from, AT_FDCWD, to, RenameFlags::RENAME_EXCHANGE)?;
    for parent in [from, to].into_iter().filter_map(Path::parent) {
        File::open(parent)?.sync_all()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_move_does_not_swap_the_data_back() -> anyhow::Result<()> {
        let (from, to) = (tempfile::tempdir()?, tempfile::tempdir()?);
        let (from, to) = (from.path(), to.path());
        std::fs::write(from.join("row"), "1")?;
        let inode = from.metadata()?.ino();
        assert!(move_data(Some(from), to, u64::MAX).is_err());
        assert!(move_data(None, to, inode).is_err());
        for source in [Some(from), Some(from), None] {
            move_data(source, to, inode)?;
            assert!(to.join("row").exists() && !from.join("row").exists());
        }
        Ok(())
    }
}
