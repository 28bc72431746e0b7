//! Volumes move between hosts, are backed up, and come back after the loss of every host.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::cluster::{TestCluster, eventually};
use cluster_tests::lab::make_repository;

const SOON: Duration = Duration::from_secs(90);
const DRILL: &str = include_str!("../../docs/guides/disaster-recovery.md");
const FILES: &str = "/var/lib/docker/volumes/shop_files/_data";

const STACK: &str = r#"
services:
  db:
    image: swarm-demo/postgres:1
    volumes: ["data:/var/lib/postgresql/data"]
    deploy:
      update_config: {monitor: 1s}
      x-backup:
        repository: offsite
        schedule: "@every 87600h"
        keep_last: 1
        dump: pg_basebackup -U postgres -D - -Ft -X fetch -c fast; test ! -e /tmp/fail
        restore: tar -x -C "$$PGDATA"
  files:
    image: swarm-demo/postgres:1
    command: sleep 9999
    init: true
    secrets: [key]
    volumes:
      - files:/files
      - {type: bind, source: "/var/up loads[1]", target: /uploads, bind: {create_host_path: true}}
    deploy:
      update_config: {monitor: 1s}
      x-backup: {repository: offsite, schedule: "@every 87600h", mode: stop}
volumes: {data: {}, files: {}}
secrets: {key: {file: password}}
"#;

/// Only `app` has its data in the volume that its file names. The VOLUME of its image stays empty.
const TRAPS: &str = r#"
services:
  app:
    image: swarm-demo/postgres:1
    command: sleep 9999
    init: true
    volumes: ["./data:/d"]
    deploy:
      update_config: {monitor: 1s}
      x-backup: {repository: offsite, schedule: "@every 87600h", mode: stop}
  cache:
    image: swarm-demo/redis:1
    volumes: ["other:/other"]
    deploy:
      update_config: {monitor: 1s, order: start-first}
      x-backup: {repository: offsite, schedule: "@every 87600h", mode: stop}
  notes:
    image: swarm-demo/redis:1
    command: sleep 9999
    init: true
    volumes: [/notes]
    deploy:
      update_config: {monitor: 1s}
  db:
    image: swarm-demo/postgres:1
    volumes: ["data:/var/lib/postgresql"]
    deploy:
      update_config: {monitor: 1s}
      x-backup:
        repository: offsite
        schedule: "@every 87600h"
        dump: pg_basebackup -U postgres -D - -Ft -X fetch -c fast
        restore: tar -x -C "$$PGDATA"
volumes: {data: {}, other: {}}
"#;

const SITE: &str = r#"
services:
  app:
    image: swarm-demo/postgres:1
    command: sleep 9999
    init: true
    volumes: ["./rows:/d", "./app.conf:/app.conf"]
    deploy:
      update_config: {monitor: 1s}
      placement: {constraints: [node.hostname == m1]}
"#;

const SAVED: &str = r#"
x-service: &service
  image: swarm-demo/redis:1
  command: sleep 9999
  init: true
x-never: &never {repository: offsite, schedule: "@every 87600h", keep_last: 1}
services:
  files:
    <<: *service
    volumes: ["files:/data", "more:/more"]
    deploy:
      update_config: {monitor: 1s}
      x-backup: {<<: *never, mode: live, verify: "test -d /more && grep -q sound /data/rows"}
  dump:
    <<: *service
    volumes: ["dump:/data"]
    deploy:
      update_config: {monitor: 1s}
      x-backup: {<<: *never, dump: "cat /data/rows; test ! -e /tmp/hang || sleep 999", restore: "cat >/data/rows"}
volumes: {files: {}, more: {}, dump: {}}
"#;

const ODD_FILES: &str = "echo a >linked; ln linked twin; echo b >'# odd name'; echo c >same-time
    ln -s /etc/passwd outward; ln -s /etc etc; mkfifo pipe; mknod null c 1 3; truncate -s 8M holes
    echo d >owned; chown 123:456 owned .; chmod 4750 owned; setfattr -n user.x -v y owned
    head -c 4M /dev/urandom >zz-large; echo e >'/var/up loads[1]/photo'";

/// Freezes rsync in the middle of the large file, so that the move cannot end before the crash,
/// however busy the machine is. Prints the frozen processes.
const HOLD_COPY: &str = "staged='/var/lib/docker/volumes/swarmctl-staging-*/_data/*/data/zz-large'
    for _ in $(seq 1800); do test -e $staged && break; sleep 0.05; done
    held=$(pidof rsync); kill -STOP $held; test $(stat -c %s $staged) -lt $((4 << 20)); echo $held";

#[track_caller]
fn run(cluster: &TestCluster, host: &str, script: &str) -> String {
    cluster.exec(host, &["sh", "-ec", &format!("cd /var/tmp; {script}")]).trim().to_owned()
}

#[track_caller]
fn until(cluster: &TestCluster, script: &str, part: &str) {
    eventually(&format!("{script} prints {part}"), SOON, || {
        let printed = run(cluster, "m1", &format!("({script}) 2>&1 || true"));
        ensure!(printed.contains(part), "{printed}");
        Ok(())
    });
}

#[track_caller]
fn refused(cluster: &TestCluster, command: &str, part: &str) {
    let printed = run(cluster, "m1", &format!("! swarmctl {command} 2>&1"));
    assert!(printed.contains(part), "{printed}");
}

fn sql(statement: &str) -> String {
    format!("swarmctl exec shop_db.1 psql -U postgres -Atc \"{statement}\"")
}

#[track_caller]
fn expect_rows(cluster: &TestCluster, count: u32) {
    until(cluster, &sql("select count(*) || ' rows' from t"), &format!("{count} rows"));
}

/// Everything about the files that a copy has to keep.
fn listing(cluster: &TestCluster, host: &str) -> String {
    let list = "find . '/var/up loads[1]' -printf '%p %y %m %U:%G %n %Ts %l\\n' -type f -exec sha256sum {} + | sort";
    run(cluster, host, &format!("cd {FILES}; {list}; getfattr -d owned; stat -c %t:%T null"))
}

/// Runs the commands of one section of the manual's drill, with a directory as the repository.
fn drill(cluster: &TestCluster, heading: &str, repository: &Path) {
    let section = DRILL.split("\n## ").find(|it| it.starts_with(heading)).expect("the section");
    let commands = Vec::from_iter(section.lines().filter(|it| it.starts_with("swarmctl ")));
    assert!(!commands.is_empty());
    run(cluster, "m1", "echo example-password >password; touch s3.env");
    for command in commands {
        run(
            cluster,
            "m1",
            &command.replace("s3:https://s3.example.com/backups", &repository.to_string_lossy()),
        );
    }
}

fn move_survives_changes_and_a_crash(cluster: &TestCluster) {
    let (id, held) = std::thread::scope(|scope| {
        let held = scope.spawn(|| run(cluster, "w1", HOLD_COPY));
        let id = run(cluster, "m1", "swarmctl volume move -d --rate 1M shop_files w1");
        (id, held.join().expect("the copy is held before its end"))
    });
    cluster.run(&["restart", "agent", "w1", "--kill"]);
    // Those that have outlived the agent go on, as they would have.
    run(cluster, "w1", &format!("kill -CONT {held} || true"));
    // Through the service, so that the change is made on whichever copy is the valid one.
    let change = "cd /files; cp -p same-time /tmp; echo C >same-time; touch -r /tmp/same-time same-time; rm -f twin; echo z >twin; ln -f owned second; echo changed";
    until(cluster, &format!("swarmctl exec shop_files.1 sh -ec '{change}'"), "changed");
    run(cluster, "m1", &format!("swarmctl volume wait {id}"));
    assert_eq!(
        run(cluster, "w1", &format!("cd {FILES}; cat same-time linked twin; stat -c %b holes")),
        "C\na\nz\n0"
    );
    until(cluster, "swarmctl volume ls", "old copy");
}

/// A directory that all lab hosts see, with the images of the databases.
fn shared_with_images() -> Result<tempfile::TempDir> {
    // Lab hosts share all but /etc, /var, /run and /tmp.
    let shared = tempfile::tempdir_in("/opt")?;
    if let Some(missing) = cluster_tests::lab::make_images(shared.path(), &["databases"]) {
        anyhow::bail!(missing);
    }
    Ok(shared)
}

fn anonymous_volumes_are_kept(cluster: &TestCluster) {
    let write = "swarmctl exec shop_cache.1 redis-cli set key value";
    let read = "swarmctl exec shop_cache.1 redis-cli get key";
    until(cluster, write, "OK");
    run(cluster, "m1", "swarmctl exec shop_notes.1 touch /data/of-image /notes/of-file");
    run(cluster, "m1", "swarmctl restart shop_cache shop_notes");
    until(cluster, read, "value");
    run(cluster, "m1", "swarmctl exec shop_notes.1 ls /data/of-image /notes/of-file");
    refused(cluster, "node drain --with-data w1", "shop_notes.1 has data in /data, /notes");
    let plan = run(cluster, "m1", "swarmctl node drain --plan w1 2>&1 || true");
    assert!(plan.contains("anonymous volumes: /data and /notes on w1"), "{plan}");
    run(cluster, "m1", "swarmctl service rm shop_notes");

    run(cluster, "m1", "swarmctl volume move shop_other m1; swarmctl volume backup shop_cache");
    until(cluster, read, "value");
    run(cluster, "m1", &format!("swarmctl volume backup shop_db; {}", sql("delete from t")));
    run(cluster, "m1", "swarmctl volume restore shop_db");
    expect_rows(cluster, 1_000);
    // No dump includes its empty volume, which the recovery would report.
    run(cluster, "m1", "swarmctl service rm shop_db");
}

/// Checkouts on the server itself: a copy of the project with other configuration, then a move.
fn relative_paths_follow_only_when_nothing_is_left_behind(cluster: &TestCluster) {
    let deploy =
        |checkout: &str| format!("swarmctl deploy site -c {checkout}/compose.yml --verify 0s");
    let read = "swarmctl exec site_app.1 cat /app.conf /d/rows";
    run(cluster, "m1", &format!("mkdir r1; echo '{SITE}' >r1/compose.yml; echo 1 >r1/app.conf"));
    run(cluster, "m1", &format!("{}; echo old >r1/rows/rows; cp -a r1 r2", deploy("r1")));
    run(cluster, "m1", &format!("echo new >r1/rows/rows; echo 2 >r2/app.conf; {}", deploy("r2")));
    assert_eq!(run(cluster, "m1", read), "2\nnew");
    run(cluster, "m1", &format!("mv r1 r3; echo 3 >r3/app.conf; {}", deploy("r3")));
    assert_eq!(run(cluster, "m1", read), "3\nnew");
    run(cluster, "m1", "test ! -e r1; swarmctl stack rm site");
}

fn only_sound_and_whole_backups_count(cluster: &TestCluster) {
    let write = |script: &str| {
        run(cluster, "m1", &format!("swarmctl exec shop_files.1 sh -c '({script}) >/data/rows'"));
    };
    let back_up =
        |flags: &str| run(cluster, "m1", &format!("swarmctl volume backup shop_files {flags}"));
    write("echo sound; seq 30000");
    let first = back_up("");
    assert!(first.ends_with(", verified"), "{first}");

    write("echo sound");
    refused(cluster, "volume backup shop_files", "as suspect: shop_files has 6 bytes");
    refused(cluster, "status", "--accept-data-loss");
    refused(cluster, "volume restore shop_files", "is suspect, so choose one");
    assert!(back_up("--accept-data-loss").ends_with(", verified"));

    write("echo corrupt");
    refused(
        cluster,
        "volume backup shop_files --verify",
        "broken: the verify command exited with 1",
    );
    let states = run(cluster, "m1", "swarmctl volume snapshots shop_files --format '{{.State}}'");
    assert_eq!(states, "verified\nsuspect\nverified\nbroken");
    let id = &first.split_once("snapshot ").expect("its id").1[..8];
    run(cluster, "m1", &format!("swarmctl volume restore shop_files --snapshot {id}"));
    assert!(back_up("").ends_with(", verified"));
}

/// As if the volume had a disk of its own.
fn mount_point_is_restored_in_place(cluster: &TestCluster) {
    let mount =
        format!("mount --bind {FILES} {FILES}; echo changed >{FILES}/rows; touch {FILES}/new");
    run(cluster, "m1", &format!("{mount}; swarmctl volume restore shop_files"));
    let read = "swarmctl exec shop_files.1 sh -c 'ls -A /data; tail -n 1 /data/rows'";
    assert_eq!(run(cluster, "m1", read), "rows\n30000");
    run(cluster, "m1", "grep -x changed /var/lib/docker/volumes/shop_files-replaced-*/_data/rows");
}

fn snapshots_outlive_their_stack(cluster: &TestCluster) {
    run(cluster, "m1", "swarmctl exec shop_dump.1 sh -c 'echo dumped >/data/rows'");
    assert!(run(cluster, "m1", "swarmctl volume backup shop_dump").ends_with(", verified"));
    run(cluster, "m1", "swarmctl exec shop_dump.1 touch /tmp/hang");
    let hanging = run(cluster, "m1", "swarmctl volume backup -d shop_dump");
    run(cluster, "m1", "swarmctl deploy next -c compose.yml --verify 0s");
    for service in ["files", "dump"] {
        run(
            cluster,
            "m1",
            &format!("swarmctl volume restore next_{service} --from shop_{service}"),
        );
    }
    let read =
        "swarmctl exec next_files.1 tail -n 1 /data/rows; swarmctl exec next_dump.1 cat /data/rows";
    assert_eq!(run(cluster, "m1", read), "30000\ndumped");
    run(
        cluster,
        "m1",
        &format!("swarmctl volume backup next_dump; swarmctl volume cancel {hanging}"),
    );

    run(cluster, "m1", "swarmctl stack rm shop");
    refused(cluster, "volume restore shop_dump", "--into VOLUME");
    let read = "swarmctl volume restore shop_dump --into old >&2; cat /var/lib/docker/volumes/old/_data/dump";
    assert_eq!(run(cluster, "m1", read), "dumped");
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn good_backups_have_evidence_and_restore_under_other_names() -> Result<()> {
        let (shared, cluster) = (shared_with_images()?, TestCluster::up("saved", 1, 0));
        std::fs::write(shared.path().join("compose.yml"), SAVED)?;
        let path = shared.path().display();
        run(&cluster, "m1", &format!("cp {path}/compose.yml .; docker load <$(ls {path}/*redis*)"));
        make_repository(&shared.path().join("repository"));
        drill(&cluster, "Prepare", &shared.path().join("repository"));
        only_sound_and_whole_backups_count(&cluster);
        mount_point_is_restored_in_place(&cluster);
        snapshots_outlive_their_stack(&cluster);
        Ok(())
    }

    #[test]
    fn commands_refuse_to_lose_data() -> Result<()> {
        let (shared, cluster) = (shared_with_images()?, TestCluster::up("guards", 1, 1));
        std::fs::write(shared.path().join("compose.yml"), TRAPS)?;
        let (path, repository) = (shared.path().display(), shared.path().join("repository"));
        for host in ["m1", "w1"] {
            run(
                &cluster,
                host,
                &format!("for it in {path}/*postgres* {path}/*redis*; do docker load <$it; done"),
            );
        }
        run(
            &cluster,
            "m1",
            &format!("cp {path}/compose.yml .; swarmctl node update --availability pause m1"),
        );
        make_repository(&repository);
        drill(&cluster, "Prepare", &repository);
        until(
            &cluster,
            &sql("create table if not exists t as select generate_series(1, 1000)"),
            "SELECT",
        );
        run(
            &cluster,
            "m1",
            "swarmctl node update --availability active m1; mkdir two; cp compose.yml two",
        );
        let printed = run(&cluster, "m1", "swarmctl deploy shop -c two/compose.yml -d 2>&1");
        assert!(printed.contains("unchanged service  shop_app"), "{printed}");
        refused(&cluster, "rebalance shop_app", "swarmctl volume move /var/tmp/data m1");
        anonymous_volumes_are_kept(&cluster);
        relative_paths_follow_only_when_nothing_is_left_behind(&cluster);

        run(&cluster, "w1", "echo old >data/rows");
        run(&cluster, "m1", "swarmctl volume backup shop_app; swarmctl repository backup offsite");
        run(&cluster, "w1", "echo new >data/rows; swarmctl leave --force");
        run(&cluster, "m1", "swarmctl leave --force");
        for host in ["m1", "w1"] {
            run(&cluster, host, "docker volume rm shop_other shop_cache.1.anonymous.data");
        }
        cluster.run(&["up", "--managers", "1", "--workers", "1"]);
        drill(&cluster, "Recover", &repository);
        assert_eq!(run(&cluster, "m1", "swarmctl exec shop_app.1 cat /d/rows"), "new");
        until(&cluster, "swarmctl exec shop_cache.1 redis-cli get key", "value");
        Ok(())
    }

    #[test]
    fn data_moves_is_restored_and_outlives_its_cluster() -> Result<()> {
        let shared = shared_with_images()?;
        let (old, repository) = (TestCluster::up("data", 1, 1), shared.path().join("repository"));
        std::fs::write(shared.path().join("compose.yml"), STACK)?;
        run(
            &old,
            "m1",
            &format!(
                "cp {0}/compose.yml .; docker load <$(ls {0}/*postgres*); swarmctl node update --availability pause w1",
                shared.path().display()
            ),
        );
        drill(&old, "Prepare", &repository);
        until(
            &old,
            &sql("create table if not exists t as select generate_series(1, 1000)"),
            "SELECT",
        );
        run(&old, "m1", &format!("cd {FILES}; {ODD_FILES}"));

        refused(&old, "volume move shop_data w1", "shop_db cannot run on w1");
        run(&old, "m1", "swarmctl node update --availability active w1");
        move_survives_changes_and_a_crash(&old);
        let files = listing(&old, "w1");
        run(&old, "m1", "swarmctl node drain --with-data w1");
        assert_eq!(listing(&old, "m1"), files);

        drill(&old, "Back up", &repository);
        run(&old, "m1", &(sql("delete from t") + "; swarmctl exec shop_db.1 touch /tmp/fail"));
        refused(&old, "volume backup shop_db", "the dump command exited with 1");
        refused(&old, "status", "The backup of shop_db.1 failed");
        let restored = run(&old, "m1", "swarmctl volume restore shop_db");
        assert!(restored.contains("shop_data-replaced-"), "{restored}");
        expect_rows(&old, 1_000);
        until(&old, "echo staged: $(docker volume ls -q | grep staging).", "staged: .");
        drop(old);

        let new = TestCluster::up("recover", 1, 0);
        run(&new, "m1", "echo not-the-right-one >wrong");
        refused(
            &new,
            &format!("recover {} --password-file wrong", repository.display()),
            "wrong password",
        );
        drill(&new, "Recover", &repository);
        expect_rows(&new, 1_000);
        drill(&new, "Recover", &repository);
        assert_eq!(listing(&new, "m1"), files);
        assert_eq!(
            run(&new, "m1", "swarmctl exec shop_files.1 cat /run/secrets/key"),
            "example-password"
        );
        let restic = format!("restic --no-cache --no-lock -r {} -p password", repository.display());
        run(
            &new,
            "m1",
            &format!(
                "{restic} restore latest --tag of=shop_files.1,complete --target out; cmp out{FILES}/zz-large {FILES}/zz-large"
            ),
        );
        Ok(())
    }
}
