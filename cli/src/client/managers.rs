//! Chooses the manager that a client talks to, and another when that one is lost.
//!
//! The addresses are asked for `/info`, each with a head start over the next. The first that is a
//! manager of the right cluster and has a leader serves all requests, until it fails. The hosts that
//! the user has named decide which cluster is right, so learned ones are tried only after them.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http::{Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use model::api::SwarmInfo;
use tokio::sync::OnceCell;
use transport::client::{HttpBody, full};
use transport::staggered::first_success;

use super::link::{self, Address, Link};
use super::watched::Watched;
use super::{CallError, Info, read};
use crate::connect_help::NEEDS_USER;
use crate::endpoint::Token;
use crate::endpoint::contexts::KnownCluster;

const HEAD_START: Duration = Duration::from_secs(1);
/// Longer than an agent waits for an engine that hangs.
const PROBE_TIMEOUT: Duration = Duration::from_secs(45);

/// Concurrent requests share one choice, and so one login.
type Choice = Arc<OnceCell<Link>>;

/// The addresses of one cluster.
#[derive(Debug)]
pub(super) struct Managers {
    /// Those that the user has given; at least one.
    named: Vec<Address>,
    cluster: Mutex<KnownCluster>,
    choice: Mutex<Choice>,
    /// From then on the command stays with its cluster.
    has_sent: AtomicBool,
}

/// What a host's `/info` shows. The best comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fitness {
    Ready,
    Leaderless,
    /// It does not accept the credentials, as before a login.
    Refusing,
    NoManager,
    Foreign,
}

fn fitness(info: &SwarmInfo, id: &str) -> Fitness {
    match &info.cluster {
        Some(cluster) if !id.is_empty() && cluster.id != id => Fitness::Foreign,
        Some(_) if info.error.is_empty() => Fitness::Ready,
        Some(_) => Fitness::Leaderless,
        None => Fitness::NoManager,
    }
}

/// Why an address was not chosen at once.
enum Miss {
    /// Used if there is no better one. Its answers then tell the user what is wrong.
    LastResort(Fitness, Link),
    Foreign(Link),
    Failed(CallError),
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Managers {
    pub fn new(named: Vec<Address>, cluster: KnownCluster) -> Arc<Managers> {
        Arc::new(Managers {
            named,
            cluster: cluster.into(),
            choice: Mutex::default(),
            has_sent: false.into(),
        })
    }

    pub fn first(&self) -> &Address {
        &self.named[0]
    }

    /// The first address alone. As one of several, it must not have gone to another cluster.
    pub fn only_first(&self) -> Arc<Managers> {
        let mut cluster = KnownCluster::default();
        if self.named.len() > 1 {
            cluster.learn(&lock(&self.cluster).id, Vec::new());
        }
        Managers::new(vec![self.first().clone()], cluster)
    }

    /// A context of one host follows it out of its cluster.
    pub fn first_has_left(&self) {
        if self.named.len() == 1 {
            lock(&self.cluster).learn("", Vec::new());
        }
    }

    fn learned(&self) -> Vec<Address> {
        let cluster = lock(&self.cluster);
        let learned = cluster.learned.iter().filter_map(|host| self.first().on(host));
        learned.filter(|it| self.named.iter().all(|named| named.url != it.url)).collect()
    }

    pub fn are_several(&self) -> bool {
        self.named.len() > 1 || !self.learned().is_empty()
    }

    /// Sends a request to one manager, once.
    pub async fn send(
        &self,
        request: Request<HttpBody>,
        token: Option<&Token>,
        limit: Duration,
    ) -> Result<Response<Incoming>, CallError> {
        let (choice, link, stream) = loop {
            let choice = lock(&self.choice).clone();
            let is_new = !choice.initialized();
            let link = choice.get_or_try_init(|| self.choose(token)).await?.clone();
            let error = match link.connect().await {
                Ok(stream) => break (choice, link, stream),
                Err(error) => error,
            };
            self.forget(&choice);
            if is_new {
                return Err(error);
            }
        };
        let has_others = self.are_several();
        self.has_sent.store(true, Relaxed);
        // Learned addresses may be out of reach, so only what can be repeated is given up for them.
        let only_reads =
            request.method() == Method::GET && !request.headers().contains_key("upgrade");
        let may_give_up = self.named.len() > 1 || has_others && only_reads;
        let stream = Watched::new(stream, link.clone(), may_give_up);
        let error = match link.exchange(stream, request, limit).await {
            Err(error) if has_others => error,
            outcome => return outcome,
        };
        let is_lost = match &error {
            // It may be cut off from the others, or demoted.
            CallError::Refused { status, .. } if *status == StatusCode::SERVICE_UNAVAILABLE => {
                !matches!(self.probe(&link, token).await, Ok(Fitness::Ready))
            }
            CallError::Refused { .. } | CallError::Incomplete { .. } => false,
            _ => true,
        };
        if is_lost {
            self.forget(&choice);
        }
        Err(error)
    }

    fn forget(&self, failed: &Choice) {
        let mut current = lock(&self.choice);
        if Arc::ptr_eq(&current, failed) {
            *current = Choice::default();
        }
    }

    /// Boxed, to keep the deeply nested futures of commands small.
    fn choose<'a>(&'a self, token: Option<&'a Token>) -> BoxFuture<'a, Result<Link, CallError>> {
        let is_known = {
            let known = lock(&self.cluster);
            known.file.is_some() || !known.id.is_empty()
        };
        if is_known || self.are_several() {
            self.race(token).boxed()
        } else {
            self.first().open(true, false).boxed()
        }
    }

    async fn race(&self, token: Option<&Token>) -> Result<Link, CallError> {
        let mut attempts = Vec::new();
        for address in &self.named {
            attempts.push(self.attempt(address, self.named.len() == 1, token));
        }
        let mut misses = match first_success(attempts, HEAD_START).await {
            Ok(link) => return Ok(link),
            Err(misses) => misses,
        };
        // Hosts that ask for a password take turns at the terminal.
        for address in &self.named {
            let asks = misses.iter().position(|miss| {
                matches!(miss, Miss::Failed(CallError::Unreachable { host, kind: NEEDS_USER, .. }) if *host == address.url)
            });
            let Some(index) = asks else { continue };
            match self.attempt(address, true, token).await {
                Ok(link) => return Ok(link),
                Err(miss) => misses[index] = miss,
            }
        }
        if let Some(link) = self.in_rebuilt_cluster(&misses) {
            eprintln!(
                "warning: {} is in another cluster than before; the context follows it",
                link.url
            );
            lock(&self.cluster).learn("", Vec::new());
            self.probe(&link, token).await?;
            return Ok(link);
        }
        let learned = self.learned();
        let mut attempts = Vec::new();
        for address in &learned {
            attempts.push(self.attempt(address, false, token));
        }
        match first_success(attempts, HEAD_START).await {
            Ok(link) => return Ok(link),
            Err(further) => misses.extend(further),
        }
        last_resort(misses)
    }

    /// The context's first host, if every named one has answered for another cluster.
    fn in_rebuilt_cluster(&self, misses: &[Miss]) -> Option<Link> {
        let mut first = None;
        for miss in misses {
            let Miss::Foreign(link) = miss else { return None };
            if link.url == self.first().url {
                first = Some(link.clone());
            }
        }
        first.filter(|_| lock(&self.cluster).file.is_some() && !self.has_sent.load(Relaxed))
    }

    async fn attempt(
        &self,
        address: &Address,
        may_ask: bool,
        token: Option<&Token>,
    ) -> Result<Link, Miss> {
        // At its first use a context has yet to learn of the others.
        let may_give_up = self.are_several() || lock(&self.cluster).id.is_empty();
        let link = address.open(may_ask, may_give_up).await.map_err(Miss::Failed)?;
        let found = self.probe(&link, token).await.map_err(Miss::Failed)?;
        Err(match found {
            Fitness::Ready => return Ok(link),
            Fitness::Foreign => Miss::Foreign(link),
            Fitness::NoManager if address.url != self.first().url => {
                let error = io::Error::other("it is not a running manager");
                Miss::Failed(link::unreachable(&address.url, &error))
            }
            _ => Miss::LastResort(found, link),
        })
    }

    /// Judges a host, and learns the cluster's id and managers from one that is ready.
    async fn probe(&self, link: &Link, token: Option<&Token>) -> Result<Fitness, CallError> {
        let info = match swarm_info(link, token, self.are_several()).await {
            Err(CallError::Refused { .. }) => return Ok(Fitness::Refusing),
            // The user's request was not sent, so its outcome is not in doubt.
            Err(CallError::Silent { host, .. }) => {
                return Err(link::no_answer(&host, PROBE_TIMEOUT));
            }
            Err(CallError::Broken { host, source }) => {
                return Err(link::unreachable(&host, &io::Error::other(source)));
            }
            info => info?,
        };
        let mut known = lock(&self.cluster);
        let found = fitness(&info, &known.id);
        if found == Fitness::Foreign && self.named.len() > 1 {
            eprintln!("warning: {} now belongs to another cluster", link.url);
        }
        if let (Fitness::Ready, Some(cluster)) = (found, &info.cluster) {
            let peers = info.remote_managers.iter().flatten();
            let others =
                peers.filter(|it| it.node_id != info.node_id || link.url != self.first().url);
            let hosts = others.filter_map(|it| Some(it.addr.rsplit_once(':')?.0.to_owned()));
            known.learn(&cluster.id, hosts.collect());
        }
        Ok(found)
    }
}

async fn swarm_info(
    link: &Link,
    token: Option<&Token>,
    may_give_up: bool,
) -> Result<SwarmInfo, CallError> {
    let request = link::request(Method::GET, "/info", token).body(full(""));
    let request = request.map_err(|_| CallError::Address(link.url.clone()))?;
    let stream = Watched::new(link.connect().await?, link.clone(), may_give_up);
    let response = link.exchange(stream, request, PROBE_TIMEOUT).await?;
    Ok(read::<Info>(&link.url, "/info", response).await?.swarm)
}

/// The best of the hosts that have answered, or why each has failed.
fn last_resort(misses: Vec<Miss>) -> Result<Link, CallError> {
    let (mut links, mut errors) = (Vec::new(), Vec::new());
    for miss in misses {
        match miss {
            Miss::LastResort(fitness, link) => links.push((fitness, link)),
            Miss::Foreign(link) => errors.push(CallError::Untrusted {
                host: link.url,
                problem: "belongs to another cluster",
                reason: "its id differs".to_owned(),
                advice: "if you mean that cluster, name the host with -H, or create a context for it",
            }),
            Miss::Failed(error) => errors.push(error),
        }
    }
    match links.into_iter().min_by_key(|it| it.0) {
        Some((_, link)) => Ok(link),
        None if errors.len() == 1 => Err(errors.remove(0)),
        None => Err(CallError::NoManager(errors)),
    }
}

#[cfg(test)]
mod tests {
    use model::api::ClusterInfo;

    use super::*;

    #[test]
    fn only_a_manager_of_the_same_cluster_with_a_leader_is_ready() {
        for (id, error, expected) in [
            (Some("ours"), "", Fitness::Ready),
            (Some("ours"), "no leader", Fitness::Leaderless),
            (Some("other"), "", Fitness::Foreign),
            (Some("other"), "no leader", Fitness::Foreign),
            (None, "", Fitness::NoManager),
        ] {
            let cluster = id.map(|id| ClusterInfo { id: id.into(), ..ClusterInfo::default() });
            let info = SwarmInfo { cluster, error: error.into(), ..SwarmInfo::default() };
            assert_eq!(fitness(&info, "ours"), expected);
        }
    }

    #[tokio::test]
    async fn learned_address_must_prove_the_name_that_the_user_gave() {
        let tls =
            Arc::new(transport::tls::client(rustls::RootCertStore::empty(), None).expect("valid"));
        let other = |tls| Address::parse("tcp://m1:2376", tls).expect("valid").on("[::1]");
        assert!(other(None).is_none(), "plain TCP verifies nobody");
        let link = other(Some(&tls)).expect("an address").open(false, true).await.expect("a link");
        let transport::Endpoint::Tls { address, name, .. } = &link.endpoint else {
            panic!("no TLS")
        };
        assert_eq!([address, name], ["[::1]:2376", "m1"]);
    }
}
