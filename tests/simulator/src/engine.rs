//! The container engine of one simulated host.

use std::collections::{BTreeMap, BTreeSet};

use agent_core::worker::{
    ContainerExit, ContainerHealth, ContainerPhase, Observed, ObservedContainer, StepOutcome,
    TaskStep, WritableMount,
};
use model::TaskId;
use model::object::VolumeContent;

/// Containers of one host. They outlive the agent; a power cut ends the processes.
#[derive(Debug, Default)]
pub struct SimEngine {
    pub containers: BTreeMap<TaskId, ObservedContainer>,
    /// The container specs by task. They outlive the agent that sent them.
    pub recipes: BTreeMap<TaskId, Recipe>,
    /// Named volumes. A container creates them, and its process writes to them.
    pub volumes: BTreeMap<String, VolumeContent>,
    /// The generations on their directories.
    pub stamps: BTreeMap<String, agent_core::generations::Stamp>,
    /// Local images; pulling one again takes no time.
    pub images: BTreeSet<String>,
    /// Tasks whose process ended because the engine or its host was stopped.
    pub interrupted: BTreeSet<TaskId>,
    /// The lease files that the agent has written.
    pub deadlines: BTreeMap<TaskId, agent_core::lease::Deadline>,
    /// Tasks whose init has ended them for lack of a lease.
    pub expired: BTreeSet<TaskId>,
    /// Whether the answer to a start comes before the container's gate opens.
    pub slow_gates: bool,
    started: i64,
}

/// The parts of a container spec that the simulation needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recipe {
    pub image: String,
    /// It has a health check.
    pub checked: bool,
    /// The named volumes that it can write to.
    pub volumes: Vec<String>,
}

/// The randomly chosen outcome of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepFate {
    Done,
    /// Done, but the response is lost.
    DoneUnheard,
    /// Not done, and there is no response.
    Lost,
    /// The engine refuses.
    Refused,
}

impl SimEngine {
    /// Does a step.
    pub fn take(&mut self, task: TaskId, step: &TaskStep, fate: StepFate) -> StepOutcome {
        match fate {
            StepFate::Done | StepFate::DoneUnheard => {}
            StepFate::Lost => return StepOutcome::Unknown("the engine did not answer".to_owned()),
            StepFate::Refused => return StepOutcome::Refused(self.refusal(task, step)),
        }
        self.act(task, step);
        if fate == StepFate::DoneUnheard {
            return StepOutcome::Unknown("the connection to the engine broke".to_owned());
        }
        match step {
            TaskStep::Pull => StepOutcome::Done(None),
            TaskStep::Abandon => StepOutcome::Abandoned,
            TaskStep::Inspect
            | TaskStep::Create
            | TaskStep::Start { .. }
            | TaskStep::Hook { .. }
            | TaskStep::Drain { .. }
            | TaskStep::Stop { .. }
            | TaskStep::Kill { .. }
            | TaskStep::KeepData { .. }
            | TaskStep::Remove { .. } => StepOutcome::Done(Some(self.observed(task))),
        }
    }

    /// Whether this can never be done: there is no such image, or the container's options are wrong.
    #[must_use]
    pub fn refuses(&self, task: TaskId, step: &TaskStep) -> bool {
        let image = self.recipes.get(&task).map_or("", |recipe| &recipe.image);
        match step {
            TaskStep::Pull => image.ends_with(":missing"),
            TaskStep::Create => image.ends_with(":refused"),
            TaskStep::Inspect
            | TaskStep::Start { .. }
            | TaskStep::Hook { .. }
            | TaskStep::Drain { .. }
            | TaskStep::Stop { .. }
            | TaskStep::Kill { .. }
            | TaskStep::KeepData { .. }
            | TaskStep::Remove { .. }
            | TaskStep::Abandon => false,
        }
    }

    fn refusal(&self, task: TaskId, step: &TaskStep) -> String {
        let never = self.refuses(task, step);
        match self.recipes.get(&task) {
            Some(recipe) if never && *step == TaskStep::Pull => {
                format!("no such image: {}", recipe.image)
            }
            _ if never => "invalid mount config: bind source path does not exist".to_owned(),
            _ => "the registry does not answer".to_owned(),
        }
    }

    /// The spec of the task's container.
    #[must_use]
    pub fn recipe(&self, task: TaskId) -> Recipe {
        self.recipes.get(&task).cloned().unwrap_or_default()
    }

    fn act(&mut self, task: TaskId, step: &TaskStep) {
        match step {
            TaskStep::Create => {
                // An agent that lost its records may run a task again.
                if !self.containers.contains_key(&task) {
                    self.interrupted.remove(&task);
                }
                let id = format!("c{task}");
                let volumes = self.recipe(task).volumes;
                for name in &volumes {
                    self.volumes.entry(name.clone()).or_insert(VolumeContent::Empty);
                }
                self.containers.entry(task).or_insert_with(|| ObservedContainer {
                    id,
                    phase: ContainerPhase::Created,
                    ports: Vec::new(),
                    failing: false,
                    warning: String::new(),
                    created_directories: Vec::new(),
                    lacks_changes: false,
                    writable_mounts: volumes.into_iter().map(WritableMount::Volume).collect(),
                    anonymous_volumes: Vec::new(),
                });
            }
            TaskStep::Start { .. } => {
                self.started += 1;
                let pid = self.started;
                let health = ContainerHealth::Gated;
                if let Some(container) = self.containers.get_mut(&task)
                    && container.phase == ContainerPhase::Created
                {
                    container.phase = ContainerPhase::Running { pid, health };
                    for name in self.recipe(task).volumes {
                        self.volumes.insert(name, VolumeContent::Data);
                    }
                    if !self.slow_gates {
                        self.open_gate(task);
                    }
                }
            }
            TaskStep::KeepData { .. } => {}
            TaskStep::Stop { .. } => self.end(task, 143),
            TaskStep::Kill { .. } => self.end(task, 137),
            TaskStep::Remove { .. } => {
                self.containers.remove(&task);
                self.recipes.remove(&task);
            }
            TaskStep::Pull => {
                self.images.insert(self.recipe(task).image);
            }
            TaskStep::Inspect
            | TaskStep::Hook { .. }
            | TaskStep::Drain { .. }
            | TaskStep::Abandon => {}
        }
    }

    /// Lets the container's program start.
    pub fn open_gate(&mut self, task: TaskId) {
        let checked = self.recipe(task).checked;
        if let Some(ContainerPhase::Running { health: health @ ContainerHealth::Gated, .. }) =
            self.containers.get_mut(&task).map(|container| &mut container.phase)
        {
            *health = if checked { ContainerHealth::Starting } else { ContainerHealth::Unchecked };
        }
    }

    /// How a container is.
    #[must_use]
    pub fn observed(&self, task: TaskId) -> Observed {
        self.containers.get(&task).cloned().map_or(Observed::Absent, Observed::Present)
    }

    /// A container's first process ends.
    pub fn end(&mut self, task: TaskId, code: i64) {
        if let Some(container) = self.containers.get_mut(&task)
            && matches!(container.phase, ContainerPhase::Running { .. })
        {
            container.phase =
                ContainerPhase::Ended(ContainerExit { code, ..ContainerExit::default() });
        }
    }

    /// Records a health check result for this process. False if it is at its gate or gone.
    pub fn judge(&mut self, task: TaskId, process: i64, verdict: ContainerHealth) -> bool {
        match self.containers.get_mut(&task).map(|c| &mut c.phase) {
            Some(ContainerPhase::Running { pid, health })
                if *pid == process && *health != ContainerHealth::Gated =>
            {
                *health = verdict;
                true
            }
            Some(
                ContainerPhase::Running { .. } | ContainerPhase::Created | ContainerPhase::Ended(_),
            )
            | None => false,
        }
    }

    /// Whether the task's process runs.
    #[must_use]
    pub fn runs(&self, task: TaskId) -> bool {
        self.pid(task).is_some()
    }

    /// Its process, while it runs.
    #[must_use]
    pub fn pid(&self, task: TaskId) -> Option<i64> {
        match self.containers.get(&task)?.phase {
            ContainerPhase::Running { pid, .. } => Some(pid),
            ContainerPhase::Created | ContainerPhase::Ended(_) => None,
        }
    }

    /// Stops the engine or its host, gracefully or not, with all processes. Some programs exit with
    /// 0 on the signal. After the restart, earlier exits are indistinguishable from these.
    pub fn stops(&mut self) {
        for (task, container) in &mut self.containers {
            match &mut container.phase {
                ContainerPhase::Created => {}
                ContainerPhase::Running { pid, .. } => {
                    self.interrupted.insert(*task);
                    let code = [0, 143, 137, 255][pid.unsigned_abs() as usize % 4];
                    container.phase = ContainerPhase::Ended(ContainerExit {
                        code,
                        interrupted: true,
                        ..ContainerExit::default()
                    });
                }
                ContainerPhase::Ended(exit) => exit.interrupted = true,
            }
        }
    }
}
