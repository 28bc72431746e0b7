//! A program with a lease runs alone. The check sees only the processes on the hosts.

use model::TaskId;

pub(super) const DESCRIPTION: (&str, &str) = (
    "at-most-one",
    "while a program that needs a lease runs, no other of a service with that name runs on any host",
);

pub(super) fn check(programs: &[(TaskId, bool)]) -> Result<(), String> {
    let Some((task, _)) = programs.iter().find(|(_, is_leased)| *is_leased) else { return Ok(()) };
    reached!();
    if programs.len() > 1 {
        return Err(format!("task {task} does not run alone: {programs:?}"));
    }
    Ok(())
}
