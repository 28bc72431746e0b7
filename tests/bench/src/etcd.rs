//! Three members of etcd on lab hosts, with its default settings, and a client for its gRPC API.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use http_body_util::BodyExt as _;
use hyper::Request;
use hyper::client::conn::http2;
use tokio::runtime::{Builder, Runtime};
use transport::Endpoint;
use transport::client::{HttpBody, full, open_http2};

use crate::cluster::{BenchHost, Cluster, wait};
use crate::report::Report;

pub const ETCD: &str = "etcd";
const TIMEOUT: Duration = Duration::from_secs(60);
/// A put that went to the lost leader gets no response.
const RETRY_AFTER: Duration = Duration::from_millis(100);

pub struct Etcd(Cluster);

pub struct EtcdClient {
    sender: http2::SendRequest<HttpBody>,
    runtime: Runtime,
    timeout: Duration,
}

impl Etcd {
    pub fn up(programs: &Path) -> Result<Etcd> {
        let flags = ["--managers", "3", "--workers", "0", "--no-cluster"];
        let etcd = Etcd(Cluster::start_hosts(ETCD, programs, &flags)?);
        etcd.0.hosts.iter().try_for_each(|host| etcd.start(host))?;
        etcd.wait_until_ready()?;
        Ok(etcd)
    }

    fn start(&self, BenchHost { name, address, .. }: &BenchHost) -> Result<()> {
        let members =
            self.0.hosts.iter().map(|host| format!("{}=http://{}:2380", host.name, host.address));
        let start = format!(
            "setsid etcd --name {name} --data-dir /var/lib/etcd-bench --initial-cluster {} \
             --listen-peer-urls http://{address}:2380 --initial-advertise-peer-urls http://{address}:2380 \
             --listen-client-urls http://{address}:2379 --advertise-client-urls http://{address}:2379 \
             >/dev/null 2>&1 &",
            members.collect::<Vec<_>>().join(",")
        );
        self.0.run(&["exec", name, "sh", "-c", &start]).map(drop)
    }

    fn wait_until_ready(&self) -> Result<()> {
        let is_ready = |host| self.client(host)?.put("ready", "").map(|()| true);
        self.0.hosts.iter().try_for_each(|host| wait("etcd", || is_ready(host)))
    }

    pub fn leader(&self) -> Result<&BenchHost> {
        let leads = |host: &&BenchHost| {
            let url = format!("http://{}:2379/metrics", host.address);
            let metrics = self.0.run(&["exec", &host.name, "curl", "-s", "--noproxy", "*", &url]);
            metrics.is_ok_and(|text| text.contains("\netcd_server_is_leader 1"))
        };
        self.0.hosts.iter().find(leads).context("etcd has no leader")
    }

    pub fn client(&self, host: &BenchHost) -> Result<EtcdClient> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let endpoint = Endpoint::Tcp(format!("{}:2379", host.address));
        let sender = runtime.block_on(open_http2(&endpoint, TIMEOUT, |_| {}))?;
        Ok(EtcdClient { sender, runtime, timeout: TIMEOUT })
    }

    pub fn failover(&self, report: &mut Report) -> Result<()> {
        let leader = self.leader()?;
        let other =
            self.0.hosts.iter().find(|host| host.name != leader.name).context("one host")?;
        let mut client = EtcdClient { timeout: RETRY_AFTER, ..self.client(other)? };
        let killed = Instant::now();
        self.0.run(&["kill", &leader.name])?;
        wait("a write", || client.put("after", "").map(|()| true))?;
        let took = killed.elapsed().as_secs_f64();
        report.add("Leader powered off, until the next write: s", ETCD, took);
        self.0.run(&["start", &leader.name])?;
        self.start(leader)?;
        self.wait_until_ready()
    }
}

impl EtcdClient {
    pub fn put(&mut self, key: &str, value: &str) -> Result<()> {
        self.call("Put", &[key, value])
    }

    /// Linearizable, which is the default.
    pub fn get(&mut self, key: &str) -> Result<()> {
        self.call("Range", &[key])
    }

    fn call(&mut self, method: &str, fields: &[&str]) -> Result<()> {
        let request = Request::post(format!("http://etcd/etcdserverpb.KV/{method}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(full(message(fields)?))?;
        let exchange = async {
            let body = self.sender.send_request(request).await?.into_body().collect().await?;
            let status = body.trailers().and_then(|trailers| trailers.get("grpc-status"));
            ensure!(status.is_some_and(|status| status == "0"), "etcd: gRPC status {status:?}");
            Ok(())
        };
        self.runtime.block_on(async { tokio::time::timeout(self.timeout, exchange).await? })
    }
}

/// A gRPC message whose fields are these strings, numbered from 1.
fn message(fields: &[&str]) -> Result<Vec<u8>> {
    let mut body = Vec::new();
    for (number, text) in (1u8..).zip(fields) {
        body.push(number << 3 | 2);
        let mut length = text.len();
        while length >= 0x80 {
            body.push(u8::try_from(length & 0x7f)? | 0x80);
            length >>= 7;
        }
        body.push(length.try_into()?);
        body.extend(text.as_bytes());
    }
    Ok([&[0][..], &u32::try_from(body.len())?.to_be_bytes(), &body].concat())
}
