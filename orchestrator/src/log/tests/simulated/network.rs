//! The network between simulated managers. It carries the real requests, and delays, drops,
//! partitions or duplicates them, sometimes much later.
//!
//! A starved manager gets no processor: it receives and sends nothing for as long, while its host's
//! kernel keeps accepting connections.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use model::NodeId;
use model::spec::Role;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use tower::ServiceExt as _;

use super::super::toy::CLUSTER;
use crate::log::time::sleep;
use crate::transport::{AuthenticatedPeer, CallError, Carrier, ConnectionClass, ManagerTarget};

/// All of it. Clones are the same one.
#[derive(Clone)]
pub(super) struct SimNetwork(Arc<Mutex<Net>>);

struct Net {
    /// The serving managers, each with its incarnation.
    plugged: BTreeMap<NodeId, (u64, Router)>,
    lives: u64,
    /// Nothing goes from the first to the second.
    cut: BTreeSet<(NodeId, NodeId)>,
    starved: BTreeSet<NodeId>,
    /// The minimum one-way latency.
    distance: Duration,
    /// Messages are late, and connections break.
    weather: bool,
    random: SmallRng,
}

impl SimNetwork {
    pub(super) fn new(seed: u64) -> SimNetwork {
        SimNetwork(Arc::new(Mutex::new(Net {
            plugged: BTreeMap::new(),
            lives: 0,
            cut: BTreeSet::new(),
            starved: BTreeSet::new(),
            distance: Duration::ZERO,
            weather: true,
            random: SmallRng::seed_from_u64(seed),
        })))
    }

    fn lock(&self) -> MutexGuard<'_, Net> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A new life of `node`, which calls by this.
    pub(super) fn line(&self, node: NodeId) -> Line {
        let mut net = self.lock();
        net.lives += 1;
        Line { from: node, life: net.lives, network: self.clone() }
    }

    /// It answers with `router` from now on.
    pub(super) fn plug(&self, node: NodeId, life: u64, router: Router) {
        self.lock().plugged.insert(node, (life, router));
    }

    /// Ends its incarnation: it no longer sends or responds.
    pub(super) fn unplug(&self, node: NodeId) {
        self.lock().plugged.remove(&node);
    }

    pub(super) fn cut(&self, from: NodeId, to: NodeId) {
        self.lock().cut.insert((from, to));
    }

    /// Sets the one-way latency between managers.
    pub(super) fn set_distance(&self, distance: Duration) {
        self.lock().distance = distance;
    }

    pub(super) fn starve(&self, node: NodeId) {
        self.lock().starved.insert(node);
    }

    pub(super) fn resume(&self, node: NodeId) {
        self.lock().starved.remove(&node);
    }

    /// Heals all partitions.
    pub(super) fn heal(&self) {
        self.lock().cut.clear();
    }

    /// Ends all partitions, starvation, delays and losses.
    pub(super) fn calm(&self) {
        self.heal();
        let mut net = self.lock();
        net.starved.clear();
        net.weather = false;
    }
}

/// The client of one incarnation of a manager.
#[derive(Clone)]
pub(super) struct Line {
    from: NodeId,
    pub(super) life: u64,
    network: SimNetwork,
}

/// One direction between two lives.
#[derive(Clone)]
struct Way {
    network: SimNetwork,
    from: (NodeId, u64),
    to: (NodeId, u64),
}

fn question(path: &str, body: Body) -> Request<Body> {
    Request::post(path)
        .header(http::header::CONTENT_TYPE, "application/json")
        .body(body)
        .expect("a request")
}

fn broken(why: &str) -> CallError {
    CallError::Broken { why: why.to_owned() }
}

impl Way {
    fn back(&self) -> Way {
        Way { network: self.network.clone(), from: self.to, to: self.from }
    }

    /// Simulates the transit of one message.
    async fn hop(&self) -> Result<(), CallError> {
        let (delay, time_limit) = {
            let mut net = self.network.lock();
            let (weather, distance) = (net.weather, net.distance);
            let random = &mut net.random;
            if weather && random.random_bool(1.0 / 500.0) {
                return Err(broken("reset"));
            }
            let late = weather && random.random_bool(1.0 / 40.0);
            let range = if late { 5_000..150_000 } else { 200..2_000 };
            let delay = distance + Duration::from_micros(random.random_range(range));
            (delay, random.random_range(200..2_000))
        };
        sleep(delay).await;
        let mut waited = 0;
        loop {
            let (is_cut, starves) = {
                let net = self.network.lock();
                let lives = |(node, life): (NodeId, u64)| {
                    net.plugged.get(&node).is_some_and(|(now, _)| *now == life)
                };
                if !lives(self.from) || !lives(self.to) {
                    return Err(broken("the other side is gone"));
                }
                let starves = [self.from.0, self.to.0].iter().any(|n| net.starved.contains(n));
                (net.cut.contains(&(self.from.0, self.to.0)), starves)
            };
            if !is_cut && !starves {
                return Ok(());
            }
            if is_cut && waited > time_limit {
                return Err(broken("nothing comes through"));
            }
            sleep(Duration::from_millis(10)).await;
            waited += 10;
        }
    }

    /// Whether this is one of the messages that come twice, and how late then.
    fn comes_again(&self) -> Option<Duration> {
        let mut net = self.network.lock();
        let again = net.weather && net.random.random_bool(1.0 / 60.0);
        again.then(|| Duration::from_millis(net.random.random_range(20..3_000)))
    }

    /// Delivers `message` once more, after `wait`. The response is discarded.
    fn deliver_late(&self, router: Router, path: String, message: Bytes, wait: Duration) {
        let way = self.clone();
        tokio::spawn(async move {
            sleep(wait).await;
            if way.hop().await.is_ok() {
                let answer = router.oneshot(question(&path, Body::from(message))).await;
                let answer = answer.expect("routes answer");
                let _ = answer.into_body().collect().await;
            }
        });
    }

    /// `body`, piece by piece; each may come `again` to `router` at the path.
    fn carry(self, body: Body, again: Option<(Router, String)>) -> Body {
        let (out, arrived) = tokio::sync::mpsc::channel::<io::Result<Bytes>>(16);
        tokio::spawn(async move {
            let mut pieces = body.into_data_stream();
            loop {
                let piece = tokio::select! {
                    biased;
                    () = out.closed() => return,
                    piece = pieces.next() => piece,
                };
                let piece = match piece {
                    None => return,
                    Some(Err(error)) => Err(io::Error::other(error)),
                    Some(Ok(bytes)) => {
                        if let Some((router, path)) = &again
                            && let Some(wait) = self.comes_again()
                        {
                            self.deliver_late(router.clone(), path.clone(), bytes.clone(), wait);
                        }
                        self.hop().await.map(|()| bytes).map_err(io::Error::other)
                    }
                };
                let ends = piece.is_err();
                if out.send(piece).await.is_err() || ends {
                    return;
                }
            }
        });
        Body::from_stream(tokio_stream::wrappers::ReceiverStream::new(arrived))
    }
}

impl Line {
    /// The link to `target`, and its server.
    fn way(&self, target: &ManagerTarget) -> Option<(Way, Router)> {
        let node = target.node.expect("managers say whom they mean");
        let (life, router) = self.network.lock().plugged.get(&node).cloned()?;
        let (network, from) = (self.network.clone(), (self.from, self.life));
        Some((Way { network, from, to: (node, life) }, router))
    }
}

fn unreachable(target: &ManagerTarget, why: &str) -> CallError {
    CallError::Unreachable { address: target.address.clone(), why: why.to_owned() }
}

impl Carrier for Line {
    fn reach<'c>(&'c self, target: &'c ManagerTarget) -> BoxFuture<'c, Result<(), CallError>> {
        Box::pin(async move {
            let Some((way, _)) = self.way(target) else {
                sleep(Duration::from_millis(1)).await;
                return Err(unreachable(target, "refused"));
            };
            way.hop().await.map_err(|_| unreachable(target, "nothing comes through"))
        })
    }

    fn send<'c>(
        &'c self,
        target: &'c ManagerTarget,
        request: Request<Body>,
    ) -> BoxFuture<'c, Result<Response<Body>, CallError>> {
        Box::pin(async move {
            let Some((way, router)) = self.way(target) else {
                sleep(Duration::from_millis(1)).await;
                return Err(unreachable(target, "refused"));
            };
            let path = request.uri().path().to_owned();
            // Raft's own messages, each of which is one piece. Anything else is sent once, whatever
            // comes of it.
            let may_repeat = target.class == ConnectionClass::Raft && !path.ends_with("/snapshot");
            let again = may_repeat.then(|| (router.clone(), path));
            // The body follows the head at once, also over a long way.
            let mut request = request.map(|body| way.clone().carry(body, again));
            let caller =
                AuthenticatedPeer { node: self.from, role: Role::Manager, cluster: CLUSTER };
            request.extensions_mut().insert(caller);
            way.hop().await.map_err(|_| unreachable(target, "nothing comes through"))?;
            // As in HTTP/2, cancelling a request cancels its handler.
            let response = router.oneshot(request).await.expect("routes answer");
            let back = way.back();
            let response = response.map(|body| back.clone().carry(body, None));
            back.hop().await?;
            Ok(response)
        })
    }

    fn is_accepted<'c>(&'c self, target: &'c ManagerTarget) -> BoxFuture<'c, bool> {
        Box::pin(async move {
            let distance = self.network.lock().distance;
            sleep(distance * 2 + Duration::from_micros(200)).await;
            let Some((Way { from, to, .. }, _)) = self.way(target) else { return false };
            let is_cut = {
                let net = self.network.lock();
                net.cut.contains(&(from.0, to.0)) || net.cut.contains(&(to.0, from.0))
            };
            if is_cut {
                sleep(Duration::from_secs(1)).await;
            }
            !is_cut
        })
    }
}
