//! Sets up the offload of TCP connections to the kernel, and accounts for those connections.
//!
//! [`agent_core::net::offload`] explains the method; [`dispatcher`] handles each handshake. Whatever
//! fails here leaves new connections to the proxy.

mod dispatcher;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddrV4;
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_core::net::LocalContainer;
use agent_core::net::offload::rules::{self, QUEUES, TABLE};
use agent_core::net::offload::task_addresses::TaskAddresses;
use agent_core::net::routes::{PublishedPort, Transport};
use futures_util::future::join_all;
use model::TaskId;
use model::wire::orders::Orders;
use nix::libc;
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, spawn_blocking};
use tracing::{debug, warn};
use transport::backoff::Backoff;

use self::dispatcher::Dispatcher;
use super::{IngressShared, dial};
use crate::dataplane::kernel::conntrack::Conntrack;
use crate::dataplane::kernel::nft;
use crate::dataplane::kernel::transaction::{self, Statement, Transaction};

/// The pauses between looks at a draining task's connections.
const DRAIN_POLL: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(500));

/// How long a node's connections hold a stop up before that node is probed, and then again.
const PROBE_PAUSE: Duration = Duration::from_secs(2);

/// The offload's kernel state and its dispatcher.
#[derive(Debug, Default)]
pub struct Offload {
    dispatcher: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
    /// The rules of the last attempt, which is not repeated before [`Self::distrust`].
    attempted: String,
    /// The last message logged, to avoid repeats.
    trouble: Option<String>,
    tasks: TaskAddresses,
}

impl Offload {
    /// Offloads new connections to the open ports and the relay, or none. Established ones are not
    /// affected.
    pub async fn apply(&mut self, shared: &Arc<IngressShared>, enabled: bool) {
        shared.fast_open.set_enabled(enabled);
        let is_wanted = enabled && shared.routes.load().has_tcp();
        let ports: Option<BTreeSet<u16>> =
            is_wanted.then(|| shared.turns.load().keys().map(SocketAddrV4::port).collect());
        if ports.is_none() && self.dispatcher.is_none() {
            return;
        }
        let text = rules::table(ports.as_ref(), shared.identity.load().relay_port);
        if text == self.attempted {
            return;
        }
        self.attempted.clone_from(&text);
        let trouble = self.load(shared, text).await.err().map(|error| error.to_string());
        if let Some(error) = trouble.as_ref().filter(|_| trouble != self.trouble) {
            warn!(error, "cannot offload connections to the kernel; the proxy carries them");
        }
        self.trouble = trouble;
    }

    /// Makes the next [`Self::apply`] load the rules again.
    pub fn distrust(&mut self) {
        self.attempted.clear();
    }

    /// Resets the connections of tasks that have stopped.
    pub async fn follow_tasks(
        &mut self,
        shared: &IngressShared,
        orders: &Orders,
        containers: &[LocalContainer],
    ) {
        let gone = self.tasks.update(&shared.routes.load(), orders, containers);
        if self.dispatcher.is_some() && !gone.is_empty() {
            let _ = with_conntrack(move |conntrack| conntrack.forget_tasks(&gone)).await;
        }
    }

    /// Completes the pending handshakes and frees the queues for a successor.
    pub async fn stop(&mut self) {
        self.distrust();
        if let Some((stop, task)) = self.dispatcher.take() {
            drop(stop);
            let _ = task.await;
        }
    }

    async fn load(&mut self, shared: &Arc<IngressShared>, text: String) -> io::Result<()> {
        if self.dispatcher.as_ref().is_none_or(|(_, task)| task.is_finished()) {
            let (stop, stopped) = oneshot::channel();
            let dispatcher = Dispatcher::open(shared.clone())?;
            self.dispatcher = Some((stop, tokio::spawn(dispatcher.run(stopped))));
        }
        if nft::load_here(text.clone() + &rules::queues()).await.is_ok() {
            return Ok(());
        }
        // Some kernels can queue only with the xtables target, which `nft` cannot write.
        nft::load_here(text).await.map_err(io::Error::other)?;
        let mut rules = Transaction::on(TABLE);
        for (chain, queue) in QUEUES {
            rules.flush_chain(chain);
            rules.add_rule(chain, &[Statement::Queue(queue)]);
        }
        spawn_blocking(move || rules.commit(&transaction::open_socket()?)).await?
    }
}

/// Returns when no offloaded connection leads to this local task, but from nodes that are gone.
pub(super) async fn drained(shared: &IngressShared, task: TaskId) {
    let Some(address) = shared.routes.load().local.get(&task).map(|task| task.dial.address) else {
        return;
    };
    let (mut poll, relay_port) = (DRAIN_POLL, shared.identity.load().relay_port);
    // By relay: when it was last probed, and whether it was silent.
    let (mut probed, began) = (BTreeMap::<SocketAddrV4, (Instant, bool)>::new(), Instant::now());
    loop {
        let mut open = match with_conntrack(move |conntrack| conntrack.open_to(address)).await {
            Ok(open) => BTreeSet::from_iter(open),
            Err(error) if is_shortage(&error) => {
                poll.pause().await;
                continue;
            }
            Err(_) => return,
        };
        let is_due = |it: &&SocketAddrV4| {
            let (last, is_silent) = probed.get(*it).copied().unwrap_or((began, false));
            it.port() == relay_port && !is_silent && last.elapsed() >= PROBE_PAUSE
        };
        let due = Vec::from_iter(open.iter().filter(is_due).copied());
        let silent = join_all(due.iter().map(|it| dial::is_silent((*it).into()))).await;
        probed.extend(due.into_iter().zip(silent.into_iter().map(|it| (Instant::now(), it))));
        open.retain(|it| probed.get(it).is_none_or(|(_, is_silent)| !is_silent));
        if open.is_empty() {
            return;
        }
        poll.pause().await;
    }
}

/// The number of open offloaded connections to each service's published ports on this host.
pub async fn open_connections(shared: &IngressShared) -> BTreeMap<String, u64> {
    let routes = shared.routes.load_full();
    let tcp = routes.ports.iter().filter(|(port, _)| port.transport == Transport::Tcp);
    let mut open: BTreeMap<_, _> = tcp.map(|(_, to)| (to.service_name.clone(), 0)).collect();
    if open.is_empty() {
        return open;
    }
    for port in with_conntrack(Conntrack::open_ports).await.unwrap_or_default() {
        if let Some(to) = routes.ports.get(&PublishedPort { transport: Transport::Tcp, port }) {
            *open.entry(to.service_name.clone()).or_default() += 1;
        }
    }
    open
}

/// Listing walks the kernel's entire table.
async fn with_conntrack<T: Send + 'static>(
    work: impl FnOnce(&Conntrack) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let outcome = spawn_blocking(|| work(&Conntrack::open()?)).await?;
    outcome.inspect_err(|error| debug!(%error, "cannot list offloaded connections"))
}

/// After any other error the kernel has no conntrack interface, and so no offloaded connections.
fn is_shortage(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE | libc::ENOBUFS | libc::ENOMEM))
}
