//! What the cases need of each orchestrator, so that all are measured by the same steps.

use std::collections::BTreeMap;

use anyhow::Result;
use serde_json::json;

use crate::api::DockerClient;
use crate::cluster::{BenchHost, Cluster, text, wait};

/// A replica of the service `web` that the managers report as running.
#[derive(PartialEq)]
pub struct Replica {
    /// Another after each start of a container.
    pub run: String,
    pub host: String,
}

pub trait Orchestrator {
    fn hosts(&self) -> &Cluster;
    fn leading_host(&self) -> Result<&BenchHost>;
    fn client(&self, manager: &BenchHost) -> Result<DockerClient>;
    fn has_overlays(&self) -> bool;
    /// Creates `web`, or with a `version` above 0 replaces its replicas.
    fn deploy(&self, api: &mut DockerClient, web: Web) -> Result<()>;
    fn running(&self, api: &mut DockerClient) -> Result<Vec<Replica>>;
    /// Returns when the containers are gone too.
    fn clear(&self) -> Result<()>;
    /// Starts a host that was powered off, and waits until it is ready.
    fn power_on(&self, host: &str) -> Result<()>;

    fn wait_for(
        &self,
        api: &mut DockerClient,
        is_done: &dyn Fn(&[Replica]) -> bool,
    ) -> Result<Vec<Replica>> {
        let mut replicas = Vec::new();
        wait("running replicas", || {
            replicas = self.running(api)?;
            Ok(is_done(&replicas))
        })?;
        Ok(replicas)
    }

    /// Deploys, and waits until all replicas run.
    fn start(&self, api: &mut DockerClient, web: Web) -> Result<Vec<Replica>> {
        self.deploy(api, web)?;
        self.wait_for(api, &|all| all.len() == web.replicas)
    }
}

#[derive(Clone, Copy)]
pub struct Web {
    pub replicas: usize,
    /// Ignored where there are none.
    pub overlay: bool,
    pub version: u32,
}

impl Web {
    pub fn of(replicas: usize) -> Web {
        Web { replicas, overlay: true, version: 0 }
    }
}

impl Orchestrator for Cluster {
    fn hosts(&self) -> &Cluster {
        self
    }

    fn leading_host(&self) -> Result<&BenchHost> {
        self.leader()
    }

    fn client(&self, manager: &BenchHost) -> Result<DockerClient> {
        self.api(manager)
    }

    fn has_overlays(&self) -> bool {
        true
    }

    fn deploy(&self, api: &mut DockerClient, web: Web) -> Result<()> {
        let mut spec = self.service("web", web.replicas, web.overlay);
        if web.version == 0 {
            return api.post("/services/create", &spec).map(drop);
        }
        spec["TaskTemplate"]["ContainerSpec"]["Env"] = json!([format!("VERSION={}", web.version)]);
        let index = api.get("/services/web")?["Version"]["Index"].take();
        api.post(&format!("/services/web/update?version={index}"), &spec).map(drop)
    }

    fn running(&self, api: &mut DockerClient) -> Result<Vec<Replica>> {
        let (tasks, nodes) = (api.list("/tasks")?, api.list("/nodes")?);
        let hosts = BTreeMap::from_iter(
            nodes.iter().map(|it| (it["ID"].as_str(), &it["Description"]["Hostname"])),
        );
        let running = tasks
            .iter()
            .filter(|it| it["DesiredState"] == "running" && it["Status"]["State"] == "running");
        let replicas = running.map(|it| {
            let host = text(hosts[&it["NodeID"].as_str()])?.to_owned();
            Ok(Replica { run: text(&it["ID"])?.to_owned(), host })
        });
        replicas.collect()
    }

    fn clear(&self) -> Result<()> {
        self.remove_services()
    }

    fn power_on(&self, host: &str) -> Result<()> {
        self.run(&["start", host])?;
        self.wait_until_ready()
    }
}
