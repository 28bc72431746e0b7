//! What a delivery changes in a directory, and what it leaves.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};

use super::super::RECORDS;
use super::*;

const ONE_OFF: u128 = u128::MAX;

struct Host(tempfile::TempDir);

impl Host {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("a directory"))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn merge(
        &self,
        root: &str,
        files: &[(&str, &str)],
        stage: Stage,
    ) -> anyhow::Result<Vec<Conflict>> {
        self.merge_as(("web", 1), root, files, stage)
    }

    fn merge_as(
        &self,
        (name, id): (&str, u128),
        root: &str,
        files: &[(&str, &str)],
        stage: Stage,
    ) -> anyhow::Result<Vec<Conflict>> {
        let mut archive = Archive::default();
        for (name, text) in files {
            archive.add_with_parents(name, Kind::File, text.as_bytes().to_vec())?;
        }
        let me = self.0.path().metadata()?;
        merge(
            &Manifests(self.path(RECORDS)),
            &self.path(root),
            &Delivery {
                service: (name, (id != ONE_OFF).then_some(ServiceId(model::Id(id)))),
                archive: &archive,
                owner: (me.uid(), me.gid()),
                stage,
            },
            &Mounted { all: vec![self.path(root)], databases: vec![self.path("db")] },
        )
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_else(|_| "-".to_owned())
    }
}

#[test]
fn file_with_two_mounts_goes_back_in_any_order_of_their_tasks() -> anyhow::Result<()> {
    for (inner, name) in [("conf/sub/a", ""), ("conf/sub", "a")] {
        for orders in 0..32 {
            let host = Host::new();
            for (round, text) in ["1", "2", "3", "4", "1"].into_iter().enumerate() {
                let mut mounts = [(("app", 1), "conf", "sub/a"), (("proxy", 2), inner, name)];
                mounts.rotate_left(orders >> round & 1);
                for (service, root, name) in mounts {
                    assert_eq!(host.merge_as(service, root, &[(name, text)], Stage::Start)?, []);
                    assert_eq!(host.read("conf/sub/a"), text);
                }
            }
        }
    }
    Ok(())
}

#[test]
fn empty_file_of_another_checkout_replaces_no_content() -> anyhow::Result<()> {
    let host = Host::new();
    host.merge("tls", &[("acme.json", "keys"), ("a", "1")], Stage::Start)?;
    let found = host.merge("tls", &[("acme.json", ""), ("a", "2")], Stage::Start)?;
    assert_eq!(found, [Conflict::Placeholder(host.path("tls/acme.json"))]);
    assert_eq!([host.read("tls/acme.json"), host.read("tls/a")], ["keys", "2"]);
    Ok(())
}

#[test]
fn changes_of_the_project_arrive_and_those_of_the_task_stay() -> anyhow::Result<()> {
    let host = Host::new();
    let first = [("a", "1"), ("b", "1"), ("c", "1"), ("old/d", "1"), ("old/e", "1")];
    host.merge("shop/conf", &first, Stage::Create)?;
    fs::write(host.path("shop/conf/b"), "task")?;
    fs::write(host.path("shop/conf/old/e"), "task")?;
    fs::remove_file(host.path("shop/conf/c"))?;
    let all = || {
        ["a", "b", "c", "old/d", "old/e", "new/f"].map(|it| host.read(&format!("shop/conf/{it}")))
    };

    let second = [("a", "2"), ("b", "1"), ("c", "1"), ("new/f", "2")];
    host.merge("shop/conf", &second, Stage::Create)?;
    assert_eq!(all(), ["1", "task", "-", "1", "task", "-"]);
    host.merge("shop/conf", &second, Stage::Start)?;
    assert_eq!(all(), ["2", "task", "-", "-", "task", "2"]);

    for (stage, setting) in [(Stage::Create, "-"), (Stage::Start, "3"), (Stage::Start, "3")] {
        let found = host.merge("shop/conf", &[("a", "3"), ("b", "3"), ("x.conf", "3")], stage)?;
        assert_eq!(found, [Conflict::Changed(host.path("shop/conf/b"))]);
        assert_eq!(all()[..2], ["2", "task"]);
        assert_eq!(host.read("shop/conf/x.conf"), setting);
    }
    host.merge("shop/conf", &[("a", "3"), ("b", "task")], Stage::Start)?;
    assert_eq!(all(), ["3", "task", "-", "-", "task", "-"]);
    Ok(())
}

#[test]
fn single_file_and_then_its_directory_are_filled() -> anyhow::Result<()> {
    let host = Host::new();
    host.merge("conf/a", &[("", "1")], Stage::Create)?;
    host.merge("conf", &[("a", "1"), ("b", "1")], Stage::Create)?;
    host.merge("conf/a", &[("", "2")], Stage::Start)?;
    assert_eq!([host.read("conf/a"), host.read("conf/b")], ["2", "1"]);
    Ok(())
}

#[test]
fn file_is_changed_while_its_mount_is_widened() -> anyhow::Result<()> {
    let host = Host::new();
    host.merge("app/conf", &[("a", "1"), ("b", "1")], Stage::Start)?;
    fs::write(host.path("app/conf/b"), "task")?;
    let found = host.merge("app", &[("conf/a", "2"), ("conf/b", "1")], Stage::Start)?;
    assert_eq!(found, []);
    assert_eq!([host.read("app/conf/a"), host.read("app/conf/b")], ["2", "task"]);
    Ok(())
}

#[test]
fn changes_reach_a_directory_that_was_moved_to_another_node() -> anyhow::Result<()> {
    let (one, other) = (Host::new(), Host::new());
    one.merge("conf", &[("a", "1"), ("b", "1")], Stage::Create)?;
    fs::write(one.path("conf/b"), "task")?;
    fs::rename(one.path("conf"), other.path("conf"))?;
    other.merge("conf", &[("a", "2"), ("b", "1")], Stage::Start)?;
    assert_eq!([other.read("conf/a"), other.read("conf/b")], ["2", "task"]);
    Ok(())
}

#[test]
fn manifest_cannot_name_a_file_outside_of_its_directory() -> anyhow::Result<()> {
    let host = Host::new();
    host.merge("conf", &[("a", "1")], Stage::Create)?;
    fs::write(host.path("outside"), "1")?;
    let manifest = format!("conf/{}", manifest::name_in(&host.path("conf")));
    let forged = host.read(&manifest).replace("\"a\"", "\"../outside\"");
    fs::write(host.path(&manifest), forged)?;
    host.merge("conf", &[("a", "1")], Stage::Start)?;
    assert_eq!(host.read("outside"), "1");
    Ok(())
}

#[test]
fn directory_that_was_filled_by_hand_is_left_as_it_is() -> anyhow::Result<()> {
    let host = Host::new();
    fs::create_dir(host.path("conf"))?;
    fs::write(host.path("conf/a"), "task")?;
    let found = host.merge("conf", &[("a", "1"), ("b", "1")], Stage::Start)?;
    assert_eq!(found, ["conf/a", "conf/b"].map(|it| Conflict::Found(host.path(it))));
    assert_eq!([host.read("conf/a"), host.read("conf/b")], ["task", "-"]);
    Ok(())
}

#[test]
fn link_that_a_task_has_made_is_not_followed() -> anyhow::Result<()> {
    let host = Host::new();
    host.merge("conf", &[("sub/a", "1")], Stage::Create)?;
    fs::rename(host.path("conf/sub"), host.path("outside"))?;
    symlink(host.path("outside"), host.path("conf/sub"))?;
    assert!(host.merge("conf", &[("sub/a", "2"), ("sub/b", "2")], Stage::Start).is_err());
    assert_eq!([host.read("outside/a"), host.read("outside/b")], ["1", "-"]);
    Ok(())
}

#[test]
fn write_through_an_earlier_mount_of_a_file_is_kept() -> anyhow::Result<()> {
    let host = Host::new();
    host.merge("file", &[("", "long")], Stage::Create)?;
    let mut mount = File::options().append(true).open(host.path("file"))?;
    host.merge("file", &[("", "2")], Stage::Start)?;
    mount.write_all(b" saved")?;
    assert_eq!(host.read("file"), "2 saved");
    Ok(())
}

#[test]
fn forgotten_file_arrives_and_may_become_part_of_a_directory() -> anyhow::Result<()> {
    let host = Host::new();
    host.merge("conf/other", &[("", "1")], Stage::Create)?;
    fs::create_dir(host.path("conf/a"))?;
    host.merge("conf/a", &[("", "1")], Stage::Create)?;
    assert_eq!(host.merge("conf", &[("a", "2")], Stage::Start)?, []);
    assert_eq!(host.read("conf/a"), "2");
    Ok(())
}

#[test]
fn single_sqlite_file_is_not_replaced_below_its_write_ahead_log() -> anyhow::Result<()> {
    let (host, first) = (Host::new(), "SQLite format 3\0\x10\0\x02 first");
    host.merge("single", &[("", first)], Stage::Create)?;
    assert_eq!(host.merge("single", &[("", first)], Stage::Start)?, []);
    assert_ne!(host.merge("single", &[("", "second")], Stage::Start)?, []);
    assert_eq!(host.read("single"), first);
    Ok(())
}

#[test]
fn sqlite_file_that_a_task_has_written_is_never_replaced() -> anyhow::Result<()> {
    let (host, rows) = (Host::new(), |it| format!("SQLite format 3\0\x10\0\x01 {it}"));
    let deliver = |it| host.merge("d", &[("app.db", &rows(it))], Stage::Start);
    host.merge("d", &[("app.db", &rows("first"))], Stage::Create)?;
    assert_eq!(deliver("second")?, []);
    fs::write(host.path("d/app.db"), rows("production"))?;
    let conflict = [Conflict::InDatabase(host.path("d/app.db"))];
    assert_eq!(deliver("local")?, conflict);
    assert_eq!(deliver("production")?, []);
    assert_eq!(deliver("fixture")?, conflict);
    assert_eq!(host.read("d/app.db"), rows("production"));
    Ok(())
}

#[test]
fn sqlite_files_of_two_histories_are_not_mixed() -> anyhow::Result<()> {
    let host = Host::new();
    host.merge("d", &[("app.db", "1")], Stage::Create)?;
    let found = host.merge(
        "d",
        &[("app.db", "1"), ("app.db-wal", "local"), ("log", "local")],
        Stage::Start,
    )?;
    assert_eq!(found, [Conflict::InDatabase(host.path("d/app.db-wal"))]);
    assert_eq!([host.read("d/app.db-wal"), host.read("d/log")], ["-", "-"]);
    fs::write(host.path("d/app.db-wal"), "task")?;
    for files in [[("app.db", "2")], [("other", "1")]] {
        host.merge("d", &files, Stage::Start)?;
        assert_eq!(host.read("d/app.db"), "1");
    }
    Ok(())
}

#[test]
fn only_what_was_delivered_there_is_deleted() -> anyhow::Result<()> {
    let host = Host::new();
    host.merge("defaults", &[("base", "1")], Stage::Create)?;
    host.merge("d", &[("a", "1")], Stage::Create)?;
    for entry in fs::read_dir(host.path("defaults"))?.flatten() {
        fs::copy(entry.path(), host.path("d").join(entry.file_name()))?;
    }
    fs::write(host.path("d/upload"), "task")?;
    host.merge("d", &[("a", "1"), ("upload", "task")], Stage::Start)?;
    assert_eq!(host.merge("d/a", &[("", "2")], Stage::Start)?, []);
    assert_eq!(host.merge("d", &[("a", "2")], Stage::Start)?, []);
    assert_eq!(["d/a", "d/base", "d/upload"].map(|it| host.read(it)), ["2", "1", "task"]);
    Ok(())
}

#[test]
fn rollback_does_not_undo_a_tasks_change_that_the_project_has_taken_over() -> anyhow::Result<()> {
    let host = Host::new();
    host.merge("d", &[("f", "1")], Stage::Create)?;
    fs::write(host.path("d/f"), "task")?;
    host.merge("d", &[("f", "task")], Stage::Start)?;
    assert_eq!(host.merge("d", &[("f", "1")], Stage::Create)?, []);
    assert_eq!(
        host.merge("d", &[("f", "1")], Stage::Start)?,
        [Conflict::Outdated(host.path("d/f"))]
    );
    assert_eq!(host.read("d/f"), "task");
    Ok(())
}

#[test]
fn directory_with_a_tasks_file_is_not_replaced_and_nothing_is_renamed_meanwhile()
-> anyhow::Result<()> {
    let host = Host::new();
    host.merge("d", &[("s/f", "1"), ("old", "1")], Stage::Create)?;
    fs::write(host.path("d/s/own"), "task")?;
    let found = host.merge("d", &[("s", "file"), ("new", "1")], Stage::Start)?;
    assert_eq!(found, [Conflict::Changed(host.path("d/s"))]);
    assert_eq!(["d/s/f", "d/old", "d/new"].map(|it| host.read(it)), ["1", "1", "-"]);
    Ok(())
}

#[test]
fn local_data_does_not_reach_a_database() -> anyhow::Result<()> {
    let host = Host::new();
    host.merge("db", &[("db.conf", "1"), ("index", "1")], Stage::Create)?;
    let found = host.merge(
        "db",
        &[("db.conf", "2"), ("index", "local"), ("wal/1", "local")],
        Stage::Start,
    )?;
    assert_eq!(found, ["db/index", "db/wal"].map(|it| Conflict::InDatabase(host.path(it))));
    assert_eq!(host.merge("db", &[("db.conf", "2")], Stage::Start)?, []);
    assert_eq!(["db/db.conf", "db/index", "db/wal/1"].map(|it| host.read(it)), ["2", "1", "-"]);
    Ok(())
}

#[test]
fn service_with_older_files_does_not_bring_them_back_after_a_move() -> anyhow::Result<()> {
    // Only root can set the attribute of a single file.
    let is_root = rustix::process::geteuid().is_root();
    for (name, file) in [("a", "conf/a"), ("", "conf")].into_iter().take(1 + usize::from(is_root)) {
        let (one, other) = (Host::new(), Host::new());
        one.merge_as(("cron", 2), "conf", &[(name, "1")], Stage::Start)?;
        one.merge("conf", &[(name, "2")], Stage::Start)?;
        fs::rename(one.path("conf"), other.path("conf"))?;
        assert_eq!(other.merge("conf", &[(name, "2")], Stage::Start)?, []);
        assert_eq!(other.merge_as(("cron", 2), "conf", &[(name, "1")], Stage::Start)?, []);
        assert_eq!(other.read(file), "2");
        other.merge("conf", &[(name, "1")], Stage::Start)?;
        assert_eq!(other.read(file), "1", "a rollback");
    }
    Ok(())
}

#[test]
fn rollback_goes_back_to_a_tasks_change_and_no_further() -> anyhow::Result<()> {
    let host = Host::new();
    let deliver = |text| host.merge("d", &[("f", text)], Stage::Start).map(|_| host.read("d/f"));
    deliver("1")?;
    deliver("2")?;
    fs::write(host.path("d/f"), "task")?;
    for (text, expected) in [
        ("task", "task"),
        ("3", "3"),
        ("task", "task"),
        ("1", "task"),
        ("task", "task"),
        ("3", "3"),
    ] {
        assert_eq!(deliver(text)?, expected, "{text}");
    }
    Ok(())
}

#[test]
fn update_keeps_the_mode_that_a_task_has_set() -> anyhow::Result<()> {
    let host = Host::new();
    host.merge("d", &[("key", "1")], Stage::Create)?;
    fs::set_permissions(host.path("d/key"), fs::Permissions::from_mode(0o600))?;
    host.merge("d", &[("key", "2")], Stage::Start)?;
    assert_eq!((&*host.read("d/key"), host.path("d/key").metadata()?.mode() & 0o777), ("2", 0o600));
    Ok(())
}

#[test]
fn service_that_was_removed_meanwhile_deletes_nothing() -> anyhow::Result<()> {
    let host = Host::new();
    host.merge("d", &[("conf", "1"), ("users.db", "1")], Stage::Create)?;
    for conf in ["1", "2"] {
        host.merge_as(("web", 2), "d", &[("conf", conf)], Stage::Start)?;
        assert_eq!([host.read("d/conf"), host.read("d/users.db")], [conf, "1"]);
    }
    Ok(())
}

#[test]
fn directory_that_was_restored_from_a_dump_gets_the_projects_files() -> anyhow::Result<()> {
    let host = Host::new();
    fs::create_dir(host.path("d"))?;
    fs::write(host.path("d/app.db"), "restored")?;
    assert_eq!(host.merge("d", &[("conf", "1")], Stage::Start)?, []);
    assert_eq!([host.read("d/app.db"), host.read("d/conf")], ["restored", "1"]);

    fs::create_dir(host.path("db"))?;
    fs::write(host.path("db/dump.rdb"), "restored")?;
    let found = host.merge("db", &[("dump.rdb", "local"), ("redis.conf", "1")], Stage::Start)?;
    assert_eq!(found, [Conflict::Found(host.path("db/dump.rdb"))]);
    assert_eq!([host.read("db/dump.rdb"), host.read("db/redis.conf")], ["restored", "1"]);
    Ok(())
}

#[test]
fn manifest_alone_is_no_content() -> anyhow::Result<()> {
    let host = Host::new();
    host.merge("db", &[("README.md", "1")], Stage::Create)?;
    fs::remove_file(host.path("db/README.md"))?;
    assert!(!inventory::has_content(&host.path("db"))?);
    Ok(())
}

#[test]
fn one_off_command_delivers_only_what_its_service_has_not() -> anyhow::Result<()> {
    let host = Host::new();
    for (service, text, expected) in [
        (("helper", 2), "1", "1"),
        (("web", 1), "2", "2"),
        (("helper", ONE_OFF), "1", "2"),
        (("web", ONE_OFF), "3", "3"),
        (("web", 1), "2", "2"),
    ] {
        assert_eq!(host.merge_as(service, "conf", &[("a", text)], Stage::Start)?, []);
        assert_eq!(host.read("conf/a"), expected, "{service:?}");
    }
    Ok(())
}
