//! Our `x-` keys, each with its label and its description.
//!
//! The schema, the conversion to labels, the hints for misplaced keys and the tables in
//! `docs/reference/compose.md` and `docs/reference/settings.md` follow from [`EXTENSIONS`].

use model::automation::{ALERTS, AUTOSCALE, BACKUP, CANARY, REBALANCE_LABEL, SCHEDULE};
use model::disruption::DISRUPTION_BUDGET;
use model::routing::{CERTIFICATE_LABEL, DRAIN_LABEL, ROUTE_PREFIX, UPSTREAM_PREFIX};
use model::spec::{LOCAL_VOLUMES_LABEL, NODE_TIMEOUT_LABEL, NOT_READY_PEERS_LABEL};

use super::{
    ANY, BOOL, DURATION, Field, KeyHandling, Merge, ValueKind, automation, begins_with, field,
    probes, routes,
};

/// One `x-` key.
#[derive(Debug)]
pub struct Extension {
    pub field: Field,
    /// Where it goes in a file, as messages say it.
    pub place: &'static str,
    /// The label that it becomes, if any. After a final dot follow the keys of its mapping.
    pub label: &'static str,
    pub default: &'static str,
    pub about: &'static str,
}

pub(super) const UNDER_DEPLOY: &str = "under `deploy`";

/// All our keys. Those under `deploy` join its schema by themselves; others are named in their shapes.
pub const EXTENSIONS: &[Extension] = &[
    service_label(
        field("x-routes", &routes::ROUTES).merge(Merge::Later),
        ROUTE_PREFIX,
        "Sends [HTTP requests](../guides/routes.md) to the service. In labels, several routes need names: \
         `swarmctl.route.NAME.KEY`",
    ),
    service_label(
        field("x-upstream", &routes::UPSTREAM),
        UPSTREAM_PREFIX,
        "What routes do [when tasks fail](../guides/routes.md#when-tasks-fail), and [HTTP between \
         services](../guides/service-to-service.md)",
    ),
    service_label(
        field("x-drain", &DURATION).keep_empty(),
        DRAIN_LABEL,
        "How long a planned stop [waits for connections](../guides/routes.md#when-tasks-stop)",
    )
    .by_default("`30s` with routes; `10s` for the last task"),
    service_label(
        field("x-schedule", &automation::SCHEDULE),
        SCHEDULE.prefix(),
        "Runs a job on a [schedule](../guides/schedules.md)",
    ),
    service_label(
        field("x-backup", &automation::BACKUP),
        BACKUP.prefix(),
        "[Backs up](../guides/backups.md) the service's volumes",
    ),
    service_label(
        field("x-autoscale", &automation::AUTOSCALE),
        AUTOSCALE.prefix(),
        "[Scales](../guides/scaling.md#autoscaling) a service with its load. Manual scaling sets \
         `swarmctl.autoscale.min`",
    ),
    service_label(
        field("x-disruption-budget", &automation::DISRUPTION_BUDGET),
        DISRUPTION_BUDGET.prefix(),
        "Planned stops [wait](../concepts/databases.md#disruption-budgets) while too few members would stay \
         available",
    ),
    service_label(
        field("x-canary", &automation::CANARY),
        CANARY.prefix(),
        "Tries a new version on [a share of the requests](../guides/rollouts.md) first",
    ),
    service_label(
        field("x-alerts", &automation::ALERTS),
        ALERTS.prefix(),
        "Changes or silences the checks for [failed requests and crashes](../guides/monitoring.md#health-over-time)",
    ),
    service_label(
        field("x-rebalance", &BOOL).keep_empty(),
        REBALANCE_LABEL,
        "Tasks [move by themselves](../guides/scaling.md#rebalancing) to nodes that have fewer. The \
         cluster has the same label",
    )
    .by_default("`true`"),
    service_label(
        field("x-local-volumes", &ValueKind::OneOf(&["stay", "move", "per-node", "shared"])),
        LOCAL_VOLUMES_LABEL,
        "Whether tasks wait for the node with their [local volumes](../concepts/persistent-data.md), or \
         start empty elsewhere. `per-node`: they use what their node has. `shared`: all nodes \
         have the same bind directories",
    )
    .by_default("`stay`"),
    service_label(
        field("x-node-timeout", &DURATION).keep_empty(),
        NODE_TIMEOUT_LABEL,
        "How long the tasks of a lost node [wait for it](../concepts/overview.md#lost-nodes) before they \
         start elsewhere",
    )
    .by_default("`10s` for tasks with state or identity"),
    service_label(
        field("x-not-ready-peers", &BOOL).keep_empty(),
        NOT_READY_PEERS_LABEL,
        "Tasks find the others of their service, and of their stack's services with this \
         setting, [before these are healthy](../concepts/service-names.md)",
    )
    .by_default("`false`"),
    // Checked by `check::lease`: a mistake must not turn it into an ignored extension.
    row(
        field("x-at-most-one", &ANY)
            .to("TaskTemplate.ContainerSpec.Labels")
            .merge(Merge::Later)
            .keep_empty(),
        UNDER_DEPLOY,
        model::lease::LABEL,
        "[Never runs two tasks](../guides/at-most-one.md) of the service at once",
    ),
    row(
        field("x-probes", &probes::PROBES).to("TaskTemplate.ContainerSpec.Labels"),
        "beside `image`",
        model::probe::LABEL_PREFIX,
        "Sets [readiness and liveness probes](../guides/probes.md)",
    ),
    row(
        field("x-copy", &BOOL).to("ContainerSpec.Secrets").keep_empty(),
        "beside a mount's `target`",
        "",
        "Whether the files of a bind mount are [copied to the nodes](../concepts/project-files.md)",
    ),
    row(
        field("x-exclusive", &BOOL).to("ContainerSpec.Labels").keep_empty(),
        "beside a mount's `target` or in a volume's definition",
        model::exclusive::LABEL_PREFIX,
        "Whether a volume has [a single writer](../concepts/databases.md#exclusive-volumes)",
    ),
    row(
        field("x-certificate", &BOOL).to("Labels"),
        "in a secret's definition",
        CERTIFICATE_LABEL,
        "Makes the secret [a certificate](../guides/tls.md#certificates-of-your-own) for routes",
    ),
];

const fn row(
    field: Field,
    place: &'static str,
    label: &'static str,
    about: &'static str,
) -> Extension {
    Extension { field, place, label, default: "none", about }
}

const fn service_label(field: Field, label: &'static str, about: &'static str) -> Extension {
    row(field.to("Labels"), UNDER_DEPLOY, label, about)
}

impl Extension {
    const fn by_default(self, default: &'static str) -> Extension {
        Extension { default, ..self }
    }
}

/// The keys under `deploy` that become labels of the service.
pub fn service_labels() -> impl Iterator<Item = &'static Extension> {
    EXTENSIONS
        .iter()
        .filter(|it| it.place == UNDER_DEPLOY && it.field.fate == KeyHandling::Carried("Labels"))
}

/// The schema of one key. An unknown key does not compile.
pub(super) const fn extension(key: &str) -> Field {
    let mut at = 0;
    while !equals(EXTENSIONS[at].field.name, key) {
        at += 1;
    }
    EXTENSIONS[at].field
}

/// `own`, followed by the keys under `deploy`. The array has spare room; the number is the length in use.
pub(super) const fn with_deploy_keys<const N: usize>(own: &[Field]) -> ([Field; N], usize) {
    let mut all = [own[0]; N];
    all.split_at_mut(own.len()).0.copy_from_slice(own);
    let (mut at, mut length) = (0, own.len());
    while at < EXTENSIONS.len() {
        if equals(EXTENSIONS[at].place, UNDER_DEPLOY) {
            all[length] = EXTENSIONS[at].field;
            length += 1;
        }
        at += 1;
    }
    (all, length)
}

const fn equals(a: &str, b: &str) -> bool {
    a.len() == b.len() && begins_with(a, b)
}
