//! The settings of a service that have one value: the same flags for `create` and `update`.
//!
//! A flag that is not given changes nothing. Lists of things are in [`super::create`] and
//! [`super::update`], where they are named differently (`--env`, `--env-add`, `--env-rm`).

use clap::Args;
use model::automation::SCHEDULE;
use model::spec::{
    Driver, HealthConfig, Limits, ModeKind, Replicated, ReplicatedJob, Resources, RestartPolicy,
    ServiceMode, ServiceSpec, UpdateConfig,
};

use super::values::{Words, bytes, command, lease, nano_cpus, nanoseconds, ratio};
use crate::client::Client;
use crate::commands::common::label;
use crate::commands::digest;
use crate::commands::login::Logins;
use crate::{UsageError, wait};

/// All of them, and how the service is sent and waited for.
#[derive(Debug, Args)]
pub struct Common {
    #[command(flatten)]
    container: Container,
    #[command(flatten)]
    health: Health,
    #[command(flatten)]
    needs: Needs,
    #[command(flatten)]
    restart: Restart,
    #[command(flatten)]
    schedule: Schedule,
    #[command(flatten)]
    rollout: Rollout,
    /// Send your registry credentials to the nodes
    #[arg(long)]
    with_registry_auth: bool,
    /// Do not query the registry to pin the image to a digest
    #[arg(long)]
    no_resolve_image: bool,
    #[command(flatten)]
    pub wait: wait::WaitArgs,
}

impl Common {
    pub fn apply(&self, spec: &mut ServiceSpec) {
        self.container.apply(spec);
        self.health.apply(spec);
        self.needs.apply(spec);
        self.restart.apply(spec);
        self.schedule.apply(spec);
        self.rollout.apply(spec);
    }

    /// The logins to send with `image`; empty unless requested.
    ///
    /// # Errors
    /// When they cannot be read.
    pub fn logins(&self, image: &str) -> anyhow::Result<Logins> {
        if self.with_registry_auth {
            Logins::of(std::iter::once(image))
        } else {
            Ok(Logins::default())
        }
    }

    /// Pins the image to a digest and the placement to its platforms, unless that is disabled.
    pub async fn pin(
        &self,
        client: &Client,
        spec: &mut ServiceSpec,
        logins: &Logins,
        deployed: Option<&ServiceSpec>,
    ) {
        if !self.no_resolve_image {
            digest::pin_task(client, &mut spec.task_template, logins, deployed).await;
        }
    }
}

/// How the process runs.
#[derive(Debug, Default, Args)]
#[command(next_help_heading = "Container")]
struct Container {
    /// Run as USER or USER:GROUP
    #[arg(short, long, value_name = "USER[:GROUP]")]
    user: Option<String>,
    /// Working directory inside the container
    #[arg(short, long, value_name = "PATH")]
    workdir: Option<String>,
    /// Host name of the containers
    #[arg(long, value_name = "NAME")]
    hostname: Option<String>,
    /// Override the image's entrypoint
    #[arg(long, value_name = "COMMAND", value_parser = command)]
    entrypoint: Option<Words>,
    /// Run an init process that forwards signals and reaps processes
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    init: Option<bool>,
    /// Mount the container's root file system read-only
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    read_only: Option<bool>,
    /// Allocate a pseudo-TTY
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    tty: Option<bool>,
    /// Signal to stop the container
    #[arg(long, value_name = "SIGNAL")]
    stop_signal: Option<String>,
    /// Time to wait before killing a stopping container
    #[arg(long, value_name = "SPAN", value_parser = nanoseconds)]
    stop_grace_period: Option<i64>,
    /// Never run two tasks at once, by stopping a task that cannot renew its lease with the
    /// managers: true (30s), false, or a lease from 10s to 1h
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "LEASE", value_parser = lease)]
    at_most_one: Option<String>,
    /// Adjust the container's OOM score (-1000 to 1000)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(-1000..=1000), allow_hyphen_values = true)]
    oom_score_adj: Option<i64>,
    /// Container isolation mode (Linux supports only `default`)
    #[arg(long, hide = true)]
    isolation: Option<String>,
    /// Logging driver
    #[arg(long, value_name = "DRIVER")]
    log_driver: Option<String>,
    /// Set a logging driver option
    #[arg(long, value_name = "KEY=VALUE", value_parser = label)]
    log_opt: Vec<(String, String)>,
}

impl Container {
    pub fn apply(&self, spec: &mut ServiceSpec) {
        let container = spec.task_template.container_spec.get_or_insert_default();
        set(&mut container.user, &self.user);
        set(&mut container.dir, &self.workdir);
        set(&mut container.hostname, &self.hostname);
        set(&mut container.command, &self.entrypoint.as_ref().map(|e| e.0.clone()));
        set(&mut container.read_only, &self.read_only);
        set(&mut container.tty, &self.tty);
        set(&mut container.stop_signal, &self.stop_signal);
        set(&mut container.oom_score_adj, &self.oom_score_adj);
        set(&mut container.isolation, &self.isolation);
        if let Some(value) = &self.at_most_one {
            if value == "false" {
                container.labels.remove(model::lease::LABEL);
            } else {
                container.labels.insert(model::lease::LABEL.to_owned(), value.clone());
            }
        }
        container.init = self.init.or(container.init);
        container.stop_grace_period = self.stop_grace_period.or(container.stop_grace_period);
        if let Some(driver) = &self.log_driver {
            let name = driver.clone();
            spec.task_template.log_driver = Some(Driver { name, options: Default::default() });
        }
        if !self.log_opt.is_empty() {
            let driver = spec.task_template.log_driver.get_or_insert_default();
            driver.options.extend(self.log_opt.iter().cloned());
        }
    }
}

/// When it counts as healthy.
#[derive(Debug, Default, PartialEq, Args)]
#[command(next_help_heading = "Health check")]
struct Health {
    /// Command to run to check health
    #[arg(long, value_name = "COMMAND")]
    health_cmd: Option<String>,
    /// Time between health checks
    #[arg(long, value_name = "SPAN", value_parser = nanoseconds)]
    health_interval: Option<i64>,
    /// Maximum time for one health check
    #[arg(long, value_name = "SPAN", value_parser = nanoseconds)]
    health_timeout: Option<i64>,
    /// Consecutive failures needed to report unhealthy
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(0..))]
    health_retries: Option<i64>,
    /// Startup time during which failed checks do not count
    #[arg(long, value_name = "SPAN", value_parser = nanoseconds)]
    health_start_period: Option<i64>,
    /// Time between health checks during the start period
    #[arg(long, value_name = "SPAN", value_parser = nanoseconds)]
    health_start_interval: Option<i64>,
    /// Disable the health check, including the image's
    #[arg(long, conflicts_with_all = ["health_cmd", "health_interval", "health_timeout", "health_retries", "health_start_period", "health_start_interval"])]
    no_healthcheck: bool,
}

impl Health {
    pub fn apply(&self, spec: &mut ServiceSpec) {
        let container = spec.task_template.container_spec.get_or_insert_default();
        if self.no_healthcheck {
            let test = vec!["NONE".to_owned()];
            container.healthcheck = Some(HealthConfig { test, ..HealthConfig::default() });
            return;
        }
        if *self == Health::default() {
            return;
        }
        let check = container.healthcheck.get_or_insert_default();
        if let Some(command) = &self.health_cmd {
            check.test = match command.as_str() {
                "" => Vec::new(),
                command => vec!["CMD-SHELL".to_owned(), command.to_owned()],
            };
        } else if check.test.first().is_some_and(|word| word == "NONE") {
            check.test.clear();
        }
        set(&mut check.interval, &self.health_interval);
        set(&mut check.timeout, &self.health_timeout);
        set(&mut check.retries, &self.health_retries);
        set(&mut check.start_period, &self.health_start_period);
        set(&mut check.start_interval, &self.health_start_interval);
    }
}

/// What it may use and what is set aside for it.
#[derive(Debug, Default, Args)]
#[command(next_help_heading = "Resources and placement")]
struct Needs {
    /// CPU limit per task, such as 0.5
    #[arg(long, value_name = "CPUS", value_parser = nano_cpus)]
    limit_cpu: Option<i64>,
    /// Memory limit per task, such as 64M
    #[arg(long, value_name = "BYTES", value_parser = bytes)]
    limit_memory: Option<i64>,
    /// Maximum number of processes per task; 0 means no limit
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(0..))]
    limit_pids: Option<i64>,
    /// CPUs to reserve per task
    #[arg(long, value_name = "CPUS", value_parser = nano_cpus)]
    reserve_cpu: Option<i64>,
    /// Memory to reserve per task
    #[arg(long, value_name = "BYTES", value_parser = bytes)]
    reserve_memory: Option<i64>,
    /// Maximum number of tasks per node; 0 means no limit
    #[arg(long, value_name = "N")]
    replicas_max_per_node: Option<u64>,
}

impl Needs {
    pub fn apply(&self, spec: &mut ServiceSpec) {
        let template = &mut spec.task_template;
        if self.limit_cpu.is_some() || self.limit_memory.is_some() || self.limit_pids.is_some() {
            let resources = template.resources.get_or_insert_default();
            let limits = resources.limits.get_or_insert_with(Limits::default);
            set(&mut limits.nano_cpus, &self.limit_cpu);
            set(&mut limits.memory_bytes, &self.limit_memory);
            set(&mut limits.pids, &self.limit_pids);
        }
        if self.reserve_cpu.is_some() || self.reserve_memory.is_some() {
            let resources = template.resources.get_or_insert_default();
            let reserved = resources.reservations.get_or_insert_with(Resources::default);
            set(&mut reserved.nano_cpus, &self.reserve_cpu);
            set(&mut reserved.memory_bytes, &self.reserve_memory);
        }
        if let Some(max) = self.replicas_max_per_node {
            template.placement.get_or_insert_default().max_replicas = max;
        }
    }
}

/// When an ended task is replaced.
#[derive(Debug, Default, PartialEq, Args)]
#[command(next_help_heading = "Restart")]
struct Restart {
    /// When to restart a task [default: any]
    #[arg(long, value_name = "WHEN", value_parser = ["none", "on-failure", "any"])]
    restart_condition: Option<String>,
    /// Minimum delay between restarts [default: none at first, then a growing back-off]
    #[arg(long, value_name = "SPAN", value_parser = nanoseconds)]
    restart_delay: Option<i64>,
    /// Maximum number of restarts; 0 means no limit
    #[arg(long, value_name = "N")]
    restart_max_attempts: Option<u64>,
    /// Time window for counting restarts
    #[arg(long, value_name = "SPAN", value_parser = nanoseconds)]
    restart_window: Option<i64>,
}

impl Restart {
    pub fn apply(&self, spec: &mut ServiceSpec) {
        if *self == Restart::default() {
            return;
        }
        let policy = spec.task_template.restart_policy.get_or_insert_with(RestartPolicy::default);
        set(&mut policy.condition, &self.restart_condition);
        policy.delay = self.restart_delay.or(policy.delay);
        policy.max_attempts = self.restart_max_attempts.or(policy.max_attempts);
        policy.window = self.restart_window.or(policy.window);
    }
}

/// When a job runs, and for how long. The managers check the values.
#[derive(Debug, Default, Args)]
#[command(next_help_heading = "Schedule")]
struct Schedule {
    /// Run the job at the times of a cron expression, such as "30 2 * * *"
    #[arg(long, value_name = "CRON")]
    schedule: Option<String>,
    /// Stop a scheduled run that takes longer, and report it; 0s means no limit
    #[arg(long, value_name = "SPAN")]
    schedule_timeout: Option<String>,
}

impl Schedule {
    pub fn apply(&self, spec: &mut ServiceSpec) {
        for (key, value) in [("cron", &self.schedule), ("timeout", &self.schedule_timeout)] {
            spec.labels.extend(value.clone().map(|value| (SCHEDULE.label(key), value)));
        }
    }
}

/// How changes are carried out, and taken back.
#[derive(Debug, Default, Args)]
#[command(next_help_heading = "Update and rollback")]
struct Rollout {
    /// Number of tasks to update at once; 0 means all [default: 1]
    #[arg(long, value_name = "N")]
    update_parallelism: Option<u64>,
    /// Delay between batches of an update
    #[arg(long, value_name = "SPAN", value_parser = nanoseconds)]
    update_delay: Option<i64>,
    /// How long a new task is watched for failure [default: 5s]
    #[arg(long, value_name = "SPAN", value_parser = nanoseconds)]
    update_monitor: Option<i64>,
    /// Whether the old task stops first or the new one starts first [default: stop-first]
    #[arg(long, value_name = "ORDER", value_parser = ["stop-first", "start-first"])]
    update_order: Option<String>,
    /// What to do when a new task fails [default: pause]
    #[arg(long, value_name = "ACTION", value_parser = ["pause", "continue", "rollback"])]
    update_failure_action: Option<String>,
    /// Failure rate to tolerate during an update, 0 to 1
    #[arg(long, value_name = "SHARE", value_parser = ratio)]
    update_max_failure_ratio: Option<f64>,
    /// Number of tasks to roll back at once; 0 means all
    #[arg(long, value_name = "N")]
    rollback_parallelism: Option<u64>,
    /// Delay between batches of a rollback
    #[arg(long, value_name = "SPAN", value_parser = nanoseconds)]
    rollback_delay: Option<i64>,
    /// How long a rolled-back task is watched for failure
    #[arg(long, value_name = "SPAN", value_parser = nanoseconds)]
    rollback_monitor: Option<i64>,
    /// Order of stop and start in a rollback
    #[arg(long, value_name = "ORDER", value_parser = ["stop-first", "start-first"])]
    rollback_order: Option<String>,
    /// What to do when a task fails while rolling back [default: pause]
    #[arg(long, value_name = "ACTION", value_parser = ["pause", "continue"])]
    rollback_failure_action: Option<String>,
    /// Failure rate to tolerate during a rollback, 0 to 1
    #[arg(long, value_name = "SHARE", value_parser = ratio)]
    rollback_max_failure_ratio: Option<f64>,
}

/// One of the two groups of flags above.
#[derive(Debug, Default, PartialEq)]
struct Change<'a> {
    parallelism: Option<u64>,
    delay: Option<i64>,
    monitor: Option<i64>,
    order: Option<&'a String>,
    failure_action: Option<&'a String>,
    max_failure_ratio: Option<f64>,
}

impl Rollout {
    pub fn apply(&self, spec: &mut ServiceSpec) {
        let update = Change {
            parallelism: self.update_parallelism,
            delay: self.update_delay,
            monitor: self.update_monitor,
            order: self.update_order.as_ref(),
            failure_action: self.update_failure_action.as_ref(),
            max_failure_ratio: self.update_max_failure_ratio,
        };
        update.apply(&mut spec.update_config);
        let rollback = Change {
            parallelism: self.rollback_parallelism,
            delay: self.rollback_delay,
            monitor: self.rollback_monitor,
            order: self.rollback_order.as_ref(),
            failure_action: self.rollback_failure_action.as_ref(),
            max_failure_ratio: self.rollback_max_failure_ratio,
        };
        rollback.apply(&mut spec.rollback_config);
    }
}

impl Change<'_> {
    fn apply(&self, config: &mut Option<UpdateConfig>) {
        if *self == Change::default() {
            return;
        }
        let config = config.get_or_insert_with(UpdateConfig::absent);
        set(&mut config.parallelism, &self.parallelism);
        set(&mut config.delay, &self.delay);
        set(&mut config.monitor, &self.monitor);
        set(&mut config.max_failure_ratio, &self.max_failure_ratio);
        set(&mut config.order, &self.order.cloned());
        set(&mut config.failure_action, &self.failure_action.cloned());
    }
}

/// How many tasks.
#[derive(Debug, Default, Args)]
pub struct Number {
    /// Number of tasks, or of completions for a job
    #[arg(long, value_name = "N")]
    replicas: Option<u64>,
    /// Number of job tasks to run at once [default: same as --replicas]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    max_concurrent: Option<u64>,
}

impl Number {
    /// Sets the counts of the spec's mode.
    ///
    /// # Errors
    /// When a count does not apply to the mode.
    pub fn apply(&self, spec: &mut ServiceSpec) -> anyhow::Result<()> {
        let kind = spec.mode.kind();
        anyhow::ensure!(
            self.max_concurrent.is_none() || matches!(kind, ModeKind::ReplicatedJob { .. }),
            UsageError("--max-concurrent is for --mode replicated-job".to_owned())
        );
        match kind {
            ModeKind::Replicated { .. } => {
                if let Some(replicas) = self.replicas {
                    spec.mode.replicated = Some(Replicated { replicas: Some(replicas) });
                }
            }
            ModeKind::ReplicatedJob { .. } => {
                let job = spec.mode.replicated_job.get_or_insert_with(ReplicatedJob::default);
                job.total_completions = self.replicas.or(job.total_completions);
                job.max_concurrent =
                    self.max_concurrent.or(job.max_concurrent).or(job.total_completions);
            }
            ModeKind::Global | ModeKind::GlobalJob if self.replicas.is_some() => {
                let name = if spec.name.is_empty() { "a global service" } else { &spec.name };
                let text = format!("{name} runs on every node and has no number of replicas");
                anyhow::bail!(UsageError(text));
            }
            ModeKind::Global | ModeKind::GlobalJob => {}
        }
        Ok(())
    }
}

/// What `--mode` takes.
#[derive(Clone, Copy, Debug, Default, clap::ValueEnum)]
pub enum Mode {
    /// A fixed number of tasks
    #[default]
    Replicated,
    /// One task on every node
    Global,
    /// A fixed number of tasks that run to completion
    ReplicatedJob,
    /// A task on every node that runs to completion
    GlobalJob,
}

impl Mode {
    pub fn spec(self) -> ServiceMode {
        let mut mode = ServiceMode::default();
        match self {
            Mode::Replicated => return ServiceMode::replicated(1),
            Mode::Global => mode.global = Some(Default::default()),
            Mode::ReplicatedJob => mode.replicated_job = Some(Default::default()),
            Mode::GlobalJob => mode.global_job = Some(Default::default()),
        }
        mode
    }
}

/// Sets the field if the flag was given.
pub fn set<T: Clone>(field: &mut T, given: &Option<T>) {
    if let Some(given) = given {
        field.clone_from(given);
    }
}
