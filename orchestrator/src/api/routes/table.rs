//! Every operation of the API. A new route is one entry here, and one in `rules`.

use model::api;
use model::built_image::{ImageLayers, PresentLayers, ReceivedImage};
use model::spec::{ClusterSpec, ConfigSpec, NetworkSpec, NodeSpec, SecretSpec, ServiceSpec};
use serde_json::{Map, Value};

use super::openapi;
use super::operation::{Operation, Parameter, delete, flag, get, number, one_of, post, text};
use crate::api::{
    access_log, backup, compose_files, diagnosis, events, files, history, impact, logs, networks,
    node_storage, nodes, notifications, one_off, operations, port_forward, rebalance, repositories,
    rollouts, services, shell, stacks, swarm, tasks, upgrade, usage, volume_operations, volumes,
    watch,
};

const LIST: &[Parameter] = &[text("filters"), number("limit", 1), text("continue")];
const LOGS: &[Parameter] = &[
    flag("stdout"),
    flag("stderr"),
    flag("follow"),
    flag("timestamps"),
    flag("details"),
    text("since"),
    text("tail"),
];
/// The version of the object that the client has read.
const VERSION: Parameter = number("version", 0).required();

const FRAMES: &[&str] =
    &["application/vnd.docker.multiplexed-stream", "application/vnd.docker.raw-stream"];
/// The response of a node's engine, passed on unchanged.
const FROM_ENGINE: &[&str] = &["application/json"];

pub(super) fn operations() -> Vec<Operation> {
    [
        services(),
        tasks_and_nodes(),
        networks_and_files(),
        stacks(),
        cluster(),
        observation(),
        data(),
        super::access_table::operations(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

fn services() -> Vec<Operation> {
    vec![
        get("/services", services::list, "List services")
            .query(&[
                text("filters"),
                flag("status"),
                flag("insertDefaults"),
                number("limit", 1),
                text("continue"),
            ])
            .returns::<Vec<api::Service>>(),
        post("/services/create", services::create, "Create a service")
            .takes::<ServiceSpec>()
            .status(201)
            .returns::<api::Created>(),
        get("/services/{id}", services::inspect, "Inspect a service")
            .query(&[flag("insertDefaults")])
            .returns::<api::Service>(),
        delete("/services/{id}", services::remove, "Remove a service"),
        post("/services/{id}/update", services::update, "Update a service, or roll it back")
            .query(&[
                VERSION,
                one_of("rollback", &["previous"]),
                one_of("registryAuthFrom", &["spec", "previous-spec"]),
                one_of("hostIPFrom", &["spec"]),
            ])
            .takes::<ServiceSpec>()
            .returns::<api::ServiceUpdated>(),
        post("/services/{id}/run", one_off::create, "Create the job for a one-off command")
            .takes::<api::OneOffRequest>()
            .status(201)
            .returns::<api::Created>(),
        post("/services/{id}/run/start", one_off::start, "Start a one-off command's container"),
        post("/services/{id}/run/renew", one_off::renew, "Keep a one-off command for a minute"),
        get("/services/{id}/logs", logs::of_service, "The log of every task of a service")
            .query(LOGS)
            .streams(FRAMES),
        get(
            "/services/{id}/progress",
            diagnosis::progress,
            "How far a service is from what was asked",
        )
        .query(&[number("revision", 0)])
        .returns::<api::Progress>(),
        get("/services/{id}/diff", diagnosis::diff, "What the last update changed")
            .returns::<Vec<api::FieldDiff>>(),
        post(
            "/services/{id}/rollout/pause",
            rollouts::pause,
            "Hold an update, a rollback or a trial",
        ),
        post("/services/{id}/rollout/resume", rollouts::resume, "Continue after a pause"),
        post(
            "/services/{id}/rollout/promote",
            rollouts::promote,
            "End a trial in favour of the new version",
        ),
        post(
            "/services/{id}/rollout/abort",
            rollouts::abort,
            "End an update or a trial, and go back",
        ),
    ]
}

fn tasks_and_nodes() -> Vec<Operation> {
    vec![
        get("/tasks", tasks::list, "List tasks").query(LIST).returns::<Vec<api::Task>>(),
        get("/tasks/{id}", tasks::inspect, "Inspect a task").returns::<api::Task>(),
        get("/tasks/{id}/logs", logs::of_task, "The log of a task").query(LOGS).streams(FRAMES),
        get("/tasks/{id}/shell", shell::open, "Open a terminal in a task (WebSocket)")
            .query(&[number("cols", 1), number("rows", 1), text("command")])
            .status(101),
        post(
            "/tasks/{id}/port-forward",
            port_forward::connect,
            "Connect to a TCP port of a task (Upgrade: tcp)",
        )
        .query(&[number("port", 1).required()])
        .status(101),
        get("/nodes", nodes::list, "List nodes").query(LIST).returns::<Vec<api::Node>>(),
        get("/nodes/{id}", nodes::inspect, "Inspect a node").returns::<api::Node>(),
        delete("/nodes/{id}", nodes::remove, "Remove a node").query(&[flag("force")]),
        post("/nodes/{id}/update", nodes::update, "Update a node: role, availability, labels")
            .query(&[VERSION])
            .takes::<NodeSpec>(),
        post(
            "/nodes/{id}/images/load",
            node_storage::load_image,
            "Load an image archive (tar) into a node's engine",
        )
        .query(&[flag("quiet")])
        .streams(FROM_ENGINE),
        get(
            "/nodes/{id}/images/{name}/json",
            node_storage::inspect_image,
            "Inspect an image of a node's engine",
        )
        .streams(FROM_ENGINE),
        post(
            "/nodes/{id}/images/offer",
            node_storage::offer_image,
            "Ask which layers of a built image a node has",
        )
        .takes::<ImageLayers>()
        .returns::<PresentLayers>(),
        post(
            "/nodes/{id}/images/import",
            node_storage::import_image,
            "Send a node the other layers of a built image (tar.gz)",
        )
        .query(&[text("image").required()])
        .returns::<ReceivedImage>(),
        post(
            "/nodes/{id}/images/copy",
            node_storage::copy_image,
            "Copy a built image from another node",
        )
        .query(&[text("image").required(), text("from").required()])
        .returns::<ReceivedImage>(),
        get("/nodes/{id}/volumes", node_storage::volumes, "List the volumes of a node's engine")
            .streams(FROM_ENGINE),
        get("/cluster-volumes", volumes::list, "List the local volumes of all nodes")
            .query(&[text("name"), text("node"), text("filters"), flag("size")])
            .returns::<api::ClusterVolumes>(),
        delete("/cluster-volumes", volumes::remove, "Delete a node's copy of a volume")
            .query(&[text("name").required(), text("node").required(), flag("force")])
            .status(204),
        post(
            "/cluster-volumes/claim",
            volumes::claim,
            "Name the nodes with the data of a service's slots",
        )
        .query(&[text("service").required()])
        .takes::<api::VolumeClaims>()
        .status(204),
        post("/cluster-volumes/forget", volumes::forget, "Give up a node's copy of a volume")
            .query(&[text("name").required(), text("node")])
            .returns::<api::VolumeCopy>(),
    ]
}

fn networks_and_files() -> Vec<Operation> {
    vec![
        get("/networks", networks::list, "List the cluster's networks")
            .query(LIST)
            .returns::<Vec<api::Network>>(),
        post("/networks/create", networks::create, "Create a network")
            .takes::<NetworkSpec>()
            .status(201)
            .returns::<api::NetworkCreated>(),
        get("/networks/{id}", networks::inspect, "Inspect a network")
            .query(&[one_of("scope", &["swarm", "local", "global"]), flag("verbose")])
            .returns::<api::Network>(),
        delete("/networks/{id}", networks::remove, "Remove a network").status(204),
        get("/secrets", files::list::<api::Secret>, "List secrets")
            .query(LIST)
            .returns::<Vec<api::Secret>>(),
        post("/secrets/create", files::create::<api::Secret>, "Create a secret")
            .takes::<SecretSpec>()
            .status(201)
            .returns::<api::Created>(),
        get("/secrets/{id}", files::inspect::<api::Secret>, "Inspect a secret")
            .returns::<api::Secret>(),
        delete("/secrets/{id}", files::remove::<api::Secret>, "Remove a secret").status(204),
        post("/secrets/{id}/update", files::update::<api::Secret>, "Update a secret's labels")
            .query(&[VERSION])
            .takes::<SecretSpec>(),
        get("/configs", files::list::<api::Config>, "List configs")
            .query(LIST)
            .returns::<Vec<api::Config>>(),
        post("/configs/create", files::create::<api::Config>, "Create a config")
            .takes::<ConfigSpec>()
            .status(201)
            .returns::<api::Created>(),
        get("/configs/{id}", files::inspect::<api::Config>, "Inspect a config")
            .returns::<api::Config>(),
        delete("/configs/{id}", files::remove::<api::Config>, "Remove a config").status(204),
        post("/configs/{id}/update", files::update::<api::Config>, "Update a config's labels")
            .query(&[VERSION])
            .takes::<ConfigSpec>(),
    ]
}

fn stacks() -> Vec<Operation> {
    vec![
        post("/compose", compose_files::convert, "Convert Compose files to a stack request")
            .takes::<api::ComposeProject>()
            .returns::<api::ComposeReply>(),
        get("/stacks", stacks::list, "List stacks").returns::<Vec<api::StackSummary>>(),
        post("/stacks/{name}", stacks::deploy, "Deploy a stack, whole or not at all")
            .query(&[
                flag("dryRun"),
                text("prune"),
                one_of("changedFiles", &["version", "refuse"]),
                flag("acceptDataLoss"),
            ])
            .takes::<api::StackRequest>()
            .returns::<api::StackReply>(),
        delete("/stacks/{name}", stacks::remove, "Remove a stack")
            .query(&[flag("dryRun")])
            .returns::<api::StackReply>(),
        get("/stacks/{name}/services", stacks::services, "List a stack's services")
            .returns::<Vec<api::Service>>(),
        get("/stacks/{name}/revisions", stacks::history, "What was deployed under a stack's name")
            .returns::<Vec<api::StackRevisionSummary>>(),
        get("/stacks/{name}/revisions/{number}", stacks::revision, "What one deployment asked for")
            .returns::<api::StackRevisionBody>(),
        get("/stacks/{name}/diff", stacks::diff, "Compare two revisions")
            .query(&[number("from", 0).required(), number("to", 0).required()])
            .returns::<Vec<api::ObjectDiff>>(),
        get("/stacks/{name}/logs", logs::of_stack, "The log of every task of a stack")
            .query(LOGS)
            .streams(FRAMES),
        post("/stacks/{name}/rollback", stacks::rollback, "Deploy a revision once more")
            .query(&[number("to", 0), flag("dryRun")])
            .returns::<api::StackReply>(),
    ]
}

fn cluster() -> Vec<Operation> {
    vec![
        get("/swarm", swarm::inspect, "Inspect the cluster").returns::<api::Swarm>(),
        post("/swarm/update", swarm::update, "Update the cluster's settings")
            .query(&[
                VERSION,
                flag("rotateWorkerToken"),
                flag("rotateManagerToken"),
                flag("rotateManagerUnlockKey"),
            ])
            .takes::<ClusterSpec>(),
        get("/swarm/unlockkey", swarm::unlock_key, "The key that unlocks managers")
            .returns::<api::UnlockKey>(),
        post("/swarm/unlock", swarm::unlock, "Unlock a manager").takes::<api::UnlockKey>(),
        post("/swarm/init", swarm::already_part, "Start a cluster with this host")
            .takes::<api::InitRequest>()
            .returns::<String>(),
        post("/swarm/join", swarm::already_part, "Enter a cluster with this host")
            .takes::<api::JoinBody>(),
        get("/_swarm/info", swarm::info, "The Swarm part of /info").returns::<api::SwarmInfo>(),
        get(
            "/ingress/logs",
            access_log::list,
            "The access log: its tail, or the page after a cursor",
        )
        .query(&[
            number("tail", 0),
            text("cursor"),
            text("since"),
            text("until"),
            text("service"),
            text("host"),
            text("path"),
            text("client"),
            text("requestId"),
            text("status"),
            text("node"),
        ])
        .returns::<api::AccessLogPage>(),
        post("/ingress/retry", diagnosis::retry_orders, "Repeat failed orders of certificates now")
            .returns::<api::RetriedOrders>(),
        get("/ingress", diagnosis::ingress, "HTTP routes and their certificates")
            .returns::<api::IngressStatus>(),
        post("/rebalance", rebalance::run, "Spread tasks over the nodes again")
            .query(&[text("services"), flag("dryRun"), flag("acceptDataLoss")])
            .returns::<api::RebalanceReply>(),
        get("/backup", backup::take, "Everything that clients have written")
            .returns::<api::Backup>(),
        get("/backup/replaced/{id}", backup::replaced, "The state that a manager gave up")
            .returns::<api::Backup>(),
        get("/swarm/upgrade", upgrade::show, "The feature level, versions and managers' digests")
            .returns::<api::UpgradeStatus>(),
        post("/swarm/finalize", upgrade::finalize, "Raise the feature level")
            .returns::<api::UpgradeStatus>(),
        post("/nodes/{id}/resync", upgrade::resync, "Give a manager the leader's state")
            .returns::<api::ManagerState>(),
        post("/backup", backup::restore, "Restore a backup")
            .query(&[flag("replace"), flag("jobs"), flag("dryRun")])
            .takes::<api::Backup>()
            .returns::<api::RestoreReply>(),
        get("/openapi.json", openapi::show, "This document").returns::<Map<String, Value>>(),
    ]
}

fn observation() -> Vec<Operation> {
    vec![
        get("/events", events::list, "What happens, as it happens")
            .query(&[text("filters"), text("since"), text("until")])
            .lines::<api::Event>("application/json"),
        get("/watch", watch::list, "Objects as they change, resumable")
            .query(&[text("since"), text("kinds"), one_of("view", &["whole", "brief"])])
            .lines::<api::WatchLine>("application/x-ndjson"),
        get("/explain/{kind}/{id}", diagnosis::explain, "What the planner thinks, and why not")
            .returns::<api::Explanation>(),
        post("/explain/impact", impact::of_changes, "What changes would cost; none is made")
            .takes::<api::ImpactRequest>()
            .returns::<api::ImpactReply>(),
        get("/nodes/{id}/impact", impact::of_drain, "What a drain waits for and has left down")
            .returns::<Vec<api::Impact>>(),
        get("/status", diagnosis::status, "The cluster's health, and each problem with its remedy")
            .returns::<api::ClusterStatus>(),
        get("/history", history::list, "What happened on all hosts, and who requested it")
            .query(&[
                text("since"),
                text("until"),
                number("limit", 1),
                flag("follow"),
                text("kinds"),
                one_of("level", &["info", "warning", "error"]),
                text("node"),
                text("service"),
                text("stack"),
                one_of("view", &["whole", "brief"]),
            ])
            .lines::<api::HistoryRecord>("application/x-ndjson"),
        get("/usage", usage::current, "Current resource usage")
            .query(&[text("nodes"), text("services"), flag("tasks")])
            .returns::<api::ClusterUsage>(),
        get("/usage/{kind}/{id}", usage::history, "Past resource usage of a node, service or task")
            .query(&[one_of("range", &["hour", "day"])])
            .returns::<api::UsageHistory>(),
        get("/services/{id}/traffic", usage::traffic, "Past requests for a service's HTTP routes")
            .query(&[one_of("range", &["hour", "day"])])
            .returns::<api::TrafficHistory>(),
        get("/swarm/logs", logs::search::page, "Search the stored logs of tasks")
            .query(&[
                text("name"),
                text("text"),
                text("pattern"),
                text("fields"),
                flag("ignoreCase"),
                text("since"),
                text("until"),
                text("node"),
                number("limit", 1),
                flag("newest"),
                text("cursor"),
            ])
            .returns::<api::LogPage>(),
        get("/swarm/notifications", notifications::list, "List notification channels")
            .returns::<Vec<api::ChannelStatus>>(),
        post("/swarm/notifications", notifications::set, "Add or replace a notification channel")
            .takes::<model::object::ChannelSpec>()
            .status(204),
        delete(
            "/swarm/notifications/{name}",
            notifications::remove,
            "Remove a notification channel",
        )
        .status(204),
        post("/swarm/notifications/{name}/test", notifications::test, "Send a test notification")
            .status(204),
    ]
}

fn data() -> Vec<Operation> {
    vec![
        post(
            "/cluster-volumes/move",
            volume_operations::move_volume,
            "Move a volume to another node",
        )
        .takes::<api::MoveRequest>()
        .returns::<Vec<api::OperationStatus>>(),
        post(
            "/cluster-volumes/backup",
            volume_operations::back_up,
            "Back up a service's volumes now",
        )
        .query(&[text("name").required()])
        .returns::<Vec<api::OperationStatus>>(),
        get(
            "/cluster-volumes/snapshots",
            volume_operations::snapshots,
            "List a service's snapshots",
        )
        .query(&[text("name").required()])
        .returns::<Vec<api::BackupSnapshot>>(),
        post("/cluster-volumes/restore", volume_operations::restore, "Restore a snapshot")
            .takes::<api::VolumeRestoreRequest>()
            .returns::<Vec<api::OperationStatus>>(),
        get(
            "/cluster-volumes/operations",
            operations::list_of_volumes,
            "List moves, backups and restores",
        )
        .returns::<Vec<api::OperationStatus>>(),
        get("/cluster-volumes/operations/{id}", operations::inspect, "Inspect a volume operation")
            .returns::<api::OperationStatus>(),
        delete("/cluster-volumes/operations/{id}", operations::cancel, "Cancel a volume operation")
            .status(204),
        get("/swarm/repositories", repositories::list, "List backup repositories")
            .returns::<Vec<api::RepositoryStatus>>(),
        post(
            "/swarm/repositories",
            repositories::set,
            "Add or replace a repository; true if it was created",
        )
        .takes::<model::object::RepositorySpec>()
        .returns::<bool>(),
        delete("/swarm/repositories/{name}", repositories::remove, "Forget a repository")
            .status(204),
        get(
            "/swarm/repositories/{name}/snapshots",
            repositories::snapshots,
            "List a repository's snapshots",
        )
        .returns::<Vec<api::BackupSnapshot>>(),
        post(
            "/swarm/repositories/{name}/check",
            repositories::check,
            "Check and prune a repository",
        )
        .returns::<Vec<api::OperationStatus>>(),
        post("/swarm/repositories/{name}/backup", repositories::back_up, "Back up the cluster now")
            .returns::<Vec<api::OperationStatus>>(),
        post(
            "/swarm/repositories/{name}/unlock",
            repositories::unlock,
            "Remove a repository's locks",
        )
        .status(204),
        post(
            "/backup/recovery",
            repositories::recover,
            "Read a cluster's backup from a repository",
        )
        .query(&[text("snapshot"), flag("images")])
        .takes::<model::object::RepositoryAccess>()
        .returns::<api::Recovery>(),
        get("/operations", operations::list, "List running and recent operations")
            .returns::<Vec<api::OperationStatus>>(),
        get("/operations/{id}", operations::inspect, "Inspect an operation, with its children")
            .returns::<api::OperationStatus>(),
        delete("/operations/{id}", operations::cancel, "Cancel an operation").status(204),
        post("/operations/drain", operations::drain, "Move all data off nodes, and drain them")
            .takes::<api::DrainRequest>()
            .returns::<api::OperationPlan>(),
        post(
            "/operations/recover",
            operations::recover,
            "Recover a lost cluster from a repository",
        )
        .takes::<api::RecoveryRequest>()
        .returns::<api::OperationPlan>(),
    ]
}
