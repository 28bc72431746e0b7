//! The services that a seed can choose, and their Compose files.

use std::fmt;

use anyhow::{Context as _, Result, bail};
use serde_json::{Value, json};

use crate::protocols::Protocol;

pub const APP_SOURCE: &str = include_str!("app.py");

/// An enum whose variants are words of a script.
macro_rules! words {
    ($name:ident { $($(#[$doc:meta])* $variant:ident = $word:literal),+ $(,)? }) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name { $($(#[$doc])* $variant),+ }

        impl $name {
            pub fn word(self) -> &'static str {
                match self { $(Self::$variant => $word),+ }
            }

            fn parse(word: &str) -> Result<Self> {
                let known = [$(Self::$variant),+].into_iter().find(|it| it.word() == word);
                known.with_context(|| format!("{word:?} is none of {:?}", [$($word),+]))
            }
        }
    };
}

words!(App {
    Postgres = "postgres",
    Redis = "redis",
    Sqlite = "sqlite",
    /// With a worker that shares its SQLite file.
    Web = "web",
    /// Two replicas without data.
    Site = "site",
});

words!(Storage {
    None = "none",
    Volume = "volume",
    Directory = "directory",
    /// The image's `VOLUME`, while a named volume is mounted elsewhere.
    Image = "image",
});

words!(Backup { None = "none", Stop = "stop", Dump = "dump" });

#[derive(Clone, Debug, PartialEq)]
pub struct Service {
    pub stack: String,
    pub app: App,
    pub storage: Storage,
    pub backup: Backup,
}

impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { stack, app, storage, backup } = self;
        write!(f, "{stack} {} {} {}", app.word(), storage.word(), backup.word())
    }
}

impl Service {
    pub fn parse(text: &str) -> Result<Self> {
        let [stack, app, storage, backup] = text.split_whitespace().collect::<Vec<_>>()[..] else {
            bail!("a service is STACK APP STORAGE BACKUP, not {text:?}")
        };
        let (app, storage) = (App::parse(app)?, Storage::parse(storage)?);
        Ok(Self { stack: stack.to_owned(), app, storage, backup: Backup::parse(backup)? })
    }

    /// Also the name of its volume.
    pub fn name(&self) -> String {
        format!("{}_{}", self.stack, self.app.word())
    }

    pub fn has_data(&self) -> bool {
        self.storage != Storage::None
    }

    /// Whether this word of a command means the service, its only slot, or its volume.
    pub fn is_named_by(&self, word: &str) -> bool {
        word.trim_end_matches(".1") == self.name()
            || word.ends_with(&format!("/{}/{}", self.stack, self.app.word()))
    }

    pub fn protocol(&self) -> Protocol {
        match self.app {
            App::Postgres => Protocol::Postgres,
            App::Redis => Protocol::Redis,
            App::Sqlite | App::Web | App::Site => Protocol::App(self.domain()),
        }
    }

    fn domain(&self) -> String {
        format!("{}.{}.test", self.app.word(), self.stack)
    }

    /// Where its container listens.
    pub fn target_port(&self) -> u16 {
        match self.app {
            App::Postgres => 5432,
            App::Redis => 6379,
            App::Sqlite | App::Web | App::Site => 8000,
        }
    }

    /// Where visitors arrive, if it is the service with this index.
    pub fn published_port(&self, index: usize) -> usize {
        if matches!(self.protocol(), Protocol::App(_)) { 80 } else { 15_000 + index }
    }

    pub fn image(&self) -> &'static str {
        match self.app {
            App::Postgres => "swarm-demo/postgres:1",
            App::Redis => "swarm-demo/redis:1",
            App::Sqlite | App::Web | App::Site => "swarm-demo/python:1",
        }
    }

    /// The variable with what follows the image's tag in the file: its digest, or nothing.
    pub fn digest_variable(&self) -> String {
        let name = self.image().trim_start_matches("swarm-demo/").trim_end_matches(":1");
        format!("{}_DIGEST", name.to_uppercase())
    }

    fn pinned_image(&self) -> String {
        format!("{}${{{}:-}}", self.image(), self.digest_variable())
    }

    pub fn command(&self) -> &'static str {
        match self.app {
            App::Postgres => "postgres",
            App::Redis => "redis-server --appendonly yes --appendfsync always --protected-mode no",
            App::Sqlite | App::Web => "python3 /app.py web",
            App::Site => "python3 /app.py site",
        }
    }

    pub fn data_directory(&self) -> &'static str {
        if self.app == App::Postgres { "/var/lib/postgresql/data" } else { "/data" }
    }

    fn mount_point(&self) -> &'static str {
        match (self.app, self.storage) {
            (App::Postgres, Storage::Image) => "/var/lib/postgresql",
            (_, Storage::Image) => "/etc/redis",
            _ => self.data_directory(),
        }
    }

    /// Enough for the small databases of a run. Users get those of `docs/guides/backup-recipes.md`.
    fn dump_and_restore(&self) -> [&'static str; 2] {
        match self.app {
            App::Postgres => [
                "pg_basebackup -U postgres -D - -Ft -X fetch -c fast",
                r#"mkdir -p "$$PGDATA" && tar -x -C "$$PGDATA""#,
            ],
            App::Redis => [
                "redis-cli --rdb /tmp/dump >&2 && cat /tmp/dump && rm /tmp/dump",
                "cat >/data/appendonly.aof && chown redis /data/appendonly.aof",
            ],
            App::Sqlite | App::Web | App::Site => [
                "sqlite3 -readonly /data/app.db '.timeout 10000' 'BEGIN; PRAGMA schema_version' \
                 '.backup /tmp/dump' >/dev/null\ncat /tmp/dump && rm /tmp/dump",
                "cat >/data/app.db",
            ],
        }
    }

    fn definition(&self, index: usize) -> Value {
        let mut mounts = match self.storage {
            Storage::None => vec![],
            Storage::Directory => vec![format!("./{}:{}", self.app.word(), self.mount_point())],
            Storage::Volume | Storage::Image => {
                vec![format!("{}:{}", self.app.word(), self.mount_point())]
            }
        };
        let mut service =
            json!({"image": self.pinned_image(), "command": self.command(), "deploy": {}});
        if matches!(self.protocol(), Protocol::App(_)) {
            mounts.push("./app.py:/app.py:ro".into());
            service["init"] = json!(true);
            service["deploy"]["x-routes"] = json!([{"host": self.domain(), "port": 8000}]);
        } else {
            let ports = format!("{}:{}", self.published_port(index), self.target_port());
            service["ports"] = json!([ports]);
        }
        service["volumes"] = json!(mounts);
        match self.app {
            App::Postgres => service["environment"] = json!(["POSTGRES_HOST_AUTH_METHOD=trust"]),
            App::Site => {
                service["image"] = json!(format!("${{IMAGE:-{}}}", self.pinned_image()));
                service["environment"] =
                    json!(["VERSION=${VERSION:-0}", "BEHAVIOUR=${BEHAVIOUR:-}"]);
                service["deploy"]["replicas"] = json!(2);
            }
            App::Redis | App::Sqlite | App::Web => {}
        }
        if self.backup != Backup::None {
            let backup = &mut service["deploy"]["x-backup"];
            *backup = json!({"repository": "offsite", "schedule": "@every 87600h", "mode": self.backup.word()});
            if self.backup == Backup::Dump {
                let [dump, restore] = self.dump_and_restore();
                backup["dump"] = json!(dump);
                backup["restore"] = json!(restore);
            }
        }
        service
    }
}

/// In JSON, which is YAML too.
pub fn compose_file(stack: &str, services: &[Service]) -> String {
    let mut file = json!({"services": {}, "volumes": {}});
    for (index, service) in services.iter().enumerate().filter(|(_, it)| it.stack == stack) {
        let definition = service.definition(index);
        if service.app == App::Web {
            file["services"]["worker"] = json!({
                "image": service.pinned_image(), "command": "python3 /app.py worker", "init": true,
                "volumes": definition["volumes"],
            });
        }
        if matches!(service.storage, Storage::Volume | Storage::Image) {
            file["volumes"][service.app.word()] = json!({});
        }
        file["services"][service.app.word()] = definition;
    }
    format!("{file:#}\n")
}
