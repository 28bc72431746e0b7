//! Carries out the steps, and writes the journal after each.

use std::cell::Cell;

use super::api::say;
use super::findings::Findings;
use super::journal::Member;
use super::session::Session;
use super::steps::{Direction, Progress, Step};
use super::{back, containers, forward, helpers, membership, objects, report, sources, unsaved};
use crate::signals;

/// Runs `progress` to its end. A first signal lets a group that is down come up. One that this run has
/// started and that fails returns to the Swarm, unless it `keeps_failed`.
pub async fn run(
    session: &mut Session,
    progress: Progress,
    is_new: bool,
    is_attended: bool,
    keeps_failed: bool,
) -> anyhow::Result<()> {
    let (is_down, is_ending, has_begun) = (Cell::new(false), Cell::new(false), Cell::new(false));
    let work = async {
        say("Reaching the hosts through the Swarm");
        session.lift_fence().await?;
        session.connect(is_attended).await?;
        if is_new {
            membership::check_hosts(session).await?;
        } else {
            membership::is_formed(session).await?;
        }
        let found = ask_hosts(session, progress.direction).await?;
        if let Some(why) = found.refusal(&session.accepted) {
            anyhow::bail!("{}\n{why}", report::losses(&found, &session.accepted).trim());
        }
        session.journal.progress = progress;
        session.save()?;
        has_begun.set(true);
        let (mut announced, mut started, mut failure) = (None, None, None);
        while let Some(step) = session.journal.progress.current() {
            if let (Step::Locate(_), Some(failure)) = (step, &failure) {
                anyhow::bail!(
                    "{failure}\nThe group runs in the Swarm again. To repair it in the new cluster instead, add --keep-failed."
                );
            }
            let paused = session.journal.progress.paused_group();
            is_down.set(paused.is_some());
            anyhow::ensure!(is_down.get() || !is_ending.get(), "interrupted");
            let group =
                if let Step::Locate(it) | Step::Relocate(it) = step { Some(it) } else { paused };
            if let Some(index) = group.filter(|it| announced.replace(*it) != Some(*it)) {
                let groups = &session.journal.groups;
                let title = report::title(&session.journal, &groups[index]);
                say(&format!("Group {} of {}: {title}", index + 1, groups.len()));
            }
            if let Step::Start(group) = step {
                started = (!keeps_failed).then_some(group);
            }
            match (carry_out(session, step).await, step) {
                (Err(error), Step::Start(it) | Step::AwaitStart(it))
                    if started == Some(it) && session.reaches_all_hosts().await =>
                {
                    check_retreat(session, it)
                        .await
                        .map_err(|why| anyhow::anyhow!("{error:#}\n{why:#}"))?;
                    say(&format!("  {error:#}\n  returning it to the Swarm"));
                    failure = Some(format!("{error:#}"));
                    session.journal.progress.retreat();
                }
                (outcome, _) => outcome.map(|()| session.journal.progress.advance())?,
            }
            session.save()?;
        }
        anyhow::Ok(())
    };
    let interrupted = async {
        signals::interrupted().await;
        if is_down.get() {
            is_ending.set(true);
            say("Stopping once this group runs. Press Ctrl-C to stop now and leave it down.");
            let _ = tokio::signal::ctrl_c().await;
        }
    };
    let outcome = tokio::select! {
        outcome = Box::pin(work) => outcome,
        () = interrupted => Err(anyhow::anyhow!("interrupted")),
    };
    if let Err(error) = clean_up(session).await {
        say(&format!("warning: cannot clean up in the Swarm: {error:#}"));
    }
    let advice = if has_begun.get() { &way_out(session) } else { "Nothing was moved by this run." };
    outcome.map_err(|error| anyhow::anyhow!("{error:#}\n{advice}"))
}

/// A group returns by itself only if that loses nothing.
async fn check_retreat(session: &Session, group: usize) -> anyhow::Result<()> {
    let (journal, mut found) = (&session.journal, Findings::default());
    found.sqlite_files(journal, &session.cluster.get("/backup").await?);
    for name in journal.groups[group].services.iter().map(Member::name) {
        anyhow::ensure!(
            !found.is_lost("journal", name),
            "The group stays in the new cluster, because the Swarm would not see the SQLite journal of {name}."
        );
    }
    Ok(())
}

/// What the plan could not find, because only the hosts know.
async fn ask_hosts(session: &Session, direction: Direction) -> anyhow::Result<Findings> {
    let mut found = Findings::default();
    match direction {
        Direction::Forward => {
            found = unsaved::check(session).await?;
            sources::check_paths(session, &mut found).await?;
            sources::check_copies(session, &mut found).await?;
            sources::check_anonymous(session, &mut found).await?;
        }
        Direction::Back => {
            sources::check_former(session, &mut found).await?;
            unsaved::check_back(session, &mut found).await?;
        }
        Direction::Finish => containers::check_leave(session, &mut found).await?,
    }
    Ok(found)
}

async fn clean_up(session: &mut Session) -> anyhow::Result<()> {
    session.links.clear();
    match (session.journal.progress.direction, session.journal.progress.current()) {
        (Direction::Finish, None) => return Ok(()),
        (Direction::Forward, None) | (Direction::Finish, _) => {
            session.pause_nodes(|_| false).await?
        }
        _ => {}
    }
    helpers::remove(&session.swarm).await
}

fn way_out(session: &Session) -> String {
    let journal = &session.journal;
    let down = journal.progress.paused_group();
    let down =
        down.map(|it| format!("MAY BE DOWN: {}\n", report::title(journal, &journal.groups[it])));
    down.unwrap_or_default()
        + match journal.progress.direction {
            Direction::Forward => {
                "Go on with `swarmctl takeover`, or return with `swarmctl takeover --back`."
            }
            Direction::Back => "Go on with `swarmctl takeover --back`.",
            Direction::Finish => "Go on with `swarmctl takeover --finish`.",
        }
}

async fn carry_out(session: &mut Session, step: Step) -> anyhow::Result<()> {
    match step {
        Step::FormCluster => membership::form(session).await,
        Step::CopyObjects => objects::copy(session).await,
        Step::Locate(group) => forward::locate(session, group).await,
        Step::NameVolumes(group) => forward::name_volumes(session, group).await,
        Step::StopInSwarm(group) => forward::stop_in_swarm(session, group).await,
        Step::AwaitSwarmStop(group) => forward::await_swarm_stop(session, group).await,
        Step::Start(group) => forward::start(session, group).await,
        Step::AwaitStart(group) => forward::await_start(session, group).await,
        Step::Fence => session.pause_nodes(|_| false).await,
        Step::RemoveAdded => back::remove_added(session).await,
        Step::Relocate(group) => back::relocate(session, group).await,
        Step::Remove(group) => back::remove(session, group).await,
        Step::StartInSwarm(group) => back::start_in_swarm(session, group).await,
        Step::AwaitSwarmStart(group) => back::await_swarm_start(session, group).await,
        Step::Dissolve => {
            back::unpin(session).await?;
            membership::dissolve(session).await
        }
        Step::LeaveSwarm => membership::leave_swarm(session).await,
    }
}
