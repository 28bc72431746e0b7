//! The handler of each route, with the description of its requests and responses.

use model::access::{
    ApiToken, AuditPage, AuditRecord, ClaimMapping, DeviceAuthorization, GrantsUpdate, Identity,
    IdentityProvider, IssuedToken, LoginOption, LoginProof, LoginResult, ProviderSpec, StackGrants,
    TokenRequest,
};
use model::api;
use model::api_routes::{ApiRoute, ROUTES, RouteName};
use model::built_image::{ImageLayers, PresentLayers, ReceivedImage};
use model::spec::{ClusterSpec, ConfigSpec, NetworkSpec, NodeSpec, SecretSpec, ServiceSpec};
use serde_json::{Map, Value};

use super::openapi;
use super::operation::{Operation, Parameter, flag, number, one_of, serve, text, undocumented};
use crate::api::{
    access, access_log, audit, backup, compose_files, containers, dashboard, diagnosis, events,
    files, history, impact, ingress_import, login, logs, networks, node_storage, nodes,
    notifications, one_off, operations, port_forward, rebalance, repositories, rollouts, services,
    shell, stacks, swarm, tasks, upgrade, usage, volume_operations, volumes, watch,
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
const RESOLVE_IMAGE: Parameter = one_of("resolveImage", &["always", "changed", "never"]);

const FRAMES: &[&str] =
    &["application/vnd.docker.multiplexed-stream", "application/vnd.docker.raw-stream"];
/// The response of a node's engine, passed on unchanged.
const FROM_ENGINE: &[&str] = &["application/json"];

pub(super) fn operations() -> impl Iterator<Item = (&'static ApiRoute, Operation)> {
    ROUTES.iter().filter_map(|route| Some((route, operation(route.name)?)))
}

fn operation(name: RouteName) -> Option<Operation> {
    use RouteName::*;
    Some(match name {
        // Services
        ServiceList => serve(services::list, "List services")
            .query(&[
                text("filters"),
                flag("status"),
                flag("insertDefaults"),
                number("limit", 1),
                text("continue"),
            ])
            .returns::<Vec<api::Service>>(),
        ServiceCreate => serve(services::create, "Create a service")
            .query(&[RESOLVE_IMAGE, flag("hold")])
            .takes::<ServiceSpec>()
            .creates::<api::Created>(),
        ServiceInspect => serve(services::inspect, "Inspect a service")
            .query(&[flag("insertDefaults")])
            .returns::<api::Service>(),
        ServiceRelease => serve(services::release, "Let a service run that was created on hold")
            .takes::<api::ServiceRelease>()
            .status(204),
        ServiceRemove => serve(services::remove, "Remove a service"),
        ServiceUpdate => serve(services::update, "Update a service, or roll it back")
            .query(&[
                VERSION,
                one_of("rollback", &["previous"]),
                one_of("registryAuthFrom", &["spec", "previous-spec"]),
                one_of("hostIPFrom", &["spec"]),
                RESOLVE_IMAGE,
                flag("acceptDataLoss"),
            ])
            .takes::<ServiceSpec>()
            .returns::<api::ServiceUpdated>(),
        RunCreate => serve(one_off::create, "Create the job for a one-off command")
            .takes::<api::OneOffRequest>()
            .creates::<api::Created>(),
        RunStart => serve(one_off::start, "Start a one-off command's container"),
        RunRenew => serve(one_off::renew, "Keep a one-off command for a minute"),
        ServiceLogs => serve(logs::of_service, "The log of every task of a service")
            .query(LOGS)
            .streams(FRAMES),
        ServiceProgress => serve(diagnosis::progress, "How far a service is from what was asked")
            .query(&[number("revision", 0)])
            .returns::<api::Progress>(),
        ServiceDistribution => {
            serve(services::distribution, "Look its tag up with its stored login")
                .returns::<Map<String, Value>>()
        }
        ServiceDiff => {
            serve(diagnosis::diff, "What the last update changed").returns::<Vec<api::FieldDiff>>()
        }
        RolloutPause => serve(rollouts::pause, "Hold an update, a rollback or a trial"),
        RolloutResume => serve(rollouts::resume, "Continue after a pause"),
        RolloutPromote => serve(rollouts::promote, "End a trial in favour of the new version"),
        RolloutAbort => serve(rollouts::abort, "End an update or a trial, and go back"),

        // Tasks, nodes and their storage
        TaskList => serve(tasks::list, "List tasks").query(LIST).returns::<Vec<api::Task>>(),
        TaskInspect => serve(tasks::inspect, "Inspect a task").returns::<api::Task>(),
        TaskLogs => serve(logs::of_task, "The log of a task").query(LOGS).streams(FRAMES),
        TaskShell => serve(shell::open, "Open a terminal in a task (WebSocket)")
            .query(&[number("cols", 1), number("rows", 1), text("command")])
            .status(101),
        TaskPortForward => {
            serve(port_forward::connect, "Connect to a TCP port of a task (Upgrade: tcp)")
                .query(&[number("port", 1).required()])
                .status(101)
        }
        NodeList => serve(nodes::list, "List nodes").query(LIST).returns::<Vec<api::Node>>(),
        NodeInspect => serve(nodes::inspect, "Inspect a node").returns::<api::Node>(),
        NodeRemove => serve(nodes::remove, "Remove a node").query(&[flag("force")]),
        NodeUpdate => serve(nodes::update, "Update a node: role, availability, labels")
            .query(&[VERSION])
            .takes::<NodeSpec>(),
        ImageLoad => {
            serve(node_storage::load_image, "Load an image archive (tar) into a node's engine")
                .query(&[flag("quiet")])
                .streams(FROM_ENGINE)
        }
        ImageInspect => serve(node_storage::inspect_image, "Inspect an image of a node's engine")
            .streams(FROM_ENGINE),
        ImageOffer => {
            serve(node_storage::offer_image, "Ask which layers of a built image a node has")
                .takes::<ImageLayers>()
                .returns::<PresentLayers>()
        }
        ImageImport => serve(
            node_storage::import_image,
            "Send a node the other layers of a built image (tar.gz)",
        )
        .query(&[text("image").required()])
        .returns::<ReceivedImage>(),
        ImageCopy => serve(node_storage::copy_image, "Copy a built image from another node")
            .query(&[text("image").required(), text("from").required()])
            .returns::<ReceivedImage>(),
        NodeVolumes => {
            serve(node_storage::volumes, "List the volumes of a node's engine").streams(FROM_ENGINE)
        }
        VolumeList => serve(volumes::list, "List the local volumes of all nodes")
            .query(&[text("name"), text("node"), text("filters"), flag("size")])
            .returns::<api::ClusterVolumes>(),
        VolumeRemove => serve(volumes::remove, "Delete a node's copy of a volume")
            .query(&[text("name").required(), text("node").required(), flag("force")])
            .status(204),
        VolumeClaim => serve(volumes::claim, "Name the nodes with the data of a service's slots")
            .query(&[text("service").required()])
            .takes::<api::VolumeClaims>()
            .status(204),
        VolumeForget => serve(volumes::forget, "Give up a node's copy of a volume")
            .query(&[text("name").required(), text("node")])
            .returns::<api::VolumeCopy>(),
        VolumeUse => serve(volumes::choose, "Make a node's copy of a volume the valid one")
            .query(&[text("name").required(), text("node").required()])
            .returns::<api::ClusterVolumes>(),

        // Networks, secrets and configs
        NetworkList => serve(networks::list, "List the cluster's networks")
            .query(LIST)
            .returns::<Vec<api::Network>>(),
        NetworkCreate => serve(networks::create, "Create a network")
            .takes::<NetworkSpec>()
            .creates::<api::NetworkCreated>(),
        NetworkInspect => serve(networks::inspect, "Inspect a network")
            .query(&[one_of("scope", &["swarm", "local", "global"]), flag("verbose")])
            .returns::<api::Network>(),
        NetworkRemove => serve(networks::remove, "Remove a network").status(204),
        SecretList => serve(files::list::<api::Secret>, "List secrets")
            .query(LIST)
            .returns::<Vec<api::Secret>>(),
        SecretCreate => serve(files::create::<api::Secret>, "Create a secret")
            .takes::<SecretSpec>()
            .creates::<api::Created>(),
        SecretInspect => {
            serve(files::inspect::<api::Secret>, "Inspect a secret").returns::<api::Secret>()
        }
        SecretRemove => serve(files::remove::<api::Secret>, "Remove a secret").status(204),
        SecretUpdate => serve(files::update::<api::Secret>, "Update a secret's labels")
            .query(&[VERSION])
            .takes::<SecretSpec>(),
        ConfigList => serve(files::list::<api::Config>, "List configs")
            .query(LIST)
            .returns::<Vec<api::Config>>(),
        ConfigCreate => serve(files::create::<api::Config>, "Create a config")
            .takes::<ConfigSpec>()
            .creates::<api::Created>(),
        ConfigInspect => {
            serve(files::inspect::<api::Config>, "Inspect a config").returns::<api::Config>()
        }
        ConfigRemove => serve(files::remove::<api::Config>, "Remove a config").status(204),
        ConfigUpdate => serve(files::update::<api::Config>, "Update a config's labels")
            .query(&[VERSION])
            .takes::<ConfigSpec>(),

        // Stacks
        ComposeConvert => serve(compose_files::convert, "Convert Compose files to a stack request")
            .query(&[RESOLVE_IMAGE])
            .takes::<api::ComposeProject>()
            .returns::<api::ComposeReply>(),
        StackList => serve(stacks::list, "List stacks").returns::<Vec<api::StackSummary>>(),
        StackDeploy => serve(stacks::deploy, "Deploy a stack, whole or not at all")
            .query(&[
                flag("dryRun"),
                text("prune"),
                flag("pruneFiles"),
                one_of("changedFiles", &["version", "refuse"]),
                RESOLVE_IMAGE,
                number("verify", 0),
                flag("monitor"),
                flag("acceptDataLoss"),
            ])
            .takes::<api::StackRequest>()
            .returns::<api::StackReply>(),
        StackRemove => serve(stacks::remove, "Remove a stack")
            .query(&[flag("dryRun")])
            .returns::<api::StackReply>(),
        StackServices => {
            serve(stacks::services, "List a stack's services").returns::<Vec<api::Service>>()
        }
        StackRevisions => serve(stacks::history, "What was deployed under a stack's name")
            .returns::<Vec<api::StackRevisionSummary>>(),
        StackRevision => serve(stacks::revision, "What one deployment asked for")
            .returns::<api::StackRevisionBody>(),
        StackDiff => serve(stacks::diff, "Compare two revisions")
            .query(&[number("from", 0).required(), number("to", 0).required()])
            .returns::<Vec<api::ObjectDiff>>(),
        StackLogs => {
            serve(logs::of_stack, "The log of every task of a stack").query(LOGS).streams(FRAMES)
        }
        StackRollback => serve(stacks::rollback, "Deploy a revision once more")
            .query(&[
                number("to", 0),
                number("verify", 0),
                flag("monitor"),
                flag("dryRun"),
                flag("acceptDataLoss"),
            ])
            .returns::<api::StackReply>(),

        // The cluster
        SwarmInspect => serve(swarm::inspect, "Inspect the cluster").returns::<api::Swarm>(),
        SwarmUpdate => serve(
            swarm::update,
            "Update the cluster's settings; the header Swarmctl-Operation names what that begins",
        )
        .query(&[
            VERSION,
            flag("rotateWorkerToken"),
            flag("rotateManagerToken"),
            flag("rotateManagerUnlockKey"),
        ])
        .takes::<ClusterSpec>(),
        SwarmUnlockKey => {
            serve(swarm::unlock_key, "The key that unlocks managers").returns::<api::UnlockKey>()
        }
        SwarmUnlock => serve(swarm::unlock, "Unlock a manager").takes::<api::UnlockKey>(),
        SwarmInit => serve(swarm::already_part, "Start a cluster with this host")
            .takes::<api::InitRequest>()
            .returns::<String>(),
        SwarmJoin => {
            serve(swarm::already_part, "Enter a cluster with this host").takes::<api::JoinBody>()
        }
        SwarmInfo => serve(swarm::info, "The Swarm part of /info").returns::<api::SwarmInfo>(),
        IngressLogs => {
            serve(access_log::list, "The access log: its tail, or the page after a cursor")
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
                .returns::<api::AccessLogPage>()
        }
        IngressRetry => serve(diagnosis::retry_orders, "Repeat failed orders of certificates now")
            .returns::<api::RetriedOrders>(),
        IngressImport => {
            serve(ingress_import::run, "Import the configuration of a running Traefik")
                .takes::<api::ImportRequest>()
                .returns::<api::ImportReport>()
        }
        Ingress => serve(diagnosis::ingress, "HTTP routes and their certificates")
            .returns::<api::IngressStatus>(),
        Rebalance => serve(rebalance::run, "Spread tasks over the nodes again")
            .query(&[text("services"), flag("dryRun"), flag("acceptDataLoss")])
            .returns::<api::RebalanceReply>(),
        Backup => {
            serve(backup::take, "Everything that clients have written").returns::<api::Backup>()
        }
        BackupReplaced => {
            serve(backup::replaced, "The state that a manager gave up").returns::<api::Backup>()
        }
        SwarmUpgrade => serve(upgrade::show, "The feature level, versions and managers' digests")
            .returns::<api::UpgradeStatus>(),
        SwarmFinalize => {
            serve(upgrade::finalize, "Raise the feature level").returns::<api::UpgradeStatus>()
        }
        NodeResync => serve(upgrade::resync, "Give a manager the leader's state")
            .returns::<api::ManagerState>(),
        Restore => serve(backup::restore, "Restore a backup")
            .query(&[flag("replace"), flag("jobs"), flag("dryRun"), flag("acceptDataLoss")])
            .takes::<api::Backup>()
            .returns::<api::RestoreReply>(),
        OpenApi => serve(openapi::show, "This document").returns::<Map<String, Value>>(),

        // Observation
        Events => serve(events::list, "What happens, as it happens")
            .query(&[text("filters"), text("since"), text("until")])
            .lines::<api::Event>("application/json"),
        Watch => serve(watch::list, "Objects as they change, resumable")
            .query(&[text("since"), text("kinds"), one_of("view", &["whole", "brief"])])
            .lines::<api::WatchLine>("application/x-ndjson"),
        Explain => serve(diagnosis::explain, "What the planner thinks, and why not")
            .returns::<api::Explanation>(),
        ExplainImpact => serve(impact::of_changes, "What changes would cost; none is made")
            .takes::<api::ImpactRequest>()
            .returns::<api::ImpactReply>(),
        NodeImpact => serve(impact::of_drain, "What a drain waits for and has left down")
            .returns::<Vec<api::Impact>>(),
        NodeLoss => {
            serve(impact::of_loss, "What the node's loss would stop, and its data's backups")
                .returns::<api::NodeLoss>()
        }
        Status => {
            serve(diagnosis::status, "The cluster's health, and each problem with its remedy")
                .returns::<api::ClusterStatus>()
        }
        History => serve(history::list, "What happened on all hosts, and who requested it")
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
        Usage => serve(usage::current, "Current resource usage")
            .query(&[text("nodes"), text("services"), flag("tasks")])
            .returns::<api::ClusterUsage>(),
        UsageHistory => serve(usage::history, "Past resource usage of a node, service or task")
            .query(&[one_of("range", &["hour", "day"])])
            .returns::<api::UsageHistory>(),
        ServiceTraffic => serve(usage::traffic, "Past requests for a service's HTTP routes")
            .query(&[one_of("range", &["hour", "day"])])
            .returns::<api::TrafficHistory>(),
        LogSearch => serve(logs::search::page, "Search the stored logs of tasks")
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
        NotificationList => serve(notifications::list, "List notification channels")
            .returns::<Vec<api::ChannelStatus>>(),
        NotificationSet => serve(notifications::set, "Add or replace a notification channel")
            .takes::<model::object::ChannelSpec>()
            .status(204),
        NotificationRemove => {
            serve(notifications::remove, "Remove a notification channel").status(204)
        }
        NotificationTest => serve(notifications::test, "Send a test notification").status(204),

        // Moves, backups and restores
        VolumeMove => serve(volume_operations::move_volume, "Move a volume to another node")
            .takes::<api::MoveRequest>()
            .returns::<Vec<api::OperationStatus>>(),
        VolumeBackup => serve(volume_operations::back_up, "Back up a service's volumes now")
            .query(&[text("name").required(), flag("verify"), flag("accept_data_loss")])
            .returns::<Vec<api::OperationStatus>>(),
        VolumeSnapshots => serve(volume_operations::snapshots, "List a service's snapshots")
            .query(&[text("name").required(), flag("all")])
            .returns::<Vec<api::BackupSnapshot>>(),
        VolumeRestore => serve(volume_operations::restore, "Restore a snapshot")
            .takes::<api::VolumeRestoreRequest>()
            .returns::<Vec<api::OperationStatus>>(),
        VolumeOperationList => {
            serve(operations::list_of_volumes, "List moves, backups and restores")
                .returns::<Vec<api::OperationStatus>>()
        }
        VolumeOperationInspect => {
            serve(operations::inspect_of_volumes, "Inspect a volume operation")
                .returns::<api::OperationStatus>()
        }
        VolumeOperationCancel => serve(operations::cancel, "Cancel a volume operation").status(204),
        RepositoryList => serve(repositories::list, "List backup repositories")
            .returns::<Vec<api::RepositoryStatus>>(),
        RepositorySet => {
            serve(repositories::set, "Add or replace a repository; true if it was created")
                .takes::<model::object::RepositorySpec>()
                .returns::<bool>()
        }
        RepositoryRemove => serve(repositories::remove, "Forget a repository").status(204),
        RepositorySnapshots => serve(repositories::snapshots, "List a repository's snapshots")
            .query(&[flag("all")])
            .returns::<Vec<api::BackupSnapshot>>(),
        RepositoryCheck => serve(repositories::check, "Check and prune a repository")
            .returns::<Vec<api::OperationStatus>>(),
        RepositoryBackup => serve(repositories::back_up, "Back up the cluster now")
            .returns::<Vec<api::OperationStatus>>(),
        RepositoryUnlock => serve(repositories::unlock, "Remove a repository's locks").status(204),
        RecoveryRead => serve(repositories::recover, "Read a cluster's backup from a repository")
            .query(&[text("snapshot"), flag("images")])
            .takes::<model::object::RepositoryAccess>()
            .returns::<api::Recovery>(),
        OperationList => serve(operations::list, "List running and recent operations")
            .returns::<Vec<api::OperationStatus>>(),
        OperationInspect => serve(operations::inspect, "Inspect an operation, with its children")
            .returns::<api::OperationStatus>(),
        OperationCancel => serve(operations::cancel, "Cancel an operation").status(204),
        Drain => serve(operations::drain, "Move all data off nodes, and drain them")
            .takes::<api::DrainRequest>()
            .returns::<api::OperationPlan>(),
        Recover => serve(operations::recover, "Recover a lost cluster from a repository")
            .takes::<api::RecoveryRequest>()
            .returns::<api::OperationPlan>(),

        // Tokens, logins, grants and the audit log
        TokenList => serve(access::tokens, "List tokens and sessions").returns::<Vec<ApiToken>>(),
        TokenCreate => serve(access::create_token, "Create a token")
            .takes::<TokenRequest>()
            .creates::<IssuedToken>(),
        TokenRemove => serve(access::revoke_token, "Revoke a token or a session").status(204),
        GrantList => {
            serve(access::grants, "List what stacks are granted").returns::<Vec<StackGrants>>()
        }
        GrantUpdate => serve(access::update_grants, "Add and remove grants of a stack")
            .takes::<GrantsUpdate>()
            .status(204),
        ProviderList => {
            serve(access::providers, "List identity providers").returns::<Vec<IdentityProvider>>()
        }
        ProviderSet => serve(access::set_provider, "Add or replace an identity provider")
            .takes::<ProviderSpec>()
            .status(204),
        ProviderRemove => {
            serve(access::remove_provider, "Remove a provider and end its sessions").status(204)
        }
        ProviderMap => {
            serve(access::map, "Map claims to a role").takes::<ClaimMapping>().status(204)
        }
        ProviderUnmap => serve(access::unmap, "Remove a mapping and end its sessions")
            .takes::<ClaimMapping>()
            .status(204),
        SessionInspect => serve(login::whoami, "The caller's name and roles").returns::<Identity>(),
        SessionRemove => serve(login::logout, "End the caller's session").status(204),
        LoginOptions => {
            serve(login::options, "The providers to log in with").returns::<Vec<LoginOption>>()
        }
        LoginAuthorization => {
            serve(login::authorization_url, "Where a browser logs in").returns::<String>()
        }
        LoginDevice => {
            serve(login::start_device_flow, "Begin a device flow").returns::<DeviceAuthorization>()
        }
        LoginToken => serve(login::exchange, "Exchange a code or an identity token for a session")
            .takes::<LoginProof>()
            .returns::<LoginResult>(),
        AuditRead => serve(audit::page, "Read the audit log")
            .query(&[
                number("after", 0),
                number("tail", 0),
                text("since"),
                text("until"),
                text("user"),
                text("stack"),
                one_of("outcome", &audit::OUTCOMES),
            ])
            .returns::<AuditPage>(),
        Authenticate => {
            serve(login::authenticate, "The holder of a bearer token").returns::<Identity>()
        }
        AuditAppend => {
            serve(audit::append, "Append to the audit log").takes::<Vec<AuditRecord>>().status(204)
        }

        // Requests for a node's engine, which Docker documents, and the files of the dashboard
        Container => undocumented(containers::of_container),
        ContainerSubpath => undocumented(containers::of_container_below),
        Exec => undocumented(containers::of_exec),
        DashboardRedirect => undocumented(dashboard::to_page),
        DashboardIndex => undocumented(dashboard::index),
        DashboardSettings => undocumented(dashboard::settings),
        DashboardAsset => undocumented(dashboard::asset),

        // Served by each manager for itself, or by the agent
        Metrics | PrometheusNodes | PrometheusTasks | Disk | SwarmLeave => return None,
    })
}
