//! An agent without an engine. It joins and holds its session as a real one does, and reports each
//! task as running as soon as it is ordered to run.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use agent::session::call::SessionCall;
use agent::transport::identity::joining;
use agent::transport::{Identity, ManagerConnection};
use agent_core::session::{ReportQueue, Session, SessionContext, SessionEffect, SessionEvent};
use anyhow::Result;
use model::lifecycle::Desired;
use model::object::{ContainerStatus, NodeDescription};
use model::spec::Availability;
use model::wire::join::{JoinReply, JoinRequest, JoinToken};
use model::wire::orders::{Fence, TaskOrder};
use model::wire::session::{Capabilities, FromAgent, PROTOCOL, TaskReport};
use model::{TaskId, TaskState, Timestamp};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

/// When agents received changes to the backends of services.
pub type RouteChanges = Arc<Mutex<Vec<Instant>>>;

pub struct SimulatedAgent {
    number: u64,
    manager: String,
    identity: Identity,
    description: NodeDescription,
    fence: Option<Fence>,
    reports: ReportQueue,
}

impl SimulatedAgent {
    pub async fn join(number: u64, manager: &str, token: &JoinToken) -> Result<SimulatedAgent> {
        let description = NodeDescription {
            level: Some(model::FeatureLevel::LATEST),
            hostname: format!("simulated-{number}"),
            ..NodeDescription::default()
        };
        let (key, csr_pem) = transport::certificate::new_request()?;
        let request = JoinRequest {
            token: token.to_string(),
            csr_pem,
            description: description.clone(),
            availability: Availability::Active,
            manager_address: String::new(),
        };
        let mut connection = ManagerConnection::open(manager, joining(&token.digest)).await?;
        let JoinReply { certificate, .. } = connection.ask("/join", &request).await?;
        Ok(SimulatedAgent {
            number,
            manager: manager.to_owned(),
            identity: Identity::new(&certificate.cert_pem, &key, &certificate.ca_pem)?,
            description,
            fence: None,
            reports: ReportQueue::default(),
        })
    }

    /// Runs until it is dropped.
    pub async fn run(mut self, route_changes: RouteChanges) {
        let started = Instant::now();
        let mut session = Session::new(vec![self.manager.clone()], self.number, Timestamp(0));
        let (received, mut inbox) = mpsc::channel(32);
        let (mut calls, mut events) = (BTreeMap::new(), VecDeque::new());
        loop {
            let wake = started + Duration::from_millis(session.wake_at().0);
            let event = match events.pop_front() {
                Some(event) => event,
                None => match timeout_at(wake, inbox.recv()).await {
                    Ok(Some((call, Ok(frame)))) => SessionEvent::Frame { call, frame },
                    Ok(Some((call, Err(_)))) => {
                        calls.remove(&call);
                        SessionEvent::Ended { call }
                    }
                    Ok(None) | Err(_) => SessionEvent::Poll,
                },
            };
            let mut context = SessionContext {
                now: Timestamp(u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX)),
                have: self.fence,
                managers: &BTreeMap::new(),
                applied: self.fence.map(|fence| fence.revision).unwrap_or_default(),
                needs_inventory: false,
                reports: &mut self.reports,
            };
            for effect in session.handle(event, &mut context) {
                match effect {
                    SessionEffect::Call { call, address, have } => {
                        let tls = self.identity.session_config();
                        let new = SessionCall::begin(call, address, tls, received.clone());
                        let description = self.description.clone();
                        let (protocol, capabilities) = (PROTOCOL, Capabilities::CURRENT);
                        new.send(&FromAgent::Hello {
                            protocol,
                            description,
                            have,
                            capabilities,
                            instance: None,
                        })
                        .await;
                        calls.insert(call, new);
                    }
                    SessionEffect::HangUp { call } => drop(calls.remove(&call)),
                    SessionEffect::Send { call, frame } => {
                        if let Some(open) = calls.get(&call)
                            && !open.send(&frame).await
                        {
                            calls.remove(&call);
                            events.push_back(SessionEvent::Ended { call });
                        }
                    }
                    SessionEffect::Orders { orders } => {
                        events.push_back(self.obey(orders.fence, &orders.tasks))
                    }
                    SessionEffect::Delta { delta } if Some(delta.from) == self.fence => {
                        if !delta.backends.is_empty() {
                            let times = route_changes.lock();
                            times.unwrap_or_else(PoisonError::into_inner).push(Instant::now());
                        }
                        events.push_back(self.obey(delta.to, &delta.tasks.set))
                    }
                    SessionEffect::Delta { .. } => events.push_back(SessionEvent::Gap),
                    SessionEffect::Open { .. }
                    | SessionEffect::ExtendLeases { .. }
                    | SessionEffect::Began { .. }
                    | SessionEffect::Lost { .. } => {}
                }
            }
        }
    }

    fn obey(&mut self, fence: Fence, tasks: &BTreeMap<TaskId, TaskOrder>) -> SessionEvent {
        self.fence = Some(fence);
        let report = |order: &TaskOrder| TaskReport {
            task: order.id,
            state: match order.desired {
                Desired::Ready => TaskState::Ready,
                Desired::Running => TaskState::Running,
                Desired::Draining => TaskState::Draining,
                Desired::Shutdown => TaskState::Shutdown,
                Desired::Remove => TaskState::Remove,
            },
            at: agent::clock::now(),
            message: String::new(),
            not_ready: None,
            error: String::new(),
            container: Some(ContainerStatus {
                id: format!("{0:032x}{0:032x}", order.id.0.0),
                pid: 1,
                ..ContainerStatus::default()
            }),
            ports: Vec::new(),
        };
        self.reports.put(tasks.values().map(report).collect());
        SessionEvent::Poll
    }
}
