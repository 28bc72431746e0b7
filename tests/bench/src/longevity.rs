//! Deploys, backups, one-off commands and logins without a pause, to see whether anything keeps growing.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::cluster::{Cluster, IMAGE, SWARMCTL, find_program, text, wait};
use crate::rates::in_parallel;
use crate::report::Report;
use crate::usage::ControlGroup;

pub const HALFWAY: &str = "halfway";
/// A deploy mostly waits, so several stacks take turns.
const STACKS: usize = 3;
const PROVIDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../oidc-provider.ts");
/// The provider allows no faster polling, and the managers limit the rate of logins.
const LOGIN_PAUSE: Duration = Duration::from_secs(1);

type Chore<'a> = (&'static str, Box<dyn Fn(u32) -> Result<()> + Sync + 'a>);

pub fn measure(programs: &Path, duration: Duration, report: &mut Report) -> Result<()> {
    let cluster = &Cluster::start_hosts(SWARMCTL, programs, &["--workers", "0"])?;
    cluster.load_image(programs)?;
    cluster.wait_until_ready()?;
    let chores = chores(cluster)?;
    let counts = Vec::from_iter(chores.iter().map(|_| AtomicU32::new(0)));
    for system in [HALFWAY, SWARMCTL] {
        let (end, has_failed) = (Instant::now() + duration / 2, AtomicBool::new(false));
        in_parallel(chores.len(), |n| {
            while Instant::now() < end && !has_failed.load(Relaxed) {
                let outcome = chores[n].1(counts[n].fetch_add(1, Relaxed));
                outcome.inspect_err(|_| has_failed.store(true, Relaxed))?;
            }
            Ok(())
        })?;
        let mut add = |what: &str, value| report.add(&format!("Long run, {what}"), system, value);
        for kind in ["deploys", "backups", "runs", "logins"] {
            let own = chores.iter().zip(&counts).filter(|(it, _)| it.0 == kind);
            add(kind, own.map(|(_, count)| f64::from(count.load(Relaxed))).sum());
        }
        for (what, value) in levels(cluster)? {
            add(&format!("level of {what}"), value);
        }
    }
    Ok(())
}

fn chores(cluster: &Cluster) -> Result<Vec<Chore<'_>>> {
    let add = r#"echo "$0" >/run/password
        swarmctl repository add local /var/lib/backups --password-file /run/password"#;
    cluster.shell("m1", add, "the password of a benchmark")?;
    let backup = json!({"repository": "local", "mode": "live", "schedule": "@every 87600h"});
    let service =
        json!({"image": IMAGE, "volumes": ["data:/data"], "deploy": {"x-backup": backup}});
    let services = json!({"db": service, "tool": {"image": IMAGE}});
    cluster.deploy_stack("kept", &json!({"services": services, "volumes": {"data": {}}}))?;

    let mut chores: Vec<Chore<'_>> = Vec::new();
    for stack in 0..STACKS {
        let deploy = move |n| cluster.deploy_stack(&format!("app{stack}"), &app(stack, n));
        chores.push(("deploys", Box::new(deploy)));
    }
    let back_up = |n: u32| {
        let write = r#"echo "$0" >>/var/lib/docker/volumes/kept_data/_data/rows"#;
        cluster.shell("m1", write, &n.to_string())?;
        cluster.cli(&["volume", "backup", "kept_db"]).map(drop)
    };
    chores.push(("backups", Box::new(back_up)));
    let run = |_| cluster.cli(&["run", "kept_tool", "echo", "done"]).map(drop);
    chores.push(("runs", Box::new(run)));
    if let Some(node) = find_program("node") {
        let issuer = start_provider(cluster, &node)?;
        chores.push(("logins", Box::new(move |_| log_in(cluster, &issuer))));
    }
    Ok(chores)
}

/// Each version has a new config, as an app's deploys often do.
fn app(stack: usize, version: u32) -> Value {
    let route = json!({"host": format!("app{stack}.test"), "port": 8080});
    let deploy = json!({"x-routes": [route], "update_config": {"monitor": "1s"}});
    json!({
        "services": {"web": {"image": IMAGE, "configs": ["version"], "deploy": deploy}},
        "configs": {"version": {"content": version.to_string()}},
    })
}

/// Returns its issuer.
fn start_provider(cluster: &Cluster, node: &str) -> Result<String> {
    let start = format!(r#"(sleep infinity | {node} "$0") >/run/provider.log 2>&1 </dev/null &"#);
    cluster.shell("m1", &start, PROVIDER)?;
    let mut issuer = String::new();
    wait("the identity provider, which `make web` installs", || {
        issuer = cluster.shell("m1", "grep ^http:// /run/provider.log", "")?.trim().to_owned();
        Ok(true)
    })?;
    let mut api = cluster.api(cluster.host("m1")?)?;
    // Sessions end within the run, as they would within a month.
    let spec = json!({"Name": "company", "Issuer": issuer, "Audience": "public",
        "Interactive": true, "SessionSeconds": 60});
    api.post("/access/providers", &spec)?;
    let mapping = json!({"Claims": {"groups": "shop"}, "Binding": {"Role": "viewer"}});
    api.post("/access/providers/company/map", &mapping)?;
    Ok(issuer)
}

fn log_in(cluster: &Cluster, issuer: &str) -> Result<()> {
    let mut api = cluster.api(cluster.host("m1")?)?;
    let flow = api.post("/login/device/company", &Value::Null)?;
    let approval = format!("{issuer}/approve/{}", text(&flow["user_code"])?);
    cluster.shell("m1", r#"curl -sf --noproxy '*' "$0""#, &approval)?;
    std::thread::sleep(LOGIN_PAUSE);
    let proof = json!({"DeviceCode": {"Provider": "company", "Code": flow["device_code"]}});
    let outcome = api.post("/login/token", &proof)?;
    ensure!(outcome["Session"].is_object(), "a login has ended as {outcome}");
    Ok(())
}

fn levels(cluster: &Cluster) -> Result<Vec<(String, f64)>> {
    // Lets the last containers and connections end.
    std::thread::sleep(Duration::from_secs(15));
    let (group, mut levels) = (ControlGroup::of(&cluster.lab)?, Vec::new());
    for name in ["orchestrator", "agent"] {
        let program = group.program(name)?;
        levels.push((format!("the {name}'s memory: MiB"), program.memory("RssAnon:")));
        levels.push((format!("the {name}'s descriptors"), program.descriptors() as f64));
    }
    for (what, script) in [
        ("swarmctl's disk: MiB", "du -sm /var/lib/swarmctl"),
        ("the engine's disk: MiB", "du -smx /var/lib/docker"),
        ("containers", "docker -H unix:///run/docker.sock ps -aq | wc -l"),
        ("firewall rules: lines", "nft list ruleset | wc -l"),
    ] {
        let printed = cluster.shell("m1", script, "")?;
        let number = printed.split_whitespace().next().unwrap_or_default().parse()?;
        levels.push((what.to_owned(), number));
    }
    let mut fastest = Duration::MAX;
    for _ in 0..10 {
        let started = Instant::now();
        cluster.cli(&["status"])?;
        fastest = fastest.min(started.elapsed());
    }
    levels.push(("`status`: ms".to_owned(), fastest.as_secs_f64() * 1e3));
    Ok(levels)
}
