//! What a write, a deploy and a list cost a single manager as services, watchers and log entries grow
//! tenfold.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::api::DockerClient;
use crate::cluster::{BenchHost, Cluster, SWARMCTL, text};
use crate::rates::{in_parallel, per_second};
use crate::report::Report;
use crate::usage::ControlGroup;

const CLIENTS: usize = 16;
/// Writes in one measurement.
const WRITES: usize = 500;
const PAGE: usize = 50;
const TIMEOUT: Duration = Duration::from_secs(120);

pub fn measure(programs: &Path, report: &mut Report) -> Result<()> {
    report.add(
        "Manager's memory for a service without tasks: KiB",
        SWARMCTL,
        service_size(programs)?,
    );
    let cluster = Cluster::start_hosts(SWARMCTL, programs, &["--workers", "0"])?;
    let (manager, group) = (cluster.host("m1")?, ControlGroup::of(&cluster.lab)?);
    let connect = || cluster.api(manager);
    let create = |api: &mut DockerClient, name: String| {
        api.post("/services/create", &cluster.service(&name, 0, false))
    };
    // Two entries that leave the state as it was.
    let churn = |api: &mut DockerClient, n: usize| {
        let created = create(api, format!("churn-{n}"))?;
        api.delete(&format!("/services/{}", text(&created["ID"])?))
    };
    let mut cost = |what: String, run: &dyn Fn() -> Result<()>| -> Result<()> {
        let before = group.cpu_seconds()?;
        run()?;
        let each = (group.cpu_seconds()? - before) * 1e3 / WRITES as f64;
        report.add(&format!("One write with {what}: CPU ms"), SWARMCTL, each);
        Ok(())
    };
    let writes = || per_second(1, WRITES / 2, connect, churn).map(drop);

    for watchers in [10, 100, 1_000] {
        let streams = (0..watchers).map(|_| watch(manager)).collect::<Result<Vec<_>>>()?;
        cost(format!("{watchers} watchers"), &|| {
            in_parallel(watchers + 1, |n| match streams.get(n) {
                Some(stream) => read_until(stream, "\"last\""),
                None => {
                    writes()?;
                    connect()?
                        .post("/configs/create", &json!({"Name": "last", "Data": "eA=="}))
                        .map(drop)
                }
            })
        })?;
        connect()?.delete("/configs/last")?;
    }
    for (from, entries) in [(1_500, 10_000), (10_000, 100_000)] {
        per_second(CLIENTS, (entries - from) / 2, connect, churn)?;
        cost(format!("{entries} log entries"), &writes)?;
    }
    let mut page_costs = Vec::new();
    for (from, services) in [(0, 100), (100, 1_000), (1_000, 10_000)] {
        let add = |api: &mut DockerClient, n| create(api, format!("s{}", from + n)).map(drop);
        per_second(CLIENTS, services - from, connect, add)?;
        cost(format!("{services} services"), &writes)?;
        let before = group.cpu_seconds()?;
        ensure!(count_in_pages(&mut connect()?)? == services, "the pages lack services");
        page_costs.push((services, (group.cpu_seconds()? - before) * 1e3 / services as f64));
    }
    for (services, each) in page_costs {
        report.add(&format!("List {services} services in pages: CPU ms each"), SWARMCTL, each);
    }
    for services in [50, 500, 5_000] {
        let spec = |n| cluster.service(&format!("stack{services}_{n}"), 0, false);
        let stack = json!({"Services": (0..services).map(spec).collect::<Vec<Value>>()});
        let before = group.cpu_seconds()?;
        connect()?.post(&format!("/stacks/stack{services}"), &stack)?;
        let each = (group.cpu_seconds()? - before) * 1e3 / f64::from(services);
        report.add(&format!("Deploy a stack of {services} services: CPU ms each"), SWARMCTL, each);
    }
    Ok(())
}

fn count_in_pages(api: &mut DockerClient) -> Result<usize> {
    let (mut count, mut after) = (0, String::new());
    loop {
        let page = api.list(&format!("/services?limit={PAGE}&continue={after}"))?;
        let Some(last) = page.last() else { return Ok(count) };
        (count, after) = (count + page.len(), text(&last["ID"])?.to_owned());
    }
}

/// In KiB, on a new manager: one that has freed memory would reuse it.
fn service_size(programs: &Path) -> Result<f64> {
    const SERVICES: usize = 20_000;
    let cluster = Cluster::start_hosts(SWARMCTL, programs, &["--workers", "0"])?;
    let program = ControlGroup::of(&cluster.lab)?.program("orchestrator")?;
    let before = program.memory("RssAnon:");
    per_second(
        CLIENTS,
        SERVICES,
        || cluster.api(cluster.host("m1")?),
        |api, n| {
            api.post("/services/create", &cluster.service(&format!("s{n}"), 0, false)).map(drop)
        },
    )?;
    Ok((program.memory("RssAnon:") - before) * 1024.0 / SERVICES as f64)
}

/// Returns once the watch has begun. HTTP/1.0, so that lines are not split into chunks.
fn watch(manager: &BenchHost) -> Result<UnixStream> {
    let mut stream = UnixStream::connect(&manager.cluster_socket)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(b"GET /watch?since=0 HTTP/1.0\r\nHost: docker\r\n\r\n")?;
    read_until(&stream, "Reset")?;
    Ok(stream)
}

fn read_until(stream: &UnixStream, text: &str) -> Result<()> {
    // Keep-alive lines prevent the read timeout.
    let deadline = Instant::now() + TIMEOUT;
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    let mut lines = lines.take_while(|_| Instant::now() < deadline);
    let found = lines.find(|line| line.contains(text));
    found.map(drop).with_context(|| format!("a watch did not show {text}"))
}
