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
use agent_core::net::routes::dial;
use agent_core::probes::ports::{PortChecker, PortQuery};
use agent_core::probes::{ProbeStatus, Prober};
use agent_core::worker::{ProbeRecord, Worker};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use model::TaskId;
use model::object::PortStatus;
use model::wire::orders::Orders;
use tokio::sync::{Notify, watch};
use tokio_util::task::AbortOnDropHandle;

use crate::clock::now;
use crate::dataplane::kernel::netns::Threads;
use connect::Target;

/// The loops of all probed containers. They end when this is dropped.
#[derive(Default)]
pub struct ProbeLoops {
    loops: BTreeMap<TaskId, Loop<i64, ProbeStatus>>,
    /// For each container with a port that has not accepted yet.
    ports: BTreeMap<TaskId, Loop<PortQuery, Option<PortStatus>>>,
    changed: Arc<Notify>,
    threads: Threads,
}

struct Loop<K, S> {
    /// The process id or the query. Another one needs a new loop.
    subject: K,
    status: watch::Receiver<S>,
    _running: AbortOnDropHandle<()>,
}

/// A loop's way to the worker.
struct Reporter<S> {
    status: watch::Sender<S>,
    changed: Arc<Notify>,
}

impl<S: Clone + PartialEq> Reporter<S> {
    fn report(&self, status: &S) {
        if *self.status.borrow() != *status {
            self.status.send_replace(status.clone());
            self.changed.notify_one();
        }
    }
}

impl ProbeLoops {
    /// Returns when a status has changed.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Hands the changed statuses to the worker.
    pub fn report(&mut self, worker: &mut Worker) {
        for (task, checking) in &self.ports {
            let Some(status) = checking.status.borrow().clone() else { continue };
            worker.ports_checked(*task, &checking.subject, status);
        }
        for (task, probing) in &mut self.loops {
            let status = probing.status.borrow_and_update();
            if status.has_changed() {
                worker.probed(*task, ProbeRecord { pid: probing.subject, status: status.clone() });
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
        let mut before = std::mem::take(&mut self.ports);
        for (task, container, record) in worker.ports_to_check() {
            let query = &record.query;
            let start = || {
                let container = local.get(container)?.clone();
                // Only the address that the ingress uses counts.
                let way = dial(orders.tasks.get(&task)?, orders, std::slice::from_ref(&container));
                let addresses = Vec::from_iter(way.map(|way| way.address));
                let target = Target { container, addresses, threads: self.threads.clone() };
                let checker = PortChecker::new(query, record.status.as_ref());
                let run = |reporter| ports::run(checker, query.is_passive, target, reporter);
                Some(self.start(query.clone(), None, run))
            };
            let checking = before.remove(&task).filter(|it| it.subject == *query).or_else(start);
            self.ports.extend(checking.map(|checking| (task, checking)));
        }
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
                Some(self.start(record.pid, record.status.clone(), |it| run(prober, target, it)))
            };
            let probing = before.remove(&task).filter(|it| it.subject == record.pid).or_else(start);
            self.loops.extend(probing.map(|probing| (task, probing)));
        }
    }

    fn start<K, S, F>(&self, subject: K, first: S, run: impl FnOnce(Reporter<S>) -> F) -> Loop<K, S>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (sender, status) = watch::channel(first);
        let running = tokio::spawn(run(Reporter { status: sender, changed: self.changed.clone() }));
        Loop { subject, status, _running: AbortOnDropHandle::new(running) }
    }
}

/// Ends when no probe is left to run.
async fn run(mut prober: Prober, target: Target, reporter: Reporter<ProbeStatus>) {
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
        reporter.report(prober.status());
    }
}

#[cfg(test)]
mod tests;
