//! Nomad on lab hosts: three servers that also run tasks, and two clients.

use std::path::Path;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use transport::Endpoint;

use crate::api::DockerClient;
use crate::cluster::{BenchHost, Cluster, IMAGE, text, wait};
use crate::systems::{Orchestrator, Replica, Web};

pub const NOMAD: &str = "Nomad";
/// With heartbeats every second, no pause before a restart or between updated replicas, and no
/// collection of logs.
pub const TUNED_NOMAD: &str = "tuned Nomad";

/// It asks no other host: neither for updates, nor for Consul or a cloud's metadata.
const SETTINGS: &str = r#"
data_dir = "/var/lib/nomad"
disable_update_check = true
consul {
  auto_advertise = false
  server_auto_join = false
  client_auto_join = false
}
client {
  enabled = true
  network_interface = "eth0"
  options = {
    "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean,consul,vault"
    "driver.allowlist" = "docker"
  }
}
plugin "docker" {
  config {
    gc { image = false }
  }
}
"#;

pub struct Nomad {
    cluster: Cluster,
    program: String,
}

impl Nomad {
    pub fn up(system: &'static str, programs: &Path, program: &str) -> Result<Nomad> {
        let flags = ["--managers", "3", "--workers", "2", "--no-cluster"];
        let cluster = Cluster::start_hosts(system, programs, &flags)?;
        cluster.load_image(programs)?;
        let nomad = Nomad { cluster, program: program.to_owned() };
        nomad.cluster.hosts.iter().try_for_each(|host| nomad.start_agent(host))?;
        nomad.wait_until_ready()?;
        // A host's first task pays for one-time setup.
        nomad.start(&mut nomad.client(nomad.leading_host()?)?, Web::of(5))?;
        nomad.clear()?;
        Ok(nomad)
    }

    fn is_tuned(&self) -> bool {
        self.cluster.system == TUNED_NOMAD
    }

    fn start_agent(&self, host: &BenchHost) -> Result<()> {
        let managers = self.cluster.hosts.iter().filter(|it| it.role == "manager");
        let servers = json!(Vec::from_iter(managers.map(|it| &it.address)));
        let address = &host.address;
        let mut own = json!({
            "advertise": {"http": address, "rpc": address, "serf": address},
            "client": {"servers": servers},
        });
        if host.role == "manager" {
            let join = json!({"retry_join": servers, "retry_interval": "1s"});
            own["server"] = json!({"enabled": true, "bootstrap_expect": 3, "server_join": join});
            if self.is_tuned() {
                own["server"]["min_heartbeat_ttl"] = json!("1s");
                own["server"]["heartbeat_grace"] = json!("2s");
            }
        }
        let script = r#"mkdir -p /run/nomad; echo "$0" >/run/nomad/all.hcl"#;
        self.cluster.shell(&host.name, script, SETTINGS)?;
        let script = format!(
            r#"echo "$0" >/run/nomad/own.json
            setsid {} agent -config /run/nomad >/run/nomad.log 2>&1 &"#,
            self.program
        );
        self.cluster.shell(&host.name, &script, &own.to_string()).map(drop)
    }

    fn wait_until_ready(&self) -> Result<()> {
        let is_ready =
            |it: &&Value| it["Status"] == "ready" && it["Drivers"]["docker"]["Healthy"] == true;
        wait("Nomad's nodes", || {
            let nodes = self.client(self.cluster.host("m1")?)?.list("/v1/nodes")?;
            Ok(nodes.iter().filter(is_ready).count() == self.cluster.hosts.len())
        })
    }
}

impl Orchestrator for Nomad {
    fn hosts(&self) -> &Cluster {
        &self.cluster
    }

    fn leading_host(&self) -> Result<&BenchHost> {
        let leader = self.client(self.cluster.host("m1")?)?.get("/v1/status/leader")?;
        let leads = |it: &&BenchHost| leader == format!("{}:4647", it.address);
        self.cluster.hosts.iter().find(leads).context("Nomad has no leader")
    }

    fn client(&self, manager: &BenchHost) -> Result<DockerClient> {
        DockerClient::open(Endpoint::Tcp(format!("{}:4646", manager.address)))
    }

    fn has_overlays(&self) -> bool {
        false
    }

    fn deploy(&self, api: &mut DockerClient, web: Web) -> Result<()> {
        // Spread like the others' replicas, and small enough that all fit.
        let mut group = json!({
            "Name": "web",
            "Count": web.replicas,
            "Spreads": [{"Attribute": "${node.unique.name}", "Weight": 100}],
            "Tasks": [{
                "Name": "web",
                "Driver": "docker",
                "Config": {"image": IMAGE},
                "Env": {"VERSION": web.version.to_string()},
                "Resources": {"CPU": 10, "MemoryMB": 64},
            }],
        });
        if self.is_tuned() {
            // Durations are in nanoseconds, and 0 would mean the default.
            group["RestartPolicy"] = json!({"Delay": 1});
            group["Update"] = json!({"MinHealthyTime": 1, "HealthCheck": "task_states"});
            group["Tasks"][0]["LogConfig"] = json!({"Disabled": true});
        }
        api.post("/v1/jobs", &json!({"Job": {"ID": "web", "TaskGroups": [group]}})).map(drop)
    }

    fn running(&self, api: &mut DockerClient) -> Result<Vec<Replica>> {
        let all = api.list("/v1/job/web/allocations")?;
        let running = all.iter().filter(|it| {
            it["DesiredStatus"] == "run"
                && it["ClientStatus"] == "running"
                && it["TaskStates"]["web"]["State"] == "running"
        });
        let replicas = running.map(|it| {
            let run = format!("{} {}", it["ID"], it["TaskStates"]["web"]["Restarts"]);
            Ok(Replica { run, host: text(&it["NodeName"])?.to_owned() })
        });
        replicas.collect()
    }

    fn clear(&self) -> Result<()> {
        let mut api = self.client(self.leading_host()?)?;
        api.delete("/v1/job/web?purge=true")?;
        self.cluster.wait_until_empty()?;
        // Ended allocations would make later lists longer.
        api.call("PUT", "/v1/system/gc", &Value::Null).map(drop)
    }

    fn power_on(&self, host: &str) -> Result<()> {
        self.cluster.run(&["start", host])?;
        self.start_agent(self.cluster.host(host)?)?;
        self.wait_until_ready()
    }
}
