//! Runs the probes of this host's containers: the I/O side of [`agent_core::probes`].
//!
//! Each probed container has a loop of its own, which wakes the worker only when its status
//! changes. Read `connect` for how a task is reached, `request` for what it is asked.

mod connect;
mod ports;
mod request;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_core::net::LocalContainer;
use agent_core::probes::{ProbeStatus, Prober};
use agent_core::worker::{ProbeRecord, Worker};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use model::TaskId;
use model::wire::orders::Orders;
use tokio::sync::{Notify, watch};
use tokio_util::task::AbortOnDropHandle;

use crate::clock::now;
use crate::dataplane::kernel::netns::Threads;
use connect::Target;

/// The loops of all probed containers. They end when this is dropped.
#[derive(Default)]
pub struct ProbeLoops {
    loops: BTreeMap<TaskId, ProbeLoop>,
    ports: ports::PortLoops,
    changed: Arc<Notify>,
    threads: Threads,
}

struct ProbeLoop {
    pid: i64,
    status: watch::Receiver<ProbeStatus>,
    _running: AbortOnDropHandle<()>,
}

impl ProbeLoops {
    /// Returns when a status has changed.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Hands the changed statuses to the worker.
    pub fn report(&mut self, worker: &mut Worker) {
        self.ports.report(worker);
        for (task, probing) in &mut self.loops {
            let status = probing.status.borrow_and_update();
            if status.has_changed() {
                worker.probed(*task, ProbeRecord { pid: probing.pid, status: status.clone() });
            }
        }
    }

    /// Starts and ends loops to match what the worker wants probed. `local` is by container id.
    pub fn reconcile(
        &mut self,
        worker: &Worker,
        orders: &Orders,
        local: &BTreeMap<String, LocalContainer>,
    ) {
        self.ports.reconcile(worker, orders, local, &self.threads, &self.changed);
        let mut before = std::mem::take(&mut self.loops);
        for (task, container, record) in worker.to_probe() {
            let start = || {
                let order = orders.tasks.get(&task)?;
                let labels = &order.spec.container_spec.as_ref()?.labels;
                let prober = Prober::new(model::probe::parse(labels).ok()?, record.status.clone());
                let target = Target {
                    container: local.get(container)?.clone(),
                    addresses: order.attachments.iter().map(|it| it.address).collect(),
                    threads: self.threads.clone(),
                };
                let (sender, status) = watch::channel(record.status.clone());
                let running = tokio::spawn(run(prober, target, sender, self.changed.clone()));
                let _running = AbortOnDropHandle::new(running);
                Some(ProbeLoop { pid: record.pid, status, _running })
            };
            let probing = before.remove(&task).filter(|it| it.pid == record.pid).or_else(start);
            self.loops.extend(probing.map(|probing| (task, probing)));
        }
    }
}

/// Ends when no probe is left to run.
async fn run(
    mut prober: Prober,
    target: Target,
    status: watch::Sender<ProbeStatus>,
    changed: Arc<Notify>,
) {
    let target = &target;
    let mut in_flight = FuturesUnordered::new();
    loop {
        while let Some((kind, probe)) = prober.take_due(now()) {
            in_flight.push(async move { (kind, request::attempt(target, &probe).await) });
        }
        let pause = prober.wake_at().map(|at| Duration::from_millis(at.since(now()).0));
        tokio::select! {
            Some((kind, outcome)) = in_flight.next() => {
                tracing::debug!(task = %target.container.task, %kind, ?outcome, "probe");
                prober.finish(kind, outcome, now());
            }
            () = tokio::time::sleep(pause.unwrap_or_default()), if pause.is_some() => {}
            else => return,
        }
        if *status.borrow() != *prober.status() {
            status.send_replace(prober.status().clone());
            changed.notify_one();
        }
    }
}

#[cfg(test)]
mod tests;
