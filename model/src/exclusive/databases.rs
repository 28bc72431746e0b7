//! Recognises the data directories of well-known databases from a container's spec alone.

use std::path::{Path, PathBuf};

use crate::spec::{ContainerSpec, HealthConfig, Mount};

/// Data directories in any image.
const DIRECTORIES: &[&str] = &[
    "/bitnami/cassandra",
    "/bitnami/elasticsearch",
    "/bitnami/etcd",
    "/bitnami/mariadb",
    "/bitnami/mongodb",
    "/bitnami/mysql",
    "/bitnami/opensearch",
    "/bitnami/postgresql",
    "/bitnami/rabbitmq",
    "/bitnami/redis",
    "/bitnami/valkey",
    "/cockroach/cockroach-data",
    "/data/configdb",
    "/data/db",
    "/etcd-data",
    "/home/postgres/pgdata",
    "/opt/couchdb/data",
    "/usr/share/elasticsearch/data",
    "/usr/share/opensearch/data",
    "/var/lib/cassandra",
    "/var/lib/clickhouse",
    "/var/lib/elasticsearch",
    "/var/lib/etcd",
    "/var/lib/influxdb",
    "/var/lib/influxdb2",
    "/var/lib/mongo",
    "/var/lib/mongodb",
    "/var/lib/mysql",
    "/var/lib/pgsql",
    "/var/lib/postgresql",
    "/var/lib/rabbitmq",
    "/var/lib/redis",
    "/var/lib/valkey",
    "/var/opt/mssql",
];
/// Names below those that hold the data too, unlike `backups` or `.erlang.cookie`.
const SUBDIRECTORIES: &[&str] = &["data", "docker", "main", "mnesia", "pgdata"];
/// Data directories only if the container runs a database.
const GENERIC_DIRECTORIES: &[&str] = &["/bitnami", "/data", "/database", "/db", "/pgdata"];

const VARIABLES: &[&str] = &[
    "ETCD_DATA_DIR",
    "MARIADB_DATA_DIR",
    "MYSQL_DATADIR",
    "MYSQL_DATA_DIR",
    "PGDATA",
    "POSTGRESQL_DATA_DIR",
    "RABBITMQ_MNESIA_BASE",
    "RABBITMQ_MNESIA_DIR",
    "REDIS_DATA_DIR",
    "VALKEY_DATA_DIR",
    "path.data",
];
const FLAGS: &[&str] = &["--data-dir", "--datadir", "--dbpath"];
/// Flags that name a data directory only if the container runs a database.
const GENERIC_FLAGS: &[&str] = &["-D", "--dir"];

const IMAGES: &[&str] = &[
    "elasticsearch",
    "etcd",
    "keydb",
    "mariadb",
    "mongo",
    "mongodb",
    "mysql",
    "neo4j",
    "opensearch",
    "percona",
    "pgvector",
    "postgis",
    "postgres",
    "postgresql",
    "rabbitmq",
    "redis",
    "redis-stack",
    "redis-stack-server",
    "timescaledb",
    "valkey",
];
const SERVERS: &[&str] = &[
    "elasticsearch",
    "etcd",
    "mariadbd",
    "mongod",
    "mysqld",
    "postgres",
    "rabbitmq-server",
    "redis-server",
    "valkey-server",
];
/// Images and servers that keep their data in memory.
const IN_MEMORY: &[&str] = &[
    "keydb",
    "redis",
    "redis-server",
    "redis-stack",
    "redis-stack-server",
    "valkey",
    "valkey-server",
];
/// With these Redis chooses the file that it loads.
const REDIS_OPTIONS: [&str; 4] =
    ["--appendonly", "--appenddirname", "--appendfilename", "--dbfilename"];
const REDIS_SNAPSHOT: &str = "dump.rdb";
/// Programs for which a database's image is used without its server, as are the [`CLIENTS`].
const TOOLS: &[&str] = &[
    "mariadb",
    "mariadb-dump",
    "mongodump",
    "mysql",
    "mysqldump",
    "pg_dump",
    "pg_dumpall",
    "psql",
    "redis-sentinel",
    "sleep",
    "tail",
];
/// These count only in a health check: in a command they wait for another service.
const CLIENTS: &[&str] = &[
    "etcdctl",
    "mariadb-admin",
    "mongo",
    "mongosh",
    "mysqladmin",
    "pg_isready",
    "rabbitmq-diagnostics",
    "redis-cli",
    "valkey-cli",
];

/// Where in the mount a database keeps its data, if one does; empty for all of it.
pub(super) fn data_directory<'a>(container: &'a ContainerSpec, mount: &Mount) -> Option<&'a Path> {
    let target = Path::new(&mount.target);
    let command = words(container.command.iter().chain(&container.args));
    let is_database = runs_database(container, &command);
    let mut configured = configured(container, &command).into_iter();
    if let Some(directory) = configured.find(|path| innermost(container, path) == Some(target)) {
        // A shell variable is how replicas get directories of their own in one volume.
        return Path::new(directory).strip_prefix(target).ok().filter(|_| !directory.contains('$'));
    }
    let is_generic = GENERIC_DIRECTORIES.iter().any(|known| target == Path::new(known));
    (is_well_known(target) || is_database && is_generic).then_some(Path::new(""))
}

/// What tells where the container keeps its data, and nothing that may be a secret.
#[must_use]
pub fn outline(container: &ContainerSpec) -> ContainerSpec {
    let command = words(container.command.iter().chain(&container.args));
    let check = words(container.healthcheck.iter().flat_map(|check| &check.test));
    let directories = configured(container, &command);
    let syntax = ["exec", "-c", "&&", "--configsvr"];
    let redis = command.windows(2).filter(|it| REDIS_OPTIONS.contains(&it[0]));
    let mut redis = Vec::from_iter(redis.flatten().copied());
    // It is masked like any other word unless it turns snapshots off.
    redis.extend((!has_save_points(container)).then_some("--save"));
    let masked = |word: &str| {
        let name = base_name(word);
        if FLAGS.iter().chain(GENERIC_FLAGS).chain(&syntax).any(|it| *it == word)
            || directories.contains(&word)
            || redis.contains(&word)
        {
            word.to_owned()
        } else if SERVERS.iter().chain(TOOLS).chain(CLIENTS).any(|it| *it == name) {
            [if word.contains("bin/") { "bin/" } else { "" }, name].concat()
        } else {
            let start = if word.starts_with('-') { "-" } else { "_" };
            [start, if word.ends_with(".sh") { ".sh" } else { "" }].concat()
        }
    };
    let test = check.into_iter().map(masked).collect();
    let mut kept = ContainerSpec {
        image: container.image.clone(),
        labels: container.labels.clone(),
        command: command.into_iter().map(masked).collect(),
        dir: container.dir.clone(),
        env: container.env.clone(),
        mounts: container.mounts.clone(),
        healthcheck: Some(HealthConfig { test, ..HealthConfig::default() }),
        ..ContainerSpec::default()
    };
    kept.labels.retain(|key, _| key.starts_with(super::LABEL_PREFIX));
    kept.env.retain(|line| line.split_once('=').is_some_and(|(name, _)| VARIABLES.contains(&name)));
    kept.mounts.retain(|it| it.r#type != "volume" || it.is_local_volume());
    // The options of any other file system may have a password.
    let is_bind = |flags: &String| flags.split(',').any(|it| matches!(it, "bind" | "rbind"));
    for options in kept.mounts.iter_mut().filter_map(|it| it.volume_options.as_mut()) {
        options.driver_config.take_if(|it| !it.options.get("o").is_some_and(is_bind));
    }
    kept
}

/// The data directories that arguments and variables name.
fn configured<'a>(container: &'a ContainerSpec, command: &[&'a str]) -> Vec<&'a str> {
    let is_database = runs_database(container, command);
    let is_flag =
        |word: &str| FLAGS.contains(&word) || is_database && GENERIC_FLAGS.contains(&word);
    let of_flags = command.windows(2).filter(|pair| is_flag(pair[0])).map(|pair| pair[1]);
    let variables = container.env.iter().filter_map(|line| line.split_once('='));
    let of_variables = variables.filter(|(name, _)| VARIABLES.contains(name)).map(|(_, path)| path);
    of_flags.chain(of_variables).collect()
}

/// The absolute ones.
pub(super) fn configured_directories(container: &ContainerSpec) -> Vec<PathBuf> {
    let command = words(container.command.iter().chain(&container.args));
    let all = configured(container, &command).into_iter();
    all.filter(|it| it.starts_with('/')).map(PathBuf::from).collect()
}

/// The configured directories, or else that of the official PostgreSQL image, which has one for each
/// major version from 18 on. Empty if unknown.
#[must_use]
pub fn known_directories(container: &ContainerSpec) -> Vec<PathBuf> {
    let configured = configured_directories(container);
    let tag = base_name(&container.image).strip_prefix("postgres:");
    let major =
        tag.and_then(|it| it.split(|c: char| !c.is_ascii_digit()).next()?.parse::<u32>().ok());
    match major.filter(|_| configured.is_empty()) {
        None => configured,
        Some(..18) => vec!["/var/lib/postgresql/data".into()],
        Some(major) => vec![format!("/var/lib/postgresql/{major}/docker").into()],
    }
}

/// Where the image keeps its data by default, if it is a database's official one.
pub(super) fn official_directory(container: &ContainerSpec) -> Option<PathBuf> {
    let image = container.image.trim_start_matches("docker.io/").trim_start_matches("library/");
    let directory = match image.split([':', '@']).next()? {
        "postgres" => "/var/lib/postgresql/data",
        "mariadb" | "mysql" => "/var/lib/mysql",
        "mongo" => "/data/db",
        "rabbitmq" => "/var/lib/rabbitmq",
        "redis" | "valkey/valkey" => "/data",
        _ => return None,
    };
    Some(known_directories(container).pop().unwrap_or_else(|| directory.into()))
}

/// Whether the server is set up to leave the mount empty, although its image declares a `VOLUME`.
pub(super) fn is_unused(container: &ContainerSpec, mount: &Mount) -> bool {
    let target = Path::new(&mount.target);
    let command = words(container.command.iter().chain(&container.args));
    let configured = configured(container, &command);
    let is_elsewhere = |it: &&str| it.starts_with('/') && innermost(container, it) != Some(target);
    if configured.is_empty() {
        target == Path::new("/data/configdb") && !command.contains(&"--configsvr")
    } else {
        configured.iter().all(is_elsewhere)
    }
}

/// Whether the command names a tool, and nothing that could start a server.
pub(super) fn runs_only_tools(container: &ContainerSpec) -> bool {
    let programs = programs(container);
    programs.iter().any(|it| TOOLS.contains(it) || CLIENTS.contains(it))
        && !programs.into_iter().any(may_be_server)
}

/// Whether the container runs its image's own command, a server, or a script that could start one.
#[must_use]
pub fn may_start_server(container: &ContainerSpec) -> bool {
    // The entry points of databases pass options on to their server.
    let first = container.command.iter().chain(&container.args).next();
    first.is_none_or(|it| it.starts_with('-')) || programs(container).into_iter().any(may_be_server)
}

/// Whether it is a database's image that plainly runs its server.
#[must_use]
pub fn is_server(container: &ContainerSpec) -> bool {
    /// With these a server's program does one thing and ends.
    const ONE_OFF: [&str; 5] =
        ["--repair", "--initialize", "--initialize-insecure", "--single", "--version"];
    let command = || container.command.iter().chain(&container.args);
    IMAGES.contains(&image_name(container))
        && command().next().is_none_or(|it| it.starts_with('-') || SERVERS.contains(&base_name(it)))
        && !command().any(|it| ONE_OFF.contains(&it.as_str()))
}

/// Whether its options let Redis save a snapshot as it stops. `--save ""` does not.
#[must_use]
pub fn has_save_points(container: &ContainerSpec) -> bool {
    let command = words(container.command.iter().chain(&container.args));
    let last = command.iter().rposition(|it| *it == "--save");
    last.is_none_or(|at| {
        command
            .get(at + 1)
            .is_some_and(|it| it.starts_with(|c: char| c.is_ascii_digit() || c == '$'))
    })
}

/// What Redis or a fork loads as it starts, by its options. Paths are relative to its usual
/// directory, unless the container has another working directory.
#[derive(Debug, PartialEq, Eq)]
pub enum RedisFile {
    Snapshot(PathBuf),
    /// The directory of the files since Redis 7, and the single file before that.
    AppendOnly([PathBuf; 2]),
}

impl RedisFile {
    /// The places where Redis looks for it; one of them is enough.
    #[must_use]
    pub fn paths(&self) -> &[PathBuf] {
        match self {
            RedisFile::Snapshot(path) => std::slice::from_ref(path),
            RedisFile::AppendOnly(paths) => paths,
        }
    }

    /// Whether it is the usual snapshot, which Redis may also save beside an append-only file.
    #[must_use]
    pub fn is_default(&self) -> bool {
        self.paths() == [Path::new(REDIS_SNAPSHOT)]
    }
}

/// `None` for other programs.
#[must_use]
pub fn redis_file(container: &ContainerSpec) -> Option<RedisFile> {
    let mut names = programs(container).into_iter().chain([image_name(container)]);
    names.find(|it| IN_MEMORY.contains(it))?;
    let command = words(container.command.iter().chain(&container.args));
    let [append_only, directory, log, snapshot] =
        REDIS_OPTIONS.map(|name| command.windows(2).rfind(|it| it[0] == name).map(|it| it[1]));
    let is_usual = command.contains(&"--dir") || Path::new(&container.dir) == Path::new("/data");
    let root = Path::new(if is_usual { "" } else { container.dir.as_str() });
    Some(if append_only == Some("yes") {
        let names = [directory.unwrap_or("appendonlydir"), log.unwrap_or("appendonly.aof")];
        RedisFile::AppendOnly(names.map(|it| root.join(it)))
    } else {
        RedisFile::Snapshot(root.join(snapshot.unwrap_or(REDIS_SNAPSHOT)))
    })
}

/// A Redis with values in place of variables, and options for persistence in place of its configuration
/// file, which `read` gets by its path. `None` if it has one that cannot be read or understood.
#[must_use]
pub fn with_redis_config(
    container: &ContainerSpec,
    read: impl Fn(&str) -> Option<String>,
) -> Option<ContainerSpec> {
    let mut new = container.clone();
    for part in
        [&mut new.command, &mut new.args].into_iter().filter(|_| redis_file(container).is_some())
    {
        let given = words(part.iter());
        let values = given.iter().map(|it| variable(container, it).unwrap_or(it).to_owned());
        *part = values.collect();
        let old = words(part.iter());
        let Some(at) = old.iter().position(|it| it.ends_with(".conf")) else { continue };
        let (text, mut options) = (read(old[at])?, Vec::new());
        for line in text.lines().map(str::to_owned) {
            let line = words([line].iter()).join(" ");
            let (key, value) = line.split_once(' ').unwrap_or((&line, ""));
            let option = format!("--{}", key.to_lowercase());
            match (option.as_str(), value) {
                ("--dir", "/data" | "/data/" | "." | "./") | ("--dbfilename", REDIS_SNAPSHOT) => {}
                ("--dir" | "--include", _) => return None,
                (name, _) if name == "--save" || REDIS_OPTIONS.contains(&name) => {
                    options.push(format!("{option} {value}"));
                }
                _ => {}
            }
        }
        *part = vec![old[..at].join(" "), options.join(" "), old[at + 1..].join(" ")];
    }
    Some(new)
}

/// The value of a word such as `$A` or `${A:-no}`, if the spec decides it.
fn variable<'a>(container: &'a ContainerSpec, word: &'a str) -> Option<&'a str> {
    let name = word.strip_prefix('$')?.trim_matches(['{', '}']);
    let (name, default) = name.split_once(":-").map_or((name, None), |it| (it.0, Some(it.1)));
    let value = container.env.iter().rev().find_map(|it| it.strip_prefix(name)?.strip_prefix('='));
    value.filter(|it| !it.is_empty()).or(default)
}

/// What [`redis_file`] says, if its options leave no doubt: a configuration file or a variable may name others.
pub(super) fn certain_redis_file(container: &ContainerSpec) -> Option<RedisFile> {
    let command = words(container.command.iter().chain(&container.args));
    let is_known = |it: &PathBuf| it.is_relative() && !it.to_string_lossy().contains(['$', '{']);
    // Other images may have other defaults.
    let has_defaults = is_official(container, "redis")
        && container.command.is_empty()
        && command.iter().all(|it| !it.contains(['$', '/', '.']));
    redis_file(container).filter(|it| {
        (has_defaults || !it.is_default())
            && it.paths().iter().all(is_known)
            && command.iter().all(|it| !it.ends_with(".conf"))
    })
}

fn may_be_server(program: &str) -> bool {
    SERVERS.contains(&program) || program.ends_with(".sh")
}

/// The words of the command that may be programs, without their directories.
fn programs(container: &ContainerSpec) -> Vec<&str> {
    let command = words(container.command.iter().chain(&container.args));
    // After an option, `postgres` or `mysql` is a host or a user.
    let is_value =
        |at: usize| at > 0 && command[at - 1].starts_with('-') && command[at - 1] != "-c";
    let programs = command.iter().enumerate().filter(|(at, _)| !is_value(*at));
    programs.map(|(_, &word)| base_name(word)).collect()
}

fn is_well_known(target: &Path) -> bool {
    let holds_data = |name: &str| SUBDIRECTORIES.contains(&name) || name.parse::<f32>().is_ok();
    let mut below = DIRECTORIES.iter().filter_map(|known| target.strip_prefix(known).ok());
    // A number is a version, as in `/var/lib/postgresql/15/main`.
    below.any(|rest| rest.iter().all(|name| name.to_str().is_some_and(holds_data)))
}

/// The target of the mount that a path of the container lies in.
fn innermost<'a>(container: &'a ContainerSpec, path: &str) -> Option<&'a Path> {
    let targets = container.mounts.iter().map(|mount| Path::new(&mount.target));
    targets.filter(|target| Path::new(path).starts_with(target)).max()
}

/// The name of the image, unless the container is known to run a database.
pub(super) fn unknown_image(container: &ContainerSpec) -> Option<&str> {
    let command = words(container.command.iter().chain(&container.args));
    (!runs_database(container, &command)).then(|| image_name(container))
}

/// Without registry, namespace and tag.
#[must_use]
pub fn image_name(container: &ContainerSpec) -> &str {
    base_name(&container.image).split([':', '@']).next().unwrap_or_default()
}

fn runs_database(container: &ContainerSpec, command: &[&str]) -> bool {
    let check = words(container.healthcheck.iter().flat_map(|check| &check.test));
    // As an argument, `postgres` or `etcd` is usually the name of a host.
    let is_program = |at: usize| {
        at == 0 || command[at].contains("bin/") || ["exec", "-c", "&&"].contains(&command[at - 1])
    };
    let mut programs = command.iter().enumerate().filter(|(at, _)| is_program(*at));
    IMAGES.contains(&image_name(container))
        || programs.any(|(_, word)| SERVERS.contains(&base_name(word)))
        || check.iter().any(|word| CLIENTS.contains(&base_name(word)))
}

/// Splits arguments, which may be shell scripts, and separates flags from their values.
fn words<'a>(arguments: impl Iterator<Item = &'a String>) -> Vec<&'a str> {
    let words = arguments.flat_map(|text| text.split([' ', '\t', '\n', '=', ';']));
    words.map(|word| word.trim_matches(['"', '\''])).filter(|word| !word.is_empty()).collect()
}

/// Whether the image is the official one of that name, whose defaults are known.
pub(super) fn is_official(container: &ContainerSpec, name: &str) -> bool {
    let image = container.image.trim_start_matches("docker.io/").trim_start_matches("library/");
    image.split([':', '@']).next() == Some(name) && !image.contains('/')
}

fn base_name(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}
