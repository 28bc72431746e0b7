//! The simulated managers: one agreed log, replicas that apply it, a leader, perhaps a stale one.
//!
//! Raft itself is not simulated here (it is tested with its own storage); its guarantees are: a
//! total order, nothing acknowledged is lost, an answer is written, refused or unknown. Replicas
//! apply late, some from a snapshot, and all end with the same bytes.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use model::object::Revision;
use model::wire::session::FromAgent;
use model::{FeatureLevel, Millis, NodeId, Timestamp};
use orchestrator_core::command::AppliedEntry;
use orchestrator_core::leader::LeaderState;
use orchestrator_core::leader::heartbeats::FrameClassifier;
use orchestrator_core::state::Digester;
use orchestrator_core::{Batch, Entry, State};

/// A simulated leader, which dereferences to the real leader state.
pub struct SimLeader {
    pub manager: usize,
    pub core: LeaderState,
    pub controllers: super::controllers::SimControllers,
    pub runners: super::operations::SimRunners,
    /// Applied, but neither planned on nor sent yet.
    pub unseen: Vec<AppliedEntry>,
    /// By session.
    pub classifiers: BTreeMap<(NodeId, u64), FrameClassifier>,
    /// Frames that it has not taken yet, with their sessions and arrival times.
    pub inbox: Vec<((NodeId, u64), FromAgent, Timestamp)>,
    /// The time of the leader's next pass.
    pub work_at: Option<Timestamp>,
    /// No pass runs before this time.
    pub busy_until: Timestamp,
    /// When it began to lead.
    pub since: Timestamp,
    /// This leader's clock offset.
    pub ahead: Millis,
    /// Since when it has known that a manager's host does not answer.
    pub unreachable: BTreeMap<NodeId, Timestamp>,
}

impl Deref for SimLeader {
    type Target = LeaderState;

    fn deref(&self) -> &LeaderState {
        &self.core
    }
}

/// The proposer of an entry.
#[derive(Clone, Debug)]
pub enum Origin {
    Planner,
    Client(u64),
    Agents,
    /// A host that joins again.
    Host(usize),
    /// The operator finalizes the upgrade.
    Upgrade,
}

/// A proposal in flight.
pub struct Proposal {
    pub term: u64,
    pub entry: Entry,
    /// The batch, kept while the feature level may rise before the entry is applied.
    pub spare: Option<Batch>,
    pub origin: Origin,
    /// It will be committed, but the proposer gets no response.
    pub unanswered: bool,
}

/// One manager's replica.
#[derive(Default)]
pub struct Replica {
    pub state: State,
    pub digester: Digester,
    pub up: bool,
    /// Its host's clock offset, effective from the next start.
    pub clock: Millis,
}

/// The managers.
pub struct Managers {
    /// As read back from their bytes.
    pub log: Vec<Arc<Entry>>,
    pub replicas: Vec<Replica>,
    pub leader: Option<SimLeader>,
    /// A deposed leader that was partitioned or paused and does not know it yet.
    pub stale: Option<(SimLeader, State)>,
    /// The node of the last leader that was lost, and when that happened.
    pub lost: Option<(NodeId, Timestamp)>,
    pub term: u64,
}

impl Managers {
    /// This many managers with an empty log.
    #[must_use]
    pub fn new(number: usize, level: FeatureLevel) -> Managers {
        let replicas = (0..number)
            .map(|_| Replica { up: true, state: State::empty(level), ..Replica::default() })
            .collect();
        Managers { log: Vec::new(), replicas, leader: None, stale: None, lost: None, term: 0 }
    }

    /// The replica of the leader.
    #[must_use]
    pub fn leading(&self) -> Option<(&SimLeader, &State)> {
        let leader = self.leader.as_ref()?;
        Some((leader, &self.replicas[leader.manager].state))
    }

    /// The newest state there is, leader or not. It knows everything that was acknowledged.
    #[must_use]
    pub fn newest(&self) -> &State {
        let newest = self.replicas.iter().max_by_key(|r| r.state.revision());
        &newest.expect("there is a manager").state
    }

    /// Puts an entry into the log, the way a disk would have it.
    ///
    /// # Panics
    /// When the entry does not read back as it was written.
    pub fn append(&mut self, entry: &Entry) {
        let bytes = serde_json::to_vec(entry).expect("an entry can be written");
        let read: Entry = serde_json::from_slice(&bytes).expect("an entry reads back");
        assert_eq!(read, *entry, "an entry reads back as it was written");
        self.log.push(Arc::new(read));
    }

    /// Agrees on an entry; the leader applies it.
    pub fn commit(&mut self, entry: &Entry) -> Option<AppliedEntry> {
        self.append(entry);
        let leader = self.leader.as_ref()?.manager;
        self.catch_up(leader)
    }

    /// A replica applies what it lacks. Returns what the last entry did.
    ///
    /// # Panics
    /// When a position does not fit into memory.
    pub fn catch_up(&mut self, manager: usize) -> Option<AppliedEntry> {
        let state = &mut self.replicas[manager].state;
        let from = usize::try_from(state.revision().0).expect("a position in the log");
        let mut last = None;
        for (at, entry) in self.log.iter().enumerate().skip(from) {
            last = Some(state.apply(Revision(at as u64 + 1), entry));
        }
        last
    }

    /// A replica that is far behind gets a snapshot of the newest state.
    ///
    /// # Panics
    /// When the snapshot does not read.
    pub fn install_snapshot(&mut self, manager: usize) {
        let bytes = self.newest().to_bytes();
        self.replicas[manager].state = State::from_bytes(&bytes).expect("a snapshot reads");
    }

    /// A manager becomes leader.
    pub fn lead(&mut self, manager: usize, now: Timestamp) {
        self.term += 1;
        let _ = self.catch_up(manager);
        let replica = &mut self.replicas[manager];
        replica.digester.digest(&replica.state);
        // A leader's time continues from its predecessors', never behind the log's.
        let ahead = Millis(replica.clock.0.max(replica.state.clock().since(now).0));
        let mut core = LeaderState::new(self.term, &replica.state, now + ahead);
        if let Some((node, at)) = self.lost {
            core.live.succeeds(node, now.since(at));
        }
        self.leader = Some(SimLeader {
            manager,
            core,
            controllers: Default::default(),
            runners: BTreeMap::new(),
            unseen: Vec::new(),
            classifiers: BTreeMap::new(),
            inbox: Vec::new(),
            work_at: None,
            busy_until: now,
            since: now,
            unreachable: BTreeMap::new(),
            ahead,
        });
    }
}
