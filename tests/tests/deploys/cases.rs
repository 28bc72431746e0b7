//! The changes that are deployed, good and bad, and what goes wrong meanwhile.

use std::thread;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::cluster::text_of;
use cluster_tests::cluster::wait;

use crate::judge::{BUILD, DEPLOY, Judge, ROLLBACK, serves};
use crate::project::Project;
use crate::site::{DEADLINE, MANAGERS, Site};

pub type Case = (&'static str, fn(&mut Judge) -> Result<()>);

pub const DEFAULT: &str = "migration,failing-migration,crash,config,run";

const CASES: &[Case] = &[
    ("first", first),
    ("code", code),
    ("unchanged", unchanged),
    ("env", env),
    ("migration", migration),
    // The rollback after the crash has to skip this revision.
    ("failing-migration", failing_migration),
    ("crash", crash),
    ("config", config),
    ("run", run),
    ("broken-config", broken_config),
    ("slow-migration", slow_migration),
    ("wrong-port", wrong_port),
    ("wrong-route", wrong_route),
    ("missing-image", missing_image),
    ("interrupted", interrupted),
    ("two-at-once", two_at_once),
    ("deploy-during-migration", deploy_during_migration),
    ("rollback-during-migration", rollback_during_migration),
    ("rollback", rollback),
    ("lost-leader", lost_leader),
    ("replicas", replicas),
    ("new-node", new_node),
];

/// The first deploy and the named cases, in the order of the table.
pub fn select(names: &str) -> Result<Vec<Case>> {
    if names == "all" {
        return Ok(CASES.to_vec());
    }
    let known: Vec<_> = CASES.iter().map(|(name, _)| *name).collect();
    let names: Vec<_> = names.split(',').chain(["first"]).collect();
    for name in &names {
        ensure!(known.contains(name), "no case {name:?}: use all, or some of {}", known.join(","));
    }
    Ok(CASES.iter().copied().filter(|(name, _)| names.contains(name)).collect())
}

/// Counts its starts in a sequence, which an aborted transaction does not reset.
struct SlowMigration<'a>(&'a Site);

impl<'a> SlowMigration<'a> {
    fn add(site: &'a Site, project: &mut Project, seconds: u32) -> Result<Self> {
        site.sql("DROP SEQUENCE IF EXISTS starts; CREATE SEQUENCE starts")?;
        site.sql("DROP TABLE IF EXISTS completed")?;
        project.add_migration(&format!(
            "SELECT nextval('starts'); SELECT pg_sleep({seconds}); CREATE TABLE completed ();"
        ))?;
        Ok(Self(site))
    }

    fn starts(&self) -> Result<u32> {
        let starts = self.0.sql("SELECT last_value FROM starts WHERE is_called")?;
        starts.parse().ok().context("the migration has not started")
    }

    fn wait_for_start(&self) -> Result<()> {
        wait(DEADLINE, || self.starts()).map(drop)
    }

    fn completes_once(&self) -> Result<()> {
        wait(DEADLINE, || self.0.sql("TABLE completed"))
            .context("the migration never completed")?;
        let starts = self.starts()?;
        ensure!(starts == 1, "the migration was started {starts} times");
        Ok(())
    }
}

fn first(judge: &mut Judge) -> Result<()> {
    let site = judge.site;
    let set_managers = |availability: &str| {
        MANAGERS.iter().try_for_each(|manager| {
            site.swarmctl(&format!("node update --availability {availability} {manager}")).map(drop)
        })
    };
    // Puts the database on the worker without a constraint in the file.
    set_managers("pause")?;
    judge.succeeds(judge.start(BUILD)?)?;
    set_managers("active")
}

fn code(judge: &mut Judge) -> Result<()> {
    judge.project.change_code()?;
    judge.good_deploy(BUILD)
}

/// A good deploy that replaces no container of these services.
fn deploy_keeping(judge: &mut Judge, line: &str, services: &[&str]) -> Result<()> {
    let site = judge.site;
    let containers =
        || services.iter().map(|name| site.containers(name)).collect::<Result<String>>();
    let before = containers()?;
    judge.good_deploy(line)?;
    ensure!(before == containers()?, "a container of {services:?} was replaced");
    Ok(())
}

fn unchanged(judge: &mut Judge) -> Result<()> {
    for line in ["config", "stack diff notes --resolve-image never", &format!("{DEPLOY} --plan")] {
        judge.record(text_of(judge.site.command("m1", &judge.project, line)).map(drop));
    }
    deploy_keeping(judge, BUILD, &["web", "worker"])
}

fn env(judge: &mut Judge) -> Result<()> {
    judge.project.change_env()?;
    deploy_keeping(judge, DEPLOY, &["worker"])
}

fn config(judge: &mut Judge) -> Result<()> {
    judge.project.change_config()?;
    // After a rollback the migration keeps the bad build, which must not return to the others.
    deploy_keeping(judge, DEPLOY, &["worker"])
}

fn migration(judge: &mut Judge) -> Result<()> {
    // Long enough for new code that does not wait to meet the old schema.
    judge.project.add_migration("SELECT pg_sleep(5);")?;
    judge.good_deploy(BUILD)
}

fn slow_migration(judge: &mut Judge) -> Result<()> {
    let migration = SlowMigration::add(judge.site, &mut judge.project, 45)?;
    judge.good_deploy(BUILD)?;
    migration.completes_once()
}

fn failing_migration(judge: &mut Judge) -> Result<()> {
    let mut branch = judge.project.branch()?;
    branch.add_migration("DROP TABLE drafts;")?;
    judge.without_loss(|judge| {
        judge.bad_deploy(&branch, "table \"drafts\" does not exist")?;
        judge.expect_project("after the failure");
        Ok(())
    })
}

fn crash(judge: &mut Judge) -> Result<()> {
    let branch = judge.project.branch()?;
    branch.replace("notes/web.py", "import html", "import hmtl")?;
    judge.outage(&branch, "No module named")
}

fn broken_config(judge: &mut Judge) -> Result<()> {
    let branch = judge.project.branch()?;
    branch.replace("config/site.toml", "page_size =", "page_size:")?;
    judge.outage(&branch, "TOMLDecodeError")
}

/// The health check moves with the server, so only the route is broken.
fn wrong_port(judge: &mut Judge) -> Result<()> {
    let branch = judge.project.branch()?;
    branch.replace("notes/__init__.py", "PORT = 8000", "PORT = 3000")?;
    judge.outage(&branch, "port 8000")
}

/// Replaces no task.
fn wrong_route(judge: &mut Judge) -> Result<()> {
    let copy = judge.project.copy()?;
    copy.replace("compose.yml", "port: 8000", "port: 8099")?;
    judge.outage(&copy, "port 8099")
}

fn missing_image(judge: &mut Judge) -> Result<()> {
    let branch = judge.project.branch()?;
    branch.override_web("image: 'localhost/missing:1'")?;
    judge.without_loss(|judge| {
        judge.bad_deploy(&branch, "localhost/missing")?;
        judge.record(serves(&judge.nodes, &judge.project.release));
        // The worker has its image, and has been updated.
        judge.roll_back()
    })
}

fn run(judge: &mut Judge) -> Result<()> {
    judge.without_loss(|judge| {
        let site = judge.site;
        let command = |line: &str| site.command("m1", &judge.project, line);
        let output = text_of(command("run web python3 -m notes.add one-off"))?;
        let id = site.sql("SELECT id FROM notes WHERE text = 'one-off'")?;
        let script = "head -n 1 /etc/notes/site.toml; exit 3";
        let failed = command("run web sh -c").arg(script).output()?;

        judge.require(output == format!("{id}\n"), &format!("printed {output:?} for note {id:?}"));
        let title = format!("title = \"{}\"\n", judge.project.release.title);
        ensure!(failed.status.code() == Some(3) && failed.stdout == title.as_bytes(), "{failed:?}");
        Ok(())
    })
}

fn interrupted(judge: &mut Judge) -> Result<()> {
    let migration = SlowMigration::add(judge.site, &mut judge.project, 10)?;
    judge.without_loss(|judge| {
        let deploy = judge.start(BUILD)?;
        migration.wait_for_start()?;
        judge.require(deploy.kill()?.code.is_none(), "the deploy ended before its migration");
        wait(DEADLINE, || {
            serves(&judge.nodes, &judge.project.release).and_then(|()| judge.check_worker())
        })?;
        judge.succeeds(judge.start(DEPLOY)?)?;
        migration.completes_once()
    })
}

/// Either may win.
fn two_at_once(judge: &mut Judge) -> Result<()> {
    // Neither can finish before the other has arrived.
    let migration = SlowMigration::add(judge.site, &mut judge.project, 20)?;
    let branches = [("m1", judge.project.branch()?), ("m2", judge.project.branch()?)];
    judge.without_loss(|judge| {
        let (site, nodes) = (judge.site, &judge.nodes);
        let deploy = |(manager, branch): (&str, Project)| -> Result<Option<Project>> {
            let code = site.start(manager, &branch, BUILD)?.wait()?.code;
            let served = serves(nodes, &branch.release);
            ensure!(code == Some(i32::from(served.is_err())), "exit code {code:?}, but {served:?}");
            Ok(served.is_ok().then_some(branch))
        };
        let [one, other] = thread::scope(|scope| {
            let threads = branches.map(|branch| scope.spawn(move || deploy(branch)));
            threads.map(|thread| thread.join().expect("no panic"))
        });
        judge.project = one?.xor(other?).context("not exactly one deploy has succeeded")?;
        judge.expect_project("after both deploys");
        migration.completes_once()
    })
}

fn deploy_during_migration(judge: &mut Judge) -> Result<()> {
    let migration = SlowMigration::add(judge.site, &mut judge.project, 30)?;
    let branch = judge.project.branch()?;
    judge.without_loss(|judge| overtake(judge, &branch, &migration, BUILD))
}

fn rollback_during_migration(judge: &mut Judge) -> Result<()> {
    let mut branch = judge.project.branch()?;
    let migration = SlowMigration::add(judge.site, &mut branch, 20)?;
    judge.without_loss(|judge| overtake(judge, &branch, &migration, ROLLBACK))
}

/// Deploys the branch, and runs `line` in the project while the branch's migration runs.
fn overtake(
    judge: &mut Judge,
    branch: &Project,
    migration: &SlowMigration,
    line: &str,
) -> Result<()> {
    let overtaken = judge.site.start("m2", branch, BUILD)?;
    migration.wait_for_start()?;
    judge.succeeds(judge.start(line)?)?;
    judge.fails(overtaken, branch)?;
    migration.completes_once()?;
    judge.expect_project("after the migration");
    Ok(())
}

/// Of a version that works, whose migration stays applied.
fn rollback(judge: &mut Judge) -> Result<()> {
    let old = judge.project.copy()?;
    migration(judge)?;
    judge.project = old;
    judge.without_loss(|judge| judge.roll_back())
}

fn lost_leader(judge: &mut Judge) -> Result<()> {
    let site = judge.site;
    let leader = site.leader()?;
    let survivor = if leader == "m1" { "m2" } else { "m1" };
    // A host takes its tasks and its visitors' requests with it, with or without a deploy.
    site.swarmctl(&format!("node drain {leader}"))?;
    judge.nodes.retain(|node| *node != site.cluster.address(leader, 80));

    let migration = SlowMigration::add(site, &mut judge.project, 10)?;
    let outcome = judge.without_loss(|judge| {
        let deploy = site.start(survivor, &judge.project, BUILD)?;
        migration.wait_for_start()?;
        judge.require(site.leader()? == leader, "the leader changed before it was powered off");
        site.lab(&format!("kill {leader}"))?;
        judge.succeeds(deploy)?;
        migration.completes_once()
    });
    judge.record(outcome);

    site.lab(&format!("start {leader}"))?;
    judge.nodes = site.nodes();
    wait(DEADLINE, || site.swarmctl(&format!("node update --availability active {leader}")))?;
    wait(DEADLINE, || serves(&judge.nodes, &judge.project.release))
}

fn replicas(judge: &mut Judge) -> Result<()> {
    judge.project.override_web("deploy: {replicas: 3}")?;
    judge.good_deploy(BUILD)?;
    migration(judge)
}

/// Without a build, the image can only come from another node.
fn new_node(judge: &mut Judge) -> Result<()> {
    judge.site.lab("up --managers 3 --workers 2")?;
    judge.nodes = judge.site.nodes();
    wait(DEADLINE, || serves(&judge.nodes, &judge.project.release))?;
    judge.project.override_web("deploy: {placement: {constraints: [node.hostname == w2]}}")?;
    judge.good_deploy(DEPLOY)?;
    let tasks = judge.site.cluster.running("m1", "notes_web")?;
    ensure!(matches!(&tasks[..], [(_, node)] if node == "w2"), "web runs as {tasks:?}");
    Ok(())
}
