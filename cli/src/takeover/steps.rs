//! The order of the steps, and where an interrupted run goes on. Pure.
//!
//! Every step can be repeated. The one that the journal names may have been done in part.

use serde::{Deserialize, Serialize};

/// The numbers are those of groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    FormCluster,
    CopyObjects,
    /// Notes the nodes and anonymous volumes of the tasks.
    Locate(usize),
    NameVolumes(usize),
    StopInSwarm(usize),
    AwaitSwarmStop(usize),
    Start(usize),
    AwaitStart(usize),
    /// Pauses Swarm's nodes, so that a deploy to the old address starts no second writer.
    Fence,
    /// Removes the services that Swarm never had: they may use any group's volumes.
    RemoveAdded,
    /// Notes where the data is now.
    Relocate(usize),
    Remove(usize),
    StartInSwarm(usize),
    AwaitSwarmStart(usize),
    Dissolve,
    LeaveSwarm,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Direction {
    #[default]
    Forward,
    Back,
    Finish,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    pub direction: Direction,
    steps: Vec<Step>,
    done: usize,
}

impl Progress {
    pub fn new(groups: usize) -> Progress {
        use Step::*;
        let moves = (0..groups).flat_map(moving);
        let steps = [FormCluster, CopyObjects].into_iter().chain(moves).chain([Fence]).collect();
        Progress { direction: Direction::Forward, steps, done: 0 }
    }

    pub fn current(&self) -> Option<Step> {
        self.steps.get(self.done).copied()
    }

    pub fn advance(&mut self) {
        self.done += 1;
    }

    /// How many groups it moves, from the first on.
    pub fn groups(&self) -> usize {
        self.steps.iter().filter(|it| matches!(it, Step::AwaitSwarmStop(_))).count()
    }

    /// The groups that have yet to arrive, in their order.
    pub fn open_groups(&self) -> Vec<usize> {
        let ends = self.steps.iter().skip(self.done).filter_map(|step| match step {
            Step::AwaitStart(it) | Step::AwaitSwarmStart(it) => Some(*it),
            _ => None,
        });
        let mut groups: Vec<usize> = ends.collect();
        groups.dedup();
        groups
    }

    /// Takes a group that does not come up back to the Swarm, to be moved again afterwards.
    pub fn retreat(&mut self) {
        let Some(Step::Start(group) | Step::AwaitStart(group)) = self.current() else { return };
        let rest = self.steps.split_off(self.done);
        let later = rest.into_iter().skip_while(|it| *it != Step::AwaitStart(group)).skip(1);
        self.steps.extend(returning(group).into_iter().chain(moving(group)).chain(later));
    }

    /// Starts `group` in the Swarm once more after this step, which then waits again for its own.
    pub fn repeat_return(&mut self, group: usize) {
        let own = self.current().filter(|it| *it != Step::AwaitSwarmStart(group));
        let (next, steps) = (self.done + 1, [Step::StartInSwarm, Step::AwaitSwarmStart]);
        self.steps.splice(next..next, steps.map(|step| step(group)).into_iter().chain(own));
    }

    /// The group that may be down.
    pub fn paused_group(&self) -> Option<usize> {
        use Step::*;
        match self.current()? {
            StopInSwarm(it) | AwaitSwarmStop(it) | Start(it) | AwaitStart(it) | Remove(it)
            | StartInSwarm(it) | AwaitSwarmStart(it) => Some(it),
            Relocate(it) if self.direction == Direction::Forward => Some(it),
            _ => None,
        }
    }

    /// Whether it has reached this step.
    fn has_begun(&self, step: Step) -> bool {
        self.steps.iter().take(self.done + 1).any(|it| *it == step)
    }

    /// Where a new run in that direction begins, or why there can be none.
    pub fn resume(&self, direction: Direction) -> Result<Progress, &'static str> {
        use Direction::{Back, Finish, Forward};
        let begin = |steps| Ok(Progress { direction, steps, done: 0 });
        match (self.direction, direction) {
            (Forward, Forward) | (Back, Back) | (Finish, Finish) => Ok(self.rewound()),
            (Forward, Back) => begin(self.way_back()),
            (Forward, Finish) if self.current().is_none() => begin(vec![Step::LeaveSwarm]),
            (Forward, Finish) => {
                Err("not all services have moved; go on with `swarmctl takeover` first")
            }
            (Back, _) => {
                Err("the return to Swarm has begun; complete it with `swarmctl takeover --back`")
            }
            (Finish, _) => Err(
                "the hosts have begun to leave the Swarm; go on with `swarmctl takeover --finish`",
            ),
        }
    }

    /// Tasks that still run may have been replaced since the last run looked at them.
    fn rewound(&self) -> Progress {
        let again = match self.current() {
            Some(Step::NameVolumes(it) | Step::StopInSwarm(it)) => Step::Locate(it),
            Some(Step::Start(it)) => Step::AwaitSwarmStop(it),
            Some(Step::Remove(it)) => Step::Relocate(it),
            _ => return self.clone(),
        };
        let done = self.steps[..self.done].iter().rposition(|it| *it == again).unwrap_or(self.done);
        Progress { done, ..self.clone() }
    }

    fn way_back(&self) -> Vec<Step> {
        use Step::*;
        let begun = (0..).take_while(|it| self.has_begun(Locate(*it))).count();
        let returns = (0..begun).rev().flat_map(returning);
        (begun > 0).then_some(RemoveAdded).into_iter().chain(returns).chain([Dissolve]).collect()
    }
}

fn moving(group: usize) -> [Step; 6] {
    use Step::*;
    [Locate, NameVolumes, StopInSwarm, AwaitSwarmStop, Start, AwaitStart].map(|step| step(group))
}

fn returning(group: usize) -> [Step; 5] {
    use Step::*;
    [Relocate, Remove, AwaitSwarmStop, StartInSwarm, AwaitSwarmStart].map(|step| step(group))
}
