//! Writes and linearizable reads per second, by clients that each wait for their response.

use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Instant;

use anyhow::{Result, anyhow};

use crate::api::DockerClient;
use crate::cluster::Cluster;
use crate::etcd::{ETCD, Etcd};
use crate::report::Report;

const CLIENTS: [usize; 3] = [1, 16, 256];
const WRITES: usize = 1_024;
const READS: usize = 8_192;
const READERS: usize = 16;
const READ_TITLE: &str = "Inspect a service, 16 clients: per s";

fn write_title(clients: usize) -> String {
    format!("Create services, {clients} {}: per s", if clients == 1 { "client" } else { "clients" })
}

pub fn of_cluster(cluster: &Cluster, report: &mut Report) -> Result<()> {
    let leader = cluster.leader()?;
    for clients in CLIENTS {
        let writes = per_second(
            clients,
            WRITES,
            || cluster.api(leader),
            |api, n| {
                api.post("/services/create", &cluster.service(&format!("s{n}"), 0, false)).map(drop)
            },
        )?;
        report.add(&write_title(clients), cluster.system, writes);
        if clients == READERS {
            let reads = per_second(
                READERS,
                READS,
                || cluster.api(leader),
                |api, n| api.get(&format!("/services/s{}", n % WRITES)).map(drop),
            )?;
            report.add(READ_TITLE, cluster.system, reads);
        }
        let remove = |api: &mut DockerClient, n| api.delete(&format!("/services/s{n}"));
        per_second(READERS, WRITES, || cluster.api(leader), remove)?;
    }
    Ok(())
}

/// etcd stores the same specs as opaque values, so it has less to do.
pub fn of_etcd(etcd: &Etcd, specs: &Cluster, report: &mut Report) -> Result<()> {
    let leader = etcd.leader()?;
    for clients in CLIENTS {
        let writes = per_second(
            clients,
            WRITES,
            || etcd.client(leader),
            |client, n| {
                let name = format!("s{n}");
                client.put(&name, &specs.service(&name, 0, false).to_string())
            },
        )?;
        report.add(&write_title(clients), ETCD, writes);
    }
    let reads = per_second(
        READERS,
        READS,
        || etcd.client(leader),
        |client, n| client.get(&format!("s{}", n % WRITES)),
    )?;
    report.add(READ_TITLE, ETCD, reads);
    Ok(())
}

/// The rate at which the clients make `count` calls in all. Connecting does not count.
pub fn per_second<C: Send>(
    clients: usize,
    count: usize,
    connect: impl Fn() -> Result<C>,
    call: impl Fn(&mut C, usize) -> Result<()> + Sync,
) -> Result<f64> {
    let connected = (0..clients).map(|_| connect().map(Mutex::new)).collect::<Result<Vec<_>>>()?;
    let started = Instant::now();
    in_parallel(clients, |first| {
        let mut client = connected[first].lock().unwrap_or_else(PoisonError::into_inner);
        (first..count).step_by(clients).try_for_each(|n| call(&mut client, n))
    })?;
    Ok(count as f64 / started.elapsed().as_secs_f64())
}

pub fn in_parallel(count: usize, work: impl Fn(usize) -> Result<()> + Sync) -> Result<()> {
    let work = &work;
    thread::scope(|scope| {
        let threads: Vec<_> = (0..count).map(|n| scope.spawn(move || work(n))).collect();
        threads
            .into_iter()
            .try_for_each(|one| one.join().map_err(|_| anyhow!("a client panicked"))?)
    })
}
