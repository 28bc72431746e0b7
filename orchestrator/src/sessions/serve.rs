//! Serves one session: `POST /session`.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use axum::routing::post;
use bytes::Bytes;
use futures_util::StreamExt;
use model::Millis;
use model::object::NodeDescription;
use model::wire::frame::Decoder;
use model::wire::session::{FromAgent, FromManager, PROTOCOL, TIMEOUT_FACTOR};
use orchestrator_core::diagnosis::managers::AgentRefusal;
use orchestrator_core::leader::duplicates::Verdict;
use orchestrator_core::leader::heartbeats::{FrameClassifier, Priority};
use orchestrator_core::leader::needs_confirmation;
use tokio::sync::mpsc;

use super::outbox::Outbox;
use super::{SessionEvent, SessionEventKind, Sessions, streams};
use crate::transport::AuthenticatedPeer;

/// The timing settings sent to agents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionTiming {
    /// The heartbeat interval.
    pub heartbeat: Millis,
    /// After this much silence a node is considered lost, and an agent searches for another leader.
    pub silence: Millis,
}

/// How long an agent may take from the request to its hello.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);

/// `/session` and `/stream/{id}`; the transport has checked the certificate.
pub fn routes(sessions: Arc<Sessions>) -> Router {
    Router::new()
        .route("/session", post(session))
        .route("/stream/{id}", post(streams::serve))
        .layer(axum::extract::DefaultBodyLimit::disable())
        .with_state(sessions)
}

/// The routes that other managers call on the one that holds the sessions.
pub fn for_managers(sessions: Arc<Sessions>) -> Router {
    Router::new()
        .route(&format!("{}/{{node}}", streams::RELAY), post(streams::relay))
        .layer(axum::extract::DefaultBodyLimit::disable())
        .with_state(sessions)
}

async fn session(
    State(sessions): State<Arc<Sessions>>,
    peer: AuthenticatedPeer,
    body: Body,
) -> Response {
    let (outbox, reader) = Outbox::new();
    tokio::spawn(async move {
        if let Err(why) = serve(&sessions, &peer, body, &outbox).await {
            tracing::info!(node = %peer.node, %why, "session ended");
        }
        outbox.close();
    });
    Response::new(Body::from_stream(reader.map(Ok::<Bytes, std::io::Error>)))
}

/// Why a session ended, for the log.
#[derive(Debug, thiserror::Error)]
enum SessionEnd {
    #[error("no hello came in time")]
    NoHello,
    #[error("the agent speaks protocol {0}, this manager {PROTOCOL}")]
    Protocol(u32),
    #[error("the agent sent something other than frames")]
    Frames(#[from] model::wire::frame::FrameError),
    #[error("the connection broke")]
    Broken,
    #[error("the agent was silent for {0}")]
    Silent(Millis),
    #[error("this manager is no longer the leader")]
    NotLeader,
    #[error("replaced by a newer session, or too slow")]
    Closed,
    #[error("the agent ended it")]
    Ended,
    #[error("the node has a session with another agent")]
    Taken,
}

/// Frames of a request's body.
struct FrameStream {
    body: axum::body::BodyDataStream,
    decoder: Decoder<FromAgent>,
}

impl FrameStream {
    async fn next(&mut self) -> Result<FromAgent, SessionEnd> {
        loop {
            if let Some(frame) = self.decoder.next_frame()? {
                return Ok(frame);
            }
            match self.body.next().await {
                Some(Ok(bytes)) => self.decoder.push(&bytes),
                Some(Err(_)) => return Err(SessionEnd::Broken),
                None => return Err(SessionEnd::Ended),
            }
        }
    }
}

async fn serve(
    sessions: &Arc<Sessions>,
    peer: &AuthenticatedPeer,
    body: Body,
    outbox: &Outbox,
) -> Result<(), SessionEnd> {
    let mut frames = FrameStream { body: body.into_data_stream(), decoder: Decoder::default() };
    let hello = tokio::time::timeout(HELLO_TIMEOUT, frames.next()).await;
    let Ok(Ok(FromAgent::Hello { protocol, description, have, capabilities, instance })) = hello
    else {
        return Err(SessionEnd::NoHello);
    };
    if protocol > PROTOCOL {
        return Err(SessionEnd::Protocol(protocol));
    }
    let mut leadership = sessions.leadership.clone();
    let mut now = leadership.borrow_and_update().clone();
    if let Some(term) = now.leading.filter(|_| needs_confirmation(have))
        && !(sessions.confirm_leadership)(term).await
    {
        (now.leading, now.leader) = (None, None);
    }
    let Some(term) = now.leading else {
        outbox.close_with(FromManager::NotLeader { leader: now.leader, managers: now.managers });
        return Err(SessionEnd::NotLeader);
    };
    let mut settings = sessions.settings.clone();
    let session = match sessions.begin(peer.node, instance, outbox) {
        Ok(session) => session,
        Err(Verdict::Duplicate) => {
            let NodeDescription { hostname, address, .. } = description;
            if instance.is_some_and(|it| !it.is_duplicate) {
                tracing::warn!(hostname, address, node = %peer.node, "refused a clone of a node");
            }
            sessions.refuse(peer.node, AgentRefusal::Duplicate { hostname, address });
            outbox.close_with(FromManager::Duplicate);
            return Ok(());
        }
        Err(_) => return Err(SessionEnd::Taken),
    };
    let welcome = |&SessionTiming { heartbeat, silence }: &SessionTiming| {
        outbox.send(FromManager::Welcome { node: peer.node, term, heartbeat, silence });
    };
    welcome(&settings.borrow_and_update());
    let follow_settings = async {
        while settings.changed().await.is_ok() {
            welcome(&settings.borrow_and_update());
        }
    };
    tracing::info!(name = description.hostname, node = %peer.node, session, "session began");
    let event = |what| SessionEvent { node: peer.node, session, what };
    let began = SessionEventKind::Began { description, capabilities, outbox: outbox.clone() };
    // A deposed leader must not extend a lease. Heartbeats go on while the quorum is asked.
    let (renewals, mut unconfirmed) = mpsc::channel::<FromAgent>(1);
    let confirm_renewals = async {
        while let Some(frame) = unconfirmed.recv().await {
            if (sessions.confirm_leadership)(term).await {
                let renewal = event(SessionEventKind::Frame { frame });
                sessions.events.send(renewal, Priority::Urgent).await;
            }
        }
    };
    let mut outcome = Err(SessionEnd::Closed);
    if sessions.events.send(event(began), Priority::Urgent).await {
        outcome = tokio::select! {
            // A broken connection also closes the outbox, and is the better reason.
            biased;
            _ = leadership.wait_for(|l| l.leading != Some(term)) => Err(SessionEnd::NotLeader),
            () = follow_settings => Err(SessionEnd::NotLeader),
            end = read(sessions, &mut frames, outbox, &renewals, event) => end,
            () = confirm_renewals => Err(SessionEnd::Closed),
            () = outbox.closed() => Err(SessionEnd::Closed),
        };
    }
    outbox.close();
    sessions.end(peer.node, session);
    // The loop may have stopped together with leadership: then the event is irrelevant.
    sessions.events.send(event(SessionEventKind::Ended), Priority::Urgent).await;
    outcome
}

/// Passes the agent's frames to the leader loop.
async fn read(
    sessions: &Sessions,
    frames: &mut FrameStream,
    outbox: &Outbox,
    renewals: &mpsc::Sender<FromAgent>,
    event: impl Fn(SessionEventKind) -> SessionEvent,
) -> Result<(), SessionEnd> {
    let mut classifier = FrameClassifier::default();
    loop {
        // A host that was considered lost but was only slow keeps its session.
        let longest = Millis(sessions.settings.borrow().silence.0 * u64::from(TIMEOUT_FACTOR));
        let frame = tokio::time::timeout(Duration::from_millis(longest.0), frames.next())
            .await
            .map_err(|_| SessionEnd::Silent(longest))??;
        if matches!(frame, FromAgent::Hello { .. }) {
            return Err(SessionEnd::Closed);
        }
        if frame.renews_leases() {
            // If one is waiting already, the agent asks again.
            let _ = renewals.try_send(frame);
            continue;
        }
        if let Some(ack) = frame.immediate_ack() {
            outbox.send(ack);
        }
        let priority = classifier.priority(&frame);
        let event = event(SessionEventKind::Frame { frame });
        sessions.heard(event.node);
        if !sessions.events.send(event, priority).await {
            return Err(SessionEnd::Closed);
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::body::BodyDataStream;
    use model::spec::Role;
    use model::wire::frame;
    use model::wire::orders::Fence;
    use model::wire::session::Capabilities;
    use model::{ClusterId, NodeId};
    use tokio::sync::watch;

    use super::*;
    use crate::sessions::{Inbox, LeaderInfo};

    const TERM: u64 = 3;

    /// A manager that believes that it leads.
    struct TestLeader {
        sessions: Arc<Sessions>,
        settings: watch::Sender<SessionTiming>,
        _leadership: watch::Sender<LeaderInfo>,
        events: Inbox,
    }

    impl TestLeader {
        fn new(has_quorum: bool) -> TestLeader {
            let leadership =
                watch::Sender::new(LeaderInfo { leading: Some(TERM), ..LeaderInfo::default() });
            let settings = watch::Sender::new(timing(30_000));
            let (sessions, events) = Sessions::new(
                leadership.subscribe(),
                Box::new(move |term| Box::pin(async move { has_quorum && term == TERM })),
                settings.subscribe(),
            );
            TestLeader { sessions, settings, _leadership: leadership, events }
        }

        async fn call(&self, have: Option<Fence>) -> BodyDataStream {
            self.call_with(have, &[]).await
        }

        async fn call_with(&self, have: Option<Fence>, frames: &[FromAgent]) -> BodyDataStream {
            let (node, cluster) = (NodeId::default(), ClusterId::default());
            let peer = AuthenticatedPeer { node, role: Role::Worker, cluster };
            let hello = frame::encode(&FromAgent::Hello {
                instance: None,
                protocol: PROTOCOL,
                description: Default::default(),
                have,
                capabilities: Capabilities::CURRENT,
            });
            let all: Vec<_> = [hello].into_iter().chain(frames.iter().map(frame::encode)).collect();
            let request = futures_util::stream::iter(all).chain(futures_util::stream::pending());
            let response = session(State(self.sessions.clone()), peer, Body::from_stream(request));
            response.await.into_body().into_data_stream()
        }
    }

    fn timing(ms: u64) -> SessionTiming {
        SessionTiming { heartbeat: Millis(ms), silence: Millis(ms * 4) }
    }

    fn welcome(ms: u64) -> FromManager {
        let SessionTiming { heartbeat, silence } = timing(ms);
        FromManager::Welcome { node: NodeId::default(), term: TERM, heartbeat, silence }
    }

    async fn next_frame(chunks: &mut BodyDataStream) -> FromManager {
        let chunk = tokio::time::timeout(Duration::from_secs(20), chunks.next()).await;
        let mut decoder = Decoder::default();
        decoder.push(&chunk.expect("in time").expect("open").expect("a chunk"));
        decoder.next_frame().expect("valid").expect("a frame")
    }

    #[tokio::test]
    async fn renewal_reaches_only_confirmed_leader() {
        for has_quorum in [true, false] {
            let mut leader = TestLeader::new(has_quorum);
            let renewal =
                model::lease::Renewal { sent_at: model::Timestamp(1), tasks: Default::default() };
            let (applied, awaited) = (Default::default(), Default::default());
            let request = FromAgent::Heartbeat {
                seq: 0,
                applied,
                back_within: None,
                awaited,
                renew: Some(renewal),
            };
            let _chunks = leader.call_with(Some(Fence::default()), &[request]).await;
            for _ in 0..20 {
                tokio::task::yield_now().await;
            }
            let events = leader.events.take();
            let is_passed =
                events.iter().any(|(it, _)| matches!(it.what, SessionEventKind::Frame { .. }));
            assert_eq!(is_passed, has_quorum);
        }
    }

    #[tokio::test]
    async fn an_open_session_is_told_when_the_timing_changes() {
        let leader = TestLeader::new(true);
        let mut chunks = leader.call(None).await;
        assert_eq!(next_frame(&mut chunks).await, welcome(30_000));
        leader.settings.send_replace(timing(500));
        assert_eq!(next_frame(&mut chunks).await, welcome(500));
    }

    #[tokio::test]
    async fn an_unconfirmed_leader_welcomes_only_agents_that_have_a_fence() {
        let leader = TestLeader::new(false);
        let refusal = FromManager::NotLeader { leader: None, managers: Default::default() };
        assert_eq!(next_frame(&mut leader.call(None).await).await, refusal);
        let mut chunks = leader.call(Some(Fence::default())).await;
        assert_eq!(next_frame(&mut chunks).await, welcome(30_000));
    }
}
